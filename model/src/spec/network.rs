//! Networks, secrets and configs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{Driver, Extra, Labels, is_zero, nullable};

/// The body of Docker's `POST /networks/create`, and what the cluster keeps of it.
#[apply(bool => #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkSpec {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub driver: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub scope: String,
    #[serde(rename = "EnableIPv4", skip_serializing_if = "Option::is_none")]
    pub enable_ipv4: Option<bool>,
    #[serde(rename = "EnableIPv6", skip_serializing_if = "Option::is_none")]
    pub enable_ipv6: Option<bool>,
    #[serde(rename = "IPAM", skip_serializing_if = "Option::is_none")]
    pub ipam: Option<Ipam>,
    pub internal: bool,
    pub attachable: bool,
    pub ingress: bool,
    pub config_only: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_from: Option<serde_json::Value>,
    /// `encrypted`, `com.docker.network.driver.mtu` and the like.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Labels::is_empty")]
    pub options: Labels,
    /// Ours: the MTU of containers, when the options name that of the underlay. Networks without it that
    /// name one were made when the option meant the containers'.
    #[serde(rename = "ContainerMTU", skip_serializing_if = "Option::is_none")]
    pub container_mtu: Option<u32>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Labels::is_empty")]
    pub labels: Labels,
    #[serde(flatten)]
    pub extra: Extra,
}

/// The MTU of the network between the hosts, as Docker's overlay driver reads it.
pub const MTU_OPTION: &str = "com.docker.network.driver.mtu";
/// What the overlay adds to a packet, bytes: outer IPv4, UDP, VXLAN, inner Ethernet. Docker takes off as
/// much over IPv6.
const OVERLAY_HEADERS: u32 = 50;

impl NetworkSpec {
    /// Whether it has the option `encrypted`.
    #[must_use]
    pub fn requests_encryption(&self) -> bool {
        self.options.get("encrypted").is_some_and(|value| value != "false")
    }

    /// The spec of a network that is to be made: what its MTU option leaves to containers is written down.
    #[must_use]
    pub fn for_creation(mut self) -> NetworkSpec {
        let underlay = self.options.get(MTU_OPTION).and_then(|text| text.parse::<u32>().ok());
        self.container_mtu = underlay.map(|mtu| mtu.saturating_sub(OVERLAY_HEADERS));
        self
    }
}

/// Address management of a network.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Ipam {
    #[serde(deserialize_with = "nullable")]
    pub driver: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Labels::is_empty")]
    pub options: Labels,
    #[serde(deserialize_with = "nullable")]
    pub config: Vec<IpamConfig>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// One subnet, in CIDR form.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IpamConfig {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub subnet: String,
    #[serde(
        rename = "IPRange",
        deserialize_with = "nullable",
        skip_serializing_if = "String::is_empty"
    )]
    pub ip_range: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub gateway: String,
    /// Name to address: never given to a task.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Labels::is_empty")]
    pub auxiliary_addresses: Labels,
    #[serde(flatten)]
    pub extra: Extra,
}

/// A secret. `data` is base64, as JSON has bytes; it never leaves the managers but to a node that
/// runs a user of it.
#[derive(Clone, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SecretSpec {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub data: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub driver: Option<Driver>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub templating: Option<Driver>,
    #[serde(flatten)]
    pub extra: Extra,
}

impl std::fmt::Debug for SecretSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SecretSpec").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A config: like a secret, but readable.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ConfigSpec {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    /// Base64.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub data: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub templating: Option<Driver>,
    #[serde(flatten)]
    pub extra: Extra,
}
