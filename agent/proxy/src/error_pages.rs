//! Replaces the body of an error response by a page of another service.

use http::header::{
    AUTHORIZATION, CONTENT_LENGTH, COOKIE, EXPECT, HOST, IF_MATCH, IF_MODIFIED_SINCE,
    IF_NONE_MATCH, IF_UNMODIFIED_SINCE, RANGE, RETRY_AFTER, WWW_AUTHENTICATE,
};
use http::{Method, Version};
use model::Millis;
use model::routing::ErrorPages;
use transport::client::encoded;

use crate::body::{Reply, RequestBody};
use crate::exchange::Exchange;
use crate::headers::remove_hop_by_hop;
use crate::service::{SendOptions, Services};

/// The client already waits for an error.
const TIMEOUT: Millis = Millis::from_secs(5);

/// The status stays. So does the whole response if there is no page.
pub(crate) async fn replace(
    pages: &ErrorPages,
    exchange: &Exchange,
    services: &Services,
    error: Reply,
) -> Reply {
    let (status, (service, port)) = (error.status(), pages.target);
    let is_wanted = pages.statuses.iter().any(|range| range.contains(&status.as_u16()));
    let Some(service) = services.get(&service).filter(|it| is_wanted && it.has_tasks()) else {
        return error;
    };
    let mut head = exchange.head.clone();
    let host = head.headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or("");
    let url = encoded(&format!("{}://{host}{}", exchange.scheme(), head.uri));
    let query = pages.query.replace("{originalStatus}", status.as_str());
    let Ok(uri) = query.replace("{status}", status.as_str()).replace("{url}", &url).parse() else {
        return error;
    };
    (head.method, head.version, head.uri) = (Method::GET, Version::HTTP_11, uri);
    remove_hop_by_hop(&mut head.headers);
    let conditions = [IF_MATCH, IF_NONE_MATCH, IF_MODIFIED_SINCE, IF_UNMODIFIED_SINCE, RANGE];
    for name in conditions.into_iter().chain([AUTHORIZATION, COOKIE, CONTENT_LENGTH, EXPECT]) {
        head.headers.remove(name);
    }
    let options = SendOptions { timeout: Some(TIMEOUT), ..SendOptions::to(port) };
    let Ok((mut page, in_flight)) =
        service.send(&head, RequestBody::default(), options, None).await
    else {
        return error;
    };
    *page.status_mut() = status;
    page.extensions_mut().clear();
    remove_hop_by_hop(page.headers_mut());
    // Without these, a browser would ask for no password.
    for name in [WWW_AUTHENTICATE, RETRY_AFTER] {
        page.headers_mut().extend(error.headers().get(&name).cloned().map(|it| (name, it)));
    }
    page.map(|body| in_flight.pass_on(body, ()))
}
