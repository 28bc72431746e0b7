//! The socket of a published UDP port. A reply leaves from the address that the client sent to.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;

use agent_core::net::udp::UdpClient;
use nix::libc::{in_addr, in_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use socket2::Socket;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tracing::debug;

/// All clients of a port share its buffers. The kernel's default holds some 250 small datagrams.
const BUFFER_BYTES: usize = 2 << 20;

/// Sets the options that a port needs. Call before `bind`.
///
/// # Errors
/// The kernel cannot report a datagram's destination address.
pub fn prepare(socket: &Socket, address: SocketAddr) -> io::Result<()> {
    if address.is_ipv4() {
        setsockopt(socket, sockopt::Ipv4PacketInfo, &true)?;
    }
    // Exceeding the host's maximum is not allowed in a user namespace.
    if setsockopt(socket, sockopt::RcvBufForce, &BUFFER_BYTES).is_err() {
        socket.set_recv_buffer_size(BUFFER_BYTES)?;
    }
    if setsockopt(socket, sockopt::SndBufForce, &BUFFER_BYTES).is_err() {
        socket.set_send_buffer_size(BUFFER_BYTES)?;
    }
    Ok(())
}

/// Receives the requests of all clients of a port, and sends their replies.
#[derive(Debug)]
pub struct PortSocket(UdpSocket);

impl PortSocket {
    /// # Errors
    /// The runtime cannot watch the socket.
    pub fn new(socket: Socket) -> io::Result<PortSocket> {
        UdpSocket::from_std(socket.into()).map(PortSocket)
    }

    /// The sender and the length of the next datagram.
    pub(super) async fn receive(&self, buffer: &mut [u8]) -> io::Result<(UdpClient, usize)> {
        let receive = || {
            let mut control = nix::cmsg_space!(in_pktinfo);
            let mut parts = [IoSliceMut::new(buffer)];
            let (fd, flags) = (self.0.as_raw_fd(), MsgFlags::MSG_DONTWAIT);
            let message = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(&mut control), flags)?;
            let address = message.address.as_ref().and_then(address_of).ok_or_else(|| {
                io::Error::new(io::ErrorKind::InvalidData, "a datagram without a sender")
            })?;
            let mut destination = None;
            for part in message.cmsgs()? {
                if let ControlMessageOwned::Ipv4PacketInfo(info) = part {
                    destination = Some(Ipv4Addr::from(u32::from_be(info.ipi_spec_dst.s_addr)));
                }
            }
            Ok((UdpClient { address, destination }, message.bytes))
        };
        self.0.async_io(Interest::READABLE, receive).await
    }

    /// Never waits: a reply that does not fit into the buffer is lost.
    pub(super) fn reply(&self, client: UdpClient, payload: &[u8]) {
        let info = client.destination.map(|source| in_pktinfo {
            ipi_ifindex: 0,
            ipi_spec_dst: in_addr { s_addr: u32::from(source).to_be() },
            ipi_addr: in_addr { s_addr: 0 },
        });
        let control = info.as_ref().map(ControlMessage::Ipv4PacketInfo);
        let (parts, to) = ([IoSlice::new(payload)], SockaddrStorage::from(client.address));
        let flags = MsgFlags::MSG_DONTWAIT;
        if let Err(error) =
            sendmsg(self.0.as_raw_fd(), &parts, control.as_slice(), flags, Some(&to))
        {
            debug!(client = %client.address, %error, "cannot send a reply");
        }
    }
}

fn address_of(storage: &SockaddrStorage) -> Option<SocketAddr> {
    if let Some(v4) = storage.as_sockaddr_in() {
        return Some((v4.ip(), v4.port()).into());
    }
    storage.as_sockaddr_in6().map(|v6| (IpAddr::V6(v6.ip()).to_canonical(), v6.port()).into())
}
