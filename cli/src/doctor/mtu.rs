//! Checks the path MTU to other nodes: networks need their interface's MTU along the entire path.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::StreamExt as _;
use nix::sys::socket::{getsockopt, sockopt::IpMtu};

use super::host::HostFacts;
use super::{Check, Topic, found_or};

const TOPIC: Topic = Topic("MTU");
/// How long a router may take to report that a packet is too large.
const ICMP_TIMEOUT: Duration = Duration::from_millis(500);
/// The size of the IPv4 and UDP headers in bytes.
const HEADERS: usize = 28;
/// Below this an overlay packet cannot carry the 1,280 bytes that IPv6 requires.
const MIN_MTU: usize = 1_330;
const CONCURRENCY: usize = 32;

/// The path to one node: the interface's MTU and the known path MTU.
#[derive(Debug)]
pub(super) struct PathMtu {
    pub to: String,
    pub sizes: Result<(usize, usize), String>,
}

pub(super) async fn gather(host: &HostFacts) -> Vec<PathMtu> {
    let peers = host.peers.iter().filter(|(_, address)| address.is_ipv4());
    let paths = peers.map(async |(name, address)| {
        let sizes = measure(*address, host.port).await.map_err(|error| error.to_string());
        PathMtu { to: format!("{name} ({address})"), sizes }
    });
    futures_util::stream::iter(paths).buffered(CONCURRENCY).collect().await
}

/// Sends one packet of the interface's MTU, with fragmentation disabled.
async fn measure(address: IpAddr, port: u16) -> std::io::Result<(usize, usize)> {
    let socket = tokio::net::UdpSocket::bind((std::net::Ipv4Addr::UNSPECIFIED, 0)).await?;
    socket.connect(SocketAddr::new(address, port)).await?;
    let size =
        || Ok::<_, std::io::Error>(usize::try_from(getsockopt(&socket, IpMtu)?).unwrap_or(0));
    let of_link = size()?;
    // Fails if the path MTU is known to be smaller; the second reading shows that.
    let _ = socket.send(&vec![0; of_link.saturating_sub(HEADERS)]).await;
    let _ = tokio::time::timeout(ICMP_TIMEOUT, socket.recv(&mut [0; 8])).await;
    Ok((of_link, size()?))
}

pub(super) fn judge(paths: &[PathMtu]) -> Vec<Check> {
    if paths.is_empty() {
        return vec![TOPIC.unknown("this host sends no packets of networks to others yet")];
    }
    let found = paths.iter().filter_map(|PathMtu { to, sizes }| match sizes {
        Err(why) => Some(TOPIC.unknown(format!("to {to}: {why}"))),
        Ok((link, path)) if path < link => Some(TOPIC.problem(
            format!("the way to {to} takes packets of {path} octets, this host's interface sends {link}"),
            format!("ip link set dev INTERFACE mtu {path} on both hosts, or networks with --opt com.docker.network.driver.mtu={}", path.saturating_sub(50)),
        )),
        Ok((_, path)) if *path < MIN_MTU => Some(TOPIC.warning(
            format!("packets to {to} have {path} octets at most"),
            "raise the interface's MTU to 1500, if the network carries that",
        )),
        Ok(_) => None,
    });
    found_or(found, TOPIC.ok("no router on the way to other nodes says that packets are too large"))
}

#[cfg(test)]
mod tests {
    use super::super::CheckState;
    use super::*;

    #[test]
    fn a_way_that_is_narrower_than_the_interface_is_a_problem() {
        let with = |link, path| {
            let path = PathMtu { to: "w1 (10.0.0.2)".into(), sizes: Ok((link, path)) };
            judge(&[path]).remove(0)
        };
        assert_eq!(with(1_500, 1_500).state, CheckState::Ok);
        assert_eq!(with(1_280, 1_280).state, CheckState::Warning);
        let narrow = with(1_500, 1_420);
        assert_eq!(narrow.state, CheckState::Problem);
        assert!(narrow.cure.ends_with("driver.mtu=1370"), "{}", narrow.cure);
        assert_eq!(judge(&[]).remove(0).state, CheckState::Unknown);
    }
}
