//! One run of a takeover: its connections, and what its steps have in common.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures_util::future::{join_all, try_join_all};
use model::api::{Node, Service, Task};
use model::automation::Schedule;
use model::reason::AWAITS_CHOICE;
use model::spec::{Availability, Protocol};
use model::takeover;
use serde_json::Value;
use transport::backoff::Backoff;

use super::api::{self, items, say, text, until};
use super::helpers::{Helpers, Place};
use super::host::{LocalHost, Port, Request, Socket};
use super::journal::{InSwarm, Journal, Store};
use super::link::Link;
use super::snapshot::{Snapshot, container_of, has_ended, image_of, is_running, is_wanted};
use super::specs;
use crate::client::Client;
use crate::commands::login::Logins;

/// A task that ends sooner has not started well.
const STABLE: Duration = Duration::from_secs(3);
/// A group is watched this long for failures, and as long again after each.
const WATCH: Duration = Duration::from_secs(10);
/// The other side retries what is still taken after this.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_IMAGES: usize = 3;

pub struct Session {
    pub swarm: Client,
    pub cluster: Client,
    /// From the beginning of this run.
    pub snapshot: Snapshot,
    pub journal: Journal,
    pub store: Store,
    pub helpers: Helpers,
    /// By the ids of nodes in the Swarm.
    pub links: BTreeMap<String, Link>,
    pub logins: Logins,
    /// The names of the losses that the user has accepted.
    pub accepted: Vec<String>,
    /// For each wait.
    pub limit: Duration,
    pub pause_began: Option<Instant>,
    /// Before a service with a stray replica is started again.
    pub stray_pauses: Backoff,
}

impl Session {
    pub fn save(&self) -> anyhow::Result<()> {
        self.store.save(&self.journal)
    }

    pub fn link(&self, node: &str) -> anyhow::Result<&Link> {
        self.links.get(node).with_context(|| {
            format!("node {} is not part of the takeover", self.journal.host_name(node))
        })
    }

    /// Without one of them a group could be stopped, but not started on the other side.
    pub async fn reaches_all_hosts(&self) -> bool {
        let all = try_join_all(self.links.values().map(|it| it.get(Socket::Engine, "/version")));
        tokio::time::timeout(ANSWER_TIMEOUT, all).await.is_ok_and(|it| it.is_ok())
    }

    /// Images that the node probably has or can pull, best first; none if it takes no tasks.
    pub fn images_for(&self, node: &Node, moved: &[Task]) -> Vec<String> {
        let host = self.journal.hosts.get(&node.id);
        let Some(host) = host.filter(|_| node.spec.availability == Availability::Active) else {
            return Vec::new();
        };
        let mut tasks: Vec<&Task> = self.snapshot.tasks.iter().chain(moved).collect();
        tasks.retain(|it| {
            (it.node_id == node.id || Some(&it.node_id) == host.node.as_ref())
                && container_of(it).is_some()
        });
        // Swarm pulls first, which would move a tag.
        tasks.sort_by_key(|it| (!is_running(it), !image_of(&it.spec).contains('@')));
        let known =
            host.image.as_deref().into_iter().chain(tasks.iter().map(|it| image_of(&it.spec)));
        let mut seen = BTreeSet::new();
        let images = known.chain(self.snapshot.images()).filter(|it| seen.insert(*it));
        images.take(MAX_IMAGES).map(str::to_owned).collect()
    }

    /// Gets a link to every host.
    pub async fn connect(&mut self, is_attended: bool) -> anyhow::Result<()> {
        let local = self.snapshot.local.clone();
        self.links
            .insert(local.clone(), Link::local(self.journal.host_name(&local), LocalHost::new()?));
        let moved: Vec<Task> = self.cluster.get("/tasks").await.unwrap_or_default();
        let mut nodes: Vec<Node> = self.swarm.get("/nodes").await?;
        nodes.retain(|it| it.id != local && self.journal.hosts.contains_key(&it.id));
        let started = join_all(nodes.iter().map(async |node| {
            let (name, images) = (&node.description.hostname, self.images_for(node, &moved));
            let place = Place { node: &node.id, name, images, secrets: Vec::new() };
            match self.helpers.start(&place).await {
                Ok((link, image)) => Ok((link, Some(image))),
                Err(error) if is_attended || place.images.is_empty() => {
                    say(&format!("{error:#}"));
                    Ok((self.helpers.start_by_hand(name).await?, None))
                }
                Err(error) => Err(error),
            }
        }))
        .await;
        let mut problems = Vec::new();
        for (node, started) in nodes.into_iter().zip(started) {
            match started {
                Ok((link, image)) => {
                    self.journal.hosts.entry(node.id.clone()).or_default().image = image;
                    self.links.insert(node.id, link);
                }
                Err(error) => problems.push(format!("{error:#}")),
            }
        }
        api::ensure_none(&problems)?;
        for (id, link) in &self.links {
            let info = link.get(Socket::Engine, "/info").await?;
            if info["Swarm"]["NodeID"] != **id {
                anyhow::bail!("the ticket for {} was used on {}", link.name, info["Name"]);
            }
            self.journal.hosts.entry(id.clone()).or_default().address =
                text(&info["Swarm"]["NodeAddr"]).to_owned();
        }
        Ok(())
    }

    /// Pauses the Swarm's active nodes, except those that stay `open`, which are active again.
    pub async fn pause_nodes(&mut self, open: impl Fn(&str) -> bool) -> anyhow::Result<()> {
        let nodes: Vec<Node> = self.swarm.get("/nodes").await?;
        let active = nodes.into_iter().filter(|it| it.spec.availability == Availability::Active);
        let closing: Vec<String> = active.map(|it| it.id).filter(|it| !open(it)).collect();
        if !closing.iter().all(|it| self.journal.paused.contains(it)) {
            self.journal.paused.extend(closing.clone());
            self.save()?;
        }
        for id in &closing {
            api::update_node(&self.swarm, id, |it| it.availability = Availability::Pause).await?;
        }
        for id in self.journal.paused.iter().filter(|it| open(it)) {
            api::update_node(&self.swarm, id, |it| {
                if it.availability == Availability::Pause {
                    it.availability = Availability::Active;
                }
            })
            .await?;
        }
        Ok(())
    }

    /// Lets the Swarm run helpers, but not what has been deployed to it by mistake.
    pub async fn lift_fence(&mut self) -> anyhow::Result<()> {
        let known = |id: &String| self.journal.members().find(|it| it.id == *id);
        let mut revived = Vec::new();
        for service in self.snapshot.services.iter().filter(|it| !specs::is_stopped(&it.spec)) {
            if known(&service.id).is_some_and(|it| it.in_swarm == InSwarm::Stopped) {
                say(&format!(
                    "warning: {} was deployed to the Swarm after it had moved; that is undone",
                    service.spec.name
                ));
                api::update_service(&self.swarm, &service.id, |it| Some(specs::stopped(it)))
                    .await?;
                revived.push(&*service.id);
            }
        }
        until(self.limit, async || {
            let tasks = api::tasks(&self.swarm, &revived).await?;
            let is_open = tasks.iter().any(|it| !has_ended(it) && is_wanted(it));
            Ok(is_open.then(|| "Swarm has yet to call tasks off".to_owned()))
        })
        .await?;
        self.pause_nodes(|_| true).await
    }

    /// A container that may still write, by the engines themselves.
    pub async fn find_writer(
        &self,
        is_meant: impl Fn(&str, &Value) -> bool,
    ) -> anyhow::Result<Option<String>> {
        let found = try_join_all(self.links.iter().map(async |(node, link)| {
            let running = link.get(Socket::Engine, "/containers/json").await?;
            let found = items(&running).find(|it| is_meant(node, &it["Labels"]));
            let name = found.map(|it| text(&it["Names"][0]).trim_start_matches('/'));
            anyhow::Ok(name.map(|name| format!("{name} still runs on {}", link.name)))
        }));
        Ok(found.await?.into_iter().flatten().next())
    }

    /// Waits until the hosts have given up the group's published ports and chosen subnets.
    pub async fn await_release(&self, group: usize, driver: &str) -> anyhow::Result<()> {
        let group = &self.journal.groups[group];
        let stopped = group.members(InSwarm::Stopped);
        let ports = stopped.flat_map(|it| &it.ports).filter(|it| !it.publish_mode.is_host());
        let ports: Vec<Port> = ports
            .map(|it| Port { number: it.published_port, is_udp: it.protocol == Protocol::Udp })
            .collect();
        let networks = group.networks.iter().filter_map(|it| self.journal.networks.get(it));
        let names: Vec<&str> = networks.clone().map(|it| &*it.name).collect();
        let subnets: Vec<&str> =
            networks.filter_map(|it| Some(&*it.ipam.as_ref()?.config.first()?.subnet)).collect();
        let held = async |link: &Link| {
            for network in items(&link.get(Socket::Engine, "/networks").await?) {
                let subnet = text(&network["IPAM"]["Config"][0]["Subnet"]);
                // Our bridges make do with another name; Swarm's networks do not.
                let name = text(&network["Name"]);
                let path = format!("/networks/{}", text(&network["Id"]));
                // Managers also list networks that their engine does not have.
                if network["Driver"] == driver
                    && (subnets.contains(&subnet) || (driver == "bridge" && names.contains(&name)))
                    && !link.get(Socket::Engine, &path).await?["Containers"].is_null()
                {
                    return Ok(Some(format!("the old network {name} is still on {}", link.name)));
                }
            }
            anyhow::Ok(None)
        };
        let all = async || {
            Ok(try_join_all(self.links.values().map(&held)).await?.into_iter().flatten().next())
        };
        if driver == "bridge" {
            // Swarm would reject the task, and start it elsewhere without its data.
            until(self.limit, &all).await?;
        }
        let released = until(RELEASE_TIMEOUT, async || {
            for link in self.links.values() {
                if !link.ask::<bool>(Request::AreFree(ports.clone())).await? {
                    return Ok(Some(format!("a published port is still taken on {}", link.name)));
                }
            }
            all().await
        });
        if let Err(error) = released.await {
            say(&format!("  warning: {error:#}"));
        }
        Ok(())
    }

    /// Fails with all tasks that wait for a choice between copies.
    fn check_choices(&self, services: &[(Service, usize)], tasks: &[Task]) -> anyhow::Result<()> {
        let waiting = tasks.iter().filter(|it| is_wanted(it)).filter_map(|task| {
            let why = [&task.status.err, &task.status.message]
                .into_iter()
                .find(|it| it.starts_with(AWAITS_CHOICE))?;
            let name = &services.iter().find(|it| it.0.id == task.service_id)?.0.spec.name;
            let home = self.journal.members().find(|it| it.name() == name)?.homes.get(&task.slot);
            let home = home.map(|it| {
                format!(". The Swarm has last used the one on {}", self.journal.host_name(it))
            });
            Some(format!("{name} is {why}{}", home.unwrap_or_default()))
        });
        let lines = Vec::from_iter(waiting).join("\n");
        anyhow::ensure!(
            lines.is_empty(),
            "{lines}\nRemove the copies that you do not need on their hosts: first the ended containers of `docker ps -a -f volume=NAME`, then `docker volume rm NAME`."
        );
        Ok(())
    }

    /// Waits until as many tasks run on that side as ran before, and keep running.
    pub async fn await_tasks(&mut self, side: Socket, group: usize) -> anyhow::Result<()> {
        // From the Swarm there is no way further back, so a server that has ended there is only reported.
        let is_strict = matches!(side, Socket::Agent);
        let client = &if is_strict { self.cluster.clone() } else { self.swarm.clone() };
        let mut wanted = Vec::new();
        for member in self.journal.groups[group].services.iter().filter(|it| it.running > 0) {
            if let Some(service) = api::service(client, member.name()).await? {
                let most =
                    takeover::count(&service.spec).map_or(self.links.len(), |it| it as usize);
                wanted.push((service, member.running.min(most)));
            }
        }
        let ids: Vec<&str> = wanted.iter().map(|(it, _)| &*it.id).collect();
        let (mut seen, mut since) = (BTreeSet::new(), Instant::now());
        let earlier = self.snapshot.tasks.iter().filter(|it| has_ended(it));
        let (mut failed, mut watched_since) =
            (BTreeSet::from_iter(earlier.map(|it| it.id.clone())), None);
        let (mut last_failure, began) = (String::new(), Instant::now());
        until(self.limit, async || {
            let (tasks, mut up) = (api::tasks(client, &ids).await?, BTreeSet::new());
            for task in tasks.iter().filter(|it| it.status.state == "failed") {
                if failed.insert(task.id.clone()) {
                    watched_since = None;
                    let mut all = wanted.iter().map(|(it, _)| it);
                    let name =
                        all.find(|it| it.id == task.service_id).map_or("", |it| &it.spec.name);
                    last_failure = format!(", after one of {name} has failed: {}", task.status.err);
                }
            }
            // No wait resolves these, once the hosts have listed their volumes.
            if began.elapsed() > 2 * WATCH {
                self.check_choices(&wanted, &tasks)?;
            }
            for (service, count) in &wanted {
                // It ran in the Swarm, so a server that ends with 0 has not come up.
                let may_end = !is_strict && Schedule::runs_to_completion(&service.spec);
                let own = tasks.iter().filter(|it| it.service_id == service.id);
                let (good, other): (Vec<&Task>, Vec<&Task>) = own
                    .partition(|it| is_running(it) || (may_end && it.status.state == "complete"));
                if good.len() < *count {
                    let last =
                        other.iter().max_by_key(|it| (!it.status.err.is_empty(), it.created_at));
                    let why = last.map_or("no task yet", |it| {
                        if it.status.err.is_empty() { &it.status.message } else { &it.status.err }
                    });
                    let (name, good) = (&service.spec.name, good.len());
                    return Ok(Some(format!("{name} runs {good} of {count} tasks: {why}")));
                }
                up.extend(good.into_iter().map(|it| it.id.clone()));
            }
            if up != seen {
                (seen, since) = (up, Instant::now());
            }
            let is_watched = watched_since.get_or_insert(since).elapsed() < WATCH;
            Ok((!seen.is_empty() && (since.elapsed() < STABLE || is_watched))
                .then(|| format!("tasks have only just started{last_failure}")))
        })
        .await?;
        match self.pause_began.take().map(|began| (since - began).as_secs_f64()) {
            Some(seconds) => say(&format!("  running after a pause of {seconds:.1} s")),
            None => say("  running"),
        }
        Ok(())
    }
}
