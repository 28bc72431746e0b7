//! Measures swarmctl beside its peers in one run, on lab hosts of this machine.

mod api;
mod bounds;
mod cluster;
mod deploys;
mod encryption;
mod etcd;
mod growth;
mod hosts;
mod ingress;
mod longevity;
mod nomad;
mod open_loop;
mod orchestration;
mod proxies;
mod rates;
mod report;
mod scale;
mod simulated_agent;
mod systems;
mod udp;
mod usage;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Parser, ValueEnum};

use cluster::{Cluster, RELEASE, SWARM, SWARMCTL, find_program};
use etcd::Etcd;
use nomad::{NOMAD, Nomad, TUNED_NOMAD};
use orchestration::Loss;
use proxies::Layer;
use report::Report;
use systems::Orchestrator;

/// Simulated agents share the processors with the manager, so they should cost little.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measure swarmctl beside Docker Swarm mode, etcd, HAProxy and, if they are installed, Nomad, Caddy
/// and Traefik. Needs root and an idle machine
#[derive(Parser)]
struct Arguments {
    /// What to measure [default: everything]
    cases: Vec<Case>,
    /// How often each case runs; the table shows medians and ranges. `hosts` and `longevity` run once
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// How long a load or a rest lasts
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// How many replicas `start` starts; it also scales up from a fifth of the largest number
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "5,20,50", value_parser = clap::value_parser!(u16).range(1..=200))]
    replicas: Vec<u16>,
    /// The cluster sizes of `scale`
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "50,1000,10000")]
    nodes: Vec<u64>,
    /// Tasks that `scale` starts for each node; at least 10,000 in all
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    tasks_per_node: u64,
    /// The cluster size of `hosts`; each needs about 200 MiB
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u8).range(5..=100))]
    hosts: u8,
    /// How long `longevity` runs
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    minutes: u64,
    /// An earlier build to measure in the same rounds
    #[arg(long, value_name = "DIR")]
    release: Option<PathBuf>,
    /// The build to measure [default: the directory of this program]
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Write every sample to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Case {
    /// CPU and memory of an empty cluster, and the size of the programs
    Idle,
    /// Starting the replicas of a service
    Start,
    /// Requests through a published port
    Ingress,
    /// Datagrams through a published UDP port
    Udp,
    /// Requests through an HTTP route
    Routes,
    /// The same with TLS
    Tls,
    /// A rolling update
    Update,
    /// Replacing a killed container
    Respawn,
    /// Creating and inspecting services, beside etcd's puts and gets
    Writes,
    /// Replacing the tasks of a lost worker and of a lost leader, and routing around them
    Failover,
    /// Updates with a health check, of a built image, and of one replica with an open stream
    Deploys,
    /// Throughput of an encrypted network, beside WireGuard alone
    Encryption,
    /// One manager with simulated agents
    Scale,
    /// One manager with more and more services, watchers and log entries, and with larger stacks
    Growth,
    /// Many real hosts with encryption: join, deploy, update, rotate the keys, lose a fifth
    Hosts,
    /// Thousands of deploys, backups, one-off commands and logins on one cluster
    Longevity,
}

impl Case {
    fn has_own_hosts(self) -> bool {
        use Case::*;
        matches!(self, Deploys | Encryption | Scale | Growth | Hosts | Longevity)
    }

    fn includes_nomad(self) -> bool {
        matches!(self, Case::Idle | Case::Start | Case::Update | Case::Respawn | Case::Failover)
    }
}

/// The clusters that take turns.
struct Contestants {
    /// This build first.
    builds: Vec<Cluster>,
    swarm: Cluster,
    nomads: Vec<Nomad>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let programs = match &arguments.programs {
        Some(directory) => directory.clone(),
        None => std::env::current_exe()?.with_file_name(""),
    };
    let mut report = Report::new()?;
    // What was measured before a failure is still worth printing.
    let outcome = run(&arguments, &programs, &mut report);
    print!("{report}");
    if let Some(file) = &arguments.json {
        std::fs::write(file, serde_json::to_vec_pretty(&report)?)
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    outcome
}

fn run(arguments: &Arguments, programs: &Path, report: &mut Report) -> Result<()> {
    let cases = if arguments.cases.is_empty() { Case::value_variants() } else { &arguments.cases };
    if cases.contains(&Case::Idle) {
        report.add("All programs on disk: MB", SWARMCTL, size(programs)? as f64 / 1e6);
    }
    let mut agents = vec![(SWARMCTL, programs.join("agent"))];
    agents.extend(arguments.release.iter().map(|it| (RELEASE, it.join("agent"))));
    if cases.iter().any(|case| !case.has_own_hosts()) {
        let builds =
            agents.iter().map(|(system, agent)| Cluster::up(system, programs, Some(agent)));
        let (builds, swarm) = (builds.collect::<Result<_>>()?, Cluster::up(SWARM, programs, None)?);
        let mut all = Contestants { builds, swarm, nomads: Vec::new() };
        for &case in cases.iter().filter(|case| !case.has_own_hosts()) {
            // Only while they are measured, because they are the busiest at rest.
            match find_program("nomad").filter(|_| case.includes_nomad()) {
                None => all.nomads.clear(),
                Some(_) if !all.nomads.is_empty() => {}
                Some(program) => {
                    for system in [NOMAD, TUNED_NOMAD] {
                        all.nomads.push(Nomad::up(system, programs, &program)?);
                    }
                }
            }
            beside_peers(case, arguments, &all, programs, report)?;
        }
    }
    if cases.contains(&Case::Deploys) {
        deploys::measure(programs, arguments.rounds, report)?;
    }
    if cases.contains(&Case::Encryption) {
        encryption::measure(arguments.rounds, Duration::from_secs(arguments.seconds), report)?;
    }
    for _ in 0..arguments.rounds {
        if cases.contains(&Case::Scale) {
            for nodes in &arguments.nodes {
                let tasks = (nodes * arguments.tasks_per_node).try_into()?;
                for (system, agent) in &agents {
                    scale::measure(programs, (system, agent), *nodes, tasks, report)?;
                }
            }
        }
        if cases.contains(&Case::Growth) {
            growth::measure(programs, report)?;
        }
    }
    if cases.contains(&Case::Hosts) {
        hosts::measure(programs, arguments.hosts.into(), report)?;
    }
    if cases.contains(&Case::Longevity) {
        longevity::measure(programs, Duration::from_mins(arguments.minutes), report)?;
    }
    Ok(())
}

/// The bytes of what a host installs.
fn size(programs: &Path) -> Result<u64> {
    let size = |name| {
        let file = programs.join(name);
        Ok(file.metadata().with_context(|| format!("cannot read {}", file.display()))?.len())
    };
    ["agent", "container-gate", "container-init", "orchestrator", "swarmctl"]
        .map(size)
        .into_iter()
        .sum()
}

fn beside_peers(
    case: Case,
    arguments: &Arguments,
    Contestants { builds, swarm, nomads }: &Contestants,
    programs: &Path,
    report: &mut Report,
) -> Result<()> {
    let duration = Duration::from_secs(arguments.seconds);
    // Only while it is measured, because it is never idle.
    let etcd =
        matches!(case, Case::Writes | Case::Failover).then(|| Etcd::up(programs)).transpose()?;
    let ours = &builds[0];
    for round in 0..arguments.rounds {
        let (mut own, mut dockers) = (Vec::from_iter(builds), Vec::from_iter(builds));
        dockers.push(swarm);
        let mut all = Vec::from_iter(dockers.iter().map(|it| *it as &dyn Orchestrator));
        all.extend(nomads.iter().map(|it| it as &dyn Orchestrator));
        if round % 2 == 1 {
            own.reverse();
            dockers.reverse();
            all.reverse();
        }
        let mut load = |layer| {
            own.iter().try_for_each(|it| ingress::measure(it, layer, round, duration, report))
        };
        match case {
            Case::Ingress => load(Layer::Tcp)?,
            Case::Routes => load(Layer::Http)?,
            Case::Tls => load(Layer::Https)?,
            Case::Idle => orchestration::idle(&all, duration, report)?,
            Case::Udp => udp::measure(ours, round, duration, report)?,
            Case::Start => {
                let sizes = arguments.replicas.iter().map(|replicas| usize::from(*replicas));
                for replicas in sizes.clone() {
                    all.iter().try_for_each(|one| orchestration::start(*one, replicas, report))?;
                    orchestration::start_bare(ours, replicas, report)?;
                }
                let most = sizes.max().unwrap_or(1);
                dockers
                    .iter()
                    .try_for_each(|one| orchestration::scale_up(one, most / 5, most, report))?;
            }
            Case::Update => all.iter().try_for_each(|one| orchestration::update(*one, report))?,
            Case::Respawn => {
                all.iter().try_for_each(|one| orchestration::respawn(*one, report))?;
                orchestration::respawn_bare(ours, report)?;
            }
            Case::Writes => {
                dockers.iter().try_for_each(|one| rates::of_cluster(one, report))?;
                etcd.iter().try_for_each(|etcd| rates::of_etcd(etcd, ours, report))?;
            }
            Case::Failover => {
                all.iter().try_for_each(|it| orchestration::failover(*it, Loss::Worker, report))?;
                dockers
                    .iter()
                    .try_for_each(|it| orchestration::failover(*it, Loss::Leader, report))?;
                ingress::failover(ours, report)?;
                etcd.iter().try_for_each(|etcd| etcd.failover(report))?;
            }
            Case::Deploys
            | Case::Encryption
            | Case::Scale
            | Case::Growth
            | Case::Hosts
            | Case::Longevity => {}
        }
    }
    Ok(())
}
