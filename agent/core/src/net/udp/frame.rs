//! Datagrams on a [relay](crate::net::relay) connection. Numbers are big-endian.
//!
//! | octets | |
//! |---|---|
//! | 16, 2 | the client's address and port; only on a shared connection |
//! | 4 | the address that it sent to, or zeros; only on a shared connection |
//! | 2 | the length of the payload, which follows |

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::{UdpClient, as_ipv6};

/// Whose datagrams a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// Those of any client.
    Shared,
    /// Those of one client. Older nodes know only this.
    Single(UdpClient),
}

impl Framing {
    /// Appends a frame, or nothing for a payload that UDP cannot carry.
    pub fn write(self, client: UdpClient, payload: &[u8], out: &mut Vec<u8>) {
        let Ok(length) = u16::try_from(payload.len()) else { return };
        if self == Framing::Shared {
            out.extend(as_ipv6(client.address.ip()).octets());
            out.extend(client.address.port().to_be_bytes());
            out.extend(client.destination.unwrap_or(Ipv4Addr::UNSPECIFIED).octets());
        }
        out.extend(length.to_be_bytes());
        out.extend_from_slice(payload);
    }

    /// Takes the first frame off `input`. An incomplete one stays there.
    pub fn read<'a>(self, input: &mut &'a [u8]) -> Option<(UdpClient, &'a [u8])> {
        let (client, rest) = match self {
            Framing::Single(client) => (client, *input),
            Framing::Shared => {
                let (address, rest) = input.split_first_chunk::<16>()?;
                let (port, rest) = rest.split_first_chunk()?;
                let (destination, rest) = rest.split_first_chunk::<4>()?;
                let address = IpAddr::from(*address).to_canonical();
                let address = SocketAddr::new(address, u16::from_be_bytes(*port));
                let destination = Some(Ipv4Addr::from(*destination));
                let destination = destination.filter(|address| !address.is_unspecified());
                (UdpClient { address, destination }, rest)
            }
        };
        let (length, rest) = rest.split_first_chunk()?;
        let (payload, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        *input = rest;
        Some((client, payload))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn client(address: &str, destination: Option<Ipv4Addr>) -> UdpClient {
        UdpClient { address: address.parse().expect("an address"), destination }
    }

    #[test]
    fn a_single_clients_frame_is_that_of_the_first_release() {
        let (client, mut out) = (client("198.51.100.7:5353", None), Vec::new());
        Framing::Single(client).write(client, b"abc", &mut out);
        assert_eq!(out, b"\0\x03abc");
    }

    proptest! {
        #[test]
        fn frames_read_back_only_when_they_are_complete(
            is_shared: bool,
            is_ipv6: bool,
            payload in proptest::collection::vec(any::<u8>(), 0..300),
        ) {
            let client = if is_ipv6 {
                client("[2001:db8::7]:53", None)
            } else {
                client("198.51.100.7:5353", Some(Ipv4Addr::new(192, 0, 2, 1)))
            };
            let framing = if is_shared { Framing::Shared } else { Framing::Single(client) };
            let mut out = Vec::new();
            framing.write(client, &payload, &mut out);
            for end in 0..out.len() {
                let mut input = &out[..end];
                prop_assert_eq!((framing.read(&mut input), input.len()), (None, end));
            }
            out.push(7);
            let mut input = &out[..];
            prop_assert_eq!(framing.read(&mut input), Some((client, &payload[..])));
            prop_assert_eq!(input, [7]);
        }
    }
}
