//! Lists, creates and deletes a namespace's conntrack entries.
//!
//! Talks to the kernel directly (ctnetlink, `linux/netfilter/nfnetlink_conntrack.h`), because the
//! `conntrack` program is rarely installed. Only the fields needed are read: original and reply
//! addresses, the protocol, the TCP state.

mod nat;

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;

use agent_core::net::vip::{Forget, Removed};
use nix::libc::NETLINK_NETFILTER;
use rtnetlink::sys::Socket;

pub use self::nat::Translation;
use super::nfnetlink::{
    self, DUMP, MESSAGE_ERROR, Messages, NESTED, REQUEST, attribute, find, message,
};

const NEW: u16 = 0x0100;
const GET: u16 = 0x0101;
const DELETE: u16 = 0x0102;

const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const PROTO_INFO: u16 = 4;
const MARK: u16 = 8;
const ID: u16 = 12;
const MARK_MASK: u16 = 21;
const TUPLE_IP: u16 = 1;
const TUPLE_PROTO: u16 = 2;
const IP_SOURCE: u16 = 1;
const IP_DESTINATION: u16 = 2;
const PROTO_NUMBER: u16 = 1;
const SOURCE_PORT: u16 = 2;
const DESTINATION_PORT: u16 = 3;
const INFO_TCP: u16 = 1;
const TCP_STATE: u16 = 1;

const PROTOCOL_TCP: u8 = 6;
const SYN_SENT: u8 = 1;
const ESTABLISHED: u8 = 3;
const TIME_WAIT: u8 = 7;
const CLOSE: u8 = 8;
/// Nothing flows, but the next SYN would be sent to the old backend.
const IDLE_TCP_STATES: [u8; 3] = [SYN_SENT, TIME_WAIT, CLOSE];

/// Deletes the stale connections of each removed backend in the calling thread's namespace. Returns
/// their number.
///
/// # Errors
/// When the kernel does not answer; some may have been deleted.
pub fn forget(what: &BTreeMap<Removed, Forget>) -> io::Result<usize> {
    if what.is_empty() {
        return Ok(0);
    }
    Conntrack::open()?.delete(None, |entry| entry.is_stale(what))
}

/// The table of the namespace in which it was opened.
#[derive(Debug)]
pub struct Conntrack(Socket);

impl Conntrack {
    /// # Errors
    /// The socket cannot be opened.
    pub fn open() -> io::Result<Conntrack> {
        let socket = Socket::new(NETLINK_NETFILTER)?;
        socket.bind_auto()?;
        Ok(Conntrack(socket))
    }

    /// Where established TCP connections were translated to, by the address that was dialled and
    /// their source and destination ports.
    pub(super) fn backends(&self) -> io::Result<BTreeMap<(Ipv4Addr, [u16; 2]), Ipv4Addr>> {
        let translated = self.list(None, |entry| {
            let ports = find(entry.original, TUPLE_PROTO)?;
            let port = |kind| Some(u16::from_be_bytes(*find(ports, kind)?.first_chunk()?));
            let key = (entry.wanted, [port(SOURCE_PORT)?, port(DESTINATION_PORT)?]);
            (entry.tcp_state == Some(ESTABLISHED) && entry.backend != entry.wanted)
                .then_some((key, entry.backend))
        })?;
        Ok(BTreeMap::from_iter(translated))
    }

    /// What `select` makes of all entries, or of those that have the bits of `mark`.
    fn list<T>(
        &self,
        mark: Option<u32>,
        select: impl Fn(&Entry<'_>) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        let filter =
            mark.map(|mark| [MARK, MARK_MASK].map(|kind| attribute(kind, &mark.to_be_bytes())));
        let request = message(GET, REQUEST | DUMP, &filter.unwrap_or_default().concat());
        nfnetlink::dump(&self.0, &request, |body| select(&Entry::read(body)?))
    }

    /// Returns the number of entries that matched.
    fn delete(&self, mark: Option<u32>, matches: impl Fn(&Entry<'_>) -> bool) -> io::Result<usize> {
        let listed =
            self.list(mark, |entry| matches(entry).then(|| (entry.key(), entry.tcp_state)))?;
        for (key, tcp_state) in &listed {
            // Listing takes milliseconds, in which a handshake completes.
            if *tcp_state != Some(SYN_SENT) || self.still(key, &matches)? {
                self.delete_one(key)?;
            }
        }
        Ok(listed.len())
    }

    /// Whether an entry exists and matches.
    fn still(&self, key: &[u8], matches: impl Fn(&Entry<'_>) -> bool) -> io::Result<bool> {
        self.0.send(&message(GET, REQUEST, key), 0)?;
        let (reply, _) = self.0.recv_from_full()?;
        let found = Messages(&reply).next().filter(|(kind, _)| *kind != MESSAGE_ERROR);
        Ok(found.and_then(|(_, body)| Entry::read(body.get(4..)?)).is_some_and(|it| matches(&it)))
    }

    /// Succeeds if it is already gone.
    fn delete_one(&self, key: &[u8]) -> io::Result<()> {
        match self.request(DELETE, 0, key) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            outcome => outcome,
        }
    }

    fn request(&self, kind: u16, flags: u16, attributes: &[u8]) -> io::Result<()> {
        nfnetlink::request(&self.0, &message(kind, REQUEST | flags, attributes))
    }
}

struct Entry<'a> {
    original: &'a [u8],
    id: Option<&'a [u8]>,
    wanted: Ipv4Addr,
    backend: Ipv4Addr,
    protocol: u8,
    tcp_state: Option<u8>,
}

impl<'a> Entry<'a> {
    fn read(attributes: &'a [u8]) -> Option<Entry<'a>> {
        let original = find(attributes, ORIGINAL)?;
        let reply = find(attributes, REPLY)?;
        let tcp_state = find(attributes, PROTO_INFO)
            .and_then(|info| find(info, INFO_TCP))
            .and_then(|tcp| find(tcp, TCP_STATE))
            .and_then(|state| state.first().copied());
        Some(Entry {
            original,
            id: find(attributes, ID),
            wanted: address(find(original, TUPLE_IP)?, IP_DESTINATION)?,
            backend: address(find(reply, TUPLE_IP)?, IP_SOURCE)?,
            protocol: *find(find(original, TUPLE_PROTO)?, PROTO_NUMBER)?.first()?,
            tcp_state,
        })
    }

    fn is_stale(&self, what: &BTreeMap<Removed, Forget>) -> bool {
        match what.get(&Removed { vip: self.wanted, backend: self.backend }) {
            None => false,
            Some(Forget::All) => true,
            Some(Forget::Idle) => {
                self.protocol != PROTOCOL_TCP
                    || self.tcp_state.is_some_and(|state| IDLE_TCP_STATES.contains(&state))
            }
        }
    }

    /// The attributes that identify this entry, and no later one with the same addresses.
    fn key(&self) -> Vec<u8> {
        let id = self.id.map(|id| attribute(ID, id)).unwrap_or_default();
        [attribute(ORIGINAL | NESTED, self.original), id].concat()
    }
}

fn address(tuple: &[u8], kind: u16) -> Option<Ipv4Addr> {
    let octets: [u8; 4] = find(tuple, kind)?.try_into().ok()?;
    Some(Ipv4Addr::from(octets))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::net::TcpStream;
    use std::time::Duration;

    use super::*;
    use crate::dataplane::kernel::test_namespace::{self, nft};

    fn flow(wanted: [u8; 4], backend: [u8; 4], protocol: u8, state: u8) -> Vec<u8> {
        let ip = |source: [u8; 4], destination: [u8; 4]| {
            [attribute(IP_SOURCE, &source), attribute(IP_DESTINATION, &destination)].concat()
        };
        let proto = attribute(PROTO_NUMBER, &[protocol]);
        let tuple = |ip: Vec<u8>| {
            [attribute(TUPLE_IP | NESTED, &ip), attribute(TUPLE_PROTO | NESTED, &proto)].concat()
        };
        let client = [10, 1, 0, 50];
        let tcp = attribute(TCP_STATE, &[state]);
        [
            attribute(ORIGINAL | NESTED, &tuple(ip(client, wanted))),
            attribute(REPLY | NESTED, &tuple(ip(backend, client))),
            attribute(PROTO_INFO | NESTED, &attribute(INFO_TCP | NESTED, &tcp)),
            attribute(ID, &[0, 0, 0, 9]),
        ]
        .concat()
    }

    #[test]
    fn only_what_cannot_go_on_is_forgotten_while_the_backend_lives() {
        let vip = [10, 1, 0, 5];
        let backend = [10, 1, 0, 10];
        let removed = Removed { vip: vip.into(), backend: backend.into() };
        for (forget, protocol, state, stale) in [
            (Forget::Idle, 6, 3, false), // established
            (Forget::Idle, 6, 4, false), // closed by one side, the other still sends
            (Forget::Idle, 6, 8, true),
            (Forget::Idle, 17, 0, true),
            (Forget::All, 6, 3, true),
        ] {
            let bytes = flow(vip, backend, protocol, state);
            let flow = Entry::read(&bytes).expect("a flow");
            let what = BTreeMap::from([(removed, forget)]);
            assert_eq!(flow.is_stale(&what), stale, "{forget:?} {protocol} {state}");
        }
        let bytes = flow(vip, [10, 1, 0, 11], 6, 8);
        let other = Entry::read(&bytes).expect("a flow");
        assert!(!other.is_stale(&BTreeMap::from([(removed, Forget::All)])));
    }

    #[test]
    fn a_handshake_is_deleted_only_if_it_still_matches_after_the_listing() {
        test_namespace::run(|| {
            nft(
                "table ip test { chain input { type filter hook input priority 0; ct state new drop; }; }",
            );
            let unanswered = ([10, 1, 0, 10], 80).into();
            TcpStream::connect_timeout(&unanswered, Duration::from_millis(1)).expect_err("dropped");
            let conntrack = Conntrack::open().expect("a socket");
            let states = || conntrack.list(None, |entry| entry.tcp_state).expect("listed");

            let is_first_look = Cell::new(true);
            conntrack.delete(None, |_| is_first_look.replace(false)).expect("no error");
            assert_eq!(states(), [SYN_SENT]);
            conntrack.delete(None, |_| true).expect("no error");
            assert!(states().is_empty());
        });
    }

    #[test]
    fn damaged_messages_are_left_alone() {
        let good = flow([10, 1, 0, 5], [10, 1, 0, 10], 6, 3);
        for end in 0..good.len() {
            let _ = Entry::read(&good[..end]);
        }
        assert_eq!(Messages(&[0xff; 20]).count(), 0);
        assert!(find(&[1, 0, 1, 0], 1).is_none());
    }
}
