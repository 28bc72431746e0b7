//! Prepares the empty volumes of a plain file as Compose does.
//!
//! An engine gives an empty volume the files and the owner that the image has at that path, whenever
//! it creates a container. Compose creates all containers before it starts one, and restarts them
//! in place, so a set-up container has the last word.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use http::Method;
use model::spec::DIALECT_LABEL;
use model::storage::VolumeName;
use model::wire::orders::TaskOrder;
use model::wire::volumes::JobError;
use parking_lot::Mutex;
use rustix::fs::{XattrFlags, getxattr, setxattr};
use serde_json::json;
use transport::client::encoded;

use super::engine::Engine;
use super::error::{VolumeError, blocking};
use crate::engine::Docker;

/// On an empty volume: the owner and mode that an image has given it.
const ATTRIBUTE: &str = "trusted.swarmctl.image-owner";
const NEW_VOLUME: &str = "0:0 755";

/// For a container that is about to start. The images must be on this host.
pub(crate) async fn fill(engine: &Arc<Docker>, order: &TaskOrder) -> Result<(), JobError> {
    let (engine, name) = (Engine(engine.clone()), format!("swarmctl-fill-{}", order.id));
    let removal = format!("/containers/{name}?v=1");
    if order.fills.is_empty() {
        return Ok(());
    }
    let owners = Owners::of(&engine.0, order).await;
    let all = async {
        for it in &order.fills {
            let mount = json!({"Type": "volume", "Source": it.volume, "Target": it.target});
            // It never starts.
            let container = json!({
                "Image": it.image, "Entrypoint": ["none"],
                "HostConfig": {"NetworkMode": "none", "Mounts": [mount]},
            });
            let path = format!("/containers/create?name={name}&platform={}", encoded(&it.platform));
            engine.find(Method::DELETE, &removal).await?;
            engine.post(&path, container).await?;
            engine.find(Method::DELETE, &removal).await?;
        }
        Ok::<_, VolumeError>(())
    };
    let filled = all.await;
    owners.settle(&engine.0, order).await?;
    filled.map_err(|it| it.0)
}

/// The owners and modes of a task's empty volumes that no image has given them.
pub(crate) struct Owners(BTreeMap<PathBuf, Arc<Option<Metadata>>>);

impl Owners {
    /// Before a container is created.
    pub(crate) async fn of(engine: &Arc<Docker>, order: &TaskOrder) -> Owners {
        let paths = paths(engine, order).await;
        let chosen =
            blocking(|| Ok(paths.into_iter().map(|it| (it.clone(), shared(it))).collect()));
        Owners(chosen.await.unwrap_or_default())
    }

    /// Afterwards: restores those, and records what the image has given to the others.
    pub(crate) async fn settle(
        self,
        engine: &Arc<Docker>,
        order: &TaskOrder,
    ) -> Result<(), JobError> {
        let paths = paths(engine, order).await;
        let work = move || {
            paths
                .iter()
                .try_for_each(|it| settle(it, self.0.get(it).and_then(|it| it.as_ref().as_ref())))
        };
        blocking(work).await.map_err(|it| it.0)
    }
}

async fn paths(engine: &Arc<Docker>, order: &TaskOrder) -> Vec<PathBuf> {
    let (is_plain, mut paths) = (order.labels.contains_key(DIALECT_LABEL), Vec::new());
    for mount in order.spec.mounts().filter(|it| is_plain && it.r#type == "volume") {
        let found = Engine(engine.clone()).locate(&VolumeName(mount.source.clone())).await;
        paths.extend(found.ok().flatten().map(|it| it.path));
    }
    paths
}

/// [`chosen`], or what another task has found whose container is still being created. That may have
/// replaced the owner for the moment.
fn shared(path: PathBuf) -> Arc<Option<Metadata>> {
    static IN_USE: Mutex<BTreeMap<PathBuf, Weak<Option<Metadata>>>> = Mutex::new(BTreeMap::new());
    let mut all = IN_USE.lock();
    all.retain(|_, it| it.strong_count() > 0);
    let found = all.get(&path).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(chosen(&path)));
    all.insert(path, Arc::downgrade(&found));
    found
}

fn chosen(path: &Path) -> Option<Metadata> {
    let (found, mut buffer) = (path.metadata().ok().filter(|_| is_empty(path))?, [0; 64]);
    let length = getxattr(path, ATTRIBUTE, &mut buffer[..]).ok();
    let given = length.map_or(NEW_VOLUME.as_bytes(), |it| &buffer[..it]);
    (record(&found).as_bytes() != given).then_some(found)
}

/// One that the image has filled is no longer changed by any.
fn settle(path: &Path, chosen: Option<&Metadata>) -> io::Result<()> {
    if !is_empty(path) {
        return Ok(());
    }
    let Some(chosen) = chosen else {
        // Without the record, the owner passes for a chosen one and stays.
        let _ =
            setxattr(path, ATTRIBUTE, record(&path.metadata()?).as_bytes(), XattrFlags::empty());
        return Ok(());
    };
    chown(path, Some(chosen.uid()), Some(chosen.gid()))?;
    fs::set_permissions(path, chosen.permissions())
}

fn record(of: &Metadata) -> String {
    format!("{}:{} {:o}", of.uid(), of.gid(), of.mode() & 0o7777)
}

fn is_empty(path: &Path) -> bool {
    fs::read_dir(path).is_ok_and(|mut it| it.next().is_none())
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn chosen_mode_outlasts_two_containers_that_are_created_at_once() -> io::Result<()> {
        let volume = tempfile::tempdir()?;
        let set = |mode| fs::set_permissions(&volume, Permissions::from_mode(mode));
        set(0o777)?;
        let first = shared(volume.path().to_owned());
        set(0o755)?;
        let second = shared(volume.path().to_owned());
        for before in [first, second] {
            set(0o755)?;
            settle(volume.path(), before.as_ref().as_ref())?;
        }
        assert_eq!(volume.path().metadata()?.mode() & 0o777, 0o777);
        Ok(())
    }

    #[test]
    fn empty_volume_keeps_a_mode_that_no_image_has_given_it() -> io::Result<()> {
        let volume = tempfile::tempdir()?;
        let set = |mode| fs::set_permissions(&volume, Permissions::from_mode(mode));
        let create = |mode, file: Option<&str>| {
            let before = chosen(volume.path());
            set(mode)?;
            file.map(|it| fs::write(volume.path().join(it), "")).transpose()?;
            settle(volume.path(), before.as_ref())?;
            io::Result::Ok(volume.path().metadata()?.mode() & 0o777)
        };
        // Only root can keep the record.
        if volume.path().metadata()?.uid() == 0 {
            set(0o755)?;
            assert_eq!([create(0o700, None)?, create(0o750, None)?], [0o700, 0o750]);
        }
        set(0o777)?;
        assert_eq!([create(0o750, None)?, create(0o755, None)?], [0o777; 2]);
        assert_eq!(create(0o755, Some("index.html"))?, 0o755);
        Ok(())
    }
}
