//! The UDP socket inside the mesh: it carries probes, and on a manager it relays.

use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::AsRawFd as _;
use std::sync::Arc;

use agent_core::net::mesh::{Device, DeviceKind, Probe, relay};
use arc_swap::ArcSwap;
use model::wire::mesh::MeshPorts;
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use nix::{libc, setsockopt_impl, sockopt_impl};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::Event;

/// The IPv4 and UDP headers, in bytes.
const HEADERS: usize = 28;
/// Larger than any packet of a device.
const MAX_DATAGRAM: usize = 2_048;
/// Bytes in each direction, for bursts of relayed packets.
const SOCKET_BUFFER: usize = 4 << 20;

sockopt_impl!(MtuDiscovery, SetOnly, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::c_int);

pub(super) struct MeshSocket {
    shared: Arc<Shared>,
    receiver: AbortOnDropHandle<()>,
}

struct Shared {
    socket: UdpSocket,
    ports: MeshPorts,
    /// By the index of their link. What arrives on any other link is ignored.
    devices: ArcSwap<BTreeMap<u32, Device>>,
}

struct Received {
    length: usize,
    from: SocketAddrV4,
    to: Ipv4Addr,
    device: Device,
}

impl MeshSocket {
    pub async fn open(ports: MeshPorts, events: mpsc::Sender<Event>) -> io::Result<MeshSocket> {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, ports.control())).await?;
        setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?;
        // Probes must not be fragmented to the MTU that they are to measure.
        setsockopt(&socket, MtuDiscovery, &libc::IP_PMTUDISC_OMIT)?;
        // Without these a relay is only slower.
        let _ = setsockopt(&socket, sockopt::RcvBufForce, &SOCKET_BUFFER);
        let _ = setsockopt(&socket, sockopt::SndBufForce, &SOCKET_BUFFER);
        let shared = Arc::new(Shared { socket, ports, devices: ArcSwap::default() });
        let receiver = AbortOnDropHandle::new(tokio::spawn(shared.clone().serve(events)));
        Ok(MeshSocket { shared, receiver })
    }

    pub fn set_devices(&self, devices: BTreeMap<u32, Device>) {
        self.shared.devices.store(Arc::new(devices));
    }

    /// Sends on this device, whatever the routes say.
    pub fn send(&self, device: Device, to: Ipv4Addr, probe: &Probe) {
        let devices = self.shared.devices.load();
        let Some((link, _)) = devices.iter().find(|(_, it)| **it == device) else { return };
        let mut bytes = serde_json::to_vec(probe).expect("a probe holds no map");
        if !probe.is_reply {
            bytes.resize((probe.size as usize).saturating_sub(HEADERS).max(bytes.len()), b' ');
        }
        let to = SocketAddrV4::new(to, self.shared.ports.control());
        self.shared.send(&bytes, *link, Ipv4Addr::UNSPECIFIED, to);
    }

    /// Returns when the port is free.
    pub async fn close(self) {
        self.receiver.abort();
        let _ = self.receiver.await;
    }
}

impl Shared {
    async fn serve(self: Arc<Self>, events: mpsc::Sender<Event>) {
        let mut buffer = [0; MAX_DATAGRAM];
        loop {
            let received =
                self.socket.async_io(Interest::READABLE, || self.receive(&mut buffer)).await;
            let Ok(Some(Received { length, from, to, device })) = received else { continue };
            let bytes = &buffer[..length];
            if let Some((source, destination)) = relay::forward(*from.ip(), to) {
                let generations = [device.generation, device.generation.next()];
                let is_wireguard =
                    generations.iter().any(|it| self.ports.relayed(*it) == from.port());
                if is_wireguard && device.kind == DeviceKind::Direct {
                    self.send(bytes, 0, source, SocketAddrV4::new(destination, from.port()));
                }
            } else if let Ok(probe) = serde_json::from_slice(bytes.trim_ascii_end()) {
                let event = Event::Probe { device, from: *from.ip(), probe, at: Instant::now() };
                // A full queue loses it, as a network may.
                let _ = events.try_send(event);
            }
        }
    }

    fn receive(&self, buffer: &mut [u8]) -> io::Result<Option<Received>> {
        let (mut parts, mut control) =
            ([IoSliceMut::new(buffer)], nix::cmsg_space!(libc::in_pktinfo));
        let (fd, flags) = (self.socket.as_raw_fd(), MsgFlags::empty());
        let message = recvmsg::<SockaddrIn>(fd, &mut parts, Some(&mut control), flags)?;
        Ok(message.cmsgs()?.find_map(|control| {
            let ControlMessageOwned::Ipv4PacketInfo(info) = control else { return None };
            Some(Received {
                length: message.bytes,
                from: message.address?.into(),
                to: u32::from_be(info.ipi_addr.s_addr).into(),
                device: *self.devices.load().get(&info.ipi_ifindex.cast_unsigned())?,
            })
        }))
    }

    /// The kernel chooses a `link` that is 0 and a `source` that is unspecified. A datagram that
    /// cannot be sent is lost, which the probes notice.
    fn send(&self, bytes: &[u8], link: u32, source: Ipv4Addr, to: SocketAddrV4) {
        let info = libc::in_pktinfo {
            ipi_ifindex: link.cast_signed(),
            ipi_spec_dst: libc::in_addr { s_addr: u32::from(source).to_be() },
            ipi_addr: libc::in_addr { s_addr: 0 },
        };
        let (control, to) = ([ControlMessage::Ipv4PacketInfo(&info)], SockaddrIn::from(to));
        let parts = [IoSlice::new(bytes)];
        let _ = sendmsg(self.socket.as_raw_fd(), &parts, &control, MsgFlags::empty(), Some(&to));
    }
}
