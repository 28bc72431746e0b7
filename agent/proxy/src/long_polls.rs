//! Tells the requests that a service holds on purpose from those that hang.
//!
//! Nothing in a request marks it as a long poll, so their paths are learned from late responses.
//! Each of those excuses one client that leaves, so a path on which most get nothing is reported.

use std::collections::{BTreeMap, VecDeque};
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
/// How long a response can excuse a client, and so how long it can hide a hang.
const CREDIT_LIFE: Millis = Millis::from_secs(60);
const MAX_CREDITS: usize = 256;

/// The paths of one service that answer late.
#[derive(Default)]
pub(crate) struct LongPolls(BTreeMap<u64, HeldPath>);

#[derive(Default)]
struct HeldPath {
    /// The longest recent hold, and when that is forgotten.
    hold: Duration,
    until: Timestamp,
    /// When each unspent credit expires, oldest first.
    credits: VecDeque<Timestamp>,
}

impl LongPolls {
    /// Notes a successful response. A page that takes long is just slow.
    pub fn learn(&mut self, head: &Parts, waited: Duration, now: Timestamp) {
        if (waited < MIN_HOLD && !wants_events(head)) || prefers(head, "text/html") {
            return;
        }
        self.0.retain(|_, path| path.until > now);
        let key = key(head);
        if self.0.len() >= MAX_PATHS && !self.0.contains_key(&key) {
            return;
        }
        let path = self.0.entry(key).or_default();
        if waited + JITTER >= path.hold {
            (path.hold, path.until) = (waited, now + MEMORY);
        }
        if path.credits.len() == MAX_CREDITS {
            path.credits.pop_front();
        }
        path.credits.push_back(now + CREDIT_LIFE);
    }

    /// Whether such a wait may be normal, and so is no reason to eject a task. An event stream's
    /// headers may come only with its first event.
    pub fn explains(&self, head: &Parts, waited: Duration, now: Timestamp) -> bool {
        let known = self.0.get(&key(head)).filter(|_| !prefers(head, "text/html"));
        known.is_some_and(|it| it.until > now && waited <= it.hold + JITTER) || wants_events(head)
    }

    /// Spends a credit on a client that has left. Without one, its request has failed.
    pub fn excuse(&mut self, head: &Parts, waited: Duration, now: Timestamp) -> bool {
        self.explains(head, waited, now)
            && self.0.get_mut(&key(head)).is_some_and(|path| {
                path.credits.retain(|expiry| *expiry > now);
                path.credits.pop_front().is_some()
            })
    }
}

fn wants_events(head: &Parts) -> bool {
    head.method == Method::GET && prefers(head, "text/event-stream")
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
    fn each_late_response_excuses_one_client_for_a_minute() {
        for accept in ["*/*", "text/event-stream"] {
            for (answers, at, excused) in
                [(0, 0, 0), (1, 0, 1), (4, 0, 4), (300, 0, MAX_CREDITS), (300, CREDIT_LIFE.0, 0)]
            {
                let (mut polls, head) = (LongPolls::default(), get("/api", accept));
                for _ in 0..answers {
                    polls.learn(&head, Duration::from_secs(12), Timestamp(0));
                }
                let left = (0..400).filter(|_| polls.excuse(&head, MIN_HOLD, Timestamp(at)));
                assert_eq!(left.count(), excused, "{accept} {answers} {at}");
            }
        }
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
