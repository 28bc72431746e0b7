//! Whether the services that a move, backup or restore has stopped run again.
//!
//! This is no phase of the operation: the data is in place whatever becomes of them, and a failed
//! operation would say that it is not. The rule is that of the `volume` commands, [`model::wait`].

use model::api::Verdict;
use model::object::{Goal, OperationSpec, Revision};
use model::wait::{Tracker, WaitState};
use model::{Millis, Timestamp};

use super::{Facts, Step};
use crate::State;
use crate::diagnosis::progress;
use crate::volumes::operations::describe;

/// The verdict at this moment, for an operation that is done.
///
/// # Errors
/// If it has to ask which nodes lag.
pub fn verdict(
    state: &State,
    spec: &OperationSpec,
    facts: &Facts,
    now: Timestamp,
) -> Step<Verdict> {
    if crate::volumes::left_waiting(state, spec).is_some() {
        return Ok(Verdict::GaveUp);
    }
    let mut verdict = Verdict::Converged;
    for service in describe::stopped_services(state, spec) {
        let mut report = progress::report(state, service, Vec::new(), now);
        if let Some(revision) = report.revision {
            progress::add_lagging(&mut report, state, facts.lagging_nodes(Revision(revision))?);
        }
        // Without tasks there is nothing to watch.
        let verify = (report.wanted == 0).then(|| Millis(0).into());
        let status = Tracker::default().see(Goal::Rest, report, verify, now);
        match (status.state, status.progress.verdict) {
            (WaitState::Failed, Verdict::GaveUp) => return Ok(Verdict::GaveUp),
            (WaitState::Failed, _) => return Ok(Verdict::Paused),
            _ if status.is_done(true) => {}
            _ => verdict = Verdict::Waiting,
        }
    }
    Ok(verdict)
}
