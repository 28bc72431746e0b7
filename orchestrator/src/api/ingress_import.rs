//! `/ingress/import`: runs [`traefik_import`] against this API, in the name of the request's client.

use std::sync::Arc;
use std::time::Duration;

use axum::{Extension, Router};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use model::access::{AUDIT_HEADER, AuditOutcome, AuditRecord, PERMISSIONS_HEADER, RECORD_PATH};
use model::api::{EXACT_STATES_HEADER, ImportRequest, USER_HEADER};
use percent_encoding::percent_decode_str;
use tokio_util::sync::CancellationToken;
use traefik_import::{Incomplete, Refused, Transport};
use transport::client::{HttpBody, boxed, full, send};

use super::Api;
use super::caller::{self, Caller};
use super::request::JsonBody;
use super::response::{ApiError, ApiResult, json, ok};

/// Ends an import whose node has stopped in the middle of an answer.
const TIMEOUT: Duration = Duration::from_secs(300);
/// In bytes.
const PIPE_SIZE: usize = 64 << 10;

/// The API of whichever manager leads, so that an import outlasts its own manager's leadership.
#[derive(Clone)]
pub struct Forwarding(pub Router);

pub(super) async fn run(
    api: Api,
    forwarding: Option<Extension<Forwarding>>,
    headers: HeaderMap,
    JsonBody(request): JsonBody<ImportRequest>,
) -> ApiResult {
    if request.service.is_empty() {
        return Err(ApiError::bad_request("Service is missing: name the service of Traefik"));
    }
    let router = forwarding.map_or_else(|| api.router(), |Extension(it)| it.0);
    let own = Loopback { router, headers, caller: caller::current() };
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
            let message = format!("{error:#}");
            let Some(Incomplete(report)) = error.downcast_ref::<Incomplete>() else {
                return Err(ApiError::new(status, message));
            };
            Ok(json(status, &serde_json::json!({"message": message, "Report": report})))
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
            let line = format!("{} {}", request.method(), request.uri());
            let line = percent_decode_str(&line).decode_utf8_lossy().into_owned();
            let is_audited =
                request.method() != Method::GET || request.uri().path().ends_with("/archive");
            let record = self.caller.audit.clone().filter(|_| is_audited);
            let record = record.map(|it| {
                AuditRecord { request: line, request_id: rand::random(), ..it }.bounded()
            });
            let headers = request.headers_mut();
            headers.insert(EXACT_STATES_HEADER, HeaderValue::from_static("exact"));
            for name in [USER_HEADER, PERMISSIONS_HEADER] {
                if let Some(value) = self.headers.get(name) {
                    headers.insert(name, value.clone());
                }
            }
            if let Some(record) = &record {
                headers
                    .insert(AUDIT_HEADER, HeaderValue::from_bytes(&serde_json::to_vec(record)?)?);
            }
            let response = self.serve(request).await?;
            if let Some(record) = record.filter(|_| !response.headers().contains_key(AUDIT_HEADER))
            {
                self.record(record, response.status()).await?;
            }
            anyhow::Ok(response)
        })
    }
}

impl Loopback {
    async fn serve(&self, request: Request<Bytes>) -> anyhow::Result<Response<HttpBody>> {
        // A connection, because forwarding a port upgrades it.
        let (near, far) = tokio::io::duplex(PIPE_SIZE);
        let service = TowerToHyperService::new(self.router.clone());
        let server = http1::Builder::new().serve_connection(TokioIo::new(far), service);
        tokio::spawn(server.with_upgrades());
        Ok(send(near, request.map(full)).await?.map(boxed))
    }

    /// Records a request that wrote no entry, as an agent does for its clients.
    async fn record(&self, record: AuditRecord, status: StatusCode) -> anyhow::Result<()> {
        let (outcome, detail) = match status.as_u16() {
            ..400 => (AuditOutcome::Ok, String::new()),
            503 | 504 => (AuditOutcome::Unknown, status.to_string()),
            _ => (AuditOutcome::Failed, status.to_string()),
        };
        let body = serde_json::to_vec(&[AuditRecord { outcome, detail, ..record }])?;
        let written =
            self.serve(Request::post(RECORD_PATH).body(Bytes::from(body))?).await?.status();
        // Levels without an audit log answer 400.
        anyhow::ensure!(!written.is_server_error(), "cannot write the audit log: {written}");
        Ok(())
    }
}
