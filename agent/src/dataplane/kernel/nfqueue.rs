//! Receives packets that the kernel holds until it gets a verdict (`linux/netfilter/nfnetlink_queue.h`).

use std::io;

use nix::libc;
use nix::libc::NETLINK_NETFILTER;
use nix::sys::socket::{setsockopt, sockopt};
use rtnetlink::sys::{AsyncSocket, AsyncSocketExt, TokioSocket};

use super::nfnetlink::{self, MESSAGE_ERROR, Messages, REQUEST, attribute, error_of, find};

const PACKET: u16 = 0x0300;
const VERDICT: u16 = 0x0301;
const CONFIG: u16 = 0x0302;

const PACKET_HEADER: u16 = 1;
const VERDICT_HEADER: u16 = 2;
const INPUT_INTERFACE: u16 = 5;
const OUTPUT_INTERFACE: u16 = 6;
const PAYLOAD: u16 = 10;

const CONFIG_COMMAND: u16 = 1;
const CONFIG_PARAMETERS: u16 = 2;
const CONFIG_MAX_LENGTH: u16 = 3;
const CONFIG_MASK: u16 = 4;
const CONFIG_FLAGS: u16 = 5;
const BIND: [u8; 4] = [1, 0, 0, 0];
/// Copy the first 512 bytes of each packet.
const COPY_HEADERS: [u8; 5] = [0, 0, 2, 0, 2];
const FAIL_OPEN: u32 = 1;

/// Holds the messages of two full queues. This is a limit; nothing is allocated.
const SOCKET_BUFFER: usize = 4 << 20;
const MAX_MESSAGE: usize = 4_096;

/// What happens to a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Drop,
    Accept,
}

/// Identifies a held packet.
#[derive(Clone, Copy, Debug)]
pub struct PacketId {
    pub queue: u16,
    number: [u8; 4],
}

/// A held packet.
#[derive(Debug)]
pub struct Packet {
    pub id: PacketId,
    /// The index of the interface that it leaves by or, if it is for this host, arrived on.
    pub interface: u32,
    /// From the IP header on.
    pub bytes: Vec<u8>,
}

/// The consumer of some queues. When it is dropped, so are the packets that they hold.
pub struct PacketQueues {
    socket: TokioSocket,
    buffer: Vec<u8>,
}

impl PacketQueues {
    /// The packets that the kernel holds for each queue (`NFQNL_QMAX_DEFAULT`).
    pub const LENGTH: usize = 1_024;

    /// # Errors
    /// The socket cannot be opened.
    pub fn open() -> io::Result<PacketQueues> {
        let socket = TokioSocket::new(NETLINK_NETFILTER)?;
        let inner = socket.socket_ref();
        inner.bind_auto()?;
        inner.set_no_enobufs(true)?;
        // A user namespace may not exceed the host's limit.
        setsockopt(inner, sockopt::RcvBufForce, &SOCKET_BUFFER)
            .or_else(|_| setsockopt(inner, sockopt::RcvBuf, &SOCKET_BUFFER))?;
        Ok(PacketQueues { socket, buffer: vec![0; MAX_MESSAGE] })
    }

    /// Becomes the consumer of a queue. A rejection shows as an error of [`Self::receive`].
    ///
    /// # Errors
    /// The request cannot be sent.
    pub fn bind(&self, queue: u16, when_full: Verdict) -> io::Result<()> {
        let flags = if when_full == Verdict::Accept { FAIL_OPEN } else { 0 };
        let attributes = [
            attribute(CONFIG_COMMAND, &BIND),
            attribute(CONFIG_PARAMETERS, &COPY_HEADERS),
            attribute(CONFIG_MASK, &FAIL_OPEN.to_be_bytes()),
            attribute(CONFIG_FLAGS, &flags.to_be_bytes()),
        ];
        self.send(CONFIG, queue, &attributes.concat())
    }

    /// Makes a queue count as full from now on.
    ///
    /// # Errors
    /// The request cannot be sent.
    pub fn shut(&self, queue: u16) -> io::Result<()> {
        self.send(CONFIG, queue, &attribute(CONFIG_MAX_LENGTH, &0u32.to_be_bytes()))
    }

    /// Releases a packet.
    ///
    /// # Errors
    /// The request cannot be sent.
    pub fn decide(&self, packet: PacketId, verdict: Verdict) -> io::Result<()> {
        let code = if verdict == Verdict::Accept { libc::NF_ACCEPT } else { libc::NF_DROP };
        let header = [code.to_be_bytes(), packet.number].concat();
        self.send(VERDICT, packet.queue, &attribute(VERDICT_HEADER, &header))
    }

    /// Waits for the next packet. Cancel safe.
    ///
    /// # Errors
    /// The kernel has rejected a request: it has no such queues, or another program consumes them.
    pub async fn receive(&mut self) -> io::Result<Packet> {
        loop {
            let length = self.socket.recv(&mut self.buffer).await?;
            if let Some(packet) = read(&self.buffer[..length])? {
                return Ok(packet);
            }
        }
    }

    /// The next packet, if one is waiting.
    ///
    /// # Errors
    /// See [`Self::receive`].
    pub fn try_receive(&mut self) -> io::Result<Option<Packet>> {
        loop {
            let length = match self.socket.socket_ref().recv(&mut self.buffer, 0) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
                outcome => outcome?,
            };
            if let Some(packet) = read(&self.buffer[..length])? {
                return Ok(Some(packet));
            }
        }
    }

    fn send(&self, kind: u16, queue: u16, attributes: &[u8]) -> io::Result<()> {
        let message = nfnetlink::message_for(queue, kind, REQUEST, attributes);
        self.socket.socket_ref().send(&message, 0).map(drop)
    }
}

/// The kernel sends one message per datagram.
fn read(datagram: &[u8]) -> io::Result<Option<Packet>> {
    match Messages(datagram).next() {
        Some((PACKET, body)) => parse(body).map(Some).ok_or(io::ErrorKind::InvalidData.into()),
        // A verdict finds no packet if the kernel has flushed the queue.
        Some((MESSAGE_ERROR, body)) if error_of(body).kind() != io::ErrorKind::NotFound => {
            Err(error_of(body))
        }
        Some(_) | None => Ok(None),
    }
}

fn parse(body: &[u8]) -> Option<Packet> {
    let (&[_, _, high, low], attributes) = body.split_first_chunk()?;
    let word = |kind| find(attributes, kind)?.first_chunk::<4>().copied();
    Some(Packet {
        id: PacketId { queue: u16::from_be_bytes([high, low]), number: word(PACKET_HEADER)? },
        interface: word(OUTPUT_INTERFACE).or(word(INPUT_INTERFACE)).map_or(0, u32::from_be_bytes),
        bytes: find(attributes, PAYLOAD).unwrap_or_default().to_vec(),
    })
}
