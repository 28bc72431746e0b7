//! Everything that a Swarm manager's API tells about its cluster. Reading it changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use model::api::{ClusterInfo, Config, Network, Node, Secret, Service, Task};
use model::registry::registry_of;
use model::spec::TaskSpec;

use crate::client::Client;
use crate::commands::digest::AUTH_ERRORS;
use crate::commands::login::{HEADER, Logins};

/// The label of the services and secrets of our helpers.
pub const HELPER_LABEL: &str = "swarmctl.takeover-helper";

const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
pub struct Snapshot {
    pub cluster: ClusterInfo,
    /// The id of this host's node.
    pub local: String,
    pub nodes: Vec<Node>,
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
    /// One for each plain container on each network.
    pub attachments: Vec<Task>,
    pub networks: Vec<Network>,
    pub secrets: Vec<Secret>,
    pub configs: Vec<Config>,
    /// They refuse an image to the logins that we have.
    pub closed_registries: BTreeSet<String>,
}

impl Snapshot {
    pub async fn read(swarm: &Client, local: &str) -> anyhow::Result<Snapshot> {
        let mut it = Snapshot {
            cluster: swarm.get("/swarm").await?,
            local: local.to_owned(),
            nodes: swarm.get("/nodes").await?,
            services: swarm.get("/services").await?,
            tasks: swarm.get("/tasks").await?,
            attachments: swarm.list("/tasks", &[("runtime", "attachment")]).await?,
            networks: swarm.get("/networks").await?,
            secrets: swarm.get("/secrets").await?,
            configs: swarm.get("/configs").await?,
            closed_registries: BTreeSet::new(),
        };
        it.nodes.sort_by(|a, b| a.description.hostname.cmp(&b.description.hostname));
        it.services.retain(|it| !it.spec.labels.contains_key(HELPER_LABEL));
        it.services.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
        it.secrets.retain(|it| !it.spec.labels.contains_key(HELPER_LABEL));
        it.attachments.retain(|it| !has_ended(it));
        it.networks.retain(|it| it.scope == "swarm");
        // Swarm's own ids of `host` and `bridge` are not listed.
        for used in it.services.iter().flat_map(|it| it.spec.effective_networks()) {
            if it.networks.iter().all(|known| known.id != used.target) {
                it.networks.push(swarm.get(&format!("/networks/{}", used.target)).await?);
            }
        }
        it.networks.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(it)
    }

    /// The kind, id and name of every service, secret, config and network.
    pub fn objects(&self) -> impl Iterator<Item = (&'static str, &String, &String)> {
        let services = self.services.iter().map(|it| ("service", &it.id, &it.spec.name));
        let secrets = self.secrets.iter().map(|it| ("secret", &it.id, &it.spec.name));
        let configs = self.configs.iter().map(|it| ("config", &it.id, &it.spec.name));
        let networks = self.networks.iter().map(|it| ("network", &it.id, &it.name));
        services.chain(secrets).chain(configs).chain(networks)
    }

    pub fn images(&self) -> impl Iterator<Item = &str> {
        self.services.iter().map(|it| image_of(&it.spec.task_template))
    }

    /// Swarm does not tell whether a service has a login. An image with a digest came from a registry.
    pub async fn ask_registries(&mut self, swarm: &Client, logins: &Logins) {
        let images: BTreeSet<&str> = self.images().filter(|it| it.contains('@')).collect();
        let asked = futures_util::stream::iter(images).map(async |image| {
            let answer = ask_registry(swarm, image, logins.header(image)).await;
            (answer == RegistryAnswer::Denied).then(|| registry_of(image).to_owned())
        });
        let closed: Vec<Option<String>> = asked.buffer_unordered(16).collect().await;
        self.closed_registries = closed.into_iter().flatten().collect();
    }

    pub fn network(&self, id: &str) -> Option<&Network> {
        self.networks.iter().find(|it| it.id == id)
    }

    pub fn has_service(&self, id: &str) -> bool {
        self.services.iter().any(|it| it.id == id)
    }

    pub fn is_ready(&self, node: &str) -> bool {
        self.nodes.iter().any(|it| it.id == node && it.status.state == "ready")
    }
}

#[derive(PartialEq, Eq)]
enum RegistryAnswer {
    Found,
    Denied,
    Failed,
}

async fn ask_registry(swarm: &Client, image: &str, login: Option<String>) -> RegistryAnswer {
    let path = format!("/distribution/{image}/json");
    let headers = Vec::from_iter(login.as_deref().map(|it| (HEADER, it)));
    let call = swarm.send(http::Method::GET, &path, &headers, Bytes::new());
    let is_denial = |text: String| AUTH_ERRORS.iter().any(|it| text.to_lowercase().contains(it));
    match tokio::time::timeout(REGISTRY_TIMEOUT, call).await {
        Ok(Ok(_)) => RegistryAnswer::Found,
        Ok(Err(error)) if is_denial(error.to_string()) => RegistryAnswer::Denied,
        _ => RegistryAnswer::Failed,
    }
}

/// Swarm may have a login for an image that it has pinned. Docker Hub also denies one that it lacks.
pub async fn may_be_pulled(swarm: &Client, image: &str) -> bool {
    let answer = ask_registry(swarm, image, None).await;
    answer == RegistryAnswer::Found || answer == RegistryAnswer::Denied && image.contains('@')
}

pub fn image_of(task: &TaskSpec) -> &str {
    task.container_spec.as_ref().map_or("", |it| &it.image)
}

pub fn has_ended(task: &Task) -> bool {
    crate::tasks::is_over(&task.status.state)
}

pub fn is_wanted(task: &Task) -> bool {
    matches!(&*task.desired_state, "ready" | "running")
}

/// The tasks of a service that run, or are yet to.
pub fn live<'a>(tasks: &'a [Task], service: &str) -> impl Iterator<Item = &'a Task> {
    let own = tasks.iter().filter(move |it| it.service_id == service);
    own.filter(|it| !has_ended(it) && it.desired_state != "shutdown")
}

pub fn is_running(task: &Task) -> bool {
    task.status.state == "running" && task.desired_state == "running"
}

/// It runs, or waits for its first health check.
pub fn is_started(task: &Task) -> bool {
    matches!(&*task.status.state, "starting" | "running") && task.desired_state == "running"
}

pub fn container_of(task: &Task) -> Option<&str> {
    task.status.container_status.as_ref().map(|it| &*it.container_id).filter(|it| !it.is_empty())
}

/// For each slot of a replicated service that has had a container, the task that last had its data.
pub fn slots<'a>(tasks: &'a [Task], service: &str) -> BTreeMap<u64, &'a Task> {
    let own = || tasks.iter().filter(|it| it.service_id == service && it.slot > 0);
    let wanted = own().filter(|it| is_wanted(it));
    let wanted: BTreeSet<u64> = wanted.map(|it| it.slot).collect();
    let mut found: Vec<&Task> = own().filter(|it| it.desired_state != "remove").collect();
    found.retain(|it| wanted.is_empty() || wanted.contains(&it.slot));
    found.retain(|it| is_started(it) || container_of(it).is_some());
    found.sort_by_key(|it| (is_started(it), it.created_at));
    found.into_iter().map(|it| (it.slot, it)).collect()
}

/// For each slot that writes to a named volume or a host's path, the node where it last did.
pub fn data_nodes(tasks: &[Task], service: &str) -> BTreeMap<u64, String> {
    let writers = slots(tasks, service).into_iter().filter(|(_, task)| {
        task.spec.mounts().any(|it| it.is_writable_data() && !it.source.is_empty())
    });
    writers.map(|(slot, task)| (slot, task.node_id.clone())).collect()
}

/// The plain container of an attachment.
pub fn attached_container(task: &Task) -> &str {
    let spec = task.spec.extra.get("NetworkAttachmentSpec");
    spec.and_then(|it| it["ContainerID"].as_str()).unwrap_or(&task.id)
}
