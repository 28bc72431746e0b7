//! What `apply` checks of a spec in the log, by the entry's level.
//!
//! From level 3 on the spec has been admitted, and is only resolved. Logs of earlier levels also
//! hold the requests that were refused, which must be refused again.

use model::FeatureLevel;
use model::object::Service;
use model::spec::{ClusterSpec, ConfigSpec, NetworkSpec, SecretSpec, ServiceSpec};

use super::{Findings, resolve};
use crate::State;
use crate::command::{CommandError, ObjectKind};

fn is_admitted(level: FeatureLevel) -> bool {
    level >= FeatureLevel::V3
}

pub(crate) fn service(
    state: &State,
    level: FeatureLevel,
    spec: &ServiceSpec,
    old: Option<&Service>,
) -> Result<ServiceSpec, CommandError> {
    let mut found = Findings::default();
    let spec = resolve::service(state, &mut found, spec, old)?;
    if !is_admitted(level) {
        super::service::validate(level, &mut found, &spec, old)?;
    }
    Ok(found.verdict(spec)?.spec)
}

pub(crate) fn network(
    state: &State,
    level: FeatureLevel,
    spec: &NetworkSpec,
) -> Result<NetworkSpec, CommandError> {
    if !is_admitted(level) {
        return Ok(super::network(state, spec)?.spec);
    }
    let mut found = Findings::default();
    let spec = resolve::network(state, &mut found, spec)?;
    Ok(found.verdict(spec)?.spec)
}

pub(crate) fn secret(
    state: &State,
    level: FeatureLevel,
    spec: &SecretSpec,
) -> Result<(), CommandError> {
    if !is_admitted(level) {
        return super::secret(state, spec).map(drop);
    }
    resolve::unique(state.secret_named(&spec.name), ObjectKind::Secret, &spec.name)
}

pub(crate) fn config(
    state: &State,
    level: FeatureLevel,
    spec: &ConfigSpec,
) -> Result<(), CommandError> {
    if !is_admitted(level) {
        return super::config(state, spec).map(drop);
    }
    resolve::unique(state.config_named(&spec.name), ObjectKind::Config, &spec.name)
}

pub(crate) fn cluster(
    level: FeatureLevel,
    spec: &ClusterSpec,
    current: Option<&ClusterSpec>,
) -> Result<(), CommandError> {
    if is_admitted(level) { Ok(()) } else { super::cluster(spec, current) }
}
