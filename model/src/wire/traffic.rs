//! What the HTTP ingress of one node has counted.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{ServiceId, TaskId};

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
}

/// The attempts to get a response from one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestStats {
    pub requests: u64,
    /// No connection, no response, or a server error; also if a retry hid it from the client.
    pub errors: u64,
    /// Attempts by the time until their response began; see [`RequestStats::upper_bound`].
    pub latency: BTreeMap<u8, u64>,
}

impl RequestStats {
    /// Counts one attempt.
    pub fn record(&mut self, milliseconds: f64, failed: bool) {
        self.requests += 1;
        self.errors += u64::from(failed);
        let bucket = (milliseconds.max(1.0).log2() * BUCKETS_PER_DOUBLING).ceil();
        *self.latency.entry(bucket as u8).or_default() += 1;
    }

    /// The highest latency in a bucket, in milliseconds.
    #[must_use]
    pub fn upper_bound(bucket: u8) -> f64 {
        (f64::from(bucket) / BUCKETS_PER_DOUBLING).exp2()
    }
}
