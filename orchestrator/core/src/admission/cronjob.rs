//! Keeps a deploy from stopping the run of a service with the labels of swarm-cronjob.

use model::automation::Schedule;
use model::object::{Service, Template, status_label};
use model::spec::{ModeKind, ServiceSpec};

use super::Source;
use crate::{State, check};

/// A file says `replicas: 0`, and a run raises the count. It stays unless the tasks change: then
/// it would start a run.
pub(super) fn keep_replicas(
    state: &State,
    spec: &mut ServiceSpec,
    old: Option<&Service>,
    source: Source,
) {
    let Some(old) = old.filter(|old| old.settings.is_scheduled) else { return };
    let is_file = match source {
        Source::Stack | Source::Backup => true,
        // `docker service scale` sends the status back, `docker stack deploy` does not.
        Source::Client(_) => old.automation.status.is_some() && status_label::read(spec).is_none(),
    };
    let modes = (old.spec.mode.kind(), spec.mode.kind());
    let stops =
        matches!(modes, (ModeKind::Replicated { .. }, ModeKind::Replicated { replicas: 0 }));
    if !(is_file && stops && Schedule::is_set(spec) && Schedule::runs_to_completion(spec)) {
        return;
    }
    let Ok(checked) = check::service(state, spec, Some(old)) else { return };
    let [before, after] = [&*old.spec, &checked.spec].map(|spec| Template::of(spec, None));
    if before.makes_the_same(&after) && before.task.placement == after.task.placement {
        spec.mode = old.spec.mode.clone();
    }
}
