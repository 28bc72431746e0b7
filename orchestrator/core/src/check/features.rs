//! Checks a service's features against the cluster's feature level.

use model::object::Service;
use model::spec::ServiceSpec;

use crate::command::CommandError;
use crate::{State, upgrade};

/// Refuses features above the cluster's level. Labels that the service already has do not block
/// its updates.
pub(super) fn available(
    state: &State,
    spec: &ServiceSpec,
    old: Option<&Service>,
) -> Result<(), CommandError> {
    let names =
        model::features::above(upgrade::usable_level(state), spec, old.map(|old| &*old.spec));
    if names.is_empty() { Ok(()) } else { Err(upgrade::unavailable(state, &names.join(", "))) }
}
