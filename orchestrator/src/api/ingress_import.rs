//! `/ingress/import`: runs [`traefik_import`] against this API, in the name of the request's client.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use model::access::{AUDIT_HEADER, AuditRecord, PERMISSIONS_HEADER};
use model::api::{EXACT_STATES_HEADER, ImportRequest, USER_HEADER};
use tokio_util::sync::CancellationToken;
use traefik_import::{Refused, Transport};
use transport::client::{HttpBody, boxed, full, send};

use super::Api;
use super::caller::{self, Caller};
use super::request::JsonBody;
use super::response::{ApiError, ApiResult, ok};

/// Ends an import whose node has stopped in the middle of an answer.
const TIMEOUT: Duration = Duration::from_secs(300);
/// In bytes.
const PIPE_SIZE: usize = 64 << 10;

pub(super) async fn run(
    api: Api,
    headers: HeaderMap,
    JsonBody(request): JsonBody<ImportRequest>,
) -> ApiResult {
    if request.service.is_empty() {
        return Err(ApiError::bad_request("Service is missing: name the service of Traefik"));
    }
    let own = Loopback { router: api.router(), headers, caller: caller::current() };
    let (runtime, cancel) = (tokio::runtime::Handle::current(), CancellationToken::new());
    let _when_the_client_leaves = cancel.clone().drop_guard();
    // It parses large files, and must outlive its client to remove the copy of Traefik.
    let import = tokio::task::spawn_blocking(move || {
        runtime.block_on(async {
            tokio::time::timeout(TIMEOUT, traefik_import::run(&own, &request, &cancel)).await
        })
    });
    match import.await.map_err(ApiError::internal)? {
        Ok(Ok(report)) => ok(&report),
        Ok(Err(error)) => {
            let status = Refused::status_of(&error).unwrap_or(StatusCode::CONFLICT);
            Err(ApiError::new(status, format!("{error:#}")))
        }
        Err(_) => {
            Err(ApiError::new(StatusCode::GATEWAY_TIMEOUT, "the import timed out; repeat it"))
        }
    }
}

/// Serves requests as if the client had sent them, so each is authorized, admitted and audited.
struct Loopback {
    router: Router,
    headers: HeaderMap,
    caller: Arc<Caller>,
}

impl Transport for Loopback {
    fn call(
        &self,
        mut request: Request<Bytes>,
    ) -> LocalBoxFuture<'_, anyhow::Result<Response<HttpBody>>> {
        Box::pin(async move {
            let line = format!("{} {}", request.method(), request.uri().path());
            let headers = request.headers_mut();
            headers.insert(EXACT_STATES_HEADER, HeaderValue::from_static("exact"));
            for name in [USER_HEADER, PERMISSIONS_HEADER] {
                if let Some(value) = self.headers.get(name) {
                    headers.insert(name, value.clone());
                }
            }
            if let Some(record) = self.caller.audit.clone() {
                let record = AuditRecord { request: line, request_id: rand::random(), ..record };
                headers
                    .insert(AUDIT_HEADER, HeaderValue::from_bytes(&serde_json::to_vec(&record)?)?);
            }
            // A connection, because forwarding a port upgrades it.
            let (near, far) = tokio::io::duplex(PIPE_SIZE);
            let service = TowerToHyperService::new(self.router.clone());
            let server = http1::Builder::new().serve_connection(TokioIo::new(far), service);
            tokio::spawn(server.with_upgrades());
            anyhow::Ok(send(near, request.map(full)).await?.map(boxed))
        })
    }
}
