//! A delivery as the request that its receiver documents. Names and errors are users' text: they
//! format nothing, and mention nobody.

use std::collections::BTreeMap;

use model::Timestamp;
use model::api::Moment;
use model::object::{ChannelKind, Notice, NoticeStatus};
use serde_json::{Value, json};

use super::Delivery;

/// Limits in bytes, which are never fewer than the characters that most receivers count. Slack
/// recommends 4,000; Telegram and ntfy take 4,096.
const TEXT_LIMIT: usize = 4_000;
const DISCORD_LIMIT: usize = 2_000;
/// Room for the last line, which counts what was left out.
const RESERVE: usize = 80;
/// Discord's flag for a message without previews of links.
const SUPPRESS_EMBEDS: u8 = 1 << 2;
const ALERTS_PATH: &str = "/api/v2/alerts";

/// A `POST`, or without a body a `GET`.
pub struct WebRequest {
    pub url: String,
    pub headers: Vec<(&'static str, &'static str)>,
    pub body: Option<String>,
}

impl Delivery {
    /// `now` is by the host's clock.
    #[must_use]
    pub fn request(&self, now: Timestamp) -> WebRequest {
        let (mut url, plain) = (self.channel.url.clone(), || self.text(TEXT_LIMIT, String::from));
        let body = match self.channel.kind {
            ChannelKind::Heartbeat => return WebRequest { url, headers: Vec::new(), body: None },
            ChannelKind::Ntfy => {
                let is_urgent = self
                    .notices
                    .iter()
                    .any(|it| it.critical && it.status != NoticeStatus::Resolved);
                let headers = vec![
                    ("content-type", "text/plain; charset=utf-8"),
                    ("x-priority", if is_urgent { "high" } else { "default" }),
                ];
                return WebRequest { url, headers, body: Some(plain()) };
            }
            ChannelKind::Webhook => json!({
                "cluster": self.cluster, "text": plain(), "dropped": self.dropped,
                "notifications": Value::from_iter(self.notices.iter().map(notification)),
            }),
            ChannelKind::Slack => json!({
                "text": self.text(TEXT_LIMIT, for_slack), "mrkdwn": false, "unfurl_links": false, "unfurl_media": false,
            }),
            ChannelKind::Discord => json!({
                "content": self.text(DISCORD_LIMIT, for_discord), "allowed_mentions": {"parse": []}, "flags": SUPPRESS_EMBEDS,
            }),
            ChannelKind::Telegram => json!({
                "chat_id": self.channel.parameter("chat_id"), "text": plain(), "link_preview_options": {"is_disabled": true},
            }),
            ChannelKind::Alertmanager => {
                if !url.contains(ALERTS_PATH) {
                    url = [url.trim_end_matches('/'), ALERTS_PATH].concat();
                }
                let latest = BTreeMap::from_iter(self.notices.iter().map(|it| (&it.key, it)));
                latest.values().map(|notice| self.alert(notice, now)).collect()
            }
        };
        WebRequest {
            url,
            headers: vec![("content-type", "application/json")],
            body: Some(body.to_string()),
        }
    }

    /// As many notices as fit; the first may be cut.
    fn text(&self, limit: usize, escape: fn(char) -> String) -> String {
        let mut text: String =
            format!("Cluster {:.64}", self.cluster).chars().map(escape).collect();
        let mut shown = 0;
        for notice in &self.notices {
            let word = match notice.status {
                NoticeStatus::Firing if notice.critical => "CRITICAL",
                NoticeStatus::Firing => "WARNING",
                NoticeStatus::Resolved => "RESOLVED",
                NoticeStatus::Failed => "FAILED",
                NoticeStatus::Test => "TEST",
            };
            let line = format!("{word}: {} {}", notice.summary, notice.remedy)
                .replace(char::is_control, " ");
            let parts = Vec::from_iter("\n\n".chars().chain(line.trim_end().chars()).map(escape));
            if shown > 0 && text.len() + parts.concat().len() > limit - RESERVE {
                break;
            }
            for part in parts {
                if text.len() < limit - RESERVE {
                    text += &part;
                }
            }
            shown += 1;
        }
        match (self.notices.len() - shown) as u64 + self.dropped {
            0 => text,
            more => format!("{text}\n\nAnd {more} more. See swarmctl status."),
        }
    }

    /// Without an end, Alertmanager ends it after its `resolve_timeout`.
    fn alert(&self, notice: &Notice, now: Timestamp) -> Value {
        let name = match notice.status {
            NoticeStatus::Firing | NoticeStatus::Resolved => "SwarmctlProblem",
            NoticeStatus::Failed => "SwarmctlFailure",
            NoticeStatus::Test => "SwarmctlTest",
        };
        let mut alert = json!({
            "labels": {
                "alertname": name, "cluster": self.cluster, "kind": notice.kind, "name": notice.name,
                "severity": severity(notice), "key": notice.key,
            },
            "annotations": {"summary": notice.summary, "description": notice.remedy},
        });
        if notice.status == NoticeStatus::Resolved {
            alert["endsAt"] = json!(Moment(now));
        }
        alert
    }
}

fn notification(notice: &Notice) -> Value {
    let Notice { status, kind, name, summary, remedy, at, .. } = notice;
    let key = notice.told_by.as_ref().unwrap_or(notice.first_key());
    json!({
        "key": key, "status": status, "severity": severity(notice), "kind": kind, "name": name,
        "summary": summary, "remedy": remedy, "time": Moment(*at),
    })
}

fn severity(notice: &Notice) -> &'static str {
    if notice.critical { "critical" } else { "warning" }
}

fn for_slack(character: char) -> String {
    match character {
        '&' => "&amp;".into(),
        '<' => "&lt;".into(),
        '>' => "&gt;".into(),
        other => other.into(),
    }
}

fn for_discord(character: char) -> String {
    if r"\*_~`|<>[]#".contains(character) { format!(r"\{character}") } else { character.into() }
}
