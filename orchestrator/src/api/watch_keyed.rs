//! The objects of keyed kinds in `/watch`, each as its list route shows it to the caller.

use model::ServiceId;
use model::api::Moment;
use orchestrator_core::State;
use orchestrator_core::access::{ownership, views};
use orchestrator_core::admission::stack::revisions::summaries;
use orchestrator_core::command::ObjectKey;
use orchestrator_core::volumes::catalog::Catalog;
use orchestrator_core::volumes::operations::describe;
use serde_json::{Value, json};

use super::{access, caller, notifications, operations};

/// `None` if the object does not exist, or is hidden from the caller. Kinds that only admins see are
/// refused when a watch begins.
pub(super) fn show(state: &State, catalog: &Catalog<'_>, key: &ObjectKey) -> Option<Value> {
    let caller = caller::current();
    let permissions = &caller.permissions;
    Some(match key {
        ObjectKey::Volume((name, node)) => {
            let mut copy = catalog.describe(state.volume(name, *node)?);
            views::volume(state, permissions, &mut copy).then(|| json!(copy))?
        }
        ObjectKey::Operation(number) => {
            let found = state.operation(*number);
            let found = found.filter(|it| operations::is_visible(state, &it.spec))?;
            json!(describe::operation(state, found))
        }
        ObjectKey::Repository(name) => json!(describe::repository(state.repository(name)?)),
        ObjectKey::Stack(name) => {
            let history = state.stack(name).filter(|_| caller.sees_stack(Some(name)))?;
            json!({"Name": name, "Revisions": summaries(state, history, state.clock())})
        }
        // Without the names of the stacks that share its data.
        ObjectKey::StackData(name) => {
            let data = state.stack_data(name).filter(|_| caller.sees_stack(Some(name)))?;
            let paths = Value::from_iter(data.directories.iter().map(|(at, it)| (at, &*it.path)));
            json!({"Stack": name, "Directories": paths, "Volumes": data.volumes})
        }
        ObjectKey::Lease(service) => {
            let lease = state.lease(service).filter(|_| caller.sees_service(state, service))?;
            json!({"Service": service, "TaskID": lease.holder.to_string()})
        }
        ObjectKey::Incident((id, kind)) => {
            let stack = state.service(ServiceId(*id)).and_then(|it| ownership::of_service(it));
            let is_visible =
                permissions.views_all() || (stack.is_some() && caller.sees_stack(stack));
            let since = Moment(state.incident((*id, *kind)).filter(|_| is_visible)?.since);
            json!({"SubjectID": id.to_string(), "Kind": kind.name(), "Since": since})
        }
        ObjectKey::Token(name) => json!(access::listed_tokens(state).find(|it| it.name == *name)?),
        ObjectKey::Provider(name) => json!(access::without_secret(state.provider(name)?)),
        ObjectKey::Grants(stack) => {
            let found = state.grants().find(|it| it.stack == *stack);
            json!(found.filter(|_| ownership::sees_grants_of(permissions, stack))?)
        }
        ObjectKey::Channel(name) => {
            json!(notifications::status(state.channels().find(|it| it.spec.name == *name)?))
        }
    })
}
