//! Counts failures that are soon over, but keep returning: crashes, lost nodes and lost links.

use std::collections::{BTreeMap, BTreeSet};

use model::automation::AlertLimits;
use model::object::{IncidentEvidence, IncidentKey, IncidentKind, Node, NodeState, Service};
use model::spec::Availability;
use model::{Millis, NodeId, ServiceId, TaskId, TaskState, Timestamp};

use super::{Observation, changed_at};
use crate::State;
use crate::progress::oom_kills;

/// Failures within this time count once, such as those of all replicas when their database restarts.
const SAME_FAILURE: Millis = Millis::from_secs(20);
const CRASH_WINDOW: Millis = Millis::from_secs(3_600);
const FLAP_WINDOW: Millis = Millis::from_secs(600);
const FLAPS: usize = 3;
/// An incident ends after this many times its longest recent pause, or after half its window.
const QUIET_PAUSES: u64 = 3;
/// A burst of crashes says little about the next pause, because restarts are delayed ever longer.
const MIN_CRASH_QUIET: Millis = Millis::from_secs(600);
/// For so long after a node's return, its peers may still report that they do not reach it.
const STALE_REPORTS: Millis = Millis::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Recurrences {
    /// Oldest first.
    times: BTreeMap<IncidentKey, Vec<Timestamp>>,
    /// As of the last round: the links that were cut, and since when each ready node was ready.
    cut_links: BTreeSet<IncidentKey>,
    ready_since: BTreeMap<NodeId, Timestamp>,
    /// Those of each task that has had any. `None` before the first round.
    oom_kills: Option<BTreeMap<TaskId, u32>>,
}

impl Recurrences {
    /// Notes what has failed since the last round, and returns what fails too often.
    pub(super) fn observe(
        &mut self,
        state: &State,
        now: Timestamp,
    ) -> BTreeMap<IncidentKey, Observation> {
        for (key, incident) in state.incidents() {
            if let IncidentEvidence::Occurrences(times) = &incident.evidence {
                self.times.entry(*key).or_insert_with(|| times.clone());
            }
        }
        for service in state.live_services().filter(|it| it.job.is_none()) {
            for at in crashes(state, service) {
                self.note((service.id.0, IncidentKind::Crashes), at);
            }
        }
        self.note_oom_kills(state, now);
        self.note_nodes(state);
        self.note_links(state, now);
        let mut observed = BTreeMap::new();
        self.times.retain(|key, times| {
            let Some((rule, &last)) = Rule::of(state, *key).zip(times.last()) else { return false };
            times.retain(|at| *at >= rule.not_before && last.since(*at) <= rule.window);
            if times.len() >= rule.limit && now.since(last) < rule.quiet_time(times) {
                observed.insert(*key, (times[0], IncidentEvidence::Occurrences(times.clone())));
            }
            now.since(last) <= rule.window
        });
        observed
    }

    fn note(&mut self, key: IncidentKey, at: Timestamp) {
        let times = self.times.entry(key).or_default();
        if times.last().is_none_or(|last| at >= *last + SAME_FAILURE) {
            times.push(at);
        }
    }

    /// A worker process that is killed counts as a crash, although its task goes on.
    fn note_oom_kills(&mut self, state: &State, now: Timestamp) {
        let (before, mut counts) = (self.oom_kills.take(), BTreeMap::new());
        for service in state.live_services().filter(|it| it.job.is_none()) {
            for (task, count) in oom_kills(state, service) {
                counts.insert(task, count);
                if before.as_ref().is_some_and(|it| it.get(&task) < Some(&count)) {
                    self.note((service.id.0, IncidentKind::Crashes), now);
                }
            }
        }
        self.oom_kills = Some(counts);
    }

    fn note_nodes(&mut self, state: &State) {
        let ready = state.ready_nodes().map(|it| (it.id, it.status.since)).collect();
        for (id, since) in std::mem::replace(&mut self.ready_since, ready) {
            // The time also tells of a loss that was over between two rounds.
            if let Some(node) = state.node(id).filter(|it| it.status.since != since) {
                self.note((id.0, IncidentKind::Flapping), node.status.since);
            }
        }
    }

    fn note_links(&mut self, state: &State, now: Timestamp) {
        let is_steady = |node: &Node| {
            node.status.state == NodeState::Ready && now.since(node.status.since) > STALE_REPORTS
        };
        // A change of the encryption probes paths that carry no traffic yet.
        let is_in_use = state.mesh().is_none_or(|it| it.is_settled);
        let before = std::mem::take(&mut self.cut_links);
        for node in state.nodes() {
            for peer in node.description.unreached_peers().filter_map(|id| state.node(id)) {
                let key = (node.id.min(peer.id).0, IncidentKind::Link(node.id.max(peer.id)));
                self.cut_links.insert(key);
                if is_in_use && !before.contains(&key) && is_steady(node) && is_steady(peer) {
                    self.note(key, now);
                }
            }
        }
    }
}

/// When crashed tasks of the current version were replaced. Their own times are by their hosts' clocks.
fn crashes(state: &State, service: &Service) -> BTreeSet<Timestamp> {
    // A worker may exit with 0 in order to be restarted.
    let is_server = !service.endpoint.ports.is_empty() || state.is_routed(&service.spec);
    let pairs = state.tasks_of(service.id).zip(state.tasks_of(service.id).skip(1));
    let crashed = pairs.filter(|(task, next)| {
        (task.status.state == TaskState::Failed
            || (is_server && task.status.state == TaskState::Complete))
            && task.status.running_since.is_some()
            && task.slot == next.slot
            && next.restarts.in_a_row > 0
            && service.is_current(task.template)
    });
    crashed.map(|(_, next)| next.meta.created_at).collect()
}

/// `limit` failures within `window` are an incident.
struct Rule {
    limit: usize,
    window: Millis,
    min_quiet: Millis,
    /// Earlier failures were those of another version.
    not_before: Timestamp,
}

impl Rule {
    /// `None` if the object is gone or stopped, or its check is silenced.
    fn of(state: &State, (id, kind): IncidentKey) -> Option<Rule> {
        let is_used =
            |id| state.node(id).is_some_and(|it| it.spec.availability != Availability::Drain);
        let flaps = Rule {
            limit: FLAPS,
            window: FLAP_WINDOW,
            min_quiet: Millis(0),
            not_before: Timestamp(0),
        };
        match kind {
            IncidentKind::Errors => None,
            IncidentKind::Crashes => {
                let service = state.live_service(ServiceId(id))?;
                state.wanted_tasks(service.id).find(|it| it.status.state != TaskState::Complete)?;
                let limit = AlertLimits::of(&service.spec).crashes?;
                Some(Rule {
                    limit,
                    window: CRASH_WINDOW,
                    min_quiet: MIN_CRASH_QUIET,
                    not_before: changed_at(service),
                })
            }
            IncidentKind::Flapping => is_used(NodeId(id)).then_some(flaps),
            IncidentKind::Link(peer) => (is_used(NodeId(id)) && is_used(peer)).then_some(flaps),
        }
    }

    /// How long nothing must fail for the incident to end.
    fn quiet_time(&self, times: &[Timestamp]) -> Millis {
        let pauses = times.windows(2).rev().take(self.limit).map(|it| it[1].since(it[0]).0);
        let usual = pauses.max().map_or(u64::MAX, |it| it * QUIET_PAUSES);
        Millis(usual.clamp(self.min_quiet.0, self.window.0 / 2))
    }
}
