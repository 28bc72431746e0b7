//! Serves the stream requests that are for the agent itself, such as usage and port forwarding.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use model::ServiceId;
use model::object::VolumeContent;
use model::wire::agent_call::{
    ACCESS_LOG, COMPARE_PATHS, ContainerPort, INSPECT_COPIES, LOGS, MESH_PATHS, TRAFFIC,
    TRAFFIC_HISTORY, USAGE, USAGE_HISTORY, VOLUME_SIZES, VolumeSizes,
};
use serde_json::{Value, from_slice, to_vec};
use tokio::net::TcpStream;
use transport::client::encoded;

use crate::dataplane::Networking;
use crate::dataplane::kernel::netns::{Netns, Threads};
use crate::engine::Docker;
use crate::monitor::SharedUsage;
use crate::task_logs::TaskLogs;

/// A loopback connection takes longer only when the listener's backlog is full.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The parts of the agent that serve a manager's requests.
pub struct HostServices {
    pub engine: Arc<Docker>,
    /// Where the archives of built images are kept in transit.
    pub spool_dir: PathBuf,
    pub usage: SharedUsage,
    pub logs: TaskLogs,
    pub volumes: crate::volumes::VolumeService,
    pub net: Arc<dyn Networking>,
}

/// Whether [`serve`] serves this path.
pub(super) fn is_served(path: &str) -> bool {
    [
        USAGE,
        USAGE_HISTORY,
        TRAFFIC,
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

/// Serves one call, whose answer is JSON.
pub(super) async fn serve(host: &HostServices, path: &str, body: &[u8]) -> io::Result<Vec<u8>> {
    let HostServices { engine, usage, logs, net, .. } = host;
    let silent = || io::Error::other("its data plane does not respond");
    let json = match path {
        TRAFFIC => {
            let services: BTreeSet<ServiceId> = from_slice(body)?;
            let mut traffic = net.traffic().await;
            if let Some(traffic) = &mut traffic {
                traffic.services.retain(|id, _| services.contains(id));
            }
            to_vec(&traffic)
        }
        ACCESS_LOG => to_vec(&net.access_log(from_slice(body)?).await.ok_or_else(silent)?),
        MESH_PATHS => to_vec(&net.mesh_paths().await.ok_or_else(silent)?),
        VOLUME_SIZES => {
            let sizes = super::volume_sizes::measure(engine, from_slice(body)?).await?;
            to_vec(&VolumeSizes::from_iter(sizes.into_iter().map(|(name, it)| (name, it.bytes))))
        }
        INSPECT_COPIES => {
            let [names, unmeasured]: [std::collections::BTreeSet<_>; 2] = from_slice(body)?;
            let mut found = crate::inventory::inspect(engine, &names).await?;
            let local = found.iter().filter(|(_, it)| it.content != VolumeContent::Shared);
            let local =
                local.map(|(name, _)| name.clone()).filter(|it| !unmeasured.contains(it)).collect();
            let sizes = super::volume_sizes::measure(engine, local).await.unwrap_or_default();
            found.iter_mut().for_each(|(name, it)| it.usage = sizes.get(name).copied());
            to_vec(&found)
        }
        COMPARE_PATHS => to_vec(&super::compare_paths::compare_all(from_slice(body)?).await?),
        LOGS => to_vec(&logs.search(from_slice(body)?).await?),
        TRAFFIC_HISTORY => {
            let readings =
                from_slice::<serde_json::Value>(body)?["readings"].as_bool().unwrap_or(false);
            let steps = usage.lock().traffic.steps(&from_slice(body)?, readings);
            to_vec(&steps)
        }
        USAGE_HISTORY => {
            let points = usage.lock().history(&from_slice(body)?);
            to_vec(&points)
        }
        _ => to_vec(&usage.lock().current()),
    };
    Ok(json?)
}

/// Connects from inside the container's network namespace, so the image needs no tool for it.
pub(super) async fn connect(engine: &Docker, body: &[u8]) -> io::Result<TcpStream> {
    let target: ContainerPort = from_slice(body)?;
    let path = format!("/containers/{}/json", encoded(&target.container));
    let container: Value = from_slice(&engine.get(&path).await?)?;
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
        let why = error.kind();
        io::Error::other(format!("cannot connect to port {port} in the container: {why}"))
    })?;
    stream.set_nodelay(true)?;
    stream.set_nonblocking(true)?;
    TcpStream::from_std(stream)
}
