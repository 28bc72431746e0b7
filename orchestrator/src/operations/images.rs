//! Copies a built image for a client or a node that waits for it.

use std::time::Duration;

use model::NodeId;
use model::built_image::{ReceivedImage, is_built};
use model::object::{OperationKind, OperationPhase, OperationSpec};
use orchestrator_core::Batch;
use orchestrator_core::command::{StepResult, VolumeChange};
use orchestrator_core::upgrade::Feature;
use tokio::time::timeout;

use super::{begin, changed, queries};
use crate::backend::{ApiError, ApiResult, ClusterApi};

/// A manager that is cut off sees no change, and learns of that only by reading.
const RECHECK: Duration = Duration::from_secs(5);

/// Begins or joins the operation, and waits for its end. The caller has other nodes to try, so the
/// first error fails it. One whose caller is gone retries by itself.
pub(crate) async fn copy(
    cluster: &dyn ClusterApi,
    image: &str,
    from: NodeId,
    to: NodeId,
    by: Option<String>,
) -> ApiResult<ReceivedImage> {
    if !is_built(image) {
        return Err(ApiError::bad_request(format!("{image:?} is not the name of a built image")));
    }
    if !cluster.state().has(Feature::Operations) {
        let sent = queries::copy_image(cluster, image, from, to).await;
        return sent.map_err(|it| ApiError::unavailable(it.message));
    }
    let kind = OperationKind::ImageCopy { image: image.to_owned(), to: vec![to] };
    let number = begin(cluster, OperationSpec { node: from, ..kind.into() }, by).await?;
    loop {
        let state = cluster.read().await?;
        let operation = number.and_then(|it| state.operation(it)).cloned();
        let operation =
            operation.ok_or_else(|| ApiError::unavailable("the copy is not recorded"))?;
        let (number, step, sent) = (operation.number, operation.step, &operation.outcome);
        match (step.phase, operation.error.clone()) {
            (OperationPhase::Done, _) => {
                return Ok(ReceivedImage { bytes: sent.bytes, layers: sent.layers as usize });
            }
            (phase, why) if phase.is_final() => {
                return Err(ApiError::unavailable(
                    why.as_deref().unwrap_or("the copy was cancelled"),
                ));
            }
            (_, Some(why)) => {
                let end = VolumeChange::Step { number, step, result: StepResult::Failed(why) };
                drop(
                    cluster.propose(Batch { commands: vec![end.into()], base: None }, None).await?,
                );
            }
            (_, None) => {}
        }
        let _ = timeout(RECHECK, changed(cluster, state)).await;
    }
}
