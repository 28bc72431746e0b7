//! `port-forward`: local ports that lead to ports of a task, published or not.

use std::net::{IpAddr, SocketAddr};

use anyhow::Context as _;
use bytes::Bytes;
use futures_util::future::join_all;
use http::Method;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};

use super::common::needs_newer_managers;
use super::target;
use crate::backoff::BACKOFF;
use crate::client::Client;
use crate::names;

/// `swarmctl port-forward`
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    swarmctl port-forward shop_db 5432        127.0.0.1:5432 leads to a running task of the service\n  \
    swarmctl port-forward web.2 8080:80 :443  local port 8080 to 80, and any free one to 443\n\n\
    TCP only. Inside the container, connections go to localhost. Runs until Ctrl-C.")]
pub struct PortForwardArgs {
    /// A service, or a task (web.2, or its id)
    #[arg(add = names::of(names::NameKind::Task))]
    target: String,
    /// Ports to forward, such as 5432 or 8080:80
    #[arg(required = true, value_name = "[LOCAL:]PORT", value_parser = ports)]
    ports: Vec<(u16, u16)>,
    /// Local address to listen on; connections are not authenticated
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    address: IpAddr,
}

fn ports(text: &str) -> Result<(u16, u16), String> {
    let text = text.trim_end_matches("/tcp");
    let (local, remote) = text.split_once(':').unwrap_or((text, text));
    match (if local.is_empty() { Ok(0) } else { local.parse() }, remote.parse()) {
        (Ok(local), Ok(remote @ 1..)) => Ok((local, remote)),
        _ => Err("expected TCP ports from 1 to 65535, such as 5432 or 8080:80".to_owned()),
    }
}

/// Forwards connections until Ctrl-C.
///
/// # Errors
/// When there is no such running task, or a local port is taken.
pub async fn run(client: &Client, args: &PortForwardArgs) -> anyhow::Result<()> {
    task_id(client, &args.target).await?;
    let mut listeners = Vec::new();
    for &(local, remote) in &args.ports {
        let address = SocketAddr::new(args.address, local);
        let listener = TcpListener::bind(address).await;
        let hint = || format!("cannot listen on {address} (:{remote} takes any free port)");
        listeners.push((listener.with_context(hint)?, remote));
    }
    for (listener, remote) in &listeners {
        println!("Forwarding {} -> {}:{remote}", listener.local_addr()?, args.target);
    }
    tokio::select! {
        _ = join_all(listeners.iter().map(|(listener, remote)| serve(client, listener, &args.target, *remote))) => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    Ok(())
}

async fn serve(client: &Client, listener: &TcpListener, target: &str, port: u16) {
    let mut backoff = BACKOFF;
    loop {
        match listener.accept().await {
            Ok((local, _)) => {
                backoff = BACKOFF;
                let (client, target) = (client.clone(), target.to_owned());
                tokio::spawn(async move {
                    if let Err(error) = forward(&client, local, &target, port).await {
                        eprintln!("swarmctl: {error:#}");
                    }
                });
            }
            Err(error) => {
                eprintln!("swarmctl: cannot accept a connection: {error}");
                backoff.pause().await;
            }
        }
    }
}

/// The task is looked up for each connection, so forwarding survives its replacement.
async fn forward(
    client: &Client,
    mut local: TcpStream,
    target: &str,
    port: u16,
) -> anyhow::Result<()> {
    let mut remote = connect(client, &task_id(client, target).await?, port).await?;
    local.set_nodelay(true)?;
    // Either side may reset its connection; the other one notices.
    let _ = tokio::io::copy_bidirectional(&mut local, &mut remote).await;
    Ok(())
}

/// Connects to a port on the loopback of a task's container.
async fn connect(
    client: &Client,
    task: &str,
    port: u16,
) -> anyhow::Result<TokioIo<hyper::upgrade::Upgraded>> {
    let path = format!("/tasks/{task}/port-forward?port={port}");
    let upgrade = [("connection", "Upgrade"), ("upgrade", "tcp")];
    let response = client
        .send(Method::POST, &path, &upgrade, Bytes::new())
        .await
        .map_err(needs_newer_managers)?;
    Ok(TokioIo::new(hyper::upgrade::on(response).await?))
}

async fn task_id(client: &Client, name: &str) -> anyhow::Result<String> {
    let Some((_, task)) = target::find_task(client, name).await? else {
        anyhow::bail!("no service or task is named {name} (swarmctl service ls, swarmctl ps)")
    };
    Ok(task.id)
}
