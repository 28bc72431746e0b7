//! Versioned serialisation of the state. Indexes are not stored but rebuilt.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use model::access::AuditRecord;
use model::lease::Lease;
use model::object::{self, Cluster, Revision, StackData, StackHistory, Volume};
use model::{FeatureLevel, NetworkId, Timestamp};

use super::access::AccessState;
use super::index::Index;
use super::pool::AddressPool;
use super::{Cursors, State, released};
use crate::kinds::object_kinds;

/// The format from level 3 on. Programs that know no levels refuse it.
const FORMAT: u32 = 2;

/// Bytes that are not a state.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error("the snapshot is of format {found}, this program reads {known}")]
    Format { found: u32, known: u32 },
    #[error("the snapshot cannot be read: {0}")]
    Malformed(#[from] serde_json::Error),
}

macro_rules! snapshot {
    ($(
        $(#[$stored:meta])*
        $kind:ident($id:ident): $one:ident, $all:ident, $from:ident $(, plain $plain:tt)?;
    )+) => {
        #[derive(Serialize, Deserialize)]
        struct Snapshot {
            format: u32,
            revision: Revision,
            clock: Timestamp,
            /// Programs of levels 1 and 2 neither read nor write it.
            #[serde(default, deserialize_with = "model::level::supported")]
            level: Option<FeatureLevel>,
            cluster: Option<Arc<Cluster>>,
            $($(#[$stored])* $all: Vec<Arc<object::$kind>>,)+
            pools: Vec<(NetworkId, Arc<AddressPool>)>,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            stacks: Vec<Arc<StackHistory>>,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            stack_data: Vec<Arc<StackData>>,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            leases: Vec<(String, Lease)>,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            volumes: Vec<Arc<Volume>>,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            operations: Vec<Arc<object::Operation>>,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            repositories: Vec<Arc<object::Repository>>,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            incidents: Vec<(object::IncidentKey, object::Incident)>,
            #[serde(default, skip_serializing_if = "AccessState::is_empty")]
            access: AccessState,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            audit: Vec<Arc<AuditRecord>>,
            cursors: Cursors,
        }

        impl Snapshot {
            fn of(state: &State) -> Snapshot {
                let is_old = released::level2::applies(state);
                Snapshot {
                    format: if is_old { released::SNAPSHOT_FORMAT } else { FORMAT },
                    revision: state.revision,
                    clock: state.clock,
                    level: Some(state.level),
                    cluster: state.cluster.clone(),
                    $($all: state.$all.values().cloned().collect(),)+
                    pools: state.pools.iter().map(|(id, pool)| (*id, pool.clone())).collect(),
                    stacks: state.stacks.values().cloned().collect(),
                    stack_data: state.stack_data.values().cloned().collect(),
                    leases: state.leases().map(|(name, lease)| (name.to_owned(), lease)).collect(),
                    volumes: state.volumes.values().cloned().collect(),
                    operations: state.operations.values().cloned().collect(),
                    repositories: state.repositories.values().cloned().collect(),
                    incidents: state.incidents().map(|(key, it)| (*key, it.clone())).collect(),
                    access: state.access.clone(),
                    audit: state.audit.records.values().cloned().collect(),
                    cursors: state.cursors,
                }
            }

            fn into_state(self, level: FeatureLevel) -> State {
                let volumes = self.volumes.into_iter().map(|o| ((o.name.clone(), o.node), o));
                let repositories = self.repositories.into_iter().map(|o| (o.spec.name.clone(), o));
                let mut state = State {
                    revision: self.revision,
                    clock: self.clock,
                    level,
                    cluster: self.cluster,
                    $($all: self.$all.into_iter().map(|o| (o.id, o)).collect(),)+
                    pools: self.pools.into_iter().collect(),
                    stacks: self.stacks.into_iter().map(|o| (o.name.clone(), o)).collect(),
                    stack_data: self.stack_data.into_iter().map(|o| (o.stack.clone(), o)).collect(),
                    leases: self.leases.into_iter().collect(),
                    volumes: volumes.collect(),
                    operations: self.operations.into_iter().map(|o| (o.number, o)).collect(),
                    repositories: repositories.collect(),
                    incidents: self.incidents.into_iter().collect(),
                    access: self.access,
                    audit: self.audit.into_iter().collect(),
                    cursors: self.cursors,
                    index: Index::default(),
                };
                state.index = Index::of(&state);
                state
            }
        }
    };
}
object_kinds!(snapshot);

#[derive(Deserialize)]
struct SnapshotFormat {
    format: u32,
}

impl State {
    /// The full state as bytes. Equal states give equal bytes.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let snapshot = Snapshot::of(self);
        serde_json::to_vec(&snapshot).expect("every map in the state has keys that JSON can write")
    }

    /// The state that the bytes are of.
    ///
    /// # Errors
    /// [`SnapshotError`] when they are of another format or damaged.
    pub fn from_bytes(bytes: &[u8]) -> Result<State, SnapshotError> {
        State::from_bytes_at(bytes, released::UNNAMED_LEVEL)
    }

    /// Like [`State::from_bytes`]; a snapshot that names no level is of `level`.
    ///
    /// # Errors
    /// The same.
    pub fn from_bytes_at(bytes: &[u8], level: FeatureLevel) -> Result<State, SnapshotError> {
        let SnapshotFormat { format } = serde_json::from_slice(bytes)?;
        if ![released::SNAPSHOT_FORMAT, FORMAT].contains(&format) {
            return Err(SnapshotError::Format { found: format, known: FORMAT });
        }
        let mut snapshot: Snapshot = serde_json::from_slice(bytes)?;
        let level = snapshot.level.unwrap_or(level);
        for service in &mut snapshot.services {
            released::status::derive(Arc::make_mut(service), level);
        }
        Ok(snapshot.into_state(level))
    }
}
