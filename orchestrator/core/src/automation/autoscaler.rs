//! Scales services by the usage that their nodes report.
//!
//! Every [`Autoscaler::INTERVAL`] the shell asks [`Autoscaler::nodes`] for their usage, passes the
//! responses to [`Autoscaler::observe`], and proposes the commands that it returns.

use std::collections::{BTreeMap, BTreeSet};

use model::automation::{AutomationStatus, Autoscale, Metric};
use model::object::{RolloutState, Service, Task, Version};
use model::spec::{ServiceMode, ServiceSpec};
use model::wire::agent_call::NodeUsage;
use model::{Desired, Millis, NodeId, ServiceId, Timestamp};

use super::trend::{Load, MAX_GAP, Trend};
use super::{replicas, update};
use crate::command::Command;
use crate::{State, check};

/// A task's first sample has no CPU rate, and its usage at startup is not typical.
const WARM_UP: Millis = Millis::from_secs(30);

/// The leader's recent readings.
#[derive(Debug, Default)]
pub struct Autoscaler {
    samples: BTreeMap<NodeId, Sample>,
    services: BTreeMap<ServiceId, Reading>,
}

/// Samples carry no time. One is known to be new when it differs from the last response.
#[derive(Debug)]
struct Sample {
    usage: NodeUsage,
    received: Timestamp,
    taken_after: Option<Timestamp>,
}

#[derive(Debug)]
struct Reading {
    version: Version,
    at: Timestamp,
    load: Load,
    trend: Option<Trend>,
}

impl Autoscaler {
    /// The pause between two rounds.
    pub const INTERVAL: Millis = Millis::from_secs(10);

    /// The nodes that have tasks of autoscaled services.
    #[must_use]
    pub fn nodes(state: &State) -> BTreeSet<NodeId> {
        let tasks = autoscaled(state).flat_map(|(service, _)| placed(state, service));
        tasks.filter_map(|task| task.node).collect()
    }

    /// Takes the responses of one round, and returns the changes.
    #[must_use]
    pub fn observe(
        &mut self,
        state: &State,
        responses: Vec<(NodeId, NodeUsage)>,
        now: Timestamp,
    ) -> Vec<Command> {
        // Rounds come a moment early or late; a period of three rounds should not take four.
        let slack = Millis::from_secs(1);
        self.record(responses, now);
        let before = std::mem::take(&mut self.services);
        let mut commands = Vec::new();
        for (service, settings) in autoscaled(state).filter(|(s, _)| suspension(s).is_none()) {
            let Some(load) = self.load(state, service, &settings, now) else { continue };
            let (version, current) = (service.meta.version, replicas(&service.spec).unwrap_or(1));
            let before = before.get(&service.id).filter(|reading| reading.version == version);
            let trend = Trend::after(before.and_then(|reading| reading.trend), load, current, now);
            self.services.insert(service.id, Reading { version, at: now, load, trend });
            let Some(trend) = trend else { continue };
            let (wanted, at) = trend.outcome(&settings, current);
            if wanted == current || at > now + slack {
                continue;
            }
            let message = format!(
                "scaled {current} -> {wanted}: tasks used {} {} for {}, target {}%",
                if trend.is_up { "at least" } else { "at most" },
                trend.mildest.show(),
                whole_seconds(now.since(trend.since)),
                trend.mildest.target.percent,
            );
            let mut spec = ServiceSpec::clone(&service.spec);
            spec.mode = ServiceMode::replicated(wanted);
            AutomationStatus { run: None, at: Some(now), message }.write(&mut spec);
            if check::service(state, &spec, Some(service)).is_ok() {
                commands.push(update(service, spec));
            }
        }
        commands
    }

    /// The service's load and what follows from it, in a sentence.
    #[must_use]
    pub fn explain(&self, service: &Service, settings: &Autoscale) -> String {
        if let Some(why) = suspension(service) {
            return format!("Autoscaling is suspended {why}.");
        }
        let reading = self.services.get(&service.id).filter(|r| r.version == service.meta.version);
        let Some(Reading { load, trend, at: now, .. }) = reading else {
            return format!(
                "Its load is not known yet; a task counts once it has run for {WARM_UP}."
            );
        };
        let current = replicas(&service.spec).unwrap_or(1);
        let outlook = match trend.map(|trend| (trend.is_up, trend.outcome(settings, current))) {
            Some((_, (wanted, at))) if wanted != current => {
                format!(
                    "; if that lasts, it scales to {wanted} in {}",
                    whole_seconds(at.since(*now))
                )
            }
            Some((true, _)) => "; it needs more replicas than its maximum".to_owned(),
            None if load.missing > 0 => {
                format!(
                    "; it does not scale down while the load of {} of them is unknown",
                    load.missing
                )
            }
            Some(_) | None => String::new(),
        };
        format!("Its tasks use {}{outlook}.", load.show())
    }

    fn record(&mut self, responses: Vec<(NodeId, NodeUsage)>, now: Timestamp) {
        for (node, usage) in responses {
            let taken_after = self.samples.get(&node).and_then(|old| {
                if old.usage == usage { old.taken_after } else { Some(old.received) }
            });
            self.samples.insert(node, Sample { usage, received: now, taken_after });
        }
        self.samples.retain(|_, sample| now.since(sample.received) <= MAX_GAP);
    }

    fn load(
        &self,
        state: &State,
        service: &Service,
        settings: &Autoscale,
        now: Timestamp,
    ) -> Option<Load> {
        let usage_of = |task: &Task| {
            let sample = self.samples.get(&task.node?)?;
            let is_fresh = sample.received == now && now.since(sample.taken_after?) <= MAX_GAP;
            let is_warm = now.since(task.status.running_since?) >= WARM_UP;
            sample.usage.tasks.get(&task.id).filter(|_| is_fresh && is_warm)
        };
        let usages: Vec<_> = placed(state, service).map(usage_of).collect();
        let measured = usages.iter().flatten().count() as u64;
        let loads = settings.targets.iter().map(|target| {
            let amounts = usages.iter().flatten().map(|usage| match target.metric {
                Metric::Cpu => f64::from(usage.cpu),
                Metric::Memory => f64::from(usage.memory),
            });
            Load {
                target: *target,
                used: amounts.sum(),
                measured,
                missing: usages.len() as u64 - measured,
            }
        });
        loads.max_by(|a, b| a.demand().total_cmp(&b.demand())).filter(|_| measured > 0)
    }
}

fn autoscaled(state: &State) -> impl Iterator<Item = (&Service, Autoscale)> {
    let services = state.services().filter(|service| service.removed.is_none());
    services.filter_map(|service| Some((&**service, Autoscale::of(&service.spec)?)))
}

/// A task without a node carries no load, so it does not keep a full cluster from scaling down.
fn placed<'a>(state: &'a State, service: &Service) -> impl Iterator<Item = &'a Task> {
    state.tasks_of(service.id).map(AsRef::as_ref).filter(|task: &&Task| {
        task.node.is_some() && task.desired <= Desired::Running && !task.status.state.is_terminal()
    })
}

/// A write to the service would restart its rollout and forget the failures in it.
fn suspension(service: &Service) -> Option<&'static str> {
    match service.rollout.as_ref().map(|rollout| rollout.state) {
        _ if replicas(&service.spec) == Some(0) => Some("while it has 0 replicas"),
        Some(RolloutState::Running) => Some("until the update has finished"),
        Some(RolloutState::Paused) => Some("while the update is paused"),
        Some(RolloutState::Completed) | None => None,
    }
}

fn whole_seconds(span: Millis) -> Millis {
    Millis::from_secs(span.0.saturating_add(500) / 1_000)
}
