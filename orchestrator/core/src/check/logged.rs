//! What `apply` checks of a spec in the log: it has been admitted, and is only resolved.

use model::FeatureLevel;
use model::object::Service;
use model::spec::{NetworkSpec, ServiceSpec};

pub(crate) use super::resolve::unique;
use super::{Findings, resolve};
use crate::State;
use crate::command::CommandError;

/// `rules` is the level by which to validate a spec that was logged without admission.
pub(crate) fn service(
    state: &State,
    rules: Option<FeatureLevel>,
    spec: &ServiceSpec,
    old: Option<&Service>,
) -> Result<ServiceSpec, CommandError> {
    let mut found = Findings::default();
    let spec = resolve::service(state, &mut found, spec, old)?;
    if let Some(level) = rules {
        super::service::validate(level, &mut found, &spec, old)?;
    }
    Ok(found.verdict(spec)?.spec)
}

pub(crate) fn network(state: &State, spec: &NetworkSpec) -> Result<NetworkSpec, CommandError> {
    let mut found = Findings::default();
    let spec = resolve::network(state, &mut found, spec)?;
    Ok(found.verdict(spec)?.spec)
}
