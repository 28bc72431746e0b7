//! The IPv4 packets of a TCP handshake.

use std::net::SocketAddrV4;

use etherparse::{IpNumber, Ipv4Header, TcpHeader};

use super::Flow;

/// The first packet of a connection.
#[derive(Clone, Debug)]
pub struct Syn<'a> {
    ip: Ipv4Header,
    tcp: TcpHeader,
    pub payload: &'a [u8],
}

/// A server's response to a SYN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reply {
    pub flow: Flow,
    /// The acknowledgement number of a SYN-ACK; `None` for any other packet.
    pub syn_ack: Option<u32>,
}

impl Syn<'_> {
    /// `None` for any other packet, and for one with IP options.
    #[must_use]
    pub fn parse(packet: &[u8]) -> Option<Syn<'_>> {
        let (ip, tcp, payload) = headers(packet)?;
        let is_plain = ip.options.is_empty() && usize::from(ip.total_len) == packet.len();
        (is_plain && tcp.syn && !(tcp.ack || tcp.rst || tcp.fin)).then_some(Syn {
            ip,
            tcp,
            payload,
        })
    }

    #[must_use]
    pub fn flow(&self) -> Flow {
        flow(&self.ip, &self.tcp)
    }

    /// The number that acknowledges this packet and all of its payload.
    #[must_use]
    pub fn expected_ack(&self) -> u32 {
        self.tcp.sequence_number.wrapping_add(1).wrapping_add(self.payload.len() as u32)
    }

    /// The same SYN with another payload and the same [`Self::expected_ack`]: the payload precedes
    /// the client's first byte in the stream. So the task's SYN-ACK acknowledges the relay header,
    /// whereas a listening socket ignores the payload of a SYN and acknowledges less.
    ///
    /// `None` if the payload does not fit into a packet.
    #[must_use]
    pub fn with_payload(&self, payload: &[u8]) -> Option<Vec<u8>> {
        let (mut ip, mut tcp) = (self.ip.clone(), self.tcp.clone());
        ip.set_payload_len(tcp.header_len() + payload.len()).ok()?;
        ip.header_checksum = ip.calc_header_checksum();
        tcp.sequence_number = self.expected_ack().wrapping_sub(1 + payload.len() as u32);
        tcp.checksum = tcp.calc_checksum_ipv4(&ip, payload).ok()?;
        Some([&ip.to_bytes()[..], &tcp.to_bytes()[..], payload].concat())
    }
}

impl Reply {
    /// `None` if the packet is not TCP.
    #[must_use]
    pub fn parse(packet: &[u8]) -> Option<Reply> {
        let (ip, tcp, _) = headers(packet)?;
        let Flow { source, destination } = flow(&ip, &tcp);
        Some(Reply {
            flow: Flow { source: destination, destination: source },
            syn_ack: (tcp.syn && tcp.ack && !tcp.rst).then_some(tcp.acknowledgment_number),
        })
    }
}

fn headers(packet: &[u8]) -> Option<(Ipv4Header, TcpHeader, &[u8])> {
    let (ip, rest) = Ipv4Header::from_slice(packet).ok()?;
    let (tcp, payload) = TcpHeader::from_slice(rest).ok()?;
    (ip.protocol == IpNumber::TCP && !ip.is_fragmenting_payload()).then_some((ip, tcp, payload))
}

fn flow(ip: &Ipv4Header, tcp: &TcpHeader) -> Flow {
    Flow {
        source: SocketAddrV4::new(ip.source.into(), tcp.source_port),
        destination: SocketAddrV4::new(ip.destination.into(), tcp.destination_port),
    }
}

#[cfg(test)]
mod tests {
    use etherparse::TcpOptionElement;
    use proptest::prelude::*;

    use super::*;

    fn packet(sequence: u32, change: fn(&mut TcpHeader)) -> Vec<u8> {
        let mut tcp = TcpHeader::new(40_000, 80, sequence, 64_240);
        tcp.set_options(&[TcpOptionElement::MaximumSegmentSize(1_460)]).expect("fits");
        tcp.syn = true;
        change(&mut tcp);
        let (from, to) = ([198, 51, 100, 7], [192, 0, 2, 1]);
        let mut ip =
            Ipv4Header::new(tcp.header_len_u16(), 64, IpNumber::TCP, from, to).expect("fits");
        ip.header_checksum = ip.calc_header_checksum();
        tcp.checksum = tcp.calc_checksum_ipv4(&ip, &[]).expect("fits");
        [&ip.to_bytes()[..], &tcp.to_bytes()[..]].concat()
    }

    proptest! {
        #[test]
        fn removing_the_payload_restores_the_clients_syn(
            sequence in prop_oneof![0..200u32, any::<u32>()],
            header in proptest::collection::vec(any::<u8>(), 1..200),
        ) {
            let original = packet(sequence, |_| ());
            let wrapped = Syn::parse(&original).expect("a SYN").with_payload(&header).expect("fits");
            let relayed = Syn::parse(&wrapped).expect("a SYN");
            prop_assert_eq!(relayed.payload, &header[..]);
            prop_assert_eq!(relayed.expected_ack(), sequence.wrapping_add(1));
            prop_assert_eq!(relayed.with_payload(&[]), Some(original));
        }
    }

    #[test]
    fn truncated_packets_and_other_flags_are_rejected() {
        let syn = packet(1, |_| ());
        assert!((0..syn.len()).all(|end| Syn::parse(&syn[..end]).is_none()));
        let syn_ack = packet(1, |tcp| (tcp.ack, tcp.acknowledgment_number) = (true, 7));
        let reset = packet(1, |tcp| (tcp.syn, tcp.ack, tcp.rst) = (false, true, true));
        assert!(Syn::parse(&syn_ack).is_none() && Syn::parse(&reset).is_none());
        assert_eq!(Reply::parse(&reset).expect("TCP").syn_ack, None);
        let reply = Reply::parse(&syn_ack).expect("TCP");
        assert_eq!((reply.flow.destination.port(), reply.syn_ack), (40_000, Some(7)));
    }
}
