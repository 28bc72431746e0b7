//! A connection to one manager (TCP, TLS, HTTP/2), and its errors.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::client::conn::http2::SendRequest;
use model::wire::start::MANAGER_NAME;
use rustls::ClientConfig;
use serde::Serialize;
use serde::de::DeserializeOwned;
use transport::client::{HttpBody, error_chain, full, open_http2, read};
use transport::http2::Coalesced;
use transport::{ConnectError, Endpoint};

use super::identity::UnknownRoot;
use crate::engine::http::message_of;

/// How long a manager may take to accept a connection and to shake hands.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A dead peer is detected after this time, regardless of traffic.
const PING: Duration = Duration::from_secs(5);

/// The largest answer to a question, bytes.
const MAX_ANSWER: usize = 4 << 20;

/// Why a manager did not serve. Nothing was changed, except after [`ConnectionError::Broken`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConnectionError {
    #[error("manager {address} cannot be reached: {why}")]
    Unreachable { address: String, why: String },
    #[error(
        "remote CA does not match fingerprint: {address} belongs to another cluster than the join token"
    )]
    OtherCluster { address: String },
    #[error(
        "the certificate of manager {address} is {what} by this host's clock: set the clocks of both hosts (for example with NTP), then try again"
    )]
    Clock { address: String, what: &'static str },
    #[error("manager {address} is not trusted: {why}")]
    NotTrusted { address: String, why: String },
    /// The request may have been carried out.
    #[error("the connection to manager {address} broke: {why}")]
    Broken { address: String, why: String },
    /// The manager rejected the request.
    #[error("{message}")]
    Refused { status: u16, message: String },
}

/// An open connection.
#[derive(Clone)]
pub struct ManagerConnection {
    address: String,
    sender: SendRequest<Coalesced<HttpBody>>,
}

impl ManagerConnection {
    /// Connects to `host:port`.
    ///
    /// # Errors
    /// See [`ConnectionError`].
    pub async fn open(address: &str, tls: Arc<ClientConfig>) -> Result<Self, ConnectionError> {
        ManagerConnection::connect(address, tls, Some(PING)).await
    }

    pub(crate) async fn connect(
        address: &str,
        tls: Arc<ClientConfig>,
        ping_interval: Option<Duration>,
    ) -> Result<Self, ConnectionError> {
        let address = address.to_owned();
        let endpoint =
            Endpoint::Tls { address: address.clone(), name: MANAGER_NAME.to_owned(), config: tls };
        let sender = open_http2(&endpoint, CONNECT_TIMEOUT, |connection| {
            connection.keep_alive_interval(ping_interval).keep_alive_timeout(PING);
        });
        let sender = sender.await.map_err(|error| failed(&address, &error))?;
        Ok(ManagerConnection { address, sender })
    }

    /// True once the connection is unusable.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    /// Sends one request; no HTTP status counts as an error.
    ///
    /// # Errors
    /// [`ConnectionError::Broken`].
    pub async fn send(
        &mut self,
        request: Request<HttpBody>,
    ) -> Result<Response<Incoming>, ConnectionError> {
        let broken = |error: hyper::Error| ConnectionError::Broken {
            address: self.address.clone(),
            why: error_chain(&error),
        };
        self.sender.ready().await.map_err(broken)?;
        self.sender.send_request(request.map(Coalesced::new)).await.map_err(broken)
    }

    /// `POST`s JSON and reads JSON.
    ///
    /// # Errors
    /// See [`ConnectionError`].
    pub async fn ask<Q: Serialize, A: DeserializeOwned>(
        &mut self,
        path: &str,
        question: &Q,
    ) -> Result<A, ConnectionError> {
        let address = self.address.clone();
        let broken = |why: String| ConnectionError::Broken { address: address.clone(), why };
        let body = serde_json::to_vec(question).map_err(|e| broken(e.to_string()))?;
        let response = self.send(post(path, full(body))).await?;
        let status = response.status();
        let bytes = read(response.into_body(), MAX_ANSWER).await;
        let bytes = bytes.map_err(|e| broken(e.to_string()))?;
        if status != StatusCode::OK {
            return Err(refusal(status, &bytes));
        }
        serde_json::from_slice(&bytes).map_err(|e| broken(format!("its answer: {e}")))
    }
}

/// A `POST` to a manager.
#[must_use]
pub fn post(path: &str, body: HttpBody) -> Request<HttpBody> {
    let request = Request::post(format!("https://{MANAGER_NAME}{path}"));
    let request = request.header(http::header::CONTENT_TYPE, "application/json");
    request.body(body).expect("our own paths are valid")
}

/// The message of an error response: its JSON `message`, or else the entire body.
#[must_use]
pub fn refusal(status: StatusCode, bytes: &Bytes) -> ConnectionError {
    ConnectionError::Refused { status: status.as_u16(), message: message_of(bytes) }
}

fn failed(address: &str, error: &ConnectError) -> ConnectionError {
    let address = address.to_owned();
    if let Some(what) = error.invalid_time() {
        return ConnectionError::Clock { address, what };
    }
    match error.tls() {
        Some(rustls::Error::Other(other)) if other.0.is::<UnknownRoot>() => {
            ConnectionError::OtherCluster { address }
        }
        Some(error) => ConnectionError::NotTrusted { address, why: error.to_string() },
        None => ConnectionError::Unreachable { address, why: error_chain(error) },
    }
}
