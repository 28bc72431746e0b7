//! Replacements are placed before tasks of new slots; a part of `placement-valid`.

use model::lifecycle::Desired;
use model::object::{Slot, Task, TemplateVersion};
use model::reason::{Objection, Reason};
use model::{NodeId, ServiceId};
use orchestrator_core::command::Command;
use orchestrator_core::{Batch, State};

use super::super::world::SimCluster;
use super::volumes::has_volumes;

/// A task that a plan tries to place.
struct Asks<'c> {
    service: ServiceId,
    slot: Slot,
    template: TemplateVersion,
    /// The run of a job: another run starts over.
    iteration: u64,
    node: Option<NodeId>,
    waiting: Option<&'c Reason>,
}

impl Asks<'_> {
    fn had_place(&self, state: &State) -> bool {
        let of_run = |t: &&std::sync::Arc<Task>| t.job_iteration == self.iteration;
        let slot = || state.tasks_in(self.service, self.slot).filter(of_run);
        slot().any(|t| t.desired <= Desired::Running) && slot().any(|t| t.node.is_some())
    }

    /// No node has room for one more. (A limit for each node may be met no more when the next is checked.)
    fn has_no_room(&self) -> bool {
        match self.waiting {
            Some(Reason::NoSuitableNode { objections, .. }) => {
                !objections.contains_key(&Objection::MaxReplicas)
            }
            Some(Reason::NoAddress { .. }) => true,
            _ => false,
        }
    }
}

fn asks<'c>(state: &State, command: &'c Command) -> Option<Asks<'c>> {
    match command {
        Command::CreateTask(new) => Some(Asks {
            service: new.service,
            slot: new.slot,
            template: new.template,
            iteration: new.job_iteration,
            node: new.node,
            waiting: new.waiting.as_ref(),
        }),
        Command::Assign { task, node } => state.task(*task).map(|task| Asks {
            service: task.service,
            slot: task.slot,
            template: task.template,
            iteration: task.job_iteration,
            node: Some(*node),
            waiting: None,
        }),
        _ => None,
    }
}

/// An update waits for the slots that it took, and would forever if others took their room; and a
/// failed task would lose its capacity to a new slot.
pub(super) fn check(world: &SimCluster, batches: &[Batch]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let commands = batches.iter().flat_map(|batch| &batch.commands);
    let all: Vec<Asks<'_>> = commands
        .filter_map(|c| asks(state, c))
        .filter(|it| matches!(it.slot, Slot::Replica(_)))
        // A task that waits for an address on its data's node leaves other nodes to other tasks.
        .filter(|it| state.service(it.service).is_some_and(|s| !has_volumes(&s.spec)))
        .collect();
    for waits in all.iter().filter(|it| it.has_no_room() && it.had_place(state)) {
        let other = all.iter().find(|other| {
            other.service == waits.service
                && other.template == waits.template
                && other.node.is_some()
                && !other.had_place(state)
        });
        if let Some(other) = other {
            return Err(format!(
                "{:?} of service {} gets a place, and {:?} had one and gets none",
                other.slot, other.service, waits.slot
            ));
        }
    }
    Ok(())
}
