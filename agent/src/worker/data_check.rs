//! Checks the generations of a container's data before it starts, and counts the start on them.

use std::path::PathBuf;
use std::time::Duration;

use agent_core::generations::StartObstacle;
use model::storage::{VolumeName, data_path};
use model::wire::orders::{Orders, TaskOrder};
use tokio::sync::oneshot;

use super::WorkerTools;
use super::steps::StepError;
use crate::{data_disks, generations, inventory};

const DISK_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn run(
    tools: &WorkerTools,
    orders: &Orders,
    task: &TaskOrder,
) -> Result<(), StepError> {
    for mount in task.spec.mounts() {
        let name = match data_path(&mount.source).filter(|it| it.has_root()) {
            Some(path) => VolumeName(path.to_string_lossy().into_owned()),
            None => VolumeName(mount.source.clone()),
        };
        if !orders.node.copies.contains_key(&name) {
            continue;
        }
        let Some(path) = inventory::directory_of(&tools.engine, &name).await? else { continue };
        let obstacle = check(path, &name, orders, !mount.read_only).await?;
        tools.reports.rescan.notify_one();
        match obstacle {
            None => {}
            Some(StartObstacle::Unreported) => {
                return Err(StepError::Unknown(format!("{name} has changed; the managers decide")));
            }
            Some(StartObstacle::Refused) => {
                return Err(StepError::Refused(format!(
                    "{name} on this node is not the service's current data (swarmctl status)"
                )));
            }
        }
    }
    Ok(())
}

/// On a thread of its own: a blocked thread of the runtime would hold up the agent's exit.
async fn check(
    path: PathBuf,
    name: &VolumeName,
    orders: &Orders,
    writes: bool,
) -> Result<Option<StartObstacle>, StepError> {
    let (order, (sender, result)) = (orders.node.copies[name].clone(), oneshot::channel());
    let (cluster, node) = (orders.cluster.id, orders.node.id);
    let work = move || {
        // A host may join a recovered cluster with its data disk unmounted, and old files in its place.
        let found = generations::update(&path, |_| None).unwrap_or_default();
        if found.is_some_and(|it| it.writer.cluster != cluster)
            && let Some(point) =
                data_disks::unmounted(std::slice::from_ref(&path), Vec::new()).first()
        {
            let _ = sender.send(Err(StepError::Refused(format!(
                "no disk is mounted at {point}; mount it, or take it out of /etc/fstab"
            ))));
            return;
        }
        let mut obstacle = None;
        // Where there can be no generation, the managers know of none either.
        let _ = generations::update(&path, |found| {
            let stamp = found.before_start(&order, (cluster, node), writes);
            stamp.map_err(|it| obstacle = Some(it)).ok()?
        });
        let _ = sender.send(Ok(obstacle));
    };
    let silent = || StepError::Unknown(format!("the file system of {name} does not answer"));
    std::thread::Builder::new().name("generation".to_owned()).spawn(work).map_err(|_| silent())?;
    tokio::time::timeout(DISK_TIMEOUT, result).await.ok().and_then(Result::ok).ok_or_else(silent)?
}
