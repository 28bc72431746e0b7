//! Tracing of the work that API requests cause, per service.
//!
//! A request's own span ([`request`]) ends with its response, but the leader loop and the agents do
//! the work later. So the leader remembers for each service that a request has changed which span
//! was the cause ([`follow`]), until the service has converged. Plans made for it are caused by the
//! request ([`planned`]), orders by the plan ([`ordered`]); agents take it from there.
//!
//! The state is in memory and bounded; a leader change ends the trace. Without tracing, the cost is
//! one flag check.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime};

use axum::http::{HeaderMap, Method};
use model::api::Verdict;
use model::object::{Node, Revision};
use model::wire::orders::OrdersDelta;
use model::{ServiceId, TaskId};
use orchestrator_core::State;
use orchestrator_core::command::{AppliedEntry, Batch, Command};
use orchestrator_core::progress::judge;
use parking_lot::Mutex;
use telemetry::{SamplingDecision, Span, SpanKind, TRACEPARENT, TraceContext};

/// The instrumentation scope of the spans.
const SCOPE: &str = "orchestrator";

/// Services that are followed at the same time; further ones are not.
const MAX_FOLLOWED: usize = 1_024;

/// How long a service that never settles is followed.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(3_600);

/// How long a seemingly converged service is followed before its first plan: a drain, for example,
/// is written first and planned later.
const FIRST_PLAN_TIMEOUT: Duration = Duration::from_secs(10);

/// One process is one manager.
static FOLLOWED: Mutex<BTreeMap<String, Followed>> = Mutex::new(BTreeMap::new());

/// The trace of one request for one service.
struct Followed {
    /// The request's span: the cause of plans.
    request: TraceContext,
    /// The last plan for it: the cause of orders.
    plan: Option<TraceContext>,
    since: Instant,
    /// The log position of the requested change; none while it is in flight.
    written: Option<Revision>,
}

impl Followed {
    fn of(request: TraceContext, written: Option<Revision>) -> Followed {
        Followed { request, plan: None, since: Instant::now(), written }
    }

    fn latest(&self) -> TraceContext {
        self.plan.unwrap_or(self.request)
    }
}

/// Begins the span of a request. One that changes nothing has a span only if its client asked for it.
pub(crate) fn request(method: &Method, path: &str, headers: &HeaderMap) -> Span {
    if !telemetry::is_on() {
        return Span::none();
    }
    let said = headers.get(TRACEPARENT).and_then(|value| value.to_str().ok()).unwrap_or("");
    let reads = matches!(*method, Method::GET | Method::HEAD);
    let name = format!("{method} {}", pattern(path));
    let mut span = match SamplingDecision::read(said) {
        SamplingDecision::Of(cause) => Span::of(cause, SCOPE, name, SpanKind::Server),
        SamplingDecision::Nothing if !reads => Span::root(SCOPE, name, SpanKind::Server),
        SamplingDecision::Nothing | SamplingDecision::Unrecorded => Span::none(),
    };
    span.set("http.request.method", method.as_str());
    span.set("url.path", path);
    span
}

/// A path with its ids taken out, so that requests of a kind have one name.
fn pattern(path: &str) -> String {
    let mut words: Vec<&str> = path.split('/').skip(1).collect();
    if words.first().is_some_and(|first| first.starts_with("v1.")) {
        words.remove(0);
    }
    // `/stacks/shop`, but `/services/create`.
    if let Some(second) = words.get_mut(1).filter(|word| **word != "create") {
        *second = "{id}";
    }
    words.truncate(3);
    format!("/{}", words.join("/"))
}

/// A service that a request is about to change.
pub(crate) struct TracedChange {
    /// Which of the batch's commands it is.
    command: usize,
    service: String,
    request: TraceContext,
    /// Newly followed, because the plan may be computed before the proposal's response arrives.
    is_first: bool,
}

/// A change is about to be proposed. A service followed for an earlier request stays with that one
/// until this one is accepted.
#[must_use]
pub(crate) fn follow(state: &State, batch: &Batch) -> Vec<TracedChange> {
    let Some(request) = telemetry::current().first().copied() else { return Vec::new() };
    let mut names = BTreeMap::new();
    let name_of = |id: ServiceId| state.service(id).map(|service| service.spec.name.clone());
    for (index, command) in batch.commands.iter().enumerate() {
        match command {
            Command::CreateService { spec, .. } => drop(names.insert(spec.name.clone(), index)),
            Command::UpdateService { id, .. } | Command::RemoveService { id } => {
                names.extend(name_of(*id).map(|name| (name, index)));
            }
            Command::UpdateNode { id, .. } | Command::RemoveNode { id, .. } => {
                let here = state.tasks_on(*id);
                names.extend(here.filter_map(|task| Some((name_of(task.service)?, index))));
            }
            _ => {}
        }
    }
    let mut followed = FOLLOWED.lock();
    let mut changes = Vec::new();
    for (service, command) in names {
        let is_first = !followed.contains_key(&service);
        if is_first && followed.len() >= MAX_FOLLOWED {
            continue;
        }
        if is_first {
            followed.insert(service.clone(), Followed::of(request, None));
        }
        changes.push(TracedChange { command, service, request, is_first });
    }
    changes
}

/// Records the result of the proposal passed to [`follow`]; none if it is not known to be written.
pub(crate) fn written(requested: Vec<TracedChange>, applied: Option<&AppliedEntry>) {
    if requested.is_empty() {
        return;
    }
    let mut followed = FOLLOWED.lock();
    for TracedChange { command, service, request, is_first } in requested {
        let granted = applied.filter(|a| matches!(a.responses.get(command), Some(Ok(_))));
        let ours = followed.get_mut(&service).filter(|known| is_first && known.request == request);
        match (granted.map(|applied| applied.revision), ours) {
            (Some(at), Some(ours)) => ours.written = Some(at),
            (Some(at), None) => drop(followed.insert(service, Followed::of(request, Some(at)))),
            (None, Some(_)) => drop(followed.remove(&service)),
            (None, None) => {}
        }
    }
}

/// The planner ran from `began` until now: a span for each request that it worked for. Returns the
/// causes of each batch.
pub(crate) fn planned(
    state: &State,
    began: SystemTime,
    batches: &[Batch],
) -> Vec<Vec<TraceContext>> {
    let mut causes = vec![Vec::new(); batches.len()];
    if !telemetry::is_on() {
        return causes;
    }
    let mut followed = FOLLOWED.lock();
    if followed.is_empty() {
        return causes;
    }
    // One span for a request, however many of its services and batches there are.
    let mut spans: BTreeMap<TraceContext, Span> = BTreeMap::new();
    for (batch, causes) in batches.iter().zip(&mut causes) {
        let mut services: BTreeMap<ServiceId, u64> = BTreeMap::new();
        for service in batch.commands.iter().filter_map(|command| works_for(state, command)) {
            *services.entry(service).or_default() += 1;
        }
        for (id, commands) in services {
            let Some(name) = state.service(id).map(|service| &service.spec.name) else { continue };
            let Some(service) = followed.get_mut(name) else { continue };
            let span = spans.entry(service.request).or_insert_with(|| {
                let mut span = Span::of(service.request, SCOPE, "plan", SpanKind::Internal);
                span.began(began);
                span.set("swarm.revision", state.revision().0);
                span
            });
            span.set("swarm.service.name", name.as_str());
            span.set("swarm.commands", commands);
            service.plan = span.context();
            causes.extend(span.context().filter(|context| !causes.contains(context)));
        }
    }
    causes
}

/// The service that a planner command belongs to.
fn works_for(state: &State, command: &Command) -> Option<ServiceId> {
    let of = |task: TaskId| state.task(task).map(|task| task.service);
    match command {
        Command::CreateTask(task) => Some(task.service),
        Command::Assign { task, .. } | Command::SetDesired { task, .. } => of(*task),
        Command::StepRollout { service, .. } | Command::RollBack { service, .. } => Some(*service),
        _ => None,
    }
}

/// Adds each task's trace context to outgoing orders.
pub(crate) fn ordered(node: Option<&Node>, delta: &mut OrdersDelta) {
    if !telemetry::is_on() || delta.tasks.set.is_empty() {
        return;
    }
    let followed = FOLLOWED.lock();
    if followed.is_empty() {
        return;
    }
    let mut spans: BTreeMap<TraceContext, (Span, u64)> = BTreeMap::new();
    for (id, order) in &delta.tasks.set {
        let Some(service) = followed.get(&order.service_name) else { continue };
        let (span, tasks) = spans
            .entry(service.latest())
            .or_insert_with(|| (Span::of(service.latest(), SCOPE, "order", SpanKind::Producer), 0));
        *tasks += 1;
        if let Some(context) = span.context() {
            delta.traces.insert(*id, context.header());
        }
    }
    for (mut span, tasks) in spans.into_values() {
        span.set("swarm.node.name", node.map_or("", |node| &node.description.hostname));
        span.set("swarm.revision", delta.to.revision.0);
        span.set("swarm.tasks", tasks);
    }
}

/// Stops following services that have converged, or never will.
pub(crate) fn settle(state: &State) {
    if !telemetry::is_on() {
        return;
    }
    // The index of names leaves out services that are being removed.
    let being_removed = LazyCell::new(|| {
        let services = state.services().filter(|service| service.removed.is_some());
        services.map(|service| &service.spec.name).collect::<BTreeSet<_>>()
    });
    FOLLOWED.lock().retain(|name, service| {
        if service.since.elapsed() > FOLLOW_TIMEOUT {
            return false;
        }
        if service.written.is_none_or(|revision| state.revision() < revision) {
            return true;
        }
        let Some(known) = state.service_named(name) else { return being_removed.contains(name) };
        let is_settled = judge(state, known, state.clock()).verdict != Verdict::Waiting;
        !is_settled || (service.plan.is_none() && service.since.elapsed() < FIRST_PLAN_TIMEOUT)
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_of_a_kind_have_one_name() {
        for (path, name) in [
            ("/v1.41/services/create", "/services/create"),
            ("/services/4fa/update", "/services/{id}/update"),
            ("/v1.51/stacks/shop", "/stacks/{id}"),
            ("/nodes", "/nodes"),
            ("/dashboard/assets/x/y.js", "/dashboard/{id}/x"),
            ("/", "/"),
        ] {
            assert_eq!(pattern(path), name, "{path}");
        }
    }
}
