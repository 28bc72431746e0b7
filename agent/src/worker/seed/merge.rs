//! Merges the project's files into a path that tasks write to.
//!
//! As for a package's configuration files, a manifest records what was last delivered. A file is
//! replaced only while it still is that; one that has changed on both sides stays as it is.

#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use model::ServiceId;
use model::archive::{Archive, Entry, Kind};
use model::exclusive::exclusive_mounts;
use model::spec::Mount;
use model::storage::MANIFEST_PREFIX;
use model::wire::orders::Orders;

use super::manifest::{self, Delivered, Deliverer, Manifest, Manifests};
use super::tree::{Tree, digest, overwrite};
use super::{Stage, WRITER};
use crate::inventory;
use crate::sqlite_files::is_database;

/// How the names of files end that are no part of a program's data.
const SETTINGS: [&str; 6] = [".cnf", ".conf", ".md", ".toml", ".yaml", ".yml"];

/// The paths that the node's tasks mount.
pub(super) struct Mounted {
    all: Vec<PathBuf>,
    databases: Vec<PathBuf>,
}

impl Mounted {
    pub(super) fn by(orders: &Orders) -> Mounted {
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
pub(super) enum Conflict {
    #[error(
        "{0} is not updated, because it has changed both in the project and on this node; copy the \
         node's version into the project (swarmctl cp), or delete it there while no task runs"
    )]
    Changed(PathBuf),
    #[error(
        "{0} is not copied to a database's files, because it may be the data of a local run; \
         remove it from the project, and if you need it there, write it on the node while no task runs"
    )]
    InDatabase(PathBuf),
    #[error(
        "{0} is not as in the project, and stays as this node has it; if it is data, remove it from the project"
    )]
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
pub(super) struct Delivery<'a> {
    /// A one-off command delivers under the name of its service, whose id it does not know.
    pub(super) service: (&'a str, Option<ServiceId>),
    pub(super) archive: &'a Archive,
    pub(super) owner: (u32, u32),
    pub(super) stage: Stage,
}

/// Delivers the changes, and returns the conflicts. Beside one, only configuration files change.
/// May be repeated after an interruption, which can leave a shared file as a conflict.
pub(super) fn merge(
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
    let may_delete = before.is_some_and(|it| Some(it.id) == id);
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
    let id = id.or(before.map(|it| it.id)).unwrap_or(ServiceId(model::Id(0)));
    next.services.insert(service.to_owned(), Deliverer { id, version });
    if next != known {
        save(&next)?;
    }
    conflicts.extend(kept);
    Ok(conflicts)
}
