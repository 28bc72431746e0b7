//! Which stack an object belongs to, and who sees it.
//!
//! The stack's label decides. A secret, config or network without one belongs to the stack that it
//! is named after: `shop_password` is of `shop`, but outlives `stack rm`. So does a volume that no
//! stack has declared. The owner is recorded at creation if the cluster knows that stack, so that
//! no later stack takes the object by its choice of a name.

use model::access::{AccessRole, Grant, GrantKind, Permissions, matches_pattern};
use model::object::Service;
use model::spec::{Labels, VERSION_OF_LABEL};

use crate::State;
use crate::admission::stack::stack_of;
use crate::command::ObjectRef;
pub use crate::state::owners::{of_labelled, of_name};

/// A one-off command belongs to the stack of its service.
#[must_use]
pub fn of_service(service: &Service) -> Option<&str> {
    service.one_off.as_ref().map_or(service.spec.stack(), |it| it.origin.stack.as_deref())
}

/// The stack that has declared the volume, or else the one that it is named after.
#[must_use]
pub fn of_volume<'a>(state: &State, name: &'a str) -> Option<&'a str> {
    crate::volumes::stack_data::owners_of_volume(state, name).pop().or_else(|| of_name(state, name))
}

/// Whether `name` is named after `stack`, which need not exist yet.
pub(super) fn is_named_after(state: &State, name: &str, stack: &str) -> bool {
    name.strip_prefix(stack).is_some_and(|rest| rest.starts_with('_'))
        && of_name(state, name).is_some_and(|owner| owner.len() <= stack.len())
}

/// The stack of any object; `None` also if the object does not exist.
#[must_use]
pub fn of_object(state: &State, object: ObjectRef) -> Option<&str> {
    match object {
        ObjectRef::Service(id) => of_service(state.service(id)?),
        ObjectRef::Task(id) => of_service(state.service(state.task(id)?.service)?),
        _ => with_labels(state, object, name_and_labels(state, object)?.1),
    }
}

/// The stack of a secret, config or network if it had these labels.
pub(super) fn with_labels<'a>(
    state: &'a State,
    object: ObjectRef,
    labels: &'a Labels,
) -> Option<&'a str> {
    let recorded = match object {
        ObjectRef::Secret(id) => &state.secret(id)?.owner,
        ObjectRef::Config(id) => &state.config(id)?.owner,
        ObjectRef::Network(id) => &state.network(id)?.owner,
        _ => &None,
    };
    let by_name = || of_labelled(state, name_and_labels(state, object)?.0, labels);
    stack_of(labels).or(recorded.as_deref()).or_else(by_name)
}

fn name_and_labels(state: &State, object: ObjectRef) -> Option<(&String, &Labels)> {
    match object {
        ObjectRef::Network(id) => state.network(id).map(|it| (&it.spec.name, &it.spec.labels)),
        _ => state.name_and_labels(object),
    }
}

/// The name of a node, service, secret, config or network; for a task that of its service.
#[must_use]
pub fn name_of(state: &State, object: ObjectRef) -> Option<&String> {
    match object {
        ObjectRef::Node(id) => Some(&state.node(id)?.description.hostname),
        ObjectRef::Service(id) => Some(&state.service(id)?.spec.name),
        ObjectRef::Task(id) => name_of(state, ObjectRef::Service(state.task(id)?.service)),
        _ => name_and_labels(state, object).map(|(name, _)| name),
    }
}

/// The grant with which another stack may use a secret, config or network, in any of its versions.
pub(super) fn grant_for(state: &State, object: ObjectRef) -> Option<Grant> {
    let kind = match object {
        ObjectRef::Network(_) => GrantKind::Network,
        ObjectRef::Secret(_) => GrantKind::Secret,
        ObjectRef::Config(_) => GrantKind::Config,
        _ => return None,
    };
    let (name, labels) = name_and_labels(state, object)?;
    let first = labels.get(VERSION_OF_LABEL).filter(|first| name.starts_with(*first));
    Some(Grant::new(kind, first.unwrap_or(name)))
}

/// Whether the grants for a name or pattern apply to any stack that the caller sees.
#[must_use]
pub fn sees_grants_of(permissions: &Permissions, stacks: &str) -> bool {
    permissions.allows(AccessRole::Viewer, Some(stacks))
        || permissions.stacks().any(|own| matches_pattern(stacks, own))
}

/// Callers see the nodes, the objects of their stacks, and what is granted to those.
#[must_use]
pub fn is_visible(state: &State, permissions: &Permissions, object: ObjectRef) -> bool {
    let is_granted = |grant: Grant| {
        state
            .grants()
            .any(|it| it.grants.contains(&grant) && sees_grants_of(permissions, &it.stack))
    };
    permissions.views_all()
        || matches!(object, ObjectRef::Node(_))
        || permissions.allows(AccessRole::Viewer, of_object(state, object))
        || grant_for(state, object).is_some_and(is_granted)
}
