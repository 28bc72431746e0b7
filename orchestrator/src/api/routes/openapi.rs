//! Generates the OpenAPI 3.1 document from the route table, and serves it.
//!
//! A type has two shapes: what may be sent (`ServiceSpec.Request`: most fields may be left out) and
//! what is returned. A test keeps `docs/openapi.json` equal to it.

use std::sync::LazyLock;

use axum::http::header;
use axum::response::{IntoResponse as _, Response};
use model::api;
use model::api_routes::ApiRoute;
use schemars::generate::{Contract, SchemaGenerator, SchemaSettings};
use serde_json::{Map, Value, json};

use super::handlers;
use super::operation::{Operation, Parameter, ParameterType, ResponseBody};

pub(super) async fn show() -> Response {
    static TEXT: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", document()));
    ([(header::CONTENT_TYPE, "application/json")], TEXT.as_str()).into_response()
}

/// Shapes of what is sent, and of what is answered.
struct Shapes {
    sent: SchemaGenerator,
    answered: SchemaGenerator,
}

fn generator(contract: Contract) -> SchemaGenerator {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
        settings.contract = contract;
    });
    settings.into_generator()
}

fn document() -> Value {
    let mut shapes =
        Shapes { sent: generator(Contract::Deserialize), answered: generator(Contract::Serialize) };
    let mut paths = Map::new();
    let operations = Vec::from_iter(handlers::operations().filter(|(_, it)| it.summary.is_some()));
    for (route, operation) in &operations {
        let entry = paths.entry(route.path).or_insert_with(|| json!({}));
        entry[method(route)] = described(&mut shapes, route, operation);
        if let Some(kind) = route.path.strip_suffix("/create") {
            let status = operation.status.to_string();
            entry[method(route)]["responses"][status]["links"] = links(kind, &operations);
        }
    }
    let error = shapes.answered.subschema_for::<api::ErrorBody>();
    let mut schemas = shapes.answered.take_definitions(true);
    for (name, mut schema) in shapes.sent.take_definitions(true) {
        refer_to_sent(&mut schema);
        allow_null(&mut schema);
        schemas.insert(format!("{name}.Request"), schema);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "swarmctl",
            "version": api::API_VERSION,
            "description": "The cluster's part of the Docker Engine API, and what Docker lacks.",
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": format!("/v{}", api::API_VERSION)}, {"url": "/"}],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": {"Refused": {
                "description": "Refused; the message says why",
                "content": {"application/json": {"schema": error}},
            }},
        },
    })
}

/// What can be done with the object of a kind that has just been created.
fn links(kind: &str, operations: &[(&ApiRoute, Operation)]) -> Value {
    let id = if kind == "/networks" { "$response.body#/Id" } else { "$response.body#/ID" };
    let one = format!("{kind}/{{id}}");
    let of_it =
        operations.iter().map(|(route, _)| *route).filter(|route| route.path.starts_with(&one));
    let link = |route| {
        let name = operation_id(route);
        (name.clone(), json!({"operationId": name, "parameters": {"id": id}}))
    };
    Value::Object(of_it.map(link).collect())
}

/// References to a type become references to its shape in requests.
fn refer_to_sent(value: &mut Value) {
    match value {
        Value::Object(map) => {
            for (key, value) in map {
                match value {
                    Value::String(text) if key == "$ref" => text.push_str(".Request"),
                    value => refer_to_sent(value),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(refer_to_sent),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Null in a request is the same as leaving a field out.
fn allow_null(schema: &mut Value) {
    match schema {
        Value::Object(map) => {
            let required = map.get("required").cloned().unwrap_or_default();
            let is_required =
                |name: &str| required.as_array().is_some_and(|r| r.contains(&json!(name)));
            if let Some(Value::Object(fields)) = map.get_mut("properties") {
                for (name, field) in fields {
                    if !is_required(name) && !fits_null(field) {
                        *field = json!({"anyOf": [field.take(), {"type": "null"}]});
                    }
                }
            }
            map.values_mut().for_each(allow_null);
        }
        Value::Array(items) => items.iter_mut().for_each(allow_null),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn fits_null(schema: &Value) -> bool {
    let null = json!("null");
    let one_of = |options: &Value| options.as_array().is_some_and(|o| o.iter().any(fits_null));
    schema == &json!(true)
        || schema["type"] == null
        || schema["type"].as_array().is_some_and(|kinds| kinds.contains(&null))
        || one_of(&schema["anyOf"])
        || one_of(&schema["oneOf"])
}

fn described(shapes: &mut Shapes, route: &ApiRoute, operation: &Operation) -> Value {
    let in_path = route.path.split('/').filter_map(|word| {
        let name = word.strip_prefix('{')?.strip_suffix('}')?;
        Some(json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}))
    });
    let in_query = operation.query.iter().map(|Parameter { name, values, required }| {
        json!({"name": name, "in": "query", "required": required, "schema": parameter(*values)})
    });
    let parameters: Vec<Value> = in_path.chain(in_query).collect();
    let answer = match &operation.response {
        ResponseBody::Nothing => json!({"description": "Done"}),
        ResponseBody::Json(shape) => json!({
            "description": "Done",
            "content": {"application/json": {"schema": shape(&mut shapes.answered)}},
        }),
        // OpenAPI 3.1 has no keyword for the items of a stream.
        ResponseBody::Lines(kind, shape) => json!({
            "description": "A stream",
            "content": {*kind: {"x-itemSchema": shape(&mut shapes.answered)}},
        }),
        ResponseBody::Stream(kinds) => {
            let content: Map<String, Value> =
                kinds.iter().map(|kind| ((*kind).to_owned(), json!({}))).collect();
            json!({"description": "A stream", "content": content})
        }
    };
    let refused = json!({"$ref": "#/components/responses/Refused"});
    let mut described = json!({
        "operationId": operation_id(route),
        "summary": operation.summary,
        "x-access": route.role,
        "parameters": parameters,
        "responses": {operation.status.to_string(): answer, "default": refused},
    });
    if let Some(shape) = operation.request {
        let mut schema = shape(&mut shapes.sent).to_value();
        refer_to_sent(&mut schema);
        described["requestBody"] =
            json!({"required": true, "content": {"application/json": {"schema": schema}}});
    }
    described
}

/// What a parameter of the query may be.
fn parameter(values: ParameterType) -> Value {
    match values {
        ParameterType::Text => json!({"type": "string"}),
        ParameterType::Number { minimum } => json!({"type": "integer", "minimum": minimum}),
        ParameterType::OneOf(words) => json!({"enum": words}),
        // As Docker reads them.
        ParameterType::Flag => json!({
            "type": ["boolean", "string"],
            "description": "False: `0`, `no`, `false`, `none` or nothing. Anything else: true.",
        }),
    }
}

/// The method as OpenAPI spells it.
fn method(route: &ApiRoute) -> String {
    format!("{:?}", route.method).to_lowercase()
}

/// `get_services_id_logs`.
fn operation_id(route: &ApiRoute) -> String {
    let words = route.path.split(|c: char| !c.is_ascii_alphanumeric());
    words.filter(|word| !word.is_empty()).fold(method(route), |id, word| id + "_" + word)
}
