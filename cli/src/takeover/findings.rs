//! What stands in the way of a run, and what the user has to accept by name. Pure.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{Backup, Node, OperationStatus, Service, Task, VolumeCopy, VolumeNodeState};
use model::spec::{EndpointSpec, Mount, Role, ServiceSpec};
use model::takeover;

use super::journal::{InSwarm, Journal, Member};
use super::snapshot::{Snapshot, container_of, data_nodes, is_started, live};
use super::steps::Direction;
use super::{databases, homes, specs};

/// Its default, in nanoseconds.
const SWARM_RESTART_DELAY: i64 = 5_000_000_000;

#[derive(Debug, Default)]
pub struct Findings {
    /// Each with its way out. They cannot be accepted.
    pub obstacles: Vec<String>,
    /// By the name that accepts them.
    pub losses: BTreeMap<String, String>,
}

impl Findings {
    pub fn lose(&mut self, kind: &str, name: &str, what: impl Into<String>) {
        self.losses.insert(format!("{kind}:{name}"), what.into());
    }

    pub fn is_lost(&self, kind: &str, name: &str) -> bool {
        self.losses.contains_key(&format!("{kind}:{name}"))
    }

    /// Every reason not to begin, in one message.
    pub fn refusal(&self, accepted: &[String]) -> Option<String> {
        let mut lines = self.obstacles.clone();
        let open = self.losses.keys().filter(|it| !accepted.contains(it));
        let open: Vec<&str> = open.map(String::as_str).collect();
        if !open.is_empty() {
            lines.push(format!(
                "resolve what would be lost, or accept it with --accept {}",
                open.join(",")
            ));
        }
        (!lines.is_empty()).then(|| lines.join("\n"))
    }

    /// Nodes that the journal has and the Swarm does not reach.
    pub fn absent_nodes(&mut self, journal: &Journal, swarm: &Snapshot, what: &str) {
        for (_, host) in journal.hosts.iter().filter(|(id, _)| !swarm.is_ready(id)) {
            self.lose("node", &host.name, format!("it is down in the Swarm, or has left. {what}"));
        }
    }

    /// Services and runs that the plan has not seen. They could write beside a service that has moved,
    /// at the latest when the nodes take helpers again.
    pub fn unplanned_tasks(&mut self, journal: &Journal, swarm: &Snapshot) {
        for service in &swarm.services {
            let member = journal.members().find(|it| it.id == service.id);
            let is_unplanned = match member {
                Some(member) => {
                    member.in_swarm == InSwarm::Completed
                        && !journal.paused.is_empty()
                        && (live(&swarm.tasks, &service.id).next().is_some()
                            || service.job_status.as_ref().map(|it| it.job_iteration.index)
                                != member.job_iteration)
                }
                None => service.spec.task_template.mounts().any(Mount::is_writable_data),
            };
            if is_unplanned {
                self.obstacles.push(format!(
                    "service {0} was deployed to the Swarm during the takeover, and would run beside the new cluster; `docker service rm {0}` in the Swarm",
                    service.spec.name
                ));
            }
        }
    }

    /// Replicas that Swarm has restarted on other nodes during or after an earlier run. Either copy
    /// may be the one that counts.
    pub fn moved_in_swarm(&mut self, journal: &Journal, swarm: &Snapshot) {
        for member in journal.members().filter(|it| it.in_swarm == InSwarm::Untouched) {
            for (slot, node) in data_nodes(&swarm.tasks, &member.id) {
                if let Some(former) = member.planned.get(&slot).filter(|it| **it != node) {
                    let (former, now) = (journal.host_name(former), journal.host_name(&node));
                    let what = format!(
                        "Swarm has restarted its replica {slot} on {now}, without its data on {former}. To go on with that data, give it a constraint until it runs there again"
                    );
                    self.lose("volume", member.name(), what);
                }
            }
        }
    }

    /// What the Swarm has got since the plan.
    pub fn left_in_swarm(&mut self, journal: &Journal, swarm: &Snapshot) {
        for (kind, id, name) in swarm.objects() {
            let is_other_network = swarm.network(id).is_some_and(|it| it.driver != "overlay");
            if !journal.known.contains(id) && !is_other_network {
                self.lose(kind, name, "it was created in the Swarm after the takeover began");
            }
        }
        for node in swarm.nodes.iter().filter(|it| !journal.hosts.contains_key(&it.id)) {
            if swarm.is_ready(&node.id) {
                let what = "it is only in the Swarm; run `docker swarm leave` there";
                self.lose("node", &node.description.hostname, what);
            }
        }
    }

    /// Services that ran in the Swarm, and do not now. `moved` are those of the new cluster.
    pub fn not_running(&mut self, journal: &Journal, moved: &[Service]) {
        for name in idle(journal, InSwarm::Stopped, moved) {
            let service = moved.iter().find(|it| it.spec.name == name);
            let is_meant = service.is_some_and(|it| {
                !takeover::is_temporary(&it.spec)
                    && it.service_status.as_ref().is_some_and(|it| it.desired_tasks == 0)
            });
            if !is_meant {
                let what = "it ran in the Swarm, and does not run in the new cluster";
                self.lose("service", name, what);
            }
        }
    }

    /// Replicas that Swarm could not start on the node that has their data.
    pub fn unplaceable(&mut self, journal: &Journal, swarm: &Snapshot, cluster: &Backup) {
        let mut placed = Vec::new();
        for member in journal.returning().chain(journal.completed()) {
            if !swarm.has_service(&member.id) {
                continue;
            }
            let homes = homes::of_data(journal, member, &cluster.volumes);
            let running = homes.values().filter(|_| member.in_swarm != InSwarm::Completed);
            placed.extend(running.map(|node| (member, node.clone())));
            if let Some(node) = homes::crowded(member, &homes) {
                self.obstacles.push(format!(
                    "more replicas of {} have their data on {} than the Swarm puts on one node; spread them with `swarmctl volume move`",
                    member.name(),
                    journal.host_name(node)
                ));
            }
            if let Some((copy, home)) = homes::apart(journal, member, &homes, &cluster.volumes) {
                let (name, host, home) = (&copy.name.0, &copy.hostname, journal.host_name(home));
                let what = format!(
                    "it returns to {home}, but its {name} is on {host}; `swarmctl volume move {name} {home}`"
                );
                self.lose("apart", member.name(), what);
            }
            let slots = homes.iter().map(|(slot, it)| (format!("{}.{slot}", member.name()), &**it));
            let idle =
                homes::of_idle(journal, member, &cluster.volumes).filter(|_| homes.is_empty());
            let idle = idle.map(|(volume, it)| (format!("{} in {volume}", member.name()), it));
            for (whose, node) in slots.chain(idle) {
                if let Some(why) = homes::objection(journal, swarm, member, node) {
                    self.obstacles.push(format!(
                        "the data of {whose} is on {0}, which {why} in the Swarm; change that with `docker node update {0}` there, or take the data to another node with `swarmctl volume move`",
                        journal.host_name(node)
                    ));
                }
            }
        }
        for node in homes::overbooked(swarm, &placed) {
            self.obstacles.push(format!(
                "the replicas whose data is on {} reserve more memory or CPUs in the Swarm than it has; spread them with `swarmctl volume move`",
                journal.host_name(node)
            ));
        }
    }

    /// The cluster carries the journal of a database that is mounted alone from one container to the
    /// next. The Swarm does not.
    pub fn sqlite_files(&mut self, journal: &Journal, cluster: &Backup) {
        for file in cluster.volumes.iter().filter(|it| it.is_file && it.has_sqlite && !it.forgotten)
        {
            let (path, host) = (&file.name.0, &file.hostname);
            let writes = |it: &&Member| file.writers().any(|claim| claim.service == it.name());
            for member in journal.returning().filter(writes) {
                let what = format!(
                    "in the Swarm, {path} lacks any commits that are still in its SQLite journal. To keep them, `swarmctl scale {0}=0`, run `sqlite3 {path} 'PRAGMA wal_checkpoint(TRUNCATE)'` on {host}, and then accept this and update:{0}",
                    member.name()
                );
                self.lose("journal", member.name(), what);
            }
        }
    }

    /// The cluster holds a task back from such a copy. The Swarm would start one on whatever is there.
    pub fn unsound_copies(&mut self, copies: &[VolumeCopy]) {
        for it in copies.iter().filter(|it| it.claimed && (it.vanished || it.in_doubt)) {
            let what = format!(
                "its data on {} has vanished or is in doubt, and the Swarm would start on whatever is there. `swarmctl status` says how to get it back",
                it.node
            );
            self.lose("copy", &it.name, what);
        }
    }

    /// Hosts that are up, but whose containers the new cluster cannot stop.
    pub fn cut_off(&mut self, journal: &Journal, swarm: &Snapshot, nodes: &[Node], tasks: &[Task]) {
        let has_tasks = |node: &Node| {
            tasks.iter().any(|it| it.node_id == node.id && container_of(it).is_some())
        };
        let down = nodes.iter().filter(|it| it.status.state != "ready" && has_tasks(it));
        for node in down.filter(|_| journal.returning().next().is_some()) {
            let host = journal.hosts.iter().find(|it| it.1.node.as_ref() == Some(&node.id));
            self.obstacles.extend(host.filter(|it| swarm.is_ready(it.0)).map(|(_, host)| {
                format!(
                    "{} is down in the new cluster, so its containers would not stop; see `swarmctl doctor` there",
                    host.name
                )
            }));
        }
    }

    /// The place of that data would change after the way back has noted it.
    pub fn moving_data(&mut self, operations: &[OperationStatus]) {
        let active = operations.iter().filter(|it| !it.phase.is_final());
        for it in active.filter(|it| matches!(&*it.kind, "move" | "restore" | "drain")) {
            let (kind, id) = (&it.kind, it.id);
            self.obstacles.push(format!(
                "a {kind} is under way; `swarmctl volume wait {id}`, or `swarmctl volume cancel {id}`"
            ));
        }
    }

    /// Global services with data that the Swarm would run on other nodes than the new cluster does.
    pub fn displaced_global(
        &mut self,
        journal: &Journal,
        swarm: &Snapshot,
        moved: &[Service],
        tasks: &[Task],
    ) {
        for member in journal.members().filter(|it| it.in_swarm == InSwarm::Stopped) {
            let spec = &member.original;
            let is_concerned = spec.mode.global.is_some()
                && spec.task_template.mounts().any(Mount::is_writable_data);
            let service = moved.iter().find(|it| is_concerned && it.spec.name == spec.name);
            let Some(service) = service else { continue };
            let (mut now, mut then) = (Vec::new(), Vec::new());
            for (id, host) in journal.hosts.iter().filter(|(id, _)| swarm.is_ready(id)) {
                let runs =
                    live(tasks, &service.id).any(|it| host.node.as_ref() == Some(&it.node_id));
                now.extend(runs.then_some(&*host.name));
                then.extend(
                    homes::objection(journal, swarm, member, id).is_none().then_some(&*host.name),
                );
            }
            if !now.is_empty() && now != then {
                let then = if then.is_empty() { "no node".to_owned() } else { then.join(", ") };
                let what = format!(
                    "it runs on {}, but would on {then} in the Swarm, and each node has its own data; change that with `docker node update` there",
                    now.join(", ")
                );
                self.lose("volume", member.name(), what);
            }
        }
    }

    /// Services that run in the new cluster, and that the Swarm would not start.
    pub fn unstarted(
        &mut self,
        journal: &Journal,
        swarm: &Snapshot,
        moved: &[Service],
        tasks: &[Task],
    ) {
        for member in journal.returning().chain(journal.completed()) {
            let service = moved.iter().find(|it| it.spec.name == member.name());
            if !service.is_some_and(|it| live(tasks, &it.id).any(is_started)) {
                continue;
            }
            let objects = |id: &String| homes::objection(journal, swarm, member, id).is_some();
            if member.in_swarm == InSwarm::Completed {
                let what = "it runs now, but has ended in the Swarm and stays so; `docker service update --force` starts it there, on any node that its constraints allow";
                self.lose("completion", member.name(), what);
            } else if journal.hosts.keys().all(objects) {
                let what = "it runs now, but no node of the Swarm would take it; change that with `docker node update` there";
                self.lose("service", member.name(), what);
            }
        }
    }

    /// What has been removed or replaced in the new cluster, and would be as before in the Swarm.
    /// `secrets` has the ids that the cluster's secrets have now.
    pub fn revived(
        &mut self,
        journal: &Journal,
        swarm: &Snapshot,
        cluster: &Backup,
        secrets: &BTreeMap<String, String>,
    ) {
        const REPLACED: &str =
            "it was created again in the new cluster, and the Swarm has the old value";
        for (name, id) in secrets {
            if journal.secrets.get(name).is_some_and(|copied| copied != id) {
                self.lose("secret", name, REPLACED);
            }
        }
        for config in &cluster.configs {
            if swarm
                .configs
                .iter()
                .any(|it| it.spec.name == config.name && it.spec.data != config.data)
            {
                self.lose("config", &config.name, REPLACED);
            }
        }
        if journal.progress.direction != Direction::Forward {
            return;
        }
        let open = journal.progress.open_groups();
        let arrived = journal.groups.iter().enumerate().filter(|(it, _)| !open.contains(it));
        for member in arrived.flat_map(|(_, it)| it.members(InSwarm::Stopped)) {
            if member.spec.is_some()
                && swarm.has_service(&member.id)
                && cluster.services.iter().all(|it| it.spec.name != member.name())
            {
                let what = "it was removed from the new cluster, and would run again in the Swarm; `docker service rm` it there";
                self.lose("removal", member.name(), what);
            }
        }
    }

    /// What the new cluster has, and the Swarm has not.
    pub fn left_in_cluster(&mut self, journal: &Journal, swarm: &Snapshot, cluster: &Backup) {
        const ADDED: &str = "only the new cluster has it";
        for spec in cluster.services.iter().map(|it| &it.spec) {
            match journal.members().find(|it| it.name() == spec.name) {
                None => self.lose("service", &spec.name, ADDED),
                Some(member) if !swarm.has_service(&member.id) => {
                    self.lose("service", &spec.name, "it was removed from the Swarm");
                }
                Some(member) if has_changed(journal, member, spec) => {
                    let what = "it returns as it was before the takeover, without the data of volumes that it has got since, of which anonymous ones are deleted. An older image may not read newer data";
                    self.lose("update", &spec.name, what);
                    let former = member.returned(&journal.salt).task_template;
                    if let Some(what) = databases::other_files(&spec.task_template, &former) {
                        self.lose("data", &spec.name, what);
                    }
                }
                Some(_) => {}
            }
        }
        // The Swarm had no task with that volume, so it does not know the name.
        for volume in cluster.volumes.iter().filter(|it| it.is_spare()) {
            let Some((owner, path)) = model::anonymous::parse(&volume.name.0) else { continue };
            let (name, host) = (&volume.name.0, &volume.hostname);
            if journal.returning().chain(journal.completed()).any(|it| it.name() == owner) {
                let what = format!(
                    "its data at {path} stays in the volume {name} on {host}, and the Swarm gives it another one; mount that volume there afterwards"
                );
                self.lose("volume", owner, what);
            }
        }
        let secrets = cluster.secrets.iter().map(|it| ("secret", &it.name));
        let configs = cluster.configs.iter().map(|it| ("config", &it.name));
        let networks = cluster.networks.iter().filter(|it| !it.ingress);
        for (kind, name) in secrets.chain(configs).chain(networks.map(|it| ("network", &it.name))) {
            if !swarm.objects().any(|(old_kind, _, old)| (old_kind, old) == (kind, name)) {
                self.lose(kind, name, ADDED);
            }
        }
        for spec in &cluster.repositories {
            self.lose("repository", &spec.name, "its backups end, and its password is forgotten");
        }
        for node in &cluster.nodes {
            let name = &node.hostname;
            if !node.labels.contains_key(takeover::SWARM_ID_LABEL)
                && journal.hosts.values().all(|it| it.name != *name)
            {
                let demote = if node.role == Role::Manager { "demote, " } else { "" };
                self.obstacles.push(format!("node {name} is not in the Swarm; move its volumes, then {demote}drain and remove it"));
            }
        }
    }
}

/// The services that ran in the Swarm, are `in_swarm` now, and have no running task among `all`.
pub fn idle<'a>(journal: &'a Journal, in_swarm: InSwarm, all: &[Service]) -> Vec<&'a str> {
    let runs = |name: &str| {
        let service = all.iter().find(|it| it.spec.name == name);
        // One that is missing in the Swarm was removed by its user.
        service.map_or(in_swarm == InSwarm::Returned, |it| {
            it.service_status.as_ref().is_some_and(|it| it.running_tasks > 0)
        })
    };
    let members = journal.members().filter(|it| it.in_swarm == in_swarm);
    let ran = members.filter(|it| it.spec.is_some() && it.running > 0);
    ran.map(Member::name).filter(|it| !runs(it)).collect()
}

/// The Swarm cannot tell the copies that moves and restores have left from current data.
pub fn old_copies(copies: &[VolumeCopy]) -> String {
    let is_sound = |it: &VolumeCopy| {
        !(it.forgotten || it.vanished || it.in_doubt) && it.node_state == VolumeNodeState::Ready
    };
    let is_replaced =
        |old: &VolumeCopy| copies.iter().any(|it| it.name == old.name && is_sound(it));
    let old = copies.iter().filter(|it| it.superseded && !it.vanished && is_replaced(it));
    match Vec::from_iter(old.map(|it| format!("{} on {}", it.name, it.node))).join(", ") {
        all if all.is_empty() => all,
        all => format!(
            "The Swarm would use an old copy if it later put a task there, so remove these: {all}\n"
        ),
    }
}

/// The last word of a run. A service that had no task when it moved has not been waited for.
pub fn outcome(all: &[Service], place: &str) -> String {
    let lacks_task = |it: &&Service| {
        it.job_status.is_none()
            && !specs::is_cron_job(&it.spec)
            && it
                .service_status
                .as_ref()
                .is_some_and(|it| it.desired_tasks > 0 && it.running_tasks == 0)
    };
    match Vec::from_iter(all.iter().filter(lacks_task).map(|it| &*it.spec.name)).join(", ") {
        names if names.is_empty() => format!("Everything runs {place}."),
        names => format!("The services are {place}, but no task of {names} runs."),
    }
}

/// Leaves out what a deploy of the unchanged file spells differently, and what the takeover has set.
fn has_changed(journal: &Journal, member: &Member, now: &ServiceSpec) -> bool {
    let essence = |spec: &ServiceSpec| {
        let mut spec = specs::between_runs(spec);
        specs::drop_file_ids(&mut spec);
        spec.labels.remove(model::object::status_label::STATUS_LABEL);
        spec.labels.remove(takeover::FROM_SWARM_LABEL);
        let networks = spec.effective_networks().iter();
        let networks = BTreeMap::from_iter(
            networks.map(|it| (it.target.clone(), BTreeSet::from_iter(it.aliases.clone()))),
        );
        let networks = (networks, spec.endpoint_spec.as_ref().is_some_and(EndpointSpec::is_dnsrr));
        let constraints = takeover::constraints(&mut spec).iter();
        let constraints = constraints.filter(|it| !it.starts_with(takeover::PIN)).map(|text| {
            let ids = journal.hosts.iter().filter_map(|(old, it)| Some((old, it.node.as_ref()?)));
            ids.fold(text.replace(' ', ""), |text, (old, new)| text.replace(old, new))
        });
        let placement = (BTreeSet::from_iter(constraints), networks, takeover::count(&spec));
        let task = spec.task_template;
        let policy = task.restart_policy.unwrap_or_default();
        let condition = Some(policy.condition).filter(|it| !matches!(&**it, "" | "any"));
        let times = (policy.delay.unwrap_or(SWARM_RESTART_DELAY), policy.window.unwrap_or(0));
        let restart = (condition, policy.max_attempts.unwrap_or(0), times);
        let placement = (placement, task.placement.map_or(0, |it| it.max_replicas));
        let log = task.log_driver.filter(|it| !it.name.is_empty());
        let resources = task.resources.unwrap_or_default();
        let resources =
            (resources.limits.unwrap_or_default(), resources.reservations.unwrap_or_default());
        (placement, restart, resources, log, spec.labels, task.container_spec)
    };
    let ports = |spec: &ServiceSpec| {
        let all = spec.endpoint_spec.iter().flat_map(|it| &it.ports);
        Vec::from_iter(all.map(|it| (it.target_port, it.published_port)))
    };
    let differs = |moved: ServiceSpec| {
        let (old, new) = (ports(&moved), ports(now));
        // A file leaves out the port that Swarm has chosen.
        let is_old =
            |it: &(u16, u16)| old.iter().any(|old| old.0 == it.0 && [0, old.1].contains(&it.1));
        essence(&moved) != essence(now) || old.len() != new.len() || !new.iter().all(is_old)
    };
    !specs::is_stopped(now) && member.moved(&journal.salt).is_none_or(differs)
}
