//! Fills a bind mount with the project's files, and brings later changes of them there.
//!
//! As for a package's configuration files, a manifest records what was last delivered. A file is
//! replaced only while it still is that; one that has changed on both sides stays as it is. That
//! fails the task if its predecessor can go on. Otherwise the task starts, and reports it.

mod manifest;
mod owners;
mod tree;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use data_encoding::BASE64;
use model::archive::{Archive, Entry, Kind};
use model::exclusive::exclusive_mounts;
use model::lifecycle::Desired;
use model::spec::{Mount, SecretReference};
use model::storage::{MANIFEST_PREFIX, VolumeName};
use model::wire::orders::{Orders, TaskOrder};
use model::{ServiceId, TaskState};
use parking_lot::Mutex;

use super::WorkerTools;
use super::data_check::on_thread;
use super::steps::StepError;
use crate::engine::files::LateWarning;
use crate::inventory::{self, files::Access};
use crate::sqlite_files::is_database;
use manifest::{Delivered, Deliverer, Manifest, Manifests};
pub(super) use owners::hand_over;
use tree::{Tree, digest, overwrite};

/// In the agent's data directory, for [`Manifests`].
const RECORDS: &str = "seeds";

/// How the names of files end that are no part of a program's data.
const SETTINGS: [&str; 6] = [".cnf", ".conf", ".md", ".toml", ".yaml", ".yml"];

/// Tasks that share a path may start at once.
static WRITER: Mutex<()> = Mutex::new(());

/// How far a task has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its predecessor may still run, and goes on if this fails. Only a new path is written to.
    Create,
    Start,
}

pub(super) async fn apply(
    tools: &WorkerTools,
    orders: &Orders,
    task: &TaskOrder,
    stage: Stage,
) -> Result<(), StepError> {
    let Some(spec) = &task.spec.container_spec else { return Ok(()) };
    let (mut warnings, mut lacks_changes) = (Vec::new(), false);
    for (mount, reference) in spec.seeds() {
        let archive = archive_of(orders, reference)?;
        // New entries are root's until they are handed over.
        let owner = tools.files.host(task, &tools.engine).await?.access.on_host(0, 0);
        let (records, root) = (tools.local_store.beside(RECORDS), PathBuf::from(&mount.source));
        let files = tools.local_store.beside(inventory::files::LIST);
        let (mounted, is_writable) = (Mounted::by(orders), !mount.read_only);
        let (service, id) = (task.service_name.clone(), task.service);
        let work = move || {
            let delivery = Delivery { service: (&service, id), archive: &archive, owner, stage };
            let conflicts = merge(&Manifests(records), &root, &delivery, &mounted)?;
            // Another node would start from the project's content, without what a task has written.
            if is_writable && archive.kind("") == Some(Kind::File) && root.is_file() {
                inventory::files::look(&files, &root.to_string_lossy(), Access::Delivered)?;
            }
            anyhow::Ok(conflicts)
        };
        let merged = on_thread(&VolumeName(mount.source.clone()), work).await?;
        let conflicts = merged.map_err(|error| StepError::Refused(format!("{error:#}")))?;
        let Some(first) = conflicts.first() else { continue };
        let text = format!("{first} ({} in all)", conflicts.len());
        if stage == Stage::Create && has_predecessor(tools, orders, task, reference) {
            return Err(StepError::Refused(format!(
                "{text}; `x-copy: false` on the mount ends the updates"
            )));
        }
        let holds_others = matches!(first, Conflict::Changed(_) | Conflict::InDatabase(_));
        let others =
            if holds_others { "; until then, other files there may be held back too" } else { "" };
        lacks_changes |=
            holds_others || conflicts.iter().any(|it| matches!(it, Conflict::Outdated(_)));
        warnings.push(text + others);
    }
    if stage == Stage::Start && !warnings.is_empty() {
        let warning = LateWarning { text: warnings.join("; "), lacks_changes };
        tools.files.warn(task.id, &warning).map_err(StepError::refused)?;
    }
    Ok(())
}

fn archive_of(orders: &Orders, seed: &SecretReference) -> Result<Archive, StepError> {
    let secret = seed.secret().and_then(|id| orders.secrets.get(&id));
    let missing = || StepError::Unknown(format!("{} has not arrived", seed.secret_name));
    let bytes = BASE64.decode(secret.ok_or_else(missing)?.data.as_bytes()).unwrap_or_default();
    Archive::decode(&bytes).map_err(StepError::refused)
}

/// Whether a task with other files serves here, and goes on if this one is refused.
fn has_predecessor(
    tools: &WorkerTools,
    orders: &Orders,
    task: &TaskOrder,
    seed: &SecretReference,
) -> bool {
    let records = tools.local_store.tasks();
    orders.tasks.values().any(|it| {
        (it.service, it.slot, it.desired) == (task.service, task.slot, Desired::Running)
            && it.spec.container_spec.as_ref().is_some_and(|it| !it.secrets.contains(seed))
            && records.get(&it.id).is_some_and(|it| it.state == TaskState::Running)
    })
}

/// The paths that the node's tasks mount.
struct Mounted {
    all: Vec<PathBuf>,
    databases: Vec<PathBuf>,
}

impl Mounted {
    fn by(orders: &Orders) -> Mounted {
        let (specs, path) =
            (|| orders.tasks.values().map(|it| &it.spec), |it: &Mount| PathBuf::from(&it.source));
        Mounted {
            all: specs().flat_map(|it| it.mounts()).map(path).collect(),
            databases: specs().flat_map(|it| exclusive_mounts(it)).map(path).collect(),
        }
    }
}

/// Why an entry of the project is not delivered.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Conflict {
    #[error(
        "{0} is not updated, because it has changed both in the project and on this node; copy the \
         node's version into the project (swarmctl cp), or delete it there while no task runs"
    )]
    Changed(PathBuf),
    #[error(
        "{0} is not copied to a database's files, because it may be the data of a local run; \
         remove it from the project, and if it is meant, write it on the node while no task runs"
    )]
    InDatabase(PathBuf),
    #[error("{0} is not as in the project, and stays as this node has it")]
    Found(PathBuf),
    #[error(
        "{0} is not updated, because the project has a version from before the service changed it; \
         update your checkout, or if you mean that version, change it in any way, as by a line break"
    )]
    Outdated(PathBuf),
    #[error(
        "{0} is empty in the project, and stays as this node has it; a line break would replace it"
    )]
    Placeholder(PathBuf),
}

/// What one task brings to a path.
struct Delivery<'a> {
    service: (&'a str, ServiceId),
    archive: &'a Archive,
    owner: (u32, u32),
    stage: Stage,
}

/// Delivers the changes, and returns the conflicts. Beside one, only configuration files change.
/// May be repeated after an interruption, which can leave a shared file as a conflict.
fn merge(
    manifests: &Manifests,
    root: &Path,
    &Delivery { service: (service, id), archive, owner, stage }: &Delivery<'_>,
    mounted: &Mounted,
) -> anyhow::Result<Vec<Conflict>> {
    let _guard = WRITER.lock();
    let entries = || archive.entries().filter(|(name, _)| !name.contains(MANIFEST_PREFIX));
    let after = |old: &Manifest| {
        let files =
            entries().map(|(name, it)| (name.into(), Delivered::after(old.files.get(name), it)));
        Manifest { files: files.collect(), services: old.services.clone() }
    };
    let path = |name: &str| root.join(name).components().as_path().to_owned();
    let shown = |name: &str| path(name).display().to_string();

    // An empty directory was made in place of a file that the project lacked.
    if archive.kind("") == Some(Kind::File) {
        let _ = fs::remove_dir(root);
    }
    // A parent may get a seed of its own later.
    for missing in root.ancestors().take_while(|it| matches!(it.try_exists(), Ok(false))) {
        manifests.save_outside(missing, &Manifest::default())?;
    }
    let tree = Tree::at(root).with_context(|| format!("cannot create {}", root.display()))?;
    let save = |new: &Manifest| match archive.kind("") {
        Some(Kind::Directory) => manifests.save_inside(&tree, root, new, owner),
        _ => manifests.save_outside(root, new),
    };
    let is_setting = |name: &str| {
        mounted.all.contains(&path(name)) || SETTINGS.iter().any(|it| name.ends_with(it))
    };
    let mut kept = Vec::new();
    let known = match tree.manifest(&manifest::name_in(root)).or_else(|| manifests.outside(root)) {
        Some(known) => known,
        None if matches!(inventory::has_content(root), Ok(false)) => {
            manifests.save_outside(root, &Manifest::default())?;
            Manifest::default()
        }
        None if let Some(part) = manifest::parts_of_parents(root).next() => part,
        None if let Some(former) = manifest::of_former_path(&tree, root) => former,
        None if stage == Stage::Create => return Ok(Vec::new()),
        // It was not filled from here, so any file may be a task's.
        None => {
            let mut found = after(&Manifest::default());
            found.files.values_mut().for_each(Delivered::adopt);
            let on_node = |name: &str| tree.digest(name).ok().flatten();
            let differs = |name: &str, it: &Delivered| on_node(name).as_ref() != Some(&it.digest);
            let is_other =
                found.files.iter().any(|(name, it)| on_node(name).is_some() && differs(name, it));
            // What is only missing, as after the restore of a dump, counts as added.
            found.files.retain(|name, _| on_node(name).is_some() || is_other && !is_setting(name));
            let differing = found.files.iter().filter(|(name, it)| differs(name, it));
            kept.extend(differing.map(|it| Conflict::Found(path(it.0))));
            found
        }
    };
    let mut next = after(&known);
    let version = next.version();
    let before = known.services.get(service);
    // A restart changes no file: another service may have brought newer ones since.
    if before.is_some_and(|it| it.version.as_ref() == Some(&version)) {
        next.files.clone_from(&known.files);
    }
    // Only of the same service do the managers know which files it has delivered.
    let may_delete = before.is_some_and(|it| it.id == id);
    let (old, new) = (&known.files, &mut next.files);
    let (mut changed, mut conflicts, mut held) = (Vec::new(), Vec::new(), Vec::new());
    let has_own_files = |name: &str| {
        let below = walkdir::WalkDir::new(path(name)).follow_root_links(false).min_depth(1);
        below.into_iter().flatten().any(|it| {
            let name = it.path().strip_prefix(root).unwrap_or(it.path()).to_string_lossy();
            old.get(&*name).is_none_or(|it| {
                it.was_found || tree.digest(&name).ok().flatten().as_ref() != Some(&it.digest)
            })
        })
    };
    let is_database_file =
        |name: &str| mounted.databases.iter().any(|it| path(name).starts_with(it));
    let around = Vec::from_iter(manifest::parts_of_parents(root));
    let differing = Vec::from_iter(entries().filter(|(name, _)| old.get(*name) != new.get(*name)));
    for (name, entry) in differing {
        let found = tree.digest(name).with_context(|| format!("cannot read {}", shown(name)))?;
        // It may have been delivered as a single file, or with a directory inside or around this one.
        let single = manifests.outside(&path(name)).and_then(|mut it| it.files.remove(""));
        let mut others = Vec::from_iter(single);
        others.extend(manifest::of_inner(&tree, root, name).filter(|_| found.is_some()));
        let was = old.get(name).or(others.first()).map(|it| &it.digest);
        let Some(wanted) = new.get_mut(name) else { continue };
        let mut all = others.iter().chain(around.iter().filter_map(|it| it.files.get(name)));
        let is_delivered = all.any(|it| found.as_ref() == Some(&it.digest) && !it.is_adopted());
        let is_written = found.is_some() && found.as_ref() != was && !is_delivered;
        let is_of_database =
            is_database_file(name) && !is_setting(name) || tree.is_part_of_sqlite(name);
        // Taking the node's database into the project does not make the next local run its successor.
        let is_used_sqlite = (is_written || old.get(name).is_some_and(|it| it.was_found))
            && found.as_ref() != Some(&wanted.digest)
            && is_database(&path(name));
        if held.iter().any(|above| Path::new(name).starts_with(above)) {
            // Its directory has been named.
        } else if is_delivered && found.as_ref() != was && found.as_ref() == Some(&wanted.digest) {
            // Another mount has brought it.
            continue;
        } else if is_written && [found.as_ref(), was].contains(&Some(&wanted.digest)) {
            // The project has no news about its content.
            wanted.adopt();
            continue;
        } else if found.is_some() && wanted.is_outdated() {
            // A rollback or an older checkout must neither undo the task's change nor stop it.
            kept.push(Conflict::Outdated(path(name)));
        } else if entry.kind == Kind::File
            && entry.content.is_empty()
            && found.as_ref().is_some_and(|it| *it != wanted.digest)
        {
            // Many guides say `touch acme.json`, which each checkout then has.
            kept.push(Conflict::Placeholder(path(name)));
        } else if is_used_sqlite {
            conflicts.push(Conflict::InDatabase(path(name)));
        } else if is_written || entry.kind != Kind::Directory && has_own_files(name) {
            conflicts.push(Conflict::Changed(path(name)));
        } else if is_of_database && !old.is_empty() {
            conflicts.push(Conflict::InDatabase(path(name)));
        } else {
            changed.push((name, entry));
            continue;
        }
        held.push(name);
    }
    // Beside a conflict, other files may be the rest of the data of a local run, such as the key to
    // its database. Deleted ones may have been renamed to them.
    if !conflicts.is_empty() {
        held.extend(changed.extract_if(.., |it| !is_setting(it.0)).map(|it| it.0));
        held.extend(old.keys().filter(|it| !new.contains_key(*it)).map(String::as_str));
    }
    if stage == Stage::Create && !(old.is_empty() && conflicts.is_empty()) {
        return Ok(conflicts);
    }
    // So that every task names them, until they are resolved.
    for name in held {
        new.remove(name);
        new.extend(old.get(name).map(|it| (name.to_owned(), it.clone())));
    }
    let directory = digest(Kind::Directory, &[]);
    let is_own = |name: &str, it: &Delivered| {
        may_delete
            && !is_database_file(name)
            && !it.was_found
            && !mounted.all.contains(&path(name))
            && !tree.is_part_of_sqlite(name)
    };
    for (name, Delivered { digest: was, .. }) in old.iter().rev().filter(|it| is_own(it.0, it.1)) {
        // A rename replaces neither a directory nor by one.
        let is_in_the_way =
            new.get(name).is_none_or(|it| (it.digest == directory) != (*was == directory));
        if is_in_the_way && tree.digest(name).is_ok_and(|it| it.as_ref() == Some(was)) {
            tree.remove(name).with_context(|| format!("cannot remove {}", shown(name)))?;
        }
    }
    for (name, entry) in changed {
        let is_shared = mounted.all.iter().filter(|it| path(name).starts_with(it)).count() > 1;
        // A task may have changed the mode.
        let is_same_mode = old.get(name).is_some_and(|it| it.mode == entry.mode);
        let mode = tree.file_mode(name).filter(|_| is_same_mode).unwrap_or(entry.mode);
        let entry = &Entry { mode, kind: entry.kind, content: entry.content.clone() };
        let written = match (is_shared || mounted.all.contains(&path(name)))
            .then(|| tree.writable(name))
            .flatten()
        {
            Some(file) if entry.kind == Kind::File => overwrite(file, entry),
            _ => tree.write(name, entry, owner),
        };
        written.with_context(|| format!("cannot write {}", shown(name)))?;
    }
    let version = conflicts.is_empty().then_some(version);
    next.services.insert(service.to_owned(), Deliverer { id, version });
    if next != known {
        save(&next)?;
    }
    conflicts.extend(kept);
    Ok(conflicts)
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Write as _;
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};

    use super::*;

    struct Host(tempfile::TempDir);

    impl Host {
        fn new() -> Self {
            Self(tempfile::tempdir().expect("a directory"))
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        fn merge(
            &self,
            root: &str,
            files: &[(&str, &str)],
            stage: Stage,
        ) -> anyhow::Result<Vec<Conflict>> {
            self.merge_as(("web", 1), root, files, stage)
        }

        fn merge_as(
            &self,
            (name, id): (&str, u128),
            root: &str,
            files: &[(&str, &str)],
            stage: Stage,
        ) -> anyhow::Result<Vec<Conflict>> {
            let mut archive = Archive::default();
            for (name, text) in files {
                archive.add_with_parents(name, Kind::File, text.as_bytes().to_vec())?;
            }
            let me = self.0.path().metadata()?;
            merge(
                &Manifests(self.path(RECORDS)),
                &self.path(root),
                &Delivery {
                    service: (name, ServiceId(model::Id(id))),
                    archive: &archive,
                    owner: (me.uid(), me.gid()),
                    stage,
                },
                &Mounted { all: vec![self.path(root)], databases: vec![self.path("db")] },
            )
        }

        fn read(&self, name: &str) -> String {
            fs::read_to_string(self.path(name)).unwrap_or_else(|_| "-".to_owned())
        }
    }

    #[test]
    fn file_with_two_mounts_goes_back_in_any_order_of_their_tasks() -> anyhow::Result<()> {
        for (inner, name) in [("conf/sub/a", ""), ("conf/sub", "a")] {
            for orders in 0..32 {
                let host = Host::new();
                for (round, text) in ["1", "2", "3", "4", "1"].into_iter().enumerate() {
                    let mut mounts = [(("app", 1), "conf", "sub/a"), (("proxy", 2), inner, name)];
                    mounts.rotate_left(orders >> round & 1);
                    for (service, root, name) in mounts {
                        assert_eq!(
                            host.merge_as(service, root, &[(name, text)], Stage::Start)?,
                            []
                        );
                        assert_eq!(host.read("conf/sub/a"), text);
                    }
                }
            }
        }
        Ok(())
    }

    #[test]
    fn empty_file_of_another_checkout_replaces_no_content() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("tls", &[("acme.json", "keys"), ("a", "1")], Stage::Start)?;
        let found = host.merge("tls", &[("acme.json", ""), ("a", "2")], Stage::Start)?;
        assert_eq!(found, [Conflict::Placeholder(host.path("tls/acme.json"))]);
        assert_eq!([host.read("tls/acme.json"), host.read("tls/a")], ["keys", "2"]);
        Ok(())
    }

    #[test]
    fn changes_of_the_project_arrive_and_those_of_the_task_stay() -> anyhow::Result<()> {
        let host = Host::new();
        let first = [("a", "1"), ("b", "1"), ("c", "1"), ("old/d", "1"), ("old/e", "1")];
        host.merge("shop/conf", &first, Stage::Create)?;
        fs::write(host.path("shop/conf/b"), "task")?;
        fs::write(host.path("shop/conf/old/e"), "task")?;
        fs::remove_file(host.path("shop/conf/c"))?;
        let all = || {
            ["a", "b", "c", "old/d", "old/e", "new/f"]
                .map(|it| host.read(&format!("shop/conf/{it}")))
        };

        let second = [("a", "2"), ("b", "1"), ("c", "1"), ("new/f", "2")];
        host.merge("shop/conf", &second, Stage::Create)?;
        assert_eq!(all(), ["1", "task", "-", "1", "task", "-"]);
        host.merge("shop/conf", &second, Stage::Start)?;
        assert_eq!(all(), ["2", "task", "-", "-", "task", "2"]);

        for (stage, setting) in [(Stage::Create, "-"), (Stage::Start, "3"), (Stage::Start, "3")] {
            let found =
                host.merge("shop/conf", &[("a", "3"), ("b", "3"), ("x.conf", "3")], stage)?;
            assert_eq!(found, [Conflict::Changed(host.path("shop/conf/b"))]);
            assert_eq!(all()[..2], ["2", "task"]);
            assert_eq!(host.read("shop/conf/x.conf"), setting);
        }
        host.merge("shop/conf", &[("a", "3"), ("b", "task")], Stage::Start)?;
        assert_eq!(all(), ["3", "task", "-", "-", "task", "-"]);
        Ok(())
    }

    #[test]
    fn single_file_and_then_its_directory_are_filled() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("conf/a", &[("", "1")], Stage::Create)?;
        host.merge("conf", &[("a", "1"), ("b", "1")], Stage::Create)?;
        host.merge("conf/a", &[("", "2")], Stage::Start)?;
        assert_eq!([host.read("conf/a"), host.read("conf/b")], ["2", "1"]);
        Ok(())
    }

    #[test]
    fn file_is_changed_while_its_mount_is_widened() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("app/conf", &[("a", "1"), ("b", "1")], Stage::Start)?;
        fs::write(host.path("app/conf/b"), "task")?;
        let found = host.merge("app", &[("conf/a", "2"), ("conf/b", "1")], Stage::Start)?;
        assert_eq!(found, []);
        assert_eq!([host.read("app/conf/a"), host.read("app/conf/b")], ["2", "task"]);
        Ok(())
    }

    #[test]
    fn changes_reach_a_directory_that_was_moved_to_another_node() -> anyhow::Result<()> {
        let (one, other) = (Host::new(), Host::new());
        one.merge("conf", &[("a", "1"), ("b", "1")], Stage::Create)?;
        fs::write(one.path("conf/b"), "task")?;
        fs::rename(one.path("conf"), other.path("conf"))?;
        other.merge("conf", &[("a", "2"), ("b", "1")], Stage::Start)?;
        assert_eq!([other.read("conf/a"), other.read("conf/b")], ["2", "task"]);
        Ok(())
    }

    #[test]
    fn manifest_cannot_name_a_file_outside_of_its_directory() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("conf", &[("a", "1")], Stage::Create)?;
        fs::write(host.path("outside"), "1")?;
        let manifest = format!("conf/{}", manifest::name_in(&host.path("conf")));
        let forged = host.read(&manifest).replace("\"a\"", "\"../outside\"");
        fs::write(host.path(&manifest), forged)?;
        host.merge("conf", &[("a", "1")], Stage::Start)?;
        assert_eq!(host.read("outside"), "1");
        Ok(())
    }

    #[test]
    fn directory_that_was_filled_by_hand_is_left_as_it_is() -> anyhow::Result<()> {
        let host = Host::new();
        fs::create_dir(host.path("conf"))?;
        fs::write(host.path("conf/a"), "task")?;
        let found = host.merge("conf", &[("a", "1"), ("b", "1")], Stage::Start)?;
        assert_eq!(found, ["conf/a", "conf/b"].map(|it| Conflict::Found(host.path(it))));
        assert_eq!([host.read("conf/a"), host.read("conf/b")], ["task", "-"]);
        Ok(())
    }

    #[test]
    fn link_that_a_task_has_made_is_not_followed() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("conf", &[("sub/a", "1")], Stage::Create)?;
        fs::rename(host.path("conf/sub"), host.path("outside"))?;
        symlink(host.path("outside"), host.path("conf/sub"))?;
        assert!(host.merge("conf", &[("sub/a", "2"), ("sub/b", "2")], Stage::Start).is_err());
        assert_eq!([host.read("outside/a"), host.read("outside/b")], ["1", "-"]);
        Ok(())
    }

    #[test]
    fn write_through_an_earlier_mount_of_a_file_is_kept() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("file", &[("", "long")], Stage::Create)?;
        let mut mount = File::options().append(true).open(host.path("file"))?;
        host.merge("file", &[("", "2")], Stage::Start)?;
        mount.write_all(b" saved")?;
        assert_eq!(host.read("file"), "2 saved");
        Ok(())
    }

    #[test]
    fn forgotten_file_arrives_and_may_become_part_of_a_directory() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("conf/other", &[("", "1")], Stage::Create)?;
        fs::create_dir(host.path("conf/a"))?;
        host.merge("conf/a", &[("", "1")], Stage::Create)?;
        assert_eq!(host.merge("conf", &[("a", "2")], Stage::Start)?, []);
        assert_eq!(host.read("conf/a"), "2");
        Ok(())
    }

    #[test]
    fn single_sqlite_file_is_not_replaced_below_its_write_ahead_log() -> anyhow::Result<()> {
        let (host, first) = (Host::new(), "SQLite format 3\0\x10\0\x02 first");
        host.merge("single", &[("", first)], Stage::Create)?;
        assert_eq!(host.merge("single", &[("", first)], Stage::Start)?, []);
        assert_ne!(host.merge("single", &[("", "second")], Stage::Start)?, []);
        assert_eq!(host.read("single"), first);
        Ok(())
    }

    #[test]
    fn sqlite_file_that_a_task_has_written_is_never_replaced() -> anyhow::Result<()> {
        let (host, rows) = (Host::new(), |it| format!("SQLite format 3\0\x10\0\x01 {it}"));
        let deliver = |it| host.merge("d", &[("app.db", &rows(it))], Stage::Start);
        host.merge("d", &[("app.db", &rows("first"))], Stage::Create)?;
        assert_eq!(deliver("second")?, []);
        fs::write(host.path("d/app.db"), rows("production"))?;
        let conflict = [Conflict::InDatabase(host.path("d/app.db"))];
        assert_eq!(deliver("local")?, conflict);
        assert_eq!(deliver("production")?, []);
        assert_eq!(deliver("fixture")?, conflict);
        assert_eq!(host.read("d/app.db"), rows("production"));
        Ok(())
    }

    #[test]
    fn sqlite_files_of_two_histories_are_not_mixed() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("d", &[("app.db", "1")], Stage::Create)?;
        let found = host.merge(
            "d",
            &[("app.db", "1"), ("app.db-wal", "local"), ("log", "local")],
            Stage::Start,
        )?;
        assert_eq!(found, [Conflict::InDatabase(host.path("d/app.db-wal"))]);
        assert_eq!([host.read("d/app.db-wal"), host.read("d/log")], ["-", "-"]);
        fs::write(host.path("d/app.db-wal"), "task")?;
        for files in [[("app.db", "2")], [("other", "1")]] {
            host.merge("d", &files, Stage::Start)?;
            assert_eq!(host.read("d/app.db"), "1");
        }
        Ok(())
    }

    #[test]
    fn only_what_was_delivered_there_is_deleted() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("defaults", &[("base", "1")], Stage::Create)?;
        host.merge("d", &[("a", "1")], Stage::Create)?;
        for entry in fs::read_dir(host.path("defaults"))?.flatten() {
            fs::copy(entry.path(), host.path("d").join(entry.file_name()))?;
        }
        fs::write(host.path("d/upload"), "task")?;
        host.merge("d", &[("a", "1"), ("upload", "task")], Stage::Start)?;
        assert_eq!(host.merge("d/a", &[("", "2")], Stage::Start)?, []);
        assert_eq!(host.merge("d", &[("a", "2")], Stage::Start)?, []);
        assert_eq!(["d/a", "d/base", "d/upload"].map(|it| host.read(it)), ["2", "1", "task"]);
        Ok(())
    }

    #[test]
    fn rollback_does_not_undo_a_tasks_change_that_the_project_has_taken_over() -> anyhow::Result<()>
    {
        let host = Host::new();
        host.merge("d", &[("f", "1")], Stage::Create)?;
        fs::write(host.path("d/f"), "task")?;
        host.merge("d", &[("f", "task")], Stage::Start)?;
        assert_eq!(host.merge("d", &[("f", "1")], Stage::Create)?, []);
        assert_eq!(
            host.merge("d", &[("f", "1")], Stage::Start)?,
            [Conflict::Outdated(host.path("d/f"))]
        );
        assert_eq!(host.read("d/f"), "task");
        Ok(())
    }

    #[test]
    fn directory_with_a_tasks_file_is_not_replaced_and_nothing_is_renamed_meanwhile()
    -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("d", &[("s/f", "1"), ("old", "1")], Stage::Create)?;
        fs::write(host.path("d/s/own"), "task")?;
        let found = host.merge("d", &[("s", "file"), ("new", "1")], Stage::Start)?;
        assert_eq!(found, [Conflict::Changed(host.path("d/s"))]);
        assert_eq!(["d/s/f", "d/old", "d/new"].map(|it| host.read(it)), ["1", "1", "-"]);
        Ok(())
    }

    #[test]
    fn local_data_does_not_reach_a_database() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("db", &[("db.conf", "1"), ("index", "1")], Stage::Create)?;
        let found = host.merge(
            "db",
            &[("db.conf", "2"), ("index", "local"), ("wal/1", "local")],
            Stage::Start,
        )?;
        assert_eq!(found, ["db/index", "db/wal"].map(|it| Conflict::InDatabase(host.path(it))));
        assert_eq!(host.merge("db", &[("db.conf", "2")], Stage::Start)?, []);
        assert_eq!(["db/db.conf", "db/index", "db/wal/1"].map(|it| host.read(it)), ["2", "1", "-"]);
        Ok(())
    }

    #[test]
    fn service_with_older_files_does_not_bring_them_back_after_a_move() -> anyhow::Result<()> {
        // Only root can set the attribute of a single file.
        let is_root = rustix::process::geteuid().is_root();
        for (name, file) in
            [("a", "conf/a"), ("", "conf")].into_iter().take(1 + usize::from(is_root))
        {
            let (one, other) = (Host::new(), Host::new());
            one.merge_as(("cron", 2), "conf", &[(name, "1")], Stage::Start)?;
            one.merge("conf", &[(name, "2")], Stage::Start)?;
            fs::rename(one.path("conf"), other.path("conf"))?;
            assert_eq!(other.merge("conf", &[(name, "2")], Stage::Start)?, []);
            assert_eq!(other.merge_as(("cron", 2), "conf", &[(name, "1")], Stage::Start)?, []);
            assert_eq!(other.read(file), "2");
            other.merge("conf", &[(name, "1")], Stage::Start)?;
            assert_eq!(other.read(file), "1", "a rollback");
        }
        Ok(())
    }

    #[test]
    fn rollback_goes_back_to_a_tasks_change_and_no_further() -> anyhow::Result<()> {
        let host = Host::new();
        let deliver =
            |text| host.merge("d", &[("f", text)], Stage::Start).map(|_| host.read("d/f"));
        deliver("1")?;
        deliver("2")?;
        fs::write(host.path("d/f"), "task")?;
        for (text, expected) in [
            ("task", "task"),
            ("3", "3"),
            ("task", "task"),
            ("1", "task"),
            ("task", "task"),
            ("3", "3"),
        ] {
            assert_eq!(deliver(text)?, expected, "{text}");
        }
        Ok(())
    }

    #[test]
    fn update_keeps_the_mode_that_a_task_has_set() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("d", &[("key", "1")], Stage::Create)?;
        fs::set_permissions(host.path("d/key"), fs::Permissions::from_mode(0o600))?;
        host.merge("d", &[("key", "2")], Stage::Start)?;
        assert_eq!(
            (&*host.read("d/key"), host.path("d/key").metadata()?.mode() & 0o777),
            ("2", 0o600)
        );
        Ok(())
    }

    #[test]
    fn service_that_was_removed_meanwhile_deletes_nothing() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("d", &[("conf", "1"), ("users.db", "1")], Stage::Create)?;
        for conf in ["1", "2"] {
            host.merge_as(("web", 2), "d", &[("conf", conf)], Stage::Start)?;
            assert_eq!([host.read("d/conf"), host.read("d/users.db")], [conf, "1"]);
        }
        Ok(())
    }

    #[test]
    fn directory_that_was_restored_from_a_dump_gets_the_projects_files() -> anyhow::Result<()> {
        let host = Host::new();
        fs::create_dir(host.path("d"))?;
        fs::write(host.path("d/app.db"), "restored")?;
        assert_eq!(host.merge("d", &[("conf", "1")], Stage::Start)?, []);
        assert_eq!([host.read("d/app.db"), host.read("d/conf")], ["restored", "1"]);

        fs::create_dir(host.path("db"))?;
        fs::write(host.path("db/dump.rdb"), "restored")?;
        let found =
            host.merge("db", &[("dump.rdb", "local"), ("redis.conf", "1")], Stage::Start)?;
        assert_eq!(found, [Conflict::Found(host.path("db/dump.rdb"))]);
        assert_eq!([host.read("db/dump.rdb"), host.read("db/redis.conf")], ["restored", "1"]);
        Ok(())
    }

    #[test]
    fn manifest_alone_is_no_content() -> anyhow::Result<()> {
        let host = Host::new();
        host.merge("db", &[("README.md", "1")], Stage::Create)?;
        fs::remove_file(host.path("db/README.md"))?;
        assert!(!inventory::has_content(&host.path("db"))?);
        Ok(())
    }
}
