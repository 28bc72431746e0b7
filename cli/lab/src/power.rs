//! Powers hosts on and off, freezes them, and restarts their programs.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use nix::sys::signal::Signal;

use super::args::{Program, RestartArgs};
use super::cgroup::{self, Motion};
use super::engine::EngineApi;
use super::names::HostName;
use super::paths::{HostPaths, Paths};
use super::state::{Lab, LabHost, Power};
use super::{Usage, disk, launch, lock, net};

/// How long an engine may take to answer after its host was powered on.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a program may take to be stopped and started.
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a socket is tried.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// `lab kill`.
pub(super) fn kill(paths: &Paths, hosts: &[HostName]) -> anyhow::Result<()> {
    let (_lock, mut lab) = lock::known(paths)?;
    let found = lab.find(hosts)?;
    power_off(paths, &mut lab, &found)
}

/// A power cut: nothing that the dying processes send or write arrives.
fn power_off(paths: &Paths, lab: &mut Lab, hosts: &[LabHost]) -> anyhow::Result<()> {
    let mut hosts = hosts.to_vec();
    hosts.sort_by_key(|host| host.address);
    hosts.dedup();
    // First, so that `start` replaces a host that this command leaves half dead.
    for host in &hosts {
        lab.host_mut(&host.name)?.power = Power::Off;
    }
    lab.save(paths)?;
    let lab = &*lab;
    let (on, off): (Vec<_>, Vec<_>) = hosts.into_iter().partition(|host| host.init().is_some());
    let silenced = net::silence(&paths.switch(), &on);
    each(&on, |host| {
        let place = paths.host(&host.name);
        let set_motion = |motion| cgroup::set_motion(&lab.cgroups, &host.name, motion);
        // So that no program sees its disk fail. Where nothing can freeze, one may for a moment.
        let frozen = lab.disk_size.is_some() && set_motion(Motion::Frozen).is_ok();
        // Before the host ends: unmounting its containers would sync the disk.
        let dropped = disk::cut_power(&place);
        if let Some(init) = host.init() {
            init.kill();
        }
        if frozen || matches!(host.power, Power::Paused(_)) {
            // A frozen process dies only when it is thawed.
            set_motion(Motion::Free)?;
        }
        if let Some(init) = host.init() {
            init.wait_ended()?;
        }
        dropped.and(disk::remount(&place))
    })?;
    each(&off, |host| {
        launch::remove_remains(lab, host)?;
        disk::remount(&paths.host(&host.name))
    })?;
    silenced.context("the hosts are off, but their links were not cut first")
}

/// `lab wipe`.
pub(super) fn wipe(paths: &Paths, hosts: &[HostName]) -> anyhow::Result<()> {
    let (_lock, lab) = lock::known(paths)?;
    let found = lab.find(hosts)?;
    let on: Vec<_> =
        found.iter().filter(|host| host.init().is_some()).map(|host| host.name.as_str()).collect();
    if !on.is_empty() {
        bail!(Usage(format!(
            "only hosts that are off can be wiped; run `swarmctl lab kill --name {} {}` first",
            lab.name,
            on.join(" ")
        )));
    }
    for host in &found {
        launch::remove_remains(&lab, host)?;
        disk::erase(&paths.host(&host.name))
            .with_context(|| format!("cannot erase the disk of {}", host.name))?;
    }
    Ok(())
}

/// `lab start`.
pub(super) fn start(paths: &Paths, hosts: &[HostName]) -> anyhow::Result<()> {
    let (lock, mut lab) = lock::known(paths)?;
    lab.find(hosts)?;
    ensure_on(paths, &mut lab, hosts)?;
    drop(lock);
    wait_booted(paths, &lab, hosts)
}

/// `lab pause` and `lab resume`.
pub(super) fn set_motion(paths: &Paths, hosts: &[HostName], motion: Motion) -> anyhow::Result<()> {
    let (_lock, mut lab) = lock::known(paths)?;
    for host in lab.find(hosts)? {
        let boot = host.live_boot()?.clone();
        cgroup::set_motion(&lab.cgroups, &host.name, motion)?;
        lab.host_mut(&host.name)?.power = match motion {
            Motion::Frozen => Power::Paused(boot),
            Motion::Free => Power::On(boot),
        };
    }
    lab.save(paths)
}

/// `lab restart`.
pub(super) fn restart(paths: &Paths, args: &RestartArgs) -> anyhow::Result<()> {
    let lab = Lab::load_known(paths)?;
    let hosts = lab.find(&args.hosts)?;
    let signal = if args.kill { Signal::SIGKILL } else { Signal::SIGTERM };
    each(&hosts, |host| request_restart(paths, host, args.what, signal))?;
    if args.what == Program::Engine {
        each(&hosts, |host| wait_for_engine(paths, host))?;
    }
    Ok(())
}

/// Returns when the new process runs.
fn request_restart(
    paths: &Paths,
    host: &LabHost,
    program: Program,
    signal: Signal,
) -> anyhow::Result<()> {
    let program = if program == Program::Agent { "agent" } else { "engine" };
    let place = paths.host(&host.name);
    anyhow::ensure!(host.init().is_some(), "it is off");
    anyhow::ensure!(!matches!(host.power, Power::Paused(_)), "it is paused");
    let mut init = UnixStream::connect(place.init_socket()).context("cannot reach its init")?;
    init.set_read_timeout(Some(RESTART_TIMEOUT))?;
    writeln!(init, "restart {program} {signal}")?;
    let mut answer = String::new();
    init.read_to_string(&mut answer).context("its init does not answer")?;
    anyhow::ensure!(answer == "ok\n", "{}", answer.trim());
    Ok(())
}

/// Hosts that run with other flags than the lab's are powered off, agents of an older build are
/// restarted.
pub(super) fn ensure_up_to_date(paths: &Paths, lab: &mut Lab) -> anyhow::Result<()> {
    let build = launch::agent_build(&lab.programs);
    let mut outdated = Vec::new();
    let mut old_agents = Vec::new();
    for host in lab.running() {
        let boot = host.boot().expect("it has an init");
        if boot.programs != lab.programs_of(host) {
            eprintln!("{}: restarts, its flags have changed", host.name);
            outdated.push(host.clone());
        } else if boot.agent_build != build && matches!(host.power, Power::On(_)) {
            eprintln!("{}: restarts its agent, the program has changed", host.name);
            old_agents.push(host.clone());
        }
    }
    each(&outdated, |host| disk::sync(&paths.host(&host.name)))?;
    power_off(paths, lab, &outdated)?;
    each(&old_agents, |host| request_restart(paths, host, Program::Agent, Signal::SIGTERM))?;
    for host in &old_agents {
        if let Power::On(boot) = &mut lab.host_mut(&host.name)?.power {
            boot.agent_build.clone_from(&build);
        }
    }
    lab.save(paths)
}

/// Powers on those of the hosts that are off, all at once, and records their processes.
pub(super) fn ensure_on(paths: &Paths, lab: &mut Lab, names: &[HostName]) -> anyhow::Result<()> {
    lab.cgroups.extend(cgroup::bases(&lab.name)?);
    for host in &mut lab.hosts {
        if host.init().is_none() {
            host.power = Power::Off;
        }
    }
    lab.save(paths)?;
    let wanted = lab.find(names)?;
    let off: Vec<LabHost> = wanted.into_iter().filter(|host| host.power == Power::Off).collect();
    let before = lab.clone();
    let shared = Mutex::new(lab);
    each(&off, |host| {
        let boot = launch::power_on(paths, &before, host)?;
        let mut lab = shared.lock().expect("no holder panics");
        lab.host_mut(&host.name)?.power = Power::On(boot);
        lab.save(paths)
    })
}

/// Waits for the hosts' engines, and syncs what setting the hosts up has written.
pub(super) fn wait_booted(paths: &Paths, lab: &Lab, names: &[HostName]) -> anyhow::Result<()> {
    let hosts = lab.find(names)?;
    each(&hosts, |host| wait_for_engine(paths, host))?;
    each(&hosts, |host| disk::sync(&paths.host(&host.name)))
}

/// Waits until the host's engine answers, unless the host is paused.
fn wait_for_engine(paths: &Paths, host: &LabHost) -> anyhow::Result<()> {
    let place = paths.host(&host.name);
    let engine = EngineApi::at(place.engine_socket());
    let deadline = Instant::now() + ENGINE_TIMEOUT;
    while !matches!(host.power, Power::Paused(_)) && !engine.answers() {
        if host.init().is_none() {
            let [init, engine] = ["init", "engine"].map(|program| last_words(&place, program));
            bail!("it died at once: {init}; {engine}");
        }
        if Instant::now() > deadline {
            let printed = last_words(&place, "engine");
            bail!("its engine does not answer after {} s: {printed}", ENGINE_TIMEOUT.as_secs());
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// How many lines of a log are quoted in an error.
const LOG_TAIL_LINES: usize = 3;

/// The last lines that a program of a host wrote.
pub(super) fn last_words(place: &HostPaths, program: &str) -> String {
    let text = fs::read(place.log(program)).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines = without_usage(&text).lines();
    let lines: Vec<&str> = lines.filter(|line| !line.trim().is_empty()).collect();
    match &lines[lines.len().saturating_sub(LOG_TAIL_LINES)..] {
        [] => format!("its {program} left no message"),
        last => format!("its {program} reported: {}", last.join(" | ")),
    }
}

/// Omits the usage text that an engine prints after reporting a bad flag.
fn without_usage(text: &str) -> &str {
    match text.rsplit_once("\nUsage:") {
        Some((printed, usage)) if !usage.contains("\ntime=") => printed,
        _ => text,
    }
}

/// Does something for every host at the same time; the error names every host where it failed.
pub(super) fn each(
    hosts: &[LabHost],
    action: impl Fn(&LabHost) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<()> {
    let failure = |host: &LabHost| action(host).err().map(|it| format!("{}: {it:#}", host.name));
    let failures: Vec<String> = thread::scope(|scope| {
        let running = Vec::from_iter(hosts.iter().map(|host| scope.spawn(|| failure(host))));
        running.into_iter().filter_map(|it| it.join().expect("no action panics")).collect()
    });
    if failures.is_empty() { Ok(()) } else { bail!("{}", failures.join("\n          ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_flags_hides_no_message() {
        let printed = "Status: unknown flag: --nonsense\nSee 'dockerd --help'.\n";
        let usage =
            "\nUsage:\tdockerd [OPTIONS]\n\nOptions:\n  -v, --version   Print it\n, Code: 125\n";
        assert_eq!(without_usage(&format!("{printed}{usage}")), printed);
        assert_eq!(without_usage(printed), printed);
        let later = format!("{printed}{usage}time=\"…\" level=info msg=\"Starting up\"\n");
        assert_eq!(without_usage(&later), later, "another start came after it");
    }
}
