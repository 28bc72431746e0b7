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
    /// Ours: the only address of the host that it is open on; several are parted by commas. Absent: all. An
    /// ingress port knows addresses of loopback only.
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

impl PortConfig {
    /// The addresses of loopback that it is open on instead of every address. None for any other address: no
    /// node may have it.
    #[must_use]
    pub fn loopbacks(&self) -> Vec<IpAddr> {
        let parsed: Result<Vec<IpAddr>, _> = self.host_ip.split(',').map(str::parse).collect();
        parsed.ok().filter(|all| all.iter().all(IpAddr::is_loopback)).unwrap_or_default()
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

    #[test]
    fn a_port_is_on_loopback_only_if_all_its_addresses_are() {
        let loopbacks =
            |address: &str| port(&format!(r#"{{"HostIP":"{address}"}}"#)).loopbacks().len();
        assert_eq!(["127.0.0.1", "::1", "127.0.0.1,::1"].map(loopbacks), [1, 1, 2]);
        assert_eq!(["", "0.0.0.0", "10.0.0.5", "127.0.0.1,10.0.0.5", "x"].map(loopbacks), [0; 5]);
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
