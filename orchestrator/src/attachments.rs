//! Serves nodes' requests for the addresses of their standalone containers.

use axum::extract::State as Shared;
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use model::FeatureLevel;
use model::wire::attachments::{AttachmentReport, REPORT, RESERVE, ReserveRequest, Reserved};
use orchestrator_core::command::{Batch, Command, Response};
use orchestrator_core::state::Lookup;
use orchestrator_core::{CommandError, State, upgrade};

use crate::host::clock;
use crate::log::Log;
use crate::transport::AuthenticatedPeer;

type Rejection = (StatusCode, String);

pub(crate) fn routes(log: Log<State>) -> Router {
    Router::new().route(RESERVE, post(reserve)).route(REPORT, post(report)).with_state(log)
}

async fn reserve(
    Shared(log): Shared<Log<State>>,
    peer: AuthenticatedPeer,
    Json(request): Json<ReserveRequest>,
) -> Result<Json<Reserved>, Rejection> {
    let ReserveRequest { network: name, address, mac } = request;
    let network = match log.read().await.map_err(unavailable)?.state.find_network(&name) {
        Lookup::One(network) if network.spec.attachable => network.id,
        Lookup::One(_) => {
            let text = format!(
                "rpc error: code = PermissionDenied desc = network {name} not manually attachable"
            );
            return Err((StatusCode::FORBIDDEN, text));
        }
        Lookup::None => return Err((StatusCode::NOT_FOUND, format!("network {name} not found"))),
        Lookup::Several => {
            return Err((StatusCode::BAD_REQUEST, format!("network {name} is ambiguous")));
        }
    };
    match write(&log, Command::ReserveAddress { node: peer.node, network, address, mac }).await? {
        Response::Reserved(reserved) => Ok(Json(reserved)),
        _ => Err(unavailable("no address was reserved")),
    }
}

async fn report(
    Shared(log): Shared<Log<State>>,
    peer: AuthenticatedPeer,
    Json(reports): Json<Vec<AttachmentReport>>,
) -> Result<Json<()>, Rejection> {
    if !reports.iter().flat_map(|it| &it.container).all(|it| it.is_within_limits()) {
        return Err((StatusCode::BAD_REQUEST, "a container has too many or too long names".into()));
    }
    write(&log, Command::ReportAttachments { node: peer.node, reports }).await.map(|_| Json(()))
}

async fn write(log: &Log<State>, command: Command) -> Result<Response, Rejection> {
    // An older manager could not read the entry.
    if log.state().state.level() < FeatureLevel::V3 {
        let steps = upgrade::remaining_steps(&log.state().state);
        let text = format!("not available until the cluster's upgrade is finished; {steps}");
        return Err((StatusCode::BAD_REQUEST, text));
    }
    let batch = Batch { commands: vec![command], base: None };
    let done = log.propose_batch(clock(), None, batch).await.map_err(unavailable)?;
    let response = done.applied.responses.first().cloned().unwrap_or(Ok(Response::Done));
    response.map_err(|error| match error {
        CommandError::Exists { message } => (StatusCode::CONFLICT, message),
        error => (StatusCode::BAD_REQUEST, error.to_string()),
    })
}

fn unavailable(error: impl ToString) -> Rejection {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}
