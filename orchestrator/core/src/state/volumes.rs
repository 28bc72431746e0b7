//! Remembers the location of a service's local volumes after its task records are removed.

use std::sync::Arc;

use model::FeatureLevel;
use model::object::{Service, Slot, Task, VolumeNodes};

use super::transaction::Transaction;
use crate::volumes::volumes_of;

/// The maximum number of services remembered; the oldest is evicted first.
const MAX_SERVICES: usize = 4_096;

impl Transaction<'_> {
    /// A task has gone from the record.
    pub(super) fn remember_volumes(&mut self, task: &Task) {
        let Some(service) = self.state.service(task.service).cloned() else { return };
        // Older ones may go later: their node may not have answered.
        let had_later = |other: &Arc<Task>| {
            other.meta.created_at > task.meta.created_at
                && volumes_of(&service, other).next().is_some()
        };
        let is_outdated = self.state.tasks_in(service.id, task.slot).any(had_later);
        if service.removed.is_none() && !is_outdated {
            self.remember(&service, task);
        }
    }

    /// The service is about to go with all its tasks.
    pub(super) fn remember_all_volumes(&mut self, service: &Service) {
        let tasks: Vec<Arc<Task>> = self.state.tasks_of(service.id).cloned().collect();
        // Oldest first within each slot, so that the newest wins.
        for task in tasks {
            self.remember(service, &task);
        }
    }

    fn remember(&mut self, service: &Service, task: &Task) {
        if self.level < FeatureLevel::V2 {
            return;
        }
        let (Slot::Replica(number), Some(node)) = (task.slot, task.node) else { return };
        let mut volumes = volumes_of(service, task).map(str::to_owned).peekable();
        let Some(cluster) = self.state.cluster.as_mut().filter(|_| volumes.peek().is_some()) else {
            return;
        };
        let all = &mut Arc::make_mut(cluster).volumes;
        let known = all.entry(service.spec.name.clone()).or_default();
        let VolumeNodes { revision, volumes: names, nodes, created } = known;
        if created.get(&number).is_some_and(|created| *created > task.meta.created_at) {
            return;
        }
        created.insert(number, task.meta.created_at);
        *revision = self.revision.0;
        names.extend(volumes);
        nodes.insert(number, node);
        if all.len() > MAX_SERVICES {
            let oldest = all.iter().min_by_key(|(_, known)| known.revision);
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                all.remove(&oldest);
            }
        }
    }
}
