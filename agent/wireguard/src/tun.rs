//! The TUN link on which a userspace device exchanges clear packets with the kernel.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::sync::Arc;

use gotatun::packet::{Ip, Packet, PacketBufPool};
use gotatun::tun::{IpRecv, IpSend, MtuWatcher};
use nix::errno::Errno;
use nix::libc;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

const PATH: &str = "/dev/net/tun";
/// Packets that are read in one go.
const BATCH: usize = 64;

/// The link is persistent, so that its routes stay while no process has it open.
#[allow(unsafe_code)] // TUN is configured by ioctl only
pub(crate) fn open(name: &str) -> io::Result<File> {
    let file = File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(PATH);
    let file = file.map_err(|error| io::Error::new(error.kind(), format!("{PATH}: {error}")))?;
    // SAFETY: all zeros are a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (place, byte) in request.ifr_name[..libc::IFNAMSIZ - 1].iter_mut().zip(name.bytes()) {
        *place = libc::c_char::from_ne_bytes([byte]);
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: the file is open, the first call takes an `ifreq` and the second a number.
    unsafe {
        Errno::result(libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, &raw mut request))?;
        Errno::result(libc::ioctl(file.as_raw_fd(), libc::TUNSETPERSIST, 1))?;
    }
    Ok(file)
}

#[derive(Clone)]
pub(crate) struct Tun {
    file: Arc<AsyncFd<File>>,
    mtu: u16,
}

impl Tun {
    #[allow(unsafe_code)] // tokio has no safe way to wait for a file
    pub(crate) fn new(file: File, mtu: u16) -> io::Result<Tun> {
        // SAFETY: a `File` owns its descriptor, and this module never replaces it.
        let file = unsafe { AsyncFd::register_with_interest(file, Interest::READABLE) }?;
        Ok(Tun { file: Arc::new(file), mtu })
    }
}

impl IpSend for Tun {
    async fn send(&mut self, packet: Packet<Ip>) -> io::Result<()> {
        // A write never waits. It fails while the link is down, which loses only this packet.
        let _ = self.file.get_ref().write(&packet.into_bytes());
        Ok(())
    }
}

impl IpRecv for Tun {
    async fn recv<'a>(
        &'a mut self,
        pool: &mut PacketBufPool,
    ) -> io::Result<impl Iterator<Item = Packet<Ip>> + Send + 'a> {
        let read = |mut file: &File| {
            let mut packet = pool.get();
            let length = file.read(&mut packet)?;
            packet.truncate(length);
            Ok(packet)
        };
        let mut packets = vec![self.file.async_io(Interest::READABLE, read).await?];
        packets.extend((1..BATCH).map_while(|_| self.file.try_io(Interest::READABLE, read).ok()));
        Ok(packets.into_iter().flat_map(Packet::try_into_ip))
    }

    fn mtu(&self) -> MtuWatcher {
        MtuWatcher::new(self.mtu)
    }
}
