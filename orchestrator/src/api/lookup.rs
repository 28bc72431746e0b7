//! Resolves an object by full id, else exact name, else unique id prefix. One that the caller may not
//! see is refused.

use std::sync::Arc;

use model::object::{Config, Network, Node, Secret, Service, Task};
use orchestrator_core::command::ObjectRef;
use orchestrator_core::state::{Lookup, State};

use super::caller;
use super::response::{ApiError, ApiResult};

pub(super) fn found<'a, T>(kind: &str, text: &str, lookup: Lookup<'a, T>) -> ApiResult<&'a Arc<T>> {
    match lookup {
        Lookup::One(object) => Ok(object),
        Lookup::None => Err(ApiError::not_found(kind, text)),
        Lookup::Several => Err(ApiError::bad_request(format!(
            "{kind} {text} is ambiguous (2 or more matches found)"
        ))),
    }
}

pub(super) fn service<'a>(state: &'a State, text: &str) -> ApiResult<&'a Arc<Service>> {
    let service = found("service", text, state.find_service(text))?;
    caller::current().require_visible(state, ObjectRef::Service(service.id), text).map(|()| service)
}

/// A service that the caller may change.
pub(super) fn deployed_service<'a>(state: &'a State, text: &str) -> ApiResult<&'a Arc<Service>> {
    let (service, caller) = (service(state, text)?, caller::current());
    let why = || format!("service {text} is not in a stack that you deploy");
    caller.require(caller.deploys(service), why).map(|()| service)
}

pub(super) fn task<'a>(state: &'a State, text: &str) -> ApiResult<&'a Arc<Task>> {
    let task = found("task", text, state.find_task(text))?;
    caller::current().require_visible(state, ObjectRef::Task(task.id), text).map(|()| task)
}

pub(super) fn node<'a>(state: &'a State, text: &str) -> ApiResult<&'a Arc<Node>> {
    found("node", text, state.find_node(text))
}

pub(super) fn network<'a>(state: &'a State, text: &str) -> ApiResult<&'a Arc<Network>> {
    let network = found("network", text, state.find_network(text))?;
    caller::current().require_visible(state, ObjectRef::Network(network.id), text).map(|()| network)
}

pub(super) fn secret<'a>(state: &'a State, text: &str) -> ApiResult<&'a Arc<Secret>> {
    let secret = found("secret", text, state.find_secret(text))?;
    caller::current().require_visible(state, ObjectRef::Secret(secret.id), text).map(|()| secret)
}

pub(super) fn config<'a>(state: &'a State, text: &str) -> ApiResult<&'a Arc<Config>> {
    let config = found("config", text, state.find_config(text))?;
    caller::current().require_visible(state, ObjectRef::Config(config.id), text).map(|()| config)
}
