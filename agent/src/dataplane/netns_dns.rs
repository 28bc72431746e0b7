//! Asks name servers from inside a container's namespace.
//!
//! Only there can a server on the container's networks be reached, or the engine's resolver. That
//! knows what the orders do not: a standalone container's local networks, links and name servers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use agent_core::net::rules::{DNS_ADDRESS, ENGINE_DNS_MARK};
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpSocket, UdpSocket};
use transport::dns::{MAX_MESSAGE, read_message, write_message};

use super::kernel::netns::{Netns, Threads};

/// Not the container's own source address. With the same port, its next query would follow our
/// conntrack entry to the engine.
const SOURCE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 12);

/// The resolver of one namespace. Its queries have no timeout.
#[derive(Clone, Debug)]
pub struct NetnsResolver {
    pub threads: Threads,
    pub netns: Netns,
}

impl NetnsResolver {
    pub(super) async fn query_udp(
        &self,
        server: SocketAddr,
        question: &[u8],
    ) -> io::Result<Vec<u8>> {
        let socket = UdpSocket::from_std(self.open(Type::DGRAM, server).await?.into())?;
        socket.connect(server).await?;
        socket.send(question).await?;
        let mut answer = Vec::with_capacity(MAX_MESSAGE);
        socket.recv_buf(&mut answer).await?;
        Ok(answer)
    }

    pub(super) async fn query_tcp(
        &self,
        server: SocketAddr,
        question: &[u8],
    ) -> io::Result<Vec<u8>> {
        let socket = TcpSocket::from_std_stream(self.open(Type::STREAM, server).await?.into());
        let mut stream = socket.connect(server).await?;
        write_message(&mut stream, question).await?;
        read_message(&mut stream).await
    }

    async fn open(&self, kind: Type, server: SocketAddr) -> io::Result<Socket> {
        let open = move || Socket::new(Domain::IPV4, kind, None);
        let socket = self.threads.inside(&self.netns, open).await?;
        socket.set_nonblocking(true)?;
        if server.ip() == IpAddr::V4(DNS_ADDRESS) {
            socket.set_mark(ENGINE_DNS_MARK)?;
            socket.bind(&SocketAddr::from((SOURCE, 0)).into())?;
        }
        Ok(socket)
    }
}
