//! Where notifications go, what has been announced, and what waits for delivery.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ServiceId, Timestamp};

/// Replicated, so that a new leader neither repeats nor loses a notification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notifications {
    pub channels: BTreeMap<String, Channel>,
    /// What has been announced and has not ended, by [`Notice::key`].
    pub open: BTreeMap<String, Notice>,
    /// The number of the last notice.
    pub sequence: u64,
}

/// One receiver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channel {
    pub spec: ChannelSpec,
    pub created_at: Timestamp,
    /// By their numbers.
    pub pending: BTreeMap<u64, Notice>,
    /// Notices that found no room since the last delivery.
    pub dropped: u64,
    /// Why deliveries keep failing.
    pub error: Option<String>,
}

/// A receiver of notifications.
#[derive(Clone, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ChannelSpec {
    pub name: String,
    #[serde(rename = "Type")]
    pub kind: ChannelKind,
    /// A secret: only backups return it.
    #[serde(rename = "URL")]
    pub url: String,
    /// Leaves out warnings.
    pub critical_only: bool,
}

impl ChannelSpec {
    /// The host of the URL; `None` unless that is an HTTP URL.
    #[must_use]
    pub fn host(&self) -> Option<String> {
        let url: http::Uri = self.url.parse().ok()?;
        let is_http = matches!(url.scheme_str(), Some("http" | "https"));
        // The parser ignores an invalid port.
        let has_valid_port =
            url.port().is_some() || url.authority()?.as_str().ends_with(url.host()?);
        url.host().filter(|host| is_http && has_valid_port && !host.is_empty()).map(str::to_owned)
    }

    /// A decoded parameter of the URL's query.
    #[must_use]
    pub fn parameter(&self, name: &str) -> Option<String> {
        let mut pairs = self.url.split_once('?')?.1.split('&');
        let value = pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
        Some(percent_encoding::percent_decode_str(value).decode_utf8_lossy().into_owned())
    }

    /// Whether the notice is for this channel.
    #[must_use]
    pub fn takes(&self, notice: &Notice) -> bool {
        self.kind != ChannelKind::Heartbeat && (notice.critical || !self.critical_only)
    }
}

impl fmt::Debug for ChannelSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChannelSpec").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The format that a receiver expects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ChannelKind {
    #[default]
    Webhook,
    Slack,
    Discord,
    Telegram,
    Ntfy,
    Alertmanager,
    /// A `GET` each minute, whose absence the receiver reports.
    Heartbeat,
}

/// News about one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// The same for the beginning and the end of a problem.
    pub key: String,
    pub status: NoticeStatus,
    pub critical: bool,
    /// `cluster`, `node`, `service` or `stack`.
    pub kind: String,
    pub name: String,
    pub summary: String,
    pub remedy: String,
    pub at: Timestamp,
    /// The services that it tells of. From level 4 on.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub services: BTreeSet<ServiceId>,
    /// The key of the notice that has told of the same cause, so that only this one's end is sent.
    /// From level 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub told_by: Option<String>,
    /// The key with which its cause was announced before it became worse. Both have one end.
    /// From level 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub escalates: Option<String>,
    /// A failure keeps it until its problems have ended. From level 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<NoticeCause>,
    /// The services whose outage it reports. From level 4 on.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub outages: BTreeSet<ServiceId>,
    /// The services whose failed requests it reports. A failure has them only if they are its
    /// whole reason. From level 4 on.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub requests: BTreeSet<ServiceId>,
}

impl Notice {
    /// The key that a notice has in common with its escalations.
    #[must_use]
    pub fn first_key(&self) -> &String {
        self.escalates.as_ref().unwrap_or(&self.key)
    }

    /// Whether it takes the place of the open notice with its key: that was left to another cause.
    #[must_use]
    pub fn replaces(&self, open: &Notice) -> bool {
        self.status == NoticeStatus::Firing && open.told_by.is_some() && open.cause != self.cause
    }
}

/// What a failure and its problems have in common.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NoticeCause {
    Deploy { stack: String, revision: u64 },
    Update { service: ServiceId, began: Timestamp },
    Runs { service: ServiceId, last_success: Timestamp },
}

/// What has happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NoticeStatus {
    /// A problem has begun.
    #[default]
    Firing,
    Resolved,
    /// Something has failed once. An end follows only if it has left a problem.
    Failed,
    Test,
}
