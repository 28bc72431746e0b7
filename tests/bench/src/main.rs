//! Measures swarmctl beside its peers in one run, on lab hosts of this machine.

mod api;
mod cluster;
mod deploys;
mod encryption;
mod etcd;
mod growth;
mod ingress;
mod open_loop;
mod orchestration;
mod rates;
mod report;
mod scale;
mod simulated_agent;
mod udp;
mod usage;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Parser, ValueEnum};

use cluster::{Cluster, SWARM, SWARMCTL};
use etcd::Etcd;
use ingress::Layer;
use orchestration::Loss;
use report::Report;

/// Simulated agents share the processors with the manager, so they should cost little.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measure swarmctl beside Docker Swarm mode, etcd and HAProxy. Needs root and an idle machine
#[derive(Parser)]
struct Arguments {
    /// What to measure [default: everything]
    cases: Vec<Case>,
    /// How often each case runs; the table shows medians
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
    /// Requests through an HTTP route; beside Traefik too, if it is installed
    Routes,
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
    if cases
        .iter()
        .any(|case| !matches!(case, Case::Deploys | Case::Encryption | Case::Scale | Case::Growth))
    {
        let clusters = [&Cluster::up(SWARMCTL, programs)?, &Cluster::up(SWARM, programs)?];
        for case in cases {
            beside_peers(*case, arguments, clusters, programs, report)?;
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
                scale::measure(programs, *nodes, tasks, report)?;
            }
        }
        if cases.contains(&Case::Growth) {
            growth::measure(programs, report)?;
        }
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
    [ours, swarm]: [&Cluster; 2],
    programs: &Path,
    report: &mut Report,
) -> Result<()> {
    let duration = Duration::from_secs(arguments.seconds);
    // Only while it is measured, because it is never idle.
    let etcd =
        matches!(case, Case::Writes | Case::Failover).then(|| Etcd::up(programs)).transpose()?;
    for round in 0..arguments.rounds {
        let both = if round % 2 == 0 { [ours, swarm] } else { [swarm, ours] };
        match case {
            Case::Idle => orchestration::idle(both, duration, report)?,
            Case::Ingress => ingress::measure(ours, Layer::Tcp, round, duration, report)?,
            Case::Udp => udp::measure(ours, round, duration, report)?,
            Case::Routes => ingress::measure(ours, Layer::Http, round, duration, report)?,
            Case::Start => {
                let sizes = arguments.replicas.iter().map(|replicas| usize::from(*replicas));
                for replicas in sizes.clone() {
                    both.iter().try_for_each(|one| orchestration::start(one, replicas, report))?;
                    orchestration::start_bare(ours, replicas, report)?;
                }
                let most = sizes.max().unwrap_or(1);
                both.iter()
                    .try_for_each(|one| orchestration::scale_up(one, most / 5, most, report))?;
            }
            Case::Respawn => {
                both.iter().try_for_each(|one| orchestration::respawn(one, report))?;
                orchestration::respawn_bare(ours, report)?;
            }
            Case::Writes => {
                both.iter().try_for_each(|one| rates::of_cluster(one, report))?;
                etcd.iter().try_for_each(|etcd| rates::of_etcd(etcd, ours, report))?;
            }
            Case::Failover => {
                for loss in [Loss::Worker, Loss::Leader] {
                    both.iter().try_for_each(|one| orchestration::failover(one, loss, report))?;
                }
                ingress::failover(ours, report)?;
                etcd.iter().try_for_each(|etcd| etcd.failover(report))?;
            }
            Case::Deploys | Case::Encryption | Case::Scale | Case::Growth => {}
        }
    }
    Ok(())
}
