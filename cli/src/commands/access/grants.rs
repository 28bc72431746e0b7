//! `stack grant`, `revoke` and `grants`.

use model::access::{Grant, GrantKind, GrantsUpdate, StackGrants, matches_pattern};

use crate::UsageError;
use crate::client::Client;
use crate::commands::common::needs_newer_managers;
use crate::output::{Format, Table};
use crate::screen::printable;

const PATH: &str = "/access/grants";

/// The commands of `swarmctl stack` that are about grants.
#[derive(Debug, clap::Subcommand)]
pub enum GrantsCommand {
    /// Grant extra permissions to a stack's deployers
    #[command(
        after_help = "Examples:\n  swarmctl stack grant shop --network proxy --host-path /srv/media:ro"
    )]
    Grant(Box<GrantArgs>),
    /// Revoke grants, without changing running tasks
    #[command(after_help = "Examples:\n  swarmctl stack revoke shop --network proxy")]
    Revoke(Box<GrantArgs>),
    /// List grants
    #[command(after_help = "Examples:\n  swarmctl stack grants shop")]
    Grants {
        /// Filter by stack
        stack: Option<String>,
        /// Output format: table, json, yaml, or a template such as '{{.Stack}}'
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
}

/// A stack and grants. Each flag is repeatable.
#[derive(Debug, clap::Args)]
pub struct GrantArgs {
    /// A stack, or a prefix such as 'review-*'
    stack: String,
    /// Allow and reserve a domain; *.example.com covers its subdomains
    #[arg(long, value_name = "HOST")]
    domain: Vec<String>,
    /// Allow and reserve a published port
    #[arg(long, value_name = "PORT")]
    port: Vec<String>,
    /// Allow a network, including `host` or `bridge`
    #[arg(long, value_name = "NAME")]
    network: Vec<String>,
    /// Allow a secret
    #[arg(long, value_name = "NAME")]
    secret: Vec<String>,
    /// Allow a config
    #[arg(long, value_name = "NAME")]
    config: Vec<String>,
    /// Allow a volume
    #[arg(long, value_name = "NAME")]
    volume: Vec<String>,
    /// Allow a service in depends_on, or a service or host in forward_auth
    #[arg(long, value_name = "NAME")]
    service: Vec<String>,
    /// Allow a backup repository
    #[arg(long, value_name = "NAME")]
    repository: Vec<String>,
    /// Allow bind mounts of exactly this path
    #[arg(long, value_name = "PATH[:ro]")]
    host_path: Vec<String>,
    /// Allow a host device
    #[arg(long, value_name = "PATH")]
    device: Vec<String>,
    /// Allow a Linux capability
    #[arg(long, value_name = "NAME")]
    capability: Vec<String>,
    /// Allow another restricted setting, such as Privileged
    #[arg(long, value_name = "NAME")]
    setting: Vec<String>,
}

impl GrantArgs {
    fn grants(&self) -> Result<Vec<Grant>, UsageError> {
        let flags = [
            (GrantKind::Domain, &self.domain),
            (GrantKind::Port, &self.port),
            (GrantKind::Network, &self.network),
            (GrantKind::Secret, &self.secret),
            (GrantKind::Config, &self.config),
            (GrantKind::Volume, &self.volume),
            (GrantKind::Service, &self.service),
            (GrantKind::Repository, &self.repository),
            (GrantKind::HostPath, &self.host_path),
            (GrantKind::Device, &self.device),
            (GrantKind::Capability, &self.capability),
            (GrantKind::Setting, &self.setting),
        ];
        let grants = Vec::from_iter(
            flags
                .into_iter()
                .flat_map(|(kind, values)| values.iter().map(move |it| Grant::new(kind, it))),
        );
        if grants.is_empty() {
            return Err(UsageError(
                "name at least one grant, such as --network proxy; --help lists all kinds"
                    .to_owned(),
            ));
        }
        Ok(grants)
    }
}

/// Runs the command.
///
/// # Errors
/// Those of the call.
pub async fn run(client: &Client, command: &GrantsCommand) -> anyhow::Result<()> {
    let (stack, add, remove) = match command {
        GrantsCommand::Grant(args) => (&args.stack, args.grants()?, Vec::new()),
        GrantsCommand::Revoke(args) => (&args.stack, Vec::new(), args.grants()?),
        GrantsCommand::Grants { stack, format } => {
            return list(client, stack.as_deref(), format).await;
        }
    };
    let update = GrantsUpdate { stack: stack.clone(), add, remove };
    client.post::<_, ()>(PATH, &update).await.map_err(needs_newer_managers)?;
    update.add.iter().for_each(|grant| println!("Granted {grant} to {stack}"));
    update.remove.iter().for_each(|grant| println!("Revoked {grant} from {stack}"));
    if update.add.iter().any(Grant::exposes_host) {
        eprintln!("warning: such a grant can give the deployers of {stack} control of the hosts");
    }
    if !update.remove.is_empty() {
        eprintln!("Services that use it keep running. Change or remove them to end their access.");
    }
    Ok(())
}

async fn list(client: &Client, stack: Option<&str>, format: &Format) -> anyhow::Result<()> {
    let mut all: Vec<StackGrants> = client.get(PATH).await.map_err(needs_newer_managers)?;
    all.retain(|it| stack.is_none_or(|stack| matches_pattern(&it.stack, stack)));
    let mut table = Table::new(&["STACK", "KIND", "VALUE"]);
    for StackGrants { stack, grants } in &all {
        for Grant { kind, value } in grants {
            table.row([stack, &kind.to_string(), &printable(value)]);
        }
    }
    format.print(&all, &table)
}

/// Grants outlive a stack and its tokens, so the next user of its name has them.
pub(super) async fn name_existing(client: &Client, stacks: &[String]) {
    let all: Vec<StackGrants> = client.get(PATH).await.unwrap_or_default();
    for StackGrants { stack, grants } in all {
        if stacks.iter().any(|it| matches_pattern(&stack, it) || matches_pattern(it, &stack)) {
            let list = Vec::from_iter(grants.iter().map(Grant::to_string)).join(", ");
            eprintln!("Stack {} has these grants already: {}", printable(&stack), printable(&list));
        }
    }
}
