//! Measures swarmctl beside its peers in one run, on lab hosts of this machine.

mod api;
mod cluster;
mod ingress;
mod orchestration;
mod report;
mod scale;
mod simulated_agent;
mod usage;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Parser, ValueEnum};

use cluster::{Cluster, SWARM, SWARMCTL};
use ingress::Layer;
use orchestration::Loss;
use report::Report;

/// Measure swarmctl beside Docker Swarm mode and HAProxy. Needs root and an idle machine
#[derive(Parser)]
struct Arguments {
    /// What to measure [default: everything]
    cases: Vec<Case>,
    /// How often; the table shows medians
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// How long a load or a rest lasts
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Instead of the cases: load one manager with this many simulated agents
    #[arg(long, value_name = "N,…", value_delimiter = ',', conflicts_with_all = ["cases", "rounds", "seconds"])]
    nodes: Vec<u64>,
    /// Tasks to start on the simulated agents
    #[arg(long, default_value_t = 100_000, requires = "nodes")]
    tasks: usize,
    /// The build to measure [default: the directory of this program]
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Write every sample to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Case {
    /// CPU and memory of an empty cluster
    Idle,
    /// Starting 50 replicas
    Start,
    /// Requests through a published port
    Ingress,
    /// Requests through an HTTP route; beside Traefik too, if it is installed
    Routes,
    /// Replacing a killed container
    Respawn,
    /// Replacing the tasks of a lost worker and of a lost leader
    Failover,
    /// Creating services
    Writes,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let programs = match &arguments.programs {
        Some(directory) => directory.clone(),
        None => std::env::current_exe()?.with_file_name(""),
    };
    let mut report = Report::new()?;
    // What was measured before a failure is still worth printing.
    let outcome = if arguments.nodes.is_empty() {
        Cluster::up(SWARMCTL, &programs)
            .and_then(|ours| run(&arguments, &ours, &Cluster::up(SWARM, &programs)?, &mut report))
    } else {
        let measure = |nodes: &u64| scale::measure(&programs, *nodes, arguments.tasks, &mut report);
        arguments.nodes.iter().try_for_each(measure)
    };
    print!("{report}");
    if let Some(file) = &arguments.json {
        std::fs::write(file, serde_json::to_vec_pretty(&report)?)
            .with_context(|| format!("cannot write {}", file.display()))?;
    }
    outcome
}

fn run(arguments: &Arguments, ours: &Cluster, swarm: &Cluster, report: &mut Report) -> Result<()> {
    let cases = if arguments.cases.is_empty() { Case::value_variants() } else { &arguments.cases };
    let duration = Duration::from_secs(arguments.seconds);
    for case in cases {
        for round in 0..arguments.rounds {
            let both = if round % 2 == 0 { [ours, swarm] } else { [swarm, ours] };
            match case {
                Case::Idle => orchestration::idle(both, duration, report)?,
                Case::Ingress => ingress::measure(ours, Layer::Tcp, round, duration, report)?,
                Case::Routes => ingress::measure(ours, Layer::Http, round, duration, report)?,
                Case::Start => {
                    both.iter().try_for_each(|one| orchestration::start(one, report))?;
                    orchestration::start_bare(ours, report)?;
                }
                Case::Respawn => {
                    both.iter().try_for_each(|one| orchestration::respawn(one, report))?
                }
                Case::Failover => {
                    for loss in [Loss::Worker, Loss::Leader] {
                        both.iter()
                            .try_for_each(|one| orchestration::failover(one, loss, report))?;
                    }
                }
                Case::Writes => {
                    both.iter().try_for_each(|one| orchestration::writes(one, report))?
                }
            }
        }
    }
    Ok(())
}
