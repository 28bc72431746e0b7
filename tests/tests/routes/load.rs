//! Requests from outside a cluster, on every kind of connection. The clients never retry.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::{Interval, interval, timeout};
use tokio_util::sync::CancellationToken;
use transport::Endpoint;
use transport::client::{BoxError, HttpBody, error_chain, full, open_http2, read, send};

const LIMIT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
enum ClientKind {
    New,
    KeptAlive,
    Http2,
    WebSocket,
    /// Requests that outlast the stop grace period.
    Slow,
}

/// Ends when dropped.
pub struct Load {
    runtime: Runtime,
    clients: JoinSet<u64>,
    stop: CancellationToken,
    failures: Arc<Mutex<Vec<String>>>,
    latencies: Arc<Mutex<Vec<Duration>>>,
}

struct Client {
    endpoint: Endpoint,
    hosts: Vec<String>,
    latencies: Arc<Mutex<Vec<Duration>>>,
    pace: Interval,
    stop: CancellationToken,
    sent: u64,
}

impl Load {
    /// `rate` is in requests per second, over all clients. Each client asks the `hosts` in turn.
    pub fn start(addresses: &[String], hosts: &[String], rate: u32) -> Load {
        use ClientKind::{Http2, KeptAlive, New, Slow, WebSocket};
        let runtime = Runtime::new().expect("a runtime");
        let mut load = Load {
            runtime,
            clients: JoinSet::new(),
            stop: CancellationToken::new(),
            failures: Arc::default(),
            latencies: Arc::default(),
        };
        let groups = addresses.len().max(rate as usize / 200);
        let period = Duration::from_secs(4 * groups as u64) / rate;
        for address in addresses.iter().cycle().take(groups) {
            for kind in [New, KeptAlive, Http2, WebSocket, Slow] {
                let (address, stop, failures) =
                    (address.clone(), load.stop.clone(), load.failures.clone());
                let (hosts, latencies) = (hosts.to_vec(), load.latencies.clone());
                let run = async move {
                    let mut client = Client {
                        endpoint: Endpoint::Tcp(address.clone()),
                        hosts,
                        latencies,
                        pace: interval(period),
                        stop,
                        sent: 0,
                    };
                    while !client.stop.is_cancelled() {
                        if let Err(error) = client.connection(kind).await {
                            failures
                                .lock()
                                .expect("no panic")
                                .push(format!("{kind:?} at {address}: {}", error_chain(&*error)));
                            break;
                        }
                    }
                    client.sent
                };
                load.clients.spawn_on(run, load.runtime.handle());
            }
        }
        load
    }

    #[track_caller]
    pub fn expect_no_failure(&self, during: &str) {
        let failures = self.failures.lock().expect("no panic").clone();
        assert!(failures.is_empty(), "during {during}: {failures:#?}");
    }

    /// Of the requests on kept-alive connections since the last call.
    pub fn take_p95(&self) -> Duration {
        let mut latencies = std::mem::take(&mut *self.latencies.lock().expect("no panic"));
        latencies.sort();
        latencies.get(latencies.len() * 95 / 100).copied().unwrap_or_default()
    }

    /// Returns the number of requests.
    pub fn finish(mut self) -> u64 {
        self.stop.cancel();
        let clients = std::mem::take(&mut self.clients);
        let sent = self
            .runtime
            .block_on(async { timeout(LIMIT, clients.join_all()).await })
            .expect("no request hangs");
        self.expect_no_failure("the last requests");
        assert!(!sent.contains(&0), "{sent:?}");
        sent.iter().sum()
    }
}

impl Client {
    async fn next(&mut self) -> bool {
        self.pace.tick().await;
        let goes_on = !self.stop.is_cancelled();
        self.sent += u64::from(goes_on);
        goes_on
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.hosts[self.sent as usize % self.hosts.len()])
    }

    /// The ingress must not repeat a POST, so no retry can hide a broken connection.
    fn post(&self) -> http::Result<Request<HttpBody>> {
        Request::post(self.url("/echo")).body(full("order"))
    }

    async fn connection(&mut self, kind: ClientKind) -> Result<(), BoxError> {
        match kind {
            ClientKind::New | ClientKind::Slow => {
                while self.next().await {
                    let request = match kind {
                        ClientKind::New => self.post()?,
                        _ => Request::get(self.url("/sleep?ms=400")).body(full("unrepeatable"))?,
                    };
                    check(send(self.endpoint.connect(LIMIT).await?, request).await?).await?;
                }
            }
            ClientKind::KeptAlive => {
                let (mut sender, connection) =
                    http1::handshake(TokioIo::new(self.endpoint.connect(LIMIT).await?)).await?;
                tokio::spawn(connection);
                while self.next().await {
                    let began = Instant::now();
                    sender.ready().await?;
                    check(sender.send_request(self.post()?).await?).await?;
                    self.latencies.lock().expect("no panic").push(began.elapsed());
                }
            }
            ClientKind::Http2 => {
                let mut sender = open_http2::<HttpBody>(&self.endpoint, LIMIT, |_| {}).await?;
                while self.next().await {
                    check(sender.send_request(self.post()?).await?).await?;
                }
            }
            ClientKind::WebSocket => self.websocket().await?,
        }
        Ok(())
    }

    /// A conversation of half a second.
    async fn websocket(&mut self) -> Result<(), BoxError> {
        let request = Request::get(self.url("/ws"))
            .header("connection", "Upgrade")
            .header("upgrade", "websocket")
            .header("sec-websocket-version", "13")
            .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==");
        let response = send(self.endpoint.connect(LIMIT).await?, request.body(full(""))?).await?;
        if !response.status().is_informational() {
            return check(response).await.and(Err("no upgrade".into()));
        }
        let (mut socket, began) =
            (TokioIo::new(hyper::upgrade::on(response).await?), Instant::now());
        while began.elapsed() < Duration::from_millis(500) && self.next().await {
            socket.write_all(b"\x81\x82\0\0\0\0hi").await?;
            if socket.read_u32().await?.to_be_bytes() != *b"\x81\x02hi" {
                return Err("wrong echo".into());
            }
        }
        Ok(())
    }
}

async fn check(response: Response<Incoming>) -> Result<(), BoxError> {
    let (status, body) = (response.status(), read(response.into_body(), 4_096).await?);
    if status.is_success() { Ok(()) } else { Err(format!("{status}: {body:?}").into()) }
}
