//! `secret` and `config`: files that services read. They differ only in whether the data can be
//! read back.

use std::io::Read as _;
use std::path::Path;

use clap::{Args, Subcommand};
use data_encoding::{BASE64, BASE64_NOPAD};
use model::api::{Config, Created, Secret};
use model::spec::{ConfigSpec, Driver, SecretSpec};

use super::common::{InspectArgs, ListOptions, label, remove};
use crate::UsageError;
use crate::ago::ago;
use crate::client::{Client, encoded};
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
        SecretCommand::Create(args) => {
            let spec = SecretSpec {
                name: args.name.clone(),
                labels: args.label.iter().cloned().collect(),
                data: args.data()?,
                templating: args.templating(),
                ..SecretSpec::default()
            };
            print_created(client.post("/secrets/create", &spec).await?);
        }
        SecretCommand::Ls(listing) => {
            let path = format!("/secrets?filters={}", listing.query(&[]));
            let mut found: Vec<Secret> = client.get(&path).await?;
            found.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
            let mut table = Table::new(&["ID", "NAME", "CREATED", "UPDATED"]);
            for secret in &found {
                let (created, changed) = (ago(secret.created_at), ago(secret.updated_at));
                table.row([&secret.id, &secret.spec.name, &created, &changed]);
            }
            listing.print(&found, |secret| &secret.id, &table)?;
        }
        SecretCommand::Inspect(inspect) => {
            let mut found: Vec<Secret> = Vec::new();
            for name in &inspect.names {
                found.push(client.get(&format!("/secrets/{}", encoded(name))).await?);
            }
            inspect.print(&found)?;
        }
        SecretCommand::Rm { secrets } => {
            remove(client, secrets, |name| format!("/secrets/{name}")).await?;
        }
    }
    Ok(())
}

/// Runs `config`.
///
/// # Errors
/// When an API call fails, or a file cannot be read.
pub async fn config(client: &Client, command: &ConfigCommand) -> anyhow::Result<()> {
    match command {
        ConfigCommand::Create(args) => {
            let spec = ConfigSpec {
                name: args.name.clone(),
                labels: args.label.iter().cloned().collect(),
                data: args.data()?,
                templating: args.templating(),
                ..ConfigSpec::default()
            };
            print_created(client.post("/configs/create", &spec).await?);
        }
        ConfigCommand::Ls(listing) => {
            let path = format!("/configs?filters={}", listing.query(&[]));
            let mut found: Vec<Config> = client.get(&path).await?;
            found.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
            let mut table = Table::new(&["ID", "NAME", "CREATED", "UPDATED"]);
            for config in &found {
                let (created, changed) = (ago(config.created_at), ago(config.updated_at));
                table.row([&config.id, &config.spec.name, &created, &changed]);
            }
            listing.print(&found, |config| &config.id, &table)?;
        }
        ConfigCommand::Inspect(ConfigInspect { inspect, data }) => {
            let mut found: Vec<Config> = Vec::new();
            for name in &inspect.names {
                found.push(client.get(&format!("/configs/{}", encoded(name))).await?);
            }
            if *data {
                for config in &found {
                    print_raw(&String::from_utf8_lossy(&decoded(&config.spec.data)))?;
                }
            } else {
                inspect.print(&found)?;
            }
        }
        ConfigCommand::Rm { configs } => {
            remove(client, configs, |name| format!("/configs/{name}")).await?;
        }
    }
    Ok(())
}

impl CreateArgs {
    /// The file's content in base64.
    fn data(&self) -> anyhow::Result<String> {
        let mut bytes = Vec::new();
        if self.file == "-" {
            std::io::stdin().take(MAX_FILE_SIZE).read_to_end(&mut bytes)?;
        } else {
            let file = std::fs::File::open(Path::new(&self.file));
            file.and_then(|file| file.take(MAX_FILE_SIZE).read_to_end(&mut bytes))
                .map_err(|e| UsageError(format!("{}: {e} (- reads standard input)", self.file)))?;
        }
        Ok(BASE64.encode(&bytes))
    }

    fn templating(&self) -> Option<Driver> {
        let name = self.template_driver.clone()?;
        Some(Driver { name, ..Driver::default() })
    }
}

fn print_created(created: Created) {
    for warning in &created.warnings {
        eprintln!("warning: {warning}");
    }
    println!("{}", created.id);
}

fn decoded(data: &str) -> Vec<u8> {
    let digits = data.trim_end_matches('=').replace('-', "+").replace('_', "/");
    BASE64_NOPAD.decode(digits.as_bytes()).unwrap_or_default()
}
