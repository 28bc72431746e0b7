//! `notify`: the channels that are told of problems.

use model::api::ChannelStatus;
use model::object::{ChannelKind, ChannelSpec};
use serde_json::{Value, json};

use super::common::{needs_newer_managers, one_of};
use crate::client::{Client, encoded};
use crate::output::{Format, Table, print};
use crate::screen::printable;

const PATH: &str = "/swarm/notifications";
const KINDS: [&str; 7] =
    ["webhook", "slack", "discord", "telegram", "ntfy", "alertmanager", "heartbeat"];

/// `swarmctl notify`
#[derive(Debug, clap::Subcommand)]
pub enum NotifyCommand {
    /// Add or replace a channel
    #[command(after_help = "Examples:\n  \
        swarmctl notify add ops --type slack      asks for the URL\n  \
        swarmctl notify add phone --type ntfy --critical-only https://ntfy.example.com/ops")]
    Add {
        /// A name for the channel
        name: String,
        /// Receiver URL; read from standard input if omitted or `-`
        url: Option<String>,
        /// The format that the receiver expects
        #[arg(long = "type", value_name = "TYPE", value_parser = one_of::<ChannelKind>(&KINDS))]
        kind: ChannelKind,
        /// Only send critical problems
        #[arg(long)]
        critical_only: bool,
    },
    /// List the channels
    #[command(alias = "list", after_help = "Examples:\n  swarmctl notify ls")]
    Ls {
        /// Output format: table, json, yaml, or a template such as '{{.Name}}'
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Send a test message from the leading manager
    #[command(after_help = "Examples:\n  swarmctl notify test ops")]
    Test {
        /// Channels to test [default: all]
        names: Vec<String>,
    },
    /// Remove a channel
    #[command(alias = "remove", after_help = "Examples:\n  swarmctl notify rm ops")]
    Rm {
        /// The channel
        name: String,
    },
}

/// Runs the command.
///
/// # Errors
/// Those of the call, and when a test message is not accepted.
pub async fn run(client: &Client, command: &NotifyCommand) -> anyhow::Result<()> {
    // Also shows that the leader has these routes: a 404 is then about the channel.
    let channels: Vec<ChannelStatus> = client.get(PATH).await.map_err(needs_newer_managers)?;
    match command {
        NotifyCommand::Add { name, url, kind, critical_only } => {
            let url = url
                .clone()
                .filter(|url| url != "-")
                .map_or_else(|| crate::prompt::line("URL: "), Ok)?;
            let url = url.trim_start_matches('\u{feff}').trim().to_owned();
            let spec =
                ChannelSpec { name: name.clone(), kind: *kind, url, critical_only: *critical_only };
            client.post::<_, Value>(PATH, &spec).await?;
            let verb =
                if channels.iter().any(|it| it.name == *name) { "Replaced" } else { "Added" };
            print(&format!("{verb} {name}. To try it: swarmctl notify test {name}\n"))
        }
        NotifyCommand::Ls { format } => format.print(&channels, &table(&channels)),
        NotifyCommand::Test { names } if names.is_empty() => {
            test(client, &Vec::from_iter(channels.into_iter().map(|it| it.name))).await
        }
        NotifyCommand::Test { names } => test(client, names).await,
        NotifyCommand::Rm { name } => {
            client.delete(&format!("{PATH}/{}", encoded(name))).await?;
            print(&format!("{name}\n"))
        }
    }
}

fn table(channels: &[ChannelStatus]) -> Table {
    let mut table = Table::new(&["NAME", "TYPE", "HOST", "SEVERITY", "PENDING", "ERROR"]);
    for ChannelStatus { name, kind, host, critical_only, pending, error, .. } in channels {
        let (kind, pending) = (json!(kind), pending.to_string());
        let severity = if *critical_only { "critical" } else { "all" };
        table.row(
            [name, kind.as_str().unwrap_or(""), host, severity, &pending, error].map(printable),
        );
    }
    table
}

async fn test(client: &Client, names: &[String]) -> anyhow::Result<()> {
    anyhow::ensure!(!names.is_empty(), "there is no channel; see `swarmctl notify add --help`");
    let mut errors = Vec::new();
    for name in names {
        match client.post::<_, Value>(&format!("{PATH}/{}/test", encoded(name)), &()).await {
            Ok(_) => print(&format!("{name}: delivered\n"))?,
            Err(error) => errors.push(format!("{name}: {error}")),
        }
    }
    anyhow::ensure!(errors.is_empty(), errors.join("\n"));
    Ok(())
}
