//! Lists and aborts the TCP connections of a namespace, as `ss --kill` does (`linux/inet_diag.h`).

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};

use nix::libc::NETLINK_SOCK_DIAG;
use rtnetlink::sys::Socket;

use super::conntrack::Conntrack;
use super::nfnetlink::{self, AF_INET, DUMP, REQUEST};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;
const AF_INET6: u8 = 10;
const PROTOCOL_TCP: u8 = 6;
/// `ESTABLISHED`, `SYN_SENT`, `FIN_WAIT1` and `CLOSE_WAIT`.
const OPEN_STATES: u32 = (1 << 1) | (1 << 2) | (1 << 4) | (1 << 8);

/// `inet_diag_sockid`: ports, addresses, interface, and a cookie that no later socket has.
type SocketId = [u8; 48];
const PEER_OFFSET: usize = 20;

/// An open connection over IPv4, perhaps of a dual-stack socket.
#[derive(Debug)]
pub struct TcpConnection {
    /// The other end as the program knows it.
    pub address: Ipv4Addr,
    /// The same, or the task behind a virtual address while neither end has closed.
    pub peer: Ipv4Addr,
    family: u8,
    id: SocketId,
}

impl TcpConnection {
    /// Those in the namespace of the calling thread.
    ///
    /// # Errors
    /// The kernel has no `tcp_diag`.
    pub fn list() -> io::Result<Vec<TcpConnection>> {
        let (socket, mut all) = (Socket::new(NETLINK_SOCK_DIAG)?, Vec::<TcpConnection>::new());
        for family in [AF_INET, AF_INET6] {
            let request = message(SOCK_DIAG_BY_FAMILY, DUMP, family, &[0; 48]);
            all.extend(nfnetlink::dump(&socket, &request, |body| Self::read(family, body))?);
        }
        // A kernel without conntrack translates nothing.
        let backends = Conntrack::open().and_then(|it| it.backends()).unwrap_or_default();
        for TcpConnection { peer, id, .. } in &mut all {
            let ports = [[id[0], id[1]], [id[2], id[3]]].map(u16::from_be_bytes);
            *peer = backends.get(&(*peer, ports)).copied().unwrap_or(*peer);
        }
        Ok(all)
    }

    fn read(family: u8, body: &[u8]) -> Option<TcpConnection> {
        let id: SocketId = *body.first_chunk()?;
        let peer = match family {
            AF_INET => Ipv4Addr::from(*id[PEER_OFFSET..].first_chunk::<4>()?),
            _ => Ipv6Addr::from(*id[PEER_OFFSET..].first_chunk::<16>()?).to_ipv4_mapped()?,
        };
        Some(TcpConnection { address: peer, peer, family, id })
    }

    /// Its program gets `ECONNABORTED`, even while it only reads. Call it in the same namespace.
    ///
    /// # Errors
    /// The kernel lacks `CONFIG_INET_DIAG_DESTROY`.
    pub fn abort(&self) -> io::Result<()> {
        let request = message(SOCK_DESTROY, 0, self.family, &self.id);
        match nfnetlink::request(&Socket::new(NETLINK_SOCK_DIAG)?, &request) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            outcome => outcome,
        }
    }
}

/// An `inet_diag_req_v2`.
fn message(kind: u16, flags: u16, family: u8, id: &SocketId) -> Vec<u8> {
    let body = [&OPEN_STATES.to_ne_bytes()[..], &id[..]].concat();
    nfnetlink::frame(kind, REQUEST | flags, [family, PROTOCOL_TCP, 0, 0], &body)
}
