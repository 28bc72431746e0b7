//! The bounds, targets and pace of a service that scales with its load.

use super::labels::{Errors, LabelGroup, Reader, valid};
use super::schedule::Schedule;
use crate::Millis;
use crate::spec::{ModeKind, ServiceSpec};

/// The labels of autoscaling.
pub const AUTOSCALE: LabelGroup = LabelGroup("swarmctl.autoscale.");
/// The label that scaling by hand sets.
pub const AUTOSCALE_MIN: &str = "swarmctl.autoscale.min";

const BOUNDS: [&str; 2] = ["min", "max"];
const TARGETS: [&str; 4] = ["cpu", "memory", "requests", "latency"];
const PACE: [&str; 4] = ["up_after", "down_after", "up_step", "down_step"];

/// How a service scales.
#[derive(Clone, Debug, PartialEq)]
pub struct Autoscale {
    /// With 0 an idle service has no tasks, and a request wakes it.
    pub min: u64,
    pub max: u64,
    /// At least one. The one that asks for most replicas counts.
    pub targets: Vec<Target>,
    /// How long the load must stay too high, or too low.
    pub up_after: Millis,
    pub down_after: Millis,
    /// The most replicas that one change adds, or removes.
    pub up_step: Option<u64>,
    pub down_step: Option<u64>,
}

/// What a task should use on average.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Target {
    pub metric: Metric,
    pub percent: u32,
    /// What 100% is, in cores or bytes: the reservation, or else the limit. For traffic it is the
    /// target itself.
    pub base: f64,
}

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    Cpu,
    Memory,
    /// HTTP requests a second.
    Requests,
    /// The 95th percentile of the response time, in milliseconds.
    Latency,
}

impl Autoscale {
    /// The service's settings, if it has valid ones.
    #[must_use]
    pub fn of(spec: &ServiceSpec) -> Option<Autoscale> {
        valid(|errors| Autoscale::parse(spec, true, errors))
    }

    /// Whether it depends on what the HTTP ingress counts.
    #[must_use]
    pub fn needs_traffic(&self) -> bool {
        self.min == 0 || self.targets.iter().any(|target| !target.is_resource())
    }

    pub(super) fn parse(spec: &ServiceSpec, is_routed: bool, errors: &mut Errors) -> Option<Self> {
        let first = AUTOSCALE.keys(&spec.labels).next()?;
        let keys = [&BOUNDS[..], &TARGETS, &PACE].concat();
        let mut labels = AUTOSCALE.reader(&spec.labels, errors).only(&keys);
        let min = labels.number("min").unwrap_or(1);
        let max = labels.count("max");
        let has = |key: &str| AUTOSCALE.keys(&spec.labels).any(|given| given == key);
        let mut refuse = |key, message: &str| labels.refuse(key, message);
        if !matches!(spec.mode.kind(), ModeKind::Replicated { .. }) || Schedule::is_set(spec) {
            refuse(first, "autoscaling needs the mode replicated, and no schedule");
        }
        if min == 0 && !is_routed {
            refuse(
                "min",
                "scaling to zero needs an HTTP route (x-routes), where the first request waits",
            );
        }
        for key in ["requests", "latency"].into_iter().filter(|key| has(key) && !is_routed) {
            refuse(key, &format!("scaling on {key} needs an HTTP route (x-routes)"));
        }
        if !has("max") {
            refuse("max", "autoscaling needs max, the highest number of replicas");
        }
        if let Some(max) = max.filter(|max| min > *max) {
            refuse("max", &format!("the maximum {max} is below the minimum {min}"));
        }
        if !TARGETS.into_iter().any(has) {
            refuse("cpu", "autoscaling needs a target: cpu, memory, requests or latency");
        }
        let metrics = [Metric::Cpu, Metric::Memory, Metric::Requests, Metric::Latency];
        let targets = metrics.map(|metric| Target::parse(spec, metric, &mut labels));
        Some(Autoscale {
            targets: targets.into_iter().flatten().collect(),
            up_after: labels.duration("up_after").unwrap_or(Millis::from_secs(30)),
            down_after: labels.duration("down_after").unwrap_or(Millis::from_secs(300)),
            up_step: labels.count("up_step"),
            down_step: labels.count("down_step"),
            min,
            max: max?,
        })
    }
}

impl Target {
    fn parse(spec: &ServiceSpec, metric: Metric, labels: &mut Reader<'_>) -> Option<Target> {
        let absolute = |base: f64| {
            (base.is_finite() && base > 0.0).then_some(Target { metric, percent: 100, base })
        };
        let (key, resource, flag) = match metric {
            Metric::Cpu => ("cpu", "cpus", "--reserve-cpu"),
            Metric::Memory => ("memory", "memory", "--reserve-memory"),
            Metric::Requests => {
                let expected = "requests a second, such as 100";
                return labels.value("requests", expected, |text| absolute(text.parse().ok()?));
            }
            Metric::Latency => {
                return labels.value("latency", "a duration such as 200ms", |text| {
                    absolute((crate::duration::parse(text).ok()? / 1_000_000) as f64)
                });
            }
        };
        let percent = labels.value(key, "a percentage such as 60%", |text| {
            text.trim_end_matches('%').trim().parse::<u32>().ok().filter(|percent| *percent > 0)
        })?;
        let amount = |nano_cpus: i64, bytes: i64| match metric {
            Metric::Cpu => (nano_cpus > 0).then_some(nano_cpus as f64 / 1e9),
            _ => (bytes > 0).then_some(bytes as f64),
        };
        let resources = spec.task_template.resources.as_ref();
        let reserved = resources.and_then(|r| r.reservations.as_ref());
        let reserved = reserved.and_then(|r| amount(r.nano_cpus, r.memory_bytes));
        let limit = resources.and_then(|r| r.limits.as_ref());
        let limit = limit.and_then(|l| amount(l.nano_cpus, l.memory_bytes));
        let Some(base) = reserved.or(limit) else {
            let message = format!(
                "the target is a share of what a task reserves: set resources.reservations.{resource} ({flag}), or a limit"
            );
            labels.refuse(key, message);
            return None;
        };
        let target = Target { metric, percent, base };
        // Slightly above 0.9, so that rounding does not refuse exactly 90%.
        if limit.is_some_and(|limit| target.amount() > limit * 0.901) {
            let message =
                "the target must be at most 90% of the limit, or tasks could never exceed it";
            labels.refuse(key, message);
        }
        Some(target)
    }

    /// Whether it is measured on the task's node, not by the HTTP ingress.
    #[must_use]
    pub fn is_resource(&self) -> bool {
        matches!(self.metric, Metric::Cpu | Metric::Memory)
    }

    /// In the unit of its metric.
    #[must_use]
    pub fn amount(&self) -> f64 {
        self.base * f64::from(self.percent) / 100.0
    }

    /// An amount as a share of the base: `83% of 0.25 CPU`.
    #[must_use]
    pub fn show(&self, amount: f64) -> String {
        let percent = amount / self.base * 100.0;
        match self.metric {
            Metric::Requests => format!("{} requests a second", (amount * 10.0).round() / 10.0),
            Metric::Latency => format!("{amount:.0} ms per request (p95)"),
            Metric::Cpu => format!("{percent:.0}% of {} CPU", self.base),
            Metric::Memory => {
                format!("{percent:.0}% of {:.0} MiB of memory", self.base / 1_048_576.0)
            }
        }
    }
}
