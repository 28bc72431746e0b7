//! The volumes and host paths that a container can write to, and which of them overlap.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use model::TaskId;

/// Data on the host that a container can change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WritableMount {
    Volume(String),
    /// A path of the host, with everything below it.
    Bind(PathBuf),
}

impl WritableMount {
    /// `None` for sockets and kernel interfaces, which hold no data.
    #[must_use]
    pub fn bind(source: &str) -> Option<WritableMount> {
        model::storage::data_path(source).map(WritableMount::Bind)
    }

    fn contains(&self, other: &WritableMount) -> bool {
        match (self, other) {
            (WritableMount::Bind(outer), WritableMount::Bind(inner)) => inner.starts_with(outer),
            _ => self == other,
        }
    }

    fn parent(&self) -> Option<WritableMount> {
        let WritableMount::Bind(path) = self else { return None };
        Some(WritableMount::Bind(path.parent()?.to_owned()))
    }
}

impl fmt::Display for WritableMount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WritableMount::Volume(name) => write!(f, "volume {name}"),
            WritableMount::Bind(path) => write!(f, "{}", path.display()),
        }
    }
}

/// Tasks by their mounts.
#[derive(Debug, Default)]
pub(super) struct MountIndex(BTreeMap<WritableMount, BTreeSet<TaskId>>);

impl MountIndex {
    pub fn insert(&mut self, task: TaskId, mounts: &[WritableMount]) {
        for mount in mounts {
            self.0.entry(mount.clone()).or_default().insert(task);
        }
    }

    /// The tasks that share data with `mounts`, each with the one of `mounts` concerned.
    pub fn overlapping<'a>(
        &self,
        mounts: &'a [WritableMount],
    ) -> impl Iterator<Item = (TaskId, &'a WritableMount)> {
        mounts.iter().flat_map(move |mount| {
            // Paths sort by component, so those below a directory directly follow it.
            let within = self.0.range(mount..).take_while(move |(other, _)| mount.contains(other));
            let above = std::iter::successors(mount.parent(), WritableMount::parent)
                .filter_map(move |parent| self.0.get_key_value(&parent));
            within.chain(above).flat_map(|(_, tasks)| tasks).map(move |task| (*task, mount))
        })
    }
}
