//! Records what passes between test hosts.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::net::IpAddr;
use std::sync::mpsc::{self, TryRecvError};
use std::thread::JoinHandle;
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};

use super::{TestNetwork, address};

/// `ETH_P_ALL`.
const ALL_PROTOCOLS: u16 = 3;
const UDP: u8 = 17;
const ICMP: u8 = 1;

/// What an IPv4 packet between two hosts is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Seen {
    WireGuard,
    /// It holds an answer of a test server.
    Payload,
    Fragment,
    Other {
        protocol: u8,
        port: u16,
    },
}

/// Ends when it is dropped.
pub struct Capture {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<BTreeSet<Seen>>,
}

impl Capture {
    /// Listens on all ports of the switch.
    pub fn start(world: &TestNetwork) -> Capture {
        let protocol = Protocol::from(i32::from(ALL_PROTOCOLS.to_be()));
        let open = || Socket::new(Domain::PACKET, Type::DGRAM, Some(protocol));
        let mut socket = world.inside("sw", open).expect("a socket");
        socket.set_read_timeout(Some(Duration::from_millis(20))).expect("an option");
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let (mut seen, mut packet) = (BTreeSet::new(), [0; 256]);
            loop {
                match socket.read(&mut packet) {
                    Ok(length) => seen.extend(classify(&packet[..length])),
                    Err(_) if stopped.try_recv() == Err(TryRecvError::Disconnected) => return seen,
                    Err(_) => {}
                }
            }
        });
        Capture { stop, thread }
    }

    pub fn finish(self) -> Vec<Seen> {
        drop(self.stop);
        Vec::from_iter(self.thread.join().expect("no panic"))
    }
}

fn classify(packet: &[u8]) -> Option<Seen> {
    let header = packet.first_chunk::<24>().filter(|header| header[0] == 0x45)?;
    let number = |at: usize| u16::from_be_bytes([header[at], header[at + 1]]);
    let is_client = |octets: &[u8; 4]| IpAddr::from(*octets) == address(100);
    if header[12..20].as_chunks().0.iter().any(is_client) {
        return None;
    }
    if packet.windows(8).any(|it| it == b" 10.77.0" || it == b" 192.0.2") {
        return Some(Seen::Payload);
    }
    match (header[9], number(22)) {
        _ if number(6) & 0x3fff != 0 => Some(Seen::Fragment),
        // A port is closed while its process restarts.
        (ICMP, _) => None,
        (UDP, port) if [number(20), port].iter().any(|it| matches!(it, 4787 | 4788)) => {
            Some(Seen::WireGuard)
        }
        (protocol, port) => Some(Seen::Other { protocol, port }),
    }
}
