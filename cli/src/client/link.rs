//! The way to one host's API, and one request over it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use rustls::ClientConfig;
use transport::client::{self, HttpBody};
use transport::{ConnectError, Connection, Endpoint};

use super::{CallError, message_of};
use crate::connect_help;
use crate::endpoint::Token;
#[cfg(unix)]
use crate::ssh::{SshHost, Tunnel};

pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Where a host serves the API.
#[derive(Clone, Debug)]
pub(super) struct Address {
    pub url: String,
    route: Route,
}

#[derive(Clone, Debug)]
enum Route {
    Direct(Endpoint),
    #[cfg(unix)]
    Ssh(SshHost),
}

impl Address {
    pub fn parse(url: &str, tls: Option<&Arc<ClientConfig>>) -> Option<Address> {
        let by = |route| Some(Address { url: url.to_owned(), route });
        #[cfg(unix)]
        if let Some(host) = SshHost::parse(url) {
            return by(Route::Ssh(host));
        } else if let Some(path) = url.strip_prefix("unix://") {
            return by(Route::Direct(Endpoint::Unix(path.into())));
        }
        let rest = ["tcp://", "http://", "https://"].iter().find_map(|it| url.strip_prefix(it))?;
        let address = rest.trim_end_matches('/').to_owned();
        let (name, port) = address.rsplit_once(':')?;
        if port.parse::<u16>().is_err() || name.contains(',') {
            return None;
        }
        let name = name.trim_matches(['[', ']']).to_owned();
        by(Route::Direct(match tls {
            Some(config) => Endpoint::Tls { address, name, config: config.clone() },
            None => Endpoint::Tcp(address),
        }))
    }

    /// The same kind of address on a host that the cluster has named, if that can be verified.
    ///
    /// A provider gives a dead host's IP address to a stranger, who can get a public certificate
    /// for it. So the certificate must have the name that the user has chosen.
    pub fn on(&self, host: &str) -> Option<Address> {
        match &self.route {
            Route::Direct(Endpoint::Tls { address, name, config }) => {
                let address = format!("{host}:{}", address.rsplit_once(':')?.1);
                let (url, name, config) =
                    (format!("tcp://{address}"), name.clone(), config.clone());
                Some(Address { url, route: Route::Direct(Endpoint::Tls { address, name, config }) })
            }
            Route::Direct(_) => None,
            #[cfg(unix)]
            Route::Ssh(own) => own
                .on(host)
                .map(|it| Address { url: it.destination.clone(), route: Route::Ssh(it) }),
        }
    }

    pub fn uses_tls(&self) -> bool {
        matches!(self.route, Route::Direct(Endpoint::Tls { .. }))
    }

    /// Logs in, if the way is over ssh. That may ask the user only if `may_ask`, and waits out
    /// a silence unless it `may_give_up`.
    #[cfg_attr(not(unix), allow(unused_variables))]
    pub async fn open(&self, may_ask: bool, may_give_up: bool) -> Result<Link, CallError> {
        let url = self.url.clone();
        match &self.route {
            Route::Direct(endpoint) => Ok(Link {
                url,
                endpoint: endpoint.clone(),
                #[cfg(unix)]
                _tunnel: None,
            }),
            #[cfg(unix)]
            Route::Ssh(host) => {
                let tunnel =
                    host.open(may_ask, may_give_up).await.map_err(|it| unreachable(&url, &it))?;
                let endpoint = Endpoint::Unix(tunnel.socket());
                Ok(Link { url, endpoint, _tunnel: Some(Arc::new(tunnel)) })
            }
        }
    }
}

/// An address that is ready for connections. Its tunnel closes with the last clone.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub url: String,
    pub endpoint: Endpoint,
    #[cfg(unix)]
    _tunnel: Option<Arc<Tunnel>>,
}

/// The head of a request.
pub(super) fn request(method: Method, path: &str, token: Option<&Token>) -> http::request::Builder {
    let request = Request::builder().method(method).uri(path).header("host", "swarmctl");
    // Request our own messages and states instead of Docker's.
    let request = request.header(model::api::EXACT_STATES_HEADER, "exact");
    match token {
        Some(token) => request.header("authorization", format!("Bearer {}", token.0)),
        None => request,
    }
}

impl Link {
    /// Connects, and verifies the server's certificate.
    pub async fn connect(&self) -> Result<Box<dyn Connection>, CallError> {
        let host = self.url.clone();
        self.endpoint.connect(CONNECT_TIMEOUT).await.map_err(|error| match error {
            ConnectError::Tls(error) => {
                let other = (
                    "did not complete the TLS handshake",
                    "is this the port of the agent's api-addr, and does it speak TLS?",
                );
                let (problem, advice) = connect_help::tls(&error).unwrap_or(other);
                CallError::Untrusted { host, problem, reason: error.to_string(), advice }
            }
            ConnectError::Unreachable(error) => unreachable(&host, &error),
            ConnectError::Timeout(limit) => no_answer(&host, limit),
        })
    }

    /// Sends a request, and waits for the head of the response. An error status is an error.
    pub async fn exchange(
        &self,
        stream: impl Connection + 'static,
        request: Request<HttpBody>,
        limit: Duration,
    ) -> Result<Response<Incoming>, CallError> {
        let broken = |source| self.broken(source);
        let has_token = request.headers().contains_key(http::header::AUTHORIZATION);
        let response = tokio::time::timeout(limit, client::send(stream, request)).await;
        let silent = CallError::Silent { host: self.url.clone(), waited_s: limit.as_secs() };
        let response = response.map_err(|_| silent)?.map_err(broken)?;
        let status = response.status();
        if status.is_success() || status == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(response);
        }
        let requires_login = response.headers().contains_key(http::header::WWW_AUTHENTICATE);
        let bytes = response.into_body().collect().await.map_err(broken)?.to_bytes();
        let mut message = message_of(status, &bytes);
        if status == StatusCode::UNAUTHORIZED && requires_login && !has_token {
            message += "\nrun `swarmctl login`, or give --token-file FILE or SWARMCTL_TOKEN, or --tlscert FILE and --tlskey FILE";
        }
        let body: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
        Err(match body.get("Report").cloned() {
            Some(report) => CallError::Incomplete { message, report },
            None => CallError::Refused { status, message },
        })
    }

    /// Why a connection ended before its response did.
    fn broken(&self, source: hyper::Error) -> CallError {
        let host = self.url.clone();
        // In TLS 1.3 a client learns only after its handshake that its certificate was refused.
        if let Some((problem, advice)) = connect_help::tls(&source) {
            let reason = client::error_chain(&source);
            return CallError::Untrusted { host, problem, reason, advice };
        }
        if source.is_parse() && matches!(self.endpoint, Endpoint::Tcp(_)) {
            return CallError::NotHttp { host };
        }
        CallError::Broken { host, source }
    }
}

pub(super) fn unreachable(host: &str, error: &io::Error) -> CallError {
    let text = error.to_string();
    let reason = text.split(" (os error").next().unwrap_or(&text).to_lowercase();
    CallError::Unreachable { host: host.to_owned(), reason, kind: error.kind() }
}

pub(super) fn no_answer(host: &str, limit: Duration) -> CallError {
    let reason = format!("no answer in {} s", limit.as_secs());
    unreachable(host, &io::Error::new(io::ErrorKind::TimedOut, reason))
}
