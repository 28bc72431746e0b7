//! The socket: the Docker Engine API of this host, with the cluster in it.
//!
//! The swarm part goes to the manager of this host, everything else to the engine, byte for byte:
//! streams, upgrades and half-closed connections included. A few responses are merged from both.
//! Read `route` for routing, `proxy` for how requests are forwarded, `merge` and `events` for merged
//! responses, `attach` for access to cluster networks, `tcp` for remote clients, `authentication`,
//! `access` and `scoped` for who a client is and what it may do, `audit` for the record of it, `files`
//! for the sockets that containers mount, `containers` and `prune` for engine requests that are adapted.

mod access;
mod attach;
mod audit;
mod authentication;
mod containers;
mod events;
mod files;
mod filters;
mod merge;
mod proxy;
mod prune;
mod reply;
pub mod route;
mod scoped;
mod tcp;
mod tokens;

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::SEC_WEBSOCKET_PROTOCOL;
use http::{HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use model::json::{self, Readable};
use model::registry::registry_of;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::dataplane::network_ids::{NetworkIds, shows_containers};
use crate::engine::http::{KeptConnection, UnixEndpoint};
use crate::engine::image::Images;
use crate::membership::{Membership, MembershipError};

use access::{Access, Principal};
use audit::{AuditQueue, PendingRecord};
use authentication::Peer;
pub use files::SocketFiles;
use reply::{Handled, Reply, message};
use route::{Route, VersionedPath};
pub use tcp::{TcpError, TcpServer};

/// The largest body that is buffered here instead of forwarded, in bytes.
const MAX_BODY: usize = 4 << 20;
/// How long open requests may continue when the agent stops.
const GRACE: Duration = Duration::from_millis(500);
/// The timeout for checking whether the engine has a container.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for draining the body of a rejected request.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for resolving a tag; working registries respond in one or two seconds.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a registry that recently failed to respond.
const REGISTRY_RETRY_TIMEOUT: Duration = Duration::from_secs(1);
/// Groups whose members may use the socket, the first that exists.
const GROUPS: [&str; 2] = ["swarmctl", "docker"];

/// Docker's message on a host that is not a node.
const NOT_IN_SWARM: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.";
/// Docker's message on a worker.
const WORKER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.";

/// A client's request that has been admitted.
struct Call {
    target: VersionedPath,
    request: Request<Incoming>,
}

/// The backends that the socket dispatches requests to.
pub struct Socket {
    engine: UnixEndpoint,
    membership: Membership,
    images: Images,
    network_ids: NetworkIds,
    /// Prunes take turns.
    prunes: Arc<Semaphore>,
    versions: merge::Versions,
    audit: AuditQueue,
}

impl Socket {
    #[must_use]
    pub fn new(engine: &Path, membership: Membership) -> Arc<Socket> {
        Arc::new(Socket {
            engine: UnixEndpoint::new(engine),
            network_ids: NetworkIds::new(membership.parts.engine.clone()),
            prunes: Arc::new(Semaphore::new(1)),
            audit: AuditQueue::new(membership.clone()),
            membership,
            images: Images::default(),
            versions: merge::Versions::default(),
        })
    }

    /// This host's manager, or Docker's error response if there is none.
    fn manager(&self) -> Result<UnixEndpoint, Reply> {
        self.membership.manager().ok_or_else(|| {
            let is_node = self.membership.view().borrow().member.is_some();
            message(StatusCode::SERVICE_UNAVAILABLE, if is_node { WORKER } else { NOT_IN_SWARM })
        })
    }

    /// Serves requests until `stop`.
    pub async fn serve(self: Arc<Self>, listener: UnixListener, stop: CancellationToken) {
        let socket = self.clone();
        let _audit = AbortOnDropHandle::new(tokio::spawn(async move { socket.audit.run().await }));
        self.accept(listener, stop).await;
    }

    async fn accept(self: Arc<Self>, listener: UnixListener, stop: CancellationToken) {
        let connections = TaskTracker::new();
        let next = || transport::accept("API socket", || listener.accept());
        while let Some((stream, _)) = stop.run_until_cancelled(next()).await {
            let peer = Peer::Local(Principal::of_peer(&stream));
            connections.spawn(self.clone().connection(stream, peer, stop.clone()));
        }
        connections.close();
        // Streams (logs, exec) would run forever.
        let _ = tokio::time::timeout(GRACE, connections.wait()).await;
    }

    async fn connection<S>(self: Arc<Self>, stream: S, peer: Peer, stop: CancellationToken)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (peer, to_manager) = (Arc::new(peer), Arc::new(KeptConnection::default()));
        let service = service_fn(move |request| {
            let (socket, peer, to_manager) = (self.clone(), peer.clone(), to_manager.clone());
            async move {
                Ok::<_, std::convert::Infallible>(socket.respond(&peer, request, &to_manager).await)
            }
        });
        let mut http = hyper::server::conn::http1::Builder::new();
        http.preserve_header_case(true).timer(TokioTimer::new());
        let connection = http.serve_connection(TokioIo::new(stream), service).with_upgrades();
        let mut connection = std::pin::pin!(connection);
        let ended = tokio::select! {
            ended = connection.as_mut() => ended,
            () = stop.cancelled() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "a client's connection ended");
        }
    }

    async fn respond(
        &self,
        peer: &Peer,
        mut request: Request<Incoming>,
        to_manager: &KeptConnection,
    ) -> Reply {
        let mut record = PendingRecord::new(&self.audit, &request, peer.address());
        let has_subprotocol = tokens::in_subprotocol(request.headers()).is_some();
        let admitted = peer.authenticate(self, &mut request).await.and_then(|principal| {
            record.set_user(&principal.name);
            principal.admit(&mut request, peer.address().is_some())?;
            record.attach(request.headers_mut());
            let target = route::strip_version(request.uri())
                .map_err(|error| message(StatusCode::BAD_REQUEST, &error.to_string()))?;
            Ok((principal.access, target))
        });
        let (Ok(mut response) | Err(mut response)) = match admitted {
            Ok((Access::Roles(roles), target)) => {
                self.dispatch_scoped(&roles, Call { target, request }, to_manager).await
            }
            Ok((Access::Full | Access::ReadOnly, target)) => {
                let who = route::who(request.method(), &target.path);
                self.dispatch(who, Call { target, request }, to_manager).await
            }
            Err(refusal) => refuse(request, refusal).await,
        };
        if has_subprotocol {
            response
                .headers_mut()
                .insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(tokens::SUBPROTOCOL));
        }
        reply::finish(record.finish(response).await)
    }

    async fn dispatch(&self, who: Route, call: Call, to_manager: &KeptConnection) -> Handled {
        match who {
            Route::Ping => Ok(reply::ping(&self.membership.view().borrow())),
            Route::Info => Ok(reply::json(StatusCode::OK, &self.info(&call.target).await)),
            Route::Version => self.version(&call.target).await,
            Route::Events => Ok(self.with_cluster_actors(self.events(call).await?)),
            Route::Init => {
                let node = changed(self.membership.init(read(call.request).await?).await)?;
                Ok(reply::json(StatusCode::OK, &node))
            }
            Route::Join => {
                changed(self.membership.join(read(call.request).await?).await)?;
                Ok(reply::empty(StatusCode::OK))
            }
            Route::Leave => {
                let force = route::is_yes(route::query(&call.target.path, "force"));
                changed(self.membership.leave(force).await)?;
                Ok(reply::empty(StatusCode::OK))
            }
            Route::Networks => self.networks(call).await,
            Route::NetworkCreate => self.create_network(call).await,
            Route::NetworkConnect => self.connect_network(call).await,
            Route::NetworkDisconnect => self.disconnect_network(call).await,
            Route::ContainerCreate => self.create_container(call).await,
            Route::Network => {
                if call.request.method() == http::Method::DELETE {
                    self.release_unused_addresses().await;
                }
                self.network(call).await
            }
            Route::Distribution => self.distribution(call).await,
            Route::Container => match self.manager().map(UnixEndpoint::awaiting_restart) {
                Ok(manager) if !self.has(&call.target.path).await => {
                    proxy::on(&manager, &call.target.path, call.request).await
                }
                Ok(_) | Err(_) => self.to_container(call).await,
            },
            Route::Exec => match self.manager().map(UnixEndpoint::awaiting_restart) {
                Ok(manager) => proxy::on(&manager, &call.target.path, call.request).await,
                Err(_) => self.to_engine(call).await,
            },
            Route::Metrics => {
                let page = crate::exporter::page(&self.membership).await;
                Ok(transport::client::response(StatusCode::OK, model::metrics::CONTENT_TYPE, page))
            }
            Route::Manager => match self.manager().map(UnixEndpoint::awaiting_restart) {
                Ok(manager) => {
                    let (Ok(response) | Err(response)) =
                        proxy::reusing(&manager, to_manager, &call.target.path, call.request).await;
                    Ok(proxy::naming_full_disk(response, self.membership.data_dir()).await)
                }
                Err(refusal) => refuse(call.request, refusal).await,
            },
            Route::Prune if self.membership.view().borrow().member.is_some() => {
                drain(call.request).await;
                self.prune(&call.target).await
            }
            Route::Engine | Route::Prune => self.to_engine(call).await,
        }
    }

    /// Whether the local engine has the container in the path; also true if that is unknown.
    async fn has(&self, path: &str) -> bool {
        let id = route::words(path).get(1).copied().unwrap_or("");
        let inspect_path = format!("/containers/{id}/json");
        let found = self.engine.call(http::Method::GET, &inspect_path, None, LOOKUP_TIMEOUT).await;
        !matches!(found, Err(error) if error.is_not_found())
    }

    /// Forwards a request to the engine, with a version that it supports.
    async fn to_engine(&self, call: Call) -> Handled {
        let path = self.path_for_engine(&call.target).await;
        let has_ids = shows_containers(&call.request);
        let response = proxy::on(&self.engine, &path, call.request).await?;
        if has_ids { self.with_cluster_ids(response).await } else { Ok(response) }
    }

    /// Clients block on this request to pin images. The engine queries the registry; an
    /// unresponsive one times out quickly, and even faster on later requests.
    async fn distribution(&self, call: Call) -> Handled {
        let path = call.target.path.split('?').next().unwrap_or("").to_owned();
        let registry = registry_of(path.trim_start_matches("/distribution/"));
        let limit =
            if self.images.is_silent(registry) { REGISTRY_RETRY_TIMEOUT } else { REGISTRY_TIMEOUT };
        tokio::time::timeout(limit, self.to_engine(call)).await.unwrap_or_else(|_| {
            self.images.note_silent(registry);
            let text = format!("registry {registry} did not answer in {limit:?}");
            Err(message(StatusCode::SERVICE_UNAVAILABLE, &text))
        })
    }
}

/// Drains the body of a rejected request: a client that is still writing when the connection closes
/// may miss the response.
async fn drain(request: Request<Incoming>) {
    let mut body = Limited::new(request.into_body(), MAX_BODY);
    let read = async { while let Some(Ok(_)) = body.frame().await {} };
    // A slower client is rejected anyway.
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, read).await;
}

async fn refuse(request: Request<Incoming>, refusal: Reply) -> Handled {
    drain(request).await;
    Err(refusal)
}

/// Reads a JSON body.
async fn read<T: Readable>(request: Request<Incoming>) -> Result<T, Reply> {
    let bytes = read_body(request.into_body()).await?;
    json::read(&bytes)
        .map_err(|e| message(StatusCode::BAD_REQUEST, &format!("the request's body: {e}")))
}

async fn read_body(body: Incoming) -> Result<Bytes, Reply> {
    let body = Limited::new(body, MAX_BODY).collect().await;
    body.map(http_body_util::Collected::to_bytes)
        .map_err(|e| message(StatusCode::BAD_REQUEST, &format!("the request's body: {e}")))
}

fn changed<T>(result: Result<T, MembershipError>) -> Result<T, Reply> {
    result.map_err(|error| {
        let status = StatusCode::from_u16(error.status());
        message(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), &error.to_string())
    })
}

/// Binds the socket, accessible to root and to the group, if one exists.
///
/// # Errors
/// On file system errors, or when another agent serves the socket.
pub async fn listen(path: &Path) -> io::Result<UnixListener> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory)?;
    }
    if UnixStream::connect(path).await.is_ok() {
        let text = "another program serves this socket; does an agent run already?";
        return Err(io::Error::new(io::ErrorKind::AddrInUse, text));
    }
    files::remove_mount_point(path);
    crate::disk::remove_socket(path)?;
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))?;
    let groups = std::fs::read_to_string("/etc/group").unwrap_or_default();
    if let Some(group) = GROUPS.iter().find_map(|name| group_id(&groups, name)) {
        std::os::unix::fs::chown(path, None, Some(group))?;
    }
    Ok(listener)
}

/// Looks up a gid in `/etc/group`. Avoids the C library, which crashes a static program when it
/// loads NSS modules.
fn group_id(groups: &str, name: &str) -> Option<u32> {
    groups.lines().find_map(|line| {
        let mut fields = line.split(':');
        (fields.next() == Some(name)).then(|| fields.nth(1)?.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_found_by_its_whole_name() {
        let groups = "root:x:0:\ndockers:x:7:\ndocker:x:998:ann,bob\nbad:x\n";
        assert_eq!(group_id(groups, "docker"), Some(998));
        assert_eq!(group_id(groups, "swarmctl"), None);
        assert_eq!(group_id(groups, "bad"), None);
    }
}
