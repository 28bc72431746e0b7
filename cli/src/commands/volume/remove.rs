//! `volume rm` and `volume forget`.

use clap::Args;
use model::api::VolumeCopy;

use super::copies;
use crate::client::{CallError, Client, encoded};
use crate::commands::common::needs_newer_managers;
use crate::names::{self, NameKind};

/// `swarmctl volume rm`
#[derive(Debug, Args)]
pub struct RmArgs {
    /// Volume names
    #[arg(required = true, add = names::of(NameKind::Volume))]
    volumes: Vec<String>,
    /// Do not fail if the volume does not exist
    #[arg(short, long)]
    force: bool,
    /// Node to delete the volume from [default: this host]
    #[arg(long, add = names::of(NameKind::Node))]
    node: Option<String>,
}

/// `swarmctl volume forget`
#[derive(Debug, Args)]
pub struct ForgetArgs {
    /// Names of volumes, or paths of host directories
    #[arg(required = true, add = names::of(NameKind::Volume))]
    volumes: Vec<String>,
    /// Node whose copy to forget; required if several have one
    #[arg(long, add = names::of(NameKind::Node))]
    node: Option<String>,
}

/// Continues after a refusal, and fails at the end.
pub(super) async fn remove(client: &Client, args: &RmArgs) -> anyhow::Result<()> {
    let here = client.first_host();
    let mut refused = Vec::new();
    for name in &args.volumes {
        let removed = match &args.node {
            Some(node) => remove_on(client, name, node, args.force).await,
            None => remove_here(&here, name, args.force).await,
        };
        match removed {
            Ok(()) => println!("{name}"),
            Err(error @ CallError::Refused { .. }) => {
                refused.push(needs_newer_managers(error).to_string());
            }
            Err(error) => return Err(error.into()),
        }
    }
    anyhow::ensure!(refused.is_empty(), "{}", refused.join("\n"));
    Ok(())
}

async fn remove_on(client: &Client, name: &str, node: &str, force: bool) -> Result<(), CallError> {
    let (name, node) = (encoded(name), encoded(node));
    client.delete(&format!("/cluster-volumes?name={name}&node={node}&force={force}")).await
}

async fn remove_here(client: &Client, name: &str, force: bool) -> Result<(), CallError> {
    let mut others = match copies::fetch(client, &format!("name={}", encoded(name))).await {
        Err(error) if copies::is_unsupported(&error) => {
            let force = if force { "?force=1" } else { "" };
            return client.delete(&format!("/volumes/{}{force}", encoded(name))).await;
        }
        Err(CallError::Refused { status, message }) if status.is_server_error() => {
            let message = format!(
                "cannot check whether a service needs volume {name}: {message}\n\
                 `docker volume rm` on this host removes it unchecked"
            );
            return Err(CallError::Refused { status, message });
        }
        found => found?,
    };
    let (here, _) = copies::this_node(client).await?;
    let is_here = others.iter().any(|copy| copy.node_id == here);
    others.retain(|copy| copy.node_id != here);
    let removed = remove_on(client, name, &here, force).await;
    let Some(other) = others.first() else { return removed };
    let advice = format!(
        "removing another node's copy needs --node: swarmctl volume rm --node {} {name}",
        other.node
    );
    match removed {
        Err(CallError::Refused { status, .. }) if status == http::StatusCode::NOT_FOUND => {
            let message = format!("{}; {advice}", copies::elsewhere(name, &others));
            Err(CallError::Refused { status, message })
        }
        Ok(()) if !is_here => {
            eprintln!("warning: {name} is still on {}; {advice}", other.node);
            Ok(())
        }
        removed => removed,
    }
}

pub(super) async fn forget(client: &Client, args: &ForgetArgs) -> anyhow::Result<()> {
    let node = args.node.as_ref().map(|node| format!("&node={}", encoded(node)));
    let node = node.unwrap_or_default();
    for name in &args.volumes {
        let path = format!("/cluster-volumes/forget?name={}{node}", encoded(name));
        let copy: VolumeCopy = client.post(&path, &()).await.map_err(needs_newer_managers)?;
        println!("{name} on {}: forgotten; no file was deleted", copy.node);
        // The exit code is about the change, which is made.
        let others = copies::fetch(client, &format!("name={}", encoded(name))).await;
        let mut others = others.unwrap_or_default();
        others.retain(|it| !it.forgotten);
        let hosts = Vec::from_iter(others.iter().map(|it| &*it.node)).join(" or ");
        let or_other =
            if hosts.is_empty() { hosts } else { format!(", or use the copy on {hosts}") };
        for service in copy.services {
            println!(
                "{} no longer waits for it, and may start with empty data{or_other}",
                service.name
            );
        }
    }
    Ok(())
}
