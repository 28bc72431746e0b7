//! Notification channels: `/swarm/notifications`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::object::ChannelKind;

/// A channel without its URL, which is a secret.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChannelStatus {
    pub name: String,
    #[serde(rename = "Type")]
    pub kind: ChannelKind,
    /// The host of its URL.
    pub host: String,
    pub critical_only: bool,
    /// Notifications that wait for delivery.
    pub pending: u64,
    /// Why deliveries keep failing; empty if they do not.
    pub error: String,
}
