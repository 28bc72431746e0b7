//! `version`: prints the client's and the server's versions.

use clap::Args;
use model::api::API_VERSION;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::output::{Format, Table, print};

/// `swarmctl version`
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarmctl version --format '{{.Server.Version}}'")]
pub struct VersionArgs {
    /// Output format: table, json, yaml, or a template such as '{{.Server.Version}}'
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    format: Format,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Versions<'a> {
    client: Own,
    #[serde(skip_serializing_if = "Option::is_none")]
    server: Option<&'a ServerVersion>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Own {
    version: &'static str,
    api_version: &'static str,
    host: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ServerVersion {
    version: String,
    api_version: String,
    #[serde(rename = "MinAPIVersion")]
    min_api_version: String,
    os: String,
    arch: String,
    /// The agent's version; `version` is the engine's.
    #[serde(skip_serializing_if = "Option::is_none")]
    swarmctl_version: Option<String>,
    #[serde(skip_serializing)]
    components: Vec<Component>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Component {
    name: String,
    version: String,
}

/// Runs `version`. The client's version is printed even if the server is unreachable.
///
/// # Errors
/// When the server is unreachable, or the template refers to an unknown field.
pub async fn run(client: &Client, args: &VersionArgs, version: &'static str) -> anyhow::Result<()> {
    let mut response = client.get::<ServerVersion>("/version").await;
    if let Ok(server) = &mut response {
        let agent = server.components.iter().find(|component| component.name == "swarmctl");
        server.swarmctl_version = agent.map(|agent| agent.version.clone());
    }
    let own = Own { version, api_version: API_VERSION, host: client.host().to_owned() };
    let versions = Versions { client: own, server: response.as_ref().ok() };
    match args.format {
        Format::Table => {
            let own = &versions.client;
            let mut text = format!(
                "Client:\n Version:      {}\n API version:  {}\n Talks to:     {}\n",
                own.version, own.api_version, own.host
            );
            if let Some(server) = &versions.server {
                let ServerVersion { version, api_version, min_api_version, os, arch, .. } = server;
                text += &format!(
                    "\nServer:\n Version:      {version}\n API version:  {api_version} \
                     (minimum {min_api_version})\n OS/Arch:      {os}/{arch}\n"
                );
                if let Some(version) = &server.swarmctl_version {
                    text += &format!(" swarmctl:     {version}\n");
                }
            }
            print(&text)?;
        }
        _ => args.format.print(std::slice::from_ref(&versions), &Table::default())?,
    }
    Ok(response.map(drop)?)
}
