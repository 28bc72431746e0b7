//! `token create`, `ls` and `rm`.

use model::access::{ApiToken, IssuedToken, TokenRequest};

use super::{BindingArgs, expiry, lifetime};
use crate::ago::ago;
use crate::client::Client;
use crate::commands::common::{self, needs_newer_managers};
use crate::output::{Format, Table, print};
use crate::screen::printable;

const PATH: &str = "/access/tokens";

/// `swarmctl token`
#[derive(Debug, clap::Subcommand)]
pub enum TokenCommand {
    /// Create an API token and print it once
    #[command(
        after_help = "Examples:\n  swarmctl token create ci --role deployer --stack shop\n  swarmctl token create prometheus --role viewer --expires never"
    )]
    Create {
        /// Token name, shown in lists and the audit log
        name: String,
        #[command(flatten)]
        binding: BindingArgs,
        /// Lifetime, such as 12h, 90d or never
        #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = |it: &str| if it == "never" { Ok(0) } else { lifetime(it) })]
        expires: u32,
    },
    /// List API tokens and login sessions
    #[command(alias = "list", after_help = "Examples:\n  swarmctl token ls")]
    Ls {
        /// Output format: table, json, yaml, or a template such as '{{.Name}}'
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Revoke API tokens or sessions, and close their connections
    #[command(
        visible_alias = "revoke",
        alias = "remove",
        after_help = "Examples:\n  swarmctl token rm ci\n  swarmctl token rm --user company:ann"
    )]
    Rm {
        /// Names from `token ls`
        #[arg(required_unless_present = "user")]
        names: Vec<String>,
        /// Revoke all sessions of this user
        #[arg(long, value_name = "PROVIDER:NAME")]
        user: Option<String>,
    },
}

/// Runs the command.
///
/// # Errors
/// Those of the call.
pub async fn run(client: &Client, command: &TokenCommand) -> anyhow::Result<()> {
    let list = async || client.get::<Vec<ApiToken>>(PATH).await.map_err(needs_newer_managers);
    match command {
        TokenCommand::Create { name, binding, expires } => {
            let request = TokenRequest {
                name: name.clone(),
                binding: binding.binding(),
                expires_in: *expires,
            };
            let IssuedToken { token, identity } =
                client.post(PATH, &request).await.map_err(needs_newer_managers)?;
            eprintln!(
                "Created token {name}: {}, expires {}. It is not shown again.",
                identity.roles,
                expiry(identity.expires_at)
            );
            super::grants::name_existing(client, &request.binding.stacks).await;
            print(&format!("{token}\n"))
        }
        TokenCommand::Ls { format } => {
            let (tokens, mut table) =
                (list().await?, Table::new(&["NAME", "USER", "ROLE", "CREATED", "EXPIRES"]));
            for it in &tokens {
                let (user, roles) = (printable(&it.user), it.roles.to_string());
                let (created, expires) = (ago(it.created_at), expiry(it.expires_at));
                table.row([&it.name, &user, &roles, &created, &expires]);
            }
            format.print(&tokens, &table)
        }
        TokenCommand::Rm { names, user } => {
            let mut all = names.clone();
            if let Some(user) = user {
                all.extend(
                    list().await?.into_iter().filter(|it| it.user == *user).map(|it| it.name),
                );
                anyhow::ensure!(
                    all.len() > names.len(),
                    "{user} has no session; `swarmctl token ls` lists the users"
                );
            }
            common::remove(client, &all, |name| format!("{PATH}/{name}")).await
        }
    }
}

/// After a forced start, whose disk may be from before a revocation.
pub async fn name_valid(client: &Client) {
    const ADVICE: &str =
        "if this disk is older than a revocation, that token or grant is valid again";
    let tokens = client.get::<Vec<ApiToken>>(PATH).await;
    match tokens.as_deref() {
        Ok([]) => {}
        Ok(all) => {
            let names = Vec::from_iter(all.iter().map(|it| printable(&it.name))).join(", ");
            eprintln!(
                "warning: {ADVICE}. The tokens are {names}; see also `swarmctl stack grants`"
            );
        }
        Err(_) => {
            eprintln!("warning: {ADVICE}; see `swarmctl token ls` and `swarmctl stack grants`")
        }
    }
}
