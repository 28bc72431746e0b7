//! The metrics of this host's agent and data plane, and the page that Prometheus scrapes.
//!
//! Each host has one page: the agent's own metrics, those of its data plane (a separate process),
//! and on a manager those of `orchestrator`. [`crate::exporter`] assembles it. [`FAMILIES`] is the
//! list in `docs/reference/metrics.md`.
//!
//! Counters are statics: one process measures one host. Labels are service and slot names, of which
//! a host has few; names that have left the host are dropped.

pub mod containers;
mod process;

use std::collections::BTreeMap;

use model::metrics::{Counters, Histograms, Page};
use parking_lot::Mutex;

use crate::engine::docker::{ENGINE_FAILED, ENGINE_TOOK};
use crate::engine::http::UnixEndpoint;

model::families! {
    /// Everything that the agent and its data plane measure.
    BUILD = "swarmctl_build_info", Gauge, "always 1", ["program", "version"],
        "Which version runs.";
    CPU = "swarmctl_process_cpu_seconds_total", Counter, "seconds", ["program"],
        "Processor time of the program on this host, user and system.";
    MEMORY = "swarmctl_process_resident_memory_bytes", Gauge, "bytes", ["program"],
        "Memory of the program that is in RAM.";
    FILES = "swarmctl_process_open_fds", Gauge, "files", ["program"],
        "Open files and sockets of the program.";
    SESSION = "swarmctl_session_connected", Gauge, "0 or 1", [],
        "Whether this host has a session with the leading manager.";
    APPLIED = "swarmctl_applied_revision", Gauge, "log position", [],
        "Revision of the cluster's state that names and routes on this host follow.";
    ENGINE = "swarmctl_engine_request_duration_seconds", Histogram, "seconds", ["operation"],
        "How long the local engine took for what the agent asked of it.";
    ENGINE_ERRORS = "swarmctl_engine_errors_total", Counter, "requests", ["operation", "reason"],
        "Requests to the local engine that failed: away (no connection), silent (no answer in time), refused.";
    ENGINE_UP = "swarmctl_engine_up", Gauge, "0 or 1", [],
        "Whether the local engine answered when this page was asked for.";
    IMAGE_RECEIVED = "swarmctl_image_received_bytes_total", Counter, "bytes", [],
        "Bytes of built images that this host received from clients and other nodes, compressed.";
    CONTAINER_CPU = "swarmctl_container_cpu_seconds_total", Counter, "seconds", ["service", "task"],
        "Processor time of the task's container.";
    CONTAINER_MEMORY = "swarmctl_container_memory_usage_bytes", Gauge, "bytes", ["service", "task"],
        "Memory of the task's container without the page cache that can be given back.";
    CONTAINER_LIMIT = "swarmctl_container_memory_limit_bytes", Gauge, "bytes", ["service", "task"],
        "Memory that the task's container may use; the host's where it has no limit.";
    CONTAINER_RECEIVED = "swarmctl_container_network_receive_bytes_total", Counter, "bytes", ["service", "task"],
        "Bytes that the task's container received over all of its networks.";
    CONTAINER_SENT = "swarmctl_container_network_transmit_bytes_total", Counter, "bytes", ["service", "task"],
        "Bytes that the task's container sent over all of its networks.";
    INGRESS = "swarmctl_ingress_connections_total", Counter, "connections", ["service"],
        "Connections (TCP) and clients (UDP) accepted on published ports of this host.";
    INGRESS_OPEN = "swarmctl_ingress_connections_open", Gauge, "connections", ["service"],
        "TCP connections through published ports of this host that are open now.";
    INGRESS_OFFLOADED = "swarmctl_ingress_connections_offloaded_total", Counter, "connections", ["service"],
        "Those TCP connections to published ports of this host that the kernel carried instead of the proxy.";
    INGRESS_FAILED = "swarmctl_ingress_failures_total", Counter, "connections", ["service"],
        "Connections to published ports of this host that no task accepted in time.";
    INGRESS_RETRIES = "swarmctl_ingress_task_unreached_total", Counter, "tries", ["service"],
        "Tries to reach one task that failed; the next task was tried and the client noticed nothing.";
    INGRESS_CONNECT = "swarmctl_ingress_connect_duration_seconds", Histogram, "seconds", ["service"],
        "From accepting a connection to being connected to a task.";
    HTTP = "swarmctl_ingress_http_requests_total", Counter, "requests", ["service", "code"],
        "Requests to the HTTP routes of this host. The service is empty for those without a route.";
    HTTP_DURATION = "swarmctl_ingress_http_request_duration_seconds", Histogram, "seconds", ["service"],
        "From the head of a request to the head of its response.";
    HTTP_RETRIES = "swarmctl_ingress_http_retries_total", Counter, "tries", ["service"],
        "Failed attempts after which the request was tried again.";
    HTTP_EJECTIONS = "swarmctl_ingress_http_ejections_total", Counter, "tasks", ["service"],
        "Tasks that this host took out of HTTP routing for failing.";
    TRACES = "swarmctl_trace_spans_total", Counter, "spans", ["program", "outcome"],
        "Spans of traces: sent, dropped (more at once than may wait), failed (the collector did not accept them).";
    LOG_LINES = "swarmctl_task_log_lines_total", Counter, "lines", ["destination", "outcome"],
        "Lines of tasks' logs for the destinations disk and otlp: written or dropped.";
    DNS = "swarmctl_dns_queries_total", Counter, "questions", ["answer"],
        "Names that containers of this host asked for: cluster (known here), nobody (known not to exist), forwarded (asked elsewhere), failed (no server answered), refused (not understood).";
}

/// The agent's metrics.
pub(crate) static IMAGE_BYTES: Counters = Counters::new();

/// The data plane's metrics.
pub(crate) static TAKEN: Counters = Counters::new();
pub(crate) static OFFLOADED: Counters = Counters::new();
pub(crate) static FAILED: Counters = Counters::new();
pub(crate) static UNREACHED: Counters = Counters::new();
pub(crate) static CONNECTED: Histograms = Histograms::new();
pub(crate) static QUESTIONS: Counters = Counters::new();

/// The proxy's open connections, by service.
static PROXIED: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());

/// Counts a connection as open until dropped.
pub(crate) struct OpenConnection(String);

impl OpenConnection {
    pub(crate) fn of(service: &str) -> OpenConnection {
        *PROXIED.lock().entry(service.to_owned()).or_default() += 1;
        OpenConnection(service.to_owned())
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        if let Some(open) = PROXIED.lock().get_mut(&self.0) {
            *open = open.saturating_sub(1);
        }
    }
}

/// Drops the series of services that no longer publish a port.
pub(crate) fn keep_services(known: impl Fn(&str) -> bool + Copy) {
    for counters in [&TAKEN, &OFFLOADED, &FAILED, &UNREACHED] {
        counters.keep(known);
    }
    PROXIED.lock().retain(|service, _| known(service));
    CONNECTED.keep(known);
}

/// The data plane's part of the host's page. `open`: the offloaded connections of each service.
#[must_use]
pub fn data_plane_page(http: &http_proxy::ProxyMetrics, mut open: BTreeMap<String, u64>) -> String {
    for (service, count) in PROXIED.lock().iter() {
        *open.entry(service.clone()).or_default() += count;
    }
    let mut page = Page::default();
    process::write(&mut page, &[("dataplane", std::process::id())]);
    TAKEN.write(&mut page, &INGRESS);
    OFFLOADED.write(&mut page, &INGRESS_OFFLOADED);
    page.all(&INGRESS_OPEN, open.iter().map(|(service, open)| (vec![&**service], *open as f64)));
    FAILED.write(&mut page, &INGRESS_FAILED);
    UNREACHED.write(&mut page, &INGRESS_RETRIES);
    CONNECTED.write(&mut page, &INGRESS_CONNECT);
    http.responses.write(&mut page, &HTTP);
    http.durations.write(&mut page, &HTTP_DURATION);
    http.retries.write(&mut page, &HTTP_RETRIES);
    http.ejections.write(&mut page, &HTTP_EJECTIONS);
    QUESTIONS.write(&mut page, &DNS);
    page.into_text()
}

/// The agent's part of the host's page.
pub(crate) async fn agent_page(
    manager_pid: Option<u32>,
    has_session: bool,
    applied: model::object::Revision,
    engine: &UnixEndpoint,
) -> String {
    let mut page = Page::default();
    let version = telemetry::version();
    page.all(&BUILD, [(vec!["agent", version], 1.0)]);
    let mut programs = vec![("agent", std::process::id())];
    programs.extend(manager_pid.map(|pid| ("orchestrator", pid)));
    process::write(&mut page, &programs);
    page.one(&SESSION, f64::from(u8::from(has_session)));
    page.one(&APPLIED, applied.0 as f64);
    telemetry::SPANS.write(&mut page, &TRACES);
    telemetry::LOG_LINES.add(&["disk", "dropped"], 0);
    telemetry::LOG_LINES.write(&mut page, &LOG_LINES);
    ENGINE_TOOK.write(&mut page, &ENGINE);
    ENGINE_FAILED.write(&mut page, &ENGINE_ERRORS);
    // The series begins at 0, so that the first image shows as an increase.
    IMAGE_BYTES.add(&[], 0);
    IMAGE_BYTES.write(&mut page, &IMAGE_RECEIVED);
    containers::write(&mut page, engine).await;
    page.into_text()
}
