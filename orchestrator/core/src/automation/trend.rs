//! Turns a series of load readings of one service into changes of its replica count.
//!
//! Two things prevent flapping: every reading of a whole period must ask for a change, and scaling
//! down leaves a margin below the target while scaling up begins a margin above it.

use model::automation::{Autoscale, Target};
use model::wire::traffic::RequestStats;
use model::{Millis, Timestamp};

use super::traffic::{MIN_FOR_P95, p95};

const MARGIN: f64 = 1.1;
/// Without `up_step` a change doubles the replicas at most, but may always add this many.
const MIN_UP_STEP: u64 = 4;
/// A longer gap between readings resets the trend.
pub(super) const MAX_GAP: Millis = Millis::from_secs(45);

/// The load of a service, by the target that asks for most replicas.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) target: Target,
    /// The average of a task.
    pub(super) used: f64,
    /// The replicas that would meet the target.
    pub(super) demand: f64,
    /// A task or an ingress node has no reading. The load may be higher for that, never lower.
    pub(super) is_partial: bool,
}

impl Load {
    /// A load that the tasks share.
    pub(super) fn shared(target: Target, sum: f64, tasks: u64, is_partial: bool) -> Load {
        Load { target, used: sum / tasks as f64, demand: sum / target.amount(), is_partial }
    }

    /// Latency is not proportional to the load of a task: it jumps near saturation. So a service grows
    /// by half at most, and shrinks by one replica, only while it is far below the target.
    pub(super) fn latency(
        target: Target,
        stats: &RequestStats,
        replicas: u64,
        is_partial: bool,
    ) -> Load {
        let (used, replicas) = (p95(stats), replicas as f64);
        let demand = match used / target.amount() {
            ratio if ratio < 0.5 => (replicas - 1.5).max(0.0) / MARGIN,
            ratio if stats.requests >= MIN_FOR_P95 => replicas * ratio.clamp(1.0, 1.5),
            _ => replicas,
        };
        Load { target, used, demand, is_partial }
    }

    pub(super) fn show(&self) -> String {
        self.target.show(self.used)
    }
}

/// Successive readings that ask for a change in one direction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trend {
    pub(super) is_up: bool,
    pub(super) since: Timestamp,
    last: Timestamp,
    /// The reading that asks for the smallest change.
    pub(super) mildest: Load,
}

impl Trend {
    /// The trend after one more reading.
    pub(super) fn after(
        before: Option<Trend>,
        load: Load,
        replicas: u64,
        now: Timestamp,
    ) -> Option<Trend> {
        let is_up = load.demand > replicas as f64 * MARGIN;
        let is_down = !load.is_partial && (load.demand * MARGIN).ceil() < replicas as f64;
        let mut trend = Trend { is_up, since: now, last: now, mildest: load };
        if let Some(before) = before.filter(|t| t.is_up == is_up && now.since(t.last) <= MAX_GAP) {
            trend.since = before.since;
            if (before.mildest.demand < load.demand) == is_up {
                trend.mildest = before.mildest;
            }
        }
        (is_up || is_down).then_some(trend)
    }

    /// The replica count that it leads to, and when. Only idleness leads to zero.
    pub(super) fn outcome(&self, settings: &Autoscale, replicas: u64) -> (u64, Timestamp) {
        let demand = self.mildest.demand;
        let (wanted, period) = if self.is_up {
            let step = settings.up_step.unwrap_or(replicas.max(MIN_UP_STEP));
            ((demand.ceil() as u64).min(replicas.saturating_add(step)), settings.up_after)
        } else {
            let least = settings.down_step.map_or(0, |step| replicas.saturating_sub(step));
            (((demand * MARGIN).ceil() as u64).max(least), settings.down_after)
        };
        (wanted.clamp(settings.min.max(1), settings.max), self.since + period)
    }
}
