//! `ca`: shows and rotates the cluster's certificate authority.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use model::api::{ClusterInfo, Node, TlsInfo};
use model::spec::ClusterSpec;

use super::cluster::Swarm;
use super::service::nanoseconds;
use crate::client::{Client, is_transient};
use crate::output;
use crate::wait::operation::settled;
use crate::wait::{Waiter, retry};

/// `swarmctl ca`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarmctl ca | openssl x509 -noout -enddate\n  \
                        swarmctl ca --rotate\n  \
                        swarmctl ca --rotate --ca-cert root.pem --ca-key root.key\n\n\
                        A rotation waits for every node, so remove lost ones (swarmctl node rm NAME). \
    It replaces the join tokens and restarts no container.")]
pub struct CaArgs {
    /// Rotate the CA; generates a new one unless --ca-cert is given
    #[arg(long)]
    rotate: bool,
    /// Certificate of the new CA (PEM)
    #[arg(long, value_name = "FILE", requires = "rotate", requires = "ca_key")]
    ca_cert: Option<PathBuf>,
    /// Unencrypted private key of the new CA (PEM)
    #[arg(long, value_name = "FILE", requires = "rotate", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
    /// Validity period of node certificates, such as 720h
    #[arg(long, value_name = "SPAN", requires = "rotate", value_parser = nanoseconds)]
    cert_expiry: Option<i64>,
    /// Do not wait for the rotation to finish
    #[arg(short, long, requires = "rotate")]
    detach: bool,
    /// Suppress progress output
    #[arg(short, long, requires = "rotate")]
    quiet: bool,
}

/// Prints the root certificate that nodes trust, after rotating it if requested.
///
/// # Errors
/// When a file cannot be read or an API call fails.
pub async fn ca(client: &Client, args: &CaArgs) -> anyhow::Result<()> {
    let read = async || client.get::<ClusterInfo>("/swarm").await;
    if !args.rotate {
        return output::print(&read().await?.tls_info.trust_root);
    }
    let operation = rotate(client, args).await?;
    if args.detach {
        return Ok(());
    }
    match settled(client, operation, None, async |it| observe(client, it, args.quiet).await).await {
        Ok(()) => output::print(&retry(read).await?.tls_info.trust_root),
        Err(error) if is_transient(&error) && operation.is_none() => {
            Err(error.context("no longer waiting; the rotation continues"))
        }
        Err(error) => Err(error),
    }
}

async fn rotate(client: &Client, args: &CaArgs) -> anyhow::Result<Option<u64>> {
    let read = |path: &PathBuf| {
        std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))
    };
    let given = match (&args.ca_cert, &args.ca_key) {
        (Some(cert), Some(key)) => Some((read(cert)?, read(key)?)),
        _ => None,
    };
    let mut swarm: Swarm<ClusterSpec> = client.get("/swarm").await?;
    let config = &mut swarm.spec.ca_config;
    match given {
        Some(pair) => (config.signing_ca_cert, config.signing_ca_key) = pair,
        None => config.force_rotate += 1,
    }
    config.node_cert_expiry = args.cert_expiry.unwrap_or(config.node_cert_expiry);
    swarm.update(client, "").await
}

/// Shows the nodes that are behind. Returns whether the rotation is complete.
async fn observe(client: &Client, waiter: &mut Waiter, quiet: bool) -> anyhow::Result<bool> {
    let cluster: ClusterInfo = client.get("/swarm").await?;
    let mut nodes: Vec<Node> = client.get("/nodes").await?;
    let (wanted, rotating) = (&cluster.tls_info, cluster.root_rotation_in_progress);
    // A node that has left never follows. Only managers below feature level 4 wait for it.
    nodes.retain(|it| rotating || it.status.state != "disconnected");
    let is_behind = |node: &&Node| !has_followed(&node.description.tls_info, wanted, rotating);
    let behind: Vec<&Node> = nodes.iter().filter(is_behind).collect();
    let is_complete = !rotating && behind.is_empty();
    if !is_complete && !quiet {
        waiter.show(progress(nodes.len(), &behind, rotating));
    }
    Ok(is_complete)
}

/// During the rotation a node needs a new certificate; afterwards it must drop the old root.
fn has_followed(node: &TlsInfo, wanted: &TlsInfo, rotating: bool) -> bool {
    let certificate = node.cert_issuer_public_key == wanted.cert_issuer_public_key
        && node.cert_issuer_subject == wanted.cert_issuer_subject;
    certificate && (rotating || node.trust_root == wanted.trust_root)
}

fn progress(all: usize, behind: &[&Node], rotating: bool) -> String {
    let what = if rotating { "have a certificate of the new authority" } else { "trust only it" };
    let done = all - behind.len();
    let mut text = format!("{done} of {all} nodes {what}");
    if !behind.is_empty() {
        let name = |node: &&Node| match node.status.state.as_str() {
            "ready" => node.description.hostname.clone(),
            state => format!("{} ({state})", node.description.hostname),
        };
        let names: Vec<String> = behind.iter().map(name).collect();
        text += &format!("; waiting for {}", names.join(", "));
    }
    text.push('\n');
    let lost = behind.iter().find(|node| rotating && node.status.state == "down");
    if let Some(node) = lost {
        let name = &node.description.hostname;
        text += &format!(
            "A node that is down follows when it is back; without it: swarmctl node rm {name}\n"
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use model::api::{NodeDescription, NodeStatus};

    use super::*;

    fn node(name: &str, state: &str) -> Node {
        Node {
            description: NodeDescription {
                hostname: name.to_owned(),
                ..NodeDescription::default()
            },
            status: NodeStatus { state: state.to_owned(), ..NodeStatus::default() },
            ..Node::default()
        }
    }

    #[test]
    fn rotation_names_pending_nodes_and_remedy() {
        let (one, lost) = (node("w1", "ready"), node("w2", "down"));
        assert_eq!(
            progress(3, &[&one, &lost], true),
            "1 of 3 nodes have a certificate of the new authority; waiting for w1, w2 (down)\n\
             A node that is down follows when it is back; without it: swarmctl node rm w2\n"
        );
        assert_eq!(progress(3, &[&one], false), "2 of 3 nodes trust only it; waiting for w1\n");
        assert_eq!(
            progress(2, &[], true),
            "2 of 2 nodes have a certificate of the new authority\n"
        );
    }
}
