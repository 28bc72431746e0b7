//! Makes the audit record of each change, exec, backup and refusal on a manager.
//!
//! The record of a change to the cluster travels with the request, and the leader writes both in one
//! entry. All others go through the `queue`.

mod queue;

use std::net::IpAddr;
use std::time::SystemTime;

use http::header::AUTHORIZATION;
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::BodyExt as _;
use model::access::{AUDIT_HEADER, AuditOutcome, AuditRecord};
use model::api::Moment;
use model::api_routes::RouteFlag;
use percent_encoding::percent_decode_str;
use transport::client::full;

pub(super) use self::queue::AuditQueue;
use super::access::json_header;
use super::reply::Reply;
use super::route;
use crate::engine::http::message_of;

/// Other parameters may hold secrets, such as the arguments of a build.
const RECORDED_PARAMETERS: [&str; 14] = [
    "name",
    "node",
    "to",
    "path",
    "port",
    "force",
    "acceptDataLoss",
    "prune",
    "replace",
    "rollback",
    "dryRun",
    "rotateWorkerToken",
    "rotateManagerToken",
    "rotateManagerUnlockKey",
];

/// Whether a request is recorded even if it is not refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Significance {
    Never,
    IfWritten,
    Always,
}

fn significance(method: &Method, path: &str) -> Significance {
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    let is_dry_run = route::is_yes(route::query(path, "dryRun"));
    let words = route::words(&decoded);
    let row = route::api_route(method, &words);
    let has = |flag| row.is_some_and(|row| row.has(flag));
    // The paths named here are the engine's.
    match (method.as_str(), &words[..]) {
        ("GET", ["containers", _, "archive" | "export" | "attach", ..]) => Significance::Always,
        ("GET", _) if has(RouteFlag::AuditAlways) => Significance::Always,
        ("GET" | "HEAD" | "OPTIONS", _) => Significance::Never,
        // These change nothing, or continue what has a record.
        (
            "POST",
            ["exec" | "auth" | "session" | "grpc", ..] | ["containers", _, "wait" | "resize"],
        ) => Significance::Never,
        _ if has(RouteFlag::AuditNever) => Significance::Never,
        _ if has(RouteFlag::AuditIfWritten) || (is_dry_run && has(RouteFlag::DryRun)) => {
            Significance::IfWritten
        }
        _ => Significance::Always,
    }
}

/// Method and path, with the harmless parameters.
fn request_line(method: &Method, target: &str) -> String {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let kept = query.split('&').filter(|it| {
        it.split_once('=').is_some_and(|(name, _)| RECORDED_PARAMETERS.contains(&name))
    });
    let line = format!("{method} {path}?{}", Vec::from_iter(kept).join("&"));
    percent_decode_str(line.trim_end_matches('?')).decode_utf8_lossy().into_owned()
}

/// The record of a request in progress. If the client hangs up, it is queued without an outcome.
pub(super) struct PendingRecord<'a> {
    queue: &'a AuditQueue,
    record: AuditRecord,
    significance: Significance,
    /// Clients send it without a token, to learn whether they need one.
    is_probe: bool,
}

impl<'a> PendingRecord<'a> {
    pub(super) fn new<B>(
        queue: &'a AuditQueue,
        request: &Request<B>,
        source: Option<IpAddr>,
    ) -> Self {
        let path = route::strip_version(request.uri())
            .map_or_else(|_| request.uri().path().to_owned(), |it| it.path);
        let record = AuditRecord {
            request_id: rand::random(),
            time: Moment(SystemTime::now().into()),
            source: source.map_or_else(|| "socket".to_owned(), |it| it.to_string()),
            node: nix::unistd::gethostname().unwrap_or_default().display().to_string(),
            request: request_line(request.method(), &path),
            ..AuditRecord::default()
        };
        let is_probe = !request.headers().contains_key(AUTHORIZATION)
            && matches!(route::words(&path)[..], ["_ping"] | ["dashboard", "settings.json"]);
        let significance = significance(request.method(), &path);
        PendingRecord { queue, record, is_probe, significance }
    }

    pub(super) fn set_user(&mut self, name: &str) {
        name.clone_into(&mut self.record.user);
    }

    /// Hands the record to the leader, for the case that the request writes an entry.
    pub(super) fn attach(&self, headers: &mut HeaderMap) {
        if self.significance != Significance::Never
            && let Some(value) = json_header(&self.record.clone().bounded())
        {
            headers.insert(AUDIT_HEADER, value);
        }
    }

    /// Records the outcome, before the client learns of it.
    pub(super) async fn finish(mut self, mut response: Reply) -> Reply {
        let is_due =
            std::mem::replace(&mut self.significance, Significance::Never) == Significance::Always;
        let (status, is_recorded) =
            (response.status(), response.headers_mut().remove(AUDIT_HEADER).is_some());
        let is_lookup = self.record.request.starts_with("GET /distribution/");
        let (outcome, detail) = match status {
            StatusCode::UNAUTHORIZED if self.is_probe => return response,
            // These are a registry's refusals.
            _ if is_lookup && !self.record.user.is_empty() => return response,
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                let body = response.body_mut().collect().await.unwrap_or_default().to_bytes();
                *response.body_mut() = full(body.clone());
                (AuditOutcome::Denied, message_of(&body))
            }
            _ if is_recorded || !is_due => return response,
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT => {
                (AuditOutcome::Unknown, status.to_string())
            }
            // Its message may quote the body.
            _ if status.as_u16() >= 400 => (AuditOutcome::Failed, status.to_string()),
            _ => (AuditOutcome::Ok, String::new()),
        };
        self.queue
            .deliver(AuditRecord { outcome, detail, ..std::mem::take(&mut self.record) })
            .await;
        response
    }
}

impl Drop for PendingRecord<'_> {
    fn drop(&mut self) {
        if self.significance == Significance::Always {
            self.queue.push(std::mem::take(&mut self.record));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_execs_and_backups_are_recorded_in_any_spelling() {
        for line in [
            "POST /containers/a/exec",
            "POST /containers/create?dryRun=1",
            "DELETE /volumes/a",
            "GET //backup",
            "GET /containers/a/%61rchive?path=/",
            "POST /stacks/a?dryRun=0",
            "POST /new-in-the-engine",
        ] {
            let (method, path) = line.split_once(' ').expect("a request line");
            assert_eq!(
                significance(&method.parse().expect("a method"), path),
                Significance::Always,
                "{line}"
            );
        }
        assert_eq!(significance(&Method::GET, "/services"), Significance::Never);
    }

    #[test]
    fn released_routes_are_recorded_in_the_same_cases() {
        let released = include_str!("../../../../tests/released/a9e1dc0d/routes.tsv");
        for line in released.lines().skip(1) {
            let columns = Vec::from_iter(line.split('\t'));
            let method = columns[0].parse().expect("a method");
            let found = ["", "?dryRun=1"]
                .map(|query| format!("{:?}", significance(&method, &[columns[1], query].concat())));
            assert_eq!(found, [columns[7], columns[8]], "{line}");
        }
    }

    #[test]
    fn request_line_drops_parameters_that_may_be_secret() {
        assert_eq!(request_line(&Method::POST, "/build?buildargs=hunter2"), "POST /build");
        assert_eq!(
            request_line(&Method::POST, "/stacks/a/rollback?x=1&to=3"),
            "POST /stacks/a/rollback?to=3"
        );
    }
}
