//! What a takeover has planned, seen and done, in one file. It has no secret's value, token or login.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use model::spec::{NetworkSpec, NodeSpec, PortConfig, ServiceSpec};
use serde::{Deserialize, Serialize};
use transport::disk;

use super::steps::Progress;

/// Not the agent's directory, which belongs to a node.
pub const DIRECTORY: &str = "/var/lib/swarmctl-takeover";
const FILE: &str = "journal.json";

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Journal {
    pub swarm_id: String,
    /// Makes the names of volumes differ from those of an earlier takeover.
    pub salt: String,
    pub ports: Ports,
    pub address_pool: String,
    pub subnet_size: u32,
    pub with_registry_auth: bool,
    /// By their ids in the Swarm.
    pub hosts: BTreeMap<String, Host>,
    pub networks: BTreeMap<String, NetworkSpec>,
    /// The ids of the secrets and configs that are copied.
    pub files: BTreeSet<String>,
    /// The ids of the services, secrets, configs and networks that the plan has seen.
    pub known: BTreeSet<String>,
    pub groups: Vec<Group>,
    /// Nodes of the Swarm that were active until we paused them.
    pub paused: BTreeSet<String>,
    /// By name: the ids that the copied secrets have in the new cluster.
    #[serde(default)]
    pub secrets: BTreeMap<String, String>,
    /// Tasks that the Swarm runs apart from their data.
    #[serde(default)]
    pub strays: Vec<String>,
    pub progress: Progress,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Ports {
    pub manager: u16,
    pub data: u16,
    pub helper: u16,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Host {
    pub name: String,
    pub spec: NodeSpec,
    pub address: String,
    /// Its id in the new cluster.
    pub node: Option<String>,
    /// The image in which its last helper ran.
    pub image: Option<String>,
}

/// What has to move at the same time.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Group {
    pub services: Vec<Member>,
    /// By their ids in the Swarm.
    pub networks: BTreeSet<String>,
    pub containers: Vec<Attachment>,
}

/// A service of a group.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Member {
    pub id: String,
    /// As Swarm had it.
    pub original: ServiceSpec,
    /// With the numbers that Swarm has chosen.
    pub ports: Vec<PortConfig>,
    /// With names in place of Swarm's ids. `None` if the user has given it up.
    pub spec: Option<ServiceSpec>,
    pub in_swarm: InSwarm,
    /// The run of a job that has ended.
    pub job_iteration: Option<u64>,
    /// The node of each slot, numbered from 1 without gaps.
    pub homes: BTreeMap<u64, String>,
    /// The homes that the new cluster has on record, if its group has failed there and returned.
    #[serde(default)]
    pub claimed: BTreeMap<u64, String>,
    /// By the Swarm's own slots: the nodes with its data when the takeover was planned.
    #[serde(default)]
    pub planned: BTreeMap<u64, String>,
    /// The ids of the tasks that ran then.
    #[serde(default)]
    pub planned_tasks: BTreeSet<String>,
    pub anonymous: Vec<AnonymousVolume>,
    /// How many tasks ran before the move.
    pub running: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum InSwarm {
    #[default]
    Untouched,
    /// Its spec is never written, because that would run it again.
    Completed,
    Stopped,
    Returned,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct AnonymousVolume {
    pub node: String,
    pub slot: u64,
    pub target: String,
    pub volume: String,
    /// Of its directory, which tells whether that has moved.
    pub inode: u64,
}

/// A plain container on a network.
#[derive(Clone, Serialize, Deserialize)]
pub struct Attachment {
    pub node: String,
    pub container: String,
    /// By its id in the Swarm.
    pub network: String,
    /// Docker's `EndpointConfig`.
    pub endpoint: serde_json::Value,
}

impl Group {
    pub fn members(&self, in_swarm: InSwarm) -> impl Iterator<Item = &Member> {
        self.services.iter().filter(move |it| it.in_swarm == in_swarm)
    }
}

impl Journal {
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.groups.iter().flat_map(|it| &it.services)
    }

    /// The services that the Swarm has yet to start on the way back.
    pub fn returning(&self) -> impl Iterator<Item = &Member> {
        let paused = self.progress.paused_group().and_then(|it| self.groups.get(it));
        let begun = paused.into_iter().flat_map(|it| it.members(InSwarm::Returned));
        self.members().filter(|it| it.in_swarm == InSwarm::Stopped).chain(begun)
    }

    /// The services that had ended in the Swarm, and stay so on the way back.
    pub fn completed(&self) -> impl Iterator<Item = &Member> {
        self.members().filter(|it| it.in_swarm == InSwarm::Completed)
    }

    pub fn host_name<'a>(&'a self, id: &'a str) -> &'a str {
        self.hosts.get(id).map_or(id, |it| &it.name)
    }

    pub fn read(directory: &Path) -> anyhow::Result<Option<Journal>> {
        let path = directory.join(FILE);
        let text = disk::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let Some(text) = text else { return Ok(None) };
        serde_json::from_slice(&text).with_context(|| {
            format!("{} is damaged, or of another version of swarmctl", path.display())
        })
    }
}

/// The right to write the journal.
pub struct Store {
    directory: PathBuf,
    lock: File,
}

impl Store {
    pub fn lock(directory: &Path) -> anyhow::Result<Store> {
        let lock = disk::make_dir(directory).and_then(|()| File::open(directory));
        let lock = lock.with_context(|| format!("cannot open {}", directory.display()))?;
        anyhow::ensure!(
            lock.try_lock().is_ok(),
            "another `swarmctl takeover` is running on this host; nothing was changed"
        );
        Ok(Store { directory: directory.to_owned(), lock })
    }

    pub fn save(&self, journal: &Journal) -> anyhow::Result<()> {
        disk::write(&self.directory.join(FILE), &serde_json::to_vec(journal)?, disk::Care::Durable)
            .with_context(|| format!("cannot write the journal in {}", self.directory.display()))
    }

    pub fn remove(&self) -> anyhow::Result<()> {
        std::fs::remove_file(self.directory.join(FILE))?;
        Ok(self.lock.sync_all()?)
    }
}
