//! An autoscaled service follows its load within its bounds, and no faster than it may.

use model::Millis;
use model::automation::Autoscale;
use model::object::Service;
use orchestrator_core::State;

pub(super) const DESCRIPTION: (&str, &str) = (
    "scaling-bounded",
    "autoscaling stays within its bounds, waits between changes, and meets a steady load",
);

fn replicas(service: &Service) -> u64 {
    service.spec.mode.replicated.as_ref().and_then(|mode| mode.replicas).unwrap_or(1)
}

/// Checks an accepted update of a service.
pub(super) fn check(old: &Service, new: &Service) -> Result<(), String> {
    let Some(settings) = Autoscale::of(&old.spec) else { return Ok(()) };
    let (from, to) = (replicas(old), replicas(new));
    let period = if to > from { settings.up_after } else { settings.down_after };
    let waited: Millis = new.meta.updated_at.since(old.meta.updated_at);
    reached!();
    if !(settings.min..=settings.max).contains(&to) || (from > 0 && waited < period) {
        return Err(format!("scaled from {from} to {to} after {waited}, with {settings:?}"));
    }
    if old.previous_spec != new.previous_spec {
        return Err("scaling changed what a rollback restores".to_owned());
    }
    Ok(())
}

/// `load` is in replicas.
pub(super) fn settled(state: &State, load: u64) -> Result<(), String> {
    let Some(service) = state.service_named("autoscaled") else { return Ok(()) };
    let Some(Autoscale { min, max, .. }) = Autoscale::of(&service.spec) else { return Ok(()) };
    let count = replicas(service);
    let fits = (load.clamp(min, max)..=(load + load.min(1)).clamp(min, max)).contains(&count);
    if fits { Ok(()) } else { Err(format!("{count} replicas carry a load of {load}")) }
}
