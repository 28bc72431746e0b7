//! The socket of a userspace device. Runs of datagrams pass the kernel as one (GSO and GRO).

use std::collections::VecDeque;
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd as _;
use std::sync::Arc;

use gotatun::packet::{Packet, PacketBufPool};
use gotatun::udp::{UdpRecv, UdpSend, UdpTransportFactory, UdpTransportFactoryParams};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use nix::{libc, setsockopt_impl, sockopt_impl};
use socket2::{Domain, Socket, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// So many datagrams of 1,500 bytes fit into the 64 KiB of one call.
const MAX_RUN: usize = 43;
/// Bytes in each direction: 30 ms at a gigabit, for when the thread waits for a processor.
const SOCKET_BUFFER: usize = 4 << 20;

sockopt_impl!(MtuDiscovery, SetOnly, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::c_int);

type Datagram = (Packet, SocketAddr);

/// Listens on all addresses, of both families if the host has IPv6.
pub(crate) fn bind(port: u16) -> io::Result<Socket> {
    let open = |domain| Socket::new(domain, Type::DGRAM.nonblocking(), None);
    let (socket, address) = match open(Domain::IPV6) {
        Ok(socket) => {
            socket.set_only_v6(false)?;
            (socket, SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))
        }
        Err(_) => (open(Domain::IPV4)?, SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))),
    };
    // As with the kernel's WireGuard, a router with a smaller MTU may fragment.
    setsockopt(&socket, MtuDiscovery, &libc::IP_PMTUDISC_DONT)?;
    // Without these it is only slower.
    let _ = setsockopt(&socket, sockopt::UdpGroSegment, &true);
    let _ = setsockopt(&socket, sockopt::RcvBufForce, &SOCKET_BUFFER);
    let _ = setsockopt(&socket, sockopt::SndBufForce, &SOCKET_BUFFER);
    socket.bind(&address.into())?;
    Ok(socket)
}

#[derive(Clone)]
pub(crate) struct Udp(Arc<UdpSocket>);

impl Udp {
    pub(crate) fn new(socket: Socket) -> io::Result<Udp> {
        Ok(Udp(Arc::new(UdpSocket::from_std(socket.into())?)))
    }

    /// Sends datagrams of one size to one address.
    async fn send_run(&self, run: &[Datagram]) -> io::Result<usize> {
        let (first, to) = &run[0];
        let size = u16::try_from(first.len()).map_err(io::Error::other)?;
        let parts = Vec::from_iter(run.iter().map(|(packet, _)| IoSlice::new(packet)));
        let send = || {
            let (control, to) =
                ([ControlMessage::UdpGsoSegments(&size)], SockaddrStorage::from(*to));
            Ok(sendmsg(self.0.as_raw_fd(), &parts, &control, MsgFlags::empty(), Some(&to))?)
        };
        self.0.async_io(Interest::WRITABLE, send).await
    }
}

impl UdpTransportFactory for Udp {
    type Send = Udp;
    type Recv = Receiver;

    async fn bind(&mut self, _: &UdpTransportFactoryParams) -> io::Result<(Udp, Receiver)> {
        let (socket, buffer) = (self.0.clone(), vec![0; usize::from(u16::MAX)]);
        Ok((self.clone(), Receiver { socket, buffer, received: VecDeque::new() }))
    }
}

/// A datagram that cannot be sent is lost, so that one peer without a route stops no other.
impl UdpSend for Udp {
    type SendManyBuf = ();

    async fn send_to(&self, packet: Packet, to: SocketAddr) -> io::Result<()> {
        let _ = self.0.send_to(&packet, to).await;
        Ok(())
    }

    fn max_number_of_packets_to_send(&self) -> usize {
        MAX_RUN
    }

    async fn send_many_to(&self, (): &mut (), packets: &mut Vec<Datagram>) -> io::Result<()> {
        for run in packets.chunk_by(is_same_run) {
            // The kernel refuses a run that it would have to fragment.
            if run.len() == 1 || self.send_run(run).await.is_err() {
                for (packet, to) in run {
                    let _ = self.0.send_to(packet, *to).await;
                }
            }
        }
        packets.clear();
        Ok(())
    }
}

fn is_same_run((one, one_to): &Datagram, (other, other_to): &Datagram) -> bool {
    one_to == other_to && one.len() == other.len()
}

pub(crate) struct Receiver {
    socket: Arc<UdpSocket>,
    buffer: Vec<u8>,
    /// The rest of the last run.
    received: VecDeque<Datagram>,
}

impl UdpRecv for Receiver {
    type RecvManyBuf = ();

    async fn recv_from(&mut self, pool: &mut PacketBufPool) -> io::Result<Datagram> {
        loop {
            if let Some(datagram) = self.received.pop_front() {
                return Ok(datagram);
            }
            let receive = || receive_run(&self.socket, &mut self.buffer);
            let (length, size, from) = self.socket.async_io(Interest::READABLE, receive).await?;
            for bytes in self.buffer[..length].chunks(size.max(1)) {
                let mut packet = pool.get();
                // No peer sends more than fits.
                if let Some(place) = packet.get_mut(..bytes.len()) {
                    place.copy_from_slice(bytes);
                    packet.truncate(bytes.len());
                    self.received.push_back((packet, from));
                }
            }
        }
    }
}

/// Returns the length of the run, that of its datagrams, and their sender.
fn receive_run(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, usize, SocketAddr)> {
    let (mut parts, mut control) = ([IoSliceMut::new(buffer)], nix::cmsg_space!(libc::c_int));
    let message = recvmsg::<SockaddrStorage>(
        socket.as_raw_fd(),
        &mut parts,
        Some(&mut control),
        MsgFlags::empty(),
    )?;
    let size = message.cmsgs()?.find_map(|control| match control {
        ControlMessageOwned::UdpGroSegments(size) => usize::try_from(size).ok(),
        _ => None,
    });
    let from = message.address.and_then(|from| match from.as_sockaddr_in6() {
        Some(from) => Some(SocketAddr::new(from.ip().to_canonical(), from.port())),
        None => from.as_sockaddr_in().map(|from| (from.ip(), from.port()).into()),
    });
    Ok((message.bytes, size.unwrap_or(message.bytes), from.ok_or(io::ErrorKind::InvalidData)?))
}
