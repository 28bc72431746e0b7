//! `secret` and `config`: files that services read. They differ only in whether the data can be
//! read back, so a secret's types serve for both.

use clap::{Args, Subcommand};
use data_encoding::{BASE64, BASE64_NOPAD};
use model::api::{Created, Secret};
use model::spec::{Driver, SecretSpec};

use super::common::{InspectArgs, ListOptions, find_all, label, read_argument, remove};
use crate::ago::ago;
use crate::client::{CallError, Client, encoded};
use crate::names;
use crate::output::{Table, print_raw};

/// `swarmctl secret`
#[derive(Debug, Subcommand)]
pub enum SecretCommand {
    /// Create a secret from a file or standard input
    #[command(after_help = "Examples:\n  \
        swarmctl secret create db_password ./password.txt\n  \
        printf %s \"$PASSWORD\" | swarmctl secret create db_password -")]
    Create(CreateArgs),
    /// List secrets
    #[command(visible_alias = "list")]
    Ls(ListOptions),
    /// Show secrets, without their values
    #[command(mut_arg("names", |names| names.add(names::of(names::NameKind::Secret))))]
    Inspect(InspectArgs),
    /// Remove secrets that no service uses
    #[command(visible_alias = "remove")]
    Rm {
        /// Secret names or IDs
        #[arg(required = true, add = names::of(names::NameKind::Secret))]
        secrets: Vec<String>,
    },
}

/// `swarmctl config`
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Create a config from a file or standard input
    #[command(after_help = "Examples:\n  \
        swarmctl config create site.conf ./site.conf\n  \
        generate | swarmctl config create --label team=web site.conf -")]
    Create(CreateArgs),
    /// List configs
    #[command(visible_alias = "list")]
    Ls(ListOptions),
    /// Show configs; --data prints the content of one
    #[command(mut_arg("names", |names| names.add(names::of(names::NameKind::Config))))]
    Inspect(ConfigInspect),
    /// Remove configs that no service uses
    #[command(visible_alias = "remove")]
    Rm {
        /// Config names or IDs
        #[arg(required = true, add = names::of(names::NameKind::Config))]
        configs: Vec<String>,
    },
}

/// `secret create`, `config create`
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Name of the secret or config
    name: String,
    /// File to read, or `-` for standard input
    #[arg(default_value = "-")]
    file: String,
    /// Set a label
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = label)]
    label: Vec<(String, String)>,
    /// Render the content as a template for each task: golang
    #[arg(long, value_name = "DRIVER", value_parser = ["golang"])]
    template_driver: Option<String>,
}

/// `config inspect`
#[derive(Debug, Args)]
pub struct ConfigInspect {
    #[command(flatten)]
    inspect: InspectArgs,
    /// Only print the content
    #[arg(long)]
    data: bool,
}

/// The read limit in bytes. It exceeds the cluster's limit, so the cluster reports oversized files.
const MAX_FILE_SIZE: u64 = 2 << 20;

/// Runs `secret`.
///
/// # Errors
/// When an API call fails, or a file cannot be read.
pub async fn secret(client: &Client, command: &SecretCommand) -> anyhow::Result<()> {
    match command {
        SecretCommand::Create(args) => create(client, "secrets", args).await,
        SecretCommand::Ls(listing) => list(client, "secrets", listing).await,
        SecretCommand::Inspect(args) => args.print(&find(client, "secrets", args).await?),
        SecretCommand::Rm { secrets } => {
            remove(client, secrets, |it| format!("/secrets/{it}")).await
        }
    }
}

/// Runs `config`.
///
/// # Errors
/// When an API call fails, or a file cannot be read.
pub async fn config(client: &Client, command: &ConfigCommand) -> anyhow::Result<()> {
    match command {
        ConfigCommand::Create(args) => create(client, "configs", args).await,
        ConfigCommand::Ls(listing) => list(client, "configs", listing).await,
        ConfigCommand::Inspect(ConfigInspect { inspect, data }) => {
            let found = find(client, "configs", inspect).await?;
            if !data {
                return inspect.print(&found);
            }
            let mut contents = found.iter().map(|config| decoded(&config.spec.data));
            contents.try_for_each(|bytes| print_raw(&String::from_utf8_lossy(&bytes)))
        }
        ConfigCommand::Rm { configs } => {
            remove(client, configs, |it| format!("/configs/{it}")).await
        }
    }
}

async fn create(client: &Client, kind: &str, args: &CreateArgs) -> anyhow::Result<()> {
    let content = read_argument(&args.file, MAX_FILE_SIZE, "- reads standard input")?;
    let spec = SecretSpec {
        name: args.name.clone(),
        labels: args.label.iter().cloned().collect(),
        data: BASE64.encode(&content),
        templating: args.template_driver.clone().map(|name| Driver { name, ..Driver::default() }),
        ..SecretSpec::default()
    };
    let created: Created = client.post(&format!("/{kind}/create"), &spec).await?;
    crate::warnings::print(&created.warnings);
    println!("{}", created.id);
    Ok(())
}

async fn list(client: &Client, kind: &str, listing: &ListOptions) -> anyhow::Result<()> {
    let path = format!("/{kind}?filters={}", listing.query(&[]));
    let mut found: Vec<Secret> = client.get(&path).await?;
    found.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
    let mut table = Table::new(&["ID", "NAME", "CREATED", "UPDATED"]);
    for it in &found {
        table.row([&it.id, &it.spec.name, &ago(it.created_at), &ago(it.updated_at)]);
    }
    listing.print(&found, |it| &it.id, &table)
}

async fn find(client: &Client, kind: &str, args: &InspectArgs) -> Result<Vec<Secret>, CallError> {
    find_all(&args.names, async |it| client.get(&format!("/{kind}/{}", encoded(it))).await).await
}

fn decoded(data: &str) -> Vec<u8> {
    let digits = data.trim_end_matches('=').replace('-', "+").replace('_', "/");
    BASE64_NOPAD.decode(digits.as_bytes()).unwrap_or_default()
}
