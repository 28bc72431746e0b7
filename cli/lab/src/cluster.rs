//! Joins the hosts of a lab to one cluster, by the same commands that a user would type.

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};

use super::Usage;
use super::engine::EngineApi;
use super::paths::Paths;
use super::power;
use super::state::{HostRole, Lab, LabHost};

/// The port where managers take joins.
const JOIN_PORT: u16 = 2377;
/// How long an agent may take to answer at its socket.
const AGENT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a join is tried again: the manager may still be choosing a leader.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs this program itself against an agent; returns its output.
fn own(socket: &Path, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("/proc/self/exe")
        .arg("--host")
        .arg(format!("unix://{}", socket.display()))
        .args(arguments)
        .output()?;
    if !output.status.success() {
        let printed = String::from_utf8_lossy(&output.stderr);
        let printed = format!("`swarmctl {}` failed: {}", arguments[0], printed.trim());
        // Rejected permanently: a retry would fail too.
        ensure!(output.status.code() != Some(2), Usage(printed));
        bail!(printed);
    }
    String::from_utf8(output.stdout).context("not text")
}

/// Brings every host that is on into one cluster; those that are in it already stay as they are.
pub(super) fn ensure_formed(paths: &Paths, lab: &Lab) -> anyhow::Result<()> {
    let on: Vec<LabHost> = lab.running().cloned().collect();
    power::each(&on, |host| wait_for_agent(paths, host))?;
    let socket = |host: &LabHost| paths.host(&host.name).cluster_socket();
    let mut seen = Vec::new();
    for host in &on {
        let is_member = EngineApi::at(socket(host)).is_in_cluster();
        seen.push((host, is_member.with_context(|| format!("cannot query {}", host.name))?));
    }
    let Some(plan) = plan(&seen)? else { return Ok(()) };
    if plan.creates_cluster {
        eprintln!("{}: makes a cluster", plan.manager.name);
        let address = plan.manager.address.to_string();
        own(&socket(plan.manager), &["init", "--advertise-addr", &address])?;
    }
    let manager = format!("{}:{JOIN_PORT}", plan.manager.address);
    for hosts in plan.joining.chunk_by(|a, b| a.role == b.role) {
        let role = hosts[0].role.to_string();
        let token = own(&socket(plan.manager), &["token", &role, "--quiet"])?;
        for host in hosts {
            let address = host.address.to_string();
            eprintln!("{}: joins as {role}", host.name);
            let join = ["join", "--token", token.trim(), "--advertise-addr", &address, &manager];
            retry(|| own(&socket(host), &join).map(drop))
                .with_context(|| format!("{} cannot join", host.name))?;
        }
    }
    Ok(())
}

/// The steps that join all hosts into one cluster.
struct Plan<'a> {
    manager: &'a LabHost,
    creates_cluster: bool,
    /// Managers first.
    joining: Vec<&'a LabHost>,
}

/// `seen` says of each host whether it is a member. Nothing when all are.
fn plan<'a>(seen: &[(&'a LabHost, bool)]) -> anyhow::Result<Option<Plan<'a>>> {
    let hosts = |is_member| seen.iter().filter(move |it| it.1 == is_member).map(|it| it.0);
    let (members, mut joining) = (Vec::from_iter(hosts(true)), Vec::from_iter(hosts(false)));
    if joining.is_empty() {
        return Ok(None);
    }
    let (candidates, missing) = match members[..] {
        [] => (&joining, "no manager is on"),
        _ => (&members, "there are members of a cluster, but none of its managers is on"),
    };
    let manager = *candidates.iter().find(|it| it.role == HostRole::Manager).context(missing)?;
    joining.retain(|host| host.name != manager.name);
    joining.sort_by_key(|host| host.role);
    Ok(Some(Plan { manager, creates_cluster: members.is_empty(), joining }))
}

fn wait_for_agent(paths: &Paths, host: &LabHost) -> anyhow::Result<()> {
    let place = paths.host(&host.name);
    let deadline = Instant::now() + AGENT_TIMEOUT;
    while !EngineApi::at(place.cluster_socket()).answers() {
        if host.init().is_none() || Instant::now() > deadline {
            bail!("its agent does not answer; {}", power::last_words(&place, "agent"));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn retry(mut action: impl FnMut() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    loop {
        match action() {
            Err(error) if !error.is::<Usage>() && Instant::now() < deadline => {
                thread::sleep(POLL_INTERVAL);
            }
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::names::LabName;
    use super::*;

    const IN: bool = true;
    const OUT: bool = false;

    fn lab() -> Lab {
        let mut lab = Lab::empty(LabName::default(), "10.210.0.0/24".parse().expect("a range"));
        lab.grow(HostRole::Worker, 1).expect("grows");
        lab.grow(HostRole::Manager, 2).expect("grows");
        lab
    }

    /// `m2+m1 w1` for "m1 and w1 join m2, which is a member"; `!` for one that is yet to be.
    fn planned(now: [bool; 3]) -> String {
        let lab = lab();
        let seen: Vec<_> = lab.hosts.iter().zip(now).collect();
        match plan(&seen) {
            Err(error) => error.to_string(),
            Ok(None) => "nothing".into(),
            Ok(Some(plan)) => {
                let names: Vec<_> = plan.joining.iter().map(|host| host.name.as_str()).collect();
                let sign = if plan.creates_cluster { "!" } else { "+" };
                format!("{}{sign}{}", plan.manager.name, names.join(" "))
            }
        }
    }

    #[test]
    fn hosts_join_whoever_is_a_member_and_the_first_manager_otherwise() {
        assert_eq!(planned([OUT, OUT, OUT]), "m1!m2 w1");
        assert_eq!(planned([OUT, IN, OUT]), "m2+m1 w1");
        assert_eq!(planned([IN, IN, OUT]), "m1+w1");
        assert_eq!(planned([IN, IN, IN]), "nothing");
    }

    #[test]
    fn a_second_cluster_is_never_made_beside_the_first() {
        assert!(planned([OUT, OUT, IN]).contains("none of its managers is on"));
    }
}
