//! Asks another server whether a request may pass, the way Traefik does.

use std::time::Duration;

use http::header::{CONTENT_LENGTH, EXPECT, HOST, SET_COOKIE};
use http::{HeaderValue, Method, Request, StatusCode, Version};
use model::routing::{AuthServer, ForwardAuth};
use transport::client::{self, BoxError, error_chain, full};

use crate::body::{Reply, RequestBody, reply};
use crate::exchange::Exchange;
use crate::forwarding::FORWARDED_HOST;
use crate::headers::{is_forwarding_header, remove_hop_by_hop, remove_named, remove_where, value};
use crate::service::{SendOptions, Services};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Any status but 2xx refuses the request, and the client gets that response.
pub(crate) async fn check(
    auth: &ForwardAuth,
    exchange: &mut Exchange,
    services: &Services,
) -> Result<(), Reply> {
    remove_where(&mut exchange.head.headers, |name| {
        // The server needs the client's credentials even if it replaces them.
        !matches!(name, "authorization" | "cookie") && is_replaced(auth, name)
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
    let headers = &mut exchange.head.headers;
    remove_where(headers, |name| is_replaced(auth, name));
    for (name, value) in response.headers() {
        if is_replaced(auth, name.as_str()) {
            headers.append(name, value.clone());
        }
    }
    let is_listed = |cookie: &&HeaderValue| {
        let name = cookie.as_bytes().split(|byte| *byte == b'=').next().unwrap_or_default();
        auth.cookies.iter().any(|listed| listed.as_bytes() == name)
    };
    let cookies = response.headers().get_all(SET_COOKIE).iter();
    exchange.cookies.extend(cookies.filter(is_listed).cloned());
    Ok(())
}

/// A wide pattern leaves alone what describes the request itself.
fn is_replaced(auth: &ForwardAuth, name: &str) -> bool {
    const OWN: [&str; 6] = [
        "content-length",
        "x-forwarded-for",
        "x-forwarded-host",
        "x-forwarded-port",
        "x-forwarded-proto",
        "x-real-ip",
    ];
    let is_listed = auth.headers.iter().any(|header| header == name);
    name != "host" && (is_listed || auth.sets(name) && !OWN.contains(&name))
}

async fn ask(
    auth: &ForwardAuth,
    exchange: &Exchange,
    services: &Services,
) -> Result<Reply, BoxError> {
    let mut head = exchange.head.clone();
    // The server judges the host that was routed, whatever a proxy before us has passed on.
    let host = head.headers.remove(HOST);
    head.headers.extend(host.map(|host| (FORWARDED_HOST, host)));
    if !auth.request_headers.is_empty() {
        let is_listed = |name: &str| auth.request_headers.iter().any(|header| header == name);
        remove_named(&mut head.headers, |name| !is_listed(name) && !is_forwarding_header(name));
    }
    head.headers.insert("x-forwarded-method", value(head.method.as_str()));
    head.headers.insert("x-forwarded-uri", value(&head.uri.to_string()));
    head.headers.remove(CONTENT_LENGTH);
    head.headers.remove(EXPECT);
    (head.version, head.uri) = (Version::HTTP_11, auth.url.clone());
    if !auth.keeps_method {
        head.method = Method::GET;
    }
    let (response, _in_flight) = match auth.server {
        AuthServer::External => {
            (transport::web::fetch(Request::from_parts(head, full("")), None, None).await?, None)
        }
        AuthServer::Service(id, port) => {
            head.headers.extend(auth.url.authority().map(|host| (HOST, value(host.as_str()))));
            head.uri = auth.url.path_and_query().cloned().map(Into::into).unwrap_or_default();
            let service = services.get(&id).ok_or("no such service")?;
            let sent =
                service.send(&head, RequestBody::default(), SendOptions::to(port), None).await;
            let (response, in_flight) = sent.map_err(|refusal| refusal.status().to_string())?;
            (response, Some(in_flight))
        }
    };
    // Reading it to its end frees the connection for the next request.
    let (mut head, body) = response.into_parts();
    remove_hop_by_hop(&mut head.headers);
    Ok(Reply::from_parts(head, full(client::read(body, auth.max_response).await?)))
}
