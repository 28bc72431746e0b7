//! Remembers the directories that replicas have written to on this host, also after it leaves.
//!
//! A later cluster asks only for those that its services name, and their specs may be from an old
//! backup. Named volumes need no such list, because the engine has one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use model::ClusterId;
use model::storage::VolumeName;
use model::wire::inventory::CopyOrder;
use transport::disk::{self, Care};

use super::probe::Prober;

const FILE: &str = "data-directories.json";
const MAX_DIRECTORIES: usize = 1_000;

pub(super) struct WrittenDirectories {
    file: PathBuf,
    /// The oldest first.
    names: Vec<VolumeName>,
    is_saved: bool,
}

impl WrittenDirectories {
    pub(super) async fn load(data_dir: &Path) -> Self {
        let file = data_dir.join(FILE);
        let bytes = tokio::fs::read(&file).await.unwrap_or_default();
        Self { file, names: serde_json::from_slice(&bytes).unwrap_or_default(), is_saved: true }
    }

    pub(super) async fn add(&mut self, copies: &BTreeMap<VolumeName, CopyOrder>) {
        let new = copies.keys().filter(|it| it.is_directory() && !self.names.contains(it));
        let new = Vec::from_iter(new.cloned());
        if new.is_empty() && self.is_saved {
            return;
        }
        self.names.extend(new);
        self.names.drain(..self.names.len().saturating_sub(MAX_DIRECTORIES));
        let (file, names) = (self.file.clone(), self.names.clone());
        let save = move || {
            disk::write_json(&file, &names, Care::Durable)
                .inspect_err(|error| tracing::warn!(%error, "cannot record the data directories"))
        };
        self.is_saved = matches!(tokio::task::spawn_blocking(save).await, Ok(Ok(())));
    }

    /// Those that a service was still using, unless that is of the cluster which `knows` them.
    pub(super) async fn left_over(
        &self,
        prober: &mut Prober,
        knows: Option<ClusterId>,
    ) -> Vec<VolumeName> {
        let paths = self.names.iter().map(|it| it.0.clone()).collect();
        let read = |_: &_, path: &str| crate::generations::update(path.as_ref(), |_| None);
        let found = prober.visit(paths, read).await.into_iter().filter_map(|(path, found)| {
            let found = found??;
            let is_current = !found.is_retired && found.dropped_at.is_none();
            (is_current && Some(found.writer.cluster) != knows).then_some(VolumeName(path))
        });
        found.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn directories_outlive_their_orders_and_the_agent() {
        let home = tempfile::tempdir().expect("a directory");
        for name in ["/old", "named", "/new", "/old"] {
            let copies = [(VolumeName(name.to_owned()), CopyOrder::Refuse)].into();
            WrittenDirectories::load(home.path()).await.add(&copies).await;
        }
        let names = WrittenDirectories::load(home.path()).await.names;
        assert_eq!(names, ["/old", "/new"].map(|it| VolumeName(it.to_owned())));
    }
}
