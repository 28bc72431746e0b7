//! The first process of a host: mounts what a host has of its own, then keeps engine and agent
//! running until it is killed, and with it everything else in its pid namespace.

mod mounts;
mod restart;
mod services;

use std::fs;
use std::process::ExitCode;

use anyhow::Context;
use nix::sys::prctl::set_name;
use nix::sys::resource::{RLIM_INFINITY, Resource, setrlimit};
use nix::unistd::sethostname;

use super::launch::HostSpec;
use super::paths::installed;
use super::state::ImageStore;
use restart::Policy;
use services::LabService;

/// Where the agent's directory is mounted: it starts programs from its own directory.
const AGENT_DIRECTORY: &str = "/run/lab/agent";
/// Where the engine's directory is mounted; empty when the host runs the machine's own engine.
const ENGINE_DIRECTORY: &str = "/run/lab/engine";
/// The search path inside a host. The directory of `swarmctl` is mounted there too, because a
/// host's `/tmp`, `/var` and `/run` hide the machine's.
pub(super) const HOST_PATH: &str = "/run/lab/engine:/run/lab/agent:/run/lab/bin:\
    /usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Open files of a host's programs, as the engine's own systemd unit allows at least.
const OPEN_FILES: u64 = 1_048_576;

/// `swarmctl lab host-init`: a host on standard input; does not return while the host is on.
pub(super) fn run() -> anyhow::Result<ExitCode> {
    let spec = HostSpec::from_stdin()?;
    anyhow::ensure!(std::process::id() == 1, "this is for internal use");
    // It was started as `/proc/self/exe` and would be listed as `exe`.
    let _ = set_name(c"lab-init");
    mounts::ensure_all(&spec)?;
    sethostname(spec.host.as_str()).context("cannot set the host name")?;
    fs::write("/proc/sys/net/ipv4/ip_forward", "1").context("cannot switch on forwarding")?;
    let _ = setrlimit(Resource::RLIMIT_NOFILE, OPEN_FILES, OPEN_FILES);
    let _ = setrlimit(Resource::RLIMIT_NPROC, RLIM_INFINITY, RLIM_INFINITY);
    choose_iptables();
    close_forwarding()?;
    let driver = mounts::storage_driver("/var/lib/docker".as_ref(), spec.programs.image_store)?;
    services::supervise(services(&spec, driver))
}

fn services(spec: &HostSpec, driver: &str) -> Vec<LabService> {
    let engine = LabService::new("engine", engine_command(spec, driver), Policy::Always);
    let agent = spec.programs.agent.as_ref().map(|agent| {
        let file = agent.file_name().unwrap_or_default().to_string_lossy();
        let program = format!("{AGENT_DIRECTORY}/{file}");
        let mut command = vec![program, "--advertise-addr".into(), spec.address.to_string()];
        command.extend(spec.programs.agent_flags.iter().cloned());
        LabService::new("agent", command, Policy::UnlessItEndsWell)
    });
    std::iter::once(engine).chain(agent).collect()
}

fn engine_command(spec: &HostSpec, driver: &str) -> Vec<String> {
    let fixed = [
        "dockerd",
        "--host=unix:///run/docker.sock",
        "--data-root=/var/lib/docker",
        "--exec-root=/run/docker",
        "--pidfile=/run/docker.pid",
        "--log-level=warn",
    ];
    let mut command: Vec<String> = fixed.map(String::from).into();
    let flags = &spec.programs.engine_flags;
    if !flags.iter().any(|flag| flag.starts_with("--storage-driver")) {
        command.push(format!("--storage-driver={driver}"));
    }
    if spec.programs.image_store == ImageStore::Containerd {
        command.push("--feature=containerd-snapshotter=true".into());
    }
    if spec.programs.engine.is_some() {
        // The search path alone is not enough: the machine's own, in `/usr/libexec`, would be first.
        command.push(format!("--init-path={ENGINE_DIRECTORY}/docker-init"));
        command.push(format!("--userland-proxy-path={ENGINE_DIRECTORY}/docker-proxy"));
    }
    command.extend(flags.iter().cloned());
    command
}

/// Sets the forwarding policy to drop, as the engine does on normal hosts when it enables
/// forwarding. Here the agent may have enabled it first.
fn close_forwarding() -> anyhow::Result<()> {
    let status = installed("iptables").args(["-w", "-P", "FORWARD", "DROP"]).status();
    let status = status.context("cannot start iptables")?;
    anyhow::ensure!(status.success(), "iptables cannot close the FORWARD chain: {status}");
    Ok(())
}

/// Falls back to the older backend of `iptables` where the kernel lacks what the newer one needs.
///
/// The choice is a link in the host's own `/etc`, so it does not touch the machine's.
fn choose_iptables() {
    let works = |program: &str| {
        ["-N", "-X"].iter().all(|action| {
            let probe = installed(program).args(["-t", "nat", action, "lab-probe"]).output();
            probe.is_ok_and(|probe| probe.status.success())
        })
    };
    if works("iptables") || !works("iptables-legacy") {
        return;
    }
    for program in ["iptables", "ip6tables"] {
        let link = format!("/etc/alternatives/{program}");
        let legacy = format!("/usr/sbin/{program}-legacy");
        let _ = fs::remove_file(&link);
        if let Err(error) = std::os::unix::fs::symlink(&legacy, &link) {
            eprintln!("cannot choose {legacy}: {error}");
        }
    }
}
