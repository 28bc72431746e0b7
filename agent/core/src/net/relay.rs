//! The header that an agent sends when it relays a client's connection to the task's node.
//!
//! Fixed size, so that it is read at once: magic, mode, client, task, port, target node, a
//! random number, and at the end an HMAC-SHA-256 of the preceding bytes under the cluster's relay
//! key (computed and verified by the shell). The relay answers one octet ([`RelayStatus`]); only
//! after [`RelayStatus::Connected`] do bytes of the client follow, so a refusal costs the client
//! nothing. UDP datagrams travel in [frames](super::udp::frame).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use model::{Id, NodeId, TaskId};

use super::routes::Transport;
use super::udp::as_ipv6;

/// First octets; the digit is the version.
const MAGIC: [u8; 4] = *b"swr1";
/// Octets before the code that authenticates them.
pub const SIGNED: usize = 4 + 1 + 16 + 2 + 16 + 2 + 16 + 16;
/// Octets of the code.
pub const CODE: usize = 32;
/// Octets in all.
pub const HEADER: usize = SIGNED + CODE;
/// The client of the HTTP proxy's connections, which many clients share.
pub const NO_CLIENT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// What a relayed connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayMode {
    Tcp = 6,
    /// The datagrams of the header's client.
    Udp = 17,
    /// The datagrams of any client. An older node responds with [`RelayStatus::Denied`].
    SharedUdp = 18,
}

impl RelayMode {
    const ALL: [RelayMode; 3] = [RelayMode::Tcp, RelayMode::Udp, RelayMode::SharedUdp];

    #[must_use]
    pub fn transport(self) -> Transport {
        match self {
            RelayMode::Tcp => Transport::Tcp,
            RelayMode::Udp | RelayMode::SharedUdp => Transport::Udp,
        }
    }
}

/// The client and the destination of a relayed connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayHeader {
    pub mode: RelayMode,
    pub client: SocketAddr,
    pub task: TaskId,
    /// Inside the container.
    pub port: u16,
    /// The node that should take it.
    pub node: NodeId,
    pub nonce: [u8; 16],
}

/// The relay's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayStatus {
    Connected = 0,
    /// The task did not take the connection.
    Refused = 1,
    /// No such task, or it does not publish the port, or this is not the target node.
    NoTask = 2,
    /// The code is wrong, or the mode is unknown.
    Denied = 3,
    /// Too many connections.
    Busy = 4,
}

impl RelayStatus {
    /// Reads an answer.
    #[must_use]
    pub fn read(octet: u8) -> Option<RelayStatus> {
        let all = [Self::Connected, Self::Refused, Self::NoTask, Self::Denied, Self::Busy];
        all.into_iter().find(|status| *status as u8 == octet)
    }
}

impl RelayHeader {
    /// The octets that are to be signed.
    #[must_use]
    pub fn write(&self) -> [u8; SIGNED] {
        let mut out = [0; SIGNED];
        let mut at = 0;
        for part in [
            &MAGIC[..],
            &[self.mode as u8],
            &as_ipv6(self.client.ip()).octets(),
            &self.client.port().to_be_bytes(),
            &self.task.0.0.to_be_bytes(),
            &self.port.to_be_bytes(),
            &self.node.0.0.to_be_bytes(),
            &self.nonce,
        ] {
            out[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        }
        out
    }

    /// Reads what [`RelayHeader::write`] wrote; `None` when it is something else.
    #[must_use]
    pub fn read(bytes: &[u8; SIGNED]) -> Option<RelayHeader> {
        let mut rest = &bytes[..];
        if take::<4>(&mut rest)? != MAGIC {
            return None;
        }
        let [mode] = take(&mut rest)?;
        let mode = RelayMode::ALL.into_iter().find(|known| *known as u8 == mode)?;
        let address = IpAddr::V6(Ipv6Addr::from(take::<16>(&mut rest)?)).to_canonical();
        let client = SocketAddr::new(address, u16::from_be_bytes(take(&mut rest)?));
        let task = TaskId(Id(u128::from_be_bytes(take(&mut rest)?)));
        let port = u16::from_be_bytes(take(&mut rest)?);
        let node = NodeId(Id(u128::from_be_bytes(take(&mut rest)?)));
        Some(RelayHeader { mode, client, task, port, node, nonce: take(&mut rest)? })
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, others) = rest.split_first_chunk::<N>()?;
    *rest = others;
    Some(*first)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_header_reads_back(
            v6: bool, mode in 0..3usize, address: u128, client: u16, task: u128, port: u16, node: u128,
            nonce: [u8; 16],
        ) {
            let ip = if v6 {
                IpAddr::V6(Ipv6Addr::from(address | 1 << 127))
            } else {
                IpAddr::V4(std::net::Ipv4Addr::from((address & 0xffff_ffff) as u32))
            };
            let header = RelayHeader {
                mode: RelayMode::ALL[mode],
                client: SocketAddr::new(ip, client),
                task: TaskId(Id(task)),
                port,
                node: NodeId(Id(node)),
                nonce,
            };
            prop_assert_eq!(RelayHeader::read(&header.write()), Some(header));
        }

        #[test]
        fn anything_else_is_no_header(bytes in proptest::collection::vec(any::<u8>(), SIGNED)) {
            let bytes: [u8; SIGNED] = bytes.try_into().expect("the size");
            if bytes[..4] != MAGIC {
                prop_assert_eq!(RelayHeader::read(&bytes), None);
            }
        }
    }

    #[test]
    fn an_answer_is_one_of_five() {
        for octet in 0..=u8::MAX {
            assert_eq!(
                RelayStatus::read(octet).map(|status| status as u8),
                (octet < 5).then_some(octet)
            );
        }
    }
}
