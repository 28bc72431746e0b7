//! The API client, over a unix socket, ssh or TCP.
//!
//! Each call has a connection of its own. `managers` chooses the host, `link` sends the request, and
//! `watched` notices that the host has died. Only a `GET` is ever sent twice. Error responses become
//! [`CallError::Refused`] with the server's message.

mod link;
mod managers;
mod watched;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use http::{Method, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use model::api::SwarmInfo;
use serde::Serialize;
use serde::de::DeserializeOwned;
pub use transport::client::encoded;
use transport::client::{HttpBody, full};

use self::link::Address;
use self::managers::Managers;
use crate::connect_help;
use crate::endpoint::contexts::KnownCluster;
use crate::endpoint::{ApiEndpoint, Token, addresses};

/// The timeout for the response head. Joining a cluster and deploying large stacks can be slow.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// Why an API call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// Nothing was sent.
    #[error(
        "{0:?} is not an API address (ssh://user@host, unix:///path or tcp://host:port, or several of one kind with commas); nothing was changed"
    )]
    Address(String),
    /// Nothing was sent.
    #[error("{host} {problem} ({reason}); nothing was changed\n{advice}")]
    Untrusted { host: String, problem: &'static str, reason: String, advice: &'static str },
    /// Nothing was sent.
    #[error("cannot connect to {host}: {reason}; nothing was changed\n{}", connect_help::unreachable(host, *kind))]
    Unreachable { host: String, reason: String, kind: std::io::ErrorKind },
    /// Nothing was sent to any of several addresses.
    #[error("no manager can be reached; nothing was changed{}", reasons(.0))]
    NoManager(Vec<CallError>),
    /// Timed out: the request may have been carried out.
    #[error(
        "{host} accepted the request and did not answer in {waited_s} s; it may have been carried out: check before you retry"
    )]
    Silent { host: String, waited_s: u64 },
    /// The connection broke: the request may have been carried out.
    #[error(
        "the connection to {host} broke before the answer was complete; the request may have been carried out"
    )]
    Broken {
        host: String,
        #[source]
        source: hyper::Error,
    },
    /// The response was not HTTP: the server did not understand the request.
    #[error(
        "{host} does not speak plain HTTP; nothing was changed\nWith TLS: --tlscacert FILE and a certificate or \
         token, or a context that has them (swarmctl context create --help)"
    )]
    NotHttp { host: String },
    /// An error response, with the server's message.
    #[error("{message}")]
    Refused { status: StatusCode, message: String },
    /// An error response with a report: a part of the request may have been carried out.
    #[error("{message}")]
    Incomplete { message: String, report: serde_json::Value },
    /// A response that this version cannot parse.
    #[error("cannot parse the answer to {what}")]
    Malformed {
        what: String,
        #[source]
        source: serde_json::Error,
    },
}

/// A line for each host, and the advice for the first.
fn reasons(errors: &[CallError]) -> String {
    let (mut lines, mut advice) = (String::new(), None);
    for text in errors.iter().map(ToString::to_string) {
        let (reason, rest) =
            text.split_once("; nothing was changed").unwrap_or((text.as_str(), ""));
        lines.extend(["\n  ", reason]);
        advice.get_or_insert_with(|| rest.to_owned());
    }
    lines + advice.as_deref().unwrap_or("")
}

/// Errors that Docker's API tells apart only by their text. The words are Docker's and part of the
/// protocol: engines send them too, and other clients match them.
#[derive(Clone, Copy, Debug)]
pub enum DockerError {
    UnknownPath,
    NotInSwarm,
    NotManager,
    NoLeader,
    StaleVersion,
}

impl CallError {
    /// Whether the server answered with this error.
    #[must_use]
    pub fn is(&self, error: DockerError) -> bool {
        let CallError::Refused { message, .. } = self else { return false };
        match error {
            DockerError::UnknownPath => message == "page not found",
            DockerError::NotInSwarm => message.contains("not part of a swarm"),
            DockerError::NotManager => message.contains("not a swarm manager"),
            DockerError::NoLeader => message.contains("does not have a leader"),
            DockerError::StaleVersion => message.contains("update out of sequence"),
        }
    }

    /// Whether the same call may succeed later.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        match self {
            CallError::Refused { status, .. } => {
                status.is_server_error() || *status == StatusCode::REQUEST_TIMEOUT
            }
            CallError::Unreachable { .. } | CallError::Broken { .. } | CallError::Silent { .. } => {
                true
            }
            CallError::NoManager(errors) => errors.iter().any(CallError::is_transient),
            CallError::Address(_)
            | CallError::Incomplete { .. }
            | CallError::NotHttp { .. }
            | CallError::Untrusted { .. }
            | CallError::Malformed { .. } => false,
        }
    }

    /// Whether the server reported that the object does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, CallError::Refused { status: StatusCode::NOT_FOUND, .. })
    }
}

/// Whether the error is that of a call which may succeed later.
pub(crate) fn is_transient(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(CallError::is_transient)
}

#[derive(serde::Deserialize)]
struct Info {
    #[serde(rename = "Swarm", default)]
    swarm: SwarmInfo,
}

/// A client for one host, or for the managers of one cluster.
#[derive(Clone, Debug)]
pub struct Client {
    host: String,
    managers: Arc<Managers>,
    /// Sent over TLS only.
    token: Option<Token>,
}

impl Client {
    /// From `unix:///path`, `tcp://host:port` or `ssh://user@host`, without TLS.
    ///
    /// # Errors
    /// [`CallError::Address`] for any other form.
    pub fn new(host: &str) -> Result<Client, CallError> {
        Client::of(host, None, KnownCluster::default())
    }

    fn of(
        host: &str,
        tls: Option<&Arc<rustls::ClientConfig>>,
        cluster: KnownCluster,
    ) -> Result<Client, CallError> {
        // With one scheme for all, a token that may go to the first address may go to each.
        let scheme = host.split("://").next();
        let urls = addresses(host).into_iter().chain(cluster.managers.iter().map(String::as_str));
        let named: Option<Vec<Address>> = urls
            .map(|url| Address::parse(url, tls).filter(|_| url.split("://").next() == scheme))
            .collect();
        let named = named.ok_or_else(|| CallError::Address(host.to_owned()))?;
        Ok(Client { host: host.to_owned(), managers: Managers::new(named, cluster), token: None })
    }

    /// A client with the endpoint's TLS settings and credentials.
    ///
    /// # Errors
    /// [`CallError::Address`], or when a credential file is invalid.
    pub fn at(endpoint: &ApiEndpoint) -> anyhow::Result<Client> {
        let client =
            Client::of(&endpoint.host, endpoint.tls()?.as_ref(), endpoint.cluster.clone())?;
        Ok(Client { token: endpoint.token.clone().filter(|_| client.uses_tls()), ..client })
    }

    /// A client for the first address alone. What is meant for one host must not reach another.
    #[must_use]
    pub fn first_host(&self) -> Client {
        let (host, managers) = (self.managers.first().url.clone(), self.managers.only_first());
        Client { host, managers, token: self.token.clone() }
    }

    /// Notes that the first host has created or joined a cluster.
    pub fn membership_changed(&self) {
        self.managers.first_has_left();
    }

    /// The address as it was given.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.managers.first().uses_tls()
    }

    pub(crate) fn token(&self) -> Option<&Token> {
        self.token.as_ref()
    }

    pub(crate) fn with_token(&self, token: Token) -> Client {
        Client { token: self.uses_tls().then_some(token), ..self.clone() }
    }

    /// Sends a `GET` and parses the JSON response.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, CallError> {
        let response = self.open(Method::GET, path).await?;
        read(&self.host, path, response).await
    }

    /// What the host knows of itself as a node, and of its cluster.
    pub(crate) async fn swarm_info(&self) -> Result<SwarmInfo, CallError> {
        Ok(self.get::<Info>("/info").await?.swarm)
    }

    /// `GET` of a list, with filters as keys and values.
    pub(crate) async fn list<T: DeserializeOwned>(
        &self,
        path: &str,
        matching: &[(&str, &str)],
    ) -> Result<Vec<T>, CallError> {
        let separator = if path.contains('?') { '&' } else { '?' };
        self.get(&format!("{path}{separator}filters={}", filters(matching))).await
    }

    /// `GET` of something that may not exist.
    pub(crate) async fn find<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Option<T>, CallError> {
        match self.get(path).await {
            Err(error) if error.is_not_found() => Ok(None),
            found => found.map(Some),
        }
    }

    /// A request without a body, whose answer the caller reads.
    pub(crate) async fn open(
        &self,
        method: Method,
        path: &str,
    ) -> Result<Response<Incoming>, CallError> {
        self.send(method, path, &[], Bytes::new()).await
    }

    /// Sends a `POST` and parses the JSON response; an empty body is parsed as null.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn post<B: Serialize + Sync, T: DeserializeOwned>(
        &self,
        path: &str,
        body: &B,
    ) -> Result<T, CallError> {
        self.post_with(path, &[], body).await
    }

    /// [`Client::post`] with further headers.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn post_with<B: Serialize + Sync, T: DeserializeOwned>(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        body: &B,
    ) -> Result<T, CallError> {
        let bytes = serde_json::to_vec(body)
            .map_err(|source| CallError::Malformed { what: format!("POST {path}"), source })?;
        let response = self.send(Method::POST, path, headers, Bytes::from(bytes)).await?;
        read(&self.host, path, response).await
    }

    /// Sends a `DELETE`.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn delete(&self, path: &str) -> Result<(), CallError> {
        self.open(Method::DELETE, path).await.map(drop)
    }

    /// Sends a `DELETE` and parses the JSON response.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn delete_for<T: DeserializeOwned>(&self, path: &str) -> Result<T, CallError> {
        let response = self.open(Method::DELETE, path).await?;
        read(&self.host, path, response).await
    }

    /// Sends a request and leaves the response body to the caller. An error status is an error.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Response<Incoming>, CallError> {
        let json = ("content-type", "application/json");
        let headers: Vec<(&str, &str)> =
            (!body.is_empty()).then_some(json).iter().chain(headers).copied().collect();
        // An upgrade opens a shell or a tunnel.
        let only_reads =
            method == Method::GET && !headers.iter().any(|it| it.0.eq_ignore_ascii_case("upgrade"));
        match self.call(method.clone(), path, &headers, full(body.clone()), RESPONSE_TIMEOUT).await
        {
            Err(CallError::Broken { .. }) if only_reads && self.managers.are_several() => {}
            outcome => return outcome,
        }
        self.call(method, path, &headers, full(body), RESPONSE_TIMEOUT).await
    }

    /// Streams a request body; `limit` is the response timeout, counted from the first byte sent.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn send_stream(
        &self,
        method: Method,
        path: &str,
        body: HttpBody,
        limit: Duration,
    ) -> Result<Response<Incoming>, CallError> {
        self.call(method, path, &[("content-type", "application/x-tar")], body, limit).await
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: HttpBody,
        limit: Duration,
    ) -> Result<Response<Incoming>, CallError> {
        let mut request = link::request(method, path, self.token());
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let request = request.body(body).map_err(|_| CallError::Address(path.to_owned()))?;
        self.managers.send(request, self.token(), limit).boxed().await
    }
}

async fn read<T: DeserializeOwned>(
    host: &str,
    path: &str,
    response: Response<Incoming>,
) -> Result<T, CallError> {
    let broken = |source| CallError::Broken { host: host.to_owned(), source };
    let bytes = response.into_body().collect().await.map_err(broken)?.to_bytes();
    let text: &[u8] = if bytes.is_empty() { b"null" } else { &bytes };
    serde_json::from_slice(text)
        .map_err(|source| CallError::Malformed { what: path.to_owned(), source })
}

/// The message from Docker's error body, or a fallback.
fn message_of(status: StatusCode, body: &[u8]) -> String {
    #[derive(serde::Deserialize)]
    struct Error {
        message: String,
    }
    match serde_json::from_slice::<Error>(body) {
        Ok(error) => connect_help::with_our_commands(&error.message),
        Err(_) if body.is_empty() => format!("the server answered {status} without a reason"),
        Err(_) => format!("the server answered {status}: {}", String::from_utf8_lossy(body).trim()),
    }
}

/// A `filters=` query value: key to values.
#[must_use]
pub fn filters(pairs: &[(&str, &str)]) -> String {
    let mut map = std::collections::BTreeMap::<&str, std::collections::BTreeMap<&str, bool>>::new();
    for (key, value) in pairs {
        map.entry(key).or_default().insert(value, true);
    }
    encoded(&serde_json::to_string(&map).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_servers_own_words_are_shown() {
        let status = StatusCode::NOT_FOUND;
        assert_eq!(
            message_of(status, br#"{"message":"service web not found"}"#),
            "service web not found"
        );
        assert_eq!(message_of(status, b""), "the server answered 404 Not Found without a reason");
    }

    #[test]
    fn filters_are_docker_s_map_form() {
        assert_eq!(
            filters(&[("name", "web"), ("name", "db")]),
            encoded(r#"{"name":{"db":true,"web":true}}"#)
        );
    }

    #[test]
    fn an_address_of_another_form_is_refused() {
        for wrong in [
            "ftp://x",
            "tcp://host",
            "host:2375",
            "tcp://host:port",
            "",
            "tcp://a:1,b:1",
            "ssh://a,tcp://b:1",
        ] {
            assert!(Client::new(wrong).is_err(), "{wrong}");
        }
        assert!(Client::new("tcp://[::1]:2375/").is_ok());
        assert!(Client::new("unix:///run/x.sock").is_ok());
    }
}
