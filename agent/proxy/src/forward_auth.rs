//! Asks another server whether a request may pass, the way Traefik does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::header::{CONTENT_LENGTH, EXPECT, HOST};
use http::{Method, Request, StatusCode, Version};
use model::ServiceId;
use model::routing::{AuthServer, ForwardAuth};
use transport::client::{self, BoxError, error_chain, full};

use crate::body::{Reply, RequestBody, reply};
use crate::exchange::{Exchange, remove_hop_by_hop, remove_where, value};
use crate::service::{SendOptions, Service};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Enough for a login page.
const MAX_RESPONSE: usize = 1 << 20;

/// Any status but 2xx refuses the request, and the client gets that response.
pub(crate) async fn check(
    auth: &ForwardAuth,
    exchange: &mut Exchange,
    services: &BTreeMap<ServiceId, Arc<Service>>,
) -> Result<(), Reply> {
    remove_where(&mut exchange.head.headers, |name| {
        // The server needs the client's credentials even if it replaces them.
        !matches!(name, "authorization" | "cookie")
            && auth.headers.iter().any(|header| header == name)
    });
    let asked = tokio::time::timeout(TIMEOUT, ask(auth, exchange, services)).await;
    let response = asked.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
        tracing::debug!(
            server = auth.url.host(),
            error = error_chain(&*error),
            "forward authentication failed"
        );
        reply(StatusCode::BAD_GATEWAY, "the authentication server did not respond")
    })?;
    if !response.status().is_success() {
        return Err(response);
    }
    for name in &auth.headers {
        exchange.head.headers.remove(name);
        for value in response.headers().get_all(name) {
            exchange.head.headers.append(name, value.clone());
        }
    }
    Ok(())
}

async fn ask(
    auth: &ForwardAuth,
    exchange: &Exchange,
    services: &BTreeMap<ServiceId, Arc<Service>>,
) -> Result<Reply, BoxError> {
    let mut head = exchange.head.clone();
    head.headers.insert("x-forwarded-method", value(head.method.as_str()));
    head.headers.insert("x-forwarded-uri", value(&head.uri.to_string()));
    head.headers.remove(CONTENT_LENGTH);
    head.headers.remove(EXPECT);
    (head.method, head.version, head.uri) = (Method::GET, Version::HTTP_11, auth.url.clone());
    let (response, _in_flight) = match auth.server {
        AuthServer::External => {
            (transport::web::fetch(Request::from_parts(head, full("")), None).await?, None)
        }
        AuthServer::Service(id, port) => {
            head.headers.extend(auth.url.authority().map(|host| (HOST, value(host.as_str()))));
            head.uri = auth.url.path_and_query().cloned().map(Into::into).unwrap_or_default();
            let options = SendOptions { port, h2c: false, timeout: None, sticky: None };
            let sent = services
                .get(&id)
                .ok_or("no such service")?
                .send(&head, RequestBody::default(), options)
                .await;
            let (response, in_flight) = sent.map_err(|refusal| refusal.status().to_string())?;
            (response, Some(in_flight))
        }
    };
    // Reading it to its end frees the connection for the next request.
    let (mut head, body) = response.into_parts();
    remove_hop_by_hop(&mut head.headers);
    Ok(Reply::from_parts(head, full(client::read(body, MAX_RESPONSE).await?)))
}
