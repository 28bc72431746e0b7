//! The bounds, targets and pace of a service that scales with its load.

use super::labels::{LabelError, LabelGroup, value};
use super::schedule::Schedule;
use crate::Millis;
use crate::spec::{ModeKind, ServiceSpec};

/// The labels of autoscaling.
pub const AUTOSCALE: LabelGroup = LabelGroup("swarmctl.autoscale.");
/// The label that scaling by hand sets.
pub const AUTOSCALE_MIN: &str = "swarmctl.autoscale.min";

const KEYS: &[&str] =
    &["min", "max", "cpu", "memory", "up_after", "down_after", "up_step", "down_step"];

/// How a service scales.
#[derive(Clone, Debug, PartialEq)]
pub struct Autoscale {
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
    /// What 100% is, in cores or bytes: the reservation, or else the limit.
    pub base: f64,
}

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    Cpu,
    Memory,
}

impl Autoscale {
    /// The service's settings, if it has valid ones.
    #[must_use]
    pub fn of(spec: &ServiceSpec) -> Option<Autoscale> {
        Autoscale::parse(spec).ok().flatten()
    }

    pub(super) fn parse(spec: &ServiceSpec) -> Result<Option<Autoscale>, LabelError> {
        let labels = &spec.labels;
        let Some(first) = AUTOSCALE.keys(labels).next() else { return Ok(None) };
        let refuse = |key, message: &str| Err(AUTOSCALE.error(key, message));
        if let Some(key) = AUTOSCALE.keys(labels).find(|key| matches!(*key, "requests" | "latency"))
        {
            return refuse(
                key,
                &format!(
                    "scaling on {key} is not supported, because no proxy reads HTTP; use cpu or memory"
                ),
            );
        }
        AUTOSCALE.only(labels, KEYS)?;
        if !matches!(spec.mode.kind(), ModeKind::Replicated { .. }) || Schedule::is_set(spec) {
            return refuse(first, "autoscaling needs the mode replicated, and no schedule");
        }
        if labels.get(AUTOSCALE_MIN).is_some_and(|min| min == "0") {
            return refuse(
                "min",
                "scaling to zero is not supported, because no proxy holds the first request; use 1 or more",
            );
        }
        let min = AUTOSCALE.count(labels, "min")?.unwrap_or(1);
        let Some(max) = AUTOSCALE.count(labels, "max")? else {
            return refuse("max", "autoscaling needs max, the highest number of replicas");
        };
        if min > max {
            return refuse("max", &format!("the maximum {max} is below the minimum {min}"));
        }
        let targets = [Target::parse(spec, Metric::Cpu)?, Target::parse(spec, Metric::Memory)?];
        if targets == [None, None] {
            return refuse("cpu", "autoscaling needs a target for cpu or memory, such as 60%");
        }
        Ok(Some(Autoscale {
            min,
            max,
            targets: targets.into_iter().flatten().collect(),
            up_after: AUTOSCALE.duration(labels, "up_after")?.unwrap_or(Millis::from_secs(30)),
            down_after: AUTOSCALE.duration(labels, "down_after")?.unwrap_or(Millis::from_secs(300)),
            up_step: AUTOSCALE.count(labels, "up_step")?,
            down_step: AUTOSCALE.count(labels, "down_step")?,
        }))
    }
}

impl Target {
    fn parse(spec: &ServiceSpec, metric: Metric) -> Result<Option<Target>, LabelError> {
        let (key, resource, flag) = match metric {
            Metric::Cpu => ("cpu", "cpus", "--reserve-cpu"),
            Metric::Memory => ("memory", "memory", "--reserve-memory"),
        };
        let percent =
            value(&spec.labels, &AUTOSCALE.label(key), "a percentage such as 60%", |text| {
                text.trim_end_matches('%').trim().parse::<u32>().ok().filter(|percent| *percent > 0)
            })?;
        let Some(percent) = percent else { return Ok(None) };
        let amount = |nano_cpus: i64, bytes: i64| match metric {
            Metric::Cpu => (nano_cpus > 0).then_some(nano_cpus as f64 / 1e9),
            Metric::Memory => (bytes > 0).then_some(bytes as f64),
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
            return Err(AUTOSCALE.error(key, message));
        };
        let target = Target { metric, percent, base };
        // Slightly above 0.9, so that rounding does not refuse exactly 90%.
        if limit.is_some_and(|limit| target.amount() > limit * 0.901) {
            let message =
                "the target must be at most 90% of the limit, or tasks could never exceed it";
            return Err(AUTOSCALE.error(key, message));
        }
        Ok(Some(target))
    }

    /// In cores or bytes.
    #[must_use]
    pub fn amount(&self) -> f64 {
        self.base * f64::from(self.percent) / 100.0
    }

    /// An amount as a share of the base: `83% of 0.25 CPU`.
    #[must_use]
    pub fn show(&self, amount: f64) -> String {
        let percent = amount / self.base * 100.0;
        match self.metric {
            Metric::Cpu => format!("{percent:.0}% of {} CPU", self.base),
            Metric::Memory => {
                format!("{percent:.0}% of {:.0} MiB of memory", self.base / 1_048_576.0)
            }
        }
    }
}
