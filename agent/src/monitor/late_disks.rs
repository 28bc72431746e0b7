//! Finds the tasks that started before a disk of their data was mounted. A container keeps the
//! mounts of its start, so such a task goes on with the files below the mount point. For the same
//! reason it goes on with a file or directory that has been replaced.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use model::TaskId;
use model::object::HostAlert;
use model::spec::Mount;
use model::wire::orders::{Orders, TaskOrder};
use transport::client::encoded;

use super::ENGINE_TIMEOUT;
use crate::data_disks::{guarded_data, mounted, note, place_of};
use crate::engine::http::UnixEndpoint;
use crate::inventory::Prober;
use crate::mount_table::{MountEntry, MountTable};
use crate::replaced_mounts::{Detachment, detachment, mark_stale, source_of};

/// They are part of the node's description.
const MAX_ALERTS: usize = 10;

#[derive(Default)]
pub(super) struct LateDiskCheck {
    prober: Prober,
    pids: BTreeMap<TaskId, u64>,
}

impl LateDiskCheck {
    /// Names such tasks, and lists the disks of the others, which may be older than the agent.
    pub(super) async fn alert(
        &mut self,
        engine: &UnixEndpoint,
        engine_root: Option<&Path>,
        list: PathBuf,
        orders: &Orders,
        running: Vec<TaskId>,
    ) -> Vec<HostAlert> {
        self.pids.retain(|task, _| running.contains(task));
        let Some(engine_root) = engine_root else { return Vec::new() };
        let mut mounts = Vec::new();
        for task in running.iter().filter_map(|it| orders.tasks.get(it)) {
            for mount in task.spec.mounts() {
                if let Some(name) = guarded_data(mount) {
                    mounts.push((task, mount, place_of(&name, engine_root).display().to_string()));
                }
            }
        }
        let paths = Vec::from_iter(mounts.iter().map(|it| it.2.clone()));
        let found = self.prober.visit(paths, |host, path| {
            let path = Path::new(path);
            Ok((mounted(host, path, false), mounted(host, path, true)))
        });
        let (found, mut used, mut alerts) = (found.await, Vec::new(), Vec::new());
        for (task, mount, path) in mounts {
            let Some(Some((read, written))) = found.get(&path) else { continue };
            let disks = if mount.read_only { read } else { written };
            let may_be_replaced = !mount.read_only && !mount.source.is_empty();
            if disks.is_empty() && !may_be_replaced {
                continue;
            }
            let Some(pid) = self.pid(engine, task.id, &task.name).await else { continue };
            if let Some(point) = MountTable::of(pid).lacks(Path::new(&mount.target), disks) {
                let (name, point) = (&task.name, point.display());
                alerts.push(HostAlert {
                    critical: true,
                    summary: format!(
                        "task {name} started before the disk at {point} was mounted, and uses the files below it"
                    ),
                    remedy: "Save what it has written with `swarmctl cp`, because the disk hides that. Then run `swarmctl restart SERVICE`.".to_owned(),
                });
            } else {
                // The engine itself mounts the device of a volume there, and only while that is in use.
                let is_lasting =
                    |it: &&MountEntry| mount.r#type != "volume" || it.point != Path::new(&path);
                used.extend(disks.iter().filter(is_lasting).cloned());
                if may_be_replaced {
                    alerts.extend(self.replaced(orders, task, pid, path.into(), mount).await);
                }
            }
        }
        // It logs its own failure.
        let _ = tokio::task::spawn_blocking(move || note(&list, &used)).await;
        alerts.truncate(MAX_ALERTS);
        alerts
    }

    async fn replaced(
        &mut self,
        orders: &Orders,
        task: &TaskOrder,
        pid: u64,
        place: PathBuf,
        mount: &Mount,
    ) -> Option<HostAlert> {
        let (path, target) = (source_of(mount, &place).display().to_string(), &mount.target);
        let (inner, host) = (target.clone(), (orders.cluster.id, orders.node.id));
        let order = guarded_data(mount).and_then(|it| orders.node.copies.get(&it)).cloned();
        let look = move |_: &_, path: &str| {
            let found = detachment(path.as_ref(), pid, &inner)?;
            // Now, because another task may start there before this one ends.
            if let Some(order) = order.as_ref().filter(|_| found == Detachment::Written) {
                mark_stale(&place, order, host, None);
            }
            Ok(found)
        };
        let (_, found) = self.prober.visit(vec![path.clone()], look).await.pop_first()?;
        let service = &task.service_name;
        (found? == Detachment::Written).then(|| HostAlert {
            critical: true,
            summary: format!(
                "task {} no longer writes to {path}, because that was replaced while it ran",
                task.name
            ),
            remedy: format!(
                "Save what it has written, as with `swarmctl exec {service} tar c {target} >saved.tar`. Then run `swarmctl restart {service}`, which starts it on the new files; one with a database or `x-backup` first waits for your choice."
            ),
        })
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
