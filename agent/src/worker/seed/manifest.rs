//! Records what was delivered to a path, in a place that a move of the path takes along.
//!
//! A directory holds its manifest as a file, and a single file as an extended attribute. The agent's
//! data directory has those of paths that are not filled yet, and a copy of a single file's.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use model::ServiceId;
use model::archive::{Entry, Kind};
use model::storage::MANIFEST_PREFIX;
use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};
use serde::{Deserialize, Serialize};
use transport::disk::{self, Care};

use super::tree::{Tree, digest};

const ATTRIBUTE: &str = "trusted.swarmctl.files";
/// Begins a directory's manifest, because programs such as Prometheus read every file of a directory.
const COMMENT: &[u8] = b"# ";
/// As many as a stack has revisions.
const MAX_VERSIONS: usize = 20;
/// Keeps a single file's manifest within one extended attribute.
const SHORT_DIGEST: usize = 16;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// By name.
    #[serde(flatten)]
    pub(super) files: BTreeMap<String, Delivered>,
    /// By their names. No file has this one.
    #[serde(rename = "/services", default)]
    pub(super) services: BTreeMap<String, Deliverer>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Deliverer {
    pub(super) id: ServiceId,
    /// What it has last delivered, unless that had a conflict.
    pub(super) version: Option<String>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Delivered {
    pub(super) digest: String,
    pub(super) mode: u16,
    /// The node had this content before the project, so a task may have written it.
    pub(super) was_found: bool,
    /// The versions that were delivered since a task's change was last taken into the project.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    earlier: Vec<String>,
    /// Those from before, which lack that change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    outdated: Vec<String>,
}

impl Delivered {
    /// The entry of the project, which follows `old` at its name.
    pub(super) fn after(old: Option<&Delivered>, entry: &Entry) -> Delivered {
        let digest = digest(entry.kind, &entry.content);
        let mut new = Delivered { digest, mode: entry.mode, ..old.cloned().unwrap_or_default() };
        let replaced = old.filter(|it| it.digest != new.digest).map(|it| short(&it.digest));
        append(&mut new.earlier, replaced);
        new
    }

    /// Notes that the project has taken this content from the node.
    pub(super) fn adopt(&mut self) {
        self.was_found = true;
        append(&mut self.outdated, std::mem::take(&mut self.earlier));
        self.outdated.retain(|it| *it != short(&self.digest));
    }

    /// Whether this version is the one that was taken from the node.
    pub(super) fn is_adopted(&self) -> bool {
        self.was_found && self.earlier.is_empty()
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.outdated.contains(&short(&self.digest))
    }
}

fn short(digest: &str) -> String {
    digest.chars().take(SHORT_DIGEST).collect()
}

fn append(versions: &mut Vec<String>, new: impl IntoIterator<Item = String>) {
    for version in new {
        versions.retain(|it| *it != version);
        versions.push(version);
    }
    versions.drain(..versions.len().saturating_sub(MAX_VERSIONS));
}

impl Manifest {
    pub(super) fn parse(text: &[u8]) -> Option<Manifest> {
        serde_json::from_slice(text.strip_prefix(COMMENT).unwrap_or(text)).ok()
    }

    /// Identifies the project's files in any cluster.
    pub(super) fn version(&self) -> String {
        let all =
            self.files.iter().map(|(name, it)| format!("{name}\0{}\0{}\0", it.digest, it.mode));
        short(&digest(Kind::Directory, String::from_iter(all).as_bytes()))
    }
}

/// It depends on the directory, because a task may copy it into another along with the files.
pub(super) fn name_in(root: &Path) -> String {
    format!("{MANIFEST_PREFIX}-{:.8}", digest(Kind::Directory, root.as_os_str().as_bytes()))
}

/// The manifests of a node, given the agent's directory for them.
pub(super) struct Manifests(pub(super) PathBuf);

impl Manifests {
    fn record(&self, path: &Path) -> PathBuf {
        self.0.join(digest(Kind::File, path.as_os_str().as_bytes()))
    }

    /// That of a single file, or of a directory that is not filled yet.
    pub(super) fn outside(&self, path: &Path) -> Option<Manifest> {
        let mut buffer = [0; 4096];
        let own = getxattr(path, ATTRIBUTE, &mut buffer[..]).ok();
        let own = own.and_then(|length| serde_json::from_slice(&buffer[..length]).ok());
        own.or_else(|| serde_json::from_slice(&fs::read(self.record(path)).ok()?).ok())
    }

    pub(super) fn save_outside(&self, path: &Path, manifest: &Manifest) -> anyhow::Result<()> {
        crate::disk::make_dir(&self.0)
            .and_then(|()| disk::write_json(&self.record(path), manifest, Care::Durable))
            .with_context(|| format!("cannot write to {}", self.0.display()))?;
        if path.is_file() {
            // Where it cannot be set, the agent's copy serves until the file is moved.
            let _ = setxattr(path, ATTRIBUTE, &serde_json::to_vec(manifest)?, XattrFlags::empty())
                .or_else(|_| removexattr(path, ATTRIBUTE));
            fs::File::open(path)?.sync_all()?;
        }
        Ok(())
    }

    pub(super) fn save_inside(
        &self,
        tree: &Tree,
        root: &Path,
        manifest: &Manifest,
        owner: (u32, u32),
    ) -> anyhow::Result<()> {
        let content = [COMMENT, &serde_json::to_vec(manifest)?, b"\n"].concat();
        let entry = Entry { kind: Kind::File, mode: 0o644, content };
        tree.write(&name_in(root), &entry, owner)
            .and_then(|()| crate::disk::if_found(fs::remove_file(self.record(root))).map(drop))
            .with_context(|| format!("cannot write to {}", root.display()))
    }
}

/// What was delivered before the project was moved. A task may have copied it here instead, so none
/// of that is deleted.
pub(super) fn of_former_path(tree: &Tree, root: &Path) -> Option<Manifest> {
    let entries = fs::read_dir(root).ok()?.flatten();
    let manifests =
        entries.filter(|it| it.file_name().as_bytes().starts_with(MANIFEST_PREFIX.as_bytes()));
    let newest = manifests.max_by_key(|it| it.metadata().and_then(|it| it.modified()).ok())?;
    let mut manifest = tree.manifest(newest.file_name().to_str()?)?;
    manifest.files.values_mut().for_each(|it| it.was_found = true);
    Some(manifest)
}

/// What was delivered at this path along with each directory above it, the nearest first.
pub(super) fn parts_of_parents(root: &Path) -> impl Iterator<Item = Manifest> {
    root.ancestors().skip(1).filter_map(move |parent| {
        let all = Tree::at(parent).ok()?.manifest(&name_in(parent))?.files.into_iter();
        let part = all.filter_map(|(name, it)| {
            Some((parent.join(name).strip_prefix(root).ok()?.to_str()?.to_owned(), it))
        });
        let files = BTreeMap::from_iter(part);
        (!files.is_empty()).then(|| Manifest { files, ..Manifest::default() })
    })
}

/// What was delivered at `name` along with each directory between the root and it.
pub(super) fn of_inner(tree: &Tree, root: &Path, name: &str) -> impl Iterator<Item = Delivered> {
    let between = Path::new(name).ancestors().skip(1).filter(|it| !it.as_os_str().is_empty());
    between.filter_map(move |inner| {
        let mut all = tree.manifest(inner.join(name_in(&root.join(inner))).to_str()?)?;
        all.files.remove(Path::new(name).strip_prefix(inner).ok()?.to_str()?)
    })
}
