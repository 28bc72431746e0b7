//! Records a request in the access log when its response ends or its client leaves.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use agent_core::http::AccessLog;
use bytes::Bytes;
use http::header::USER_AGENT;
use http::request::Parts;
use http::{HeaderMap, HeaderName};
use http_body_util::BodyExt as _;
use hyper::body::Frame;
use model::api::AccessLogEntry;
use model::{Millis, Timestamp};

use crate::body::Reply;
use crate::exchange::Exchange;
use crate::forwarding::{REQUEST_ID, name_of};
use crate::shared::Shared;

/// nginx's code for it.
const CLIENT_CLOSED_REQUEST: u16 = 499;
/// In bytes. A full page of such entries must fit into a node's response.
const MAX_PATH: usize = 768;
const MAX_FIELD: usize = 253;

/// Its positions count from the time in microseconds, so a restart does not repeat them.
pub(crate) fn empty() -> AccessLog {
    AccessLog::new(Timestamp::from(SystemTime::now()).0 * 1_000)
}

/// A request in progress. Dropping it writes the entry.
pub(crate) struct AccessRecord {
    pub entry: AccessLogEntry,
    shared: Arc<Shared>,
    began: Instant,
}

impl AccessRecord {
    pub fn begin(shared: &Arc<Shared>, head: &Parts, peer: Option<IpAddr>) -> Box<AccessRecord> {
        let path = head.uri.path().split(';').next().unwrap_or_default();
        let entry = AccessLogEntry {
            client: name_of(peer),
            method: printable(head.method.as_str().as_bytes(), MAX_FIELD),
            path: printable(path.as_bytes(), MAX_PATH),
            user_agent: header(&head.headers, &USER_AGENT),
            status: CLIENT_CLOSED_REQUEST,
            ..AccessLogEntry::default()
        };
        Box::new(AccessRecord { entry, shared: shared.clone(), began: Instant::now() })
    }

    /// Adds what is known once the head has been validated.
    pub fn describe(&mut self, exchange: &Exchange) {
        self.entry.client = name_of(exchange.client);
        self.entry.tls = exchange.is_secure;
        self.entry.host = printable(exchange.host.as_bytes(), MAX_FIELD);
        self.entry.request_id = header(&exchange.head.headers, &REQUEST_ID);
    }

    pub fn finish_after(mut self: Box<Self>, response: Reply) -> Reply {
        self.entry.status = response.status().as_u16();
        response.map(|body| body.inspect_frame(move |frame| self.count(frame)).boxed())
    }

    fn count(&mut self, frame: &Frame<Bytes>) {
        self.entry.bytes += frame.data_ref().map_or(0, Bytes::len) as u64;
    }
}

impl Drop for AccessRecord {
    fn drop(&mut self) {
        self.entry.time = Timestamp::from(SystemTime::now()).into();
        self.entry.duration_ms = Millis::from(self.began.elapsed()).0;
        self.shared.access_log.lock().push(std::mem::take(&mut self.entry));
    }
}

fn header(headers: &HeaderMap, name: &HeaderName) -> String {
    headers.get(name).map(|value| printable(value.as_bytes(), MAX_FIELD)).unwrap_or_default()
}

/// Clients choose these bytes, and terminals show them.
fn printable(bytes: &[u8], limit: usize) -> String {
    bytes.escape_ascii().take(limit).map(char::from).collect()
}
