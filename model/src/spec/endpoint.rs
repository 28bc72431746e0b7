//! How a service is reached: networks, mode of discovery, published ports.

use std::fmt;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::{Extra, Labels, is_zero, nullable};
use crate::NetworkId;

/// A network that every task of the service joins.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkAttachmentConfig {
    /// Name or id as clients send it; the id once stored.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub target: String,
    /// Further names of the service on this network.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Labels::is_empty")]
    pub driver_opts: Labels,
    #[serde(flatten)]
    pub extra: Extra,
}

impl NetworkAttachmentConfig {
    /// The network of a stored spec; clients may have sent a name.
    #[must_use]
    pub fn network(&self) -> Option<NetworkId> {
        self.target.parse().ok()
    }
}

/// Docker's `EndpointSpec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EndpointSpec {
    /// `vip` or `dnsrr`; empty means `vip`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub mode: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PortConfig>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// One published port.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PortConfig {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub protocol: Protocol,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub target_port: u16,
    /// 0 or absent: one is chosen from 30000 up.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub published_port: u16,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub publish_mode: PublishMode,
    /// Ours: the only addresses of a host that it is open on, separated by commas. Absent: all.
    #[serde(
        rename = "HostIP",
        deserialize_with = "text",
        skip_serializing_if = "String::is_empty"
    )]
    pub host_ip: String,
    #[serde(flatten)]
    pub extra: Extra,
}

/// Specs may have been stored when anything was taken here.
fn text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let value = serde_json::Value::deserialize(deserializer)?;
    Ok(value.as_str().unwrap_or_default().to_owned())
}

/// The key with the number of a port in [`PortConfig::ordered`].
const BOUND_PORT: &str = "BoundPort";

impl PortConfig {
    /// The addresses that it is open on; empty for all. `0.0.0.0` and `::` stand for every address
    /// of their version of IP.
    #[must_use]
    pub fn addresses(&self) -> Vec<IpAddr> {
        let parsed: Result<Vec<IpAddr>, _> = self.host_ip.split(',').map(str::parse).collect();
        let all = parsed.unwrap_or_default();
        let is_covered = |one: &IpAddr| {
            !one.is_unspecified()
                && all.iter().any(|it| it.is_unspecified() && it.is_ipv4() == one.is_ipv4())
        };
        all.iter().copied().filter(|it| !is_covered(it)).collect()
    }

    /// Those of its addresses that only some hosts have.
    #[must_use]
    pub fn host_addresses(&self) -> Vec<IpAddr> {
        let mut addresses = self.addresses();
        addresses.retain(|it| !it.is_loopback() && !it.is_unspecified());
        addresses
    }

    /// Whether only programs of a host itself can reach it.
    #[must_use]
    pub fn is_on_loopback(&self) -> bool {
        let addresses = self.addresses();
        !addresses.is_empty() && addresses.iter().all(IpAddr::is_loopback)
    }

    /// Whether it is open on every IPv4 address.
    #[must_use]
    pub fn is_on_all_ipv4(&self) -> bool {
        let addresses = self.addresses();
        addresses.is_empty() || addresses.iter().any(|it| it.is_ipv4() && it.is_unspecified())
    }

    /// Whether it names an address that releases before 0.3.0 left out when they read a stack file.
    #[must_use]
    pub fn is_bound_beyond_loopback(&self) -> bool {
        !self.host_ip.is_empty() && !self.is_on_loopback()
    }

    /// An ingress port as agents get it. Those before 0.3.0 would open a port with a host's address
    /// on every address, so its number is where they do not look. They still relay to its tasks.
    #[must_use]
    pub fn ordered(&self) -> PortConfig {
        let mut port = self.clone();
        if !self.host_addresses().is_empty() {
            port.extra.insert(BOUND_PORT.to_owned(), self.published_port.into());
            port.published_port = 0;
        }
        port
    }

    /// The published number of an [ordered](Self::ordered) port.
    #[must_use]
    pub fn ordered_number(&self) -> Option<u16> {
        match self.published_port {
            0 => u16::try_from(self.extra.get(BOUND_PORT)?.as_u64()?).ok(),
            number => Some(number),
        }
    }

    /// True when both publish the same port of the container as the same port of the host.
    #[must_use]
    pub fn is_same_port(&self, other: &PortConfig) -> bool {
        let key = |port: &PortConfig| {
            let protocol = port.protocol.effective();
            (port.target_port, port.published_port, protocol, port.publish_mode.is_host())
        };
        key(self) == key(other)
    }
}

/// `*:8080->80/tcp`, as Docker shows ports.
impl fmt::Display for PortConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = if self.host_ip.is_empty() { "*" } else { &self.host_ip };
        let (published, target) = (self.published_port, self.target_port);
        write!(f, "{address}:{published}->{target}/{}", self.protocol.name())
    }
}

/// A transport protocol. `Unset` is what a client sends by leaving it out; it means TCP.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    #[default]
    #[serde(rename = "")]
    Unset,
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    /// With the default filled in.
    #[must_use]
    pub fn effective(self) -> Protocol {
        if self == Protocol::Unset { Protocol::Tcp } else { self }
    }

    /// `tcp`, `udp` or `sctp`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Protocol::Unset | Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
            Protocol::Sctp => "sctp",
        }
    }
}

/// Where a published port is open. `Unset` means ingress.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum PublishMode {
    #[default]
    #[serde(rename = "")]
    Unset,
    /// On every node; traffic reaches any task.
    Ingress,
    /// On the task's node only; traffic reaches this task.
    Host,
}

impl PublishMode {
    /// True for host mode.
    #[must_use]
    pub fn is_host(self) -> bool {
        self == PublishMode::Host
    }
}

impl EndpointSpec {
    /// True when the service has no virtual address and names resolve to its tasks.
    #[must_use]
    pub fn is_dnsrr(&self) -> bool {
        self.mode == "dnsrr"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(json: &str) -> PortConfig {
        serde_json::from_str(json).expect("a port")
    }

    fn on(address: &str) -> PortConfig {
        port(&format!(r#"{{"PublishedPort":80,"HostIP":"{address}"}}"#))
    }

    #[test]
    fn a_port_is_on_loopback_only_if_all_its_addresses_are() {
        let is_local = |address: &str| on(address).is_on_loopback();
        assert_eq!(["127.0.0.1", "::1", "127.0.0.1,::1"].map(is_local), [true; 3]);
        let others = ["", "0.0.0.0", "10.0.0.5", "127.0.0.1,10.0.0.5", "x"];
        assert_eq!(others.map(is_local), [false; 5]);
    }

    #[test]
    fn a_wildcard_covers_the_addresses_of_its_version_of_ip() {
        assert_eq!(on("10.0.0.5,0.0.0.0,::1").addresses(), on("0.0.0.0,::1").addresses());
    }

    #[test]
    fn old_agents_see_no_number_of_a_port_with_the_address_of_a_host() {
        for (address, seen) in [("", 80), ("127.0.0.1", 80), ("0.0.0.0", 80), ("::1,fd00::5", 0)] {
            let ordered = on(address).ordered();
            assert_eq!((ordered.published_port, ordered.ordered_number()), (seen, Some(80)));
        }
    }

    #[test]
    fn an_address_is_left_out_when_there_is_none_and_whatever_was_stored_is_read() {
        for stored in [
            r#"{"TargetPort":80}"#,
            r#"{"TargetPort":80,"HostIP":null}"#,
            r#"{"TargetPort":80,"HostIP":5}"#,
        ] {
            let again = serde_json::to_string(&port(stored)).expect("text");
            assert_eq!(again, r#"{"TargetPort":80}"#);
        }
        let local = r#"{"TargetPort":80,"HostIP":"127.0.0.1"}"#;
        assert_eq!(serde_json::to_string(&port(local)).expect("text"), local);
        assert_eq!(port(local).to_string(), "127.0.0.1:0->80/tcp");
    }
}
