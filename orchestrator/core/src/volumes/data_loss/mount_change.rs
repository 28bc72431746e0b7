//! Compares one mount of a service with what a new template has in its place.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use model::exclusive::{
    RedisFile, database_directories, exclusive_mounts, has_save_points, innermost_mount, redis_file,
};
use model::object::{Service, Slot, Template, Volume, VolumeContent};
use model::spec::{Mount, TaskSpec};
use model::storage::{VolumeName, data_path};
use model::{NodeId, TaskState};

use super::{Follows, frozen_copies, has_never_started};
use crate::specs::creates_source;
use crate::volumes::operations::hostname;
use crate::volumes::{self, former, global, mounts, server_config};
use crate::{State, placeholders};

/// What a new template does to one writable mount.
pub(super) struct MountChange<'a> {
    pub state: &'a State,
    /// With the configs and files of the new template.
    pub after: &'a State,
    pub old: &'a Service,
    pub mount: &'a Mount,
    pub was: &'a Template,
    pub will_be: &'a TaskSpec,
    /// The new template is of a service with another name, which may be an unrelated one.
    pub is_renamed: bool,
    pub follows: Follows<'a>,
}

impl MountChange<'_> {
    /// What the service would use in place of the mount's data, unless that is the same data.
    pub(super) fn displacement(
        &self,
        expand: &dyn Fn(&str) -> String,
    ) -> Option<(String, PathBuf)> {
        let (from, candidates) =
            match database_directories(&self.was.task, self.mount, self.will_be) {
                Some(directories) => directories,
                None => {
                    let target = PathBuf::from(&self.mount.target);
                    if self.replacement().is_none() && !self.is_still_needed() {
                        return None;
                    }
                    (target.clone(), vec![target])
                }
            };
        // Under the same name too, nodes that lack the volume would create the other kind.
        let is_remote = |it: &Mount| {
            it.r#type == "volume" && it.source == self.mount.source && !it.is_local_volume()
        };
        if self.mount.is_local_volume()
            && innermost_mount(self.will_be, &from).is_some_and(is_remote)
        {
            return Some(("a volume of a file server or driver".to_owned(), from));
        }
        if candidates.iter().any(|it| self.is_same_place(&from, it, expand)) {
            let ignored = self.other_file().map(|_| (self.mount.source.clone(), from));
            return ignored.or_else(|| self.cover(expand));
        }
        let path = candidates.into_iter().next().unwrap_or(from);
        let same = || self.will_be.mounts().find(|it| it.source == self.mount.source);
        let source = innermost_mount(self.will_be, &path).or_else(same).map(|it| it.source.clone());
        Some((source.unwrap_or_default(), path))
    }

    /// Whether the new container has at `to` what the old one has at `from`.
    fn is_same_place(&self, from: &Path, to: &Path, expand: &dyn Fn(&str) -> String) -> bool {
        let before = places(&self.was.task, from, expand);
        // An engine keeps a volume's first device, so the same name does not make another one right.
        let after = places(self.will_be, to, expand).pop();
        after.is_some_and(|new| before.iter().any(|old| *old == new || (self.follows)(old, &new)))
    }

    /// What Redis would load instead of the file that it has written.
    pub(super) fn other_file(&self) -> Option<RedisFile> {
        database_directories(&self.was.task, self.mount, self.will_be)?;
        // The files of a removed service are no longer known.
        let applied = server_config::applied(self.state, &self.was.task)
            .filter(|_| self.old.removed.is_none())
            .zip(server_config::applied(self.after, self.will_be));
        let (was, will_be) =
            applied.as_ref().map_or((&self.was.task, self.will_be), |it| (&it.0, &it.1));
        let before = was.container_spec.as_ref()?;
        let old = redis_file(before)?;
        let new = redis_file(will_be.container_spec.as_ref()?)?;
        // It saves a snapshot only in a clean stop. Without a task, how it last ended is unknown.
        let mut tasks = self.state.wanted_tasks(self.old.id).peekable();
        let is_saved = new.is_default()
            && matches!(old, RedisFile::AppendOnly(_))
            && has_save_points(before)
            && tasks.peek().is_some()
            && tasks
                .all(|it| it.status.state == TaskState::Running && !self.state.is_out_of_reach(it));
        (old != new && !is_saved).then_some(new)
    }

    pub(super) fn new_device(&self) -> Option<String> {
        let device =
            self.will_be.mounts().find(|it| it.source == self.mount.source)?.host_path()?;
        (self.mount.host_path() != Some(device)).then(|| device.to_owned())
    }

    pub(super) fn is_dropped(&self) -> bool {
        self.replacement().is_none()
            && self.will_be.mounts().all(|it| it.source != self.mount.source)
            && database_directories(&self.was.task, self.mount, self.will_be).is_none()
    }

    /// Whether the program may look for a mount that is dropped, or moves to another path. It follows
    /// a moved one if something that may tell it so changes too.
    fn is_still_needed(&self) -> bool {
        let moved = self.will_be.mounts().find(|it| it.source == self.mount.source);
        let paths =
            || moved.into_iter().chain([self.mount]).map(|it| it.target.trim_end_matches('/'));
        let program = |task: &TaskSpec| {
            let mut it = task.container_spec.clone()?;
            // Others, such as a release's number, may change with every deploy.
            it.env.retain(|line| paths().any(|path| line.contains(path)));
            let image = model::exclusive::image_name(&it).to_owned();
            Some((image, it.command, it.args, it.env, it.configs, it.dir))
        };
        let cover = innermost_mount(self.will_be, Path::new(&self.mount.target));
        mounts::directory(&self.mount.target).is_some()
            && cover.is_none_or(|it| it.is_writable_data() || it.r#type == "tmpfs")
            && (moved.is_none() && !self.is_renamed
                // Its program is no longer known.
                || self.old.removed.is_some()
                || program(&self.was.task) == program(self.will_be))
    }

    /// A new mount inside of this one, which hides what the service has written there.
    fn cover(&self, expand: &dyn Fn(&str) -> String) -> Option<(String, PathBuf)> {
        let new = self.will_be.mounts().find(|it| {
            let target = Path::new(&it.target);
            !self.is_known_content(it)
                && !self.is_same_place(target, target, expand)
                && model::anonymous::parse(&it.source).is_none()
                && mounts::directory(&it.target).is_some()
                && target != Path::new(&self.mount.target)
                && innermost_mount(&self.was.task, target) == Some(self.mount)
        })?;
        Some((new.source.clone(), PathBuf::from(&new.target)))
    }

    /// Whether it is one of the host's own paths, or one that is known to have files.
    fn is_known_content(&self, mount: &Mount) -> bool {
        let is_filled = |it: &Volume| {
            it.content == VolumeContent::Data && (it.is_file || !creates_source(mount))
        };
        matches!(&*mount.r#type, "" | "bind")
            && mounts::directory(&mount.source)
                .is_none_or(|name| self.state.volumes_named(&name).any(|it| is_filled(it)))
    }

    /// Whether it is an SQLite file that stays in reach, but would get another journal. The node carries
    /// one only between the container's own layer and the file's directory.
    pub(super) fn leaves_journal(&self) -> bool {
        let Some(file) = mounts::directory(&self.mount.source) else { return false };
        if !self.state.volumes_named(&file).any(|it| it.is_file && it.has_sqlite) {
            return false;
        }
        let journals = |task: &TaskSpec| {
            BTreeSet::from_iter(task.mounts().filter(|it| it.is_writable_data()).filter_map(|it| {
                let below = Path::new(&file.0).strip_prefix(data_path(it.host_path()?)?).ok()?;
                let path = Path::new(&it.target).join(below);
                let journal = format!("{}-wal", path.components().as_path().display());
                Some(places(task, Path::new(&journal), &str::to_owned).pop())
            }))
        };
        let (old, new) = (journals(&self.was.task), journals(self.will_be));
        let is_carried = old == [None].into() && new.len() == 1;
        !new.is_subset(&old) && !is_carried
    }

    /// The mount that takes its place and keeps data. Logs and temporary files have none.
    fn replacement(&self) -> Option<&Mount> {
        let target = Path::new(&self.mount.target);
        mounts::directory(&self.mount.target)?;
        innermost_mount(self.will_be, target).filter(|new| {
            let is_new = self.was.task.mounts().all(|it| it.target != new.target);
            Mount { read_only: false, ..Mount::clone(new) }.is_writable_data()
                && !new.source.is_empty()
                && (is_new || Path::new(&new.target) == target)
        })
    }

    /// With their hosts. A name with placeholders may be displaced for some slots only.
    pub(super) fn lost_copies(
        &self,
        is_lost: &dyn Fn(Slot, NodeId) -> bool,
    ) -> BTreeMap<VolumeName, String> {
        let (state, old) = (self.state, self.old);
        let mut own = self.was.clone();
        own.task.container_spec.iter_mut().for_each(|it| it.mounts = vec![self.mount.clone()]);
        let slots: BTreeSet<Slot> = match mounts::replicas(old) {
            Some(_) => &volumes::slots::current(state, old) | &[Slot::Replica(0)].into(),
            None => state.tasks_of(old.id).filter(|it| it.has_run()).map(|it| it.slot).collect(),
        };
        let mut written = frozen_copies(state, old, self.mount);
        for slot in slots {
            let mut found = volumes::written_by(state, old, &own, slot);
            if found.is_empty() && has_never_started(state, old) {
                found = inherited_copies(state, old, &own, slot);
            }
            written.extend(found.into_iter().map(|it| (slot, it)));
        }
        for copy in global::copies(state, old, None) {
            let (slot, node) = (Slot::Node(copy.node), state.node(copy.node).map(AsRef::as_ref));
            if volumes::names(old, &own, slot, node).contains(&copy.name) {
                written.push((slot, (copy.name, copy.node)));
            }
        }
        let mut lost = BTreeMap::new();
        for (slot, (name, node)) in written {
            let copy = state.volume(&name, node);
            if is_lost(slot, node) && copy.is_none_or(|it| !self.is_dispensable(it)) {
                let host = copy.map_or_else(|| hostname(state, node), |it| &it.hostname);
                lost.insert(name, host.to_owned());
            }
        }
        lost
    }

    pub(super) fn expand(&self, text: &str, slot: Slot, node: NodeId) -> String {
        let node = self.state.node(node).map(AsRef::as_ref);
        mounts::expand(text, |word| placeholders::value(word, self.old, slot, node))
            .unwrap_or_else(|| text.to_owned())
    }

    fn is_dispensable(&self, copy: &Volume) -> bool {
        let has_never_worked = former::has_never_worked(self.state, self.old, copy);
        // Code and configuration are put in place before their service, in each release's directory.
        let is_prepared = |new: &Mount| new.r#type != "volume" && !creates_source(new);
        let record = self.old.spec.stack().and_then(|it| self.state.stack_data(it));
        let mut recorded = record.iter().flat_map(|it| it.directories.values());
        let is_configuration = copy.is_as_given()
            && !recorded.any(|it| it.path == copy.name.0 && it.since.is_none())
            && self.replacement().is_none_or(is_prepared)
            && !self.old.spec.labels.contains_key(former::REPOSITORY_LABEL)
            && exclusive_mounts(&self.was.task).all(|it| it != self.mount);
        let was_unused = copy.content != VolumeContent::Data && self.is_dropped();
        has_never_worked || was_unused || is_configuration || copy.content == VolumeContent::Shared
    }
}

/// Where a node has a path of the container: below a volume's name, below a directory of the host,
/// or both for a volume that stands for one.
fn places(task: &TaskSpec, path: &Path, expand: &dyn Fn(&str) -> String) -> Vec<PathBuf> {
    let Some(mount) = innermost_mount(task, path) else { return Vec::new() };
    let below = Path::new(mount.subpath()).join(path.strip_prefix(&mount.target).unwrap_or(path));
    let sources = [Some(mount.source.as_str()), mount.host_path()].into_iter().flatten();
    sources.filter_map(|it| Some(data_path(&expand(it))?.join(&below))).collect()
}

/// The copies that the slot would go on with, and that only removed services have written to.
fn inherited_copies(
    state: &State,
    service: &Service,
    template: &Template,
    slot: Slot,
) -> Vec<(VolumeName, NodeId)> {
    let names = volumes::names(service, template, slot, None);
    let left = names.iter().flat_map(|it| state.volumes_named(it)).filter(|copy| {
        copy.holds_data()
            && copy.last_written.is_some()
            && state.services_mounting(&copy.name).iter().all(|it| !it.1 || it.0.id == service.id)
    });
    left.map(|it| (it.name.clone(), it.node)).collect()
}
