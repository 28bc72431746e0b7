//! Finds the tasks that started before a disk of their data was mounted. A container keeps the
//! mounts of its start, so such a task goes on with the files below the mount point.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use model::TaskId;
use model::exclusive::exclusive_mounts;
use model::object::HostAlert;
use model::wire::orders::Orders;
use transport::client::encoded;

use super::ENGINE_TIMEOUT;
use crate::data_disks::{guarded_data, in_fstab, listed, place_of, resolve};
use crate::engine::http::UnixEndpoint;
use crate::inventory::Prober;
use crate::mount_table::MountTable;

#[derive(Default)]
pub(super) struct LateDiskCheck {
    prober: Prober,
    pids: BTreeMap<TaskId, u64>,
}

impl LateDiskCheck {
    /// Names the first such task.
    pub(super) async fn alert(
        &mut self,
        engine: &UnixEndpoint,
        engine_root: Option<&Path>,
        list: PathBuf,
        orders: &Orders,
        running: Vec<TaskId>,
    ) -> Option<HostAlert> {
        self.pids.retain(|task, _| running.contains(task));
        let (mut mounts, mut exclusive) = (Vec::new(), BTreeSet::new());
        for task in running.iter().filter_map(|it| orders.tasks.get(it)) {
            for mount in task.spec.mounts() {
                if let Some(name) = guarded_data(mount)
                    && orders.node.copies.contains_key(&name)
                {
                    let path = place_of(&name, engine_root?).display().to_string();
                    if exclusive_mounts(&task.spec).any(|it| it.source == mount.source) {
                        exclusive.insert(path.clone());
                    }
                    mounts.push((task, Path::new(&mount.target), path));
                }
            }
        }
        let paths = Vec::from_iter(mounts.iter().map(|it| it.2.clone()));
        let read = move |host: &MountTable, path: &str| -> std::io::Result<_> {
            let (place, known) = (resolve(Path::new(path)), &listed(&list)? | &in_fstab());
            let mut disks = host.disks_of(&place);
            // An unknown disk inside of the directory may be a USB stick.
            disks.retain(|it| {
                place.starts_with(&it.point)
                    || exclusive.contains(path)
                    || known.contains(&*it.point.to_string_lossy())
            });
            Ok(disks)
        };
        let disks = self.prober.visit(paths, read).await;
        for (task, target, path) in mounts {
            let Some(Some(disks)) = disks.get(&path) else { continue };
            if disks.is_empty() {
                continue;
            }
            let Some(pid) = self.pid(engine, task.id, &task.name).await else { continue };
            if let Some(point) = MountTable::of(pid).lacks(target, disks) {
                let (name, point) = (&task.name, point.display());
                return Some(HostAlert {
                    critical: true,
                    summary: format!(
                        "task {name} started before the disk at {point} was mounted, and uses the files below it"
                    ),
                    remedy: "Save what it has written with `swarmctl cp`, because the disk hides that. Then run `swarmctl restart SERVICE`.".to_owned(),
                });
            }
        }
        None
    }

    async fn pid(&mut self, engine: &UnixEndpoint, task: TaskId, name: &str) -> Option<u64> {
        if let Some(pid) = self.pids.get(&task) {
            return Some(*pid);
        }
        let path = format!("/containers/{}/json", encoded(name));
        let pid = engine.get(&path, ENGINE_TIMEOUT).await.ok()?["State"]["Pid"].as_u64()?;
        self.pids.insert(task, pid);
        Some(pid)
    }
}
