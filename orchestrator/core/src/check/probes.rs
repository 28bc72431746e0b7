//! Validates the probe labels of a service.

use model::probe::{self, LABEL_PREFIX};
use model::spec::ServiceSpec;

use super::Findings;
use crate::command::CommandError;

/// To be called before a spec is proposed, and not by `State::apply`: older managers accept any
/// label, and all managers must come to the same result for an entry.
///
/// # Errors
/// [`CommandError::Invalid`].
pub fn probes(spec: &ServiceSpec) -> Result<(), CommandError> {
    let mut found = Findings::default();
    if let Some((key, _)) = probe::settings(&spec.labels).next() {
        found.problem(format!(
            "service label {LABEL_PREFIX}{key}: probes are container labels; use \
             --container-label or --container-label-add, or `x-probes` in a Compose file"
        ));
    }
    if let Some(container) = &spec.task_template.container_spec {
        let mode = container.engine.as_ref().map_or("", |engine| &engine.network_mode);
        match probe::parse(&container.labels) {
            Err(error) => found.problem(error.to_string()),
            Ok(probes) if !probes.is_empty() && mode.starts_with("container:") => {
                found.problem(format!(
                    "network mode {mode}: probes cannot enter another container's network; use a \
                     health check"
                ));
            }
            Ok(_) => {}
        }
    }
    found.verdict(()).map(|_| ())
}
