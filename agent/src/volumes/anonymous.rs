//! Passes the data of [anonymous volumes](model::anonymous) from a slot's container to its next.
//!
//! A database gets a named volume when its container is created. Any other volume belongs to one
//! container and is deleted with it, but its directory is first renamed into the volume of the
//! successor. So no two containers share one. The same rename brings the
//! database of a container from an older agent into its named volume, and sets aside what a service
//! of a plain Compose file has written if its successor does not take it. A later container of the
//! slot with the same image gets that back.
//!
//! A volume that has given its data away is empty, so every step may be repeated.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use http::Method;
use jiff::Timestamp;
use model::Desired;
use model::anonymous::{AnonymousVolume, of_container, with_volume};
use model::spec::{DIALECT_LABEL, Labels, STACK_LABEL};
use model::storage::{VolumeName, directory};
use model::wire::orders::{Orders, TaskOrder};
use model::wire::volumes::JobError;
use serde_json::{Value, json};
use transport::client::encoded;

use super::engine::Engine;
use super::error::{Result, VolumeError, blocking, permanent, transient};
use super::image_volumes::{first_use, first_use_file, written_by};
use super::staging::remove_tree;
use crate::engine::{Docker, labels};
use crate::generations;

/// The end of a container and the start of its successor may both want to move a database.
static DATABASES: Mutex<()> = Mutex::new(());

/// On a volume that was set aside: its [`origin`].
const ORIGIN_LABEL: &str = "swarmctl.set-aside-from";

/// The anonymous volumes of one task's slot on this node.
pub(crate) struct SlotVolumes<'a> {
    engine: Engine,
    order: &'a TaskOrder,
}

impl<'a> SlotVolumes<'a> {
    pub(crate) fn of(engine: &Arc<Docker>, order: &'a TaskOrder) -> Self {
        SlotVolumes { engine: Engine(engine.clone()), order }
    }

    /// The order, with a name for each anonymous volume that holds a database.
    pub(crate) async fn named(&self) -> std::result::Result<TaskOrder, JobError> {
        let Some(container) =
            self.order.spec.container_spec.as_ref().filter(|_| self.order.keeps_volumes)
        else {
            return Ok(self.order.clone());
        };
        let path = format!("/images/{}/json", container.image);
        let image = self.engine.get(&path).await.map_err(|it| it.0)?;
        let of_image = image["Config"]["Volumes"].as_object().into_iter().flat_map(|it| it.keys());
        Ok(self.with_names(of_image.chain(container.mounts.iter().map(|it| &it.target))))
    }

    fn with_names<'p>(&self, paths: impl Iterator<Item = &'p String>) -> TaskOrder {
        let mut order = self.order.clone();
        for path in paths {
            let path = path.trim_end_matches('/');
            if let Some(name) = order.database_volume(path)
                && let Some(spec) = with_volume(&order.spec, path, &name, order.stack.as_deref())
            {
                order.spec = Arc::new(spec);
            }
        }
        order
    }

    /// Gives a container that is about to start the data of its predecessor. Returns the order with
    /// the volumes that the container has. `None` if it has to do without that of its database:
    /// managers below feature level 4 update it start-first.
    pub(crate) async fn inherit(
        &self,
        orders: &Orders,
        container: &str,
    ) -> std::result::Result<Option<TaskOrder>, JobError> {
        if !self.order.keeps_volumes {
            return Ok(Some(self.order.clone()));
        }
        self.inherit_all(orders, container).await.map_err(|it| it.0)
    }

    /// Moves the databases of a container that has just ended into their named volumes.
    pub(crate) async fn keep(&self, container: &str) -> std::result::Result<(), JobError> {
        self.keep_all(container).await.map_err(|it| it.0)
    }

    /// Whether removing the container without [`SlotVolumes::keep`] would delete a database.
    pub(crate) async fn has_unnamed_database(&self, container: &str) -> bool {
        let all = of_container(&self.engine.inspect(container).await.unwrap_or_default());
        all.iter().any(|it| !it.is_named() && self.order.database_volume(&it.path).is_some())
    }

    /// The slot's other containers, newest first. Those of an earlier service of its name count.
    async fn others(&self) -> Result<Vec<Value>> {
        let service = format!("com.docker.swarm.service.name={}", self.order.service_name);
        let filters = json!({"label": [labels::TASK, service]}).to_string();
        let path = format!("/containers/json?all=1&filters={}", encoded(&filters));
        let listed = self.engine.get(&path).await?;
        let slot = self.order.name.rsplit_once('.').map(|it| it.0);
        let mut found = Vec::new();
        for container in listed.as_array().into_iter().flatten() {
            let name = container["Labels"][labels::NAME].as_str().unwrap_or_default();
            if name != self.order.name
                && name.rsplit_once('.').map(|it| it.0) == slot
                && labels::is_given_name(&container["Labels"], &container["Names"][0])
            {
                let id = container["Id"].as_str().unwrap_or_default();
                found.push(self.engine.inspect(id).await?);
            }
        }
        Ok(found)
    }

    async fn inherit_all(&self, orders: &Orders, container: &str) -> Result<Option<TaskOrder>> {
        let own = self.engine.inspect(container).await?;
        let volumes = of_container(&own);
        let named = self.with_names(volumes.iter().filter(|it| it.is_named()).map(|it| &it.path));
        let is_plain = self.order.labels.contains_key(DIALECT_LABEL);
        if (volumes.is_empty() && !is_plain) || own["State"]["Status"] != "created" {
            return Ok(Some(named));
        }
        let others = self.others().await?;
        for volume in volumes {
            let at_path = |other| {
                Some((other, of_container(other).into_iter().find(|it| it.path == volume.path)?))
            };
            let earlier = others.iter().filter_map(at_path).filter(|it| may_have_data(it.0, &it.1));
            let earlier = Vec::from_iter(earlier);
            if !volume.is_named() {
                let service =
                    |it: &Value| it["Config"]["Labels"]["com.docker.swarm.service.id"].clone();
                // Another image must find its own files there.
                let same = earlier.into_iter().find(|(other, it)| {
                    !it.is_named()
                        && other["Image"] == own["Image"]
                        && service(other) == service(&own)
                });
                if let Some((other, from)) = same.filter(|(other, _)| !is_running(other)) {
                    let used = first_use(other, &from.directory).to_string();
                    let to = volume.directory.clone();
                    blocking(move || pass_on(from.directory.as_ref(), &to, &used)).await?;
                }
                if is_plain {
                    self.take_back(&own, volume).await?;
                }
            } else if self.order.database_volume(&volume.path).as_ref() == Some(&volume.name) {
                if let Some((other, _)) = earlier.iter().find(|(other, _)| is_running(other)) {
                    let error = in_use(orders, other, &volume.path);
                    let waits = error.0.is_transient || orders.cluster.records_anonymous_volumes;
                    return if waits { Err(error) } else { Ok(None) };
                }
                // Its task may have ended under an older agent.
                if let Some((_, from)) = earlier.into_iter().next().filter(|it| !it.1.is_named()) {
                    blocking(move || fill(from.directory.as_ref(), volume.directory.as_ref()))
                        .await?;
                }
            }
        }
        // Now, because a prune deletes them without asking the agent.
        for other in others.into_iter().filter(|it| is_plain && !is_running(it)) {
            let mut left = of_container(&other).into_iter().filter(|it| !it.is_named());
            if left.all(|it| self.order.database_volume(&it.path).is_none()) {
                set_aside_all(&self.engine, other).await?;
            }
        }
        Ok(Some(named))
    }

    /// Gives a new container the newest data that was set aside, unless it has got its predecessor's.
    async fn take_back(&self, own: &Value, volume: AnonymousVolume) -> Result<()> {
        let to = volume.directory;
        if first_use_file(&to).exists() && has_entries(to.as_ref())? {
            return Ok(());
        }
        // One that a user has mounted is theirs.
        let label = format!("{ORIGIN_LABEL}={}", origin(own, &volume.path));
        let filters = json!({"label": [label], "dangling": ["true"]}).to_string();
        let listed = self.engine.get(&format!("/volumes?filters={}", encoded(&filters))).await?;
        let created = |it: &&Value| it["CreatedAt"].as_str()?.parse::<Timestamp>().ok();
        let newest = listed["Volumes"].as_array().into_iter().flatten().max_by_key(created);
        let found = newest.and_then(|it| it["Name"].as_str().zip(it["Mountpoint"].as_str()));
        let Some((name, from)) = found else { return Ok(()) };
        let from = PathBuf::from(from);
        blocking(move || pass_on(&from, &to, "null")).await?;
        self.engine.find(Method::DELETE, &format!("/volumes/{}", encoded(name))).await.map(drop)
    }

    async fn keep_all(&self, container: &str) -> Result<()> {
        let own = self.engine.inspect(container).await?;
        for volume in of_container(&own) {
            let Some(name) =
                self.order.database_volume(&volume.path).filter(|_| !volume.is_named())
            else {
                continue;
            };
            let labels =
                Labels::from_iter(self.order.stack.clone().map(|it| (STACK_LABEL.to_owned(), it)));
            let mut to = self.engine.ensure(&VolumeName(name.clone()), &labels).await?;
            let from = PathBuf::from(volume.directory);
            if !has_entries(&from)? {
                continue;
            }
            // Either this data or that of the named volume is older. It is set aside, not deleted.
            let is_outdated = self.others().await?.iter().any(|other| {
                ran_until(other) > ran_until(&own).or(Some(Timestamp::now()))
                    && of_container(other).iter().any(|it| it.path == volume.path)
            });
            if is_outdated || has_entries(&to)? {
                let id = container.get(..12).unwrap_or(container);
                let aside = VolumeName(format!("{name}-replaced-{id}"));
                let aside = self.engine.ensure(&aside, &Labels::new()).await?;
                if is_outdated {
                    to = aside;
                } else {
                    let (from, to) = (from.clone(), to.clone());
                    blocking(move || {
                        // The managers expect the generation of what is displaced.
                        let displaced = generations::update(&to, |_| None).unwrap_or_default();
                        generations::replace(&from, displaced)?;
                        fill(&to, &aside)
                    })
                    .await?;
                }
            }
            let source = from.clone();
            blocking(move || fill(&source, &to)).await?;
            if has_entries(&from)? {
                return Err(permanent(format!("volume {name} is not empty")));
            }
        }
        Ok(())
    }
}

/// Moves what would be deleted with a container into named volumes. `docker compose` deletes none.
pub(crate) async fn set_aside(
    engine: &Arc<Docker>,
    container: &str,
) -> std::result::Result<(), JobError> {
    let engine = Engine(engine.clone());
    let own = engine.inspect(container).await.map_err(|it| it.0)?;
    set_aside_all(&engine, own).await.map_err(|it| it.0)
}

async fn set_aside_all(engine: &Engine, container: Value) -> Result<()> {
    let label = |key: &str| container["Config"]["Labels"][key].as_str();
    let (Some(task), Some(_)) = (label(labels::NAME), label(DIALECT_LABEL)) else { return Ok(()) };
    let mut volumes = of_container(&container);
    volumes.retain(|it| !it.is_named() && directory(&it.path).is_some());
    volumes.retain(|it| may_have_data(&container, it));
    if volumes.is_empty() {
        return Ok(());
    }
    let inspected = container.clone();
    let written = blocking(move || written_by(&inspected)).await?;
    for volume in volumes.into_iter().filter(|it| written.contains(&it.path)) {
        let path = volume.path.replace(|it: char| !it.is_ascii_alphanumeric(), "-");
        let name = VolumeName(format!("{task}-left{path}"));
        let labels = Labels::from([(ORIGIN_LABEL.to_owned(), origin(&container, &volume.path))]);
        let to = engine.ensure(&name, &labels).await?;
        tracing::info!(task, path = volume.path, volume = name.0, "anonymous volume set aside");
        blocking(move || fill(volume.directory.as_ref(), &to)).await?;
    }
    Ok(())
}

/// What two containers have in common if one may have the other's volume at this path.
fn origin(container: &Value, path: &str) -> String {
    let label = |key: &str| container["Config"]["Labels"][key].as_str().unwrap_or_default();
    let slot = label(labels::NAME).rsplit_once('.').map_or("", |it| it.0);
    let image = container["Image"].as_str().unwrap_or_default();
    [label("com.docker.swarm.service.id"), slot, image, path].join(" ")
}

/// A start that failed has taken the data too.
fn may_have_data(container: &Value, volume: &AnonymousVolume) -> bool {
    container["State"]["Status"] != "created" || first_use_file(&volume.directory).exists()
}

fn is_running(container: &Value) -> bool {
    container["State"]["Running"] == true
}

/// `None` if it never ran, or a power loss left no record.
fn ran_until(container: &Value) -> Option<Timestamp> {
    if is_running(container) {
        return Some(Timestamp::MAX);
    }
    let end = container["State"]["FinishedAt"].as_str()?.parse().ok();
    end.filter(|it| *it > Timestamp::UNIX_EPOCH)
}

/// The managers keep two servers apart only once they know of the volume.
fn in_use(orders: &Orders, other: &Value, path: &str) -> VolumeError {
    let label = |key: &str| other["Config"]["Labels"][key].as_str().unwrap_or_default();
    let order = label(labels::TASK).parse().ok().and_then(|id| orders.tasks.get(&id));
    let problem = format!("task {} still uses the database in {path}", label(labels::NAME));
    if order.is_none_or(|it| it.desired > Desired::Running) {
        transient(problem)
    } else {
        permanent(format!("{problem}; update with the order stop-first"))
    }
}

/// Replaces the image's files in a new container's volume.
fn pass_on(from: &Path, to: &str, first_use: &str) -> io::Result<()> {
    match has_entries(from) {
        Ok(true) => {}
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        // Empty, or just removed with its container.
        Ok(false) | Err(_) => return Ok(()),
    }
    let care = crate::disk::Care::Durable;
    crate::disk::write(&first_use_file(to), first_use.as_bytes(), care)?;
    remove_tree(to.as_ref())?;
    rename(from, to.as_ref())
}

/// Moves a database, unless `to` has content.
fn fill(from: &Path, to: &Path) -> io::Result<()> {
    let _turn = DATABASES.lock().unwrap_or_else(PoisonError::into_inner);
    if has_entries(from)? && !has_entries(to)? { rename(from, to) } else { Ok(()) }
}

/// Leaves an empty directory behind, because the engine expects one.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    fs::create_dir(from)?;
    // A new volume's directory is new too.
    from.ancestors()
        .take(2)
        .chain(to.ancestors().take(3))
        .try_for_each(|it| File::open(it)?.sync_all())
}

/// A crash may have left a volume without its directory. One that cannot be seen at all may be full.
fn has_entries(directory: &Path) -> io::Result<bool> {
    match fs::read_dir(directory) {
        Err(error)
            if error.kind() == io::ErrorKind::NotFound
                && directory.parent().is_some_and(Path::is_dir) =>
        {
            Ok(false)
        }
        entries => Ok(entries?.next().is_some()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_moves_lose_nothing() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let [old, new, named] = ["old", "new", "named"].map(|name| {
            let directory = home.path().join(name).join("_data");
            fs::create_dir_all(&directory).expect("created");
            fs::write(directory.join(name), "").expect("written");
            let (path, name) = (String::new(), String::new());
            AnonymousVolume { path, name, directory: directory.display().to_string() }
        });
        let has = |it: &AnonymousVolume, file| Path::new(&it.directory).join(file).exists();
        for _ in 0..2 {
            pass_on(old.directory.as_ref(), &new.directory, "{}")?;
            assert!(has(&new, "old") && !has(&new, "new") && !has(&old, "old"));
        }
        fill(new.directory.as_ref(), named.directory.as_ref())?;
        assert!(has(&new, "old") && has(&named, "named"));
        Ok(())
    }
}
