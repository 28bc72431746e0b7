//! Routes a request to the engine, the manager or the agent itself. Pure.

use http::{Method, Uri};
use model::api::{API_VERSION, MIN_API_VERSION};
use model::api_routes::ApiRoute;
use percent_encoding::percent_decode_str;

/// The handler of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    Ping,
    Info,
    Version,
    Events,
    Init,
    Join,
    Leave,
    /// Network requests; the handler depends on the kind of network.
    Networks,
    NetworkCreate,
    NetworkConnect,
    NetworkDisconnect,
    Network,
    /// Looks up an image in a registry.
    Distribution,
    /// Names one container, or an exec in one: on this host's engine, else wherever it runs.
    Container,
    ContainerCreate,
    Exec,
    /// Of containers, networks or images.
    Prune,
    /// This host's metrics.
    Metrics,
    /// The cluster's part of the API.
    Manager,
    /// Everything else.
    Engine,
}

/// A path without its version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionedPath {
    /// As the client wrote it, `1.41`.
    pub version: Option<String>,
    /// Without the version, with the query.
    pub path: String,
}

/// An unsupported API version, with Docker's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VersionError {
    #[error("client version {0} is too new. Maximum supported API version is {API_VERSION}")]
    TooNew(String),
    #[error(
        "client version {0} is too old. Minimum supported API version is {MIN_API_VERSION}, please upgrade your client to a newer version"
    )]
    TooOld(String),
}

/// First segments that have routes of both the manager and the engine. Below any other first segment of
/// a route the manager gets every path, because it may be newer than this agent.
const SHARED_WITH_ENGINE: [&str; 5] = ["containers", "events", "exec", "metrics", "networks"];

/// Splits the version off a path. A path without a leading slash (`*`) gets one, because it is
/// forwarded with a version prefix.
///
/// # Errors
/// [`VersionError`] for an unsupported version.
pub fn strip_version(uri: &Uri) -> Result<VersionedPath, VersionError> {
    let path = slashed(uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str));
    let versioned = path.strip_prefix("/v").and_then(|rest| {
        let end = rest.find(['/', '?']).unwrap_or(rest.len());
        let (version, rest) = rest.split_at(end);
        numbers(version).map(|n| (version, n, rest))
    });
    let Some((version, number, rest)) = versioned else {
        return Ok(VersionedPath { version: None, path });
    };
    if Some(number) > numbers(API_VERSION) {
        return Err(VersionError::TooNew(version.to_owned()));
    }
    if Some(number) < numbers(MIN_API_VERSION) {
        return Err(VersionError::TooOld(version.to_owned()));
    }
    Ok(VersionedPath { version: Some(version.to_owned()), path: slashed(rest) })
}

fn slashed(path: &str) -> String {
    if path.starts_with('/') { path.to_owned() } else { format!("/{path}") }
}

/// `1.41` as numbers.
#[must_use]
pub fn numbers(version: &str) -> Option<(u32, u32)> {
    let (major, minor) = version.split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// The segments of a path, without its query.
#[must_use]
pub fn words(path: &str) -> Vec<&str> {
    path.split('?').next().unwrap_or("").split('/').filter(|word| !word.is_empty()).collect()
}

/// Like [`words`]; `None` if the engine, which decodes and normalises paths, might read others.
#[must_use]
pub fn plain_words(path: &str) -> Option<Vec<&str>> {
    Some(words(path))
        .filter(|all| !all.iter().any(|word| word.contains('%') || word.starts_with('.')))
}

/// Routes a method and a path (without version, with or without query).
#[must_use]
pub fn who(method: &Method, path: &str) -> Route {
    let words = words(path);
    let (get, post) = (method == Method::GET || method == Method::HEAD, method == Method::POST);
    match words[..] {
        ["_ping"] if get => Route::Ping,
        ["info"] if get => Route::Info,
        ["version"] if get => Route::Version,
        ["containers" | "networks" | "images" | "volumes", "prune"] if post => Route::Prune,
        ["events"] if get => Route::Events,
        ["swarm", "init"] if post => Route::Init,
        ["swarm", "join"] if post => Route::Join,
        ["swarm", "leave"] if post => Route::Leave,
        ["networks"] if get => Route::Networks,
        ["networks", "create"] if post => Route::NetworkCreate,
        ["networks", _, "connect"] if post => Route::NetworkConnect,
        ["networks", _, "disconnect"] if post => Route::NetworkDisconnect,
        ["networks", _] if get || method == Method::DELETE => Route::Network,
        ["distribution", .., "json"] if get => Route::Distribution,
        ["containers", "create"] if post => Route::ContainerCreate,
        ["containers", "json" | "create" | "prune"] => Route::Engine,
        ["containers", _, ..] => Route::Container,
        ["exec", id, ..] if id.contains('.') => Route::Exec,
        ["metrics"] if get => Route::Metrics,
        [first, ..] if SHARED_WITH_ENGINE.contains(&first) => Route::Engine,
        [first, ..] if ApiRoute::below(first).next().is_some() => Route::Manager,
        _ => Route::Engine,
    }
}

/// The row of the API's table for a request, given the [`words`] of its path.
#[must_use]
pub fn api_route(method: &Method, words: &[&str]) -> Option<&'static ApiRoute> {
    ApiRoute::find(method.as_str(), &words.join("/"))
}

/// The percent-decoded value of a query parameter; the last one wins.
#[must_use]
pub fn query(path: &str, key: &str) -> Option<String> {
    let (_, query) = path.split_once('?')?;
    let value = query.split('&').rev().find_map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (name == key).then_some(value)
    })?;
    // In a query a plus is a space.
    let value = value.replace('+', " ");
    Some(percent_decode_str(&value).decode_utf8_lossy().into_owned())
}

/// Whether the value is true in any of Docker's spellings.
#[must_use]
pub fn is_yes(value: Option<String>) -> bool {
    value.is_some_and(|v| matches!(v.to_ascii_lowercase().as_str(), "1" | "t" | "true"))
}

/// The path with the client's version clamped to the engine's range, `min` to `max`.
#[must_use]
pub fn for_engine(
    versioned: &VersionedPath,
    min: Option<(u32, u32)>,
    max: Option<(u32, u32)>,
) -> String {
    let version = versioned.version.as_deref().and_then(numbers);
    match (version, min, max) {
        (Some(version), Some(min), Some(max)) => {
            let (major, minor) = version.clamp(min, max.max(min));
            format!("/v{major}.{minor}{}", versioned.path)
        }
        // Without a version the engine uses its newest.
        _ => versioned.path.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(path: &'static str) -> Result<VersionedPath, VersionError> {
        strip_version(&Uri::from_static(path))
    }

    #[test]
    fn the_version_is_taken_off_and_judged() {
        let fine = of("/v1.41/containers/json?all=1").expect("spoken");
        assert_eq!(
            (fine.version.as_deref(), fine.path.as_str()),
            (Some("1.41"), "/containers/json?all=1")
        );
        assert_eq!(of("/v1.24?x").expect("spoken").path, "/?x");
        assert_eq!(of("*").expect("no version").path, "/*");
        assert_eq!(of("x://i?").expect("no version").path, "/?");
        assert_eq!(of("/volumes/v1.41").expect("no version").version, None);
        assert_eq!(of("/version").expect("no version").path, "/version");
        let new = of("/v1.99/info").expect_err("too new").to_string();
        assert!(
            new.starts_with("client version 1.99 is too new. Maximum supported API version is 1.")
        );
        assert!(matches!(of("/v1.11/info"), Err(VersionError::TooOld(_))));
    }

    #[test]
    fn every_path_has_somebody_who_answers() {
        let (get, post, delete, head) = (Method::GET, Method::POST, Method::DELETE, Method::HEAD);
        for (method, path, expected) in [
            (&head, "/_ping", Route::Ping),
            (&get, "/info", Route::Info),
            (&get, "/events?since=1", Route::Events),
            (&post, "/swarm/init", Route::Init),
            (&post, "/swarm/leave?force=1", Route::Leave),
            (&get, "/swarm", Route::Manager),
            (&get, "/swarm/unlockkey", Route::Manager),
            (&post, "/services/create", Route::Manager),
            (&get, "/tasks?filters=%7B%7D", Route::Manager),
            (&get, "/stacks", Route::Manager),
            (&get, "/dashboard/", Route::Manager),
            (&get, "/metrics", Route::Metrics),
            (&get, "/prometheus/nodes?port=2378", Route::Manager),
            (&get, "/networks", Route::Networks),
            (&post, "/networks/create", Route::NetworkCreate),
            (&get, "/networks/front?scope=swarm", Route::Network),
            (&delete, "/networks/front", Route::Network),
            (&post, "/networks/front/connect", Route::NetworkConnect),
            (&post, "/networks/front/disconnect", Route::NetworkDisconnect),
            (&post, "/networks/prune", Route::Prune),
            (&post, "/volumes/prune", Route::Prune),
            (&get, "/distribution/team/web:1/json", Route::Distribution),
            (&get, "/containers/json", Route::Engine),
            (&post, "/containers/create?name=x", Route::ContainerCreate),
            (&get, "/containers/4f/json", Route::Container),
            (&delete, "/containers/4f", Route::Container),
            (&post, "/exec/4f/start", Route::Engine),
            (&post, "/exec/4f.node/start", Route::Exec),
            (&post, "/build", Route::Engine),
            (&post, "/session", Route::Engine),
            (&get, "/", Route::Engine),
        ] {
            assert_eq!(who(method, path), expected, "{method} {path}");
        }
    }

    #[test]
    fn no_documented_path_of_the_cluster_goes_to_the_engine() {
        let document = include_str!("../../../docs/openapi.json");
        let document: serde_json::Value = serde_json::from_str(document).expect("JSON");
        for (path, operations) in document["paths"].as_object().expect("paths") {
            for method in operations.as_object().expect("operations").keys() {
                let method = method.to_uppercase().parse().expect("a method");
                assert_ne!(who(&method, path), Route::Engine, "{method} {path}");
            }
        }
    }

    #[test]
    fn released_routes_keep_their_handler() {
        let released = include_str!("../../../tests/released/a9e1dc0d/routes.tsv");
        for line in released.lines().skip(1) {
            let columns = Vec::from_iter(line.split('\t'));
            let handler = who(&columns[0].parse().expect("a method"), columns[1]);
            assert_eq!(format!("{handler:?}"), columns[5], "{line}");
        }
        assert_eq!(who(&Method::POST, "/swarm/of-a-newer-manager"), Route::Manager);
    }

    #[test]
    fn a_query_is_read_and_a_version_moved_to_what_the_engine_speaks() {
        assert_eq!(query("/x?scope=swarm&force=1", "force"), Some("1".into()));
        assert_eq!(query("/x?filters=%7B%22a%22%7D", "filters"), Some("{\"a\"}".into()));
        assert_eq!(query("/x?a=%zz%4", "a"), Some("%zz%4".into()));
        // A sign is not a digit.
        assert_eq!(query("/x?a=%+5%-5%2F", "a"), Some("% 5%-5/".into()));
        assert_eq!(query("/x", "force"), None);
        assert!(is_yes(Some("True".into())) && !is_yes(Some("0".into())) && !is_yes(None));
        let versioned = of("/v1.47/info").expect("spoken");
        assert_eq!(for_engine(&versioned, Some((1, 12)), Some((1, 41))), "/v1.41/info");
        let versioned = of("/v1.24/info").expect("spoken");
        assert_eq!(for_engine(&versioned, Some((1, 44)), Some((1, 52))), "/v1.44/info");
        assert_eq!(for_engine(&versioned, None, None), "/info");
    }
}
