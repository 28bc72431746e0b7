//! Reads the header in which a load balancer names its client: the PROXY protocol, versions 1 and 2.

use std::io::Cursor;
use std::net::IpAddr;

use ppp::{HeaderResult, PartialResult as _, v1, v2};
use tokio::io::AsyncReadExt as _;
use transport::Connection;

/// In bytes. Load balancers add a few hundred to the addresses.
const MAX_HEADER: usize = 4_096;

/// The rest of the connection, and its client. Health checks come without a client or a header, and
/// get no address, so that they have no rights. `None` if the header is invalid.
pub(crate) async fn accept(
    mut stream: Box<dyn Connection>,
) -> Option<(Box<dyn Connection>, Option<IpAddr>)> {
    let mut bytes = Vec::with_capacity(256);
    let (length, client) = loop {
        if bytes.len() >= MAX_HEADER || stream.read_buf(&mut bytes).await.ok()? == 0 {
            return None;
        }
        let may_begin = |start: &[u8]| bytes.iter().zip(start).all(|(a, b)| a == b);
        let is_text = may_begin(b"PROXY ");
        if !is_text && !may_begin(v2::PROTOCOL_PREFIX) {
            break (0, None);
        }
        match HeaderResult::parse(&bytes) {
            HeaderResult::V1(Ok(header)) => break (header.header.len(), client_v1(&header)),
            HeaderResult::V2(Ok(header)) => break (header.len(), client_v2(&header)),
            _ if is_text && !bytes.contains(&b'\n') => {}
            partial if !is_text && partial.is_incomplete() => {}
            _ => return None,
        }
    };
    let (reader, writer) = tokio::io::split(stream);
    let reader = Cursor::new(bytes.split_off(length)).chain(reader);
    Some((Box::new(tokio::io::join(reader, writer)), client.map(|it| it.to_canonical())))
}

fn client_v1(header: &v1::Header<'_>) -> Option<IpAddr> {
    match header.addresses {
        v1::Addresses::Tcp4(addresses) => Some(addresses.source_address.into()),
        v1::Addresses::Tcp6(addresses) => Some(addresses.source_address.into()),
        v1::Addresses::Unknown => None,
    }
}

fn client_v2(header: &v2::Header<'_>) -> Option<IpAddr> {
    match header.addresses {
        _ if header.command == v2::Command::Local => None,
        v2::Addresses::IPv4(addresses) => Some(addresses.source_address.into()),
        v2::Addresses::IPv6(addresses) => Some(addresses.source_address.into()),
        v2::Addresses::Unix(_) | v2::Addresses::Unspecified => None,
    }
}
