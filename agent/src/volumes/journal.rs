//! Notes which services have written to data without a generation, such as single files and that
//! of global services. It outlives the cluster, so a recovery learns of mounts that its backup lacks.

use std::io;
use std::path::Path;

use model::wire::volumes::WrittenMount;
use parking_lot::Mutex;
use transport::disk::{self, Care};

/// In the agent's data directory.
pub(crate) const FILE: &str = "written-mounts.json";
const MAX_MOUNTS: usize = 1_000;

/// The oldest first.
pub(super) fn read(file: &Path) -> io::Result<Vec<WrittenMount>> {
    let Some(bytes) = crate::disk::if_found(std::fs::read(file))? else { return Ok(Vec::new()) };
    serde_json::from_slice(&bytes)
        .map_err(|error| io::Error::other(format!("cannot read {}: {error}", file.display())))
}

/// Keeps each cluster's last start on the data.
pub(crate) fn add(file: &Path, new: WrittenMount) -> io::Result<()> {
    static WRITER: Mutex<()> = Mutex::new(());
    let _guard = WRITER.lock();
    let mut all = read(file)?;
    all.retain(|it| it.name != new.name || it.cluster != new.cluster);
    all.push(new);
    all.drain(..all.len().saturating_sub(MAX_MOUNTS));
    disk::write_json(file, &all, Care::Durable)
}

#[cfg(test)]
mod tests {
    use model::storage::VolumeName;
    use model::{ClusterId, Id, Timestamp};

    use super::*;

    #[test]
    fn last_start_of_each_cluster_is_kept() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let file = home.path().join(FILE);
        for (cluster, at) in [(1, 1), (1, 2), (2, 3)] {
            let (name, cluster) = (VolumeName("data".into()), ClusterId(Id(cluster)));
            add(&file, WrittenMount { service: "db".into(), name, cluster, at: Timestamp(at) })?;
        }
        assert_eq!(Vec::from_iter(read(&file)?.iter().map(|it| it.at.0)), [2, 3]);
        Ok(())
    }
}
