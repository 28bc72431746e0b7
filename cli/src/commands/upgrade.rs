//! `cluster`: sets up and upgrades hosts, finalizes an upgrade, and repairs a manager's state.

use model::api::{ManagerState, NodeVersion, StateComparison, UpgradeStatus};
use serde_json::Value;

use super::provision::{up, upgrade};
use crate::client::{CallError, Client, encoded};
use crate::names;
use crate::output::{Format, Table, print};
use crate::screen::printable;

/// `swarmctl cluster`
#[derive(Debug, clap::Subcommand)]
pub enum ClusterCommand {
    /// Create a cluster from blank servers over ssh, or add servers to it
    Up(up::UpArgs),
    /// Upgrade the hosts one by one over ssh, and roll back one that fails
    Upgrade(upgrade::UpgradeArgs),
    /// Show the feature level and each host's version, and compare the managers' states
    #[command(after_help = "Examples:\n  \
        swarmctl cluster status\n  \
        swarmctl cluster status --format '{{.Level}}'\n\n\
        Exit code: 1 if a manager's state differs from the leader's, or a manager does not answer.")]
    Status {
        /// Output format: table, json, yaml, or a template such as '{{.Level}}'
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Finish an upgrade and enable its features; prevents downgrading managers
    #[command(after_help = "Every manager must run the new version and answer. Workers can be \
        upgraded later. No container is restarted.\n\nExamples:\n  \
        swarmctl cluster finalize --plan\n  \
        swarmctl cluster finalize")]
    Finalize {
        /// Only name the services whose behaviour would change
        #[arg(long)]
        plan: bool,
    },
    /// Replace a manager's state with the leader's, and save the old one
    #[command(after_help = "Examples:\n  \
        swarmctl cluster resync m2\n  \
        swarmctl backup --replaced m2 m2.json      what m2 had before")]
    Resync {
        /// The manager whose state differs
        #[arg(add = names::of(names::NameKind::Node))]
        node: String,
    },
}

/// Runs the command.
///
/// # Errors
/// Those of the call, and when the managers' states are not known to be equal.
pub async fn run(client: &Client, command: &ClusterCommand) -> anyhow::Result<()> {
    let status = async || client.get::<UpgradeStatus>("/swarm/upgrade").await.map_err(explained);
    match command {
        ClusterCommand::Up(args) => Box::pin(up::run(args)).await,
        ClusterCommand::Upgrade(args) => Box::pin(upgrade::run(client.host(), args)).await,
        ClusterCommand::Status { format } => show(&status().await?, format),
        ClusterCommand::Finalize { plan } => finalize(client, &status().await?, *plan).await,
        ClusterCommand::Resync { node } => {
            // Shows that the leader has these routes: a 404 is then about the node.
            status().await?;
            resync(client, node).await
        }
    }
}

fn explained(error: CallError) -> anyhow::Error {
    if error.is_not_found() {
        return anyhow::anyhow!(
            "the leading manager runs a version without this command; upgrade it first \
             (`swarmctl node ls` shows the leader and each host's version)"
        );
    }
    error.into()
}

fn show(status: &UpgradeStatus, format: &Format) -> anyhow::Result<()> {
    let mut table = Table::new(&["HOSTNAME", "ROLE", "VERSION", "MAX LEVEL", "STATE"]);
    for node in &status.nodes {
        let role = if node.manager.is_some() { "manager" } else { "worker" };
        table.row([
            &printable(&node.hostname),
            role,
            &printable(&node.version),
            &node.supported_level.to_string(),
            &state_of(node),
        ]);
    }
    if *format == Format::Table {
        let (level, target) = (status.level, status.target_level());
        print(&match remaining_steps(status).as_str() {
            "" => format!("Feature level {level}, the latest.\n\n"),
            steps => format!("Feature level {level}. To reach level {target}, {steps}.\n\n"),
        })?;
    }
    format.print(std::slice::from_ref(status), &table)?;
    for node in status.nodes.iter().filter(|_| *format == Format::Table) {
        node.manager.iter().try_for_each(|it| show_replaced(&printable(&node.hostname), it))?;
    }
    let mut managers = status.nodes.iter().filter_map(|node| node.manager.as_ref());
    anyhow::ensure!(
        managers
            .all(|it| matches!(it.comparison, StateComparison::Equal | StateComparison::TooOld)),
        "not every manager is known to have the leader's state; `swarmctl status` says what to do"
    );
    Ok(())
}

/// A leader that has not been upgraded does not know that an upgrade is in progress.
fn remaining_steps(status: &UpgradeStatus) -> String {
    if status.target_level() == status.latest_level {
        return printable(&status.remaining_steps);
    }
    let hosts = printable(&status.old_managers().join(", "));
    format!("upgrade {hosts}, then run `swarmctl cluster finalize`")
}

fn state_of(node: &NodeVersion) -> String {
    let Some(manager) = &node.manager else { return String::new() };
    match manager.comparison {
        _ if node.leader => "leader".to_owned(),
        StateComparison::Equal => format!("equal at entry {}", manager.position),
        StateComparison::Different => format!("DIFFERENT at entry {}", manager.position),
        StateComparison::TooOld => "too old to compare".to_owned(),
        StateComparison::Unknown => "no answer, or behind".to_owned(),
    }
}

/// What finalizing changes for the services that exist.
pub(crate) fn behaviour_changes(status: &UpgradeStatus) -> String {
    match status.changes.as_deref() {
        None => "The leader's version cannot tell which services behave differently.\n".to_owned(),
        Some([]) => "No service behaves differently after finalizing.\n".to_owned(),
        Some(changes) => {
            let each = changes.iter().map(|it| {
                let names = Vec::from_iter(it.services.iter().map(String::as_str)).join(", ");
                format!("  {}\n    {}.\n", printable(&names), printable(&it.summary))
            });
            format!(
                "These services behave differently after finalizing:\n{}",
                String::from_iter(each)
            )
        }
    }
}

async fn finalize(client: &Client, before: &UpgradeStatus, is_plan: bool) -> anyhow::Result<()> {
    if before.level >= before.latest_level {
        anyhow::ensure!(
            before.level >= before.target_level(),
            "cannot finalize the upgrade: the leader runs an older version; {}",
            remaining_steps(before)
        );
        return print(&format!(
            "Nothing to finalize: the cluster is at feature level {}.\n",
            before.level
        ));
    }
    let changes = behaviour_changes(before);
    if is_plan {
        let steps = remaining_steps(before);
        return print(&format!("{changes}Nothing was changed. To go on, {steps}.\n"));
    }
    let after: UpgradeStatus = client.post("/swarm/finalize", &Value::Null).await?;
    print(&format!(
        "The upgrade is finalized: feature level {} -> {}.\n{changes}",
        before.level, after.level
    ))?;
    let old = after.nodes.iter().filter(|node| node.supported_level < after.level).count();
    if old > 0 {
        print(&format!(
            "Workers with an older version: {old}. They keep working; `swarmctl cluster status` lists them.\n"
        ))?;
    }
    Ok(())
}

async fn resync(client: &Client, node: &str) -> anyhow::Result<()> {
    let path = format!("/nodes/{}/resync", encoded(node));
    let state: ManagerState = client.post(&path, &Value::Null).await?;
    anyhow::ensure!(
        state.comparison == StateComparison::Equal,
        "{node} took the leader's state, but a comparison did not confirm it; see `swarmctl cluster status`"
    );
    print(&format!("{node} has the leader's state.\n"))?;
    show_replaced(node, &state)
}

fn show_replaced(node: &str, state: &ManagerState) -> anyhow::Result<()> {
    let Some(replaced) = &state.replaced else { return Ok(()) };
    print(&format!(
        "\n{node} keeps an earlier state (`swarmctl backup --replaced {node} FILE`), which differs in:\n"
    ))?;
    replaced.objects.iter().try_for_each(|object| print(&format!("  {}\n", printable(object))))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn old_leader_does_not_hide_an_upgrade_in_progress() {
        let steps = |of_m2: u32, of_w1: u32| {
            let status = json!({"Level": 3, "LatestLevel": 3, "Nodes": [
                {"Hostname": "m1", "SupportedLevel": 3, "Manager": {}, "Leader": true},
                {"Hostname": "m2", "SupportedLevel": of_m2, "Manager": {}},
                {"Hostname": "w1", "SupportedLevel": of_w1},
            ]});
            remaining_steps(&serde_json::from_value(status).expect("a status"))
        };
        assert_eq!(steps(3, 3), "");
        assert_eq!(steps(3, 4), "upgrade m1, m2, then run `swarmctl cluster finalize`");
        assert_eq!(steps(4, 3), "upgrade m1, then run `swarmctl cluster finalize`");
    }
}
