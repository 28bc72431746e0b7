//! Sends the relay header in the SYN (TCP Fast Open), so that the task's node can offload the
//! connection.
//!
//! If it does, the task's SYN-ACK acknowledges the header and no status follows. Otherwise its
//! listener ignores the payload, the kernel sends it again, and the relay answers as usual.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use agent_core::net::offload::backoffs::Backoffs;
use nix::sys::socket::{getsockopt, setsockopt};
use nix::{getsockopt_impl, libc, setsockopt_impl, sockopt_impl};
use parking_lot::Mutex;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::debug;

use super::dial;

/// Some firewalls drop a SYN with payload. Longer than the other node holds one.
const TIMEOUT: Duration = Duration::from_millis(400);

/// A bit of `tcpi_options` in `linux/tcp.h`: the SYN-ACK acknowledged the payload of the SYN.
const TCPI_OPT_SYN_DATA: u8 = 32;

sockopt_impl!(NoCookie, SetOnly, libc::IPPROTO_TCP, libc::TCP_FASTOPEN_NO_COOKIE, bool);
sockopt_impl!(QueueLength, SetOnly, libc::IPPROTO_TCP, libc::TCP_FASTOPEN, usize);
// The first bytes of `tcp_info`, up to `tcpi_options`. Its whole size depends on the kernel.
sockopt_impl!(InfoPrefix, GetOnly, libc::IPPROTO_TCP, libc::TCP_INFO, [u8; 6]);

/// Who has answered the SYN.
pub(super) enum Peer {
    Task,
    /// The kernel has taken `sent` bytes of the header.
    Relay {
        sent: usize,
    },
}

/// Connects to relays, and avoids those where that has failed.
#[derive(Debug)]
pub(super) struct FastOpen {
    is_enabled: AtomicBool,
    failures: Mutex<Backoffs<SocketAddr>>,
    started: Instant,
}

impl FastOpen {
    pub(super) fn new() -> FastOpen {
        FastOpen { is_enabled: false.into(), failures: Mutex::default(), started: Instant::now() }
    }

    pub(super) fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Ordering::Relaxed);
    }

    /// `None`: use an ordinary connection.
    pub(super) async fn connect(
        &self,
        relay: SocketAddr,
        header: &[u8],
    ) -> Option<(TcpStream, Peer)> {
        let is_possible = relay.is_ipv4() && self.is_enabled.load(Ordering::Relaxed);
        if !is_possible || !self.failures.lock().may_try(&relay, self.started.elapsed()) {
            return None;
        }
        let outcome = handshake(relay, header).await;
        match &outcome {
            Ok(_) => self.failures.lock().succeeded(&relay),
            Err(error) => {
                debug!(%relay, %error, "cannot connect with Fast Open");
                self.failures.lock().failed(relay, self.started.elapsed());
            }
        }
        outcome.ok()
    }
}

/// Fails at once if `net.ipv4.tcp_fastopen` does not allow clients.
async fn handshake(relay: SocketAddr, header: &[u8]) -> io::Result<(TcpStream, Peer)> {
    let socket =
        Socket::new(Domain::for_address(relay), Type::STREAM.nonblocking(), Some(Protocol::TCP))?;
    setsockopt(&socket, NoCookie, &true)?;
    let sent = match socket.send_to_with_flags(header, &relay.into(), libc::MSG_FASTOPEN) {
        Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) => 0,
        sent => sent?,
    };
    let stream = TcpStream::from_std(socket.into())?;
    timeout(TIMEOUT, stream.writable()).await??;
    if let Some(error) = stream.take_error()? {
        return Err(error);
    }
    dial::prepare(&stream)?;
    let [.., options] = getsockopt(&stream, InfoPrefix)?;
    Ok((stream, if options & TCPI_OPT_SYN_DATA == 0 { Peer::Relay { sent } } else { Peer::Task }))
}

/// Makes a listener ignore the payload of SYNs, whatever `net.ipv4.tcp_fastopen` says. Otherwise
/// other nodes would take it for the task.
pub(super) fn disable(listener: &Socket) -> io::Result<()> {
    Ok(setsockopt(listener, QueueLength, &0)?)
}
