//! Checks the disks and generations of a container's data before it starts, and counts the start.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::generations::{StartObstacle, must_exist, start_order};
use agent_core::worker::WritableMount;
use model::storage::VolumeName;
use model::wire::inventory::CopyOrder;
use model::wire::orders::{Orders, TaskOrder};
use model::wire::volumes::WrittenMount;
use tokio::sync::oneshot;

use super::WorkerTools;
use super::steps::StepError;
use crate::mount_table::MountTable;
use crate::replaced_mounts::mark_stale;
use crate::volumes::journal;
use crate::{data_disks, generations, inventory};

const DISK_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn run(
    tools: &WorkerTools,
    orders: &Orders,
    task: &TaskOrder,
) -> Result<(), StepError> {
    check_present(tools, orders, task).await?;
    for mount in task.spec.mounts() {
        if let Some(name) = data_disks::guarded_data(mount) {
            check_disks(tools, &name, orders, !mount.read_only).await?;
        }
        let name = data_disks::name_of(&mount.source);
        let Some(order) = start_order(orders, task, &name) else { continue };
        let Some(path) = inventory::directory_of(&tools.engine, &name).await? else { continue };
        let obstacle = check(path, &name, order, orders, !mount.read_only).await?;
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

/// Refuses the task before anything makes a directory in the place of data that has vanished.
pub(super) async fn check_present(
    tools: &WorkerTools,
    orders: &Orders,
    task: &TaskOrder,
) -> Result<(), StepError> {
    let names = task.spec.mounts().map(|it| data_disks::name_of(&it.source));
    for name in Vec::from_iter(names.filter(|it| must_exist(orders, task, it))) {
        let path = PathBuf::from(&name.0);
        if on_thread(&name, move || matches!(path.try_exists(), Ok(false))).await? {
            tools.reports.rescan.notify_one();
            return Err(StepError::Refused(format!(
                "{name} has vanished from this node (swarmctl status)"
            )));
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
    // Below feature level 4 a disk may be retired without a word.
    if !orders.cluster.records_anonymous_volumes {
        return Ok(());
    }
    let path = match inventory::directory_of(&tools.engine, name).await? {
        Some(path) => path,
        // The spec of an external volume does not show its device.
        None => {
            let devices = inventory::bind_devices(&tools.engine, &[]).await.ok_or_else(|| {
                StepError::Unknown("the engine does not list its volumes".to_owned())
            })?;
            let Some(device) = devices.get(&name.0) else { return Ok(()) };
            device.into()
        }
    };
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
        points.retain(|it| {
            let point = Path::new(it);
            let is_inner = point != place && point.starts_with(&place);
            // Another task may have had it listed.
            let is_permanent = || {
                !data_disks::comes_and_goes(point, &place) || data_disks::in_fstab().contains(it)
            };
            !is_inner || (needs_inner && is_permanent())
        });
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
    order: CopyOrder,
    orders: &Orders,
    writes: bool,
) -> Result<Option<StartObstacle>, StepError> {
    let (cluster, node) = (orders.cluster.id, orders.node.id);
    on_thread(name, move || {
        let mut obstacle = None;
        // A file is configuration until it is written to, and gets its first stamp from a scan.
        let is_new = matches!(order, CopyOrder::Keep { known: None, .. });
        if is_new && path.is_file() && !generations::is_stamped(&path) {
            return None;
        }
        // Where there can be no generation, the managers know of none either.
        let _ = generations::update(&path, |found| {
            let stamp = found.before_start(&order, (cluster, node), writes);
            stamp.map_err(|it| obstacle = Some(it)).ok()?
        });
        obstacle
    })
    .await
}

/// Marks the data of a container that has ended, or what has replaced it. The monitor may have missed that.
pub(super) async fn mark_end(
    tools: &WorkerTools,
    orders: &Orders,
    task: Option<&TaskOrder>,
    container: &str,
) -> Result<(), StepError> {
    let Some(state) = tools.engine.inspect(container).await? else { return Ok(()) };
    let mounted = state.container.writable_mounts.iter().map(|mount| match mount {
        WritableMount::Volume(name) => VolumeName(name.clone()),
        WritableMount::Bind(path) => data_disks::name_of(&path.to_string_lossy()),
    });
    // The directory behind a volume has the generation.
    let own = task.into_iter().flat_map(|it| it.spec.mounts()).filter(|it| !it.read_only);
    let names = BTreeSet::from_iter(mounted.chain(own.filter_map(data_disks::guarded_data)));
    let (host, end) = ((orders.cluster.id, orders.node.id), state.ended_at.unwrap_or_default());
    let desired = task.map(|it| it.desired);
    for name in names {
        let Some(order) = orders.node.copies.get(&name).cloned() else { continue };
        let Some(path) = inventory::directory_of(&tools.engine, &name).await? else { continue };
        let mark = move || {
            mark_stale(&path, &order, host, Some(end));
            generations::update(&path, |found| found.stopped(&order, desired))
        };
        // A disk that hangs must not keep the end from being reported.
        let _ = on_thread(&name, mark).await;
    }
    Ok(())
}

/// Notes the task's data that gets no generation. A full disk must not keep it from starting.
pub(super) async fn note_mounts(tools: &WorkerTools, orders: &Orders, task: &TaskOrder) {
    for mount in task.spec.mounts() {
        let driver = mount.volume_options.as_ref().and_then(|it| it.driver_config.as_ref());
        let bind = driver.filter(|it| it.options.get("o").is_some_and(|it| it.contains("bind")));
        let name = data_disks::name_of(
            bind.and_then(|it| it.options.get("device")).unwrap_or(&mount.source),
        );
        let is_data = mount.is_writable_data() && (name.is_directory() || mount.is_local_volume());
        if !is_data || !task.keeps_volumes || start_order(orders, task, &name).is_some() {
            continue;
        }
        let new = WrittenMount {
            service: task.service_name.clone(),
            name: name.clone(),
            cluster: orders.cluster.id,
            at: std::time::SystemTime::now().into(),
        };
        let file = tools.local_store.beside(journal::FILE);
        let list = tools.local_store.beside(inventory::files::LIST);
        let note = move || {
            if new.name.is_directory() {
                drop(inventory::files::look(
                    &list,
                    &new.name.0,
                    inventory::files::Access::Writable,
                ));
            }
            journal::add(&file, new)
        };
        if let Ok(Err(error)) = on_thread(&name, note).await {
            tracing::warn!(%error, "cannot note a task's mounts");
        }
    }
}

/// A blocked thread of the runtime would hold up the agent's exit.
pub(super) async fn on_thread<T: Send + 'static>(
    name: &VolumeName,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, StepError> {
    let (sender, result) = oneshot::channel();
    let work = move || drop(sender.send(work()));
    let silent = || StepError::Unknown(format!("the file system of {name} does not answer"));
    std::thread::Builder::new().name("generation".to_owned()).spawn(work).map_err(|_| silent())?;
    tokio::time::timeout(DISK_TIMEOUT, result).await.ok().and_then(Result::ok).ok_or_else(silent)
}
