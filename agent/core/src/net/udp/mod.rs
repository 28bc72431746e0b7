//! Published UDP ports: which task a client gets, how long it is remembered ([`flows`]), and how
//! datagrams travel between nodes ([`frame`]).

pub mod flows;
pub mod frame;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::routes::IngressBackend;

/// The sender of datagrams to a published port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UdpClient {
    pub address: SocketAddr,
    /// The host's address that it sent to, and expects replies from. `None`: the kernel chooses.
    pub destination: Option<Ipv4Addr>,
}

impl UdpClient {
    /// The same in every process, unlike the standard library's hashes.
    #[must_use]
    pub fn hash(&self) -> u64 {
        mix(mix(u64::from(self.address.port()), 0), as_ipv6(self.address.ip()).to_bits())
    }

    /// Its task, by rendezvous hashing: a data plane that has just started picks the same one as
    /// its predecessor, and a task that leaves moves only its own clients.
    #[must_use]
    pub fn pick<'a>(&self, targets: &'a [IngressBackend]) -> Option<&'a IngressBackend> {
        let hash = self.hash();
        targets.iter().max_by_key(|target| mix(hash, target.task.0.0))
    }
}

pub(super) fn as_ipv6(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    }
}

/// Two rounds of SplitMix64's finalizer.
fn mix(seed: u64, value: u128) -> u64 {
    [value as u64, (value >> 64) as u64].into_iter().fold(seed, |hash, half| {
        let hash = hash ^ half;
        let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        hash ^ (hash >> 31)
    })
}

#[cfg(test)]
mod tests {
    use model::{Id, NodeId, TaskId};

    use super::*;
    use crate::net::routes::BackendLocation;

    fn targets(count: u128) -> Vec<IngressBackend> {
        let place = BackendLocation::Node { node: NodeId(Id(1)), address: [192, 0, 2, 2].into() };
        (0..count).map(|task| IngressBackend { task: TaskId(Id(task)), place, port: 53 }).collect()
    }

    fn picks(clients: impl Iterator<Item = SocketAddr>, targets: &[IngressBackend]) -> Vec<TaskId> {
        let pick = |address| UdpClient { address, destination: None }.pick(targets);
        clients.map(|address| pick(address).expect("a task").task).collect()
    }

    fn ports() -> impl Iterator<Item = SocketAddr> {
        (40_000..45_000).map(|port| ([198, 51, 100, 7], port).into())
    }

    #[test]
    fn clients_are_spread_evenly_by_port_and_by_address() {
        let targets = targets(5);
        let addresses = (0..5_000).map(|n| (Ipv4Addr::from_bits(0x0a00_0000 + n), 123).into());
        for picked in [picks(ports(), &targets), picks(addresses, &targets)] {
            for target in &targets {
                let share = picked.iter().filter(|task| **task == target.task).count();
                assert!((900..1_100).contains(&share), "{share}");
            }
        }
    }

    #[test]
    fn a_task_that_leaves_moves_only_its_own_clients() {
        let targets = targets(5);
        let (before, after) = (picks(ports(), &targets), picks(ports(), &targets[1..]));
        assert!(before.iter().zip(&after).all(|(old, new)| old == new || *old == targets[0].task));
    }
}
