//! The sockets to this node's tasks, one for each client, whichever node that client sent to.

use std::cell::RefCell;
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use agent_core::net::routes::{Dial, IngressRoutes};
use agent_core::net::udp::UdpClient;
use agent_core::net::udp::flows::{FlowTable, IDLE_TIMEOUT};
use model::TaskId;
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use super::MAX_DATAGRAM;
use super::link::Datagram;
use super::socket::PortSocket;
use crate::dataplane::ingress::dial;

/// Well below the 28,232 ephemeral ports of a host.
const MAX_SOCKETS: usize = 16_384;

thread_local! {
    /// A buffer for each socket would take a gigabyte.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; MAX_DATAGRAM]);
}

/// Flows that the task could not tell apart are neighbours in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FlowKey {
    pub task: TaskId,
    /// Inside the container.
    pub port: u16,
    pub client: UdpClient,
    /// The node that the client sent to; `None` for this one.
    pub entry: Option<IpAddr>,
}

/// Does not keep a port or a connection open.
#[derive(Clone, Debug)]
pub(super) enum ReplyPath {
    Port(Weak<PortSocket>),
    Link(mpsc::Sender<Datagram>),
}

#[derive(Debug)]
struct Flow {
    socket: Arc<UdpSocket>,
    /// The way that the last request came.
    path: ReplyPath,
    _reader: AbortOnDropHandle<()>,
}

/// Shared by all of the node's UDP ports and links, so that one limit covers them.
#[derive(Debug)]
pub struct TaskSockets {
    flows: Mutex<FlowTable<FlowKey, Flow>>,
    started: Instant,
}

impl TaskSockets {
    /// With no more than `files` sockets.
    #[must_use]
    pub fn new(files: usize) -> Arc<TaskSockets> {
        let flows = Mutex::new(FlowTable::new(files.min(MAX_SOCKETS)));
        Arc::new(TaskSockets { flows, started: Instant::now() })
    }

    /// Never waits: a datagram that cannot be sent at once is lost.
    pub(super) fn send(
        self: &Arc<Self>,
        routes: &IngressRoutes,
        way: Dial,
        key: FlowKey,
        path: ReplyPath,
        payload: &[u8],
    ) {
        let sent = self.socket(routes, way, key, path).and_then(|socket| {
            // The runtime takes a new socket for unwritable until it has polled it.
            let socket = SockRef::from(&socket);
            // The first error may be that of an earlier datagram.
            socket.send(payload).or_else(|_| socket.send(payload))
        });
        if let Err(error) = sent {
            debug!(task = %key.task, client = %key.client.address, %error, "cannot send a datagram");
        }
    }

    fn socket(
        self: &Arc<Self>,
        routes: &IngressRoutes,
        way: Dial,
        key: FlowKey,
        path: ReplyPath,
    ) -> io::Result<Arc<UdpSocket>> {
        let (mut flows, now) = (self.flows.lock(), self.now());
        if let Some(flow) = flows.touch(key, now) {
            flow.path = path;
            return Ok(flow.socket.clone());
        }
        let seen_by_task = |key: &FlowKey| (key.task, key.port, key.client.address);
        let is_taken = flows.neighbours(key).any(|other| seen_by_task(other) == seen_by_task(&key));
        let port = if is_taken { 0 } else { key.client.address.port() };
        let source = SocketAddr::new(key.client.address.ip(), port);
        let socket = dial::udp(routes, way, key.port, source)?;
        let socket = Arc::new(UdpSocket::from_std(socket.into())?);
        let reader = tokio::spawn(self.clone().forward_replies(key, socket.clone()));
        let _reader = AbortOnDropHandle::new(reader);
        flows.insert(key, Flow { socket: socket.clone(), path, _reader }, now);
        Ok(socket)
    }

    /// Runs until its flow leaves the table.
    async fn forward_replies(self: Arc<Self>, key: FlowKey, socket: Arc<UdpSocket>) {
        let forward = || {
            BUFFER.with_borrow_mut(|buffer| {
                (&*SockRef::from(&socket))
                    .read(buffer)
                    .map(|length| self.reply(key, &buffer[..length]))
            })
        };
        loop {
            // An error stands for one ICMP message. The task may accept the next datagram.
            if timeout(IDLE_TIMEOUT, socket.async_io(Interest::READABLE, forward)).await.is_err() {
                self.flows.lock().expire(self.now());
            }
        }
    }

    fn reply(&self, key: FlowKey, payload: &[u8]) {
        let path = self.flows.lock().touch(key, self.now()).map(|flow| flow.path.clone());
        match path {
            Some(ReplyPath::Port(port)) => {
                if let Some(port) = port.upgrade() {
                    port.reply(key.client, payload);
                }
            }
            Some(ReplyPath::Link(link)) => {
                let _ = link.try_send((key.client, payload.to_vec()));
            }
            None => {}
        }
    }

    /// The clock of all flow tables.
    pub(super) fn now(&self) -> Duration {
        self.started.elapsed()
    }
}
