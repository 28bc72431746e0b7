//! Asks the engine where a volume's files are, and who uses them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{Method, Request, Response};
use hyper::body::Incoming;
use model::spec::{Labels, Mount};
use model::storage::VolumeName;
use serde_json::{Value, json};
use transport::backoff::Backoff;
use transport::client::{HttpBody, encoded, full};

use super::error::{Result, blocking, permanent, transient};
use crate::data_disks::{guarded_data, in_fstab, listed, place_of, resolve, unmounted};
use crate::engine::http::read;
use crate::engine::{Docker, EngineError, items, labels};
use crate::replaced_mounts::{Detachment, detachment, source_of};

/// How long a busy engine may list a container as running after it has reported its end.
const LIST_LAG: Duration = Duration::from_secs(15);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

#[derive(Clone)]
pub(super) struct Engine(pub Arc<Docker>);

/// A volume or a directory of this host.
pub(super) struct LocalVolume {
    pub path: PathBuf,
    pub labels: Labels,
}

impl Engine {
    /// A successful response, whose body is still to be read.
    pub(super) async fn open(
        &self,
        method: Method,
        path: &str,
        body: HttpBody,
    ) -> std::result::Result<Response<Incoming>, EngineError> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "engine")
            .header("content-type", "application/json");
        let invalid = |message| EngineError::Refused { status: 400, message };
        let response =
            self.0.request(request.body(body).map_err(|it| invalid(it.to_string()))?).await?;
        if response.status().is_success() {
            return Ok(response);
        }
        Err(read(response).await.err().unwrap_or_else(|| invalid("not modified".to_owned())))
    }

    /// `None` if there is no such object.
    pub(super) async fn find(&self, method: Method, path: &str) -> Result<Option<Value>> {
        match self.open(method, path, full("")).await {
            Err(error) if error.is_not_found() => Ok(None),
            response => json_of(response?).await.map(Some),
        }
    }

    /// Null if there is no such object.
    pub(super) async fn get(&self, path: &str) -> Result<Value> {
        Ok(self.find(Method::GET, path).await?.unwrap_or_default())
    }

    /// Null if the container has been removed.
    pub(super) async fn inspect(&self, container: &str) -> Result<Value> {
        self.get(&format!("/containers/{}/json", encoded(container))).await
    }

    pub(super) async fn post(&self, path: &str, body: Value) -> Result<Value> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        json_of(self.open(Method::POST, path, full(body)).await?).await
    }

    /// The path of a directory need not exist.
    pub(super) async fn locate(&self, name: &VolumeName) -> Result<Option<LocalVolume>> {
        if name.is_directory() {
            return Ok(Some(LocalVolume { path: resolve(name.0.as_ref()), labels: Labels::new() }));
        }
        let Some(found) = self.find(Method::GET, &format!("/volumes/{}", encoded(&name.0))).await?
        else {
            return Ok(None);
        };
        let is_plain = found["Driver"] == "local"
            && found["Options"].as_object().is_none_or(|it| it.is_empty());
        let path = found["Mountpoint"].as_str().filter(|_| is_plain).ok_or_else(|| {
            permanent(format!("{name} has a driver or driver options; only plain volumes and directories are supported"))
        })?;
        Ok(Some(LocalVolume {
            path: resolve(path.as_ref()),
            labels: serde_json::from_value(found["Labels"].clone()).unwrap_or_default(),
        }))
    }

    pub(super) async fn existing(&self, name: &VolumeName) -> Result<LocalVolume> {
        let found = self.locate(name).await?.filter(|it| it.path.is_dir());
        found.ok_or_else(|| permanent(format!("{name} does not exist")))
    }

    /// The source of a move may also be a single file.
    pub(super) async fn movable(&self, name: &VolumeName) -> Result<LocalVolume> {
        let found = self.locate(name).await?.filter(|it| it.path.is_dir() || it.path.is_file());
        found.ok_or_else(|| permanent(format!("{name} does not exist")))
    }

    /// Creates a volume unless it exists. A directory is only located.
    pub(super) async fn ensure(&self, name: &VolumeName, labels: &Labels) -> Result<PathBuf> {
        if let Some(found) = self.locate(name).await? {
            return Ok(found.path);
        }
        self.post("/volumes/create", json!({"Name": name, "Labels": labels})).await?;
        Ok(self.existing(name).await?.path)
    }

    /// The volumes need not exist.
    pub(super) async fn unmounted_disks(
        &self,
        volumes: &[VolumeName],
        recorded: Vec<String>,
        list: PathBuf,
    ) -> Result<BTreeSet<String>> {
        let info = self.get("/info").await?;
        let root = Path::new(info["DockerRootDir"].as_str().unwrap_or_default());
        let paths = Vec::from_iter(volumes.iter().map(|it| place_of(it, root)));
        blocking(move || {
            let mut points = unmounted(in_fstab(), &paths);
            points.extend(listed(&list)?.into_iter().chain(recorded));
            // Wherever they are: the data may have got another path after the cluster's backup.
            Ok(unmounted(points, &["/".into()]))
        })
        .await
    }

    /// The managers know only of tasks, and not whether one that they gave up has stopped.
    pub(super) async fn check_unused(&self, name: &VolumeName) -> Result<()> {
        self.await_users(name, |_, _| true).await
    }

    /// The same for a backup, which no reader disturbs.
    pub(super) async fn check_unwritten(&self, name: &VolumeName) -> Result<()> {
        self.await_users(name, |_, mount| mount["RW"] == true).await
    }

    async fn await_users(&self, name: &VolumeName, counts: MountFilter) -> Result<()> {
        let (began, mut backoff) = (Instant::now(), BACKOFF);
        while let Some(why) = self.user(name, counts).await? {
            if began.elapsed() > LIST_LAG {
                return Err(permanent(why));
            }
            backoff.pause().await;
        }
        Ok(())
    }

    /// Asked before any task is stopped in vain.
    pub(super) async fn check_only_tasks_use(&self, name: &VolumeName) -> Result<()> {
        let found = self.user(name, |it, _| it["Labels"][labels::TASK].is_null()).await?;
        found.map_or(Ok(()), |why| Err(transient(why)))
    }

    /// Fails if the data at `path` was replaced under a task, and that is worse than `tolerated`.
    pub(super) async fn check_attached(
        &self,
        name: &VolumeName,
        path: &Path,
        tolerated: Detachment,
    ) -> Result<()> {
        let running = self.get("/containers/json").await?;
        let has_writer = |it: &&Value| items(&it["Mounts"]).any(|mount| mount["RW"] == true);
        for container in items(&running).filter(has_writer) {
            let details = self.inspect(container["Id"].as_str().unwrap_or_default()).await?;
            let Some(pid) = details["State"]["Pid"].as_u64() else { continue };
            let (name, path) = (name.clone(), path.to_owned());
            let found = blocking(move || {
                Ok(written_parts(&details, &name, &path).into_iter().find(|(source, target)| {
                    detachment(source, pid, target).is_ok_and(|it| it > tolerated)
                }))
            });
            if let Some((source, _)) = found.await? {
                return Err(permanent(format!(
                    "{} was replaced while a task ran, which still has the old one. Save what it has written there with `swarmctl exec`, and restart its service",
                    source.display()
                )));
            }
        }
        Ok(())
    }

    async fn user(&self, name: &VolumeName, counts: MountFilter) -> Result<Option<String>> {
        let Some(volume) = self.locate(name).await? else { return Ok(None) };
        let running = self.get("/containers/json").await?;
        let running =
            running.as_array().ok_or_else(|| transient("the engine lists no containers"))?;
        let is_ours = |mount: &Value| {
            let source = resolve(mount["Source"].as_str().unwrap_or_default().as_ref());
            let writes_above = name.is_directory()
                && mount["RW"] == true
                && source.parent().is_some()
                && volume.path.starts_with(&source);
            mount["Name"] == name.0 || source.starts_with(&volume.path) || writes_above
        };
        let user = running.iter().find(|it| {
            let mut mounts = it["Mounts"].as_array().into_iter().flatten();
            mounts.any(|mount| counts(it, mount) && is_ours(mount))
        });
        let user =
            user.map(|it| it["Names"][0].as_str().unwrap_or_default().trim_start_matches('/'));
        Ok(user.map(|user| format!("container {user} uses {name}; stop it first")))
    }
}

/// The sources and targets of a container's writable mounts of the data at `path`, or of a part.
fn written_parts(container: &Value, name: &VolumeName, path: &Path) -> Vec<(PathBuf, String)> {
    let text = |it: &Value| it.as_str().unwrap_or_default().to_owned();
    let binds = items(&container["Mounts"]).filter(|it| it["Type"] == "bind" && it["RW"] == true);
    let binds = binds.map(|it| (resolve(text(&it["Source"]).as_ref()), text(&it["Destination"])));
    // Only the request has a volume's `device` and `subpath`.
    let requested = items(&container["HostConfig"]["Mounts"])
        .filter_map(|it| serde_json::from_value::<Mount>(it.clone()).ok());
    let volumes = requested.filter(|it| it.r#type == "volume" && !it.read_only).filter_map(|it| {
        let data = guarded_data(&it)?;
        let place = if data.is_directory() {
            resolve(data.0.as_ref())
        } else {
            (data == *name).then(|| path.to_owned())?
        };
        Some((source_of(&it, &place), it.target))
    });
    binds.chain(volumes).filter(|(source, _)| source.starts_with(path)).collect()
}

/// Takes a container and one of its mounts.
type MountFilter = fn(&Value, &Value) -> bool;

async fn json_of(response: Response<Incoming>) -> Result<Value> {
    let bytes = read(response).await?;
    Ok(if bytes.is_empty() { Value::Null } else { serde_json::from_slice(&bytes)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_parts_cover_binds_volumes_devices_and_subpaths() {
        let device = json!({"Options": {"type": "none", "o": "bind", "device": "/nowhere/a"}});
        let bind = |source, target, writes| json!({"Type": "bind", "Source": source, "Destination": target, "RW": writes});
        let container = json!({
            "Mounts": [bind("/nowhere/a/b", "/1", true), bind("/nowhere/a", "/2", false), bind("/nowhere/ab", "/3", true)],
            "HostConfig": {"Mounts": [
                {"Type": "volume", "Source": "alias", "Target": "/4", "VolumeOptions": {"DriverConfig": device}},
                {"Type": "volume", "Source": "rows", "Target": "/5", "VolumeOptions": {"Subpath": "db"}},
                {"Type": "volume", "Source": "rows", "Target": "/6", "ReadOnly": true},
                {"Type": "volume", "Source": "other", "Target": "/7"},
            ]},
        });
        let found = |name: &str, path: &str| {
            let all = written_parts(&container, &VolumeName(name.to_owned()), path.as_ref());
            Vec::from_iter(all.iter().map(|(from, to)| format!("{}:{to}", from.display())))
        };
        assert_eq!(found("/nowhere/a", "/nowhere/a"), ["/nowhere/a/b:/1", "/nowhere/a:/4"]);
        assert_eq!(found("rows", "/volumes/rows"), ["/volumes/rows/db:/5"]);
    }
}
