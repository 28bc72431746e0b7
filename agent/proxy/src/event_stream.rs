//! Ends the server-sent event streams of a task that an update replaces.
//!
//! They would use up the drain period, then the grace period of a server that waits for its
//! responses, and be cut anyway. A browser drops an incomplete event and reconnects.

use std::time::Duration;

use futures_util::StreamExt as _;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, Method};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use tokio_util::sync::CancellationToken;
use transport::client::HttpBody;

use crate::pool::Pool;

/// Lets a short stream finish.
const DELAY: Duration = Duration::from_secs(3);
/// While the last task drains, every new request waits.
const LAST_TASK_DELAY: Duration = Duration::from_secs(1);

/// Events in response to a `POST` are its result, which the client cannot ask for again.
pub(crate) fn can_reconnect(method: &Method, response: &HeaderMap) -> bool {
    *method == Method::GET
        && !response.contains_key(CONTENT_LENGTH)
        && response
            .get(CONTENT_TYPE)
            .is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream"))
}

/// The body, which ends without an error when `end` is cancelled.
pub(crate) fn until(end: CancellationToken, body: HttpBody) -> HttpBody {
    BodyExt::boxed(StreamBody::new(BodyStream::new(body).take_until(end.cancelled_owned())))
}

/// `is_last`: no other task of the service gets requests, so WebSockets end too.
pub(crate) fn end_soon(pool: &Pool, is_last: bool) {
    let (end, close_tunnels) = (pool.replaced.clone(), pool.close_tunnels.clone());
    tokio::spawn(async move {
        tokio::time::sleep(if is_last { LAST_TASK_DELAY } else { DELAY }).await;
        end.cancel();
        if is_last {
            close_tunnels.cancel();
        }
    });
}
