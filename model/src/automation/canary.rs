//! How a new version of a service is tried before it replaces the old one.

use super::labels::{Errors, LabelGroup, valid};
use super::schedule::Schedule;
use crate::Millis;
use crate::spec::{ModeKind, ServiceSpec};

/// The labels of canary and blue/green updates.
pub const CANARY: LabelGroup = LabelGroup("swarmctl.canary.");

const KEYS: &[&str] = &[
    "steps",
    "blue_green",
    "interval",
    "header",
    "error_margin",
    "latency_margin",
    "min_requests",
    "manual",
];

/// The settings of a service's trials.
#[derive(Clone, Debug, PartialEq)]
pub struct Canary {
    /// Rising shares of the requests, in percent; at least one. Below 100, so that there is an old
    /// version to compare with.
    pub steps: Vec<u8>,
    /// Every slot gets a new task, so that promotion switches all at once.
    pub blue_green: bool,
    /// The least duration of a step.
    pub interval: Millis,
    /// The name in lower case, and the value.
    pub header: Option<(String, String)>,
    /// What may be added to the old version's error rate; 0.01 is one percentage point.
    pub error_margin: f64,
    /// By which fraction the p95 latency may exceed the old version's.
    pub latency_margin: f64,
    /// Requests that the new version must get in each step.
    pub min_requests: u64,
    /// The last step ends only by `rollout promote`.
    pub manual: bool,
}

impl Canary {
    /// The service's settings, if it has valid ones.
    #[must_use]
    pub fn of(spec: &ServiceSpec) -> Option<Canary> {
        valid(|errors| Canary::parse(spec, true, errors))
    }

    /// How many new tasks a trial has: enough for its last step, so that no step overloads them.
    #[must_use]
    pub fn tasks(&self, replicas: u64) -> u64 {
        let percent = if self.blue_green { 100 } else { self.steps.last().copied().unwrap_or(0) };
        replicas.saturating_mul(u64::from(percent)).div_ceil(100).max(1).min(replicas)
    }

    pub(super) fn parse(spec: &ServiceSpec, is_routed: bool, errors: &mut Errors) -> Option<Self> {
        let first = CANARY.keys(&spec.labels).next()?;
        let mut labels = CANARY.reader(&spec.labels, errors).only(KEYS);
        let mut refuse = |message| labels.refuse(first, message);
        if !matches!(spec.mode.kind(), ModeKind::Replicated { .. }) || Schedule::is_set(spec) {
            refuse("a canary needs the mode replicated, and no schedule");
        }
        if !is_routed {
            refuse(
                "a canary needs an HTTP route (x-routes), or `x-upstream: {port: PORT}` if only other services call it",
            );
        }
        if spec.endpoint_spec.iter().flat_map(|e| &e.ports).any(|port| port.publish_mode.is_host())
        {
            refuse("a canary cannot have ports in host mode, which would bypass its share");
        }
        const MARGIN: &str = "a percentage such as 2%";
        let blue_green = labels.is_on("blue_green");
        let steps = labels.value("steps", "rising percentages below 100, such as 5%,25%", steps);
        Some(Canary {
            steps: steps.unwrap_or_else(|| if blue_green { vec![0] } else { vec![5, 25] }),
            blue_green,
            interval: labels.duration("interval").unwrap_or(Millis::from_secs(60)),
            header: labels.value("header", "NAME=VALUE, such as X-Canary=1", header),
            error_margin: labels.value("error_margin", MARGIN, fraction).unwrap_or(0.01),
            latency_margin: labels.value("latency_margin", MARGIN, fraction).unwrap_or(0.5),
            min_requests: labels.number("min_requests").unwrap_or(50),
            manual: labels.is_on("manual"),
        })
    }
}

fn steps(text: &str) -> Option<Vec<u8>> {
    let step =
        |text: &str| text.trim().trim_end_matches('%').parse().ok().filter(|step| *step < 100);
    let steps: Vec<u8> = text.split(',').map(step).collect::<Option<_>>()?;
    steps.is_sorted_by(|a, b| a < b).then_some(steps)
}

pub(super) fn fraction(text: &str) -> Option<f64> {
    let percent: f64 = text.trim_end_matches('%').parse().ok()?;
    (percent.is_finite() && percent >= 0.0).then_some(percent / 100.0)
}

fn header(text: &str) -> Option<(String, String)> {
    let (name, value) = text.split_once(['=', ':'])?;
    let (name, value) = (name.trim().to_ascii_lowercase(), value.trim());
    let is_name =
        !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
    let is_value = !value.is_empty() && value.bytes().all(|b| b.is_ascii_graphic() || b == b' ');
    (is_name && is_value).then(|| (name, value.to_owned()))
}
