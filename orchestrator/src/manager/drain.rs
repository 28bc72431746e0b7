//! Lets the API requests in progress finish before a manager stops.

use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;

/// How long requests that were sent before the stop may take to arrive.
const ARRIVAL_TIME: Duration = Duration::from_millis(50);

/// Well below the time for which the agent holds new requests.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The requests whose response has not begun. Streams such as logs do not count: they never end.
#[derive(Default)]
pub(super) struct Requests(TaskTracker);

impl Requests {
    pub(super) fn track(&self, router: Router) -> Router {
        let tracker = self.0.clone();
        router.layer(from_fn(move |request: Request, next: Next| {
            tracker.track_future(next.run(request))
        }))
    }

    pub(super) async fn drain(&self) {
        sleep(ARRIVAL_TIME).await;
        self.0.close();
        if timeout(DRAIN_TIMEOUT, self.0.wait()).await.is_err() {
            tracing::info!(requests = self.0.len(), "stopping with requests in progress");
        }
    }
}
