//! Decides on each queued SYN and on its reply: offload the connection, or leave it to the proxy.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use agent_core::net::marks::OVERLAY_MARK;
use agent_core::net::offload::handshakes::{Handshake, Handshakes, Outcome};
use agent_core::net::offload::packet::{Reply, Syn};
use agent_core::net::offload::rules::{REPLY_QUEUE, SYN_QUEUE};
use agent_core::net::offload::{Flow, NextHop};
use agent_core::net::relay::NO_CLIENT;
use agent_core::net::routes::{IngressBackend, PublishedPort, Transport};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, warn};

use crate::dataplane::ingress::drain::ConnectionGuard;
use crate::dataplane::ingress::{IngressShared, dial, relay, tcp};
use crate::dataplane::kernel::conntrack::{Conntrack, Translation};
use crate::dataplane::kernel::nfqueue::{Packet, PacketId, PacketQueues, Verdict};
use crate::metrics;

/// Source ports on this host's addresses. They lie below the ephemeral range, so that the proxy still
/// finds a port when these are all in TIME_WAIT.
const OWN_SOURCE_PORTS: RangeInclusive<u16> = 1_024..=32_767;

/// A connection that can be offloaded.
struct Candidate {
    target: IngressBackend,
    client: SocketAddrV4,
    hop: NextHop,
    /// `None` if another node has accepted the connection, and counts it.
    service: Option<String>,
}

struct HeldSyn {
    packet: PacketId,
    service: Option<String>,
    since: Instant,
    /// Until conntrack shows the connection as open.
    _guard: ConnectionGuard,
}

/// None of its system calls waits: the kernel handles each request while it is sent.
pub struct Dispatcher {
    shared: Arc<IngressShared>,
    queues: PacketQueues,
    conntrack: Conntrack,
    to_tasks: Socket,
    to_nodes: Socket,
    handshakes: Handshakes<HeldSyn>,
    started: Instant,
}

impl Dispatcher {
    /// # Errors
    /// The kernel has no packet queues, another program consumes ours, or a socket cannot be opened.
    pub fn open(shared: Arc<IngressShared>) -> io::Result<Dispatcher> {
        let mut dispatcher = Dispatcher {
            shared,
            queues: PacketQueues::open()?,
            conntrack: Conntrack::open()?,
            to_tasks: raw_socket(OVERLAY_MARK)?,
            to_nodes: raw_socket(0)?,
            handshakes: Handshakes::default(),
            started: Instant::now(),
        };
        // A reply that passed unseen would establish a connection that is then given up.
        dispatcher.queues.bind(REPLY_QUEUE, Verdict::Drop)?;
        dispatcher.queues.bind(SYN_QUEUE, Verdict::Accept)?;
        if let Some(packet) = dispatcher.queues.try_receive()? {
            dispatcher.handle(&packet)?;
        }
        Ok(dispatcher)
    }

    /// Runs until `stop` is dropped and the pending handshakes have ended.
    pub async fn run(mut self, stop: oneshot::Receiver<()>) {
        if let Err(error) = self.serve(stop).await {
            warn!(%error, "the offload has stopped; the proxy carries new connections");
        }
    }

    async fn serve(&mut self, mut stop: oneshot::Receiver<()>) -> io::Result<()> {
        let mut stopping = false;
        loop {
            let deadline = self.handshakes.next_deadline().map(|at| self.started + at);
            tokio::select! {
                biased;
                _ = &mut stop, if !stopping => {
                    stopping = true;
                    self.queues.shut(SYN_QUEUE)?;
                    self.catch_up()?;
                }
                () = sleep_until(deadline.unwrap_or(self.started)), if deadline.is_some() => {
                    // A reply is not late just because this process was.
                    self.catch_up()?;
                    for handshake in self.handshakes.expire(self.started.elapsed()) {
                        self.fall_back(&handshake, "no reply")?;
                    }
                }
                packet = self.queues.receive() => self.handle(&packet?)?,
            }
            if stopping && !self.handshakes.has_pending() {
                return Ok(());
            }
        }
    }

    /// Handles the packets that are waiting, but no more than both queues hold.
    fn catch_up(&mut self) -> io::Result<()> {
        for _ in 0..2 * PacketQueues::LENGTH {
            let Some(packet) = self.queues.try_receive()? else { break };
            self.handle(&packet)?;
        }
        Ok(())
    }

    fn handle(&mut self, packet: &Packet) -> io::Result<()> {
        if packet.id.queue == SYN_QUEUE { self.on_syn(packet) } else { self.on_reply(packet) }
    }

    fn on_syn(&mut self, packet: &Packet) -> io::Result<()> {
        let Some(syn) = Syn::parse(&packet.bytes) else {
            return self.queues.decide(packet.id, Verdict::Accept);
        };
        let flow = syn.flow();
        if self.handshakes.is_pending(flow) {
            return self.queues.decide(packet.id, Verdict::Drop);
        }
        let candidate =
            if syn.payload.is_empty() { self.next_target(flow) } else { self.relayed(&syn) };
        let Some(candidate) = candidate else {
            return self.queues.decide(packet.id, Verdict::Accept);
        };
        let (task, since) = (candidate.target.task, Instant::now());
        if let Err(error) = self.forward(&syn, &candidate) {
            debug!(?flow, %task, %error, "cannot offload a connection");
            self.handshakes.back_off(task, self.started.elapsed());
            return self.queues.decide(packet.id, Verdict::Accept);
        }
        let _guard = self.shared.connections.open(task);
        let handshake = Handshake {
            flow,
            task,
            expected_ack: syn.expected_ack(),
            interface: packet.interface,
            state: HeldSyn { packet: packet.id, service: candidate.service, since, _guard },
        };
        self.handshakes.begin(handshake, self.started.elapsed());
        Ok(())
    }

    /// The task whose turn it is. If it cannot be offloaded to, the turn is left to the proxy.
    fn next_target(&self, flow: Flow) -> Option<Candidate> {
        let port = PublishedPort { transport: Transport::Tcp, port: flow.destination.port() };
        let (routes, turns) = (self.shared.routes.load(), self.shared.turns.load());
        // The kernel queues by port alone, also what is sent to an address where the port is closed.
        let everywhere = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, port.port);
        let turn = turns.get(&flow.destination).or_else(|| turns.get(&everywhere))?;
        let published = routes.ports.get(&port)?;
        let target =
            tcp::in_order(&self.shared, &published.targets, turn.load(Ordering::Relaxed)).next()?;
        let candidate = self.candidate(flow, target.clone(), flow.source)?;
        turn.fetch_add(1, Ordering::Relaxed);
        Some(Candidate { service: Some(published.service_name.clone()), ..candidate })
    }

    /// The task that another node names in the payload of a SYN.
    fn relayed(&self, syn: &Syn<'_>) -> Option<Candidate> {
        let flow = syn.flow();
        if flow.destination.port() != self.shared.identity.load().relay_port {
            return None;
        }
        let (bytes, from) = (syn.payload.try_into().ok()?, IpAddr::V4(*flow.source.ip()));
        let (header, target) = relay::authorize(&self.shared, bytes, from).ok()?;
        match (header.mode.transport(), header.client) {
            (Transport::Tcp, SocketAddr::V4(client)) => self.candidate(flow, target, client),
            _ => None,
        }
    }

    fn candidate(
        &self,
        flow: Flow,
        target: IngressBackend,
        client: SocketAddrV4,
    ) -> Option<Candidate> {
        let (routes, relay_port) =
            (self.shared.routes.load(), self.shared.identity.load().relay_port);
        let hop = NextHop::to(&target, IpAddr::V4(*client.ip()), &routes, relay_port)?;
        let may_begin = self.handshakes.may_begin(flow, target.task, self.started.elapsed());
        may_begin.then_some(Candidate { target, client, hop, service: None })
    }

    /// Sends a copy of the SYN with its original addresses; the new conntrack entry translates it.
    fn forward(&self, syn: &Syn<'_>, candidate: &Candidate) -> io::Result<()> {
        let Candidate { target, client, hop, .. } = candidate;
        let (socket, packet, translation) = match *hop {
            NextHop::Task(destination) => {
                let (source, source_ports) = if SocketAddr::V4(*client) == NO_CLIENT {
                    (source_for(destination, OVERLAY_MARK)?, Some(OWN_SOURCE_PORTS))
                } else {
                    (*client.ip(), None)
                };
                let to = Translation { source, source_ports, destination, to_task: true };
                (&self.to_tasks, syn.with_payload(&[]), to)
            }
            NextHop::Relay(node, destination) => {
                let header = dial::relay_header(node, target, (*client).into());
                let header = dial::signed(&self.shared.identity.load(), &header);
                let (source, source_ports) = (source_for(destination, 0)?, Some(OWN_SOURCE_PORTS));
                let to = Translation { source, source_ports, destination, to_task: false };
                (&self.to_nodes, syn.with_payload(&header), to)
            }
        };
        let packet = packet.ok_or(io::ErrorKind::InvalidData)?;
        self.conntrack.translate(syn.flow(), &translation)?;
        if let Err(error) = socket.send_to(&packet, &translation.destination.into()) {
            self.conntrack.untranslate(syn.flow())?;
            return Err(error);
        }
        Ok(())
    }

    fn on_reply(&mut self, packet: &Packet) -> io::Result<()> {
        let outcome = Reply::parse(&packet.bytes)
            .map(|reply| self.handshakes.reply(reply, packet.interface, self.started.elapsed()));
        match outcome {
            Some(Outcome::Established(handshake)) => {
                if self.conntrack.establish(handshake.flow).is_err() {
                    self.queues.decide(packet.id, Verdict::Drop)?;
                    return self.fall_back(&handshake, "the conntrack entry is gone");
                }
                let held = handshake.state;
                if let Some(service) = &held.service {
                    metrics::TAKEN.add(&[service], 1);
                    metrics::OFFLOADED.add(&[service], 1);
                    metrics::CONNECTED.observe(&[service], held.since.elapsed().as_secs_f64());
                }
                self.queues.decide(packet.id, Verdict::Accept)?;
                self.queues.decide(held.packet, Verdict::Drop)
            }
            Some(Outcome::Failed(handshake)) => {
                self.queues.decide(packet.id, Verdict::Drop)?;
                self.fall_back(&handshake, "unexpected reply")
            }
            Some(Outcome::Repeated) => self.queues.decide(packet.id, Verdict::Accept),
            Some(Outcome::Late) | None => self.queues.decide(packet.id, Verdict::Drop),
        }
    }

    fn fall_back(&self, handshake: &Handshake<HeldSyn>, reason: &str) -> io::Result<()> {
        debug!(flow = ?handshake.flow, task = %handshake.task, reason, "cannot offload a connection");
        self.conntrack.untranslate(handshake.flow)?;
        self.queues.decide(handshake.state.packet, Verdict::Accept)
    }
}

/// Sends IP packets as they are, and receives nothing.
fn raw_socket(mark: u32) -> io::Result<Socket> {
    let socket =
        Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::from(nix::libc::IPPROTO_RAW)))?;
    socket.set_nonblocking(true)?;
    socket.set_mark(mark)?;
    Ok(socket)
}

/// The address that this host would connect from. Connecting a UDP socket sends nothing.
fn source_for(destination: SocketAddrV4, mark: u32) -> io::Result<Ipv4Addr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    SockRef::from(&socket).set_mark(mark)?;
    socket.connect(destination)?;
    match socket.local_addr()?.ip() {
        IpAddr::V4(address) => Ok(address),
        IpAddr::V6(_) => Err(io::ErrorKind::AddrNotAvailable.into()),
    }
}
