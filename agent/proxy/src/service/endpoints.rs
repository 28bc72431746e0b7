//! Remembers the last answers for each route, method and path, so that busy ones hide no broken one.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use http::request::Parts;
use http::{Method, Uri};
use model::wire::traffic::EndpointTraffic;
use tokio::time::Instant;

/// Of more endpoints, those that were requested only once are forgotten first.
const MAX_ENDPOINTS: usize = 128;
/// For so long a success says that an endpoint works, and a failure is reported.
const MEMORY: Duration = Duration::from_secs(3_600);
/// These limit a name's length. Deeper paths count as one endpoint.
const MAX_SEGMENTS: usize = 6;
const MAX_SEGMENT_LENGTH: usize = 19;

/// What is kept of a request until the end of its response.
pub(super) struct RequestLine {
    method: Method,
    uri: Uri,
}

impl RequestLine {
    pub(super) fn of(head: &Parts) -> RequestLine {
        RequestLine { method: head.method.clone(), uri: head.uri.clone() }
    }
}

/// The endpoints of one service. Only a served request adds one, because scanners ask for all others.
#[derive(Clone, Default)]
pub(super) struct Endpoints(Vec<Endpoint>);

#[derive(Clone)]
struct Endpoint {
    key: u64,
    is_repeated: bool,
    /// The path and query that it was last served with.
    served_target: u64,
    /// It has been served with a query, as a search is.
    takes_queries: bool,
    served_at: Instant,
    last_at: Instant,
    /// The last run of failures. It stays after a success, which ends it for the other nodes too.
    streak: Option<Streak>,
}

#[derive(Clone)]
struct Streak {
    rule: String,
    name: String,
    began: Instant,
    failures: u64,
    /// The path and query of the last one.
    target: u64,
    /// It has followed another within [`MEMORY`].
    is_relapse: bool,
}

impl Endpoints {
    pub(super) fn note_served(&mut self, rule: Option<&str>, request: &RequestLine) {
        let (key, served_target, now) = (key(rule, request), target(request), Instant::now());
        let takes_queries = request.uri.query().is_some();
        if let Some(known) = self.0.iter_mut().find(|it| it.key == key) {
            (known.is_repeated, known.served_at, known.last_at) = (true, now, now);
            known.served_target = served_target;
            known.takes_queries |= takes_queries;
            known.streak.iter_mut().for_each(|it| it.failures = 0);
            return;
        }
        let new = Endpoint {
            key,
            served_target,
            takes_queries,
            is_repeated: false,
            served_at: now,
            last_at: now,
            streak: None,
        };
        let expiry = |it: &&mut Endpoint| it.last_at + MEMORY * u32::from(it.is_repeated);
        if self.0.len() < MAX_ENDPOINTS {
            self.0.push(new);
        } else if let Some(oldest) = self.0.iter_mut().min_by_key(expiry) {
            *oldest = new;
        }
    }

    pub(super) fn note_failed(&mut self, rule: Option<&str>, request: &RequestLine) {
        let (key, now) = (key(rule, request), Instant::now());
        let Some(known) = self.0.iter_mut().find(|it| it.key == key) else { return };
        let target = target(request);
        // Scanners send queries that no version can answer.
        if request.uri.query().is_some() && !known.takes_queries {
            return;
        }
        (known.is_repeated, known.last_at) = (true, now);
        match known.streak.as_mut().filter(|it| it.failures > 0) {
            // One record may always have been broken, however often its visitor tries again.
            Some(streak) if streak.target == target && target != known.served_target => {}
            Some(streak) => (streak.failures, streak.target) = (streak.failures + 1, target),
            None => {
                let is_relapse =
                    known.streak.as_ref().is_some_and(|it| it.began.elapsed() < MEMORY);
                let (rule, name) = (rule.unwrap_or_default().to_owned(), name(request));
                known.streak =
                    Some(Streak { rule, name, began: now, failures: 1, target, is_relapse });
            }
        }
    }

    /// Adds those that work for another service, as far as there is room.
    pub(super) fn inherit(&mut self, former: Endpoints) {
        for it in former.0 {
            let works = it.streak.as_ref().is_none_or(|it| it.failures == 0);
            if works && self.0.len() < MAX_ENDPOINTS && self.0.iter().all(|own| own.key != it.key) {
                self.0.push(it);
            }
        }
    }

    pub(super) fn read(&mut self) -> Vec<EndpointTraffic> {
        self.0.retain(|it| it.served_at.elapsed() < MEMORY);
        let read = |endpoint: &Endpoint| {
            let streak = endpoint.streak.as_ref().filter(|it| it.began.elapsed() < MEMORY)?;
            Some(EndpointTraffic {
                rule: streak.rule.clone(),
                name: streak.name.clone(),
                unserved_for: endpoint.served_at.elapsed().into(),
                failures: streak.failures,
                failing_for: streak.began.elapsed().into(),
                idle_for: endpoint.last_at.elapsed().into(),
                is_flaky: streak.is_relapse || streak.failures == 0,
            })
        };
        self.0.iter().filter_map(read).collect()
    }
}

/// The path's segments with `*` for ids and tokens, which differ for each visitor and may be secret.
fn segments(request: &RequestLine) -> impl Iterator<Item = &str> {
    let all = request.uri.path().split('/').skip(1).take(MAX_SEGMENTS);
    all.map(|it| {
        let is_version = it.len() <= 3 && it.starts_with('v');
        let is_word = it.len() <= MAX_SEGMENT_LENGTH && !it.bytes().any(|it| it.is_ascii_digit());
        if is_word || is_version { it } else { "*" }
    })
}

fn key(rule: Option<&str>, request: &RequestLine) -> u64 {
    let mut hasher = DefaultHasher::new();
    (rule, &request.method).hash(&mut hasher);
    segments(request).for_each(|it| it.hash(&mut hasher));
    hasher.finish()
}

fn target(request: &RequestLine) -> u64 {
    let text = request.uri.path_and_query().map(|it| it.as_str());
    BuildHasherDefault::<DefaultHasher>::default().hash_one(text)
}

fn name(request: &RequestLine) -> String {
    format!("{:.16} /{}", request.method.as_str(), Vec::from_iter(segments(request)).join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: &str, path: &str) -> RequestLine {
        RequestLine {
            method: method.parse().expect("a method"),
            uri: path.parse().expect("a path"),
        }
    }

    fn failures(endpoints: &mut Endpoints) -> Vec<(String, u64)> {
        endpoints.read().into_iter().map(|it| (it.name, it.failures)).collect()
    }

    #[test]
    fn failures_count_for_the_method_and_path_that_were_served_until_a_success() {
        let mut endpoints = Endpoints::default();
        endpoints.note_served(None, &request("POST", "/v1/orders/17/pay"));
        endpoints.note_failed(None, &request("POST", "/v1/orders/18/pay"));
        endpoints.note_served(None, &request("GET", "/v1/orders/18/pay"));
        endpoints.note_failed(None, &request("POST", "/v1/orders/abcdefghijklmnopqrstuvwxyz/pay"));
        endpoints.note_failed(None, &request("GET", "/never-served"));
        endpoints.note_failed(None, &request("POST", "/v1/orders/19/pay?card=%27"));
        assert_eq!(failures(&mut endpoints), [("POST /v1/orders/*/pay".to_owned(), 2)]);
        assert!(!endpoints.read()[0].is_flaky);
        endpoints.note_served(None, &request("POST", "/v1/orders/19/pay"));
        assert_eq!(failures(&mut endpoints), [("POST /v1/orders/*/pay".to_owned(), 0)]);
        endpoints.note_failed(None, &request("POST", "/v1/orders/20/pay"));
        assert!(endpoints.read()[0].is_flaky);
    }

    #[test]
    fn retries_count_only_for_the_very_address_that_was_served() {
        for (path, expected) in [("/items/7?sort=name", 3), ("/items/13", 1)] {
            let mut endpoints = Endpoints::default();
            endpoints.note_served(None, &request("GET", "/items/7?sort=name"));
            (0..3).for_each(|_| endpoints.note_failed(None, &request("GET", path)));
            assert_eq!(failures(&mut endpoints), [("GET /items/*".to_owned(), expected)]);
        }
    }

    #[test]
    fn other_queries_count_for_an_endpoint_that_has_served_one() {
        let mut endpoints = Endpoints::default();
        for path in ["/search?q=a", "/search"] {
            endpoints.note_served(None, &request("GET", path));
        }
        for path in ["/search?q=b", "/search?q=c&page=2"] {
            endpoints.note_failed(None, &request("GET", path));
        }
        assert_eq!(failures(&mut endpoints), [("GET /search".to_owned(), 2)]);
    }

    #[test]
    fn success_of_one_route_ends_no_failures_of_another() {
        let (mut endpoints, page) = (Endpoints::default(), request("GET", "/"));
        endpoints.note_served(Some("admin.test"), &page);
        endpoints.note_failed(Some("admin.test"), &page);
        endpoints.note_served(Some("shop.test"), &page);
        assert_eq!(failures(&mut endpoints), [("GET /".to_owned(), 1)]);
        assert_eq!(endpoints.read()[0].rule, "admin.test");
    }

    #[test]
    fn crawler_displaces_no_endpoint_that_visitors_return_to() {
        let (mut endpoints, login) = (Endpoints::default(), request("POST", "/login"));
        endpoints.note_served(None, &login);
        endpoints.note_served(None, &login);
        for (first, second) in ('a'..='z').flat_map(|it| ('a'..='z').map(move |next| (it, next))) {
            endpoints.note_served(None, &request("GET", &format!("/wiki/{first}{second}")));
        }
        endpoints.note_failed(None, &login);
        assert_eq!(endpoints.0.len(), MAX_ENDPOINTS);
        assert_eq!(failures(&mut endpoints), [("POST /login".to_owned(), 1)]);
    }
}
