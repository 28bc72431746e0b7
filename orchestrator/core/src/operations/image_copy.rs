//! Copies a built image between nodes: for a task, or so that it outlasts the loss of a node.

use model::object::{OperationKind, OperationOutcome, OperationPhase, OperationSpec};
use model::wire::volumes::JobError;
use model::{Millis, Timestamp};

use super::{Facts, Pending, Step};
use crate::State;
use crate::volumes::operations::is_ready;

/// How long a copy that was given up is not tried between the same nodes.
const RETRY_AFTER: Millis = Millis::from_secs(300);

/// Whether to begin a copy that is missing.
#[must_use]
pub fn is_due(state: &State, spec: &OperationSpec, now: Timestamp) -> bool {
    state.all_operations().filter(|it| it.spec == *spec).all(|it| match it.step.phase {
        OperationPhase::Done => true,
        phase => phase.is_final() && now.since(it.since) >= RETRY_AFTER,
    })
}

/// Copies from the spec's node.
///
/// # Errors
/// That of the last target, if none takes the image.
pub fn step(state: &State, spec: &OperationSpec, facts: &Facts) -> Step<OperationOutcome> {
    let OperationKind::ImageCopy { image, to } = &spec.kind else {
        return Ok(OperationOutcome::default());
    };
    // A node receives one at a time, so that layers that two images share travel once.
    let mut open = state.all_operations().filter(|it| !it.is_cleaned_up).map(|it| &it.spec);
    let first = open.find(|it| matches!(&it.kind, OperationKind::ImageCopy { to: other, .. } if other.first() == to.first()));
    if first.is_some_and(|first| first != spec) {
        return Err(Pending::Wait(None));
    }
    let mut error = JobError::permanent("its nodes are no longer ready");
    for node in to.iter().filter(|it| is_ready(state, spec.node) && is_ready(state, **it)) {
        match facts.copy_image(image, spec.node, *node) {
            Err(Pending::Failed(failure)) if failure.is_transient => error = failure,
            Err(pending) => return Err(pending),
            Ok(sent) => {
                let layers = u32::try_from(sent.layers).unwrap_or(u32::MAX);
                return Ok(OperationOutcome { bytes: sent.bytes, layers, ..Default::default() });
            }
        }
    }
    Err(error.into())
}
