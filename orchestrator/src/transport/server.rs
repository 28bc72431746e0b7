//! The TLS port: accepts connections, identifies callers, and routes requests.
//!
//! A connection that announces Raft moves to Raft's thread before its handshake, so that its
//! heartbeats do not queue behind anything else that this program does. One that announces an agent's
//! session moves to the [sessions' threads](super::session_threads) after its handshake.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::response::Response;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use model::spec::Role;
use rustls::server::Acceptor;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::{StartHandshake, TlsStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::ServiceExt as _;
use transport::certificate::Subject;
use transport::http2::Coalesced;
use transport::tls::ALPN_SESSION;

use super::identity::{ALPN_RAFT, Identity};
use super::peer::AuthenticatedPeer;
use super::session_threads::SessionThreads;

/// How long a handshake may take. Generous: a thousand agents may come back at once.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Handshakes at once; the others wait in the kernel's queue.
const MAX_HANDSHAKES: usize = 256;

/// How long open requests may continue when the server stops.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);

/// The head of a forwarded request, in bytes. Its query may name every service of a stack.
const MAX_HEAD: u32 = 256 << 10;

/// What a peer may send on one connection before it is read.
#[derive(Clone, Copy)]
struct FlowLimits {
    streams: u32,
    stream_window: u32,
    connection_window: u32,
}

impl FlowLimits {
    /// A session, or the logs and execs of one host.
    const WORKER: FlowLimits = FlowLimits::isolated(1_024, 64 << 10);
    /// Also the requests that it forwards, of which a watch stays open.
    const MANAGER: FlowLimits = FlowLimits::isolated(4_096, 256 << 10);
    const RAFT: FlowLimits = FlowLimits::isolated(1_024, 1 << 20);
    /// It can only ask to join.
    const ANONYMOUS: FlowLimits = FlowLimits { connection_window: 256 << 10, ..FlowLimits::WORKER };

    /// With room for all streams, so that unread ones stall no other; see [`transport::http2`].
    const fn isolated(streams: u32, stream_window: u32) -> FlowLimits {
        FlowLimits { streams, stream_window, connection_window: streams * stream_window }
    }
}

/// Why the port cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("cannot listen on {address}")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("cannot start the threads for the agents' sessions")]
    Threads(#[source] io::Error),
}

/// The port, bound but not yet served.
pub struct Server {
    listener: TcpListener,
    sessions: SessionThreads,
}

struct SharedServer {
    identity: watch::Receiver<Arc<Identity>>,
    router: Router,
    raft: Option<Handle>,
    sessions: Handle,
    stop: CancellationToken,
    connections: TaskTracker,
}

impl Server {
    /// Binds `address`.
    ///
    /// # Errors
    /// When it is taken or not this host's, or no thread can be started.
    pub async fn bind(address: SocketAddr) -> Result<Server, ServeError> {
        let listener = TcpListener::bind(address)
            .await
            .map_err(|source| ServeError::Listen { address, source })?;
        Ok(Server { listener, sessions: SessionThreads::start().map_err(ServeError::Threads)? })
    }

    /// The bound address.
    ///
    /// # Errors
    /// Those of the operating system.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves `router` as `identity` until `stop`; Raft's connections on the runtime `raft`.
    ///
    /// A request finds the [`AuthenticatedPeer`] in its extensions when the caller showed a certificate.
    pub async fn serve(
        self,
        identity: watch::Receiver<Arc<Identity>>,
        router: Router,
        raft: Option<Handle>,
        stop: CancellationToken,
    ) {
        let (sessions, connections) = (self.sessions.handle.clone(), TaskTracker::new());
        let shared = Arc::new(SharedServer { identity, router, raft, sessions, stop, connections });
        let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
        loop {
            let (stream, _) = tokio::select! {
                () = shared.stop.cancelled() => break,
                accepted = transport::accept("cluster", || self.listener.accept()) => accepted,
            };
            let Ok(permit) = handshakes.clone().acquire_owned().await else { break };
            let task = shared.clone();
            shared.connections.spawn(async move {
                let ended = timeout(HANDSHAKE_TIMEOUT, task.clone().shake_hands(stream)).await;
                drop(permit);
                match ended {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => tracing::debug!(%error, "a connection was refused"),
                    Err(_) => tracing::debug!("a handshake timed out"),
                }
            });
        }
        drop(self.listener);
        shared.connections.close();
        // Remaining requests are aborted; their callers try another manager.
        let _ = timeout(SHUTDOWN_GRACE, shared.connections.wait()).await;
    }
}

fn announces(start: &StartHandshake<TcpStream>, protocol: &[u8]) -> bool {
    start.client_hello().alpn().into_iter().flatten().any(|name| name == protocol)
}

/// Makes `runtime` watch the socket, so that its data wakes no other.
fn register_with(
    runtime: &Handle,
    start: StartHandshake<TcpStream>,
) -> io::Result<StartHandshake<TcpStream>> {
    let StartHandshake { accepted, io, .. } = start;
    let (io, _entered) = (io.into_std()?, runtime.enter());
    Ok(StartHandshake::from_parts(accepted, TcpStream::from_std(io)?))
}

impl SharedServer {
    /// Reads the TLS client hello, and continues on the runtime for that kind of connection.
    async fn shake_hands(self: Arc<Self>, stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        match self.raft.clone() {
            Some(raft) if announces(&start, ALPN_RAFT) => {
                let moved = self.tls_handshake(register_with(&raft, start)?, raft.clone());
                raft.spawn(moved).await.map_err(io::Error::other)?
            }
            // The handshake stays here, so that agents that reconnect delay no other's heartbeats.
            _ if announces(&start, ALPN_SESSION) => {
                let sessions = self.sessions.clone();
                self.tls_handshake(register_with(&sessions, start)?, sessions).await
            }
            _ => self.tls_handshake(start, Handle::current()).await,
        }
    }

    /// Ends the handshake, learns who it is, and serves on a task of `runtime`.
    async fn tls_handshake(
        self: Arc<Self>,
        start: StartHandshake<TcpStream>,
        runtime: Handle,
    ) -> io::Result<()> {
        let config = self.identity.borrow().server.clone();
        let stream = start.into_stream(config).await?;
        let own = self.identity.borrow().subject;
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let peer = match certificate.map(Subject::of) {
            None => None,
            Some(Ok(Subject { node, role, cluster })) if cluster == own.cluster => {
                Some(AuthenticatedPeer { node, role, cluster })
            }
            Some(Ok(subject)) => {
                return Err(io::Error::other(format!("of another cluster: {}", subject.cluster)));
            }
            Some(Err(why)) => return Err(io::Error::other(format!("its certificate: {why}"))),
        };
        self.connections.spawn_on(self.clone().serve(stream, peer), &runtime);
        Ok(())
    }

    async fn serve(self: Arc<Self>, stream: TlsStream<TcpStream>, peer: Option<AuthenticatedPeer>) {
        let with_peer =
            self.router.clone().map_request(move |mut request: axum::extract::Request<_>| {
                if let Some(peer) = peer {
                    request.extensions_mut().insert(peer);
                }
                request
            });
        let service = with_peer.map_response(|response: Response| response.map(Coalesced::new));
        let is_raft = stream.get_ref().1.alpn_protocol() == Some(ALPN_RAFT);
        let limits = match peer.map(|peer| peer.role) {
            None => FlowLimits::ANONYMOUS,
            Some(Role::Worker) => FlowLimits::WORKER,
            Some(Role::Manager) if is_raft => FlowLimits::RAFT,
            Some(Role::Manager) => FlowLimits::MANAGER,
        };
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .keep_alive_interval(Duration::from_secs(10))
            .keep_alive_timeout(Duration::from_secs(10))
            .max_concurrent_streams(limits.streams)
            .initial_stream_window_size(limits.stream_window)
            .initial_connection_window_size(limits.connection_window);
        if peer.is_some() {
            // The defaults take a node for an attacker when many of its clients hang up at once.
            builder
                .max_pending_accept_reset_streams(limits.streams as usize)
                .max_local_error_reset_streams(None)
                .max_header_list_size(MAX_HEAD);
        }
        let service = TowerToHyperService::new(service);
        let connection = builder.serve_connection(TokioIo::new(stream), service);
        let mut connection = std::pin::pin!(connection);
        let ended = tokio::select! {
            ended = connection.as_mut() => ended,
            () = self.stop.cancelled() => {
                connection.as_mut().graceful_shutdown();
                timeout(SHUTDOWN_GRACE, connection).await.unwrap_or(Ok(()))
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "a connection ended");
        }
    }
}
