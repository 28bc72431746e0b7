//! Changes an IPv4 nftables table in one netlink transaction.
//!
//! Names and numbers are those of `linux/netfilter/nf_tables.h`. No crate is used: the complete ones
//! link a C library, and `netlink-packet-netfilter` lacks `nat`, `numgen` and `reject`.

use std::io;
use std::net::Ipv4Addr;

use nix::libc;
use nix::libc::NETLINK_NETFILTER;
use nix::sys::socket::{setsockopt, sockopt};
use rtnetlink::sys::Socket;

use super::nfnetlink::{
    self, APPEND, CREATE, MESSAGE_ERROR, Messages, REQUEST, attribute, error_of, find, nested,
};

const SUBSYSTEM: u8 = 10;
/// A transaction must fit into the socket's buffer. This is a limit; nothing is allocated.
const MAX_TRANSACTION: usize = 256 << 20;
/// Keeps a list of elements below the 64 KiB of an attribute.
const ELEMENTS_PER_MESSAGE: usize = 512;
/// The kernel numbers anonymous sets itself; within a transaction they are known by their id.
const ANONYMOUS: &str = "__map%d";
/// Data types and a note that keys are in host byte order. Only `nft list` reads them.
const TYPE_INTEGER: i32 = 4;
const TYPE_ADDRESS: i32 = 7;
const KEYS_IN_HOST_ORDER: [u8; 6] = [0, 4, 1, 0, 0, 0];
const ICMP_PORT_UNREACHABLE: u8 = 3;
const TCP_RST_ACK: u8 = 0x14;

/// The first attribute of every message.
const OBJECT_TABLE: u16 = 1;
const CHAIN_NAME: u16 = 3;
const CHAIN_HOOK: u16 = 4;
const CHAIN_TYPE: u16 = 7;
const HOOK_HOOKNUM: u16 = 1;
const HOOK_PRIORITY: u16 = 2;
const RULE_CHAIN: u16 = 2;
const RULE_EXPRESSIONS: u16 = 4;
const SET_NAME: u16 = 2;
const SET_FLAGS: u16 = 3;
const SET_KEY_TYPE: u16 = 4;
const SET_KEY_LEN: u16 = 5;
const SET_DATA_TYPE: u16 = 6;
const SET_DATA_LEN: u16 = 7;
const SET_DESC: u16 = 9;
const SET_ID: u16 = 10;
const SET_USERDATA: u16 = 13;
const SET_DESC_SIZE: u16 = 1;
const ELEM_LIST_SET: u16 = 2;
const ELEM_LIST_ELEMENTS: u16 = 3;
const ELEM_LIST_SET_ID: u16 = 4;
const ELEM_KEY: u16 = 1;
const ELEM_DATA: u16 = 2;
const LIST_ELEM: u16 = 1;
const DATA_VALUE: u16 = 1;
const DATA_VERDICT: u16 = 2;
const VERDICT_CODE: u16 = 1;
const VERDICT_CHAIN: u16 = 2;
const EXPR_NAME: u16 = 1;
const EXPR_DATA: u16 = 2;
const IMMEDIATE_DREG: u16 = 1;
const IMMEDIATE_DATA: u16 = 2;
const CMP_SREG: u16 = 1;
const CMP_OP: u16 = 2;
const CMP_DATA: u16 = 3;
const LOOKUP_SET: u16 = 1;
const LOOKUP_SREG: u16 = 2;
const LOOKUP_DREG: u16 = 3;
const LOOKUP_SET_ID: u16 = 4;
const PAYLOAD_DREG: u16 = 1;
const PAYLOAD_BASE: u16 = 2;
const PAYLOAD_OFFSET: u16 = 3;
const PAYLOAD_LEN: u16 = 4;
const META_DREG: u16 = 1;
const META_KEY: u16 = 2;
const NAT_TYPE: u16 = 1;
const NAT_FAMILY: u16 = 2;
const NAT_REG_ADDR_MIN: u16 = 3;
const NAT_REG_PROTO_MIN: u16 = 5;
const REJECT_TYPE: u16 = 1;
const REJECT_ICMP_CODE: u16 = 2;
const NG_DREG: u16 = 1;
const NG_MODULUS: u16 = 2;
const NG_TYPE: u16 = 3;
const GEN_ID: u16 = 1;
const TARGET_NAME: u16 = 1;
const TARGET_REVISION: u16 = 2;
const TARGET_INFO: u16 = 3;
/// A flag of `xt_NFQ_info_v3`: accept the packet if no program consumes the queue.
const QUEUE_BYPASS: u16 = 1;

/// A part of a rule; the comments give `nft`'s syntax.
#[derive(Clone, Copy)]
pub enum Statement<'a> {
    /// `meta mark N`
    Mark(u32),
    /// `meta l4proto N`
    Protocol(u8),
    /// `th dport N`
    Port(u16),
    /// `ip daddr ADDRESS`
    Destination(Ipv4Addr),
    /// `ip daddr @SET`
    DestinationIn(&'a str),
    /// `ip saddr @SET`
    SourceIn(&'a str),
    /// `tcp flags == rst | ack tcp sequence 0`: the reset that answers a SYN
    Refusal,
    /// `ip daddr vmap @MAP`
    Dispatch(&'a str),
    /// `dnat to ADDRESS:PORT`
    Dnat(Ipv4Addr, u16),
    /// `dnat to numgen random mod N map { … }`. Random, because a counter would start again with
    /// each change, and send every container to the first address.
    DnatToAny(&'a [Ipv4Addr]),
    /// `reject with tcp reset`
    Reset,
    /// `reject`
    Reject,
    /// `drop`
    Drop,
    /// `return`
    Return,
    /// `queue num N bypass`, as the xtables target `NFQUEUE`
    Queue(u16),
}

/// A socket for transactions in the namespace of the calling thread. Closing it waits until the
/// kernel has freed the replaced rules.
///
/// # Errors
/// The socket cannot be opened.
pub fn open_socket() -> io::Result<Socket> {
    let socket = Socket::new(NETLINK_NETFILTER)?;
    socket.set_nonblocking(true)?;
    // A user namespace may not exceed the host's limit.
    setsockopt(&socket, sockopt::SndBufForce, &MAX_TRANSACTION)
        .or_else(|_| setsockopt(&socket, sockopt::SndBuf, &MAX_TRANSACTION))?;
    Ok(socket)
}

/// Counts the transactions in a namespace, whoever made them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Generation(u32);

impl Generation {
    /// # Errors
    /// The kernel has no nftables.
    pub fn current(socket: &Socket) -> io::Result<Generation> {
        socket.send(&nfnetlink::message(message_type(libc::NFT_MSG_GETGEN), REQUEST, &[]), 0)?;
        let (reply, _) = socket.recv_from_full()?;
        let id = match Messages(&reply).next() {
            Some((MESSAGE_ERROR, body)) => return Err(error_of(body)),
            reply => reply.and_then(|(_, body)| find(body.get(4..)?, GEN_ID)?.first_chunk()),
        };
        id.map(|id| Generation(u32::from_be_bytes(*id))).ok_or(io::ErrorKind::InvalidData.into())
    }

    /// The generation after one more transaction.
    #[must_use]
    pub fn next(self) -> Generation {
        Generation(self.0.wrapping_add(1))
    }
}

/// Changes that the kernel applies together, in the order they were added.
pub struct Transaction {
    table: &'static str,
    messages: Vec<u8>,
    last_set: i32,
}

impl Transaction {
    #[must_use]
    pub fn on(table: &'static str) -> Transaction {
        Transaction { table, messages: Vec::new(), last_set: 0 }
    }

    /// The kernel runs the transaction during `send`, and replies only with errors.
    ///
    /// # Errors
    /// The kernel rejected it; nothing has changed.
    pub fn commit(&self, socket: &Socket) -> io::Result<()> {
        socket.send(&nfnetlink::batch(SUBSYSTEM, &self.messages), 0)?;
        let mut outcome = Ok(());
        loop {
            match socket.recv_from_full() {
                Ok((bytes, _)) => {
                    for (_, body) in Messages(&bytes).filter(|(kind, _)| *kind == MESSAGE_ERROR) {
                        outcome = outcome.and(Err(error_of(body)));
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return outcome,
                // More errors than the socket holds. The rest must not be left for the next call.
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => outcome = Err(error),
                Err(error) => return Err(error),
            }
        }
    }

    /// Leaves an empty table, whether or not there was one.
    pub fn reset_table(&mut self) {
        self.push(libc::NFT_MSG_NEWTABLE, CREATE, &[]);
        self.push(libc::NFT_MSG_DELTABLE, 0, &[]);
        self.push(libc::NFT_MSG_NEWTABLE, CREATE, &[]);
    }

    pub fn add_chain(&mut self, name: &str) {
        self.push(libc::NFT_MSG_NEWCHAIN, CREATE, &[text(CHAIN_NAME, name)]);
    }

    /// A chain of the type `nat` or `filter` on a hook (`NF_INET_…`).
    pub fn add_base_chain(&mut self, name: &str, kind: &str, hook: i32, priority: i32) {
        let hook = [number(HOOK_HOOKNUM, hook), number(HOOK_PRIORITY, priority)];
        let chain = [text(CHAIN_NAME, name), nested(CHAIN_HOOK, &hook), text(CHAIN_TYPE, kind)];
        self.push(libc::NFT_MSG_NEWCHAIN, CREATE, &chain);
    }

    pub fn flush_chain(&mut self, name: &str) {
        self.push(libc::NFT_MSG_DELRULE, 0, &[text(RULE_CHAIN, name)]);
    }

    pub fn delete_chain(&mut self, name: &str) {
        self.flush_chain(name);
        self.push(libc::NFT_MSG_DELCHAIN, 0, &[text(CHAIN_NAME, name)]);
    }

    pub fn add_rule(&mut self, chain: &str, statements: &[Statement<'_>]) {
        let expressions: Vec<_> = statements.iter().flat_map(|s| self.expressions(*s)).collect();
        let rule = [text(RULE_CHAIN, chain), nested(RULE_EXPRESSIONS, &expressions)];
        self.push(libc::NFT_MSG_NEWRULE, CREATE | APPEND, &rule);
    }

    /// A set of addresses.
    pub fn add_set(&mut self, name: &str) {
        self.new_set(name, TYPE_ADDRESS, &[]);
    }

    /// A map from addresses to chains.
    pub fn add_verdict_map(&mut self, name: &str) {
        let data = attribute(SET_DATA_TYPE, &libc::NFT_DATA_VERDICT.to_be_bytes());
        self.new_set(name, TYPE_ADDRESS, &[number(SET_FLAGS, libc::NFT_SET_MAP), data]);
    }

    /// `goto`: the element's chain, in a verdict map.
    pub fn add_element(&mut self, set: &str, key: Ipv4Addr, goto: Option<&str>) {
        let data = goto.map(|chain| {
            let verdict = [number(VERDICT_CODE, libc::NFT_GOTO), text(VERDICT_CHAIN, chain)];
            nested(ELEM_DATA, &[nested(DATA_VERDICT, &verdict)])
        });
        let list = nested(ELEM_LIST_ELEMENTS, &[element(key.octets(), data)]);
        self.push(libc::NFT_MSG_NEWSETELEM, CREATE, &[text(ELEM_LIST_SET, set), list]);
    }

    pub fn delete_element(&mut self, set: &str, key: Ipv4Addr) {
        let list = nested(ELEM_LIST_ELEMENTS, &[element(key.octets(), None)]);
        self.push(libc::NFT_MSG_DELSETELEM, 0, &[text(ELEM_LIST_SET, set), list]);
    }

    fn new_set(&mut self, name: &str, key_type: i32, more: &[Vec<u8>]) -> i32 {
        self.last_set += 1;
        let set = [
            text(SET_NAME, name),
            number(SET_ID, self.last_set),
            number(SET_KEY_TYPE, key_type),
            number(SET_KEY_LEN, 4),
            more.concat(),
        ];
        self.push(libc::NFT_MSG_NEWSET, CREATE, &set);
        self.last_set
    }

    /// A map from 0, 1, 2 … to addresses that lives as long as its rule. Returns its id.
    fn anonymous_map(&mut self, addresses: &[Ipv4Addr]) -> i32 {
        let flags = libc::NFT_SET_ANONYMOUS | libc::NFT_SET_CONSTANT | libc::NFT_SET_MAP;
        let map = [
            number(SET_FLAGS, flags),
            number(SET_DATA_TYPE, TYPE_ADDRESS),
            number(SET_DATA_LEN, 4),
            nested(SET_DESC, &[number(SET_DESC_SIZE, count(addresses))]),
            attribute(SET_USERDATA, &KEYS_IN_HOST_ORDER),
        ];
        let id = self.new_set(ANONYMOUS, TYPE_INTEGER, &map);
        let elements: Vec<_> = (0u32..)
            .zip(addresses)
            .map(|(slot, to)| element(slot.to_ne_bytes(), Some(value(ELEM_DATA, &to.octets()))))
            .collect();
        for chunk in elements.chunks(ELEMENTS_PER_MESSAGE) {
            let list = [
                text(ELEM_LIST_SET, ANONYMOUS),
                number(ELEM_LIST_SET_ID, id),
                nested(ELEM_LIST_ELEMENTS, chunk),
            ];
            self.push(libc::NFT_MSG_NEWSETELEM, CREATE, &list);
        }
        id
    }

    /// Expressions pass their results on in register 1.
    fn expressions(&mut self, statement: Statement<'_>) -> Vec<Vec<u8>> {
        let destination = || payload(libc::NFT_PAYLOAD_NETWORK_HEADER, 16, 4);
        match statement {
            Statement::Mark(mark) => vec![meta(libc::NFT_META_MARK), equals(&mark.to_ne_bytes())],
            Statement::Protocol(number) => vec![meta(libc::NFT_META_L4PROTO), equals(&[number])],
            Statement::Port(port) => {
                vec![payload(libc::NFT_PAYLOAD_TRANSPORT_HEADER, 2, 2), equals(&port.to_be_bytes())]
            }
            Statement::Destination(address) => vec![destination(), equals(&address.octets())],
            Statement::DestinationIn(set) => vec![destination(), lookup(set, &[])],
            Statement::SourceIn(set) => {
                vec![payload(libc::NFT_PAYLOAD_NETWORK_HEADER, 12, 4), lookup(set, &[])]
            }
            Statement::Refusal => vec![
                payload(libc::NFT_PAYLOAD_TRANSPORT_HEADER, 13, 1),
                equals(&[TCP_RST_ACK]),
                payload(libc::NFT_PAYLOAD_TRANSPORT_HEADER, 4, 4),
                equals(&[0; 4]),
            ],
            Statement::Dispatch(map) => {
                vec![destination(), lookup(map, &[number(LOOKUP_DREG, libc::NFT_REG_VERDICT)])]
            }
            Statement::Dnat(address, port) => vec![
                immediate(libc::NFT_REG_1, attribute(DATA_VALUE, &address.octets())),
                immediate(libc::NFT_REG_2, attribute(DATA_VALUE, &port.to_be_bytes())),
                dnat(&[number(NAT_REG_PROTO_MIN, libc::NFT_REG_2)]),
            ],
            Statement::DnatToAny([only]) => {
                vec![immediate(libc::NFT_REG_1, attribute(DATA_VALUE, &only.octets())), dnat(&[])]
            }
            Statement::DnatToAny(addresses) => {
                let random = [
                    number(NG_DREG, libc::NFT_REG_1),
                    number(NG_MODULUS, count(addresses)),
                    number(NG_TYPE, libc::NFT_NG_RANDOM),
                ];
                let id = self.anonymous_map(addresses);
                let map = [number(LOOKUP_SET_ID, id), number(LOOKUP_DREG, libc::NFT_REG_1)];
                vec![expression("numgen", &random), lookup(ANONYMOUS, &map), dnat(&[])]
            }
            Statement::Reset => {
                vec![expression("reject", &[number(REJECT_TYPE, libc::NFT_REJECT_TCP_RST)])]
            }
            Statement::Reject => {
                let kind = number(REJECT_TYPE, libc::NFT_REJECT_ICMP_UNREACH);
                let code = attribute(REJECT_ICMP_CODE, &[ICMP_PORT_UNREACHABLE]);
                vec![expression("reject", &[kind, code])]
            }
            Statement::Drop => vec![verdict(libc::NF_DROP)],
            Statement::Return => vec![verdict(libc::NFT_RETURN)],
            Statement::Queue(queue) => {
                // The first queue, their number, flags, padding.
                let info = [queue, 1, QUEUE_BYPASS, 0].map(u16::to_ne_bytes).concat();
                let (name, revision) = (text(TARGET_NAME, "NFQUEUE"), number(TARGET_REVISION, 3));
                vec![expression("target", &[name, revision, attribute(TARGET_INFO, &info)])]
            }
        }
    }

    fn push(&mut self, kind: i32, flags: u16, attributes: &[Vec<u8>]) {
        let attributes = [text(OBJECT_TABLE, self.table), attributes.concat()].concat();
        self.messages.extend(nfnetlink::message(message_type(kind), REQUEST | flags, &attributes));
    }
}

fn message_type(kind: i32) -> u16 {
    u16::from_be_bytes([SUBSYSTEM, kind as u8])
}

fn meta(key: i32) -> Vec<u8> {
    expression("meta", &[number(META_DREG, libc::NFT_REG_1), number(META_KEY, key)])
}

fn payload(header: i32, offset: i32, length: i32) -> Vec<u8> {
    let data = [
        number(PAYLOAD_DREG, libc::NFT_REG_1),
        number(PAYLOAD_BASE, header),
        number(PAYLOAD_OFFSET, offset),
        number(PAYLOAD_LEN, length),
    ];
    expression("payload", &data)
}

fn equals(bytes: &[u8]) -> Vec<u8> {
    let data = [
        number(CMP_SREG, libc::NFT_REG_1),
        number(CMP_OP, libc::NFT_CMP_EQ),
        value(CMP_DATA, bytes),
    ];
    expression("cmp", &data)
}

fn lookup(set: &str, more: &[Vec<u8>]) -> Vec<u8> {
    let data = [text(LOOKUP_SET, set), number(LOOKUP_SREG, libc::NFT_REG_1), more.concat()];
    expression("lookup", &data)
}

fn immediate(register: i32, data: Vec<u8>) -> Vec<u8> {
    expression("immediate", &[number(IMMEDIATE_DREG, register), nested(IMMEDIATE_DATA, &[data])])
}

fn verdict(code: i32) -> Vec<u8> {
    immediate(libc::NFT_REG_VERDICT, nested(DATA_VERDICT, &[number(VERDICT_CODE, code)]))
}

fn dnat(more: &[Vec<u8>]) -> Vec<u8> {
    let data = [
        number(NAT_TYPE, libc::NFT_NAT_DNAT),
        number(NAT_FAMILY, libc::NFPROTO_IPV4),
        number(NAT_REG_ADDR_MIN, libc::NFT_REG_1),
        more.concat(),
    ];
    expression("nat", &data)
}

fn expression(name: &str, data: &[Vec<u8>]) -> Vec<u8> {
    nested(LIST_ELEM, &[text(EXPR_NAME, name), nested(EXPR_DATA, data)])
}

fn element(key: [u8; 4], data: Option<Vec<u8>>) -> Vec<u8> {
    nested(LIST_ELEM, &[value(ELEM_KEY, &key), data.unwrap_or_default()])
}

fn count(addresses: &[Ipv4Addr]) -> i32 {
    i32::try_from(addresses.len()).unwrap_or(i32::MAX)
}

fn value(kind: u16, bytes: &[u8]) -> Vec<u8> {
    nested(kind, &[attribute(DATA_VALUE, bytes)])
}

fn number(kind: u16, number: i32) -> Vec<u8> {
    attribute(kind, &number.to_be_bytes())
}

fn text(kind: u16, text: &str) -> Vec<u8> {
    attribute(kind, &[text.as_bytes(), &[0]].concat())
}
