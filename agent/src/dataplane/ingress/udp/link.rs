//! Links: relay connections that carry datagrams between a published port and a task of another node.
//!
//! Clients share them. A connection for each client would use up the host's ports at a few hundred
//! DNS queries a second, so only older nodes get that.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use agent_core::net::relay::{NO_CLIENT, RelayHeader, RelayMode};
use agent_core::net::routes::{IngressBackend, Transport};
use agent_core::net::udp::UdpClient;
use agent_core::net::udp::flows::{FlowTable, IDLE_TIMEOUT};
use agent_core::net::udp::frame::Framing;
use model::{NodeId, TaskId};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::time::{Instant, timeout};
use tracing::debug;
use transport::backoff::Backoff;

use super::LINGER;
use super::socket::PortSocket;
use super::tasks::{FlowKey, ReplyPath};
use crate::dataplane::ingress::{IngressShared, dial};

/// Links to each task. A lost segment delays only the clients of one.
const LANES: u64 = 4;
/// Datagrams that wait for a link; more are lost, as in any full queue.
const QUEUE: usize = 1_024;
/// Datagrams in one write.
const BATCH: usize = 64;
const READ_BYTES: usize = 16 << 10;
/// After a partition, a new connection works sooner than one whose retransmissions have backed off.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
/// How often an older node is asked whether it has been upgraded.
const UPGRADE_CHECK: Duration = Duration::from_secs(60);
/// The connections to an older node that stand in for one link.
const MAX_SINGLES: usize = 1_024;

pub(super) type Datagram = (UdpClient, Vec<u8>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RemoteTask {
    task: TaskId,
    port: u16,
    node: NodeId,
    address: IpAddr,
}

/// The links of one published port. Each ends when it is idle, or soon after this is dropped.
pub(super) struct Links {
    shared: Arc<IngressShared>,
    socket: Weak<PortSocket>,
    open: BTreeMap<(RemoteTask, u64), Sender<Datagram>>,
}

impl Links {
    pub fn new(shared: Arc<IngressShared>, socket: Weak<PortSocket>) -> Links {
        Links { shared, socket, open: BTreeMap::new() }
    }

    pub fn send(
        &mut self,
        (node, address): (NodeId, IpAddr),
        target: &IngressBackend,
        client: UdpClient,
        payload: &[u8],
    ) {
        let to = RemoteTask { task: target.task, port: target.port, node, address };
        let key = (to, client.hash() % LANES);
        if self.open.get(&key).is_none_or(Sender::is_closed) {
            self.open.retain(|_, link| !link.is_closed());
            let (sender, requests) = mpsc::channel(QUEUE);
            let link = Link { shared: self.shared.clone(), socket: self.socket.clone(), to };
            tokio::spawn(link.run(requests));
            self.open.insert(key, sender);
        }
        let _ = self.open[&key].try_send((client, payload.to_vec()));
    }
}

/// The end at the published port.
#[derive(Clone)]
struct Link {
    shared: Arc<IngressShared>,
    socket: Weak<PortSocket>,
    to: RemoteTask,
}

impl Link {
    async fn run(self, mut requests: Receiver<Datagram>) {
        let mut singles = FlowTable::new(MAX_SINGLES);
        let mut backoff = BACKOFF;
        loop {
            match self.connect(Framing::Shared).await {
                Ok(stream) => {
                    drop(singles);
                    return self.carry(stream, Framing::Shared, requests).await;
                }
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    let separately = self.send_separately(&mut singles, &mut requests);
                    if timeout(UPGRADE_CHECK, separately).await.is_ok() || singles.is_empty() {
                        return;
                    }
                }
                Err(_) => {
                    // They would arrive after their clients have repeated them.
                    while requests.try_recv().is_ok() {}
                    backoff.pause().await;
                    if requests.is_empty() {
                        return;
                    }
                }
            }
        }
    }

    /// Gives each client a connection of its own, until the port is closed.
    async fn send_separately(
        &self,
        singles: &mut FlowTable<UdpClient, Sender<Datagram>>,
        requests: &mut Receiver<Datagram>,
    ) {
        let now = || self.shared.udp.now();
        singles.expire(now());
        while let Some((client, payload)) = requests.recv().await {
            if let Some(single) = singles.touch(client, now()).filter(|it| !it.is_closed()) {
                let _ = single.try_send((client, payload));
                continue;
            }
            let (single, requests) = mpsc::channel(BATCH);
            let _ = single.try_send((client, payload));
            singles.insert(client, single, now());
            let (link, framing) = (self.clone(), Framing::Single(client));
            tokio::spawn(async move {
                if let Ok(stream) = link.connect(framing).await {
                    link.carry(stream, framing, requests).await;
                }
            });
        }
    }

    async fn connect(&self, framing: Framing) -> io::Result<TcpStream> {
        let (mode, client) = match framing {
            Framing::Shared => (RelayMode::SharedUdp, NO_CLIENT),
            Framing::Single(client) => (RelayMode::Udp, client.address),
        };
        let RemoteTask { task, port, node, address } = self.to;
        let header = RelayHeader { mode, client, task, port, node, nonce: rand::random() };
        let stream = dial::through_relay(&self.shared, address, &header).await;
        stream.inspect_err(|error| debug!(%task, ?mode, %error, "cannot open a UDP link"))
    }

    async fn carry(&self, stream: TcpStream, framing: Framing, requests: Receiver<Datagram>) {
        let reply = |client, payload: &[u8]| {
            if let Some(socket) = self.socket.upgrade() {
                socket.reply(client, payload);
            }
        };
        if let Err(error) = exchange(stream, framing, IDLE_TIMEOUT, requests, reply).await {
            debug!(task = %self.to.task, %error, "a UDP link has failed");
        }
    }
}

/// The end at the task, for a connection that was accepted with this header.
///
/// # Errors
/// The connection has failed.
pub async fn serve_relayed(
    shared: &IngressShared,
    header: &RelayHeader,
    stream: TcpStream,
) -> io::Result<()> {
    let framing = match header.mode {
        RelayMode::SharedUdp => Framing::Shared,
        RelayMode::Udp | RelayMode::Tcp => {
            Framing::Single(UdpClient { address: header.client, destination: None })
        }
    };
    let (task, port, entry) = (header.task, header.port, Some(stream.peer_addr()?.ip()));
    let (sender, replies) = mpsc::channel(QUEUE);
    let send = |client, payload: &[u8]| {
        let routes = shared.routes.load();
        // Another task may have the address of one that has ended.
        if let Some(way) = routes.relay_to(task, (Transport::Udp, port)) {
            let key = FlowKey { task, port, client, entry };
            shared.udp.send(&routes, way, key, ReplyPath::Link(sender.clone()), payload);
        }
    };
    // The other end closes first, because only it knows that no request is on the way.
    exchange(stream, framing, IDLE_TIMEOUT * 2, replies, send).await
}

/// Carries datagrams in both directions until the peer closes, both are idle, or `outgoing` has been
/// closed for [`LINGER`].
async fn exchange(
    mut stream: TcpStream,
    framing: Framing,
    idle_timeout: Duration,
    mut outgoing: Receiver<Datagram>,
    deliver: impl Fn(UdpClient, &[u8]),
) -> io::Result<()> {
    SockRef::from(&stream).set_tcp_user_timeout(Some(STALL_TIMEOUT))?;
    let (mut reader, mut writer) = stream.split();
    let (mut input, mut output, mut batch) = (Vec::new(), Vec::new(), Vec::new());
    let mut closing = None;
    loop {
        input.reserve(READ_BYTES);
        let deadline = closing.unwrap_or_else(|| Instant::now() + idle_timeout);
        tokio::select! {
            length = reader.read_buf(&mut input) => {
                if length? == 0 {
                    return Ok(());
                }
                let mut rest = &input[..];
                while let Some((client, payload)) = framing.read(&mut rest) {
                    deliver(client, payload);
                }
                input.drain(..input.len() - rest.len());
            }
            count = outgoing.recv_many(&mut batch, BATCH), if output.is_empty() && closing.is_none() => {
                closing = (count == 0).then(|| Instant::now() + LINGER);
                for (client, payload) in batch.drain(..) {
                    framing.write(client, &payload, &mut output);
                }
            }
            length = writer.write(&output), if !output.is_empty() => {
                output.drain(..length?);
            }
            () = tokio::time::sleep_until(deadline) => return Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use agent_core::net::relay::{HEADER, RelayStatus};
    use agent_core::net::routes::BackendLocation;
    use tokio::net::{TcpListener, UdpSocket};

    use super::*;
    use crate::dataplane::ingress::{Ingress, NodeIdentity};

    /// The relay of the first release, with a task that echoes.
    async fn older_relay(listener: TcpListener) -> io::Result<()> {
        loop {
            let (mut stream, _) = listener.accept().await?;
            let mut header = [0; HEADER];
            stream.read_exact(&mut header).await?;
            if !header.starts_with(b"swr1\x11") {
                stream.write_u8(RelayStatus::Denied as u8).await?;
                continue;
            }
            stream.write_u8(RelayStatus::Connected as u8).await?;
            let mut frame = [0; 3];
            stream.read_exact(&mut frame).await?;
            assert_eq!(frame[..2], [0, 1]);
            stream.write_all(&frame).await?;
        }
    }

    #[tokio::test]
    async fn an_older_node_gets_a_connection_for_each_client() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let relay = listener.local_addr()?;
        tokio::spawn(older_relay(listener));
        let shared = Ingress::inheriting(BTreeMap::new()).shared();
        let identity = NodeIdentity { relay_port: relay.port(), ..NodeIdentity::default() };
        shared.identity.store(Arc::new(identity));
        let port = UdpSocket::bind("127.0.0.1:0").await?.into_std()?;
        let port = Arc::new(PortSocket::new(port.into())?);
        let mut links = Links::new(shared, Arc::downgrade(&port));
        let (node, address) = (NodeId::default(), relay.ip());
        let place = BackendLocation::Node { node, address };
        let target = IngressBackend { task: TaskId::default(), place, port: 53 };

        let mut clients = Vec::new();
        for number in 0..=LANES as u8 {
            let socket = UdpSocket::bind("127.0.0.1:0").await?;
            let client = UdpClient { address: socket.local_addr()?, destination: None };
            links.send((node, address), &target, client, &[number]);
            let mut reply = [0; 8];
            let length = timeout(Duration::from_secs(20), socket.recv(&mut reply)).await??;
            assert_eq!(reply[..length], [number]);
            // The next client must have another port.
            clients.push(socket);
        }
        Ok(())
    }
}
