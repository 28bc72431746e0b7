//! Finds the problems that are effects of another. An effect has no effects of its own.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use model::api::ClusterHealth::Critical;
use model::api::{ClusterProblem, ProblemTopic};
use model::object::{IncidentEvidence, IncidentKind, Node, NodeState, Service};
use model::{Millis, NodeId, ServiceId, Timestamp};

use super::incidents;
use crate::State;
use crate::dependencies::transitive;
use crate::diagnosis::ports;
use crate::one_shot::is_one_shot;

/// The last parts of two keys: a node's own critical problem, and a service's tasks that do not serve.
pub(super) const OUTAGE: &str = "outage";
pub(crate) const TASKS: &str = "tasks";

/// What begins further from a node's loss or a backend's failure than this has another cause.
const COINCIDENCE: Millis = Millis::from_secs(120);
/// Requests that a backend's crash fails begin to do so within this time.
const CRASH_EFFECT: Millis = Millis::from_secs(10);

pub(crate) fn key(kind: &str, id: impl std::fmt::Display, check: &str) -> String {
    format!("{kind}/{id}/{check}")
}

/// The last part of the key for a route that refuses all requests.
pub(super) fn invalid_route(rule: &str) -> String {
    format!("route/{rule}")
}

/// Marks a problem as one of the path to other nodes. `layer` is unique among those of its node.
pub(super) fn cut(layer: &str, problem: ClusterProblem) -> ClusterProblem {
    ClusterProblem { key: format!("cut-{layer}"), topic: ProblemTopic::Cut, ..problem }
}

pub(super) fn is_cut(problem: &ClusterProblem) -> bool {
    problem.topic == ProblemTopic::Cut
}

/// Traffic still flows, so it explains nothing but its like.
fn is_harmless_cut(problem: &ClusterProblem) -> bool {
    is_cut(problem) && problem.severity < Critical
}

/// A problem of a node that may have effects.
struct NodeCause<'a> {
    index: usize,
    node: &'a Node,
    /// The node, and the peers that it does not reach.
    nodes: BTreeSet<NodeId>,
}

/// Sets each effect's `cause`, and clears those that name no problem. A cause must come before an
/// effect that names it.
pub(super) fn link(state: &State, problems: &mut [ClusterProblem]) {
    let (mut known, mut of_nodes) = (BTreeMap::<String, usize>::new(), Vec::<NodeCause>::new());
    let links = LazyCell::new(|| state.route_links());
    // A present outage explains more than flapping does, and crashes may explain failed requests.
    problems.sort_by_cached_key(|it| {
        (
            it.kind != "node",
            it.since.is_some(),
            is_harmless_cut(it),
            it.topic == ProblemTopic::HaltedUpdate,
            // Of the routes that fail together, the worst stands for all, then one that others ask,
            // then the first.
            (it.topic == ProblemTopic::Requests).then(|| {
                let is_asked = links.iter().any(|(_, id)| it.id.parse().ok() == Some(*id));
                (it.severity < Critical, !is_asked, it.since.map(|at| at.0))
            }),
            // A service has more dependencies than any of them has.
            crashing(state, it).map_or(0, |service| transitive(state, service).len()),
        )
    });
    for index in 0..problems.len() {
        let named = std::mem::take(&mut problems[index].cause);
        let problem = &problems[index];
        let mut cause = known.get(&named).copied();
        if problem.kind == "node"
            && !problem.key.is_empty()
            && let Some(node) = problem.id.parse().ok().and_then(|id| state.node(id))
        {
            let mut own = NodeCause { index, node, nodes: affected_nodes(state, node) };
            if is_harmless_cut(problem) {
                own.nodes.extend(node.description.mesh.iter().flat_map(|it| &it.blocked));
            }
            cause = of_nodes.iter().find(|it| it.includes(&own, problems)).map(|it| it.index);
            of_nodes.push(own);
        } else if let Some(service) = crashing(state, problem) {
            cause = cause.or(failed_dependencies(state, service, &known, problems).pop());
        } else if let Some(since) = problem.since
            && let Some(service) = problem.id.parse().ok().and_then(|id| state.service(id))
        {
            let own = [TASKS, IncidentKind::Crashes.name()].into_iter();
            let own = own.filter_map(|it| known.get(&key("service", service.id, it)).copied());
            let needed = failed_dependencies(state, service, &known, problems);
            let behind = (0..index).filter(|it| {
                problem.topic == ProblemTopic::Requests
                    && fails_behind(state, &links, &problems[*it], service, since.0)
            });
            let tasks = known.get(&key("service", service.id, TASKS)).map(|it| &problems[*it]);
            let is_crashing =
                tasks.is_some_and(|it| it.severity == Critical && crashing(state, it).is_some());
            let of_node = of_nodes.iter().find(|it| {
                let own = &problems[it.index];
                // Flapping comes and goes, so a service that is down by itself is the nearer cause.
                !is_harmless_cut(own)
                    && !(is_crashing && own.since.is_some())
                    && it.harms(state, service, since.0)
                    && (!is_cut(own) || it.separates(state, service, problem, since.0))
            });
            let errors = state.incident((service.id.0, IncidentKind::Errors));
            let errors = errors.filter(|_| problem.topic == ProblemTopic::Requests);
            let of_route = errors
                .into_iter()
                .flat_map(|it| it.rule.iter().chain(&it.failing_rules))
                .find_map(|rule| known.get(&key("service", service.id, &invalid_route(rule))));
            cause = of_route.copied().or(of_node.map(|it| it.index)).or_else(|| {
                own.chain(needed.iter().copied()).chain(behind).find(|it| {
                    let other = &problems[*it];
                    // One closed port of several is a warning, but may get most of the requests.
                    let is_own_port = other.id == problem.id && other.remedy == ports::REMEDY;
                    // So are processes that die, each with its requests.
                    let is_crash = other.topic != ProblemTopic::Requests
                        && has_crashed_around(state, other, since.0, COINCIDENCE);
                    let is_needed =
                        needed.contains(it) && !has_bad_release(state, service, Timestamp(0));
                    (other.cause.is_empty() || is_needed || crashing(state, other).is_some())
                        && (other.severity >= problem.severity || is_own_port || is_crash)
                })
            });
        }
        if !problem.key.is_empty() {
            known.insert(problem.key.clone(), index);
        }
        if let Some(cause) = cause {
            let root = known.get(&problems[cause].cause).copied().unwrap_or(cause);
            problems[index].cause = problems[root].key.clone();
            let effect = &problems[index];
            if effect.since.is_some()
                && effect.kind == "service"
                && effect.id != problems[root].id
                && problems[root].topic != ProblemTopic::Requests
            {
                problems[index].remedy = format!(
                    "The likely cause is the problem of {} {} in `swarmctl status`.",
                    problems[root].kind, problems[root].name
                );
            }
            problems[root].severity = problems[root].severity.max(problems[index].severity);
        }
    }
    for index in 0..problems.len() {
        if let Some(key) = failed_for(state, &problems[index], problems) {
            problems[index].cause = key;
        }
    }
}

/// The key of the failed requests for which the problem's update was paused or rolled back.
fn failed_for(state: &State, update: &ClusterProblem, all: &[ClusterProblem]) -> Option<String> {
    let has_failed =
        matches!(update.topic, ProblemTopic::HaltedUpdate | ProblemTopic::UndoneUpdate);
    if !has_failed || !update.cause.is_empty() || update.task_id.is_some() {
        return None;
    }
    let service = state.service(update.id.parse().ok()?)?;
    let (began, witnesses) = (service.outcomes.rejected.as_ref()?.0, state.witnesses(service));
    let found = all.iter().find(|it| {
        it.topic == ProblemTopic::Requests
            && it.cause.is_empty()
            && it.since.is_some_and(|at| (began..=began + COINCIDENCE).contains(&at.0))
            && witnesses.iter().any(|id| id.to_string() == it.id)
    });
    found.map(|it| it.key.clone())
}

/// The problem's service, if the problem is that its containers fail or are not ready.
fn crashing<'a>(state: &'a State, problem: &ClusterProblem) -> Option<&'a Service> {
    problem.task_id.as_ref().filter(|_| problem.topic == ProblemTopic::Tasks)?;
    let service: &Service = state.service(problem.id.parse().ok()?)?;
    // A job's failure stays when its dependency is back.
    (!is_one_shot(state, service)).then_some(service)
}

/// The positions of the `known` problems which say that a dependency of the service is down.
fn failed_dependencies(
    state: &State,
    service: &Service,
    known: &BTreeMap<String, usize>,
    problems: &[ClusterProblem],
) -> Vec<usize> {
    let failed = transitive(state, service).into_iter().filter_map(|dependency| {
        let other = state.service_named(&dependency.service)?;
        let found = *known.get(&key("service", other.id, TASKS))?;
        (problems[found].severity == Critical && !is_one_shot(state, other)).then_some(found)
    });
    failed.collect()
}

/// Whether the problem shows a failure behind `front`: a service there is down or keeps crashing,
/// or a route of the stack or its authentication server fails too. Nothing declares that the requests need it, so it must
/// have failed at about the same time.
fn fails_behind(
    state: &State,
    links: &BTreeSet<(ServiceId, ServiceId)>,
    problem: &ClusterProblem,
    front: &Service,
    since: Timestamp,
) -> bool {
    let Some(service) = problem.id.parse().ok().and_then(|id| state.service(id)) else {
        return false;
    };
    let is_asked = links.contains(&(front.id, service.id));
    if problem.topic == ProblemTopic::Requests {
        let is_sibling = service.spec.stack().is_some_and(|it| front.spec.stack() == Some(it));
        return (is_sibling || is_asked || links.contains(&(service.id, front.id)))
            && problem.since.is_some_and(|it| it.0.0.abs_diff(since.0) <= COINCIDENCE.0);
    }
    let is_down = problem.topic == ProblemTopic::Tasks && problem.severity == Critical;
    (is_down || problem.since.is_some())
        && (is_asked || state.is_behind(service, front))
        && match state.incident((service.id.0, IncidentKind::Crashes)) {
            Some(_) if is_down => has_crashed_around(state, problem, since, COINCIDENCE),
            // One that has run since before the errors must not hide them.
            Some(_) => has_crashed_around(state, problem, since, CRASH_EFFECT),
            None => state
                .wanted_tasks(service.id)
                .any(|it| it.status.is_unready() || since <= it.status.since + COINCIDENCE),
        }
}

/// Whether the problem's service keeps crashing, and has done so soon after `at`, or up to `lead` before.
fn has_crashed_around(
    state: &State,
    problem: &ClusterProblem,
    at: Timestamp,
    lead: Millis,
) -> bool {
    let id: Option<ServiceId> = problem.id.parse().ok();
    id.and_then(|id| state.incident((id.0, IncidentKind::Crashes))).is_some_and(|it| {
        let is_near = |time: &Timestamp| (at - lead..=at + COINCIDENCE).contains(time);
        is_near(&it.since)
            || matches!(&it.evidence, IncidentEvidence::Occurrences(all) if all.iter().any(is_near))
    })
}

/// The node, and the ready peers to which its path is cut or flapping.
pub(crate) fn affected_nodes(state: &State, node: &Node) -> BTreeSet<NodeId> {
    let is_ready = |id| state.node(id).is_some_and(|it| it.status.state == NodeState::Ready);
    let peers = node.description.unreached_peers().chain(incidents::flapping_peers(state, node));
    let relays = node.description.alerts.iter().flat_map(|it| it.closed_relays());
    let peers = peers.chain(relays.filter_map(|host| Some(state.find_node(host).one()?.id)));
    peers.filter(|peer| is_ready(node.id) && is_ready(*peer)).chain([node.id]).collect()
}

/// Lets the node's first critical problem have effects, besides its cuts.
pub(super) fn mark_outage(of_node: &mut [ClusterProblem]) {
    let may_cause = |it: &&mut ClusterProblem| {
        it.key == OUTAGE || (it.severity == Critical && it.key.is_empty())
    };
    if let Some(first) = of_node.iter_mut().find(may_cause) {
        OUTAGE.clone_into(&mut first.key);
    }
}

/// Whether the service's update has failed for its answers, or a deploy that began `after` that time.
fn has_bad_release(state: &State, service: &Service, after: Timestamp) -> bool {
    let revision = service.spec.stack().and_then(|it| state.stack(it)?.newest());
    let deploy =
        revision.filter(|it| it.at > after).and_then(|it| it.terms.routes.get(&service.spec.name));
    deploy.is_some_and(|it| it.answers.are_worse())
        || service.answers().is_some_and(|it| it.are_worse())
}

impl NodeCause<'_> {
    /// The other is its flapping, or the same broken path as another node or layer sees it.
    fn includes(&self, other: &NodeCause<'_>, problems: &[ClusterProblem]) -> bool {
        let (ours, theirs) = (&problems[self.index], &problems[other.index]);
        let shared = self.nodes.intersection(&other.nodes).count();
        (theirs.since.is_some()
            && !is_harmless_cut(ours)
            && (self.node.id == other.node.id || shared > 1))
            || (is_cut(ours) && is_cut(theirs) && shared == 2 && self.nodes == other.nodes)
            || (ours.remedy == theirs.remedy && shared > 0)
    }

    /// Whether it explains an incident: tasks of the service, of its stack or on its networks were there.
    fn harms(&self, state: &State, service: &Service, since: Timestamp) -> bool {
        let status = &self.node.status;
        let is_flapping = state.incident((self.node.id.0, IncidentKind::Flapping)).is_some();
        let is_lost = status.state != NodeState::Ready && !is_flapping;
        if is_lost
            && (status.since.0.abs_diff(since.0) > COINCIDENCE.0
                || has_bad_release(state, service, status.since))
        {
            return false;
        }
        // A deploy between the loss and the first failure is the nearer cause.
        let mut incidents = state
            .incidents_of(service.id.0)
            .filter(|(_, it)| !is_lost || it.deploy.is_none_or(|it| it.at <= status.since));
        if !incidents.any(|(_, it)| it.since == since && !it.suspects.is_disjoint(&self.nodes)) {
            return false;
        }
        self.nodes.iter().any(|it| has_related_task(state, *it, service, since))
    }

    /// Whether its cut lies in the service's way. Requests that reach no task need one beyond it. For a
    /// task's own errors and crashes there must be one on either side.
    fn separates(
        &self,
        state: &State,
        service: &Service,
        effect: &ClusterProblem,
        since: Timestamp,
    ) -> bool {
        let has_task = |node: &NodeId| has_related_task(state, *node, service, since);
        let mut beyond = self.nodes.iter().filter(|it| **it != self.node.id).peekable();
        let errors = state.incident((service.id.0, IncidentKind::Errors));
        let is_unreached =
            effect.topic == ProblemTopic::Requests && errors.is_some_and(|it| !it.is_answered);
        (beyond.peek().is_none() || beyond.any(has_task))
            && (is_unreached || has_task(&self.node.id))
    }
}

/// Whether a task of the service, of its stack or on its networks has been on the node `since` then.
fn has_related_task(state: &State, node: NodeId, service: &Service, since: Timestamp) -> bool {
    let tasks = state.tasks_on(node);
    let present = tasks.filter(|it| !it.status.state.is_terminal() || it.status.since >= since);
    let (stack, networks) = (service.spec.stack(), &service.spec.task_template.networks);
    present.filter_map(|task| state.service(task.service)).any(|it| {
        let mut theirs = it.spec.task_template.networks.iter();
        it.id == service.id
            || (stack.is_some() && it.spec.stack() == stack)
            || theirs.any(|it| networks.iter().any(|own| own.target == it.target))
    })
}
