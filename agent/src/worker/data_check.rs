//! Checks the disks and generations of a container's data before it starts, and counts the start.

use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::generations::StartObstacle;
use model::storage::VolumeName;
use model::wire::orders::{Orders, TaskOrder};
use tokio::sync::oneshot;

use super::WorkerTools;
use super::steps::StepError;
use crate::mount_table::MountTable;
use crate::{data_disks, generations, inventory};

const DISK_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn run(
    tools: &WorkerTools,
    orders: &Orders,
    task: &TaskOrder,
) -> Result<(), StepError> {
    for mount in task.spec.mounts() {
        if let Some(name) = data_disks::guarded_data(mount) {
            check_disks(tools, &name, orders, !mount.read_only).await?;
        }
        let name = data_disks::name_of(&mount.source);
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

/// Also lists the disks that the container starts with.
async fn check_disks(
    tools: &WorkerTools,
    name: &VolumeName,
    orders: &Orders,
    writes: bool,
) -> Result<(), StepError> {
    let Some(path) = inventory::directory_of(&tools.engine, name).await? else { return Ok(()) };
    let (list, cluster) = (tools.local_store.beside(data_disks::LIST), orders.cluster.id);
    // A reader of a wider tree, such as a backup agent, goes on with the disks that are there.
    let needs_inner = writes || orders.node.copies.contains_key(name);
    on_thread(name, move || {
        let file = list.display();
        data_disks::note(&list, &data_disks::mounted(&MountTable::of("self"), &path, writes));
        let mut points = data_disks::listed(&list)
            .map_err(|error| StepError::Refused(format!("cannot read {file}: {error}")))?;
        let found = generations::update(&path, |_| None).unwrap_or_default();
        if found.is_some_and(|it| it.writer.cluster != cluster) {
            points.extend(data_disks::in_fstab());
        }
        let place = data_disks::resolve(&path);
        points.retain(|it| needs_inner || !Path::new(it).parent().is_some_and(|it| it.starts_with(&place)));
        let Some(point) = data_disks::unmounted(points, &[path]).pop_first() else { return Ok(()) };
        Err(StepError::Refused(format!(
            "no disk was mounted at {point}; mount it, or if it is gone for good, take it out of {file} and /etc/fstab"
        )))
    })
    .await?
}

async fn check(
    path: PathBuf,
    name: &VolumeName,
    orders: &Orders,
    writes: bool,
) -> Result<Option<StartObstacle>, StepError> {
    let order = orders.node.copies[name].clone();
    let (cluster, node) = (orders.cluster.id, orders.node.id);
    on_thread(name, move || {
        let mut obstacle = None;
        // Where there can be no generation, the managers know of none either.
        let _ = generations::update(&path, |found| {
            let stamp = found.before_start(&order, (cluster, node), writes);
            stamp.map_err(|it| obstacle = Some(it)).ok()?
        });
        obstacle
    })
    .await
}

/// A blocked thread of the runtime would hold up the agent's exit.
async fn on_thread<T: Send + 'static>(
    name: &VolumeName,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, StepError> {
    let (sender, result) = oneshot::channel();
    let work = move || drop(sender.send(work()));
    let silent = || StepError::Unknown(format!("the file system of {name} does not answer"));
    std::thread::Builder::new().name("generation".to_owned()).spawn(work).map_err(|_| silent())?;
    tokio::time::timeout(DISK_TIMEOUT, result).await.ok().and_then(Result::ok).ok_or_else(silent)
}
