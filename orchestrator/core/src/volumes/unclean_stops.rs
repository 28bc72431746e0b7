//! Finds servers that were killed before they had saved what they keep in memory.

use model::api::Moment;
use model::automation::BackupMode;
use model::exclusive::saves_on_exit;
use model::object::{Service, Slot, Task};
use model::{Millis, TaskState, Timestamp};

use crate::State;
use crate::english::slot_name;

pub(crate) const REMEDY: &str =
    "let it get the stop signal (`exec` it in a shell), or raise `stop_grace_period`";
/// The exit code after `SIGKILL`.
const KILLED: i64 = 137;
const REPORTED_FOR: Millis = Millis::from_secs(3_600);

/// The slot's last task that ran, if it has lost the writes since its last save.
pub(crate) fn last<'a>(state: &'a State, service: &Service, slot: Slot) -> Option<&'a Task> {
    let tasks = state.tasks_in(service.id, slot);
    let ended =
        tasks.filter(|it| it.status.state.is_terminal() && it.status.running_since.is_some());
    let task = ended.last()?;
    let spec = service.templates.get(&task.template).map_or(service.task(), |it| &it.task);
    (task.status.container.as_ref()?.exit_code? != 0 && saves_on_exit(spec)).then_some(&**task)
}

/// One for each recent stop that the cluster has ordered. Crashes have their own report.
pub(crate) fn warnings(state: &State, service: &Service, now: Timestamp) -> Vec<String> {
    if !saves_on_exit(service.task()) {
        return Vec::new();
    }
    let killed = state.wanted_tasks(service.id).filter_map(|it| last(state, service, it.slot));
    let recent = killed.filter(|it| {
        it.status.state == TaskState::Shutdown && now.since(it.status.since) < REPORTED_FOR
    });
    Vec::from_iter(recent.map(|it| {
        let is_killed = it.status.container.as_ref().is_some_and(|it| it.exit_code == Some(KILLED));
        let remedy = if is_killed { REMEDY } else { "only append-only files survive a power loss" };
        let mode = service.settings.backup.as_ref().map(|it| &it.mode);
        let dump = matches!(mode, Some(BackupMode::Dump { .. })).then(|| {
            format!(
                ". Its last dump may have them: `swarmctl volume snapshots {}`",
                service.spec.name
            )
        });
        let remedy = format!("{remedy}{}", dump.unwrap_or_default());
        format!(
            "{} was killed at {} and has lost any writes since its last save; {remedy}",
            slot_name(state, it),
            Moment(it.status.since).for_people()
        )
    }))
}
