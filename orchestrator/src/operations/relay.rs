//! Passes the data of other nodes to an operation's node, and nothing else to anyone.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Json, Router};
use futures_util::{StreamExt as _, stream};
use model::NodeId;
use model::object::{Operation, OperationKind, OperationPhase};
use model::storage::VolumeName;
use model::wire::volumes::{CALL, RELAY, VolumeCall};
use orchestrator_core::volumes::operations::{is_ready, jobs};

use crate::backend::node_call::NodeCall;
use crate::backend::{ClusterApi, image_transfer};
use crate::sessions::RequestBody;
use crate::transport::AuthenticatedPeer;

type Cluster = Arc<dyn ClusterApi>;
type Refusal = (StatusCode, String);

const LOST: &str = "the other node was lost";

pub(crate) fn routes(cluster: Cluster) -> Router {
    Router::new()
        .route(
            &format!("{RELAY}/{{number}}/rsync/{{index}}"),
            post(rsync).layer(DefaultBodyLimit::disable()),
        )
        .route(&format!("{RELAY}/{{number}}/survey/{{index}}"), post(survey))
        .route(&format!("{RELAY}/{{number}}/image"), post(image))
        .with_state(cluster)
}

fn refused() -> Refusal {
    (StatusCode::FORBIDDEN, "no operation of this node needs that".to_owned())
}

fn unavailable(why: impl ToString) -> Refusal {
    (StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}

fn own_operation(
    cluster: &Cluster,
    peer: &AuthenticatedPeer,
    number: u64,
) -> Result<Arc<Operation>, Refusal> {
    let found = cluster.state().operation(number).cloned();
    found
        .filter(|it| {
            it.spec.node == peer.node
                && matches!(it.step.phase, OperationPhase::Copying | OperationPhase::Syncing)
        })
        .ok_or_else(refused)
}

fn source(operation: &Operation, index: usize) -> Result<(NodeId, VolumeName), Refusal> {
    let node =
        operation.spec.source.filter(|_| matches!(operation.spec.kind, OperationKind::Move { .. }));
    node.zip(jobs::destinations(&operation.spec).into_iter().nth(index).map(|(name, _)| name))
        .ok_or_else(refused)
}

/// A host that loses power closes no connection.
pub(super) async fn lost(cluster: &dyn ClusterApi, node: NodeId) {
    while is_ready(&cluster.state(), node) {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}

fn until_lost(cluster: Cluster, node: NodeId, body: RequestBody) -> Body {
    let chunks = stream::try_unfold(
        (body, Box::pin(async move { lost(&*cluster, node).await })),
        |(mut body, mut lost)| async move {
            let chunk = tokio::select! {
                chunk = body.next() => chunk.transpose()?,
                () = &mut lost => return Err(io::Error::other(LOST)),
            };
            Ok(chunk.map(|chunk| (chunk, (body, lost))))
        },
    );
    Body::from_stream(chunks)
}

async fn ask(
    cluster: &Cluster,
    node: NodeId,
    call: NodeCall,
) -> Result<crate::backend::NodeStream, Refusal> {
    tokio::select! {
        stream = call.open(&**cluster, node) => stream.map_err(|it| unavailable(format!("at the source, {it}"))),
        () = lost(&**cluster, node) => Err(unavailable(LOST)),
    }
}

async fn survey(
    State(cluster): State<Cluster>,
    peer: AuthenticatedPeer,
    Path((number, index)): Path<(u64, usize)>,
    Json(since): Json<Option<i64>>,
) -> Result<Body, Refusal> {
    let operation = own_operation(&cluster, &peer, number)?;
    let (node, volume) = source(&operation, index)?;
    let call = VolumeCall::Survey { volume, since, is_final: operation.holds_volumes() };
    let stream = ask(&cluster, node, NodeCall::post(CALL, &call)).await?;
    Ok(until_lost(cluster, node, stream.body))
}

async fn rsync(
    State(cluster): State<Cluster>,
    peer: AuthenticatedPeer,
    Path((number, index)): Path<(u64, usize)>,
    body: Body,
) -> Result<Body, Refusal> {
    let (node, volume) = source(&*own_operation(&cluster, &peer, number)?, index)?;
    let stream =
        ask(&cluster, node, NodeCall::post(CALL, &VolumeCall::Rsync { volume }).upgraded()).await?;
    let (mut chunks, input, watched) = (body.into_data_stream(), stream.input, cluster.clone());
    let forward = async move {
        while let Some(Ok(chunk)) = chunks.next().await
            && input.send(chunk).await.is_ok()
        {}
    };
    tokio::spawn(async move {
        tokio::select! { () = forward => {} () = lost(&*watched, peer.node) => {} }
    });
    Ok(until_lost(cluster, node, stream.body))
}

async fn image(
    State(cluster): State<Cluster>,
    peer: AuthenticatedPeer,
    Path(number): Path<u64>,
    Json(reference): Json<String>,
) -> Result<Response, Refusal> {
    let (operation, state) = (own_operation(&cluster, &peer, number)?, cluster.state());
    jobs::images(&state, &operation.spec)
        .iter()
        .find(|it| it.reference == reference)
        .ok_or_else(refused)?;
    let mut result = Ok(StatusCode::NO_CONTENT.into_response());
    for node in jobs::likely_holders(&state, &reference) {
        match image_transfer::save(&*cluster, node, &reference).await {
            Ok(Some(archive)) => return Ok(until_lost(cluster, node, archive).into_response()),
            Ok(None) => {}
            Err(error) => result = Err(unavailable(error)),
        }
    }
    result
}
