//! What the HTTP ingress of one node has counted.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use crate::requests::RequestOutcomes;
use crate::requests::rise;
use crate::{Millis, ServiceId, TaskId};

/// So many failed attempts in a row are an outage.
pub const OUTAGE_ERRORS: u64 = 3;
/// Buckets per doubling of the latency: a percentile is at most 19% too high.
const BUCKETS_PER_DOUBLING: f64 = 4.0;

/// Counters that only rise, as long as their service or task is routed to and `epoch` is the same.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeTraffic {
    /// Random for each process of the data plane.
    pub epoch: u64,
    pub services: BTreeMap<ServiceId, ServiceTraffic>,
}

/// The requests for one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceTraffic {
    /// Requests that passed their route's checks, whether or not a task took them.
    pub requests: u64,
    /// Requests that wait or are in progress now, WebSockets included.
    pub active: u64,
    pub tasks: BTreeMap<TaskId, RequestStats>,
    /// Requests that each task has kept waiting for a while now, for a response or its next bytes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub overdue: BTreeMap<TaskId, u64>,
    /// Requests in progress whose attempt is not in `tasks` yet.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub uncounted: u64,
    /// Responses of its tasks with status 400, 403 or 404 where there was a page, or in a redirect loop.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub dead_ends: u64,
    /// The same of its routes' guards. They are not among `requests` and `outcomes`.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub forbidden: u64,
    /// For how long every attempt has failed, after the first [`OUTAGE_ERRORS`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing_for: Option<Millis>,
    /// Older data planes do not count them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcomes: Option<RequestOutcomes>,
    /// The last request to end ran into its route's timeout, and another waits for its response.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_stalled: bool,
    /// By their rule, the routes that have had requests lately.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub routes: BTreeMap<String, RouteTraffic>,
    /// Those that have been served, and have failed lately. A sum has an entry for each node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<EndpointTraffic>,
}

/// The last answers of a service's tasks to one method and path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EndpointTraffic {
    /// That of its route, because two sites of a service may have the same path.
    pub rule: String,
    /// Such as `POST /orders/*/pay`.
    pub name: String,
    /// The time since it was last served.
    pub unserved_for: Millis,
    /// How many requests have failed since.
    pub failures: u64,
    /// The time since the first of them.
    pub failing_for: Millis,
    /// The time since the last request.
    pub idle_for: Millis,
    /// Earlier failures have ended with a success.
    pub is_flaky: bool,
}

/// The requests that one route has sent to a service, up to the headers of their responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteTraffic {
    pub outcomes: RequestOutcomes,
    /// How many of the last requests have failed in a row.
    pub failures: u64,
    /// The time since the first of them.
    pub failing_for: Millis,
    /// The time since the last request.
    pub idle_for: Millis,
    /// Its answers but errors, refusals and redirects within the site.
    pub pages: u64,
    /// As [`ServiceTraffic::dead_ends`] and [`ServiceTraffic::forbidden`] together.
    pub dead_ends: u64,
    /// The time since the last page, unless most answers until then were dead ends.
    pub last_page: Option<Millis>,
}

/// By the start of each step, in seconds since 1970.
pub type TrafficSteps = BTreeMap<u64, RequestStats>;

/// The attempts to get a response from one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestStats {
    pub requests: u64,
    /// No connection, a server error, or no whole response before the task, the route or the client
    /// gave up; also if a retry hid it from the client.
    pub errors: u64,
    /// No errors, but their clients left during a stall of the body. Some services mean to pause.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub unfinished: u64,
    /// Only in a history: the sum of its readings of [`ServiceTraffic::overdue`].
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub overdue: u64,
    /// Only in a history: what [`ServiceTraffic::dead_ends`] has gained.
    #[serde(skip_serializing_if = "crate::spec::is_zero")]
    pub dead_ends: u64,
    /// Attempts by the time until their response began; see [`RequestStats::upper_bound`].
    pub latency: BTreeMap<u8, u64>,
}

impl ServiceTraffic {
    /// Adds `new`, less what `old` had counted already. A counter that fell has started again from zero.
    pub fn add(&mut self, new: &ServiceTraffic, old: Option<&ServiceTraffic>) {
        let old = old.filter(|old| old.requests <= new.requests);
        self.requests =
            self.requests.saturating_add(new.requests - old.map_or(0, |old| old.requests));
        self.active = self.active.saturating_add(new.active);
        // A node without requests does not know whether its outage goes on.
        if old.is_none_or(|old| old.ended() != new.ended()) {
            self.failing_for = self.failing_for.max(new.failing_for);
        }
        self.uncounted = self.uncounted.saturating_add(new.uncounted);
        rise(&mut self.dead_ends, new.dead_ends, old.map(|old| old.dead_ends));
        rise(&mut self.forbidden, new.forbidden, old.map(|old| old.forbidden));
        self.is_stalled |= new.is_stalled;
        self.outcomes.get_or_insert_default().add(new.ended(), old.map(ServiceTraffic::ended));
        for (rule, new) in &new.routes {
            let old = old.and_then(|old| old.routes.get(rule));
            let first = RouteTraffic {
                outcomes: RequestOutcomes::default(),
                pages: 0,
                dead_ends: 0,
                ..*new
            };
            let sum = self.routes.entry(rule.clone()).or_insert(first);
            sum.outcomes.add(new.outcomes, old.map(|it| it.outcomes));
            rise(&mut sum.pages, new.pages, old.map(|it| it.pages));
            rise(&mut sum.dead_ends, new.dead_ends, old.map(|it| it.dead_ends));
            sum.last_page = sum.last_page.into_iter().chain(new.last_page).min();
            // The node with the last request knows how the route does now.
            if new.idle_for < sum.idle_for {
                (sum.failures, sum.failing_for, sum.idle_for) =
                    (new.failures, new.failing_for, new.idle_for);
            }
        }
        self.endpoints.extend_from_slice(&new.endpoints);
        for (task, count) in &new.overdue {
            let sum = self.overdue.entry(*task).or_default();
            *sum = sum.saturating_add(*count);
        }
        for (task, new) in &new.tasks {
            let old =
                old.and_then(|old| old.tasks.get(task)).filter(|old| old.requests <= new.requests);
            self.tasks.entry(*task).or_default().add(new, old);
        }
    }

    /// The attempts stand in for the outcomes that an older data plane lacks.
    fn ended(&self) -> RequestOutcomes {
        self.outcomes.unwrap_or_else(|| {
            let mut sum = RequestOutcomes::default();
            for task in self.tasks.values() {
                let served = task.requests.saturating_sub(task.errors);
                sum.add(RequestOutcomes { served, errors: task.errors, timeouts: 0 }, None);
            }
            sum
        })
    }
}

impl RequestStats {
    /// Counts one attempt.
    pub fn record(&mut self, milliseconds: f64, failed: bool) {
        self.requests += 1;
        self.errors += u64::from(failed);
        let bucket = (milliseconds.max(1.0).log2() * BUCKETS_PER_DOUBLING).ceil();
        *self.latency.entry(bucket as u8).or_default() += 1;
    }

    /// Adds `new`, less what `old` had counted already.
    pub fn add(&mut self, new: &RequestStats, old: Option<&RequestStats>) {
        rise(&mut self.requests, new.requests, old.map(|old| old.requests));
        rise(&mut self.errors, new.errors, old.map(|old| old.errors));
        rise(&mut self.unfinished, new.unfinished, old.map(|old| old.unfinished));
        rise(&mut self.overdue, new.overdue, old.map(|old| old.overdue));
        rise(&mut self.dead_ends, new.dead_ends, old.map(|old| old.dead_ends));
        for (bucket, count) in &new.latency {
            let old = old.and_then(|old| old.latency.get(bucket).copied());
            rise(self.latency.entry(*bucket).or_default(), *count, old);
        }
    }

    /// The latency that at most this many attempts exceeded, in milliseconds; 0 without attempts.
    #[must_use]
    pub fn exceeded_by(&self, attempts: u64) -> f64 {
        let mut slower = 0u64;
        let bucket = self.latency.iter().rfind(|(_, count)| {
            slower = slower.saturating_add(**count);
            slower > attempts
        });
        bucket.map_or(0.0, |(bucket, _)| RequestStats::upper_bound(*bucket))
    }

    /// The highest latency in a bucket, in milliseconds.
    #[must_use]
    pub fn upper_bound(bucket: u8) -> f64 {
        (f64::from(bucket) / BUCKETS_PER_DOUBLING).exp2()
    }
}
