//! The lines of a trace that follow an entry of the log: its commands, and the tasks that it changed.

use model::object::{Slot, Task};
use model::{NodeId, ServiceId};
use orchestrator_core::command::{AppliedEntry, ObjectRef};
use orchestrator_core::{Entry, State};

use super::world::SimCluster;

impl SimCluster {
    pub(super) fn trace_entry(&mut self, entry: &Entry, applied: &AppliedEntry) {
        if !self.settings.trace {
            return;
        }
        let (at, state) = (self.elapsed_ms(), self.managers.newest());
        self.trace.push(format!("{at:>9} agreed: {:?}", entry.batch.commands));
        for change in &applied.changes {
            let ObjectRef::Task(id) = change.object else { continue };
            let line = match (state.task(id), &change.task) {
                (Some(task), _) => describe(state, task),
                (None, Some(was)) => {
                    format!("{} {id} is deleted", name(state, was.service, was.slot))
                }
                (None, None) => continue,
            };
            self.trace.push(format!("{at:>9} task {line}"));
        }
    }
}

/// `SERVICE.SLOT`, so that one search shows the history of a service or of a slot.
fn name(state: &State, service: ServiceId, slot: Slot) -> String {
    let service = state.service(service).map_or("?", |service| &service.spec.name);
    match slot {
        Slot::Replica(number) => format!("{service}.{number}"),
        Slot::Node(node) => format!("{service}.{}", hostname(state, Some(node))),
    }
}

fn hostname(state: &State, node: Option<NodeId>) -> &str {
    node.and_then(|id| state.node(id)).map_or("-", |node| &node.description.hostname)
}

fn describe(state: &State, task: &Task) -> String {
    format!(
        "{} {} on {}: {}, desired {:?}, template {}, failures {}{}{}",
        name(state, task.service, task.slot),
        task.id,
        hostname(state, task.node),
        task.status.state,
        task.desired,
        task.template.0,
        task.restarts.in_a_row,
        if task.leaves { ", leaves" } else { "" },
        task.waiting.as_ref().map_or_else(String::new, |reason| format!(", waits: {reason:?}")),
    )
}
