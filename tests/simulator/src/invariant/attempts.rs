//! A task that an engine rejects is retried after a delay.

use std::collections::BTreeMap;

use agent_core::worker::TaskStep;
use model::object::{Slot, TemplateVersion, Version};
use model::{Millis, ServiceId, TaskId, Timestamp};

use super::super::engine::StepFate;
use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "attempts-are-bounded",
    "within a minute engines refuse no more than a few tasks of one slot and template",
);

/// Four of one row of failures (after 0, 5, 15 and 35 s), and as many when the slot starts over: its update
/// failed and was rolled back.
const MAX_ATTEMPTS: usize = 8;
const LATELY: Millis = Millis::from_secs(60);

/// When tasks of a slot were refused recently.
pub(super) type Refused = BTreeMap<AttemptSeries, Vec<Timestamp>>;

/// The common key of a series of rejections. Any other change resets the slot's series, as often as
/// users want.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AttemptSeries {
    service: ServiceId,
    slot: Slot,
    template: TemplateVersion,
    /// The run of a job.
    iteration: u64,
    /// Users have written the service.
    written: Version,
    /// The slot's own node came back, or users have written it: a drain removes the slot.
    back: Option<(Timestamp, Version)>,
}

pub(super) fn note(
    world: &mut SimCluster,
    task: TaskId,
    step: &TaskStep,
    fate: StepFate,
) -> Result<(), String> {
    let prepares = matches!(step, TaskStep::Pull | TaskStep::Create);
    let state = world.managers.newest();
    let Some(task) = state.task(task) else { return Ok(()) };
    if !prepares || fate != StepFate::Refused {
        return Ok(());
    }
    let (id, now) = (task.id, world.now);
    let own = if let Slot::Node(node) = task.slot { state.node(node) } else { None };
    let back = own.map(|node| (node.status.since, node.meta.version));
    let row = AttemptSeries {
        service: task.service,
        slot: task.slot,
        template: task.template,
        iteration: task.job_iteration,
        written: state.service(task.service).map_or(Version(0), |s| s.meta.version),
        back,
    };
    let times = world.watch.refused_tasks.entry(row).or_default();
    times.retain(|at| now.since(*at) < LATELY);
    times.push(now);
    let number = times.len();
    reached!();
    if number > MAX_ATTEMPTS {
        return Err(format!("task {id} is number {number} of its slot that was refused lately"));
    }
    Ok(())
}
