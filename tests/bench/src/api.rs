//! A blocking client for Docker's API on one kept-alive connection, the same for every system.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hyper::Request;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};
use transport::Endpoint;
use transport::client::{self, HttpBody};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Servers close idle connections, which a client that does not run meanwhile cannot notice.
const MAX_IDLE: Duration = Duration::from_secs(10);

pub struct DockerClient {
    endpoint: Endpoint,
    used: Instant,
    sender: http1::SendRequest<HttpBody>,
    runtime: Runtime,
}

impl DockerClient {
    pub fn connect(socket: &Path) -> Result<DockerClient> {
        DockerClient::open(Endpoint::Unix(socket.to_owned()))
    }

    /// Nomad's API is JSON over HTTP too.
    pub fn open(endpoint: Endpoint) -> Result<DockerClient> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let stream = runtime.block_on(endpoint.connect(TIMEOUT))?;
        let (sender, connection) = runtime.block_on(http1::handshake(TokioIo::new(stream)))?;
        runtime.spawn(connection);
        Ok(DockerClient { endpoint, used: Instant::now(), sender, runtime })
    }

    pub fn get(&mut self, path: &str) -> Result<Value> {
        self.call("GET", path, &Value::Null)
    }

    pub fn list(&mut self, path: &str) -> Result<Vec<Value>> {
        Ok(serde_json::from_value(self.get(path)?)?)
    }

    pub fn post(&mut self, path: &str, body: &Value) -> Result<Value> {
        self.call("POST", path, body)
    }

    pub fn delete(&mut self, path: &str) -> Result<()> {
        self.call("DELETE", path, &Value::Null).map(drop)
    }

    pub fn call(&mut self, method: &str, path: &str, body: &Value) -> Result<Value> {
        if self.used.elapsed() > MAX_IDLE || self.sender.is_closed() {
            *self = DockerClient::open(self.endpoint.clone())?;
        }
        self.used = Instant::now();
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "docker")
            .header("content-type", "application/json")
            .body(client::full(body))?;
        let exchange = async {
            self.sender.ready().await?;
            let (head, body) = self.sender.send_request(request).await?.into_parts();
            let body = client::read(body, usize::MAX).await.map_err(anyhow::Error::from_boxed)?;
            ensure!(head.status.is_success(), "{}", String::from_utf8_lossy(&body));
            Ok(if body.is_empty() { Value::Null } else { serde_json::from_slice(&body)? })
        };
        let limited = async { tokio::time::timeout(TIMEOUT, exchange).await? };
        self.runtime.block_on(limited).with_context(|| format!("{method} {path}"))
    }
}
