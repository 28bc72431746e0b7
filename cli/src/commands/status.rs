//! `status`: the cluster's health, and each problem with its remedy.

use std::process::ExitCode;

use anstyle::AnsiColor;
use clap::Args;
use futures_util::future::join_all;
use model::api::{ClusterHealth, ClusterProblem, ClusterStatus, Share};

use super::common::needs_newer_managers;
use crate::client::{CallError, Client, DockerError};
use crate::output::{Format, Table, print, print_raw};
use crate::screen::{coloured, paragraph, printable};
use crate::wait::last_lines;

/// The column at which a problem's text starts.
const INDENT: usize = 10;
/// Lines of a failed task's log that are shown.
const LOG_LINES: usize = 5;

/// `swarmctl status`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarmctl status\n  \
    swarmctl status > /dev/null || page-me\n\n\
    Exit code: 0 when the cluster is healthy or only changing, 1 when something needs attention.")]
pub struct StatusArgs {
    /// Output format: table, json, yaml, or a template such as '{{.Health}}'
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
}

/// Prints the status, with a problem that only this host knows; exits with 1 if the cluster needs attention.
///
/// # Errors
/// Those of the call.
pub async fn run(
    client: &Client,
    args: &StatusArgs,
    local: Option<ClusterProblem>,
) -> anyhow::Result<ExitCode> {
    let mut status: ClusterStatus = client.get("/status").await.map_err(explained)?;
    if let Some(problem) = local {
        status.health = status.health.max(problem.severity);
        let at = status.problems.partition_point(|it| it.severity > problem.severity);
        status.problems.insert(at, problem);
    }
    match args.format {
        Format::Table => {
            let word = coloured(word(status.health), colour(status.health));
            let (name, counts) = (printable(&status.name), counts(&status));
            print_raw(&format!("Cluster {name}: {word}\n{counts}\n"))?;
            let groups = ClusterProblem::grouped(&status.problems);
            let problems = groups.iter().map(|(cause, effects)| describe(client, cause, effects));
            print_raw(&join_all(problems).await.concat())?;
            if let more @ 1.. = status.more_problems {
                print(&format!("\nand {more} more: swarmctl service ls, swarmctl node ls\n"))?;
            }
        }
        _ => args.format.print(std::slice::from_ref(&status), &Table::default())?,
    }
    Ok(ExitCode::from(u8::from(status.health >= ClusterHealth::Warning)))
}

fn explained(error: CallError) -> anyhow::Error {
    if !error.is(DockerError::NoLeader) {
        return needs_newer_managers(error);
    }
    anyhow::anyhow!(
        "{error}\nRunning containers are not affected, but failed ones are not replaced.\n\
         Ask another manager, in case only this one is cut off, or start the others; \
         `swarmctl doctor` shows which ones this host reaches.\n\
         Only if they are lost for good: swarmctl init --force-new-cluster"
    )
}

pub(super) fn word(health: ClusterHealth) -> &'static str {
    match health {
        ClusterHealth::Healthy => "healthy",
        ClusterHealth::Changing => "changing",
        ClusterHealth::Warning => "warning",
        ClusterHealth::Critical => "critical",
    }
}

fn colour(health: ClusterHealth) -> Option<AnsiColor> {
    match health {
        ClusterHealth::Healthy => Some(AnsiColor::Green),
        ClusterHealth::Changing => None,
        ClusterHealth::Warning => Some(AnsiColor::Yellow),
        ClusterHealth::Critical => Some(AnsiColor::Red),
    }
}

fn counts(status: &ClusterStatus) -> String {
    let [nodes, managers, services, tasks] =
        [status.nodes, status.managers, status.services, status.tasks]
            .map(|Share { good, all }| format!("{good}/{all}"));
    format!(
        "Nodes {nodes} ready, managers {managers}, services {services} healthy, tasks {tasks} running"
    )
}

async fn describe(
    client: &Client,
    problem: &ClusterProblem,
    effects: &[&ClusterProblem],
) -> String {
    let label = format!("{:INDENT$}", word(problem.severity).to_uppercase());
    let mut text = format!(
        "\n{}{}\n",
        coloured(&label, colour(problem.severity)),
        paragraph(&problem.summary, INDENT)
    );
    if let Some(task) = &problem.task_id {
        let lines = last_lines(client, task).await;
        for line in &lines[lines.len().saturating_sub(LOG_LINES)..] {
            text += &format!("{:INDENT$}| {}\n", "", paragraph(line, INDENT + 2));
        }
    }
    if !problem.remedy.is_empty() {
        text += &format!("{:INDENT$}{}\n", "", paragraph(&problem.remedy, INDENT));
    }
    for effect in effects {
        let remedy = if effect.remedy == problem.remedy { "" } else { effect.remedy.as_str() };
        let line = format!("{} {remedy}", effect.summary);
        text += &format!("{:INDENT$}- {}\n", "", paragraph(line.trim_end(), INDENT + 2));
    }
    text
}
