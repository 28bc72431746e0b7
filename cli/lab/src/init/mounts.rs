//! A host's view of the file system: its own `/etc`, `/var`, `/run`, `/tmp`, `/proc`, `/sys` and
//! control groups; everything else (programs, homes) is the machine's.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use anyhow::Context;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::super::cgroup::{self, Hierarchy};
use super::super::disk::unmount;
use super::super::launch::HostSpec;
use super::super::state::ImageStore;

const NONE: Option<&str> = None;

/// Mounts everything; runs once, in the host's new mount namespace.
pub(super) fn ensure_all(spec: &HostSpec) -> anyhow::Result<()> {
    let hierarchies = cgroup::hierarchies()?;
    // Nothing we mount is seen outside, but what is unmounted outside goes away here too.
    mount(NONE, "/", NONE, MsFlags::MS_SLAVE | MsFlags::MS_REC, NONE)
        .context("cannot make the mounts private")?;
    let_go(spec)?;
    for (directory, at) in programs(spec) {
        show_programs(directory, &spec.run.join(at))?;
    }
    // Each of these may hide the directory that a later one comes from, in this order it does not.
    bind(&spec.etc, "/etc".as_ref())?;
    bind(&spec.run, "/run".as_ref())?;
    bind(&spec.var, "/var".as_ref())?;
    fresh("tmpfs", "/tmp", "mode=1777")?;
    fresh("proc", "/proc", "")?;
    fresh("sysfs", "/sys", "")?;
    mount_cgroups(&hierarchies)?;
    fresh("devpts", "/dev/pts", "newinstance,ptmxmode=0666,mode=0620,gid=5")?;
    fresh("tmpfs", "/dev/shm", "mode=1777")?;
    if Path::new("/dev/mqueue").is_dir() {
        fresh("mqueue", "/dev/mqueue", "")?;
    }
    Ok(())
}

/// The image store's driver for overlays where the file system below can carry them, else the one
/// that always works.
pub(super) fn storage_driver(data_root: &Path, store: ImageStore) -> anyhow::Result<&'static str> {
    let probe = data_root.join(".lab-probe");
    for part in ["lower", "upper", "work", "merged"] {
        fs::create_dir_all(probe.join(part))?;
    }
    let (at, merged) = (probe.display(), probe.join("merged"));
    let options = format!("lowerdir={at}/lower,upperdir={at}/upper,workdir={at}/work");
    let overlay = Some("overlay");
    let works = mount(overlay, &merged, overlay, MsFlags::empty(), Some(options.as_str())).is_ok();
    if works {
        umount2(&merged, MntFlags::MNT_DETACH)?;
    }
    fs::remove_dir_all(&probe)?;
    Ok(match (store, works) {
        (ImageStore::Classic, true) => "overlay2",
        (ImageStore::Classic, false) => "vfs",
        (ImageStore::Containerd, true) => "overlayfs",
        (ImageStore::Containerd, false) => "native",
    })
}

/// Directories with programs, and where in `/run` a host finds them.
fn programs(spec: &HostSpec) -> impl Iterator<Item = (&Path, &'static str)> {
    let agent = spec.programs.agent.as_deref().and_then(Path::parent);
    let engine = spec.programs.engine.as_deref();
    [(Some(spec.own_directory.as_path()), "lab/bin"), (agent, "lab/agent"), (engine, "lab/engine")]
        .into_iter()
        .filter_map(|(directory, at)| Some((directory?, at)))
}

/// Shows a directory of the machine, in which a host must not write.
fn show_programs(directory: &Path, at: &Path) -> anyhow::Result<()> {
    bind(directory, at)?;
    let read_only = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
    mount(NONE, at, NONE, read_only, NONE)
        .with_context(|| format!("cannot protect {}", at.display()))
}

/// Our copies of the machine's mounts would keep what is mounted there busy for as long as this
/// host runs: other labs' switches, containers of the machine's own engine, a user's disk.
fn let_go(spec: &HostSpec) -> anyhow::Result<()> {
    let logs = spec.var.join("log");
    let mut needed = vec![spec.etc.as_path(), &spec.var, &spec.run, &logs];
    needed.extend(programs(spec).map(|(directory, _)| directory));
    let mounts = fs::read_to_string("/proc/self/mountinfo").context("cannot read mountinfo")?;
    useless(&mounts, &needed).into_iter().try_for_each(|at| unmount(at.as_ref()))
}

/// Mounted namespaces, and what a host's own directories will hide; the last mounted first.
fn useless<'a>(mountinfo: &'a str, needed: &[&Path]) -> Vec<&'a str> {
    let hidden = |at: &Path| {
        ["/run", "/tmp", "/var"].iter().any(|own| at.starts_with(own) && at != Path::new(own))
            && !needed.iter().any(|path| path.starts_with(at))
    };
    mountinfo
        .lines()
        .rev()
        .filter_map(|line| Some((line, line.split(' ').nth(4)?)))
        .filter(|(line, at)| line.contains(" - nsfs ") || hidden(Path::new(at)))
        .map(|(_, at)| at)
        .collect()
}

fn bind(from: &Path, to: &Path) -> anyhow::Result<()> {
    mount(Some(from), to, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)
        .with_context(|| format!("cannot mount {} over {}", from.display(), to.display()))
}

fn fresh(kind: &str, at: &str, options: &str) -> anyhow::Result<()> {
    let options = Some(options).filter(|options| !options.is_empty());
    mount(Some(kind), at, Some(kind), MsFlags::empty(), options)
        .with_context(|| format!("cannot mount {kind} over {at}"))
}

/// Shows the host's own groups as the roots of their hierarchies, at the usual places.
fn mount_cgroups(hierarchies: &[Hierarchy]) -> anyhow::Result<()> {
    let root = "/sys/fs/cgroup";
    if hierarchies.iter().any(|hierarchy| hierarchy.mount == Path::new(root)) {
        fresh("cgroup2", root, "")?;
        return make_leaf();
    }
    fresh("tmpfs", root, "mode=755")?;
    for hierarchy in hierarchies {
        fs::create_dir_all(&hierarchy.mount)?;
        let at = hierarchy.mount.to_string_lossy();
        if hierarchy.is_v2() {
            fresh("cgroup2", &at, "")?;
            continue;
        }
        let none = if hierarchy.controllers.starts_with("name=") { "none," } else { "" };
        fresh("cgroup", &at, &format!("{none}{}", hierarchy.controllers))?;
        link_controllers(hierarchy)?;
    }
    fs::set_permissions(root, fs::Permissions::from_mode(0o555))?;
    Ok(())
}

/// `cpu,cpuacct` is also found as `cpu` and as `cpuacct`.
fn link_controllers(hierarchy: &Hierarchy) -> anyhow::Result<()> {
    let Some(directory) = hierarchy.mount.file_name() else { return Ok(()) };
    for controller in hierarchy.controllers.split(',').filter(|name| !name.contains('=')) {
        let link = hierarchy.mount.with_file_name(controller);
        if !link.exists() {
            symlink(directory, link)?;
        }
    }
    Ok(())
}

/// A version 2 group that hands controllers on must hold no process itself.
fn make_leaf() -> anyhow::Result<()> {
    let root = Path::new("/sys/fs/cgroup");
    let leaf = root.join(cgroup::LEAF);
    fs::create_dir_all(&leaf)?;
    cgroup::join(&leaf)?;
    cgroup::allow_controllers(root);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_keeps_no_mount_busy_that_it_does_not_need() {
        let mounts = "\
21 1 0:4 net:[4026532] /run/swarmctl-lab/a/switch rw shared:9 - nsfs nsfs rw
22 1 254:0 / /home rw - ext4 /dev/vda rw
23 1 254:1 / /var rw - ext4 /dev/vdb rw
24 1 254:2 / /var/lib rw - ext4 /dev/vdc rw
25 1 0:30 / /var/lib/docker/overlay2/x/merged rw - overlay overlay rw
26 1 0:31 / /tmp rw - tmpfs tmpfs rw
27 1 0:4 net:[4026533] /mnt/ns rw - nsfs nsfs rw
";
        let needed = Path::new("/var/lib/swarmctl-lab/a/m1/etc");
        assert_eq!(
            useless(mounts, &[needed]),
            ["/mnt/ns", "/var/lib/docker/overlay2/x/merged", "/run/swarmctl-lab/a/switch"]
        );
    }
}
