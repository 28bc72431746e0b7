//! Prunes that spare what the cluster still needs.
//!
//! The engine's own cannot be told what to spare: a second `label!` filter would weaken the client's.
//! So containers, networks and named volumes are removed one by one, without force, and images are held by containers.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use http::{Method, StatusCode};
use model::TaskId;
use serde_json::{Value, json};

use super::filters::{self, PruneFilter};
use super::merge::Range;
use super::reply::{self, Handled, message};
use super::route::{self, VersionedPath};
use super::{Socket, proxy};
use crate::dataplane::engine_networks;
use crate::engine::http::UnixEndpoint;
use crate::engine::{EngineError, EngineResult, items, labels};
use crate::local_store::LocalStore;

/// Measuring and removing layers is slow.
const TIMEOUT: Duration = Duration::from_secs(3_600);
const STOPPED: [&str; 3] = ["created", "exited", "dead"];

impl Socket {
    pub(super) async fn prune(&self, versioned: &VersionedPath) -> Handled {
        let invalid = |why: String| message(StatusCode::BAD_REQUEST, &why);
        let filter = || PruneFilter::parse(&versioned.path, &jiff::ZonedDateTime::now());
        // A prune of containers would remove those that hold the images.
        let turn = self.prunes.clone().acquire_owned().await;
        let report = match route::words(&versioned.path)[..] {
            ["containers", _] => self.prune_containers(&filter().map_err(invalid)?).await,
            ["networks", _] => prune_networks(&self.engine, &filter().map_err(invalid)?).await,
            ["volumes", _] => {
                let path = self.path_for_engine(versioned).await;
                let versions = self.versions.of(&self.engine).await;
                match VolumePrune::of(versioned, versions).map_err(invalid)? {
                    Some(prune) => prune_volumes(&self.engine, &prune).await,
                    None => self.engine.json(Method::POST, &path, None, TIMEOUT).await,
                }
            }
            _ => {
                let (engine, path) = (self.engine.clone(), self.path_for_engine(versioned).await);
                // It cleans up even if the client disconnects.
                let pruned = tokio::spawn(async move {
                    let _turn = turn;
                    prune_images(&engine, &path).await
                });
                pruned.await.unwrap_or_else(|error| Err(EngineError::Silent(error.to_string())))
            }
        };
        Ok(reply::json(StatusCode::OK, &report.map_err(|error| proxy::failed(&error))?))
    }

    async fn prune_containers(&self, filter: &PruneFilter) -> EngineResult<Value> {
        let all = self.engine.list("/containers/json?all=1", TIMEOUT).await?;
        let (orders, records) =
            (self.membership.orders(), LocalStore::below(self.membership.data_dir()).tasks());
        let has_ended = |task| match records.get(&task) {
            Some(record) => record.state.is_terminal(),
            None => !orders.tasks.contains_key(&task),
        };
        let (mut deleted, mut reclaimed) = (Vec::new(), 0);
        for container in unneeded(&all, has_ended, filter) {
            let path = format!("/containers/{}", id_of(container));
            let sized = self.engine.get(&format!("{path}/json?size=1"), TIMEOUT).await;
            if remove(&self.engine, &path).await? {
                deleted.push(id_of(container));
                reclaimed += sized.ok().and_then(|it| it["SizeRw"].as_u64()).unwrap_or(0);
            }
        }
        Ok(json!({"ContainersDeleted": deleted, "SpaceReclaimed": reclaimed}))
    }
}

/// Spares tasks that are about to start or whose exit is not recorded. Also spares the last task with
/// a named volume: only that container keeps a prune of volumes from the data while its service is
/// stopped for a backup, a move or a restart.
fn unneeded<'a>(
    all: &'a [Value],
    has_ended: impl Fn(TaskId) -> bool,
    filter: &PruneFilter,
) -> Vec<&'a Value> {
    let task = |it: &Value| it["Labels"][labels::TASK].as_str()?.parse::<TaskId>().ok();
    let (mut stopped, kept): (Vec<_>, Vec<_>) = all.iter().partition(|it| {
        STOPPED.iter().any(|state| it["State"] == *state)
            && filter.matches(it)
            && task(it).is_none_or(&has_ended)
    });
    let mut held: BTreeSet<_> =
        kept.into_iter().filter(|it| task(it).is_some()).flat_map(named_volumes).collect();
    stopped.sort_by_key(|it| Reverse(it["Created"].as_i64()));
    stopped.retain(|it| {
        task(it).is_none() || named_volumes(it).filter(|name| held.insert(*name)).count() == 0
    });
    stopped
}

fn named_volumes(container: &Value) -> impl Iterator<Item = &str> {
    let names = items(&container["Mounts"]).filter_map(|it| it["Name"].as_str());
    names.filter(|name| !is_anonymous(name))
}

fn is_anonymous(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|it| it.is_ascii_hexdigit())
}

/// A prune of volumes that cannot be left to the engine.
struct VolumePrune {
    filter: PruneFilter,
    includes_named: bool,
}

impl VolumePrune {
    /// Before API 1.42 every prune includes named volumes. The client's version says what the user
    /// has agreed to, and the engine's newest says what the engine would delete.
    fn of(request: &VersionedPath, (oldest, newest): Range) -> Result<Option<VolumePrune>, String> {
        const SPARES_NAMED: (u32, u32) = (1, 42);
        let client = request.version.as_deref().and_then(route::numbers);
        let mut filters = filters::parse(&request.path)?;
        let mut all = filters.remove("all").into_iter().flatten();
        let includes_named = all
            .any(|it| matches!(&*it, "1" | "t" | "T" | "true" | "True" | "TRUE"))
            || client.zip(oldest).is_some_and(|(client, oldest)| client.max(oldest) < SPARES_NAMED);
        if !includes_named && newest >= Some(SPARES_NAMED) {
            return Ok(None);
        }
        let filter = PruneFilter::of(filters, &jiff::ZonedDateTime::now())?;
        Ok(Some(VolumePrune { filter, includes_named }))
    }
}

async fn prune_volumes(engine: &UnixEndpoint, prune: &VolumePrune) -> EngineResult<Value> {
    let usage = engine.get("/system/df?type=volume", TIMEOUT).await?;
    let (mut deleted, mut reclaimed) = (Vec::new(), 0);
    for volume in items(&usage["Volumes"]) {
        let name = volume["Name"].as_str().unwrap_or("");
        if is_prunable(volume)
            && (prune.includes_named || is_anonymous(name))
            && prune.filter.matches(volume)
            && remove(engine, &format!("/volumes/{name}")).await?
        {
            deleted.push(name);
            reclaimed += volume["UsageData"]["Size"].as_u64().unwrap_or(0);
        }
    }
    Ok(json!({"VolumesDeleted": deleted, "SpaceReclaimed": reclaimed}))
}

/// As the engine has it, but for a database's formerly anonymous volume: that gets its data when one
/// container ends, and no other mounts it until the next task starts.
fn is_prunable(volume: &Value) -> bool {
    volume["Driver"] == "local"
        && volume["Options"].as_object().is_none_or(|it| it.is_empty())
        && volume["UsageData"]["RefCount"] == 0
        && volume["Name"].as_str().is_some_and(|it| model::anonymous::parse(it).is_none())
}

/// A cluster network looks unused to the engine while its containers are created but not started.
async fn prune_networks(engine: &UnixEndpoint, filter: &PruneFilter) -> EngineResult<Value> {
    let mut deleted = Vec::new();
    for network in engine
        .list("/networks?filters=%7B%22dangling%22%3A%7B%22true%22%3Atrue%7D%7D", TIMEOUT)
        .await?
    {
        let is_local = network["Scope"] == "local" && !engine_networks::is_half(&network);
        if is_local
            && network["ConfigOnly"] != true
            && filter.matches(&network)
            && remove(engine, &format!("/networks/{}", id_of(&network))).await?
        {
            deleted.push(network["Name"].clone());
        }
    }
    Ok(json!({"NetworksDeleted": deleted}))
}

/// Spares built images: no registry has them, and the managers remove those that nothing needs.
async fn prune_images(engine: &UnixEndpoint, path: &str) -> EngineResult<Value> {
    let dangling = filters::parse(path).map(|mut it| it.remove("dangling").unwrap_or_default());
    if dangling.is_ok_and(|values| values.iter().all(|it| it == "true" || it == "1")) {
        return engine.json(Method::POST, path, None, TIMEOUT).await;
    }
    let (images, mut built) = (engine.list("/images/json", TIMEOUT).await?, Vec::new());
    for image in &images {
        let names = transport::image_archive::strings(&image["RepoTags"]).into_iter();
        built.extend(
            names.filter(|it| model::built_image::is_built(it)).map(|it| (id_of(image), it)),
        );
    }
    let mut holders = Vec::new();
    let pruned = async {
        for (_, name) in &built {
            let body = json!({"Image": name, "Entrypoint": ["never-started"], "HostConfig": {"NetworkMode": "none"}});
            holders
                .push(engine.json(Method::POST, "/containers/create", Some(&body), TIMEOUT).await?);
        }
        let report = engine.json(Method::POST, path, None, TIMEOUT).await;
        // An image that is in use keeps only one of its names.
        for (id, name) in &built {
            let tag = format!("/images/{id}/tag?repo={}", name.replace(':', "&tag="));
            engine.call(Method::POST, &tag, None, TIMEOUT).await?;
        }
        report
    };
    let report = pruned.await;
    for holder in holders {
        remove(engine, &format!("/containers/{}?v=1", id_of(&holder))).await?;
    }
    let mut report = report?;
    if let Some(deleted) = report.get_mut("ImagesDeleted").and_then(Value::as_array_mut) {
        deleted.retain(|it| !built.iter().any(|(_, name)| it["Untagged"] == *name));
    }
    Ok(report)
}

/// False if the object has gone or come into use meanwhile.
async fn remove(engine: &UnixEndpoint, path: &str) -> EngineResult<bool> {
    match engine.call(Method::DELETE, path, None, TIMEOUT).await {
        Err(EngineError::Refused { .. }) => Ok(false),
        removed => removed.map(|_| true),
    }
}

fn id_of(object: &Value) -> &str {
    object["Id"].as_str().unwrap_or("")
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;

    #[test]
    fn prune_includes_named_volumes_only_if_the_client_means_them() {
        let all = "filters=%7B%22all%22%3A%5B%22true%22%5D%7D";
        for (client, engine, query, includes_named) in [
            (Some("1.41"), 45, "", Some(true)),
            (Some("1.42"), 45, "", None),
            (Some("1.45"), 45, all, Some(true)),
            (Some("1.45"), 41, "", Some(false)),
            (None, 41, "", Some(false)),
        ] {
            let (version, path) = (client.map(str::to_owned), format!("/volumes/prune?{query}"));
            let versions = (Some((1, 24)), Some((1, engine)));
            let prune = VolumePrune::of(&VersionedPath { version, path }, versions).expect("valid");
            assert_eq!(prune.map(|it| it.includes_named), includes_named, "{client:?}, {engine}");
        }
    }

    #[test]
    fn prune_of_named_volumes_spares_that_of_a_database() {
        for (name, users, expected) in
            [("a", 0, true), ("a", 1, false), ("db.1.anonymous.data", 0, false)]
        {
            let volume = json!({"Name": name, "Driver": "local", "UsageData": {"RefCount": users}});
            assert_eq!(is_prunable(&volume), expected, "{volume}");
        }
    }

    #[test]
    fn prune_spares_unfinished_tasks_and_the_last_user_of_a_volume() {
        let (ended, live) = (Some(TaskId(Id(1))), Some(TaskId(Id(2))));
        let all = [
            ("older", 1, "exited", ended, Some("a")),
            ("last user", 2, "exited", ended, Some("a")),
            ("replaced", 3, "exited", ended, Some("b")),
            ("about to start", 4, "created", live, Some("b")),
            ("exit not recorded", 5, "exited", live, None),
            ("plain", 6, "exited", None, Some("c")),
            ("paused", 7, "paused", None, None),
        ]
        .map(|(id, at, state, task, volume)| {
            json!({"Id": id, "Created": at, "State": state, "Labels": {labels::TASK: task},
                   "Mounts": [{"Name": volume}]})
        });
        let removed = unneeded(&all, |task| Some(task) == ended, &PruneFilter::default());
        assert_eq!(Vec::from_iter(removed.into_iter().map(id_of)), ["plain", "replaced", "older"]);
    }
}
