//! Waits until the agent's data plane has wired this container.
//!
//! The signal is a reply from the DNS server that the data plane runs in the container's network
//! namespace, which starts only after the rules are loaded. The query is a status request (RFC
//! 1035, opcode 2).

use std::io::{ErrorKind, Result};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsFd;
use std::time::Instant;

use agent_core::net::gate::{ADDRESSES_FILE, ATTACHED_DIRECTORY, WAIT_TIMEOUT};
use agent_core::net::rules::{DNS_ADDRESS, DNS_PORT};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::SigSet;
use nix::sys::signalfd::{SfdFlags, SignalFd};

use crate::signals::check_stop;

/// The initial retry delay while the server is not listening; it grows with each attempt.
const INITIAL_BACKOFF_MS: u16 = 1;
const MAX_BACKOFF_MS: u16 = 50;
/// An unanswered query is resent after this time.
const REPLY_TIMEOUT_MS: u16 = 1_000;
/// A DNS message without a question, opcode STATUS.
const STATUS: [u8; 12] = [0x5c, 0x11, 0x10, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// Returns when the network of this namespace is ready. All signals are blocked
/// afterwards, and a program inherits that: unblock them before it starts.
/// The error is the code to exit with.
pub(crate) fn wait_for_network() -> std::result::Result<(), u8> {
    // PID 1 receives no signal that it has no handler for, so it would wait here for its entire
    // grace period.
    let signals = SigSet::all();
    let stop = signals.thread_block().and_then(|()| {
        SignalFd::with_flags(&signals, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)
    });
    let Ok(stop) = stop else { return Ok(()) };
    if crate::lease::has_no_network() || is_detached() {
        return Ok(());
    }
    let Ok(socket) = connect() else {
        // A program that may not open a socket does not miss the network.
        return Ok(());
    };
    let began = Instant::now();
    let mut pause = INITIAL_BACKOFF_MS;
    while began.elapsed() < WAIT_TIMEOUT {
        let asked = socket.send(&STATUS).is_ok();
        let wait = if asked { REPLY_TIMEOUT_MS } else { pause };
        let mut ready = [
            PollFd::new(stop.as_fd(), PollFlags::POLLIN),
            PollFd::new(socket.as_fd(), PollFlags::POLLIN),
        ];
        // An interrupted wait is harmless: the loop checks again.
        let _ = poll(&mut ready[..if asked { 2 } else { 1 }], PollTimeout::from(wait));
        check_stop(&stop)?;
        let mut answer = [0; STATUS.len()];
        match socket.recv(&mut answer) {
            Ok(_) => return Ok(()),
            // Taken, not answered yet.
            Err(error) if asked && error.kind() == ErrorKind::WouldBlock => {}
            // The server is not listening.
            Err(_) if asked => {
                let mut quiet = [PollFd::new(stop.as_fd(), PollFlags::POLLIN)];
                let _ = poll(&mut quiet, PollTimeout::from(pause));
                pause = (pause * 2).min(MAX_BACKOFF_MS);
            }
            Err(_) => pause = (pause * 2).min(MAX_BACKOFF_MS),
        }
    }
    eprintln!("the network of this container was not ready within {WAIT_TIMEOUT:?}");
    Err(crate::NOT_READY)
}

/// Whether this is a standalone container that is on no network of the cluster any more.
fn is_detached() -> bool {
    let is_local = |address: Ipv4Addr| UdpSocket::bind((address, 0)).is_ok();
    std::fs::read_to_string(format!("{ATTACHED_DIRECTORY}/{ADDRESSES_FILE}"))
        .is_ok_and(|text| !text.lines().filter_map(|line| line.parse().ok()).any(is_local))
}

/// Unblocks all signals of this thread. Async-signal-safe.
pub(crate) fn unblock_signals() -> Result<()> {
    Ok(SigSet::empty().thread_set_mask()?)
}

fn connect() -> Result<UdpSocket> {
    let socket = UdpSocket::bind(("127.0.0.1", 0))?;
    socket.connect((DNS_ADDRESS, DNS_PORT))?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}
