//! A control group for each host, in every hierarchy the machine has (version 1, 2 or both).
//!
//! The group is the host's cgroup root, so that its engine has full control below it and `down`
//! finds every remaining process and group.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::names::{HostName, LabName};
use super::paths::entries;

/// How long a group may stay busy after its last process was killed.
const EMPTY_TIMEOUT: Duration = Duration::from_secs(10);

/// A mounted hierarchy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hierarchy {
    pub mount: PathBuf,
    /// Mount data that names it: `memory`, `cpu,cpuacct`, `name=systemd`; empty for version 2.
    pub controllers: String,
    /// The group of the calling process.
    pub own: PathBuf,
}

impl Hierarchy {
    pub(super) fn is_v2(&self) -> bool {
        self.controllers.is_empty()
    }
}

/// The hierarchies that are mounted on this machine.
pub(super) fn hierarchies() -> anyhow::Result<Vec<Hierarchy>> {
    let read = |file| fs::read_to_string(file).with_context(|| format!("cannot read {file}"));
    Ok(parse(&read("/proc/self/cgroup")?, &read("/proc/self/mountinfo")?))
}

/// Directories, one a hierarchy, in which the groups of a lab's hosts belong.
///
/// They are below the caller's own group, so that its limits stay in force. Not so in a hierarchy
/// of version 2 with controllers: there, a group that holds processes cannot have limited children.
pub(super) fn bases(lab: &LabName) -> anyhow::Result<Vec<PathBuf>> {
    let base = |hierarchy: Hierarchy| {
        let controllers = fs::read_to_string(hierarchy.mount.join("cgroup.controllers"));
        let unified = controllers.is_ok_and(|list| !list.trim().is_empty());
        let above = if unified { hierarchy.mount } else { hierarchy.own };
        above.join("swarmctl-lab").join(lab.as_str())
    };
    Ok(hierarchies()?.into_iter().map(base).collect())
}

/// Creates a host's group below a base and moves the calling process into it.
pub(super) fn enter_new(base: &Path, host: &HostName) -> anyhow::Result<()> {
    let group = base.join(host.as_str());
    fs::create_dir_all(&group).with_context(|| format!("cannot create {}", group.display()))?;
    let levels: Vec<&Path> = group.ancestors().take(3).collect();
    for level in levels.into_iter().rev() {
        inherit_cpuset(level);
        if level != group {
            allow_controllers(level);
        }
    }
    join(&group)
}

/// Moves the calling process into a host's group.
pub(super) fn enter(base: &Path, host: &HostName) -> anyhow::Result<()> {
    let group = base.join(host.as_str());
    let leaf = group.join(LEAF);
    join(if leaf.is_dir() { &leaf } else { &group })
}

/// Where the processes of a version 2 host itself live: its root must hold none, or it could not
/// limit its containers.
pub(super) const LEAF: &str = "init";

/// Hands every controller on to the children of a version 2 group.
pub(super) fn allow_controllers(group: &Path) {
    if let Ok(controllers) = fs::read_to_string(group.join("cgroup.controllers")) {
        for controller in controllers.split_whitespace() {
            // Best effort: a controller that cannot be forwarded limits nothing, that is all.
            let _ = fs::write(group.join("cgroup.subtree_control"), format!("+{controller}"));
        }
    }
}

pub(super) fn join(group: &Path) -> anyhow::Result<()> {
    let file = group.join("cgroup.procs");
    fs::write(&file, std::process::id().to_string())
        .with_context(|| format!("cannot write {}", file.display()))
}

/// A new version 1 cpuset allows nothing until its parent's values are copied in.
fn inherit_cpuset(group: &Path) {
    for file in ["cpuset.cpus", "cpuset.mems"] {
        let own = fs::read_to_string(group.join(file));
        if own.is_ok_and(|value| value.trim().is_empty())
            && let Some(parent) = group.parent()
            && let Ok(allowed) = fs::read_to_string(parent.join(file))
        {
            let _ = fs::write(group.join(file), allowed);
        }
    }
}

/// Freezes or thaws every process of a host.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Motion {
    Frozen,
    Free,
}

/// Freezes or thaws a host by whichever hierarchy can.
pub(super) fn set_motion(
    bases: &BTreeSet<PathBuf>,
    host: &HostName,
    motion: Motion,
) -> anyhow::Result<()> {
    let switches = [("freezer.state", "FROZEN", "THAWED"), ("cgroup.freeze", "1", "0")];
    for (file, frozen, free) in switches {
        let mut files = bases.iter().map(|base| base.join(host.as_str()).join(file));
        if let Some(file) = files.find(|file| file.exists()) {
            return fs::write(&file, if motion == Motion::Frozen { frozen } else { free })
                .with_context(|| format!("cannot write {}", file.display()));
        }
    }
    anyhow::bail!("this machine has no control group that can freeze `{host}`")
}

/// Kills whatever is in the groups and below them, then removes them. Absent is fine.
///
/// They are the same hosts' groups in several hierarchies: a process frozen in one of them keeps
/// all of them busy.
pub(super) fn remove(groups: &[PathBuf]) -> anyhow::Result<()> {
    let deadline = Instant::now() + EMPTY_TIMEOUT;
    loop {
        groups.iter().for_each(|group| kill_all(group));
        let busy = groups.iter().find_map(|group| Some((group, remove_tree(group).err()?)));
        let Some((group, error)) = busy else { return Ok(()) };
        if Instant::now() > deadline {
            return Err(error).with_context(|| format!("cannot remove {}", group.display()));
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn kill_all(group: &Path) {
    let _ = fs::write(group.join("freezer.state"), "THAWED");
    let _ = fs::write(group.join("cgroup.freeze"), "0");
    if let Ok(members) = fs::read_to_string(group.join("cgroup.procs")) {
        // Zero stands for a process that cannot be seen from here.
        for pid in members.lines().filter_map(|line| line.parse().ok()).filter(|pid| *pid > 0) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
    }
    for child in children(group) {
        kill_all(&child);
    }
}

fn remove_tree(group: &Path) -> std::io::Result<()> {
    for child in children(group) {
        remove_tree(&child)?;
    }
    match fs::remove_dir(group) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn children(group: &Path) -> Vec<PathBuf> {
    entries(group).filter(|path| path.is_dir()).collect()
}

/// Reads the texts of `/proc/self/cgroup` and `/proc/self/mountinfo`.
fn parse(own: &str, mounts: &str) -> Vec<Hierarchy> {
    let hierarchy = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, at) = mounts.lines().find_map(|mount| mount_of(controllers, mount))?;
        let below = Path::new(path).strip_prefix(root).unwrap_or(Path::new(""));
        Some(Hierarchy { mount: at.into(), controllers: controllers.into(), own: at.join(below) })
    };
    own.lines().filter_map(hierarchy).collect()
}

/// The root and the mount point in a line of `mountinfo`, if it shows these controllers' hierarchy.
fn mount_of<'a>(controllers: &str, line: &'a str) -> Option<(&'a str, &'a Path)> {
    let (left, right) = line.split_once(" - ")?;
    let (mut left, mut right) = (left.split(' ').skip(3), right.split(' '));
    let (kind, options) = (right.next()?, right.nth(1)?);
    let has = |wanted: &str| options.split(',').any(|option| option == wanted);
    let is_meant = match controllers {
        "" => kind == "cgroup2",
        _ => kind == "cgroup" && controllers.split(',').all(has),
    };
    is_meant.then_some((left.next()?, Path::new(left.next()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_are_found_with_the_callers_own_group() {
        let own = "5:cpu,cpuacct:/a/b\n2:name=systemd:/user.slice\n3:net_cls:/\n0::/\n";
        let mounts = "\
30 1 0:26 / /sys/fs/cgroup rw - tmpfs tmpfs rw,mode=755
31 30 0:27 / /sys/fs/cgroup/cpu,cpuacct rw,nosuid shared:5 - cgroup cgroup rw,cpu,cpuacct
32 30 0:28 /user.slice /sys/fs/cgroup/systemd rw - cgroup cgroup rw,xattr,name=systemd
33 30 0:29 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw
";
        let hierarchy = |mount: &str, controllers: &str, own: &str| Hierarchy {
            mount: mount.into(),
            controllers: controllers.into(),
            own: own.into(),
        };
        assert_eq!(
            parse(own, mounts),
            [
                hierarchy(
                    "/sys/fs/cgroup/cpu,cpuacct",
                    "cpu,cpuacct",
                    "/sys/fs/cgroup/cpu,cpuacct/a/b"
                ),
                hierarchy("/sys/fs/cgroup/systemd", "name=systemd", "/sys/fs/cgroup/systemd/"),
                hierarchy("/sys/fs/cgroup/unified", "", "/sys/fs/cgroup/unified/"),
            ]
        );
    }

    #[test]
    fn a_machine_with_version_2_only_has_one_hierarchy() {
        let mounts = "30 1 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate\n";
        let found = parse("0::/user.slice/x.scope\n", mounts);
        assert_eq!(found.len(), 1);
        assert!(found[0].is_v2());
        assert_eq!(found[0].own, Path::new("/sys/fs/cgroup/user.slice/x.scope"));
    }
}
