//! Puts the results of port checks into words.

use std::collections::{BTreeMap, BTreeSet};

use model::object::{ANY_PORT, RolloutState, Service, Task};
use model::wire::orders::{OnListenTimeout, PortCheck};
use model::{Millis, TaskState, Timestamp};

use super::explain::host;
use crate::State;
use crate::english::{capital, counted};
use crate::port_check::{self, PortEvidence, evidence};

pub(super) const REMEDY: &str = "Make the program listen on 0.0.0.0 at that port, or correct the \
    file: a route takes the container's port, not a published one. For a slow start, raise \
    `listen_timeout` in `x-upstream`.";

pub(super) const QUIT: &str = "the server exited with 0, and its restart policy starts no other";

/// The most warnings about hosts that do not check.
const MAX_UNCHECKED: usize = 3;

/// With the notifier's delay, an outage is announced within two minutes.
const UNSERVED_AFTER: Millis = Millis::from_secs(75);

fn live<'a>(state: &'a State, service: &Service) -> impl Iterator<Item = &'a Task> {
    state.wanted_tasks(service.id).filter(|task| !state.is_unreachable(task))
}

/// Whether the task was to serve ports, and has ended for good.
pub(super) fn has_quit(state: &State, service: &Service, task: &Task) -> bool {
    port_check::has_quit(service, task)
        && port_check::of(state, service).is_some()
        && !crate::one_shot::is_one_shot(state, service)
}

/// The warning for published ports that need not be open, if a task listens on none of them.
pub(super) fn unused(state: &State, service: &Service) -> Option<String> {
    let check =
        port_check::ordered(state, service).filter(|_| port_check::of(state, service).is_none())?;
    let why = live(state, service).find_map(|task| all_closed(&check, task))?;
    Some(format!("{why}. To wait for a slow start, add a health check"))
}

/// What an update waits for while a running task does not listen yet, and no other text says so.
pub(super) fn awaited(state: &State, service: &Service) -> Option<String> {
    service.rollout.as_ref().filter(|it| it.state == RolloutState::Running)?;
    let check = port_check::pacing(state, service).filter(|it| it.ports.contains(&ANY_PORT))?;
    let mut new = live(state, service).filter(|it| service.is_current(it.template));
    new.any(|it| matches!(evidence(Some(&check), it), PortEvidence::Pending(Some(_))))
        .then(|| "waiting for a new task to listen, as the old ones did".to_owned())
}

fn all_closed(check: &PortCheck, task: &Task) -> Option<String> {
    match evidence(Some(check), task) {
        PortEvidence::Pending(Some(it)) | PortEvidence::Closed(it) if it.closed == it.ports => {
            it.problem()
        }
        _ => None,
    }
}

/// Why nothing has answered on the published TCP ports for a while. No proxy counts requests there.
pub(super) fn unserved(state: &State, service: &Service, now: Timestamp) -> Option<String> {
    let check = port_check::ordered(state, service)
        .filter(|it| it.is_passive && !state.is_service_held(service))?;
    let reasons = live(state, service).map(|task| {
        let is_restarting = task.restarts.has_run && task.status.state < TaskState::Running;
        all_closed(&check, task)
            .or_else(|| is_restarting.then(|| "its tasks are still starting".to_owned()))
            .filter(|_| now.since(task.meta.created_at) >= UNSERVED_AFTER)
    });
    reasons.collect::<Option<Vec<_>>>()?.pop()
}

/// The problem of each routed port that has stayed closed, or that no task opens in a paused update.
pub(super) fn closed(state: &State, service: &Service) -> BTreeMap<u16, String> {
    let Some(check) = port_check::of(state, service) else { return BTreeMap::new() };
    if live(state, service).any(|task| has_quit(state, service, task)) {
        return check.ports.iter().map(|port| (*port, QUIT.to_owned())).collect();
    }
    let is_down = check.on_timeout == OnListenTimeout::Wait
        && !live(state, service).any(|task| task.status.serves());
    let found = live(state, service).filter_map(|task| match evidence(Some(&check), task) {
        PortEvidence::Pending(status) if is_down => status,
        other => other.closed(),
    });
    let found: Vec<_> = found.collect();
    let all = counted(live(state, service).count() as u64, "task");
    let problems = check.ports.iter().filter_map(|port| {
        let mut refusing = found.iter().filter(|status| status.closed.contains(port));
        let problem = refusing.next()?.problem_of(*port);
        Some((*port, format!("{problem} ({} of {all})", 1 + refusing.count())))
    });
    problems.collect()
}

/// Whether no task accepts on any routed port.
pub(super) fn reaches_nothing(state: &State, service: &Service) -> bool {
    let Some(check) = port_check::of(state, service) else { return false };
    let mut serving = live(state, service).filter(|task| task.status.serves());
    serving
        .all(|task| evidence(Some(&check), task).closed().is_some_and(|it| it.closed == it.ports))
}

/// Warnings about hosts whose tasks count as done without evidence.
pub(super) fn unchecked(state: &State, service: &Service) -> Vec<String> {
    let Some(check) = port_check::of(state, service) else { return Vec::new() };
    let tasks = live(state, service).filter(|task| {
        task.status.serves() && evidence(Some(&check), task) == PortEvidence::Unchecked
    });
    let old: BTreeSet<_> = state.old_nodes().map(|node| node.id).collect();
    let warnings = tasks.filter_map(|task| {
        let status = task.status.container.as_ref()?.port_status.as_deref();
        let too_old = old.contains(&task.node?).then_some("its agent is too old");
        let why = status.and_then(|status| status.fault.as_deref()).or(too_old)?;
        Some(format!("ports are not checked on {}: {why}", host(state, task)))
    });
    warnings.collect::<BTreeSet<_>>().into_iter().take(MAX_UNCHECKED).collect()
}

/// What `explain` adds to the problems of the routes.
pub(super) fn sentences(state: &State, service: &Service) -> Vec<String> {
    let Some(check) = port_check::of(state, service) else { return Vec::new() };
    let first = if closed(state, service).is_empty() {
        let mut serving = live(state, service).filter(|task| task.status.serves());
        let pending = serving.find_map(|task| evidence(Some(&check), task).problem());
        pending.map(|why| format!("Not ready yet: {why}."))
    } else {
        Some(REMEDY.to_owned())
    };
    let others = unchecked(state, service).into_iter().map(|text| format!("{}.", capital(&text)));
    first.into_iter().chain(others).collect()
}
