//! Connects to one task: directly if it is local, otherwise through its node's agent.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use agent_core::net::marks::OVERLAY_MARK;
use agent_core::net::relay::{NO_CLIENT, RelayHeader, RelayMode, RelayStatus, SIGNED};
use agent_core::net::routes::{
    BackendLocation, ClientAddress, Dial, IngressBackend, IngressRoutes,
};
use hmac::{Hmac, KeyInit, Mac};
use model::NodeId;
use nix::sys::socket::{setsockopt, sockopt};
use sha2::Sha256;
use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use tracing::debug;

use super::fast_open::Peer;
use super::{IngressShared, NodeIdentity};

/// The connect timeout for a task or node. A lost SYN is retransmitted after a second, so a shorter
/// one would fail on brief packet loss.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_200);
/// From the client's address it is either quick or impossible.
const TRANSPARENT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the relay may take to answer: it connects in the meantime.
const RELAY_TIMEOUT: Duration = Duration::from_millis(2_000);
/// Long enough for two retransmissions of a SYN.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(4);
/// A dead peer is detected after two minutes.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(20);
const KEEPALIVE_TRIES: u32 = 3;

/// Connects a client to a target over TCP.
///
/// # Errors
/// Nothing of the client has been sent; another target may be tried.
pub async fn tcp(
    shared: &IngressShared,
    target: &IngressBackend,
    client: SocketAddr,
) -> io::Result<TcpStream> {
    let dial = match target.place {
        BackendLocation::Here(dial) => dial,
        BackendLocation::Node { node, address } => {
            return through_relay(shared, address, &relay_header(node, target, client)).await;
        }
    };
    let to = SocketAddr::from((dial.address, target.port));
    let keep = dial.source == ClientAddress::Client
        && shared.routes.load().can_keep(client.ip())
        && !shared.plain.has(&target.task);
    if keep {
        // The kernel chooses the port: the client's own may still be in use for an earlier connection.
        match timeout(TRANSPARENT_TIMEOUT, tcp_to_task(Some((client.ip(), 0).into()), to)).await {
            Ok(Ok(stream)) => return Ok(stream),
            // The task refused the connection; another source address would not help.
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                return Err(error);
            }
            Ok(Err(error)) => debug!(%client, %error, "cannot preserve the client's address"),
            Err(_) => debug!(%client, "cannot preserve the client's address: no response"),
        }
    }
    let stream = timeout(CONNECT_TIMEOUT, tcp_to_task(None, to)).await??;
    if keep {
        // It works from here and not from there.
        shared.plain.add(target.task);
    }
    Ok(stream)
}

/// Asks `node` for a TCP connection to `target`.
#[must_use]
pub fn relay_header(node: NodeId, target: &IngressBackend, client: SocketAddr) -> RelayHeader {
    let IngressBackend { task, port, .. } = *target;
    RelayHeader { mode: RelayMode::Tcp, client, task, port, node, nonce: rand::random() }
}

/// A header as it is sent, with its authentication code.
#[must_use]
pub fn signed(identity: &NodeIdentity, header: &RelayHeader) -> Vec<u8> {
    let bytes = header.write();
    [&bytes[..], &sign(&identity.relay_key, &bytes)].concat()
}

/// A stream to the agent of the task's node, already connected to the task.
///
/// # Errors
/// Nothing of the client has been sent; another target may be tried.
pub async fn through_relay(
    shared: &IngressShared,
    address: IpAddr,
    header: &RelayHeader,
) -> io::Result<TcpStream> {
    request_relay(shared, address, header).await.inspect_err(|error| {
        if error.kind() == io::ErrorKind::TimedOut {
            shared.suspects.add(address);
        }
    })
}

async fn request_relay(
    shared: &IngressShared,
    address: IpAddr,
    header: &RelayHeader,
) -> io::Result<TcpStream> {
    let identity = shared.identity.load_full();
    let (relay, bytes) = ((address, identity.relay_port).into(), signed(&identity, header));
    let early = if header.mode == RelayMode::Tcp && header.client == NO_CLIENT {
        shared.fast_open.connect(relay, &bytes).await
    } else {
        None
    };
    let (mut stream, sent) = match early {
        Some((stream, Peer::Task)) => return Ok(stream),
        Some((stream, Peer::Relay { sent })) => (stream, sent),
        None => (connect(relay).await?, 0),
    };
    let answer = timeout(RELAY_TIMEOUT, async {
        stream.write_all(&bytes[sent..]).await?;
        stream.read_u8().await
    })
    .await??;
    match RelayStatus::read(answer) {
        Some(RelayStatus::Connected) => Ok(stream),
        Some(RelayStatus::Refused) => Err(io::ErrorKind::ConnectionRefused.into()),
        Some(RelayStatus::Denied) => Err(io::ErrorKind::PermissionDenied.into()),
        Some(status) => Err(io::Error::other(format!("the relay returned {status:?}"))),
        None => Err(io::Error::new(io::ErrorKind::InvalidData, "no relay answers there")),
    }
}

/// The authentication code of a header.
fn sign(key: &[u8], signed: &[u8; SIGNED]) -> [u8; 32] {
    mac(key).chain_update(signed).finalize().into_bytes().into()
}

/// Whether a code is the right one, in constant time.
#[must_use]
pub fn is_signed(key: &[u8], signed: &[u8; SIGNED], code: &[u8]) -> bool {
    !key.is_empty() && mac(key).chain_update(signed).verify_slice(code).is_ok()
}

fn mac(key: &[u8]) -> Hmac<Sha256> {
    Hmac::<Sha256>::new_from_slice(key).expect("an HMAC takes a key of any length")
}

/// A datagram socket to a task of this node, from the client's address where that works.
///
/// # Errors
/// No socket can be opened, or there is no route to the task.
pub fn udp(
    routes: &IngressRoutes,
    dial: Dial,
    port: u16,
    client: SocketAddr,
) -> io::Result<Socket> {
    let from_here = || task_socket(Type::DGRAM, None);
    let from_client = |port| task_socket(Type::DGRAM, Some((client.ip(), port).into()));
    let socket = if dial.source == ClientAddress::Client && routes.can_keep(client.ip()) {
        // A wildcard socket of this host may have the client's port, the published one included.
        from_client(client.port()).or_else(|_| from_client(0)).or_else(|error| {
            debug!(%client, %error, "cannot preserve the client's address");
            from_here()
        })?
    } else {
        from_here()?
    };
    socket.connect(&SocketAddr::from((dial.address, port)).into())?;
    Ok(socket)
}

/// Sets the options of every proxied connection: no Nagle delay, and keepalive.
///
/// # Errors
/// When the socket is closed already.
pub fn prepare(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(KEEPALIVE_AFTER)
            .with_interval(KEEPALIVE_INTERVAL)
            .with_retries(KEEPALIVE_TRIES),
    )
}

/// Whether nothing answers at a node's relay. A refusal is an answer.
pub async fn is_silent(relay: SocketAddr) -> bool {
    match timeout(SILENCE_TIMEOUT, TcpStream::connect(relay)).await {
        Ok(outcome) => outcome.is_err_and(|it| it.kind() == io::ErrorKind::HostUnreachable),
        Err(_) => true,
    }
}

async fn connect(to: SocketAddr) -> io::Result<TcpStream> {
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(to)).await??;
    prepare(&stream)?;
    Ok(stream)
}

async fn tcp_to_task(from: Option<SocketAddr>, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = task_socket(Type::STREAM, from)?;
    let stream = TcpSocket::from_std_stream(socket.into()).connect(to).await?;
    prepare(&stream)?;
    Ok(stream)
}

/// From a client's address, or else from the one that this host has on the task's network.
fn task_socket(kind: Type, from: Option<SocketAddr>) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, kind.nonblocking(), None)?;
    socket.set_mark(OVERLAY_MARK)?;
    let Some(from) = from else { return Ok(socket) };
    socket.set_ip_transparent_v4(true)?;
    if from.port() == 0 {
        // With the destination known the kernel can give the same port for several of them.
        setsockopt(&socket, sockopt::IpBindAddressNoPort, &true)?;
    } else {
        socket.set_reuse_address(true)?;
    }
    socket.bind(&from.into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_counts_only_with_the_clusters_own_code() {
        let signed = [7; SIGNED];
        let code = sign(b"key", &signed);
        assert!(is_signed(b"key", &signed, &code));
        assert!(!is_signed(b"other", &signed, &code));
        let mut changed = signed;
        changed[20] ^= 1;
        assert!(!is_signed(b"key", &changed, &code));
        assert!(!is_signed(b"", &signed, &sign(b"", &signed)));
    }
}
