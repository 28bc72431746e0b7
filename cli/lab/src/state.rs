//! The state of a lab: its hosts, their programs, and the links that are cut.

use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::Context;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::Usage;
use super::address::Subnet;
use super::disk::DiskSize;
use super::names::{HostName, LabName};
use super::process::ProcessRef;

/// The version of the file's form that this program writes and reads.
pub(super) const VERSION: u32 = 1;

/// A lab.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Lab {
    pub version: u32,
    pub name: LabName,
    pub subnet: Subnet,
    pub cluster: ClusterMode,
    pub programs: Programs,
    /// The size of each host's file system; none means that disks are directories of the machine.
    #[serde(default)]
    pub disk_size: Option<DiskSize>,
    pub hosts: Vec<LabHost>,
    pub cuts: BTreeSet<Cut>,
    /// Directories, one a hierarchy, under which each host has its control group.
    pub cgroups: BTreeSet<PathBuf>,
}

/// The programs that hosts run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Programs {
    /// The agent program; none means that no agents run.
    pub agent: Option<PathBuf>,
    pub agent_flags: Vec<String>,
    pub engine_flags: Vec<String>,
    /// The directory with the engine's programs; none means the machine's own.
    #[serde(default)]
    pub engine: Option<PathBuf>,
    #[serde(default)]
    pub image_store: ImageStore,
}

/// Where an engine keeps images and containers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(super) enum ImageStore {
    /// The engine's own storage driver, overlay2
    #[default]
    Classic,
    /// containerd, the default of new engines
    Containerd,
}

/// A record of what was started at power-on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Boot {
    pub init: ProcessRef,
    pub programs: Programs,
    /// Distinguishes the agent's file from a newer one at the same path.
    pub agent_build: String,
}

/// Whether `up` forms a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ClusterMode {
    /// Every host is joined to one cluster.
    Formed,
    /// Hosts are left as they are.
    Bare,
}

/// A host of a lab.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct LabHost {
    pub name: HostName,
    pub role: HostRole,
    pub address: Ipv4Addr,
    pub power: Power,
    /// Like [`Programs::engine`], which is the one of hosts that are yet to be added.
    #[serde(default)]
    pub engine: Option<PathBuf>,
}

/// What a host is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum HostRole {
    Manager,
    Worker,
}

/// Whether a host was last switched on or off.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "power")]
pub(super) enum Power {
    Off,
    On(Boot),
    Paused(Boot),
}

/// Nothing passes from the first to the second.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Cut {
    pub from: HostName,
    pub to: HostName,
}

impl Lab {
    /// The hosts of these names, or an error that lists the known ones.
    pub(super) fn find(&self, names: &[HostName]) -> anyhow::Result<Vec<LabHost>> {
        names.iter().map(|name| self.host(name).cloned()).collect()
    }

    /// The host of this name, or an error that lists the known ones.
    pub(super) fn host(&self, name: &HostName) -> anyhow::Result<&LabHost> {
        Ok(&self.hosts[self.index_of(name)?])
    }

    pub(super) fn host_mut(&mut self, name: &HostName) -> anyhow::Result<&mut LabHost> {
        let index = self.index_of(name)?;
        Ok(&mut self.hosts[index])
    }

    fn index_of(&self, name: &HostName) -> Result<usize, Usage> {
        let known: Vec<_> = self.hosts.iter().map(|host| host.name.as_str()).collect();
        known.iter().position(|it| *it == name.as_str()).ok_or_else(|| {
            Usage(format!("lab `{}` has no host `{name}` (known: {})", self.name, known.join(", ")))
        })
    }

    /// The hosts that are on, also paused ones.
    pub(super) fn running(&self) -> impl Iterator<Item = &LabHost> {
        self.hosts.iter().filter(|host| host.init().is_some())
    }

    /// A lab without hosts.
    pub(super) fn empty(name: LabName, subnet: Subnet) -> Self {
        Self {
            version: VERSION,
            name,
            subnet,
            cluster: ClusterMode::Bare,
            programs: Programs::default(),
            disk_size: None,
            hosts: Vec::new(),
            cuts: BTreeSet::new(),
            cgroups: BTreeSet::new(),
        }
    }

    /// Adds hosts until there are `count` of the role; hosts that are there stay as they are.
    ///
    /// # Errors
    /// When there are more already, or more are requested than there are addresses.
    pub(super) fn grow(&mut self, role: HostRole, count: u8) -> Result<(), Usage> {
        let (max, name) = (role.max_hosts(), &self.name);
        if count > max {
            return Err(Usage(format!("a lab has at most {max} {role}s, not {count}")));
        }
        let present = self.count(role);
        if present > count {
            return Err(Usage(format!(
                "lab `{name}` has {present} {role}s, {count} were requested; hosts are only \
                 ever added, `swarmctl lab down --name {name}` starts afresh"
            )));
        }
        for number in present + 1..=count {
            self.hosts.push(LabHost {
                name: HostName::numbered(if role == HostRole::Manager { 'm' } else { 'w' }, number),
                role,
                address: self.subnet.host(role, number),
                power: Power::Off,
                engine: self.programs.engine.clone(),
            });
        }
        self.hosts.sort_by_key(|host| (host.role, host.address));
        Ok(())
    }

    /// The programs that this host runs.
    pub(super) fn programs_of(&self, host: &LabHost) -> Programs {
        Programs { engine: host.engine.clone(), ..self.programs.clone() }
    }

    /// How many hosts of the role there are.
    pub(super) fn count(&self, role: HostRole) -> u8 {
        self.hosts.iter().filter(|host| host.role == role).count() as u8
    }
}

impl LabHost {
    /// The init of a host that is switched on, unless it has died.
    pub(super) fn init(&self) -> Option<&ProcessRef> {
        Some(&self.boot()?.init).filter(|init| init.is_alive())
    }

    /// How the host was last powered on, unless it was powered off since.
    pub(super) fn boot(&self) -> Option<&Boot> {
        match &self.power {
            Power::Off => None,
            Power::On(boot) | Power::Paused(boot) => Some(boot),
        }
    }

    /// Like [`Self::boot`], for a host that must be on.
    pub(super) fn live_boot(&self) -> anyhow::Result<&Boot> {
        let boot = self.boot().filter(|boot| boot.init.is_alive());
        boot.with_context(|| format!("{0} is off; `swarmctl lab start {0}` starts it", self.name))
    }

    /// The host's port on the switch.
    pub(super) fn port(&self) -> String {
        format!("p{}", self.address.octets()[3])
    }

    /// The hardware address follows from the IP address, so that a power cycle does not leave the
    /// others with a stale neighbour entry.
    pub(super) fn mac(&self) -> String {
        let [a, b, c, d] = self.address.octets();
        format!("02:42:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
    }
}

impl HostRole {
    /// How many hosts of this role have an address (see [`Subnet::host`]).
    pub(super) const fn max_hosts(self) -> u8 {
        match self {
            Self::Manager => 90,
            Self::Worker => 150,
        }
    }
}

impl fmt::Display for HostRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Manager => "manager",
            Self::Worker => "worker",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lab() -> Lab {
        let subnet = "10.210.4.0/24".parse().expect("a range");
        Lab::empty(LabName::default(), subnet)
    }

    #[test]
    fn growing_keeps_the_hosts_that_are_there() {
        let mut lab = lab();
        lab.grow(HostRole::Worker, 1).expect("grows");
        lab.grow(HostRole::Manager, 1).expect("grows");
        let w1 = lab.hosts[1].clone();
        lab.grow(HostRole::Worker, 3).expect("grows");
        let names: Vec<_> = lab.hosts.iter().map(|host| host.name.as_str()).collect();
        assert_eq!(names, ["m1", "w1", "w2", "w3"]);
        assert_eq!(lab.hosts[1], w1);
    }

    #[test]
    fn a_lab_never_shrinks_and_never_outgrows_its_addresses() {
        let mut lab = lab();
        lab.grow(HostRole::Manager, 3).expect("grows");
        let error = lab.grow(HostRole::Manager, 1).expect_err("must not shrink").to_string();
        assert!(error.contains("has 3 managers, 1 were requested"), "{error}");
        assert!(lab.grow(HostRole::Worker, 151).is_err());
        assert_eq!(lab.hosts.len(), 3);
    }

    #[test]
    fn an_unknown_host_is_answered_with_the_known_ones() {
        let mut lab = lab();
        lab.grow(HostRole::Worker, 2).expect("grows");
        let error = lab.host(&"w9".parse().expect("a name")).expect_err("unknown");
        assert_eq!(error.to_string(), "lab `lab` has no host `w9` (known: w1, w2)");
        assert!(error.downcast_ref::<Usage>().is_some());
    }
}
