//! Serves the stream requests that are for the agent itself, such as usage and port forwarding.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use model::ServiceId;
use model::object::VolumeContent;
use model::wire::agent_call::{
    ACCESS_LOG, COMPARE_PATHS, CONNECT, ContainerPort, INSPECT_COPIES, LOGS, MESH_PATHS, TRAFFIC,
    TRAFFIC_HISTORY, USAGE, USAGE_HISTORY, VOLUME_SIZES, VolumeSizes,
};
use serde_json::Value;
use tokio::net::TcpStream;
use transport::client::encoded;

use crate::dataplane::Networking;
use crate::dataplane::kernel::netns::{Netns, Threads};
use crate::engine::Docker;
use crate::monitor::SharedUsage;
use crate::task_logs::TaskLogs;

/// A loopback connection takes longer only when the listener's backlog is full.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of a call.
pub(super) enum AgentResponse {
    Json(Vec<u8>),
    Raw(TcpStream),
}

/// Whether the agent serves this path.
pub(super) fn is_served(path: &str) -> bool {
    [
        USAGE,
        USAGE_HISTORY,
        TRAFFIC,
        CONNECT,
        VOLUME_SIZES,
        ACCESS_LOG,
        LOGS,
        TRAFFIC_HISTORY,
        MESH_PATHS,
        COMPARE_PATHS,
        INSPECT_COPIES,
    ]
    .contains(&path)
}

/// Serves one call.
pub(super) async fn serve(
    path: &str,
    body: &[u8],
    engine: &Docker,
    usage: &SharedUsage,
    logs: &TaskLogs,
    net: &dyn Networking,
) -> io::Result<AgentResponse> {
    let json = match path {
        CONNECT => {
            return connect(engine, serde_json::from_slice(body)?).await.map(AgentResponse::Raw);
        }
        TRAFFIC => {
            let services: BTreeSet<ServiceId> = serde_json::from_slice(body)?;
            let mut traffic = net.traffic().await;
            if let Some(traffic) = &mut traffic {
                traffic.services.retain(|id, _| services.contains(id));
            }
            serde_json::to_vec(&traffic)
        }
        ACCESS_LOG => {
            let log = net.access_log(serde_json::from_slice(body)?).await;
            let log = log.ok_or_else(|| io::Error::other("its data plane does not respond"))?;
            serde_json::to_vec(&log)
        }
        MESH_PATHS => {
            let paths = net.mesh_paths().await;
            let paths = paths.ok_or_else(|| io::Error::other("its data plane does not respond"))?;
            serde_json::to_vec(&paths)
        }
        VOLUME_SIZES => {
            let sizes = super::volume_sizes::measure(engine, serde_json::from_slice(body)?).await?;
            let sizes =
                VolumeSizes::from_iter(sizes.into_iter().map(|(name, it)| (name, it.bytes)));
            serde_json::to_vec(&sizes)
        }
        INSPECT_COPIES => {
            let names = serde_json::from_slice(body)?;
            let mut found = crate::inventory::inspect(engine, &names).await?;
            let local = found.iter().filter(|(_, it)| it.content != VolumeContent::Shared);
            let local = local.map(|(name, _)| name.clone()).collect();
            let sizes = super::volume_sizes::measure(engine, local).await.unwrap_or_default();
            found.iter_mut().for_each(|(name, it)| it.usage = sizes.get(name).copied());
            serde_json::to_vec(&found)
        }
        COMPARE_PATHS => {
            let found = super::compare_paths::compare_all(serde_json::from_slice(body)?).await?;
            serde_json::to_vec(&found)
        }
        LOGS => serde_json::to_vec(&logs.search(serde_json::from_slice(body)?).await?),
        TRAFFIC_HISTORY => {
            let steps = usage.lock().traffic.steps(&serde_json::from_slice(body)?);
            serde_json::to_vec(&steps)
        }
        USAGE_HISTORY => {
            let points = usage.lock().history(&serde_json::from_slice(body)?);
            serde_json::to_vec(&points)
        }
        _ => serde_json::to_vec(&usage.lock().current()),
    };
    Ok(AgentResponse::Json(json?))
}

/// Connects from inside the container's network namespace, so the image needs no tool for it.
async fn connect(engine: &Docker, target: ContainerPort) -> io::Result<TcpStream> {
    let path = format!("/containers/{}/json", encoded(&target.container));
    let body = engine.get(&path).await.map_err(io::Error::other)?;
    let container: Value = serde_json::from_slice(&body)?;
    let sandbox = container["NetworkSettings"]["SandboxKey"].as_str().unwrap_or("");
    let netns = Netns::open(Path::new(sandbox))
        .map_err(|error| io::Error::other(format!("the container has no network: {error}")))?;
    let port = target.port;
    let dial = move || {
        let to =
            |address: SocketAddr| std::net::TcpStream::connect_timeout(&address, CONNECT_TIMEOUT);
        to((Ipv4Addr::LOCALHOST, port).into())
            .or_else(|error| to((Ipv6Addr::LOCALHOST, port).into()).map_err(|_| error))
    };
    let stream = Threads::default().inside(&netns, dial).await.map_err(|error| {
        io::Error::other(format!(
            "cannot connect to port {port} in the container: {}",
            error.kind()
        ))
    })?;
    stream.set_nodelay(true)?;
    stream.set_nonblocking(true)?;
    TcpStream::from_std(stream)
}
