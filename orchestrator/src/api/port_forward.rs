//! `/tasks/{id}/port-forward`: one TCP connection to a port of a task, published or not.

use axum::extract::{Path, Request};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse as _;
use model::wire::agent_call::{CONNECT, ContainerPort};

use super::node_call::NodeCall;
use super::request::Params;
use super::response::{ApiError, ApiResult};
use super::{Api, raw_stream, tasks};

/// Switches to a raw stream, as Docker's `attach` does.
pub(super) async fn connect(
    api: Api,
    Path(id): Path<String>,
    params: Params,
    mut request: Request,
) -> ApiResult {
    let Ok(port @ 1..) = params.text("port").parse::<u16>() else {
        return Err(ApiError::bad_request("invalid port: expected a number from 1 to 65535"));
    };
    if !request.headers().contains_key(header::UPGRADE) {
        return Err(ApiError::bad_request(
            "expected the headers Connection: Upgrade and Upgrade: tcp",
        ));
    }
    let client = hyper::upgrade::on(&mut request);
    let (node, container) = tasks::running_container(&*api.read().await?, &id)?;
    let call = NodeCall::post(CONNECT, &ContainerPort { container, port }).upgraded();
    tokio::spawn(raw_stream::copy_both_ways(client, call.open(api.cluster(), node).await?));
    let headers = [(header::CONNECTION, "Upgrade"), (header::UPGRADE, "tcp")];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}
