//! One published UDP port: a client keeps its task for as long as that task receives traffic.
//!
//! Datagrams arrive on the port's [`socket`]. They leave for a local task through the client's own
//! socket in [`tasks`], or for a task of another node through a [`link`].

mod link;
mod socket;
mod tasks;

use std::sync::Arc;
use std::time::Duration;

use agent_core::net::routes::{BackendLocation, PublishedPort};
use agent_core::net::udp::flows::{FlowTable, IDLE_TIMEOUT};
use tokio::time::timeout;
use tracing::debug;

use self::link::Links;
pub use self::link::serve_relayed;
pub use self::socket::{PortSocket, prepare};
pub use self::tasks::TaskSockets;
use self::tasks::{FlowKey, ReplyPath};
use super::IngressShared;
use crate::metrics;

/// How long replies are still forwarded after a port's last request.
pub const LINGER: Duration = Duration::from_secs(2);
/// The largest datagram.
const MAX_DATAGRAM: usize = 65_535;
/// A forgotten client gets the same task again, unless tasks have been added.
const MAX_CLIENTS: usize = 32_768;

/// Takes datagrams until it is stopped.
pub async fn serve(shared: Arc<IngressShared>, port: PublishedPort, socket: Arc<PortSocket>) {
    let mut clients = FlowTable::new(MAX_CLIENTS);
    let mut links = Links::new(shared.clone(), Arc::downgrade(&socket));
    let mut buffer = vec![0; MAX_DATAGRAM];
    loop {
        let idle_timeout = if clients.is_empty() { Duration::MAX } else { IDLE_TIMEOUT };
        let received = timeout(idle_timeout, socket.receive(&mut buffer)).await;
        let now = shared.udp.now();
        clients.expire(now);
        let (client, payload) = match received {
            Ok(Ok((client, length))) => (client, &buffer[..length]),
            Ok(Err(error)) => {
                debug!(%port, %error, "cannot receive a datagram");
                continue;
            }
            Err(_) => continue,
        };
        let routes = shared.routes.load();
        let Some(published) = routes.ports.get(&port) else { continue };
        let target = match clients.touch(client, now).and_then(|task| published.target(*task)) {
            Some(target) => target,
            None => {
                let Some(target) = client.pick(&published.targets) else { continue };
                clients.insert(client, target.task, now);
                metrics::TAKEN.add(&[&published.service_name], 1);
                target
            }
        };
        match target.place {
            BackendLocation::Here(dial) => {
                let key = FlowKey { task: target.task, port: target.port, client, entry: None };
                let path = ReplyPath::Port(Arc::downgrade(&socket));
                shared.udp.send(&routes, dial, key, path, payload);
            }
            BackendLocation::Node { node, address } => {
                links.send((node, address), target, client, payload);
            }
        }
    }
}
