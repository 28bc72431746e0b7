//! The conntrack entries of offloaded TCP connections.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::RangeInclusive;

use agent_core::net::marks::{OFFLOAD_MARK, TO_TASK_MARK};
use agent_core::net::offload::Flow;

use super::super::nfnetlink::{CREATE, EXCLUSIVE, attribute, find, nested};
use super::{
    Conntrack, DESTINATION_PORT, Entry, INFO_TCP, IP_DESTINATION, IP_SOURCE, MARK, NEW, ORIGINAL,
    PROTO_INFO, PROTO_NUMBER, PROTOCOL_TCP, REPLY, SOURCE_PORT, TUPLE_IP, TUPLE_PROTO,
};

const SOURCE_NAT: u16 = 6;
const TIMEOUT: u16 = 7;
const DESTINATION_NAT: u16 = 13;
const NAT_ADDRESS: u16 = 1;
const NAT_PORTS: u16 = 3;
const MIN_PORT: u16 = 1;
const MAX_PORT: u16 = 2;
const TCP_FLAGS_ORIGINAL: u16 = 4;
const TCP_FLAGS_REPLY: u16 = 5;
/// Without it a segment outside the tracked window is not translated, and this host answers it with
/// a reset.
const BE_LIBERAL: u8 = 0x08;
/// Without it an entry outlives the server's reset by 10 s, and captures a new connection from the
/// same port. With it the kernel replaces a closed entry when a SYN arrives.
const CLOSE_INIT: u8 = 0x04;
/// Until the first packet sets the timeout of its state.
const INITIAL_TIMEOUT_SECS: u32 = 5;
/// SYN_RECV, ESTABLISHED, FIN_WAIT, CLOSE_WAIT: at least one side may still send.
const OPEN_TCP_STATES: RangeInclusive<u8> = 2..=5;

/// The addresses that a connection has when it leaves this host.
#[derive(Clone, Debug)]
pub struct Translation {
    pub source: Ipv4Addr,
    /// `None`: the original port, unless it is taken.
    pub source_ports: Option<RangeInclusive<u16>>,
    pub destination: SocketAddrV4,
    /// The destination is a task of this host.
    pub to_task: bool,
}

impl Conntrack {
    /// Creates the entry of an offloaded connection.
    ///
    /// # Errors
    /// The flow has an entry, the table is full, or no source port is free.
    pub fn translate(&self, flow: Flow, to: &Translation) -> io::Result<()> {
        let mark = if to.to_task { OFFLOAD_MARK | TO_TASK_MARK } else { OFFLOAD_MARK };
        let port = to.destination.port();
        let entry = [
            tuple(ORIGINAL, flow.source, flow.destination),
            tuple(REPLY, flow.destination, flow.source),
            nat(SOURCE_NAT, to.source, to.source_ports.clone()),
            nat(DESTINATION_NAT, *to.destination.ip(), Some(port..=port)),
            tcp_flags(BE_LIBERAL),
            attribute(TIMEOUT, &INITIAL_TIMEOUT_SECS.to_be_bytes()),
            attribute(MARK, &mark.to_be_bytes()),
        ];
        self.request(NEW, CREATE | EXCLUSIVE, &entry.concat())
    }

    /// Sets the entry's flags after the SYN-ACK, because the kernel clears them with each SYN.
    ///
    /// # Errors
    /// The entry is gone.
    pub fn establish(&self, flow: Flow) -> io::Result<()> {
        let key = tuple(ORIGINAL, flow.source, flow.destination);
        self.request(NEW, 0, &[key, tcp_flags(BE_LIBERAL | CLOSE_INIT)].concat())
    }

    /// Deletes the entry of a flow, if it has one.
    ///
    /// # Errors
    /// The kernel rejected the request.
    pub fn untranslate(&self, flow: Flow) -> io::Result<()> {
        self.delete_one(&tuple(ORIGINAL, flow.source, flow.destination))
    }

    /// For each open offloaded connection, the port of this host that it was made to.
    ///
    /// # Errors
    /// The entries cannot be listed.
    pub fn open_ports(&self) -> io::Result<Vec<u16>> {
        self.list(Some(OFFLOAD_MARK), |entry| {
            let port = find(find(entry.original, TUPLE_PROTO)?, DESTINATION_PORT)?;
            is_open(entry).then_some(u16::from_be_bytes(*port.first_chunk()?))
        })
    }

    /// For each open offloaded connection to the task with this address: where it comes from, with the
    /// port of this host that it was made to.
    ///
    /// # Errors
    /// The entries cannot be listed.
    pub fn open_to(&self, task: Ipv4Addr) -> io::Result<Vec<SocketAddrV4>> {
        self.list(Some(TO_TASK_MARK), |entry| {
            let source = find(find(entry.original, TUPLE_IP)?, IP_SOURCE)?;
            let port = find(find(entry.original, TUPLE_PROTO)?, DESTINATION_PORT)?;
            let (source, port) = (*source.first_chunk::<4>()?, *port.first_chunk()?);
            (entry.backend == task && is_open(entry))
                .then_some(SocketAddrV4::new(source.into(), u16::from_be_bytes(port)))
        })
    }

    /// Deletes the entries of offloaded connections to these tasks' addresses, so that a client's
    /// next packet gets a reset.
    ///
    /// # Errors
    /// The kernel rejected a request; some may have been deleted.
    pub fn forget_tasks(&self, tasks: &[Ipv4Addr]) -> io::Result<usize> {
        self.delete(Some(TO_TASK_MARK), |entry| tasks.contains(&entry.backend))
    }
}

fn is_open(entry: &Entry<'_>) -> bool {
    entry.tcp_state.is_some_and(|state| OPEN_TCP_STATES.contains(&state))
}

/// Sets these flags for both directions.
fn tcp_flags(flags: u8) -> Vec<u8> {
    let value_and_mask = [flags; 2];
    let tcp = [TCP_FLAGS_ORIGINAL, TCP_FLAGS_REPLY].map(|kind| attribute(kind, &value_and_mask));
    nested(PROTO_INFO, &[nested(INFO_TCP, &tcp)])
}

fn tuple(kind: u16, source: SocketAddrV4, destination: SocketAddrV4) -> Vec<u8> {
    let addresses = [
        attribute(IP_SOURCE, &source.ip().octets()),
        attribute(IP_DESTINATION, &destination.ip().octets()),
    ];
    let ports = [
        attribute(PROTO_NUMBER, &[PROTOCOL_TCP]),
        attribute(SOURCE_PORT, &source.port().to_be_bytes()),
        attribute(DESTINATION_PORT, &destination.port().to_be_bytes()),
    ];
    nested(kind, &[nested(TUPLE_IP, &addresses), nested(TUPLE_PROTO, &ports)])
}

fn nat(kind: u16, address: Ipv4Addr, ports: Option<RangeInclusive<u16>>) -> Vec<u8> {
    let ports = ports.map(|ports| {
        let min = attribute(MIN_PORT, &ports.start().to_be_bytes());
        nested(NAT_PORTS, &[min, attribute(MAX_PORT, &ports.end().to_be_bytes())])
    });
    nested(kind, &[attribute(NAT_ADDRESS, &address.octets()), ports.unwrap_or_default()])
}
