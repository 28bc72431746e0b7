//! Tells the requests that a service holds on purpose from those that hang.
//!
//! Nothing in a request marks it as a long poll, so their paths are learned from late responses.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use http::Method;
use http::header::ACCEPT;
use http::request::Parts;
use model::{Millis, Timestamp};

use crate::headers::tokens;

/// A successful response after this long was held on purpose.
const MIN_HOLD: Duration = Duration::from_secs(10);
/// How much the holds of one path vary.
const JITTER: Duration = Duration::from_secs(1);
const MEMORY: Millis = Millis::from_secs(600);
const MAX_PATHS: usize = 64;

/// For each path of one service: its longest recent hold, and when that is forgotten.
#[derive(Default)]
pub(crate) struct LongPolls(BTreeMap<u64, (Duration, Timestamp)>);

impl LongPolls {
    /// Notes a successful response. A page that takes long is just slow.
    pub fn learn(&mut self, head: &Parts, waited: Duration, now: Timestamp) {
        if waited < MIN_HOLD || prefers(head, "text/html") {
            return;
        }
        self.0.retain(|_, (_, until)| *until > now);
        let (key, has_room) = (key(head), self.0.len() < MAX_PATHS);
        if self.0.get(&key).map_or(has_room, |(hold, _)| waited + JITTER >= *hold) {
            self.0.insert(key, (waited, now + MEMORY));
        }
    }

    /// Whether such a wait is normal. An event stream's headers may come only with its first event.
    pub fn explains(&self, head: &Parts, waited: Duration, now: Timestamp) -> bool {
        let known = self.0.get(&key(head)).filter(|_| !prefers(head, "text/html"));
        known.is_some_and(|(hold, until)| *until > now && waited <= *hold + JITTER)
            || (head.method == Method::GET && prefers(head, "text/event-stream"))
    }
}

fn prefers(head: &Parts, media_type: &str) -> bool {
    tokens(&head.headers, ACCEPT).next().is_some_and(|it| it.starts_with(media_type))
}

/// Segments with digits count as equal, because they are mostly the ids of sessions.
fn key(head: &Parts) -> u64 {
    let mut hasher = DefaultHasher::new();
    head.method.hash(&mut hasher);
    for segment in head.uri.path().split('/') {
        let is_id = segment.bytes().any(|it| it.is_ascii_digit());
        (!is_id).then_some(segment).hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(path: &str, accept: &str) -> Parts {
        http::Request::get(path).header(ACCEPT, accept).body(()).expect("valid").into_parts().0
    }

    #[test]
    fn only_event_streams_and_paths_that_answer_late_may_keep_a_client_waiting() {
        let mut polls = LongPolls::default();
        for (path, accept, seconds) in [
            ("/bus/a1/poll?n=1", "*/*", 25),
            ("/bus/a1/poll?n=2", "*/*", 11),
            ("/page", "text/html,*/*", 25),
            ("/api", "*/*", 9),
        ] {
            polls.learn(&get(path, accept), Duration::from_secs(seconds), Timestamp(0));
        }
        for (path, accept, seconds, at, is_normal) in [
            ("/bus/b2/poll", "*/*", 20, 0, true),
            ("/bus/b2/poll", "*/*", 30, 0, false),
            ("/bus/b2/poll", "*/*", 20, MEMORY.0, false),
            ("/bus/b2/send", "*/*", 5, 0, false),
            ("/page", "*/*", 5, 0, false),
            ("/api", "*/*", 5, 0, false),
            ("/events", "text/event-stream", 50, 0, true),
        ] {
            let (head, waited) = (get(path, accept), Duration::from_secs(seconds));
            assert_eq!(polls.explains(&head, waited, Timestamp(at)), is_normal, "{path} {seconds}");
        }
    }
}
