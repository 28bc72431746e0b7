//! Refuses a new spec with which a service would start on empty or other data.
//!
//! Updates, deploys and rollbacks come here. An aborted trial does not, and an automatic rollback
//! may leave the mounts of the update that it undoes: both return to what was serving.

mod mount_change;
mod renames;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use model::exclusive::{RedisFile, exclusive_mounts};
use model::object::{Node, Service, Slot, Template, Volume};
use model::spec::{ACCEPT_DATA_LOSS_LABEL, Labels, Mount, ServiceSpec, TaskSpec};
use model::storage::VolumeName;
use model::{Desired, NodeId, TaskState};
use mount_change::MountChange;
pub(crate) use renames::{is_same_program, of_replaced, of_replaced_in_steps};

use crate::english::few;
use crate::node_filter::TaskRequirements;
use crate::released::level3;
use crate::volumes::{self, Policy, former, global, is_accepted, location, mounts};
use crate::{State, placeholders};

/// Whether the second place stands in for the first, although it has another name.
pub(crate) type Follows<'a> = &'a dyn Fn(&Path, &Path) -> bool;

/// The data of one mount that a service would go on without.
pub(crate) struct Loss {
    pub(crate) mount: Mount,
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
    /// It is a single SQLite file, which the service would reach in a way that has another journal.
    leaves_journal: bool,
    /// Each with its host.
    copies: BTreeMap<VolumeName, String>,
    /// The source and the path in the container of what the service would use instead.
    instead: (String, PathBuf),
}

/// What `old` has written, and would not find with the spec `new`, whose files are in `after`.
pub(crate) fn find(
    (state, after): (&State, &State),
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
    add_new_tmpfs(&was.task, &mut will_be.task);
    let mut losses = Vec::new();
    for mount in was.task.mounts().filter(|it| is_own_data(state, old, it)) {
        let change = MountChange {
            state,
            after,
            old,
            mount,
            was,
            will_be: &will_be.task,
            is_renamed,
            follows,
        };
        let is_database = exclusive_mounts(&was.task).any(|it| it == mount);
        let instead = change.displacement(&str::to_owned);
        let leaves_journal = change.leaves_journal();
        let is_excluded = instead.is_none() && !leaves_journal;
        // A replica waits for the node that has its data. A global task does not.
        let turns_global = !is_renamed && old.spec.mode.global.is_none();
        if is_excluded && !((is_database || turns_global) && new.mode.global.is_some()) {
            continue;
        }
        let mut copies = change.lost_copies(&|slot, node| {
            if is_excluded {
                leaves_node(state, was, &will_be, node)
            } else {
                leaves_journal
                    || change.displacement(&|text| change.expand(text, slot, node)).is_some()
            }
        });
        let instead = instead.unwrap_or_default();
        copies.retain(|name, _| !is_accepted(new, name));
        if !copies.is_empty() {
            let is_mounted = will_be.task.mounts().any(|it| it.source == mount.source);
            let other_file = change.other_file().filter(|_| instead.0 == mount.source);
            let (mut mount, is_dropped) = (mount.clone(), change.is_dropped() && !leaves_journal);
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
                leaves_journal,
                copies,
                instead,
            });
        }
    }
    losses
}

/// Compose's `tmpfs` key hides files as a mount of that type does.
fn add_new_tmpfs(was: &TaskSpec, will_be: &mut TaskSpec) {
    let targets = |task: &TaskSpec| {
        let engine = task.container_spec.iter().flat_map(|it| &it.engine);
        BTreeSet::from_iter(engine.flat_map(|it| it.tmpfs.keys().map(PathBuf::from)))
    };
    let added = &targets(will_be) - &targets(was);
    let Some(container) = &mut will_be.container_spec else { return };
    container.mounts.extend(added.iter().map(|it| Mount {
        r#type: "tmpfs".to_owned(),
        target: it.display().to_string(),
        ..Mount::default()
    }));
}

/// Names the data that an automatic rollback would leave. A spec that it passes over has not served,
/// but may have taken writes for days. A Redis would load a file that it has stopped writing.
pub(crate) fn of_automatic_rollback(state: &State, service: &Service) -> Option<String> {
    let both = service.outcomes.withdrawn.zip(service.rollout.as_ref());
    let passes_over = both.is_some_and(|((_, until), rollout)| rollout.started_at <= until);
    let mut losses = find((state, state), service, service.previous_spec.as_ref()?, &|_, _| false);
    losses.retain(|it| passes_over || it.other_file.is_some());
    (!losses.is_empty()).then(|| few(&Vec::from_iter(losses.iter().map(Loss::data))))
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

/// Fills in the placeholders that are the same for all of the service's tasks.
fn with_service(text: &str, service: &Service) -> String {
    let value = |word: &str| {
        let own = placeholders::value(word, service, Slot::Replica(1), None);
        own.filter(|_| word.contains(".Service.")).or_else(|| Some(["{{", word, "}}"].concat()))
    };
    mounts::expand(text, value).unwrap_or_else(|| text.to_owned())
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

impl Loss {
    /// Whether the mount stays, and another one hides a part of it.
    fn is_covered(&self) -> bool {
        self.is_mounted
            && self.instead.1.parent().is_some_and(|it| it.starts_with(&self.mount.target))
    }

    fn data(&self) -> String {
        few(&Vec::from_iter(self.copies.iter().map(|(name, host)| format!("{name} on {host}"))))
    }

    fn describe(&self, service: &str) -> String {
        let (target, (source, path)) = (&self.mount.target, &self.instead);
        let (data, path) = (self.data(), path.display());
        if self.is_excluded {
            return format!(
                "{service} would run without the data in {data}, because its placement excludes that node. To keep it, leave the constraints and that node's labels as they were"
            );
        }
        let name = match Vec::from_iter(self.copies.keys())[..] {
            [only] => &only.0,
            _ => &self.mount.source,
        };
        if self.leaves_journal {
            return format!(
                "{service} would find {name} without the commits in its SQLite journal, {target}-wal. To keep them, stop its writes, run `PRAGMA wal_checkpoint(TRUNCATE)` on {target} in its container, and then go on as follows"
            );
        }
        if let Some(device) = &self.device {
            return format!(
                "{service} has its data in {data}, and an existing volume does not change to the device {device}. To keep the data, give the volume its former device, as an absolute path. To move it, scale {service} to 0, copy the files, and give the volume a new name too"
            );
        }
        if let Some(file) = &self.other_file {
            let way = match file {
                RedisFile::AppendOnly([directory, _]) if directory.is_relative() => format!(
                    "first run `swarmctl exec {service} redis-cli CONFIG SET appendonly yes`, wait until the server has written that, and then go on as follows. That overwrites an existing one, so skip it if that is the newer data, as after a recovery"
                ),
                _ if file.is_default() => "leave its options for persistence as they were. The append-only file can be turned off only while the server runs and saves snapshots".to_owned(),
                _ => "leave its working directory and its options for persistence as they were"
                    .to_owned(),
            };
            let file = file.paths()[0].display();
            return format!(
                "{service} would start without the data in {data}: it would load only {file}. To keep it, {way}"
            );
        }
        if self.is_covered() && (*source != self.mount.source || !self.is_database) {
            let cover = if source.is_empty() { "a new mount" } else { source };
            return format!(
                "{service} would no longer see anything that {data} has at {path}, because {cover} covers that; `swarmctl exec {service} ls -l {path}` shows it. To keep it, leave that mount out, or put the files that you need into it first"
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
