//! A proxy with one service, and tasks that behave as their number says.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use agent_core::http::{HttpConfig, HttpService};
use agent_core::net::routes::{BackendLocation, IngressBackend};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body_util::{BodyExt, StreamBody};
use http_proxy::{Dialer, Proxy};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use model::routing::{IngressSettings, RouteTable, RoutedService, Upstream};
use model::spec::Labels;
use model::wire::orders::FileOrder;
use model::{Id, NodeId, SecretId, ServiceId, TaskId};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::{Notify, watch};
use transport::Connection;
use transport::client::{BoxError, HttpBody, full};

pub const SERVICE: ServiceId = ServiceId(Id(1));
/// Refuses connections.
pub const DOWN: u128 = 10;
/// No task listens on it.
pub const CLOSED_PORT: u16 = 9;
/// Closes the connection when it has read a request.
pub const CRASHING: u128 = 11;
/// Responds with 503.
pub const BUSY: u128 = 12;
/// Its host dies during the first request.
pub const VANISHING: u128 = 13;
/// How many frames of 100 bytes the response to `/messages` has.
pub const MESSAGES: usize = 30_000;

pub struct Harness {
    pub proxy: Arc<Proxy>,
    pub tasks: Arc<Tasks>,
    pub secrets: BTreeMap<SecretId, FileOrder>,
    pub is_updating: bool,
    pub is_draining: bool,
    pub has_canary: bool,
    pub labels: Labels,
}

#[derive(Default)]
pub struct Tasks {
    pub dialed: Mutex<Vec<u128>>,
    /// The task of each request that arrived.
    pub reached: watch::Sender<Vec<u128>>,
    /// Each open connection holds a receiver.
    pub connections: watch::Sender<()>,
    /// Lets a request for `/wait` finish.
    pub release: Notify,
}

impl Harness {
    /// `settings` are labels below `swarmctl.` or for Traefik, besides a route for `a.org`.
    pub fn new(settings: &[&str], backends: &[u128]) -> Harness {
        let tasks = Arc::<Tasks>::default();
        Harness::start(Box::new(MemoryDialer(tasks.clone())), tasks, settings, backends)
    }

    /// With one task, which is wherever `dialer` connects.
    pub fn dialing(dialer: impl Dialer, settings: &[&str]) -> Harness {
        Harness::start(Box::new(dialer), Arc::default(), settings, &[1])
    }

    fn start(
        dialer: Box<dyn Dialer>,
        tasks: Arc<Tasks>,
        settings: &[&str],
        backends: &[u128],
    ) -> Harness {
        let prefix = |key: &str| if key.starts_with("traefik.") { "" } else { "swarmctl." };
        let lines = ["route.host=a.org", "route.port=80"].iter().chain(settings);
        let labels = lines
            .filter_map(|line| line.split_once('='))
            .map(|(key, value)| ([prefix(key), key].concat(), value.to_owned()));
        let proxy = Proxy::new(dialer);
        let harness = Harness {
            proxy,
            tasks,
            secrets: BTreeMap::new(),
            is_updating: false,
            is_draining: false,
            has_canary: true,
            labels: labels.collect(),
        };
        harness.route_to(backends);
        harness
    }

    pub fn route_to(&self, backends: &[u128]) {
        let place = BackendLocation::Node { node: NodeId(Id(1)), address: [192, 0, 2, 9].into() };
        let service = HttpService {
            name: "web".to_owned(),
            upstream: Upstream::of(&self.labels),
            extends_hold: self.is_updating,
            ends_event_streams: self.is_updating,
            stable: backends.iter().map(|task| (TaskId(Id(*task)), place)).collect(),
            canary: Vec::from_iter(self.has_canary.then_some((TaskId(Id(9)), place))),
            canary_percent: 0,
            canary_header: Some(("X-Canary".to_owned(), "1".to_owned())),
        };
        let routed = RoutedService {
            id: SERVICE,
            name: "web".to_owned(),
            stack: None,
            labels: self.labels.clone(),
        };
        let settings = IngressSettings::of(&self.labels);
        let table = Arc::new(RouteTable::new(&[routed], &settings.traefik));
        let services = [(SERVICE, service)].into();
        self.proxy.configure(
            HttpConfig { settings, is_draining: self.is_draining, table, services },
            &self.secrets,
        );
    }

    /// As the client 192.0.2.1.
    pub fn connect(&self, is_tls: bool) -> DuplexStream {
        let (client, server) = tokio::io::duplex(1 << 16);
        tokio::spawn(self.proxy.clone().serve(Box::new(server), [192, 0, 2, 1].into(), is_tls));
        client
    }

    /// Sends `METHOD PATH`, header lines and a body as they are. Returns the whole response in lower case.
    pub fn send(&self, request: &str) -> impl Future<Output = String> + use<> {
        let (head, body) = request.split_once("\n\n").unwrap_or((request, ""));
        let head =
            format!("{head}\nHost: a.org\nConnection: close").replacen('\n', " HTTP/1.1\n", 1);
        let (mut stream, bytes) =
            (self.connect(false), format!("{head}\n\n{body}").replace('\n', "\r\n"));
        async move {
            let mut response = String::new();
            stream.write_all(bytes.as_bytes()).await.expect("sent");
            stream.read_to_string(&mut response).await.expect("a response");
            response.to_lowercase()
        }
    }

    /// Checks the status and parts of the response; a part with `!` must be absent.
    pub async fn expect(&self, request: &str, status: u16, parts: &[&str]) -> String {
        let response = self.send(request).await;
        assert!(response.starts_with(&format!("http/1.1 {status}")), "{request}\n{response}");
        for part in parts {
            assert_ne!(
                response.contains(part.trim_start_matches('!')),
                part.starts_with('!'),
                "{part} in\n{response}"
            );
        }
        response
    }

    pub async fn until_reached(&self, requests: usize) {
        self.tasks
            .reached
            .subscribe()
            .wait_for(|all| all.len() >= requests)
            .await
            .expect("the tasks");
    }
}

struct MemoryDialer(Arc<Tasks>);

impl Dialer for MemoryDialer {
    fn dial<'a>(
        &'a self,
        backend: &'a IngressBackend,
    ) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        let (tasks, task) = (self.0.clone(), backend.task.0.0);
        tasks.dialed.lock().expect("no panic").push(task);
        Box::pin(async move {
            match task {
                _ if backend.port == CLOSED_PORT => {
                    return Err(io::ErrorKind::ConnectionRefused.into());
                }
                DOWN => return Err(io::ErrorKind::ConnectionRefused.into()),
                VANISHING if tasks.reached.borrow().contains(&task) => {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                _ => {}
            }
            let ((client, server), open) =
                (tokio::io::duplex(1 << 16), tasks.connections.subscribe());
            tokio::spawn(async move {
                let service = service_fn(|request| respond(tasks.clone(), task, request));
                let mut builder = auto::Builder::new(TokioExecutor::new());
                // What the task does not read waits in the proxy.
                builder.http2().initial_stream_window_size(65_535);
                builder.http2().initial_connection_window_size(transport::http2::MAX_WINDOW);
                let _ = builder.serve_connection_with_upgrades(TokioIo::new(server), service).await;
                drop(open);
            });
            Ok(Box::new(client) as _)
        })
    }
}

/// By default the body describes the request; its header lines begin with `>`.
async fn respond(
    tasks: Arc<Tasks>,
    task: u128,
    mut request: Request<Incoming>,
) -> Result<Response<HttpBody>, BoxError> {
    tasks.reached.send_modify(|all| all.push(task));
    let mut response = Response::builder().header("server", "task").header("etag", "\"1\"");
    match (task, request.uri().path()) {
        (CRASHING, _) => return Err("crash".into()),
        (VANISHING, _) => std::future::pending().await,
        (BUSY, _) => response = response.status(503),
        (_, "/wait") => tasks.release.notified().await,
        (_, "/stream") => {
            if let Some(kind) = request.headers().get("content-type") {
                response = response.header("content-type", kind);
            }
            return Ok(response.body(request.into_body().map_err(Into::into).boxed())?);
        }
        (_, "/events") => {
            let first = futures_util::stream::iter([Ok(Frame::data(Bytes::from("data: 1\n\n")))]);
            let events = StreamBody::new(first.chain(futures_util::stream::pending()));
            return Ok(response
                .header("content-type", "text/event-stream")
                .body(BodyExt::boxed(events))?);
        }
        (_, "/pause") => {
            for name in ["content-type", "content-length"] {
                if let Some(value) = request.headers().get(format!("x-{name}")) {
                    response = response.header(name, value);
                }
            }
            let breaks = request.uri().query() == Some("cut");
            let half = || Ok::<_, BoxError>(Frame::data(Bytes::from("half")));
            let first = futures_util::stream::iter([half()]);
            let rest = futures_util::stream::once(async move {
                tasks.release.notified().await;
                if breaks { Err(BoxError::from("crash")) } else { half() }
            });
            return Ok(response.body(BodyExt::boxed(StreamBody::new(first.chain(rest))))?);
        }
        (_, "/broken") if request.headers().contains_key("x-whole") => {}
        (_, "/broken") => {
            if let Some(kind) = request.headers().get("x-content-type") {
                response = response.header("content-type", kind);
            }
            let first = futures_util::stream::iter([Ok(Frame::data(Bytes::from("half")))]);
            let rest = futures_util::stream::once(async {
                // Lets the server send the beginning.
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
                Err(BoxError::from("crash"))
            });
            return Ok(response.body(BodyExt::boxed(StreamBody::new(first.chain(rest))))?);
        }
        (_, "/messages") => {
            let message = || Ok(Frame::data(Bytes::from_static(&[7; 100])));
            let messages = futures_util::stream::repeat_with(message).take(MESSAGES);
            return Ok(response.body(BodyExt::boxed(StreamBody::new(messages)))?);
        }
        (_, "/verify") if request.headers().contains_key("cookie") => {
            response = response.header("remote-user", "ann").header("set-cookie", "renewed=1")
        }
        (_, "/no-such-page") => response = response.status(404),
        (_, "/loop") => response = response.status(302).header("location", "http://a.org/loop"),
        (_, "/away") => response = response.status(302).header("location", "https://b.org/"),
        (_, "/verify") => response = response.status(302).header("location", "/login"),
        _ if request.headers().contains_key("upgrade") => {
            let upgrade = hyper::upgrade::on(&mut request);
            tokio::spawn(async move {
                let (mut from, mut to) =
                    tokio::io::split(TokioIo::new(upgrade.await.expect("an upgrade")));
                tokio::io::copy(&mut from, &mut to).await
            });
            return Ok(response
                .status(101)
                .header("connection", "upgrade")
                .header("upgrade", "websocket")
                .body(full(""))?);
        }
        _ => {}
    }
    let (head, body) = request.into_parts();
    let headers: Vec<String> = head
        .headers
        .iter()
        .map(|(name, value)| format!(">{name}: {}\n", value.to_str().unwrap_or("?")))
        .collect();
    let body = body.collect().await?.to_bytes();
    Ok(response.body(full(format!(
        "task {task} {} {}\n{}{}",
        head.method,
        head.uri,
        headers.concat(),
        str::from_utf8(&body)?
    )))?)
}
