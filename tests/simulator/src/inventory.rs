//! Simulated agents list their engines' volumes.

use agent_core::session::SessionEvent;
use model::storage::VolumeName;
use model::wire::inventory::Inventory;

use super::world::{Broken, SimCluster};

impl SimCluster {
    /// Passes the host's inventory to its session, if the orders ask for it and it has changed.
    pub(super) fn scan_volumes(&mut self, host: usize) -> Result<(), Broken> {
        let known = &mut self.hosts[host];
        let order = known.orders.as_ref().and_then(|orders| orders.cluster.inventory.as_ref());
        let Some(order) = order.filter(|_| known.up && known.paused_until <= self.now) else {
            return Ok(());
        };
        let listed = known.engine.volumes.iter().filter(|_| known.engine_up);
        let inventory = Inventory {
            scan: order.scan,
            engine_id: known.engine_up.then(|| format!("engine-{host}")),
            volumes: listed.map(|(name, it)| (VolumeName(name.clone()), (*it).into())).collect(),
        };
        if known.inventory.as_ref() == Some(&inventory) {
            return Ok(());
        }
        known.inventory = Some(inventory.clone());
        self.session(host, SessionEvent::Scanned { inventory })
    }
}
