//! Simulated agents list their engines' volumes, and keep the generations on them.

use std::collections::BTreeSet;

use agent_core::generations::{FoundCopy, StartObstacle};
use agent_core::session::SessionEvent;
use model::storage::VolumeName;
use model::wire::inventory::Inventory;
use model::{Id, TaskId};

use super::host::SimHost;
use super::world::{Broken, SimCluster};

/// Lets several marks fall into a short run.
const CLOCK_RATE: u64 = 10;

impl SimHost {
    pub(super) fn found_copy(&self, name: &str, unused_id: Id) -> FoundCopy {
        let (stamp, directory) = (self.engine.stamps.get(name).cloned(), self.name.clone());
        FoundCopy { stamp, directory, unused_id, now: model::Timestamp(0) }
    }
}

impl SimCluster {
    /// Not from the seeded generator, so that it does not shift the faults of recorded seeds.
    pub(super) fn unused_id(&mut self) -> Id {
        self.data.ids += 1;
        Id(self.data.ids)
    }

    /// What the agent does before it starts the task's container.
    pub(super) fn check_data(&mut self, host: usize, task: TaskId) -> Result<(), StartObstacle> {
        for name in self.hosts[host].engine.recipe(task).volumes {
            let (id, known) = (self.unused_id(), &mut self.hosts[host]);
            let Some(orders) = &known.orders else { break };
            let Some(order) = orders.node.copies.get(&VolumeName(name.clone())) else { continue };
            let member = (orders.cluster.id, orders.node.id);
            let stamp = known.found_copy(&name, id).before_start(order, member, true)?;
            known.engine.stamps.extend(stamp.map(|it| (name, it)));
        }
        Ok(())
    }

    /// What the agent does once the task's container has ended.
    pub(super) fn mark_end(&mut self, host: usize, task: TaskId) {
        let known = &mut self.hosts[host];
        let Some(orders) = &known.orders else { return };
        for name in known.engine.recipe(task).volumes {
            let Some(order) = orders.node.copies.get(&VolumeName(name.clone())) else { continue };
            let now = model::Timestamp(self.now.0 * CLOCK_RATE);
            let found = FoundCopy { now, ..known.found_copy(&name, Id(0)) };
            let stamp = found.stopped(order, orders.tasks.get(&task).map(|it| it.desired));
            known.engine.stamps.extend(stamp.map(|it| (name, it)));
        }
    }

    /// Passes the host's inventory to its session, if the orders ask for it and it has changed.
    pub(super) fn scan_volumes(&mut self, host: usize) -> Result<(), Broken> {
        let known = &mut self.hosts[host];
        let order = known.orders.as_ref().and_then(|orders| orders.cluster.inventory.as_ref());
        let Some(order) = order.filter(|_| known.up && known.paused_until <= self.now) else {
            return Ok(());
        };
        for (name, copy) in known.orders.iter().flat_map(|it| &it.node.copies) {
            let orders =
                known.orders.as_ref().filter(|_| known.engine.volumes.contains_key(&name.0));
            let Some(orders) = orders else { continue };
            self.data.ids += 1;
            let now = model::Timestamp(self.now.0 * CLOCK_RATE);
            let found = FoundCopy { now, ..known.found_copy(&name.0, Id(self.data.ids)) };
            let stamp = found.ordered(copy, (orders.cluster.id, orders.node.id));
            let stamp = stamp.or_else(|| found.marked(copy, Some(self.breaking)));
            known.engine.stamps.extend(stamp.map(|it| (name.0.clone(), it)));
        }
        let generation = |name: &String| known.found_copy(name, Id(0)).generation();
        let listed = known.engine.volumes.iter().filter(|_| known.engine_up);
        let inventory = Inventory {
            missing_paths: Default::default(),
            files: BTreeSet::new(),
            scan: order.scan,
            engine_id: known.engine_up.then(|| format!("engine-{host}")),
            generations: listed
                .clone()
                .map(|it| (VolumeName(it.0.clone()), generation(it.0)))
                .collect(),
            volumes: listed.map(|(name, it)| (VolumeName(name.clone()), (*it).into())).collect(),
        };
        if known.inventory.as_ref() == Some(&inventory) {
            return Ok(());
        }
        known.inventory = Some(inventory.clone());
        self.session(host, SessionEvent::Scanned { inventory })
    }
}
