//! Sends unversioned GET requests to a Docker Engine or a compatible API.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Empty;
use hyper::body::Incoming;
use serde_json::Value;
use tokio::net::UnixStream;

use crate::http::client::{self, BadBase, Base, SendError};

/// The request timeout; a manager responds in milliseconds.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Where the engine listens: `unix:///path` or `tcp://host:port`.
#[derive(Clone, Debug)]
pub enum EngineAddress {
    Socket(PathBuf),
    Tcp(Base),
}

#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    #[error("no connection to {path} ({reason})")]
    Connect { path: String, reason: String },
    #[error(transparent)]
    Send(#[from] SendError),
    #[error("GET {path} was answered with {status}: {message}")]
    Refused { path: String, status: u16, message: String },
}

impl FromStr for EngineAddress {
    type Err = BadBase;

    fn from_str(text: &str) -> Result<Self, BadBase> {
        match text.strip_prefix("unix://") {
            Some(path) => Ok(Self::Socket(PathBuf::from(path))),
            None => text.strip_prefix("tcp://").unwrap_or(text).parse().map(Self::Tcp),
        }
    }
}

impl fmt::Display for EngineAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => write!(f, "the engine at {}", path.display()),
            Self::Tcp(base) => write!(f, "the engine at {base}"),
        }
    }
}

impl EngineAddress {
    /// Returns the response as soon as its head arrives; the body is streamed.
    ///
    /// # Errors
    /// [`EngineError`] if there is no response or its status is not 200.
    pub async fn stream(&self, path: &str) -> Result<Response<Incoming>, EngineError> {
        let request = Request::get(path).body(Empty::<Bytes>::new());
        let request = request.expect("the paths asked for are made here, of plain characters");
        let head = async {
            match self {
                Self::Tcp(base) => Ok(client::send(base, request).await?),
                Self::Socket(socket) => {
                    let connected = UnixStream::connect(socket).await;
                    let stream = connected.map_err(|error| EngineError::Connect {
                        path: socket.display().to_string(),
                        reason: error.kind().to_string(),
                    })?;
                    Ok::<_, EngineError>(client::exchange(stream, "docker", request).await?)
                }
            }
        };
        let late = |_| SendError::Timeout(TIMEOUT);
        let response = tokio::time::timeout(TIMEOUT, head).await.map_err(late)??;
        if response.status() == 200 {
            return Ok(response);
        }
        let status = response.status().as_u16();
        let body =
            tokio::time::timeout(TIMEOUT, client::read_body(response)).await.map_err(late)??;
        let body: Value = serde_json::from_slice(body.body()).unwrap_or_default();
        let message = body["message"].as_str().unwrap_or("no reason given").trim().to_owned();
        let path = path.split('?').next().unwrap_or_default().to_owned();
        Err(EngineError::Refused { path, status, message })
    }
}
