//! Chooses the advertised address when the host's addresses change.
//!
//! Input: the current address, how it was chosen, and the host's addresses. Output: the address to
//! use. An address that still exists is kept, because every change breaks the peers' connections.
//! Deliberately absent: debouncing of changes.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// Names of interfaces that carry containers, never the host's own traffic.
const OF_CONTAINERS: &[&str] = &["docker", "br-", "veth", "ob", "ov"];

/// An address at which others reach the host, and how it was found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdvertisedAddress {
    pub address: IpAddr,
    /// The configured address or interface; empty if none.
    #[serde(default)]
    pub asked: String,
    #[serde(default)]
    pub on: AddressOrigin,
}

/// Where an address is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AddressOrigin {
    /// An older agent did not write it down.
    #[default]
    Unknown,
    /// On this interface, or it was.
    Interface(String),
    /// On none of this host's: a router translates it (1:1 NAT).
    Outside,
}

/// The addresses that a host has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostAddresses {
    /// Interface and address, loopback aside, in the kernel's order.
    pub addresses: Vec<(String, IpAddr)>,
    /// The one from which the managers are reached, if any.
    pub route: Option<IpAddr>,
}

impl HostAddresses {
    /// The interface that has an address.
    #[must_use]
    pub fn interface_of(&self, address: IpAddr) -> Option<&str> {
        let found = self.addresses.iter().find(|(_, ip)| *ip == address);
        found.map(|(name, _)| name.as_str())
    }

    /// The first address of an interface, of the same family where it has one.
    fn on(&self, interface: &str, like: IpAddr) -> Option<IpAddr> {
        let there = || self.addresses.iter().filter(|(name, _)| name == interface);
        let same = there().find(|(_, ip)| ip.is_ipv4() == like.is_ipv4());
        same.or_else(|| there().next()).map(|(_, ip)| *ip)
    }

    /// The source address of the route to the managers; without one, the first that is not for containers.
    fn way_out(&self) -> Option<IpAddr> {
        let own = |name: &str| !OF_CONTAINERS.iter().any(|prefix| name.starts_with(prefix));
        let first = || self.addresses.iter().find(|(name, _)| own(name)).map(|(_, ip)| *ip);
        self.route.filter(|ip| self.interface_of(*ip).is_some_and(own)).or_else(first)
    }
}

impl AdvertisedAddress {
    /// The location of a configured or automatically chosen address.
    #[must_use]
    pub fn new(address: IpAddr, asked: &str, host: &HostAddresses) -> AdvertisedAddress {
        let on = match host.interface_of(address) {
            Some(name) => AddressOrigin::Interface(name.to_owned()),
            None => AddressOrigin::Outside,
        };
        AdvertisedAddress { address, asked: asked.to_owned(), on }
    }

    /// Where the host is to be reached from now on.
    #[must_use]
    pub fn now(&self, host: &HostAddresses) -> AdvertisedAddress {
        let at = |address| AdvertisedAddress::new(address, &self.asked, host);
        // The configured address takes precedence, also when it reappears.
        if let Ok(asked) = self.asked.parse() {
            if host.interface_of(asked).is_some() {
                return at(asked);
            }
        } else if !self.asked.is_empty()
            && host.interface_of(self.address) != Some(&self.asked)
            && let Some(address) = host.on(&self.asked, self.address)
        {
            return at(address);
        }
        if host.interface_of(self.address).is_some() {
            return at(self.address);
        }
        let same = match &self.on {
            AddressOrigin::Interface(name) => host.on(name, self.address),
            AddressOrigin::Outside => return self.clone(),
            // A public address on a host that has none is translated, a private one has gone.
            AddressOrigin::Unknown if !is_private(self.address) => {
                return AdvertisedAddress { on: AddressOrigin::Outside, ..self.clone() };
            }
            AddressOrigin::Unknown => None,
        };
        same.or_else(|| host.way_out()).map_or_else(|| self.clone(), at)
    }

    /// The host's own address behind this one: where tunnels begin.
    #[must_use]
    pub fn own(&self, host: &HostAddresses) -> IpAddr {
        match self.on {
            AddressOrigin::Outside => host.way_out().unwrap_or(self.address),
            AddressOrigin::Unknown | AddressOrigin::Interface(_) => self.address,
        }
    }

    /// A warning for the operator if the address in use is not the configured one.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let asked: IpAddr = self.asked.parse().ok()?;
        let AddressOrigin::Interface(name) = &self.on else { return None };
        (asked != self.address).then(|| {
            format!(
                "the advertised address {asked} is not on this host any more; other hosts reach it at {} ({name}). `advertise-addr` in the agent's settings chooses another",
                self.address
            )
        })
    }
}

/// Whether an address is of a private network (RFC 1918, RFC 6598, RFC 4193, or of a link only).
fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(ip) => {
            let [a, b, ..] = ip.octets();
            ip.is_private() || ip.is_link_local() || (a == 100 && b & 0xc0 == 64)
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().expect("an address")
    }

    fn host(addresses: &[(&str, &str)], route: &str) -> HostAddresses {
        let addresses = addresses.iter().map(|(name, text)| ((*name).to_owned(), ip(text)));
        HostAddresses { addresses: addresses.collect(), route: route.parse().ok() }
    }

    fn place(address: &str, asked: &str, interface: &str) -> AdvertisedAddress {
        AdvertisedAddress {
            address: ip(address),
            asked: asked.into(),
            on: AddressOrigin::Interface(interface.into()),
        }
    }

    #[test]
    fn an_address_stays_while_it_is_there_and_is_followed_when_it_has_gone() {
        let both = [("docker0", "172.17.0.1"), ("eth0", "10.0.0.9"), ("eth1", "10.1.0.9")];
        for (what, old, host, expected) in [
            ("it is there", place("10.1.0.9", "", "eth1"), host(&both, "10.0.0.9"), "10.1.0.9"),
            ("same interface", place("10.1.0.5", "", "eth1"), host(&both, "10.0.0.9"), "10.1.0.9"),
            ("typed and gone", place("10.1.0.5", "10.1.0.5", "eth1"), host(&both, ""), "10.1.0.9"),
            ("typed and back", place("10.0.0.9", "10.1.0.9", "eth0"), host(&both, ""), "10.1.0.9"),
            ("interface asked", place("10.0.0.9", "eth1", "eth0"), host(&both, ""), "10.1.0.9"),
            (
                "interface gone",
                place("10.2.0.5", "eth2", "eth2"),
                host(&both, "10.1.0.9"),
                "10.1.0.9",
            ),
            ("no route", place("10.2.0.5", "", "eth2"), host(&both, ""), "10.0.0.9"),
            ("by a bridge", place("10.2.0.5", "", "eth2"), host(&both, "172.17.0.1"), "10.0.0.9"),
            ("no address", place("10.2.0.5", "", "eth2"), host(&[], ""), "10.2.0.5"),
        ] {
            let now = old.now(&host);
            assert_eq!(now.address, ip(expected), "{what}");
            assert_eq!(now.asked, old.asked, "{what}");
            assert_eq!(now.now(&host), now, "{what}: it stays");
        }
    }

    #[test]
    fn an_address_that_a_router_translates_stays_and_tunnels_begin_at_the_host_s_own() {
        let host = host(&[("eth0", "10.0.0.9")], "10.0.0.9");
        let outside = AdvertisedAddress::new(ip("203.0.113.9"), "203.0.113.9", &host);
        assert_eq!(outside.on, AddressOrigin::Outside);
        assert_eq!(outside.now(&host), outside);
        assert_eq!((outside.own(&host), outside.warning()), (ip("10.0.0.9"), None));
    }

    #[test]
    fn legacy_private_address_follows_host_change() {
        let host = host(&[("eth0", "10.0.0.9")], "10.0.0.9");
        let old = |text| AdvertisedAddress {
            address: ip(text),
            asked: String::new(),
            on: AddressOrigin::Unknown,
        };
        assert_eq!(old("10.0.0.5").now(&host), place("10.0.0.9", "", "eth0"));
        assert_eq!(old("10.0.0.9").now(&host), place("10.0.0.9", "", "eth0"));
        assert_eq!(old("203.0.113.9").now(&host).on, AddressOrigin::Outside);
    }

    #[test]
    fn only_an_address_that_was_typed_and_replaced_is_warned_of() {
        let warning = place("10.0.0.9", "10.0.0.5", "eth0").warning().expect("one");
        assert!(warning.contains("10.0.0.5") && warning.contains("10.0.0.9 (eth0)"), "{warning}");
        assert_eq!(place("10.0.0.9", "eth0", "eth0").warning(), None);
        assert_eq!(place("10.0.0.9", "10.0.0.9", "eth0").warning(), None);
    }
}
