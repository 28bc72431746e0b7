//! Secrets and configs as files: in memory (tmpfs) on the host, mounted read only into the container.
//!
//! One directory for each task under one tmpfs that only root can enter. The bytes of a secret are never
//! on a disk; a restart of the host forgets them, and a manager sends them again with its orders.
//! Copied bind mounts are secrets too. They are unpacked into a second tmpfs.

use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use data_encoding::BASE64;
use model::TaskId;
use model::archive::{self, Archive};
use model::spec::{ContainerSpec, FileTarget};
use model::wire::orders::{FileOrder, Orders, TaskOrder};
use nix::mount::MsFlags;
use tokio::sync::Mutex;

use super::security::Access;
use super::{Docker, EngineResult, expansion, unpack};

/// In the directory of a task.
const WARNING: &str = "warning";
/// The default permission bits of a secret or config.
const DEFAULT_MODE: u32 = 0o444;
/// The largest secret and config, bytes: Docker's limits, applied to expanded templates.
const SECRET_LIMIT: usize = 500 * 1024;
const CONFIG_LIMIT: usize = 1000 * 1024;
/// How long the engine's host information is cached: each query makes it run several programs.
const HOST_INFO_TTL: Duration = Duration::from_secs(30);
/// The SELinux label that any container may read (moby's `z`). Set once for all: the files of one
/// task are mounted into no other's container.
pub(super) const LABEL: &[u8] = b"system_u:object_r:container_file_t:s0";

/// Why a container's files could not be provided. The next attempt finds those already written.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    #[error("{kind} {name}: {why}")]
    Wrong { kind: &'static str, name: String, why: String },
    #[error("cannot write {path}")]
    Io { path: String, source: io::Error },
}

/// One file that a task wants.
#[derive(Debug, PartialEq, Eq)]
struct TaskFile {
    kind: &'static str,
    name: String,
    /// Where it appears in the container.
    target: String,
    uid: u32,
    gid: u32,
    mode: u32,
    bytes: Vec<u8>,
    is_template: bool,
    is_archive: bool,
}

impl TaskFile {
    fn wrong(&self, why: impl ToString) -> FilesError {
        FilesError::Wrong { kind: self.kind, name: self.name.clone(), why: why.to_string() }
    }
}

/// The engine's host information that affects files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineHost {
    pub access: Access,
    pub os: String,
    pub architecture: String,
}

/// How a task's files differ from those of its spec.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct LateWarning {
    pub(crate) text: String,
    /// A change that the project has made is among the differences.
    pub(crate) lacks_changes: bool,
}

/// The place for the files of all tasks.
#[derive(Clone, Debug)]
pub struct TaskFiles {
    base: PathBuf,
    /// Held while the tmpfs is checked and mounted: a second one would hide the files in the first.
    mounting: Arc<parking_lot::Mutex<()>>,
    host: Arc<Mutex<Option<(Instant, EngineHost)>>>,
}

impl TaskFiles {
    /// Under the agent's data directory.
    #[must_use]
    pub fn below(data_dir: &Path) -> TaskFiles {
        TaskFiles { base: data_dir.join("files"), mounting: Arc::default(), host: Arc::default() }
    }

    /// Determines the file access settings and the host of the task's container. Queries the engine
    /// only if the task has files.
    ///
    /// # Errors
    /// See [`EngineError`].
    pub async fn host(&self, order: &TaskOrder, engine: &Docker) -> EngineResult<EngineHost> {
        let Some(spec) = &order.spec.container_spec else { return Ok(EngineHost::default()) };
        if spec.secrets.is_empty() && spec.configs.is_empty() {
            return Ok(EngineHost::default());
        }
        self.query_host(spec, engine).await
    }

    /// The same for any container.
    pub(crate) async fn query_host(
        &self,
        spec: &ContainerSpec,
        engine: &Docker,
    ) -> EngineResult<EngineHost> {
        let mut known = self.host.lock().await;
        let mut host = match &*known {
            Some((at, host)) if at.elapsed() < HOST_INFO_TTL => host.clone(),
            _ => {
                let info = engine.info().await?;
                let text = |key: &str| info[key].as_str().unwrap_or_default().to_owned();
                let host = EngineHost {
                    access: Access::of(&info),
                    os: text("OSType"),
                    architecture: text("Architecture"),
                };
                *known = Some((Instant::now(), host.clone()));
                host
            }
        };
        if spec.engine.as_ref().is_some_and(|engine| engine.userns_mode == "host") {
            (host.access.uid, host.access.gid) = (0, 0);
        }
        Ok(host)
    }

    /// Writes a task's files. Returns each file's path on the host and in the container.
    ///
    /// # Errors
    /// See [`FilesError`]. Safe to retry.
    pub fn ensure(
        &self,
        order: &TaskOrder,
        orders: &Orders,
        host: &EngineHost,
    ) -> Result<Vec<(String, String)>, FilesError> {
        let Some(spec) = &order.spec.container_spec else { return Ok(Vec::new()) };
        let wanted = wanted(order, orders, host)?;
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        self.ensure_tmpfs()?;
        let directory = self.of(order.id);
        make_dir(&directory)?;
        let mut mounts = Vec::new();
        for (number, file) in wanted.iter().enumerate() {
            let path = if file.is_archive {
                self.ensure_copies_tmpfs()?;
                let path = self.copies().join(format!("{}/{number}", order.id));
                let archive = Archive::decode(&file.bytes).map_err(|error| file.wrong(error))?;
                let owner = archive::owner(&spec.user).unwrap_or((file.uid, file.gid));
                unpack::unpack(&archive, &path, owner, host.access)?;
                path
            } else {
                let path = directory.join(format!("{number}"));
                write(&path, file, host.access)?;
                path
            };
            mounts.push((path.display().to_string(), file.target.clone()));
        }
        for (_, (root, target)) in wanted.iter().zip(&mounts).filter(|(file, _)| file.is_archive) {
            nested_mount_points(Path::new(root), target, spec, &mounts, host.access)?;
        }
        Ok(mounts)
    }

    /// Gives a task's copied mounts to these ids of the host. No container can write to them.
    pub(crate) fn chown_copies(
        &self,
        task: TaskId,
        (uid, gid): (u32, u32),
    ) -> Result<(), FilesError> {
        let all = walkdir::WalkDir::new(self.copies().join(task.to_string())).min_depth(1);
        all.into_iter().flatten().try_for_each(|it| {
            lchown(it.path(), Some(uid), Some(gid)).map_err(|e| broken(it.path(), e))
        })
    }

    /// Notes what has turned out after its container was created, whose labels cannot change.
    pub(crate) fn warn(&self, task: TaskId, warning: &LateWarning) -> Result<(), FilesError> {
        self.ensure_tmpfs()?;
        make_dir(&self.of(task))?;
        let path = self.of(task).join(WARNING);
        let written = serde_json::to_vec(warning).map_err(io::Error::from);
        written.and_then(|it| std::fs::write(&path, it)).map_err(|e| broken(&path, e))
    }

    pub(super) fn warning(&self, task: TaskId) -> Option<LateWarning> {
        serde_json::from_slice(&std::fs::read(self.of(task).join(WARNING)).ok()?).ok()
    }

    /// Removes a task's files.
    ///
    /// # Errors
    /// When they are there and cannot be removed.
    pub fn remove(&self, task: TaskId) -> Result<(), FilesError> {
        let directories = [self.copies().join(task.to_string()), self.of(task)];
        directories.iter().try_for_each(|directory| match std::fs::remove_dir_all(directory) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(broken(directory, e)),
            _ => Ok(()),
        })
    }

    /// Removes the files of all tasks and the tmpfs.
    pub fn remove_all(&self) {
        // Not a mount point, or still in use by a container that could not be removed: either way
        // nothing more can be done here.
        if nix::mount::umount2(&self.copies(), nix::mount::MntFlags::MNT_DETACH).is_ok() {
            let _ = std::fs::remove_dir(self.copies());
        }
        let _ = nix::mount::umount2(&self.base, nix::mount::MntFlags::MNT_DETACH);
        // What the tmpfs has hidden is not ours.
        for entry in self.base.read_dir().into_iter().flatten().flatten() {
            if let Ok(task) = entry.file_name().to_string_lossy().parse::<TaskId>() {
                let _ = self.remove(task);
            }
        }
        let _ = std::fs::remove_dir(&self.base);
    }

    pub(super) fn of(&self, task: TaskId) -> PathBuf {
        self.base.join(task.to_string())
    }

    pub(super) fn ensure_tmpfs(&self) -> Result<(), FilesError> {
        use nix::sys::statfs::{TMPFS_MAGIC, statfs};
        let _one_at_a_time = self.mounting.lock();
        make_dir(&self.base)?;
        if statfs(&self.base).is_ok_and(|s| s.filesystem_type() == TMPFS_MAGIC) {
            // Earlier releases mounted it `noexec`. This fails where it is no mount of its own.
            let flags = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MOUNT_FLAGS;
            let _ = nix::mount::mount(None::<&str>, &self.base, None::<&str>, flags, None::<&str>);
            return Ok(());
        }
        mount_tmpfs(&self.base)
    }

    fn copies(&self) -> PathBuf {
        self.base.join("copies")
    }

    fn ensure_copies_tmpfs(&self) -> Result<(), FilesError> {
        let _one_at_a_time = self.mounting.lock();
        let copies = self.copies();
        make_dir(&copies)?;
        let device = |path: &Path| path.metadata().map(|it| it.dev()).map_err(|e| broken(path, e));
        if device(&copies)? != device(&self.base)? {
            return Ok(());
        }
        mount_tmpfs(&copies)
    }
}

/// Without `noexec`, because a config may be a script.
const MOUNT_FLAGS: MsFlags = MsFlags::MS_NOSUID.union(MsFlags::MS_NODEV);

fn mount_tmpfs(path: &Path) -> Result<(), FilesError> {
    nix::mount::mount(Some("swarmctl-files"), path, Some("tmpfs"), MOUNT_FLAGS, Some("mode=0700"))
        .map_err(|e| broken(path, e.into()))
}

pub(super) fn broken(path: &Path, source: io::Error) -> FilesError {
    FilesError::Io { path: path.display().to_string(), source }
}

pub(super) fn make_dir(path: &Path) -> Result<(), FilesError> {
    crate::disk::make_dir(path).map_err(|e| broken(path, e))
}

/// A file that is there with the same bytes is left alone: a container may be using it.
fn write(path: &Path, file: &TaskFile, access: Access) -> Result<(), FilesError> {
    if std::fs::read(path).ok().as_deref() != Some(&file.bytes) {
        std::fs::write(path, &file.bytes).map_err(|e| broken(path, e))?;
    }
    set_access(path, (file.uid, file.gid), Some(file.mode), access)
}

/// Prepares the copy at `root` for everything that the container mounts below its `target`.
fn nested_mount_points(
    root: &Path,
    target: &str,
    spec: &ContainerSpec,
    files: &[(String, String)],
    access: Access,
) -> Result<(), FilesError> {
    let files = files.iter().map(|(source, target)| (Some(source), target));
    let mounts =
        spec.mounts.iter().map(|it| ((it.r#type == "bind").then_some(&it.source), &it.target));
    let tmpfs = spec.engine.iter().flat_map(|it| it.tmpfs.keys()).map(|target| (None, target));
    for (source, nested) in files.chain(mounts).chain(tmpfs) {
        if let Ok(below) = Path::new(nested).strip_prefix(target) {
            let is_file =
                || source.is_some_and(|it| std::fs::metadata(it).is_ok_and(|it| !it.is_dir()));
            unpack::mount_point(root, below, is_file, access)?;
        }
    }
    Ok(())
}

/// Sets the owner, by its ids in the container, the mode and the label. A symbolic link must get no
/// mode, because that would change its target.
pub(super) fn set_access(
    path: &Path,
    (uid, gid): (u32, u32),
    mode: Option<u32>,
    access: Access,
) -> Result<(), FilesError> {
    let (uid, gid) = access.on_host(uid, gid);
    lchown(path, Some(uid), Some(gid)).map_err(|e| broken(path, e))?;
    if let Some(mode) = mode {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
            .map_err(|e| broken(path, e))?;
    }
    if access.labelled
        && let Err(error) =
            rustix::fs::lsetxattr(path, "security.selinux", LABEL, rustix::fs::XattrFlags::empty())
    {
        // A custom policy may lack this label and still let containers read.
        tracing::warn!(path = %path.display(), %error, "cannot set the SELinux label");
    }
    Ok(())
}

fn wanted(
    order: &TaskOrder,
    orders: &Orders,
    host: &EngineHost,
) -> Result<Vec<TaskFile>, FilesError> {
    let Some(spec) = &order.spec.container_spec else { return Ok(Vec::new()) };
    let mut all = Vec::new();
    for reference in spec.secrets.iter().filter(|it| spec.seeds().all(|seed| seed.1 != *it)) {
        let file = reference.secret().and_then(|id| orders.secrets.get(&id));
        let name = &reference.secret_name;
        all.push(one("secret", name, "/run/secrets", reference.file.as_ref(), file)?);
    }
    for reference in spec.configs.iter().filter(|c| c.runtime.is_none()) {
        let file = reference.config().and_then(|id| orders.configs.get(&id));
        let name = &reference.config_name;
        all.push(one("config", name, "", reference.file.as_ref(), file)?);
    }
    if all.iter().any(|file| file.is_template) {
        let context = expansion::context(order, orders, host);
        for file in all.iter_mut().filter(|file| file.is_template) {
            let limit = if file.kind == "secret" { SECRET_LIMIT } else { CONFIG_LIMIT };
            let expanded = templates::expand(&file.bytes, &context, limit);
            file.bytes = expanded.map_err(|error| file.wrong(error))?;
        }
    }
    Ok(all)
}

fn one(
    kind: &'static str,
    name: &str,
    below: &str,
    target: Option<&FileTarget>,
    file: Option<&FileOrder>,
) -> Result<TaskFile, FilesError> {
    let wrong = |why: String| FilesError::Wrong { kind, name: name.to_owned(), why };
    let file = file.ok_or_else(|| wrong("is not among the orders of this node".into()))?;
    let is_archive = file.templating.as_deref() == Some(archive::DRIVER);
    let templating = file.templating.as_ref().filter(|_| !is_archive);
    if let Some(driver) = templating.filter(|driver| *driver != "golang") {
        return Err(wrong(format!("template driver {driver} is not supported, use golang")));
    }
    let bytes =
        BASE64.decode(file.data.as_bytes()).map_err(|_| wrong("its data is not base64".into()))?;
    let number = |text: &str, what: &str| match text {
        "" => Ok(0),
        text => text.parse().map_err(|_| wrong(format!("{what} {text:?} is not a number"))),
    };
    let wanted_name = target.map(|t| t.name.as_str()).filter(|n| !n.is_empty()).unwrap_or(name);
    let path = Path::new("/").join(below).join(wanted_name).display().to_string();
    Ok(TaskFile {
        kind,
        name: name.to_owned(),
        target: path,
        uid: number(target.map_or("", |t| &t.uid), "uid")?,
        gid: number(target.map_or("", |t| &t.gid), "gid")?,
        mode: target.map_or(DEFAULT_MODE, |t| t.mode) & 0o7777,
        bytes,
        is_template: templating.is_some(),
        is_archive,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(data: &str, templating: Option<&str>) -> FileOrder {
        FileOrder {
            name: "key".into(),
            data: data.into(),
            templating: templating.map(str::to_owned),
            ingress: None,
            issuer: None,
        }
    }

    #[test]
    fn a_secret_appears_below_run_secrets_and_a_config_below_the_root() {
        let file = order("aGk=", None);
        for (kind, below, name, path) in [
            ("secret", "/run/secrets", "key", "/run/secrets/key"),
            ("secret", "/run/secrets", "/etc/key", "/etc/key"),
            ("config", "", "app.conf", "/app.conf"),
            ("config", "", "/etc/app.conf", "/etc/app.conf"),
        ] {
            let target =
                FileTarget { name: name.into(), uid: "7".into(), gid: String::new(), mode: 0o440 };
            let wanted = one(kind, "key", below, Some(&target), Some(&file)).expect("right");
            assert_eq!((wanted.target.as_str(), wanted.uid, wanted.gid), (path, 7, 0));
            assert_eq!((wanted.mode, wanted.bytes.as_slice()), (0o440, &b"hi"[..]));
        }
    }

    #[test]
    fn a_template_is_expanded_for_its_task_and_may_read_the_other_files() {
        let (secret, config) = (model::SecretId(model::Id(1)), model::ConfigId(model::Id(2)));
        let spec = serde_json::json!({"ContainerSpec": {
            "Env": ["MODE=fast"],
            "Secrets": [{"SecretID": secret.to_string(), "SecretName": "pw", "File": {"Name": "word"}}],
            "Configs": [{"ConfigID": config.to_string(), "ConfigName": "site", "File": {"Name": "/site"}}],
        }});
        let order = |text: &str| {
            let order = TaskOrder {
                id: TaskId(model::Id(3)),
                service: model::ServiceId(model::Id(4)),
                service_name: "web".into(),
                stack: None,
                slot: model::object::Slot::Replica(2),
                name: "web.2.x".into(),
                desired: model::lifecycle::Desired::Running,
                not_before: None,
                spec: Arc::new(serde_json::from_value(spec.clone()).expect("a spec")),
                attachments: Vec::new(),
                host_ports: Vec::new(),
                labels: model::spec::Labels::new(),
                registry_auth: None,
                template: model::object::TemplateVersion::default(),
                service_labels: [("tier".to_owned(), "front".to_owned())].into(),
                keeps_volumes: false,
                awaits_health: false,
                fills: Vec::new(),
            };
            let mut orders = Orders::default();
            orders.secrets.insert(secret, self::order("aGk=", None));
            orders
                .configs
                .insert(config, self::order(&BASE64.encode(text.as_bytes()), Some("golang")));
            let host = EngineHost { architecture: "arm64".into(), ..EngineHost::default() };
            wanted(&order, &orders, &host)
        };
        let text = "{{.Task.Slot}} {{.Service.Labels.tier}} {{env \"MODE\"}} {{secret \"word\"}} \
                    {{.Node.Platform.Architecture}}";
        let files = order(text).expect("right");
        assert_eq!(String::from_utf8_lossy(&files[1].bytes), "2 front fast hi arm64");
        assert_eq!(files[0].bytes, b"hi");
        let error = order("\n{{secret \"pw\"}}").expect_err("its target is another").to_string();
        assert!(
            error.starts_with("config site: line 2 of the template: the service has no"),
            "{error}"
        );
    }

    #[test]
    fn invalid_or_missing_secret_is_refused_by_name() {
        let target = FileTarget { uid: "root".into(), ..FileTarget::default() };
        for (target, file, text) in [
            (None, Some(order("!", None)), "secret key: its data is not base64"),
            (None, None, "secret key: is not among the orders of this node"),
            (
                None,
                Some(order("aGk=", Some("jinja"))),
                "secret key: template driver jinja is not supported, use golang",
            ),
            (Some(target), Some(order("aGk=", None)), "secret key: uid \"root\" is not a number"),
        ] {
            let error = one("secret", "key", "/run/secrets", target.as_ref(), file.as_ref());
            assert_eq!(error.expect_err("wrong").to_string(), text);
        }
    }

    #[test]
    fn remove_all_keeps_files_of_no_task() {
        let home = tempfile::tempdir().expect("a directory");
        let files = TaskFiles::below(home.path());
        let (own, other) = (files.of(TaskId::default()), files.base.join("my notes"));
        for directory in [&own, &other] {
            make_dir(directory).expect("created");
        }
        files.remove_all();
        assert!(!own.exists() && other.exists());
    }
}
