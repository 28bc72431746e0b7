//! Powers a host on: its directories, its namespaces, its init.
//!
//! A helper process ([`host_launch`]) creates the namespaces, because the caller has threads and
//! wants to keep its own namespaces; the init is the helper's child and its pid namespace's first
//! process.

use std::env;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::net::Ipv4Addr;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use anyhow::Context;
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;
use nix::unistd::{getppid, setsid};
use serde::{Deserialize, Serialize};

use super::names::HostName;
use super::paths::{HostPaths, Paths};
use super::process::{ProcessRef, feed};
use super::state::{Boot, Lab, LabHost, Programs};
use super::{cgroup, copy, disk, net};

/// This program, even when its file was replaced or removed since it was started.
const SELF: &str = "/proc/self/exe";

/// Everything a host's launcher and init need to know.
#[derive(Serialize, Deserialize)]
pub(super) struct HostSpec {
    /// The process that wants the host; the launcher does not outlive it.
    pub caller: i32,
    pub host: HostName,
    pub address: Ipv4Addr,
    /// Becomes `/etc`.
    pub etc: PathBuf,
    /// Becomes `/var`.
    pub var: PathBuf,
    /// Becomes `/run`.
    pub run: PathBuf,
    pub cgroups: Vec<PathBuf>,
    /// The `ip` commands to run in the host's network namespace.
    pub network: String,
    pub programs: Programs,
    /// The directory of this program and its siblings.
    pub own_directory: PathBuf,
}

impl HostSpec {
    pub(super) fn from_stdin() -> anyhow::Result<Self> {
        serde_json::from_reader(std::io::stdin().lock()).context("this is for internal use")
    }
}

/// Powers a host on; returns as soon as its init runs.
pub(super) fn power_on(paths: &Paths, lab: &Lab, host: &LabHost) -> anyhow::Result<Boot> {
    let place = paths.host(&host.name);
    let switch = paths.switch();
    remove_remains(lab, host)?;
    ensure_disk(&place, lab, host).context("cannot create the host's disk")?;
    clear_run(&place).context("cannot clear the host's /run")?;
    net::unplug(&switch, host);
    let programs = lab.programs_of(host);
    let agent_build = agent_build(&programs);
    let spec = HostSpec {
        caller: std::process::id() as i32,
        host: host.name.clone(),
        address: host.address,
        // The init compares them with mount points, which have no symbolic links.
        etc: place.etc().canonicalize()?,
        var: place.var().canonicalize()?,
        run: place.run.clone(),
        cgroups: lab.cgroups.iter().cloned().collect(),
        network: net::host_batch(&switch, lab.subnet.gateway(), host),
        programs: programs.clone(),
        own_directory: env::current_exe()?.parent().unwrap_or(Path::new("/")).to_owned(),
    };
    let init = ProcessRef::of(launch(&spec)?)?;
    net::plug(&switch, host)?;
    Ok(Boot { init, programs, agent_build })
}

/// Removes the groups of containers that died with a host that is off, and an init that a killed
/// command left running.
pub(super) fn remove_remains(lab: &Lab, host: &LabHost) -> anyhow::Result<()> {
    let groups = lab.cgroups.iter().map(|base| base.join(host.name.as_str()));
    cgroup::remove(&groups.collect::<Vec<_>>())
}

/// Changes when the agent, or the orchestrator beside it, is built again.
pub(super) fn agent_build(programs: &Programs) -> String {
    let Some(agent) = &programs.agent else { return String::new() };
    let stamp = |file: &Path| {
        let found = fs::metadata(file).ok()?;
        Some(format!("{}.{:09}+{}", found.mtime(), found.mtime_nsec(), found.len()))
    };
    let files = [agent.clone(), agent.with_file_name("orchestrator")];
    files.iter().filter_map(|file| stamp(file)).collect::<Vec<_>>().join(" ")
}

/// Returns the pid of the host's init.
fn launch(spec: &HostSpec) -> anyhow::Result<i32> {
    let mut launcher = Command::new(SELF);
    launcher.arg0("swarmctl").args(["lab", "host-launch"]);
    let output =
        feed(&mut launcher, &serde_json::to_vec(spec)?).context("cannot start the launcher")?;
    let printed = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{}", printed.trim().trim_start_matches("swarmctl: "));
    serde_json::from_slice(&output.stdout).context("the launcher gave no answer")
}

/// `swarmctl lab host-launch`: a host on standard input, its init's number on standard output.
pub(super) fn host_launch() -> anyhow::Result<ExitCode> {
    let spec = HostSpec::from_stdin()?;
    // Do not start a host if the caller is gone and cannot record it.
    set_pdeathsig(Signal::SIGKILL).context("cannot follow the caller")?;
    anyhow::ensure!(getppid().as_raw() == spec.caller, "the caller has ended");
    for base in &spec.cgroups {
        cgroup::enter_new(base, &spec.host)?;
    }
    // Out of the caller's session, so that a hang-up of its terminal does not reach the host.
    setsid().context("cannot create a session")?;
    close_inherited().context("cannot close inherited file descriptors")?;
    let namespaces = CloneFlags::CLONE_NEWNET
        | CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWIPC
        | CloneFlags::CLONE_NEWCGROUP;
    unshare(namespaces).context("cannot create namespaces")?;
    net::ip(&spec.network)?;
    // Last: from here on the next child is the new pid namespace's init.
    unshare(CloneFlags::CLONE_NEWPID).context("cannot create a pid namespace")?;
    let log = spec.var.join("log/init.log");
    let log = OpenOptions::new().create(true).append(true).open(log)?;
    let mut init = Command::new(SELF)
        .arg0("swarmctl")
        .args(["lab", "host-init", "--name"])
        .arg(spec.host.as_str())
        .env_clear()
        .current_dir("/")
        .stdin(Stdio::piped())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .context("cannot start the host's init")?;
    println!("{}", init.id());
    init.stdin.take().expect("it was piped").write_all(&serde_json::to_vec(&spec)?)?;
    Ok(ExitCode::SUCCESS)
}

/// A host must not keep its caller's pipes and locks open. Our own descriptors close on exec.
fn close_inherited() -> anyhow::Result<()> {
    for entry in fs::read_dir("/proc/self/fdinfo")? {
        let entry = entry?;
        let fd: i32 = entry.file_name().to_string_lossy().parse()?;
        let Ok(info) = fs::read_to_string(entry.path()) else { continue };
        let flags =
            info.lines().find_map(|line| line.strip_prefix("flags:")).context("no flags")?;
        if fd > 2 && i32::from_str_radix(flags.trim(), 8)? & nix::libc::O_CLOEXEC == 0 {
            nix::unistd::close(fd)?;
        }
    }
    Ok(())
}

/// Creates the host's disk, or refreshes the boot files on the existing one.
fn ensure_disk(place: &HostPaths, lab: &Lab, host: &LabHost) -> anyhow::Result<()> {
    if let Some(size) = lab.disk_size {
        disk::ensure_image(place, size)?;
    }
    // A killed command may have left it shut down.
    disk::remount(place)?;
    let (etc, var) = (place.etc(), place.var());
    if !etc.exists() {
        fs::create_dir_all(&place.disk)?;
        copy_etc(&etc)?;
    }
    for directory in ["lib", "log", "cache", "spool", "tmp"] {
        fs::create_dir_all(var.join(directory))?;
    }
    fs::set_permissions(var.join("tmp"), fs::Permissions::from_mode(0o1777))?;
    for (link, target) in [("run", "/run"), ("lock", "/run/lock")] {
        if var.join(link).symlink_metadata().is_err() {
            symlink(target, var.join(link))?;
        }
    }
    write_etc(&etc, "hostname", &format!("{}\n", host.name))?;
    write_etc(&etc, "hosts", &net::hosts_file(lab))?;
    disk::sync(place)
}

/// A host starts with the machine's configuration, but without its machine-specific parts.
fn copy_etc(etc: &Path) -> anyhow::Result<()> {
    let half = etc.with_extension("new");
    disk::remove_directory(&half)?;
    copy::tree("/etc".as_ref(), &half)?;
    for foreign in ["docker/daemon.json", "swarmctl/agent.toml"] {
        let _ = fs::remove_file(half.join(foreign));
    }
    // The lab has no name server; a query fails at once instead of waiting for an absent one.
    write_etc(&half, "resolv.conf", "options timeout:1 attempts:1\n")?;
    fs::rename(&half, etc)?;
    Ok(())
}

/// Replaces a file, or the link to one, that is not the host's own.
fn write_etc(etc: &Path, file: &str, text: &str) -> anyhow::Result<()> {
    let file = etc.join(file);
    if file.is_symlink() {
        fs::remove_file(&file)?;
    }
    // The disk may be full.
    if fs::read(&file).ok().as_deref() != Some(text.as_bytes()) {
        fs::write(file, text)?;
    }
    Ok(())
}

/// Gives every host that is on the names of all hosts; the others get them when they start.
pub(super) fn refresh_hosts_files(paths: &Paths, lab: &Lab) -> anyhow::Result<()> {
    let text = net::hosts_file(lab);
    lab.running().try_for_each(|host| write_etc(&paths.host(&host.name).etc(), "hosts", &text))
}

fn clear_run(place: &HostPaths) -> anyhow::Result<()> {
    disk::remove_directory(&place.run)?;
    for directory in ["lab/bin", "lab/agent", "lab/engine", "lock"] {
        fs::create_dir_all(place.run.join(directory))?;
    }
    Ok(())
}
