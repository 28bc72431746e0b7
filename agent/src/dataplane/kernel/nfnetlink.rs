//! The framing of netfilter's netlink protocol (`linux/netfilter/nfnetlink.h`), which also fits
//! socket diagnostics.

use std::io;

use rtnetlink::sys::Socket;

pub const MESSAGE_ERROR: u16 = 2;
pub const MESSAGE_DONE: u16 = 3;

pub const REQUEST: u16 = 0x01;
pub const DUMP: u16 = 0x300;
pub const EXCLUSIVE: u16 = 0x200;
pub const CREATE: u16 = 0x400;
pub const APPEND: u16 = 0x800;

pub const NESTED: u16 = 0x8000;
const TYPE_MASK: u16 = 0x3fff;

const BATCH_BEGIN: u16 = 0x10;
const BATCH_END: u16 = 0x11;
pub const AF_INET: u8 = 2;

/// An error quotes the request.
const MAX_ERROR: usize = 1_024;

/// A message about IPv4.
pub fn message(kind: u16, flags: u16, attributes: &[u8]) -> Vec<u8> {
    message_for(0, kind, flags, attributes)
}

/// A message about one of a subsystem's numbered resources, such as a queue.
pub fn message_for(resource: u16, kind: u16, flags: u16, attributes: &[u8]) -> Vec<u8> {
    let [high, low] = resource.to_be_bytes();
    frame(kind, flags, [AF_INET, 0, high, low], attributes)
}

/// Wraps messages for one subsystem, which applies all of them or none.
pub fn batch(subsystem: u8, messages: &[u8]) -> Vec<u8> {
    let marker = |kind| frame(kind, REQUEST, [0, 0, 0, subsystem], &[]);
    [&marker(BATCH_BEGIN), messages, &marker(BATCH_END)].concat()
}

/// A message whose body begins with a header of four octets, such as `nfgenmsg`.
pub fn frame(kind: u16, flags: u16, header: [u8; 4], attributes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(20 + attributes.len()).unwrap_or(u32::MAX);
    let (kind, flags) = (kind.to_ne_bytes(), flags.to_ne_bytes());
    let (sequence, sender) = (1u32.to_ne_bytes(), [0; 4]);
    [&length.to_ne_bytes()[..], &kind, &flags, &sequence, &sender, &header, attributes].concat()
}

/// Sends a request with [`DUMP`]. `select` gets the body of each reply, after its header.
pub fn dump<T>(
    socket: &Socket,
    request: &[u8],
    select: impl Fn(&[u8]) -> Option<T>,
) -> io::Result<Vec<T>> {
    socket.send(request, 0)?;
    let mut selected = Vec::new();
    loop {
        let (bytes, _) = socket.recv_from_full()?;
        for (kind, body) in Messages(&bytes) {
            match kind {
                MESSAGE_DONE => return Ok(selected),
                MESSAGE_ERROR => return Err(error_of(body)),
                _ => selected.extend(body.get(4..).and_then(&select)),
            }
        }
    }
}

/// The kernel runs the request during `send`, and replies only with an error.
pub fn request(socket: &Socket, request: &[u8]) -> io::Result<()> {
    socket.send(request, 0)?;
    let mut reply = [0; MAX_ERROR];
    match socket.recv(&mut reply, nix::libc::MSG_DONTWAIT) {
        Ok(_) => Err(Messages(&reply)
            .next()
            .map_or(io::ErrorKind::InvalidData.into(), |(_, body)| error_of(body))),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
        Err(error) => Err(error),
    }
}

/// `value` must be shorter than 64 KiB.
pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).unwrap_or(u16::MAX);
    let padding = &[0; 3][..value.len().next_multiple_of(4) - value.len()];
    [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), value, padding].concat()
}

/// An attribute that consists of others.
pub fn nested(kind: u16, attributes: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | NESTED, &attributes.concat())
}

/// The error in the body of a [`MESSAGE_ERROR`]; code 0 is an acknowledgement.
pub fn error_of(body: &[u8]) -> io::Error {
    let code = body.first_chunk::<4>().map_or(0, |bytes| i32::from_ne_bytes(*bytes));
    io::Error::from_raw_os_error(-code)
}

/// The value of the first attribute of this kind.
pub fn find(attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    let mut rest = attributes;
    while rest.len() >= 4 {
        let length = usize::from(u16::from_ne_bytes([rest[0], rest[1]]));
        let kind = u16::from_ne_bytes([rest[2], rest[3]]) & TYPE_MASK;
        let value = rest.get(4..length)?;
        if kind == wanted {
            return Some(value);
        }
        rest = rest.get(length.next_multiple_of(4)..)?;
    }
    None
}

/// The messages of one datagram: kind and body.
pub struct Messages<'a>(pub &'a [u8]);

impl<'a> Iterator for Messages<'a> {
    type Item = (u16, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let length = u32::from_ne_bytes(*self.0.first_chunk::<4>()?);
        let length = usize::try_from(length).ok()?;
        let body = self.0.get(16..length)?;
        let kind = u16::from_ne_bytes([self.0[4], self.0[5]]);
        self.0 = self.0.get(length.next_multiple_of(4)..).unwrap_or(&[]);
        Some((kind, body))
    }
}
