//! Probes other nodes on the paths of their traffic, outside and inside WireGuard, and reports those
//! that do not reply.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use agent_core::net::mesh::data_port::{Trial, Trials};
use agent_core::net::probe::{Probe, Probes};
use futures_util::future::join_all;
use model::NodeId;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tracing::{debug, info, warn};
use transport::Endpoint;

use super::mesh::Mesh;
use super::{Desired, overlay, update};

/// The interval between checks for due probes.
const ROUND_INTERVAL: Duration = Duration::from_secs(5);
/// The same inside WireGuard, where a change of the encryption waits for the results.
const MESH_ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// How long an answer may take; it comes from the kernel of the other host.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The EtherType of replies (`ETH_P_ARP`).
const ARP: u16 = 0x0806;
/// Octets of an ARP packet for IPv4, rounded up.
const MAX_OCTETS: usize = 64;

/// Probes forever; publishes the nodes with blocked tunnels whenever that set changes.
pub async fn run(
    own: IpAddr,
    desired: watch::Receiver<Desired>,
    silent: watch::Sender<BTreeSet<NodeId>>,
    mesh: Mesh,
) {
    let began = Instant::now();
    let mut probes = Probes::default();
    let mut rounds = interval(ROUND_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut trials = Trials::default();
    let mut mesh_rounds = interval(MESH_ROUND_INTERVAL);
    mesh_rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        // They take turns, because a reply does not say which way its probe went.
        tokio::select! {
            _ = rounds.tick() => {}
            _ = mesh_rounds.tick() => {
                try_mesh(own, &mesh, &mut trials, began.elapsed()).await;
                continue;
            }
        }
        let orders = desired.borrow().orders.clone();
        let questions = probes.ask(&orders, began.elapsed());
        let port = overlay::port(&orders);
        match ask(own, port, &questions).await {
            Ok(answered) => {
                for question in &questions {
                    probes.judge(question.node, answered.contains(&question.node));
                }
            }
            Err(error) => debug!(%error, "the tunnels cannot be probed"),
        }
        let now = probes.silent();
        let name = |node: &NodeId| match orders.peers.get(node) {
            Some(peer) => format!("{} ({})", peer.hostname, peer.address),
            None => node.to_string(),
        };
        let old = silent.borrow().clone();
        for peer in now.difference(&old).map(name) {
            warn!(
                peer,
                port, "no answer through the tunnel: open this port, UDP, in both directions"
            );
        }
        for peer in old.difference(&now).map(name) {
            info!(peer, "the tunnel answers again");
        }
        update(&silent, now);
    }
}

/// Runs the trials that are due inside WireGuard.
async fn try_mesh(own: IpAddr, mesh: &Mesh, trials: &mut Trials, now: Duration) {
    let (orders, step) = mesh.followed();
    let due = trials.due(&orders, step, now);
    if let Some(member) = orders.mesh.get(&orders.node.id) {
        let port = overlay::port(&orders);
        let relays = Vec::from_iter(due.iter().map(|it| accepts((it.address, port).into())));
        let tunnels = closed_tunnels(own, member.address.into(), port, &due);
        let (accepted, closed) = tokio::join!(join_all(relays), tunnels);
        if let Err(error) = &closed {
            warn!(%error, "this host cannot probe the tunnels inside WireGuard");
        }
        for (trial, has_accepted) in due.iter().zip(accepted) {
            match &closed {
                Ok(closed) => {
                    trials.judge(trial.node, has_accepted && !closed.contains(&trial.node), now)
                }
                Err(_) => trials.judge_by_relay(trial, has_accepted, now),
            }
        }
    }
    mesh.learn(trials.findings());
}

async fn accepts(relay: SocketAddr) -> bool {
    Endpoint::Tcp(relay.to_string()).connect(TIMEOUT).await.is_ok()
}

/// The nodes whose tunnels take nothing from `inside`, this node's address in the mesh.
async fn closed_tunnels(
    own: IpAddr,
    inside: IpAddr,
    port: u16,
    trials: &[Trial],
) -> io::Result<BTreeSet<NodeId>> {
    let probes = Vec::from_iter(trials.iter().filter_map(|it| it.tunnel));
    let answered = ask(inside, port, &probes).await?;
    let mut missed = trials.to_vec();
    missed.retain(|it| it.tunnel.is_some() && !answered.contains(&it.node));
    let controls = Vec::from_iter(missed.iter().filter_map(|it| it.control));
    let confirmed = ask(own, port, &controls).await?;
    missed.retain(|it| it.control.is_none() || confirmed.contains(&it.node));
    Ok(missed.iter().map(|it| it.node).collect())
}

/// Probes from the calling thread's namespace and returns the nodes that replied.
///
/// # Errors
/// The socket could not be opened; no probe was sent.
pub async fn ask(own: IpAddr, port: u16, questions: &[Probe]) -> io::Result<BTreeSet<NodeId>> {
    if questions.is_empty() {
        return Ok(BTreeSet::new());
    }
    // Open only briefly, because it receives every ARP packet of the host.
    let protocol = Protocol::from(i32::from(ARP.to_be()));
    let answers = Socket::new(Domain::PACKET, Type::DGRAM, Some(protocol))?;
    let socket = UdpSocket::bind((own, 0)).await?;
    for question in questions {
        let to = SocketAddr::new(question.underlay, port);
        if let Err(error) = socket.send_to(&question.datagram(), to).await {
            debug!(%to, %error, "a probe could not be sent");
        }
    }
    let questions = questions.to_vec();
    tokio::task::spawn_blocking(move || listen(answers, &questions)).await?
}

/// The nodes that reply in time.
fn listen(mut answers: Socket, questions: &[Probe]) -> io::Result<BTreeSet<NodeId>> {
    let mut answered = BTreeSet::new();
    let end = Instant::now() + TIMEOUT;
    let mut packet = [0; MAX_OCTETS];
    while answered.len() < questions.len() {
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            break;
        }
        answers.set_read_timeout(Some(left))?;
        match answers.read(&mut packet) {
            Ok(length) => {
                let answer = &packet[..length];
                let by = questions.iter().filter(|question| question.is_answered_by(answer));
                answered.extend(by.map(|question| question.node));
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(answered)
}
