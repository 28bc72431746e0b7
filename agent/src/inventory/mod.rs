//! Lists the host's named volumes and the bind directories that services name, for the leader.
//!
//! It looks when the orders or the worker ask for it, and when the engine reports a change of a volume.
//! Files change without an event, so it also looks once a minute. On its way it records the
//! generations that the orders ask for, marks those whose files have changed, and lists their disks.

pub(crate) mod files;
mod inspection;
mod probe;
mod written;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use http_body_util::BodyExt;
use model::Timestamp;
use model::object::VolumeContent;
use model::object::generation::Generation;
use model::storage::{VolumeName, is_local_driver};
use model::wire::inventory::{CopyOrder, Inventory, InventoryOrder, VolumeReport};
use model::wire::orders::Orders;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use transport::backoff::Backoff;
use transport::client::{encoded, full};

use crate::data_disks;
use crate::engine::http::{if_found, request};
use crate::engine::{Docker, EngineError};
use crate::mount_table::MountTable;
use files::Access;
pub(crate) use inspection::inspect;
pub(crate) use probe::{Prober, has_changed, has_content};
use written::WrittenDirectories;

const RESCAN_INTERVAL: Duration = Duration::from_secs(60);
/// The managers let a service drop a mount that they know as unwritten.
const UNWRITTEN_INTERVAL: Duration = Duration::from_secs(1);
/// A look through many files is followed by a pause of this many times its length, up to a limit.
const PAUSE_FACTOR: u32 = 200;
const MAX_UNWRITTEN_INTERVAL: Duration = Duration::from_secs(5);
/// While a task waits for its data to be put back.
const REFUSED_INTERVAL: Duration = Duration::from_secs(10);
const DISK_INTERVAL: Duration = Duration::from_secs(5);
/// Events within this time cause one scan.
const DEBOUNCE: Duration = Duration::from_millis(200);
const ENGINE_TIMEOUT: Duration = Duration::from_secs(20);
const ENGINE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(10));

type LatestOrders = watch::Receiver<Option<Arc<Orders>>>;
/// The parts of the orders that concern the inventory.
type ScanOrder = (InventoryOrder, BTreeMap<VolumeName, CopyOrder>);
/// The paths that nothing has written to. For a directory that came with files, since when.
type Unwritten = BTreeMap<String, Option<Timestamp>>;

/// Keeps the inventory current until the receiver is dropped. It is `None` until orders ask for it.
pub(crate) fn spawn(
    runtime: &Handle,
    engine: Arc<Docker>,
    mut orders: LatestOrders,
    changed: Arc<Notify>,
    data_dir: PathBuf,
) -> watch::Receiver<Option<Inventory>> {
    let (sender, receiver) = watch::channel(None);
    runtime.spawn(async move {
        let work = async {
            let Some(first) = next_order(&mut orders, None).await else { return };
            tokio::select! {
                _ = watch_disks(&changed) => {}
                _ = watch_events(&engine, &changed) => {}
                _ = keep_current(&engine, &mut orders, first, &data_dir, &changed, &sender) => {}
            }
        };
        tokio::select! {
            () = sender.closed() => {}
            () = work => {}
        }
    });
    receiver
}

/// Waits for an order other than `known`; `None` when no more can come.
async fn next_order(orders: &mut LatestOrders, known: Option<&ScanOrder>) -> Option<ScanOrder> {
    loop {
        let latest = orders.borrow_and_update().clone();
        if let Some(latest) = latest
            && let Some(order) = &latest.cluster.inventory
            && known.is_none_or(|known| known.0 != *order || known.1 != latest.node.copies)
        {
            return Some((order.clone(), latest.node.copies.clone()));
        }
        orders.changed().await.ok()?;
    }
}

async fn keep_current(
    engine: &Docker,
    orders: &mut LatestOrders,
    mut order: ScanOrder,
    data_dir: &Path,
    changed: &Notify,
    sender: &watch::Sender<Option<Inventory>>,
) -> Option<Infallible> {
    let (mut prober, mut backoff) = (Prober::default(), ENGINE_BACKOFF);
    let (mut engine_id, mut written) = (None, WrittenDirectories::load(data_dir).await);
    loop {
        written.add(&order.1).await;
        let (cluster, mut wanted) =
            (orders.borrow().as_ref().map(|it| it.cluster.id), order.clone());
        let knows = cluster.filter(|_| !order.0.lists_all_written);
        wanted.0.directories.extend(written.left_over(&mut prober, knows).await);
        let (inventory, unwritten) =
            scan(engine, engine_id, &mut prober, &wanted, orders, data_dir).await;
        engine_id = inventory.engine_id.clone();
        let pause = if engine_id.is_some() {
            backoff.reset();
            let is_awaited = order.1.values().any(|it| *it == CopyOrder::Refuse);
            if is_awaited { REFUSED_INTERVAL } else { RESCAN_INTERVAL }
        } else {
            backoff.next_delay()
        };
        sender.send_replace(Some(inventory));
        let event = async {
            changed.notified().await;
            sleep(DEBOUNCE).await;
        };
        order = tokio::select! {
            next = next_order(orders, Some(&order)) => next?,
            () = event => continue,
            () = first_write(&mut prober, unwritten, data_dir) => continue,
            () = sleep(pause) => continue,
        };
    }
}

async fn first_write(prober: &mut Prober, unwritten: Unwritten, data_dir: &Path) {
    if unwritten.is_empty() {
        return std::future::pending().await;
    }
    let (list, paths) = (data_dir.join(files::LIST), Vec::from_iter(unwritten.keys().cloned()));
    let has_files = unwritten.values().any(Option::is_some);
    let is_data = move |_: &_, path: &str| match unwritten[path] {
        Some(since) => Ok(has_changed(path.as_ref(), since) == Some(true)),
        None => files::look(&list, path, Access::None)
            .map(|it| it.content == VolumeContent::Data)
            .or_else(|_| has_content(path.as_ref())),
    };
    let mut pause = UNWRITTEN_INTERVAL;
    loop {
        sleep(pause).await;
        let began = Instant::now();
        let found = prober.visit(paths.clone(), is_data.clone()).await;
        if found.values().any(|it| *it == Some(true)) {
            return;
        }
        if has_files {
            pause =
                (began.elapsed() * PAUSE_FACTOR).clamp(UNWRITTEN_INTERVAL, MAX_UNWRITTEN_INTERVAL);
        }
    }
}

/// Signals that a disk was mounted or unmounted.
async fn watch_disks(changed: &Notify) -> Infallible {
    let mut known = None;
    loop {
        let found = Some(MountTable::of("self").disks_of(Path::new("/")));
        if known.is_some() && known != found {
            changed.notify_one();
        }
        known = found;
        sleep(DISK_INTERVAL).await;
    }
}

/// Signals each event of a volume, and each new connection, before which some may have been missed.
async fn watch_events(engine: &Docker, changed: &Notify) -> Infallible {
    let filters = encoded(r#"{"type":["volume"],"event":["create","destroy","unmount"]}"#);
    let path = format!("/events?filters={filters}");
    let mut backoff = ENGINE_BACKOFF;
    loop {
        if let Ok(request) = request(Method::GET, &path, full(""))
            && let Ok(response) = engine.request(request).await
            && response.status().is_success()
        {
            changed.notify_one();
            let mut body = response.into_body();
            while let Some(Ok(_)) = body.frame().await {
                backoff.reset();
                changed.notify_one();
            }
        }
        backoff.pause().await;
    }
}

/// The engine's id and its answer to `GET /volumes`.
async fn list(engine: &Docker, id: Option<String>) -> Option<(String, Value)> {
    let id = match id {
        Some(id) => id,
        None => engine.info().await.ok()?["ID"].as_str().unwrap_or("").to_owned(),
    };
    Some((id, serde_json::from_slice(&engine.get("/volumes").await.ok()?).ok()?))
}

async fn scan(
    engine: &Docker,
    engine_id: Option<String>,
    prober: &mut Prober,
    (order, copies): &ScanOrder,
    orders: &LatestOrders,
    data_dir: &Path,
) -> (Inventory, Unwritten) {
    let (engine_id, listed) =
        timeout(ENGINE_TIMEOUT, list(engine, engine_id)).await.ok().flatten().unzip();
    let named = listed.as_ref().map(named_volumes).unwrap_or_default();
    let (mut volumes, mut places) = look(prober, named, &order.directories).await;
    let mut files = BTreeSet::new();
    if order.lists_files {
        let others = order.directories.iter().filter(|it| !volumes.contains_key(*it));
        let others = others.map(|it| it.0.clone()).collect();
        for (name, report) in single_files(prober, others, orders, data_dir).await {
            if report.content == VolumeContent::Empty && !report.is_file {
                files.insert(name);
            } else {
                volumes.insert(name, report);
            }
        }
    }
    let written: BTreeSet<VolumeName> =
        volumes.iter().filter(|(_, it)| it.is_file).map(|(name, _)| name.clone()).collect();
    let ordered = copies.keys().filter(|it| it.is_directory() && !files.contains(*it));
    places.extend(ordered.chain(&written).map(|name| (name.0.clone(), name.clone())));
    let mut kept = places.clone();
    kept.retain(|_, name| matches!(copies.get(name), Some(CopyOrder::Keep { .. })));
    let is_empty = |name| volumes.get(name).is_some_and(|it| it.content == VolumeContent::Empty);
    let empty = kept.iter().filter(|it| is_empty(it.1)).map(|it| it.0.clone());
    let empty =
        Vec::from_iter(empty.chain(files.iter().map(|it| it.0.clone())).map(|it| (it, None)));
    let is_spare = |name| {
        !copies.contains_key(name)
            && volumes.get(name).is_some_and(|it| it.content == VolumeContent::Data)
    };
    let spare = places.iter().filter(|it| is_spare(it.1)).map(|it| it.0.clone()).collect();
    for (path, at) in prober.visit(spare, |_, path| Ok(probe::last_write(path.as_ref()))).await {
        let name = places[&path].clone();
        volumes.entry(name).and_modify(|it| it.modified = it.modified.max(at.flatten()));
    }
    let file = data_dir.join(data_disks::LIST);
    let noted = prober.visit(kept.into_keys().collect(), move |mounts, path| {
        data_disks::note(&file, &data_disks::mounted(mounts, path.as_ref(), false));
        Ok(())
    });
    noted.await;
    let paths = written.iter().map(|it| it.0.clone()).collect();
    let (generations, mut unwritten) =
        update_generations(prober, places.clone(), written, orders).await;
    places.retain(|_, name| matches!(generations.get(name), Some(Some(it)) if it.is_retired));
    let retired = places.keys().cloned().collect();
    for (path, at) in prober.visit(retired, |_, path| Ok(write_since_retirement(path))).await {
        volumes.entry(places[&path].clone()).and_modify(|it| it.modified = at.flatten());
    }
    unwritten.extend(empty);
    // Their list has to have the stamps that the managers hear of.
    single_files(prober, paths, orders, data_dir).await.for_each(drop);
    let unused = Vec::from_iter(volumes.iter().filter_map(|(name, it)| {
        let is_used = copies.contains_key(name) || matches!(generations.get(name), Some(Some(_)));
        (name.is_directory() && !it.is_file && it.content == VolumeContent::Data && !is_used)
            .then(|| name.0.clone())
    }));
    for (path, digest) in
        prober.visit(unused, |mounts, path| probe::digest(mounts, path.as_ref())).await
    {
        volumes.entry(VolumeName(path)).and_modify(|it| it.digest = digest.flatten());
    }
    let missing_paths = prober.missing(&order.expected_paths).await;
    (
        Inventory { scan: order.scan, engine_id, volumes, files, missing_paths, generations },
        unwritten,
    )
}

/// The managers could take a write just before a move for a later one, because clocks differ.
fn write_since_retirement(path: &str) -> Option<Timestamp> {
    let retired_at = crate::generations::stamp_of(path.as_ref())?.marked_at;
    probe::last_write(path.as_ref()).filter(|it| *it > retired_at)
}

/// Reports those of the paths that are regular files.
async fn single_files(
    prober: &mut Prober,
    paths: Vec<String>,
    orders: &LatestOrders,
    data_dir: &Path,
) -> impl Iterator<Item = (VolumeName, VolumeReport)> + use<> {
    // Tasks that began under an older agent were not noted at their start.
    let latest = orders.borrow().clone();
    let mounts = latest.iter().flat_map(|it| it.tasks.values()).flat_map(|it| it.spec.mounts());
    let written = mounts.filter(|it| !it.read_only).map(|it| data_disks::name_of(&it.source).0);
    let (mounted, list) = (BTreeSet::from_iter(written), data_dir.join(files::LIST));
    let look = move |_: &_, path: &str| {
        let access = if mounted.contains(path) { Access::Writable } else { Access::None };
        files::look(&list, path, access)
    };
    let found = prober.visit(paths, look).await.into_iter();
    found.map(|(path, it)| (VolumeName(path), it.unwrap_or(VolumeContent::Unknown.into())))
}

/// Reports those that exist. Also returns the names that can have a generation, by their paths.
async fn look(
    prober: &mut Prober,
    named: Vec<(VolumeName, Storage)>,
    directories: &BTreeSet<VolumeName>,
) -> (BTreeMap<VolumeName, VolumeReport>, BTreeMap<String, VolumeName>) {
    let mut paths: Vec<String> = directories.iter().map(|name| name.0.clone()).collect();
    for (_, storage) in &named {
        if let Storage::Engine(path) | Storage::Bind(path) = storage {
            paths.push(path.clone());
        }
    }
    let found = prober.probe(paths).await;
    let mut volumes: BTreeMap<VolumeName, VolumeReport> = BTreeMap::new();
    for name in directories {
        volumes.extend(found.get(&name.0).map(|report| (name.clone(), *report)));
    }
    let local = volumes.iter().filter(|(_, it)| it.content != VolumeContent::Shared);
    let mut places = BTreeMap::from_iter(local.map(|(name, _)| (name.0.clone(), name.clone())));
    for (name, storage) in named {
        if let Storage::Engine(path) = &storage {
            places.insert(path.clone(), name.clone());
        }
        let report = match storage {
            // Engines do not share their data directory, even if it is on a file server.
            Storage::Engine(path) => {
                found.get(&path).copied().filter(|it| it.content != VolumeContent::Shared)
            }
            Storage::Bind(path) => found.get(&path).copied(),
            Storage::Remote => Some(VolumeContent::Shared.into()),
            Storage::Device => None,
        };
        // The volume exists, so it counts as data unless it is seen to be something else.
        let report = report.filter(|it| it.content != VolumeContent::Unknown);
        volumes.insert(name, report.unwrap_or(VolumeContent::Data.into()));
    }
    (volumes, places)
}

/// Carries out the orders for the copies at these paths, and returns their generations.
async fn update_generations(
    prober: &mut Prober,
    places: BTreeMap<String, VolumeName>,
    written_files: BTreeSet<VolumeName>,
    orders: &LatestOrders,
) -> (BTreeMap<VolumeName, Option<Generation>>, Unwritten) {
    let (paths, places, orders) =
        (places.keys().cloned().collect(), Arc::new(places), orders.clone());
    let found = prober.visit(paths, move |_, path| {
        let name = &places[path];
        let has_content =
            |path| Ok::<_, io::Error>(written_files.contains(name) || has_content(path)?);
        let (mut is_left_over, mut unmarked_since) = (false, None);
        let mut generation = crate::generations::update(path.as_ref(), |found| {
            // Read under the stamp's lock: the worker may have acted on newer orders than the scan's.
            let latest = orders.borrow().clone()?;
            let (order, host) = (latest.node.copies.get(name), (latest.cluster.id, latest.node.id));
            is_left_over = found.is_left_over(order, host);
            unmarked_since = found.unmarked_since(order?);
            // An empty directory may yet be replaced by that of an anonymous volume.
            let is_data = || found.stamp.is_some() || has_content(path.as_ref()).unwrap_or(false);
            found.ordered(order?, host).filter(|_| is_data())
        });
        if is_left_over && !has_content(path.as_ref())? {
            crate::generations::replace(path.as_ref(), None)?;
            return Ok((name.clone(), None, None));
        }
        let mut unchanged_since = None;
        if let Some(since) = unmarked_since {
            // Not under the lock, which a start needs.
            let has_changed = probe::has_changed(path.as_ref(), since);
            unchanged_since = (has_changed == Some(false)).then_some(since);
            generation = crate::generations::update(path.as_ref(), |found| {
                let latest = orders.borrow().clone()?;
                found.marked(latest.node.copies.get(name)?, has_changed)
            });
        }
        Ok((name.clone(), generation?, unchanged_since))
    });
    let (mut generations, mut unwritten) = (BTreeMap::new(), Unwritten::new());
    for (path, found) in found.await {
        let Some((name, generation, since)) = found else { continue };
        let is_as_given = name.is_directory() && generation.iter().all(Generation::is_unchanged);
        unwritten.extend(since.filter(|_| is_as_given).map(|it| (path, Some(it))));
        generations.insert(name, generation);
    }
    (generations, unwritten)
}

/// The directory that has the generation of a volume or host path, if it can have one.
pub(crate) async fn directory_of(
    engine: &Docker,
    name: &VolumeName,
) -> Result<Option<PathBuf>, EngineError> {
    if name.is_directory() {
        return Ok(Some(PathBuf::from(&name.0)));
    }
    let found =
        timeout(ENGINE_TIMEOUT, engine.get(&format!("/volumes/{}", encoded(&name.0)))).await;
    let found = found.map_err(|_| EngineError::Silent(format!("inspecting {name}")))?;
    // Without the volume, the engine refuses the start itself.
    let Some(found) = if_found(found)? else { return Ok(None) };
    let found: Value = serde_json::from_slice(&found).unwrap_or_default();
    Ok(match named_volumes(&json!({"Volumes": [found]})).pop() {
        Some((_, Storage::Engine(path))) => Some(path.into()),
        _ => None,
    })
}

/// The directories behind the engine's volumes of the type `bind`, by the volume's name. Any other
/// volume is included if one of the `mounted` paths leads into it.
pub(crate) async fn bind_devices(
    engine: &Docker,
    mounted: &[&str],
) -> Option<BTreeMap<String, String>> {
    let (_, listed) = timeout(ENGINE_TIMEOUT, list(engine, Some(String::new()))).await.ok()??;
    let found = named_volumes(&listed).into_iter().filter_map(|(name, storage)| match storage {
        Storage::Bind(path) => Some((name.0, path)),
        Storage::Engine(path) if mounted.iter().any(|it| Path::new(it).starts_with(&path)) => {
            Some((name.0, path))
        }
        Storage::Engine(_) | Storage::Device | Storage::Remote => None,
    });
    Some(found.collect())
}

/// Where a volume has its files.
#[derive(Debug, PartialEq, Eq)]
enum Storage {
    /// Below the engine's data directory.
    Engine(String),
    Bind(String),
    /// A disk that is mounted only while a container uses it.
    Device,
    Remote,
}

fn named_volumes(listed: &Value) -> Vec<(VolumeName, Storage)> {
    let all = listed["Volumes"].as_array().into_iter().flatten();
    let named = all.filter_map(|volume| {
        let text = |pointer: &str| volume.pointer(pointer).and_then(Value::as_str).unwrap_or("");
        let (name, device) = (text("/Name"), text("/Options/device"));
        // Older engines do not label anonymous volumes.
        let is_anonymous = name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        let storage = if !is_local_driver(text("/Driver"), text("/Options/type")) {
            Storage::Remote
        } else if device.is_empty() {
            Storage::Engine(text("/Mountpoint").to_owned())
        } else if text("/Options/o").split(',').any(|flag| matches!(flag, "bind" | "rbind")) {
            Storage::Bind(device.to_owned())
        } else {
            Storage::Device
        };
        (!name.is_empty() && !is_anonymous && !name.starts_with(model::storage::STAGING_PREFIX))
            .then(|| (VolumeName(name.to_owned()), storage))
    });
    named.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_are_classified_and_anonymous_ones_left_out() {
        let listed = json!({"Volumes": [
            {"Name": "plain", "Driver": "local", "Mountpoint": "/v/plain", "Options": null},
            {"Name": "a".repeat(64), "Driver": "local", "Mountpoint": "/v/a"},
            {"Name": "bound", "Driver": "local", "Options": {"o": "rw,bind", "device": "/srv"}},
            {"Name": "disk", "Driver": "local", "Options": {"type": "ext4", "device": "/dev/sdb"}},
            {"Name": "nfs", "Driver": "local", "Options": {"type": "nfs", "device": ":/x"}},
        ]});
        let found: Vec<Storage> = named_volumes(&listed).into_iter().map(|it| it.1).collect();
        let (plain, bound) = (Storage::Engine("/v/plain".into()), Storage::Bind("/srv".into()));
        assert_eq!(found, [plain, bound, Storage::Device, Storage::Remote]);
        assert!(named_volumes(&json!({"Volumes": null})).is_empty());
    }
}
