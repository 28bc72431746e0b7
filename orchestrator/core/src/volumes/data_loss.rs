//! Refuses a new spec with which a service would start on empty or other data.
//!
//! Updates, deploys and the rollbacks that users ask for come here. Automatic rollbacks and
//! aborted trials do not: they return to what was serving.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use model::exclusive::{
    RedisFile, database_directories, exclusive_mounts, has_save_points, innermost_mount,
    redis_file, runs_only_tools,
};
use model::object::{Node, Service, Slot, Template, Volume, VolumeContent};
use model::spec::{ACCEPT_DATA_LOSS_LABEL, Labels, Mount, ServiceSpec, TaskSpec};
use model::storage::{VolumeName, data_path};
use model::{Desired, NodeId, TaskState};

use crate::english::few;
use crate::node_filter::TaskRequirements;
use crate::released::level3;
use crate::specs::creates_source;
use crate::volumes::operations::hostname;
use crate::volumes::{self, Policy, former, global, is_accepted, location, mounts};
use crate::{State, placeholders};

/// Unrelated programs keep their data there.
const COMMON_PATHS: [&str; 2] = ["/config", "/data"];
/// Words in the images, commands and paths of databases that can take each other's place.
const DATABASE_KINDS: [&[&str]; 4] = [
    &["postg", "pgdata", "pgsql", "pgvector", "timescale"],
    &["mysql", "mariadb"],
    &["mongo", "/data/db"],
    &["redis", "valkey", "keydb"],
];

/// Whether the second place stands in for the first, although it has another name.
pub(crate) type Follows<'a> = &'a dyn Fn(&Path, &Path) -> bool;

/// The data of one mount that a service would go on without.
pub(crate) struct Loss {
    mount: Mount,
    /// The new spec has it too.
    is_mounted: bool,
    is_database: bool,
    /// Nothing takes its place, and no database is known to need it.
    pub(crate) is_dropped: bool,
    /// The mount stays, but the service would run on other nodes.
    is_excluded: bool,
    /// The volume keeps its name, and would get this `device`.
    device: Option<String>,
    /// The mount stays, but its server would load this file instead of the one that it has written.
    other_file: Option<RedisFile>,
    /// Each with its host.
    copies: BTreeMap<VolumeName, String>,
    /// The source and the path in the container of what the service would use instead.
    instead: (String, PathBuf),
}

/// What `old` has written, and would not find with the spec `new`.
pub(crate) fn find(
    state: &State,
    old: &Service,
    new: &ServiceSpec,
    follows: Follows<'_>,
) -> Vec<Loss> {
    let is_checked = !level3::lets_data_go(state)
        && !Policy::of(&new.labels).is_some_and(Policy::leaves_data)
        && old.task().mounts().any(|it| is_own_data(state, old, it));
    let Some(was) = old.templates.get(&old.template).filter(|_| is_checked) else {
        return Vec::new();
    };
    let mut will_be = Template::of(new, None);
    let is_renamed = new.name != old.spec.name;
    for mount in was.named_mounts().filter(|_| !is_renamed) {
        will_be.name_volume(&new.name, new.mode.global.is_some(), &mount.target);
    }
    if is_running_with(state, old, &will_be.task) {
        return Vec::new();
    }
    // The same text names other data if the service's name or a label in it changes.
    let next = Service { spec: new.clone().into(), ..old.clone() };
    for mount in will_be.task.container_spec.iter_mut().flat_map(|it| &mut it.mounts) {
        let source = with_service(&mount.source, &next);
        if source != with_service(&mount.source, old) {
            mount.source = source;
        }
    }
    let mut losses = Vec::new();
    for mount in was.task.mounts().filter(|it| is_own_data(state, old, it)) {
        let change =
            MountChange { state, old, mount, was, will_be: &will_be.task, is_renamed, follows };
        let is_database = exclusive_mounts(&was.task).any(|it| it == mount);
        let instead = change.displacement(&str::to_owned);
        let is_excluded = instead.is_none();
        // A replica waits for the node that has its data. A global task does not.
        let turns_global = !is_renamed && old.spec.mode.global.is_none();
        if is_excluded && !((is_database || turns_global) && new.mode.global.is_some()) {
            continue;
        }
        let mut copies = change.lost_copies(&|slot, node| {
            if is_excluded {
                leaves_node(state, was, &will_be, node)
            } else {
                change.displacement(&|text| change.expand(text, slot, node)).is_some()
            }
        });
        let instead = instead.unwrap_or_default();
        copies.retain(|name, _| !is_accepted(new, name));
        if !copies.is_empty() {
            let is_mounted = will_be.task.mounts().any(|it| it.source == mount.source);
            let other_file = change.other_file().filter(|_| instead.0 == mount.source);
            let (mut mount, is_dropped) = (mount.clone(), change.is_dropped());
            if !is_mounted {
                mount.source = with_service(&mount.source, old);
            }
            losses.push(Loss {
                mount,
                is_mounted,
                is_database,
                is_dropped,
                is_excluded,
                device: change.new_device(),
                other_file,
                copies,
                instead,
            });
        }
    }
    losses
}

fn is_own_data(state: &State, service: &Service, mount: &Mount) -> bool {
    mount.is_writable_data() || !frozen_copies(state, service, mount).is_empty()
}

/// The copies that were written to until the service made the mount read-only, with their slots.
fn frozen_copies(
    state: &State,
    service: &Service,
    mount: &Mount,
) -> Vec<(Slot, (VolumeName, NodeId))> {
    let template = service.templates.get(&service.template).filter(|_| mount.read_only);
    let Some(mut own) = template.map(|it| Template::clone(it)) else { return Vec::new() };
    own.task.container_spec.iter_mut().for_each(|it| it.mounts = vec![mount.clone()]);
    let mut found = Vec::new();
    for slot in volumes::slots::current(state, service) {
        for (copy, _) in location::own_claims(state, service, &own, slot) {
            if copy.holds_data() && copy.last_written.is_some() && copy.writers().next().is_none() {
                found.push((slot, (copy.name.clone(), copy.node)));
            }
        }
    }
    for node in state.nodes().filter(|_| service.spec.mode.global.is_some()) {
        let slot = Slot::Node(node.id);
        for name in volumes::names(service, &own, slot, Some(node)) {
            let claim = state.volume(&name, node.id).and_then(|it| it.global_claim.as_ref());
            if claim.is_some_and(|it| it.service == service.spec.name) {
                found.push((slot, (name, node.id)));
            }
        }
    }
    found
}

/// Whether it has yet to write to the data that it mounts.
pub(crate) fn has_never_started(state: &State, service: &Service) -> bool {
    let name = &service.spec.name;
    let mut claims =
        state.claiming_slots(name).into_iter().flat_map(|it| state.claims_of(name, it));
    mounts::of_service(service).values().any(|it| it.writes)
        && claims.all(|(_, it)| it.since.is_none())
        && state.tasks_of(service.id).all(|it| !it.has_run())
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

/// Fills in the placeholders that are the same for all of the service's tasks.
fn with_service(text: &str, service: &Service) -> String {
    let value = |word: &str| {
        let own = placeholders::value(word, service, Slot::Replica(1), None);
        own.filter(|_| word.contains(".Service.")).or_else(|| Some(["{{", word, "}}"].concat()))
    };
    mounts::expand(text, value).unwrap_or_else(|| text.to_owned())
}

/// For a service that a deploy goes on without, while it brings `newcomers`. One with the same image,
/// kind of database or distinctive mount point is that service under a new name. Of several, a server
/// counts before a tool, and one that goes on with other existing data counts last.
pub(crate) fn of_replaced(
    (state, after): (&State, &State),
    old: &Service,
    newcomers: &[&ServiceSpec],
    follows: Follows<'_>,
) -> Option<(String, Vec<Loss>)> {
    let paths = |task: &TaskSpec| {
        let data = task.mounts().filter(|it| it.is_writable_data());
        BTreeSet::from_iter(data.filter_map(|it| mounts::directory(&it.target)))
    };
    let is_removed = old.removed.is_some();
    let is_pruned = !is_removed && after.service_named(&old.spec.name).is_none();
    let judged = newcomers.iter().filter_map(|heir| {
        let task = &heir.task_template;
        let shared = &paths(task) & &paths(old.task());
        let is_alike = is_same_program(task, old.task())
            || shared.iter().any(|it| !COMMON_PATHS.contains(&it.0.as_str()));
        let mut losses = is_alike.then(|| find(state, old, heir, follows))?;
        let is_tool = is_tool(heir) && !is_tool(&old.spec);
        losses.retain(|it| {
            // Without other data in that place, it may be a tool or a worker of the same image.
            let is_needed = it.is_excluded
                || it.is_database && is_removed
                || model::anonymous::parse(&it.mount.source).is_some();
            is_pruned || !it.instead.0.is_empty() || is_needed && !is_tool
        });
        let has_other_data = losses.iter().any(|it| {
            state.volumes_named(&VolumeName(it.instead.0.clone())).any(|copy| copy.holds_data())
        });
        let rank = (is_tool, has_other_data, losses.len());
        (!losses.is_empty() || !shared.is_empty()).then(|| (rank, (heir.name.clone(), losses)))
    });
    judged.min_by_key(|it| it.0).map(|it| it.1)
}

/// The same if one deploy drops the service and another brings its heir. That is weaker evidence, so
/// a mount point does not suffice, and data that another server goes on with is not left behind.
pub(crate) fn of_replaced_in_steps(
    (state, after): (&State, &State),
    old: &Service,
    mut heirs: Vec<&ServiceSpec>,
    follows: Follows<'_>,
) -> Option<(String, Vec<Loss>)> {
    heirs.retain(|it| is_same_program(&it.task_template, old.task()));
    let (heir, mut losses) = of_replaced((state, after), old, &heirs, follows)?;
    let is_used = |name: &VolumeName| {
        after.services_mounting(name).iter().any(|(it, writes)| {
            *writes && it.spec.name != old.spec.name && it.spec.name != heir && !is_tool(&it.spec)
        })
    };
    losses.retain(|it| !it.copies.keys().all(is_used));
    Some((heir, losses))
}

/// Whether both have the same image in any version, or are the same kind of database. A built image
/// is named after its service, so two of those are compared by a distinctive mount point.
pub(crate) fn is_same_program(one: &TaskSpec, other: &TaskSpec) -> bool {
    let image = |task: &TaskSpec| {
        task.container_spec.as_ref().map(|it| model::exclusive::image_name(it).to_owned())
    };
    let is_built = |task: &TaskSpec| {
        task.container_spec.as_ref().is_some_and(|it| model::built_image::is_built(&it.image))
    };
    let is_shared = |own: &Mount| {
        !COMMON_PATHS.contains(&own.target.trim_end_matches('/'))
            && other.mounts().any(|it| it.is_writable_data() && it.target == own.target)
    };
    image(one) == image(other)
        || is_built(one) && is_built(other) && one.mounts().any(is_shared)
        || database_kind(one).is_some_and(|it| Some(it) == database_kind(other))
}

fn is_tool(spec: &ServiceSpec) -> bool {
    let task = &spec.task_template;
    spec.mode.replicated_job.is_some()
        || runs_only_tools(task, "") && !model::exclusive::is_declared(task)
}

fn database_kind(task: &TaskSpec) -> Option<usize> {
    let (container, mount) = task.container_spec.as_ref().zip(exclusive_mounts(task).next())?;
    let command = container.command.iter().chain(&container.args).map(String::as_str);
    let mut texts =
        [model::exclusive::image_name(container), mount.target.as_str()].into_iter().chain(command);
    texts.find_map(|text| {
        DATABASE_KINDS.iter().position(|all| all.iter().any(|it| text.contains(*it)))
    })
}

/// Names the data of a removed service that nothing mounts in this state.
pub(crate) fn left_behind(state: &State, service: &str) -> Option<String> {
    let left = state.volumes().filter(|copy| {
        let mut mounted = state.live_services().flat_map(|it| it.task().mounts());
        former::notes(copy).any(|it| it.0 == service)
            && (copy.last_written.is_some() || copy.global_claim.is_some())
            && state.services_mounting(&copy.name).is_empty()
            && !mounted.any(|it| it.source == copy.name.0)
    });
    let left = Vec::from_iter(left.map(|it| format!("{} on {}", it.name, it.hostname)));
    (!left.is_empty()).then(|| {
        format!("the data of {service} stays in {}, which no service will mount", few(&left))
    })
}

/// The lines of a refusal, if with these labels of the node a global database would go on without its
/// oldest data. It may stop, gain a node, or lose one of several that began together.
pub(crate) fn of_node_labels(state: &State, id: NodeId, labels: &Labels) -> Vec<String> {
    let Some(old) = state.node(id).filter(|it| it.spec.labels != *labels) else {
        return Vec::new();
    };
    let mut new = Node::clone(old);
    new.spec.labels.clone_from(labels);
    let problems = state.live_services().filter_map(|service| {
        let mut copies = global::copies(state, service, None);
        copies.retain(|it| {
            !is_accepted(&service.spec, &it.name) && !former::has_never_worked(state, service, it)
        });
        let since = |copy: &Volume| copy.global_claim.as_ref().map(|it| it.since);
        let oldest = copies.iter().min_by_key(|it| since(it))?;
        let requirements = location::requirements_of(state, service)?;
        let is_stopped = volumes::users(state, oldest).is_empty();
        let has_data = |node: NodeId| {
            let copied_at = state.volume(&oldest.name, node).and_then(|it| it.copied_at);
            copies.iter().any(|it| it.node == node && since(it) == since(oldest))
                || is_stopped && copied_at > oldest.last_used
        };
        let lacks_data = |changed: &Node| {
            let all = state.nodes().map(|it| if it.id == id { changed } else { &**it });
            let selected = Vec::from_iter(all.filter(|it| requirements.selects(it)));
            !selected.is_empty() && !selected.iter().any(|it| has_data(it.id))
        };
        let names = BTreeSet::from_iter(copies.iter().map(|it| it.name.0.as_str()));
        let (name, names) = (&service.spec.name, Vec::from_iter(names).join(","));
        let (data, host) = (&oldest.name, &oldest.hostname);
        (lacks_data(&new) && !lacks_data(old)).then(|| {
            format!(
                "{name} would run without the data in {data} on {host}. To keep it, let {host} have \
                 the labels that its constraints ask for. If the other nodes have that data, or {name} \
                 can do without it, first run `swarmctl service update --label-add \
                 {ACCEPT_DATA_LOSS_LABEL}={names} {name}`, and remove that label afterwards. No file is deleted"
            )
        })
    });
    problems.collect()
}

/// The lines of the refusal, for the losses of each service. The harmless way comes first.
pub(crate) fn describe(services: &[(String, Vec<Loss>)]) -> Vec<String> {
    let mut lines = Vec::new();
    for (service, losses) in services.iter().filter(|it| !it.1.is_empty()) {
        lines.extend(losses.iter().map(|loss| loss.describe(service)));
        let names = Vec::from_iter(losses.iter().flat_map(|it| it.copies.keys()).map(|it| &*it.0));
        lines.push(how_to_accept(service, &names));
    }
    lines
}

fn how_to_accept(service: &str, names: &[&str]) -> String {
    format!(
        "If you have copied that data, or {service} can do without it, pass --accept-data-loss \
         (`service create` and other clients: give the service the label {ACCEPT_DATA_LOSS_LABEL}={}). No file is deleted",
        names.join(",")
    )
}

/// Whether it is a directory that came with its files, and they have not changed since.
fn is_as_given(copy: &Volume) -> bool {
    copy.name.is_directory()
        && !copy.is_file
        && copy.writers().all(|it| !it.began_empty)
        && copy
            .generation
            .as_ref()
            .is_none_or(|it| it.timeline.marks == 0 && it.ancestors.is_empty())
}

impl Loss {
    /// Whether the mount stays, and another one hides a part of it.
    fn is_covered(&self) -> bool {
        self.is_mounted
            && self.instead.1.parent().is_some_and(|it| it.starts_with(&self.mount.target))
    }

    fn describe(&self, service: &str) -> String {
        let (target, (source, path)) = (&self.mount.target, &self.instead);
        let copies = self.copies.iter().map(|(name, host)| format!("{name} on {host}"));
        let (data, path) = (few(&Vec::from_iter(copies)), path.display());
        if self.is_excluded {
            return format!(
                "{service} would run without the data in {data}, because its placement excludes that node. To keep it, leave the constraints and that node's labels as they were"
            );
        }
        let name = match Vec::from_iter(self.copies.keys())[..] {
            [only] => &only.0,
            _ => &self.mount.source,
        };
        if let Some(device) = &self.device {
            return format!(
                "{service} has its data in {data}, and an existing volume does not change to the device {device}. To keep the data, give the volume its former device, as an absolute path. To move it, scale {service} to 0, copy the files, and give the volume a new name too"
            );
        }
        if let Some(file) = &self.other_file {
            let way = match file {
                RedisFile::AppendOnly([directory, _]) if directory.is_relative() => format!(
                    "first run `swarmctl exec {service} redis-cli CONFIG SET appendonly yes`, wait until the server has written that, and then go on as follows"
                ),
                _ => "leave its working directory and its options for persistence as they were"
                    .to_owned(),
            };
            let file = file.paths()[0].display();
            return format!(
                "{service} would start without the data in {data}: it would load only {file}. To keep it, {way}"
            );
        }
        if *source != self.mount.source && self.is_covered() {
            return format!(
                "{service} would no longer see what {data} has at {path}, because {source} covers that. To keep it, copy those files into {source} first"
            );
        }
        let change = if *source == self.mount.source || source.is_empty() {
            format!("it would look in {path}, and not find it there")
        } else {
            format!("it would have {source} at {path} instead")
        };
        let way = if self.is_mounted && target.starts_with("/bitnami/") {
            format!("stay with Bitnami's image, or mount the database's files at {path}")
        } else if *source == self.mount.source && self.is_database {
            format!(
                "leave the mount at {target}, the data directory and the image's major version as \
                 they are; a new major version needs the database's own upgrade, or a dump"
            )
        } else if *source == self.mount.source {
            format!("leave the mount at {target}")
        } else if model::anonymous::parse(name).is_some_and(|(owner, _)| owner == service) {
            "leave the mounts and the data directory as they were: that volume is permanent"
                .to_owned()
        } else if self.mount.r#type == "volume" {
            format!(
                "mount that volume at {target}; in a Compose file, declare it with `name: {name}` \
                 and `external: true`"
            )
        } else {
            format!("mount {name} at {target}")
        };
        format!("{service} would start without the data in {data}: {change}. To keep it, {way}")
    }
}

/// Whether a global service goes on without this node. One that fits no node is only stopped.
fn leaves_node(state: &State, was: &Template, will_be: &Template, node: NodeId) -> bool {
    let selected = |template: &Template| {
        let requirements = TaskRequirements::of(state, template);
        Vec::from_iter(state.nodes().filter(|it| requirements.selects(it)).map(|it| it.id))
    };
    let (before, after) = (selected(was), selected(will_be));
    (before.is_empty() || before.contains(&node)) && !after.is_empty() && !after.contains(&node)
}

/// Whether tasks from before an unfinished update still run with these mounts.
fn is_running_with(state: &State, service: &Service, task: &TaskSpec) -> bool {
    state.tasks_of(service.id).any(|it| {
        it.template != service.template
            && (it.desired, it.status.state) == (Desired::Running, TaskState::Running)
            && state.template_of(it).is_some_and(|it| it.task.container_spec == task.container_spec)
    })
}

/// What a new template does to one writable mount.
struct MountChange<'a> {
    state: &'a State,
    old: &'a Service,
    mount: &'a Mount,
    was: &'a Template,
    will_be: &'a TaskSpec,
    /// The new template is of a service with another name, which may be an unrelated one.
    is_renamed: bool,
    follows: Follows<'a>,
}

impl MountChange<'_> {
    /// What the service would use in place of the mount's data, unless that is the same data.
    fn displacement(&self, expand: &dyn Fn(&str) -> String) -> Option<(String, PathBuf)> {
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
        let before = places(&self.was.task, &from, expand);
        // An engine keeps a volume's first device, so the same name does not make another one right.
        let mut after = candidates.iter().filter_map(|it| places(self.will_be, it, expand).pop());
        if after.any(|new| before.iter().any(|old| *old == new || (self.follows)(old, &new))) {
            let ignored = self.other_file().map(|_| (self.mount.source.clone(), from));
            return ignored.or_else(|| self.cover());
        }
        let path = candidates.into_iter().next().unwrap_or(from);
        let same = || self.will_be.mounts().find(|it| it.source == self.mount.source);
        let source = innermost_mount(self.will_be, &path).or_else(same).map(|it| it.source.clone());
        Some((source.unwrap_or_default(), path))
    }

    /// What Redis would load instead of the file that it has written.
    fn other_file(&self) -> Option<RedisFile> {
        database_directories(&self.was.task, self.mount, self.will_be)?;
        let before = self.was.task.container_spec.as_ref()?;
        let old = redis_file(before)?;
        let new = redis_file(self.will_be.container_spec.as_ref()?)?;
        let is_saved =
            new.is_default() && matches!(old, RedisFile::AppendOnly(_)) && has_save_points(before);
        (old != new && !is_saved).then_some(new)
    }

    fn new_device(&self) -> Option<String> {
        let device =
            self.will_be.mounts().find(|it| it.source == self.mount.source)?.host_path()?;
        (self.mount.host_path() != Some(device)).then(|| device.to_owned())
    }

    fn is_dropped(&self) -> bool {
        self.replacement().is_none()
            && self.will_be.mounts().all(|it| it.source != self.mount.source)
            && database_directories(&self.was.task, self.mount, self.will_be).is_none()
    }

    /// Whether the program may look for a mount that is dropped, or moves to another path, while no
    /// tmpfs takes its place. It follows a moved one if something that may tell it so changes too.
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
            && cover.is_none_or(Mount::is_writable_data)
            && (moved.is_none() && !self.is_renamed
                // Its program is no longer known.
                || self.old.removed.is_some()
                || program(&self.was.task) == program(self.will_be))
    }

    /// A new volume or empty directory inside of the mount, which hides what the service has written there.
    fn cover(&self) -> Option<(String, PathBuf)> {
        let new = self.will_be.mounts().find(|it| {
            (it.is_local_volume() || creates_source(it))
                && it.is_writable_data()
                && !Path::new(&it.source).starts_with(&self.mount.source)
                && model::anonymous::parse(&it.source).is_none()
                && mounts::directory(&it.target).is_some()
                && Path::new(&it.target) != Path::new(&self.mount.target)
                && innermost_mount(&self.was.task, Path::new(&it.target)) == Some(self.mount)
        })?;
        Some((new.source.clone(), PathBuf::from(&new.target)))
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
    fn lost_copies(&self, is_lost: &dyn Fn(Slot, NodeId) -> bool) -> BTreeMap<VolumeName, String> {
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

    fn expand(&self, text: &str, slot: Slot, node: NodeId) -> String {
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
        let is_configuration = is_as_given(copy)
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
    let subpath = mount.volume_options.as_ref().map_or("", |it| it.subpath.trim_start_matches('/'));
    let below = Path::new(subpath).join(path.strip_prefix(&mount.target).unwrap_or(path));
    let sources = [Some(mount.source.as_str()), mount.host_path()].into_iter().flatten();
    sources.filter_map(|it| Some(data_path(&expand(it))?.join(&below))).collect()
}
