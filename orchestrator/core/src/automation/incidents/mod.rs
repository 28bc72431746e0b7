//! Judges health over time, and records an incident while requests fail (`errors`), or while tasks
//! keep crashing or a node or link keeps failing (`recurrence`).
//!
//! A new leader takes the open incidents over from the state, and ends them by the same rules.

mod errors;
mod pages;
mod recurrence;

use std::collections::BTreeMap;

use model::automation::AlertLimits;
use model::object::{
    Incident, IncidentEvidence, IncidentKey, IncidentKind, Node, PriorDeploy, Service,
};
use model::{Millis, ServiceId, Timestamp};

use super::traffic::Meter;
use super::{Controller, Findings, Inquiry, TrafficQuery};
use crate::{Batch, Command, State};
use errors::{ServiceErrors, Subject};
use recurrence::Recurrences;

const INTERVAL: Millis = Millis::from_secs(5);
/// A round asks every ingress node and visits every task, so large clusters have fewer rounds.
const MILLIS_PER_NODE: usize = 20;
const TASKS_PER_MILLI: usize = 20;
const MAX_PAUSE: Millis = Millis::from_secs(30);
/// A node's trouble is noticed at most this long after its first effect.
const ONSET: Millis = Millis::from_secs(60);
const MAX_SUSPECTS: usize = 32;

/// When a problem began, and its figures.
type Observation = (Timestamp, IncidentEvidence);

/// The controller.
#[derive(Debug, Default)]
pub struct Incidents {
    meter: Meter,
    errors: BTreeMap<ServiceId, ServiceErrors>,
    recurrences: Recurrences,
    pages: pages::Pages,
    not_before: Timestamp,
    /// The last round came too early, and has left changes unseen.
    has_skipped: bool,
}

impl Incidents {
    /// Since when requests of each service have been failing, also if that is no incident yet.
    pub(super) fn failing(&self) -> BTreeMap<ServiceId, Timestamp> {
        self.errors.iter().filter_map(|(id, it)| Some((*id, it.all.first_failure()?))).collect()
    }
}

impl Controller for Incidents {
    fn interval(&self) -> Millis {
        INTERVAL
    }

    fn due_at(&self, state: &State, now: Timestamp) -> Option<Timestamp> {
        let has_work = self.has_skipped
            || state.incidents().next().is_some()
            || watched(state).next().is_some();
        has_work.then_some(now)
    }

    fn inquire(&mut self, state: &State, now: Timestamp) -> Inquiry {
        self.has_skipped = now < self.not_before;
        if self.has_skipped {
            return Inquiry::default();
        }
        let traffic = TrafficQuery::new(state, watched(state).map(|it| it.id).collect());
        let pause = traffic.nodes.len() * MILLIS_PER_NODE + state.tasks().len() / TASKS_PER_MILLI;
        self.not_before = now + Millis(pause as u64).min(MAX_PAUSE);
        Inquiry { traffic, ..Inquiry::default() }
    }

    fn decide(
        &mut self,
        state: &State,
        inquiry: &Inquiry,
        findings: Findings,
        now: Timestamp,
    ) -> Vec<Batch> {
        if self.has_skipped {
            return Vec::new();
        }
        let traffic = self.meter.read(&inquiry.traffic, findings.traffic, now);
        let recurring = self.recurrences.observe(state, now).into_iter();
        let mut observed = BTreeMap::from_iter(
            recurring.map(|(key, (since, it))| (key, Incident::new(since, it))),
        );
        let mut before = std::mem::take(&mut self.errors);
        for service in watched(state) {
            let key = (service.id.0, IncidentKind::Errors);
            let mut history = before.remove(&service.id).unwrap_or_default();
            let (counted, open) = (traffic.services.get(&service.id), state.incident(key));
            let deployed_at = deploy_before(state, service.id, now).map_or(now, |it| it.at);
            let found =
                history.observe(Subject { service, deployed_at }, counted, traffic.span, open, now);
            let is_answered = open.map_or(history.is_answered, |it| it.is_answered);
            observed.extend(found.map(|it| (key, Incident { is_answered, ..it })));
            self.errors.insert(service.id, history);
        }
        let mut commands = changes(state, observed, now);
        commands.extend(self.pages.observe(state, &traffic));
        Vec::from_iter((!commands.is_empty()).then_some(Batch { commands, base: None }))
    }
}

/// The services whose requests are judged.
fn watched(state: &State) -> impl Iterator<Item = &Service> {
    state
        .routed_services()
        .map(|it| &**it)
        .filter(|it| it.removed.is_none() && AlertLimits::of(&it.spec).error_rate.is_some())
}

/// The commands after which exactly the observed incidents are open.
fn changes(
    state: &State,
    observed: BTreeMap<IncidentKey, Incident>,
    now: Timestamp,
) -> Vec<Command> {
    let ended = state.incidents().map(|(key, _)| *key).filter(|key| !observed.contains_key(key));
    let mut commands =
        Vec::from_iter(ended.map(|key| Command::RecordIncident { key, incident: None }));
    for (key, found) in observed {
        let open = state.incident(key);
        let mut new = match open.cloned() {
            Some(Incident { since, deploy, suspects, .. }) => {
                Incident { since, deploy, suspects, ..found }
            }
            None => {
                Incident { deploy: deploy_before(state, ServiceId(key.0), found.since), ..found }
            }
        };
        if open.is_none() || now.since(new.since) <= ONSET {
            let troubled = state.nodes().filter(|it| has_trouble(state, it));
            new.suspects.extend(troubled.map(|it| it.id).take(MAX_SUSPECTS));
        }
        if open != Some(&new) {
            commands.push(Command::RecordIncident { key, incident: Some(Box::new(new)) });
        }
    }
    commands
}

fn has_trouble(state: &State, node: &Node) -> bool {
    let reported = &node.description;
    !node.status.takes_orders()
        || reported.alerts.iter().any(|it| it.critical)
        || reported.unreached_peers().next().is_some()
        || reported.mesh.as_ref().is_some_and(|it| it.error.is_some())
        || state.incidents_of(node.id.0).next().is_some()
}

/// A deploy of its stack counts even if it changed only another service, such as its database.
fn deploy_before(state: &State, service: ServiceId, since: Timestamp) -> Option<PriorDeploy> {
    let service = state.service(service)?;
    let own = PriorDeploy { at: changed_at(service), revision: None };
    let stack = service.spec.stack().and_then(|name| state.stack(name));
    let revisions = stack.into_iter().flat_map(|it| it.revisions.iter());
    let of_stack = revisions.map(|it| PriorDeploy { at: it.at, revision: Some(it.number) });
    of_stack.chain([own]).filter(|it| it.at <= since).max_by_key(|it| (it.at, it.revision))
}

fn changed_at(service: &Service) -> Timestamp {
    service.rollout.as_ref().map_or(service.meta.created_at, |it| it.started_at)
}
