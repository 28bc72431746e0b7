//! Scales services by the usage and the traffic that their nodes report.

use std::collections::BTreeMap;

use model::automation::{Autoscale, Metric, Target};
use model::object::{RolloutState, Service, Task, Trial, Version};
use model::wire::agent_call::NodeUsage;
use model::wire::traffic::RequestStats;
use model::{Millis, NodeId, ServiceId, Timestamp};

use super::traffic::{Meter, Traffic, TrafficQuery};
use super::trend::{Load, MAX_GAP, Trend};
use super::{Controller, Findings, Inquiry, if_valid, step};
use crate::State;
use crate::command::{Batch, Command, StepAction};
use crate::specs::replicas;

/// A task's first sample has no CPU rate, and its usage at startup is not typical.
const WARM_UP: Millis = Millis::from_secs(30);

/// At level 2 each command holds a whole spec.
const COMMANDS_PER_ENTRY: usize = 64;

/// The leader's recent readings.
#[derive(Debug, Default)]
pub struct Autoscaler {
    samples: BTreeMap<NodeId, Sample>,
    services: BTreeMap<ServiceId, Reading>,
    meter: Meter,
    traffic: Traffic,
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
    /// Set while a service that may scale to zero has no requests.
    idle_since: Option<Timestamp>,
}

impl Controller for Autoscaler {
    fn interval(&self) -> Millis {
        Self::INTERVAL
    }

    fn due_at(&self, state: &State, now: Timestamp) -> Option<Timestamp> {
        autoscaled(state).any(|(service, _)| suspension(service).is_none()).then_some(now)
    }

    fn inquire(&mut self, state: &State, _: Timestamp) -> Inquiry {
        let measured = autoscaled(state).filter(|(_, s)| s.targets.iter().any(Target::is_resource));
        let tasks = measured.flat_map(|(service, _)| placed(state, service));
        let routed = autoscaled(state).filter(|(it, settings)| {
            settings.needs_traffic() && suspension(it).is_none() && state.is_routed(&it.spec)
        });
        let traffic = TrafficQuery::new(state, routed.map(|(service, _)| service.id).collect());
        Inquiry { usage: tasks.filter_map(|it| it.node).collect(), traffic, ..Inquiry::default() }
    }

    fn decide(
        &mut self,
        state: &State,
        inquiry: &Inquiry,
        findings: Findings,
        now: Timestamp,
    ) -> Vec<Batch> {
        self.traffic = self.meter.read(&inquiry.traffic, findings.traffic, now);
        let commands = self.observe(state, findings.usage, now);
        commands
            .chunks(COMMANDS_PER_ENTRY)
            .map(|commands| Batch { commands: commands.to_vec(), base: None })
            .collect()
    }
}

impl Autoscaler {
    /// The pause between two rounds.
    pub const INTERVAL: Millis = Millis::from_secs(10);

    /// Takes the responses of one round, and returns the changes.
    fn observe(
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
            let Some(load) = self.load(state, service, settings, now) else { continue };
            let (version, current) = (service.meta.version, replicas(&service.spec).unwrap_or(1));
            let before = before.get(&service.id).filter(|reading| reading.version == version);
            let trend = Trend::after(before.and_then(|reading| reading.trend), load, current, now);
            let idle_since = (settings.min == 0 && self.is_idle(service, &load))
                .then(|| before.and_then(|reading| reading.idle_since).unwrap_or(now));
            self.services.insert(service.id, Reading { version, at: now, load, trend, idle_since });
            if let Some(since) =
                idle_since.filter(|since| *since + settings.down_after <= now + slack)
            {
                let why = format!("no request for {}", whole_seconds(now.since(since)));
                commands.extend(scale(state, service, 0, &why, now));
                continue;
            }
            let Some(trend) = trend else { continue };
            let (wanted, at) = trend.outcome(settings, current);
            if wanted == current || at > now + slack {
                continue;
            }
            let target = trend.mildest.target;
            let why = format!(
                "tasks {} {} {} for {}, target {}",
                if target.is_resource() { "used" } else { "took" },
                if trend.is_up { "at least" } else { "at most" },
                trend.mildest.show(),
                whole_seconds(now.since(trend.since)),
                if target.is_resource() {
                    format!("{}%", target.percent)
                } else {
                    target.base.to_string()
                },
            );
            commands.extend(scale(state, service, wanted, &why, now));
        }
        self.traffic = Traffic::default();
        commands
    }

    fn is_idle(&self, service: &Service, load: &Load) -> bool {
        let traffic =
            self.traffic.services.get(&service.id).filter(|_| self.traffic.missing.is_empty());
        traffic.is_some_and(|traffic| traffic.requests == 0 && traffic.active == 0)
            && !load.is_partial
            && load.demand < replicas(&service.spec).unwrap_or(1) as f64
            && Trial::of(service).is_none()
    }

    /// The service's load and what follows from it, in a sentence.
    #[must_use]
    pub fn explain(&self, service: &Service, settings: &Autoscale) -> String {
        if settings.min == 0 && replicas(&service.spec) == Some(0) {
            return "It is idle; the next request starts a task.".to_owned();
        }
        if let Some(why) = suspension(service) {
            return format!("Autoscaling is suspended {why}.");
        }
        let reading = self.services.get(&service.id).filter(|r| r.version == service.meta.version);
        let Some(Reading { load, trend, at: now, idle_since, .. }) = reading else {
            if settings.needs_traffic() {
                return "Its load is not known yet.".to_owned();
            }
            return format!(
                "Its load is not known yet; a task counts once it has run for {WARM_UP}."
            );
        };
        if let Some(since) = idle_since {
            let left = whole_seconds((*since + settings.down_after).since(*now));
            return format!("It gets no requests; if that lasts, it scales to 0 in {left}.");
        }
        let current = replicas(&service.spec).unwrap_or(1);
        let outlook = match trend.map(|trend| (trend.is_up, trend.outcome(settings, current))) {
            Some((_, (wanted, at))) if wanted != current => {
                let left = whole_seconds(at.since(*now));
                format!("; if that lasts, it scales to {wanted} in {left}")
            }
            Some((true, _)) => "; it needs more replicas than its maximum".to_owned(),
            None if load.is_partial => {
                "; it does not scale down while a part of its load is unknown".to_owned()
            }
            Some(_) | None => String::new(),
        };
        let verb = if load.target.is_resource() { "use" } else { "take" };
        format!("Its tasks {verb} {}{outlook}.", load.show())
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
        let current = replicas(&service.spec)?;
        let (traffic, is_partial) =
            (self.traffic.services.get(&service.id), !self.traffic.missing.is_empty());
        let load = |target: &Target| match target.metric {
            Metric::Cpu | Metric::Memory => {
                let amounts = usages.iter().flatten().map(|usage| {
                    f64::from(if target.metric == Metric::Cpu { usage.cpu } else { usage.memory })
                });
                // A host without the memory cgroup reports 0.
                let amounts = amounts.filter(|it| target.metric == Metric::Cpu || *it > 0.0);
                let measured = amounts.clone().count() as u64;
                let is_partial = measured < usages.len() as u64;
                (measured > 0).then(|| Load::shared(*target, amounts.sum(), measured, is_partial))
            }
            Metric::Requests => {
                let rate = traffic?.requests as f64 * 1_000.0 / self.traffic.span.0 as f64;
                Some(Load::shared(*target, rate, current, is_partial))
            }
            // Latency stays high until the tasks of the last change serve.
            Metric::Latency if placed(state, service).any(|task| !task.status.serves()) => None,
            Metric::Latency => {
                let mut sum = RequestStats::default();
                traffic?.tasks.values().for_each(|stats| sum.add(stats, None));
                // Requests that hang have no latency yet.
                let hangs = sum.requests == 0 && traffic?.requests > 0;
                Some(Load::latency(*target, &sum, current, is_partial || hangs))
            }
        };
        let loads: Vec<Option<Load>> = settings.targets.iter().map(load).collect();
        let is_partial = loads.iter().any(|load| load.is_none_or(|load| load.is_partial));
        let highest = loads.into_iter().flatten().max_by(|a, b| a.demand.total_cmp(&b.demand))?;
        Some(Load { is_partial, ..highest })
    }
}

/// The command that starts a service that has scaled to zero, for a request that waits.
#[must_use]
pub fn wake(state: &State, id: ServiceId, now: Timestamp) -> Option<Command> {
    let service = state.live_service(id).filter(|s| replicas(&s.spec) == Some(0))?;
    service.settings.autoscale.as_deref().filter(|settings| settings.min == 0)?;
    scale(state, service, 1, "a request is waiting", now)
}

fn scale(
    state: &State,
    service: &Service,
    wanted: u64,
    why: &str,
    now: Timestamp,
) -> Option<Command> {
    let message = format!("scaled {} -> {wanted}: {why}", replicas(&service.spec)?);
    if_valid(state, service, step(service, StepAction::Scale { replicas: wanted }, message, now))
}

fn autoscaled(state: &State) -> impl Iterator<Item = (&Service, &Autoscale)> {
    let services = state.autoscaled_services();
    services.filter_map(|service| Some((&**service, service.settings.autoscale.as_deref()?)))
}

/// A task without a node carries no load, so it does not keep a full cluster from scaling down.
fn placed<'a>(state: &'a State, service: &Service) -> impl Iterator<Item = &'a Task> {
    let live = state.wanted_tasks(service.id).filter(|task| !task.status.state.is_terminal());
    live.filter(|task| task.node.is_some() && !state.is_unreachable(task))
}

/// A write to the service would restart its rollout and forget the failures in it.
fn suspension(service: &Service) -> Option<&'static str> {
    match service.rollout.as_ref().map(|rollout| rollout.state) {
        _ if replicas(&service.spec) == Some(0) => Some("while it has 0 replicas"),
        // A trial keeps its state in the status, and may last for days.
        _ if Trial::of(service).is_some() => None,
        Some(RolloutState::Running) => Some("until the update has finished"),
        Some(RolloutState::Paused) => Some("while the update is paused"),
        Some(RolloutState::Completed) | None => None,
    }
}

fn whole_seconds(span: Millis) -> Millis {
    Millis::from_secs(span.0.saturating_add(500) / 1_000)
}
