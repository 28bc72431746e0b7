//! A route's handler, and the description of its requests and responses.

use axum::handler::Handler;
use axum::routing::{self, MethodRouter};
use model::api_routes::RouteMethod;
use schemars::{JsonSchema, Schema, SchemaGenerator};

use crate::api::Api;

/// Registers a type with the generator and returns the reference to it.
type Shape = fn(&mut SchemaGenerator) -> Schema;

/// One method on one path.
pub(super) struct Operation {
    /// Mounts the handler for its route's method.
    pub(super) mount: Box<dyn FnOnce(RouteMethod) -> MethodRouter<Api>>,
    /// `None` keeps it out of the OpenAPI document.
    pub(super) summary: Option<&'static str>,
    pub(super) query: Vec<Parameter>,
    pub(super) request: Option<Shape>,
    pub(super) status: u16,
    pub(super) response: ResponseBody,
}

/// What a successful response carries.
pub(super) enum ResponseBody {
    Nothing,
    Json(Shape),
    /// A stream of this media type, with one JSON value in each line.
    Lines(&'static str, Shape),
    /// A stream of one of these media types.
    Stream(&'static [&'static str]),
}

pub(super) fn serve<T: 'static>(handler: impl Handler<T, Api>, summary: &'static str) -> Operation {
    Operation { summary: Some(summary), ..undocumented(handler) }
}

pub(super) fn undocumented<T: 'static>(handler: impl Handler<T, Api>) -> Operation {
    let mount = Box::new(move |method| match method {
        RouteMethod::Get => routing::get(handler),
        RouteMethod::Post => routing::post(handler),
        RouteMethod::Delete => routing::delete(handler),
        RouteMethod::Any => routing::any(handler),
    });
    let (query, response) = (Vec::new(), ResponseBody::Nothing);
    Operation { mount, summary: None, query, request: None, status: 200, response }
}

impl Operation {
    pub(super) fn query(self, parameters: &[Parameter]) -> Operation {
        Operation { query: parameters.to_vec(), ..self }
    }

    pub(super) fn takes<T: JsonSchema>(self) -> Operation {
        Operation { request: Some(SchemaGenerator::subschema_for::<T>), ..self }
    }

    /// The status of success, if it is not 200.
    pub(super) fn status(self, status: u16) -> Operation {
        Operation { status, ..self }
    }

    pub(super) fn returns<T: JsonSchema>(self) -> Operation {
        Operation { response: ResponseBody::Json(SchemaGenerator::subschema_for::<T>), ..self }
    }

    pub(super) fn creates<T: JsonSchema>(self) -> Operation {
        self.status(201).returns::<T>()
    }

    pub(super) fn lines<T: JsonSchema>(self, media_type: &'static str) -> Operation {
        let response = ResponseBody::Lines(media_type, SchemaGenerator::subschema_for::<T>);
        Operation { response, ..self }
    }

    pub(super) fn streams(self, media_types: &'static [&'static str]) -> Operation {
        Operation { response: ResponseBody::Stream(media_types), ..self }
    }
}

/// A parameter of the query string.
#[derive(Clone, Copy)]
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) values: ParameterType,
    pub(super) required: bool,
}

/// The values that a parameter accepts.
#[derive(Clone, Copy)]
pub(super) enum ParameterType {
    Flag,
    Text,
    Number { minimum: u64 },
    OneOf(&'static [&'static str]),
}

pub(super) const fn flag(name: &'static str) -> Parameter {
    Parameter { name, values: ParameterType::Flag, required: false }
}

pub(super) const fn text(name: &'static str) -> Parameter {
    Parameter { name, values: ParameterType::Text, required: false }
}

pub(super) const fn number(name: &'static str, minimum: u64) -> Parameter {
    Parameter { name, values: ParameterType::Number { minimum }, required: false }
}

pub(super) const fn one_of(name: &'static str, words: &'static [&'static str]) -> Parameter {
    Parameter { name, values: ParameterType::OneOf(words), required: false }
}

impl Parameter {
    pub(super) const fn required(self) -> Parameter {
        Parameter { required: true, ..self }
    }
}
