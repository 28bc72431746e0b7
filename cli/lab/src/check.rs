//! Checks whether this machine can run a lab, and suggests a fix if not.

use std::env;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use nix::unistd::Uid;

use super::paths::PROGRAM_PATH;
use super::{cgroup, disk};

/// Programs that a lab runs, and the Debian package that brings each.
const PROGRAMS: [(&str, &str); 4] =
    [("dockerd", "docker.io"), ("ip", "iproute2"), ("nft", "nftables"), ("iptables", "iptables")];

/// Only root may create namespaces.
pub(super) fn is_root() -> anyhow::Result<()> {
    if !Uid::effective().is_root() {
        bail!("swarmctl lab makes namespaces and must run as root; try `sudo swarmctl lab …`");
    }
    Ok(())
}

/// Every program that a lab needs is installed.
pub(super) fn has_programs() -> anyhow::Result<()> {
    let (programs, packages): (Vec<_>, Vec<_>) =
        PROGRAMS.into_iter().filter(|(program, _)| !is_installed(program)).unzip();
    if programs.is_empty() {
        return Ok(());
    }
    bail!("{} not found; try `apt-get install {}`", programs.join(", "), packages.join(" "));
}

/// Disks with a size are ext4 on loop devices.
pub(super) fn can_make_disks() -> anyhow::Result<()> {
    let mut missing = Vec::new();
    if !is_installed("mkfs.ext4") {
        missing.push("mkfs.ext4 (try `apt-get install e2fsprogs`)");
    }
    if !Path::new(disk::LOOP_CONTROL).exists() {
        missing.push("loop devices (try `modprobe loop`)");
    }
    anyhow::ensure!(missing.is_empty(), "--disk-size needs {}", missing.join(" and "));
    Ok(())
}

/// Engines put every container into a control group.
pub(super) fn has_cgroups() -> anyhow::Result<()> {
    if cgroup::hierarchies()?.is_empty() {
        bail!(
            "no control groups are mounted; try `mount -t cgroup2 none /sys/fs/cgroup`, or \
             `apt-get install cgroupfs-mount`"
        );
    }
    Ok(())
}

fn is_installed(program: &str) -> bool {
    PROGRAM_PATH.split(':').any(|directory| Path::new(directory).join(program).is_file())
}

/// The agent to run: the one that was named, or the one beside this program.
///
/// # Errors
/// It does not exist.
pub fn find_agent(named: Option<PathBuf>) -> anyhow::Result<PathBuf> {
    if let Some(path) = named {
        let found = path.canonicalize().ok().filter(|found| found.is_file());
        return found.with_context(|| format!("no agent program at {}", path.display()));
    }
    let beside = env::current_exe()?.with_file_name("agent");
    anyhow::ensure!(
        beside.is_file(),
        "no agent program at {}; name one with --agent (a lab can also be of engines only: \
         --no-cluster)",
        beside.display()
    );
    Ok(beside)
}
