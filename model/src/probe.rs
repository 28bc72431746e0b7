//! The probes of a container, read from its labels: `swarmctl.probe.readiness.http=8080/ready`.
//!
//! They are labels because every client can set them and nodes of every version pass them on. As
//! part of the task's template they are rolled out and back like an image.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::spec::Labels;
use crate::{Millis, duration};

/// Followed by the probe's kind, a dot and the setting.
pub const LABEL_PREFIX: &str = "swarmctl.probe.";

const PROTOCOLS: [&str; 3] = ["http", "tcp", "grpc"];
const MIN_DURATION: Millis = Millis(100);
const MAX_DURATION: Millis = Millis::from_secs(24 * 3_600);
const MAX_COUNT: u32 = 1_000;
const MAX_TEXT: usize = 255;

/// The probes of one container.
pub type Probes = BTreeMap<ProbeKind, Probe>;

/// What a probe decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProbeKind {
    /// When the other probes begin.
    Startup,
    /// Whether the task gets traffic.
    Readiness,
    /// Whether the task is replaced.
    Liveness,
}

impl ProbeKind {
    const ALL: [ProbeKind; 3] = [ProbeKind::Startup, ProbeKind::Readiness, ProbeKind::Liveness];

    /// The name in labels, Compose files and messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            ProbeKind::Startup => "startup",
            ProbeKind::Readiness => "readiness",
            ProbeKind::Liveness => "liveness",
        }
    }

    /// Its settings besides the protocol.
    const fn settings(self) -> &'static [&'static str] {
        match self {
            ProbeKind::Startup => &["host", "timeout", "start_period"],
            ProbeKind::Readiness => &["host", "timeout", "interval", "retries", "successes"],
            ProbeKind::Liveness => &["host", "timeout", "interval", "retries"],
        }
    }
}

impl fmt::Display for ProbeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What a probe asks once it is connected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeRequest {
    /// Nothing: the connection is the answer.
    Tcp,
    /// `GET` of a path with an optional query.
    Http { path: String },
    /// `grpc.health.v1.Health/Check`; an empty service means the whole server.
    Grpc { service: String },
}

/// One probe, with defaults filled in. It has no address, because it only ever goes to its task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    pub port: u16,
    pub request: ProbeRequest,
    /// The `Host` header, or gRPC's authority.
    pub host: String,
    pub interval: Millis,
    pub timeout: Millis,
    /// Failures in a row that change the verdict.
    pub retries: u32,
    /// Successes in a row after which an unready task is ready again.
    pub successes: u32,
    /// How long a startup probe may fail.
    pub start_period: Millis,
}

/// The target as it is written in the settings: `http 8080/ready`.
impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let port = self.port;
        match &self.request {
            ProbeRequest::Tcp => write!(f, "tcp {port}"),
            ProbeRequest::Http { path } => write!(f, "http {port}{path}"),
            ProbeRequest::Grpc { service } if service.is_empty() => write!(f, "grpc {port}"),
            ProbeRequest::Grpc { service } => write!(f, "grpc {port}/{service}"),
        }
    }
}

/// A label that is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("container label {LABEL_PREFIX}{key}: {message}; {help}")]
pub struct ProbeError {
    /// The label without its prefix: `readiness.http`.
    pub key: String,
    pub message: String,
    pub help: String,
}

/// The probe labels among `labels`, without their prefix.
pub fn settings(labels: &Labels) -> impl Iterator<Item = (&str, &str)> {
    labels.iter().filter_map(|(key, value)| Some((key.strip_prefix(LABEL_PREFIX)?, value.as_str())))
}

/// Reads the probes from a container's labels.
///
/// # Errors
/// The first label that is not valid.
pub fn parse(labels: &Labels) -> Result<Probes, ProbeError> {
    let mut given: BTreeMap<ProbeKind, Vec<Setting<'_>>> = BTreeMap::new();
    for (key, value) in settings(labels) {
        let (kind, name) = key.split_once('.').unwrap_or((key, ""));
        let setting = Setting { key, name, value };
        let Some(kind) = ProbeKind::ALL.into_iter().find(|known| known.name() == kind) else {
            let help = "use startup, readiness or liveness";
            return Err(setting.error(format!("unknown probe `{kind}`"), help));
        };
        if name.is_empty() {
            let help = format!("write for example {LABEL_PREFIX}{kind}.http=8080/health");
            return Err(setting.error("the label names no setting", help));
        }
        if !PROTOCOLS.contains(&name) && !kind.settings().contains(&name) {
            let help = format!("use http, tcp, grpc, {}", kind.settings().join(", "));
            return Err(setting.error(format!("a {kind} probe has no setting `{name}`"), help));
        }
        given.entry(kind).or_default().push(setting);
    }
    given.into_iter().map(|(kind, settings)| Ok((kind, probe(kind, &settings)?))).collect()
}

/// `settings` is not empty.
fn probe(kind: ProbeKind, settings: &[Setting<'_>]) -> Result<Probe, ProbeError> {
    let mut targets = settings.iter().filter(|setting| PROTOCOLS.contains(&setting.name));
    let Some(target) = targets.next() else {
        let help = "add `http`, `tcp` or `grpc` with a port";
        return Err(settings[0].error(format!("the {kind} probe has nothing to check"), help));
    };
    if let Some(second) = targets.next() {
        let message = format!("the {kind} probe has both `{}` and `{}`", target.name, second.name);
        return Err(second.error(message, "remove one of them"));
    }
    let (port, request) = target.target()?;
    let get = |name: &str| settings.iter().find(|setting| setting.name == name);
    let time = |name, secs| get(name).map_or(Ok(Millis::from_secs(secs)), Setting::duration);
    let count = |name, default| get(name).map_or(Ok(default), Setting::count);
    Ok(Probe {
        port,
        request,
        host: get("host").map_or_else(|| Ok(format!("localhost:{port}")), Setting::host)?,
        interval: time("interval", if kind == ProbeKind::Liveness { 10 } else { 2 })?,
        timeout: time("timeout", 2)?,
        retries: count("retries", 3)?,
        successes: count("successes", 1)?,
        start_period: time("start_period", 300)?,
    })
}

/// One label.
struct Setting<'a> {
    key: &'a str,
    name: &'a str,
    value: &'a str,
}

impl Setting<'_> {
    fn error(&self, message: impl Into<String>, help: impl Into<String>) -> ProbeError {
        ProbeError { key: self.key.to_owned(), message: message.into(), help: help.into() }
    }

    fn invalid(&self, what: &str, help: impl Into<String>) -> ProbeError {
        self.error(format!("`{}` {what}", self.value), help)
    }

    fn target(&self) -> Result<(u16, ProbeRequest), ProbeError> {
        let (port, rest) = self.value.split_once('/').unwrap_or((self.value, ""));
        let (request, form) = match self.name {
            "http" => (ProbeRequest::Http { path: format!("/{rest}") }, "and a path: 8080/health"),
            "grpc" => {
                (ProbeRequest::Grpc { service: rest.to_owned() }, "and any service: 9090/shop.Cart")
            }
            _ => (ProbeRequest::Tcp, "alone: 5432"),
        };
        let help = format!("write the container's port {form}");
        let Ok(port @ 1..) = port.parse::<u16>() else {
            return Err(self.invalid("does not begin with a port from 1 to 65535", help));
        };
        if request == ProbeRequest::Tcp && !rest.is_empty() {
            return Err(self.invalid("is more than a port", help));
        }
        if !is_made_of(rest, "-._~!$&'()*+,;=:@/?%") {
            let help = format!("use at most {MAX_TEXT} characters, encoded: %20 for a space");
            return Err(self.invalid("is not valid in a URL", help));
        }
        Ok((port, request))
    }

    fn host(&self) -> Result<String, ProbeError> {
        let (name, port) = self.value.split_once(':').unwrap_or((self.value, "80"));
        if name.is_empty() || !is_made_of(name, "-._") || port.parse::<u16>().is_err() {
            return Err(self.invalid("is not a host name", "write for example shop.example.com"));
        }
        Ok(self.value.to_owned())
    }

    fn duration(&self) -> Result<Millis, ProbeError> {
        let time = duration::parse(self.value).ok().map(Millis::from_nanos);
        time.filter(|time| (MIN_DURATION..=MAX_DURATION).contains(time)).ok_or_else(|| {
            self.invalid("is not a duration from 100ms to 24h", "write for example 5s")
        })
    }

    fn count(&self) -> Result<u32, ProbeError> {
        self.value.parse().ok().filter(|count| (1..=MAX_COUNT).contains(count)).ok_or_else(|| {
            self.invalid(&format!("is not a number from 1 to {MAX_COUNT}"), "write for example 3")
        })
    }
}

fn is_made_of(text: &str, punctuation: &str) -> bool {
    text.len() <= MAX_TEXT
        && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Probes, ProbeError> {
        let pairs = text.split('|').filter_map(|pair| pair.split_once('='));
        parse(&pairs.map(|(key, value)| (format!("{LABEL_PREFIX}{key}"), value.into())).collect())
    }

    #[test]
    fn one_label_makes_a_probe() {
        let probes = read("startup.tcp=1|readiness.http=80/a?b=c|liveness.grpc=90/a.B");
        let shown: Vec<String> = probes.expect("valid").values().map(Probe::to_string).collect();
        assert_eq!(shown, ["tcp 1", "http 80/a?b=c", "grpc 90/a.B"]);
        assert_eq!(parse(&Labels::from([("other".into(), "1".into())])), Ok(Probes::new()));
    }

    #[test]
    fn a_bad_label_is_named() {
        for (text, expected) in [
            ("ready.http=80", "ready.http: unknown probe"),
            ("readiness=80", "readiness: the label names no setting"),
            ("liveness.successes=2", "liveness.successes: a liveness probe has no setting"),
            ("liveness.retries=2", "has nothing to check"),
            ("liveness.tcp=1|liveness.http=1", "has both `http` and `tcp`"),
            ("liveness.http=http://example.com/", "does not begin with a port"),
            ("liveness.tcp=0", "does not begin with a port"),
            ("liveness.tcp=1/a", "is more than a port"),
            ("liveness.http=1/a\r\nb", "is not valid in a URL"),
            ("liveness.http=1|liveness.host=a/b", "liveness.host: `a/b` is not a host name"),
            ("liveness.tcp=1|liveness.interval=1ms", "is not a duration from"),
            ("liveness.tcp=1|liveness.retries=0", "is not a number from"),
        ] {
            let error = read(text).expect_err(text).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
