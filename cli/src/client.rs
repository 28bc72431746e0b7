//! The API client, over a unix socket or TCP.
//!
//! A new connection for each call: a command makes few, and the socket is local. Error responses
//! become [`CallError::Refused`] with the server's message.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::Serialize;
use serde::de::DeserializeOwned;
pub use transport::client::encoded;
use transport::client::{self, HttpBody, full};
use transport::{ConnectError, Connection, Endpoint};

use crate::connect_help;
use crate::endpoint::{ApiEndpoint, Token};

/// The timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for the response head. Joining a cluster and deploying large stacks can be slow.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// Why an API call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// Nothing was sent.
    #[error(
        "{0:?} is not an API address (ssh://user@host, unix:///path or tcp://host:port); nothing was changed"
    )]
    Address(String),
    /// Nothing was sent.
    #[error("{host} {problem} ({reason}); nothing was changed\n{advice}")]
    Untrusted { host: String, problem: &'static str, reason: String, advice: &'static str },
    /// Nothing was sent.
    #[error("cannot connect to {host}: {reason}; nothing was changed\n{}", connect_help::unreachable(host, *kind))]
    Unreachable { host: String, reason: String, kind: std::io::ErrorKind },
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
    /// A response that this version cannot parse.
    #[error("cannot parse the answer to {what}")]
    Malformed {
        what: String,
        #[source]
        source: serde_json::Error,
    },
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
            CallError::Address(_)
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

/// A client for one API address.
#[derive(Clone, Debug)]
pub struct Client {
    host: String,
    route: ApiRoute,
    /// Sent over TLS only.
    token: Option<Token>,
}

#[derive(Clone, Debug)]
enum ApiRoute {
    Direct(Endpoint),
    #[cfg(unix)]
    Ssh(std::sync::Arc<crate::ssh::SshHost>),
}

impl ApiRoute {
    fn parse(host: &str) -> Option<ApiRoute> {
        #[cfg(unix)]
        if let Some(ssh) = crate::ssh::SshHost::parse(host) {
            return Some(ApiRoute::Ssh(ssh.into()));
        }
        endpoint_of(host).map(ApiRoute::Direct)
    }

    async fn connect(self) -> Result<Box<dyn Connection>, ConnectError> {
        match self {
            ApiRoute::Direct(endpoint) => endpoint.connect(CONNECT_TIMEOUT).await,
            #[cfg(unix)]
            ApiRoute::Ssh(host) => {
                let socket = tokio::task::spawn_blocking(move || host.local_socket()).await;
                let socket = socket
                    .map_err(std::io::Error::other)
                    .flatten()
                    .map_err(ConnectError::Unreachable)?;
                Endpoint::Unix(socket).connect(CONNECT_TIMEOUT).await
            }
        }
    }
}

impl Client {
    /// From `unix:///path`, `tcp://host:port` or `ssh://user@host`, without TLS.
    ///
    /// # Errors
    /// [`CallError::Address`] for any other form.
    pub fn new(host: &str) -> Result<Client, CallError> {
        let route = ApiRoute::parse(host).ok_or_else(|| CallError::Address(host.to_owned()))?;
        Ok(Client { host: host.to_owned(), route, token: None })
    }

    /// A client with the endpoint's TLS settings and credentials.
    ///
    /// # Errors
    /// [`CallError::Address`], or when a credential file is invalid.
    pub fn at(endpoint: &ApiEndpoint) -> anyhow::Result<Client> {
        let mut client = Client::new(&endpoint.host)?;
        if let Some(config) = endpoint.tls()?
            && let ApiRoute::Direct(Endpoint::Tcp(address)) = client.route.clone()
        {
            let name = address.rsplit_once(':').map_or(&*address, |(name, _)| name);
            let name = name.trim_start_matches('[').trim_end_matches(']').to_owned();
            client.route = ApiRoute::Direct(Endpoint::Tls { address, name, config });
            client.token.clone_from(&endpoint.token);
        }
        Ok(client)
    }

    /// The address as it was given.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    pub(crate) fn uses_tls(&self) -> bool {
        matches!(self.route, ApiRoute::Direct(Endpoint::Tls { .. }))
    }

    pub(crate) fn token(&self) -> Option<&Token> {
        self.token.as_ref()
    }

    pub(crate) fn with_token(&self, token: Token) -> Client {
        Client { token: Some(token).filter(|_| self.uses_tls()), ..self.clone() }
    }

    /// Sends a `GET` and parses the JSON response.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, CallError> {
        let response = self.open(Method::GET, path).await?;
        self.read(path, response).await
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
        self.read(path, response).await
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
        self.read(path, response).await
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
        let broken = |source| self.broken(source);
        let mut request = Request::builder().method(method).uri(path).header("host", "swarmctl");
        // Request our own messages and states instead of Docker's.
        request = request.header(model::api::EXACT_STATES_HEADER, "exact");
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {}", token.0));
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(body).map_err(|_| CallError::Address(path.to_owned()))?;
        let stream = self.route.clone().connect().await.map_err(|e| self.failed(e))?;
        let response = tokio::time::timeout(limit, client::send(stream, request)).await;
        let silent = CallError::Silent { host: self.host.clone(), waited_s: limit.as_secs() };
        let response = response.map_err(|_| silent)?.map_err(broken)?;
        if response.status().is_success() || response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(response);
        }
        let status = response.status();
        let requires_login = response.headers().contains_key(http::header::WWW_AUTHENTICATE);
        let bytes = response.into_body().collect().await.map_err(broken)?.to_bytes();
        let mut message = message_of(status, &bytes);
        if status == StatusCode::UNAUTHORIZED && requires_login && self.token.is_none() {
            message += "\nrun `swarmctl login`, or give --token-file FILE or SWARMCTL_TOKEN, or --tlscert FILE and --tlskey FILE";
        }
        Err(CallError::Refused { status, message })
    }

    /// Why a connection ended before its response did.
    fn broken(&self, source: hyper::Error) -> CallError {
        let host = self.host.clone();
        // In TLS 1.3 a client learns only after its handshake that its certificate was refused.
        if let Some((problem, advice)) = connect_help::tls(&source) {
            let reason = client::error_chain(&source);
            return CallError::Untrusted { host, problem, reason, advice };
        }
        if source.is_parse() && matches!(self.route, ApiRoute::Direct(Endpoint::Tcp(_))) {
            return CallError::NotHttp { host };
        }
        CallError::Broken { host, source }
    }

    /// Why there is no connection, and what to do about it.
    fn failed(&self, error: ConnectError) -> CallError {
        let host = self.host.clone();
        match error {
            ConnectError::Tls(error) => {
                let other = (
                    "did not complete the TLS handshake",
                    "is this the port of the agent's api-addr, and does it speak TLS?",
                );
                let (problem, advice) = connect_help::tls(&error).unwrap_or(other);
                CallError::Untrusted { host, problem, reason: error.to_string(), advice }
            }
            ConnectError::Unreachable(error) => {
                CallError::Unreachable { host, reason: plain(&error), kind: error.kind() }
            }
            ConnectError::Timeout(limit) => {
                let reason = format!("no answer in {} s", limit.as_secs());
                CallError::Unreachable { host, reason, kind: std::io::ErrorKind::TimedOut }
            }
        }
    }

    async fn read<T: DeserializeOwned>(
        &self,
        path: &str,
        response: Response<Incoming>,
    ) -> Result<T, CallError> {
        let broken = |source| CallError::Broken { host: self.host.clone(), source };
        let bytes = response.into_body().collect().await.map_err(broken)?.to_bytes();
        let text: &[u8] = if bytes.is_empty() { b"null" } else { &bytes };
        serde_json::from_slice(text)
            .map_err(|source| CallError::Malformed { what: path.to_owned(), source })
    }
}

fn endpoint_of(host: &str) -> Option<Endpoint> {
    #[cfg(unix)]
    if let Some(path) = host.strip_prefix("unix://") {
        return Some(Endpoint::Unix(path.into()));
    }
    let address = ["tcp://", "http://", "https://"].iter().find_map(|it| host.strip_prefix(it))?;
    let address = address.trim_end_matches('/');
    let has_port = address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    has_port.then(|| Endpoint::Tcp(address.to_owned()))
}

/// The error message without the OS error number.
fn plain(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_lowercase()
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
        for wrong in ["ftp://x", "tcp://host", "host:2375", "tcp://host:port", ""] {
            assert!(Client::new(wrong).is_err(), "{wrong}");
        }
        assert!(Client::new("tcp://[::1]:2375/").is_ok());
        assert!(Client::new("unix:///run/x.sock").is_ok());
    }
}
