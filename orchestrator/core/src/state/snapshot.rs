//! Versioned serialisation of the state. Indexes are not stored but rebuilt.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use model::object::{
    Cluster, Config, Network, Node, Revision, Secret, Service, StackHistory, Task,
};
use model::{FeatureLevel, NetworkId, Timestamp};

use super::index::Index;
use super::pool::AddressPool;
use super::{Cursors, State, legacy_status};

/// The format from level 3 on. Programs that know no levels refuse it.
const FORMAT: u32 = 2;

/// The format of levels 1 and 2.
const LEGACY_FORMAT: u32 = 1;

/// Bytes that are not a state.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error("the snapshot is of format {found}, this program reads {known}")]
    Format { found: u32, known: u32 },
    #[error("the snapshot cannot be read: {0}")]
    Malformed(#[from] serde_json::Error),
}

#[derive(Serialize, Deserialize)]
struct Snapshot {
    format: u32,
    revision: Revision,
    clock: Timestamp,
    /// Programs of levels 1 and 2 neither read nor write it.
    #[serde(default, deserialize_with = "model::level::supported")]
    level: Option<FeatureLevel>,
    cluster: Option<Arc<Cluster>>,
    nodes: Vec<Arc<Node>>,
    services: Vec<Arc<Service>>,
    tasks: Vec<Arc<Task>>,
    networks: Vec<Arc<Network>>,
    pools: Vec<(NetworkId, Arc<AddressPool>)>,
    secrets: Vec<Arc<Secret>>,
    configs: Vec<Arc<Config>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    stacks: Vec<Arc<StackHistory>>,
    cursors: Cursors,
}

#[derive(Deserialize)]
struct SnapshotFormat {
    format: u32,
}

impl State {
    /// The full state as bytes. Equal states give equal bytes.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let snapshot = Snapshot {
            format: if self.level < FeatureLevel::V3 { LEGACY_FORMAT } else { FORMAT },
            revision: self.revision,
            clock: self.clock,
            level: Some(self.level),
            cluster: self.cluster.clone(),
            nodes: self.nodes.values().cloned().collect(),
            services: self.services.values().cloned().collect(),
            tasks: self.tasks.values().cloned().collect(),
            networks: self.networks.values().cloned().collect(),
            pools: self.pools.iter().map(|(id, pool)| (*id, pool.clone())).collect(),
            secrets: self.secrets.values().cloned().collect(),
            configs: self.configs.values().cloned().collect(),
            stacks: self.stacks.values().cloned().collect(),
            cursors: self.cursors,
        };
        serde_json::to_vec(&snapshot).expect("every map in the state has keys that JSON can write")
    }

    /// The state that the bytes are of.
    ///
    /// # Errors
    /// [`SnapshotError`] when they are of another format or damaged.
    pub fn from_bytes(bytes: &[u8]) -> Result<State, SnapshotError> {
        State::from_bytes_at(bytes, FeatureLevel::V2)
    }

    /// Like [`State::from_bytes`]; a snapshot that names no level is of `level`.
    ///
    /// # Errors
    /// The same.
    pub fn from_bytes_at(bytes: &[u8], level: FeatureLevel) -> Result<State, SnapshotError> {
        let SnapshotFormat { format } = serde_json::from_slice(bytes)?;
        if ![LEGACY_FORMAT, FORMAT].contains(&format) {
            return Err(SnapshotError::Format { found: format, known: FORMAT });
        }
        let mut snapshot: Snapshot = serde_json::from_slice(bytes)?;
        let level = snapshot.level.unwrap_or(level);
        for service in &mut snapshot.services {
            legacy_status::derive(Arc::make_mut(service), level);
        }
        let mut state = State {
            revision: snapshot.revision,
            clock: snapshot.clock,
            level,
            cluster: snapshot.cluster,
            nodes: snapshot.nodes.into_iter().map(|o| (o.id, o)).collect(),
            services: snapshot.services.into_iter().map(|o| (o.id, o)).collect(),
            tasks: snapshot.tasks.into_iter().map(|o| (o.id, o)).collect(),
            networks: snapshot.networks.into_iter().map(|o| (o.id, o)).collect(),
            pools: snapshot.pools.into_iter().collect(),
            secrets: snapshot.secrets.into_iter().map(|o| (o.id, o)).collect(),
            configs: snapshot.configs.into_iter().map(|o| (o.id, o)).collect(),
            stacks: snapshot.stacks.into_iter().map(|o| (o.name.clone(), o)).collect(),
            cursors: snapshot.cursors,
            index: Index::default(),
        };
        state.index = Index::of(&state);
        Ok(state)
    }
}
