//! The data plane as a process of its own, which outlives the agent that started it.
//!
//! Published ports, DNS sockets and proxied connections must not end when the agent is restarted.
//! So they live in `agent dataplane`: it listens on a Unix socket, takes orders from whichever
//! agent is connected, and keeps the last ones while none is. A newer version takes over the
//! sockets of the older ([`super::handover`]), which exits when its last connection closes.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tracing::{debug, info};

use super::DataPlaneConfig;
use super::handover::{self, SocketKind};
use super::ingress::{IngressShared, offload, udp};
use super::protocol::{FramedSocket, FromDataPlane, ToDataPlane};
use super::reconcile::{Reconciler, ReconcilerHandle, ReconcilerRequest};

/// How long connections may continue in the old process after a handover.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How often to check whether they have ended.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The command line of the process.
#[derive(Clone, Debug, clap::Args)]
pub struct DataPlaneArguments {
    /// Where to listen for the agent
    #[arg(long)]
    pub socket: PathBuf,
    /// Host configuration, as JSON
    #[arg(long)]
    pub config: String,
    /// Take over the sockets of the running data plane
    #[arg(long)]
    pub take_over: bool,
}

/// The entry point of `agent dataplane`.
///
/// # Errors
/// The configuration is invalid, or [`run`] fails.
pub async fn main(arguments: DataPlaneArguments) -> io::Result<()> {
    let config: DataPlaneConfig =
        serde_json::from_str(&arguments.config).map_err(io::Error::other)?;
    let take_over = if arguments.take_over { TakeOver::IfThere } else { TakeOver::No };
    run(config, &arguments.socket, take_over).await
}

/// Which program with which configuration: another one has to take over.
pub(super) fn build(program: &Path, config: &DataPlaneConfig) -> String {
    let file = match std::fs::metadata(program) {
        Ok(file) => format!("{}-{}-{}.{}", file.ino(), file.len(), file.mtime(), file.mtime_nsec()),
        Err(_) => env!("CARGO_PKG_VERSION").to_owned(),
    };
    format!("{file} {}", serde_json::to_string(config).unwrap_or_default())
}

/// Runs the data plane as this process, until it is stopped or has handed over.
///
/// `take_over`: the sockets of a process that is still listening there are taken first.
///
/// # Errors
/// When the Unix socket or the kernel's sockets are not to be had.
pub async fn run(config: DataPlaneConfig, socket: &Path, take_over: TakeOver) -> io::Result<()> {
    let handed = match take_over {
        TakeOver::No => Vec::new(),
        TakeOver::IfThere => take_sockets(socket).await.unwrap_or_else(|error| {
            info!(%error, "no sockets taken over");
            Vec::new()
        }),
    };
    let build = build(Path::new("/proc/self/exe"), &config);
    let reconciler = Reconciler::start(config, handed)?;
    crate::disk::remove_socket(socket)?;
    if let Some(directory) = socket.parent() {
        std::fs::create_dir_all(directory)?;
    }
    let listener = UnixListener::bind(socket)?;
    std::fs::set_permissions(socket, std::fs::Permissions::from_mode(0o600))?;
    let (stop, mut stopped) = mpsc::channel(1);
    info!(socket = %socket.display(), "data plane ready");
    loop {
        tokio::select! {
            (stream, _) = transport::accept("data plane", || listener.accept()) => {
                let (reconciler, stop, build) = (reconciler.clone(), stop.clone(), build.clone());
                tokio::spawn(async move {
                    match serve(&reconciler, build, stream).await {
                        Ok(Ended::Gone) => debug!("an agent disconnected"),
                        Ok(Ended::Stop) => {
                            let _ = stop.send(None).await;
                        }
                        Ok(Ended::HandedOver(shared)) => {
                            let _ = stop.send(Some(shared)).await;
                        }
                        Err(error) => debug!(%error, "lost the connection to an agent"),
                    }
                });
            }
            ended = stopped.recv() => {
                drop(listener);
                if let Some(Some(shared)) = ended {
                    drain(&shared).await;
                    // The successor takes WireGuard's devices once it has orders.
                    let _ = timeout(DRAIN_TIMEOUT, reconciler.mesh.clone().wait_for(|_| false)).await;
                } else {
                    let _ = std::fs::remove_file(socket);
                }
                return Ok(());
            }
        }
    }
}

/// Whether a new process asks an old one for its sockets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeOver {
    No,
    IfThere,
}

async fn drain(shared: &IngressShared) {
    info!(connections = shared.busy(), "handed over");
    // Forwarded DNS queries and UDP requests are not connections, but their replies are still due.
    sleep(udp::LINGER).await;
    let _ = timeout(DRAIN_TIMEOUT, async {
        while shared.busy() > 0 {
            sleep(DRAIN_POLL_INTERVAL).await;
        }
    })
    .await;
}

enum Ended {
    Gone,
    Stop,
    HandedOver(Arc<IngressShared>),
}

async fn serve(
    reconciler: &ReconcilerHandle,
    build: String,
    stream: UnixStream,
) -> io::Result<Ended> {
    let mut connection = FramedSocket::new(stream);
    match connection.receive().await? {
        Some(ToDataPlane::HandOver) => return hand_over(reconciler, connection).await,
        Some(ToDataPlane::Measure) => {
            let offloaded = offload::open_connections(&reconciler.ingress).await;
            let page =
                crate::metrics::data_plane_page(reconciler.ingress.http.metrics(), offloaded);
            connection.send(&FromDataPlane::Measured(page)).await?;
            return Ok(Ended::Gone);
        }
        Some(ToDataPlane::Traffic) => {
            connection.send(&FromDataPlane::Traffic(reconciler.ingress.http.traffic())).await?;
            return Ok(Ended::Gone);
        }
        Some(ToDataPlane::AccessLog(query)) => {
            let proxy = reconciler.ingress.http.clone();
            let found = tokio::task::spawn_blocking(move || proxy.access_log(&query)).await?;
            connection.send(&FromDataPlane::AccessLog(found)).await?;
            return Ok(Ended::Gone);
        }
        Some(ToDataPlane::Drain(task)) => {
            tokio::select! {
                () = reconciler.ingress.drained(task) => {}
                _ = connection.receive() => {}
            }
            return Ok(Ended::Gone);
        }
        Some(_) => {}
        None => return Ok(Ended::Gone),
    }
    connection.send(&FromDataPlane::Hello { build }).await?;
    let (answers, mut answered) = mpsc::unbounded_channel::<FromDataPlane>();
    let ReconcilerHandle { mut applied, mut port_errors, mut silent, mut mesh, .. } =
        reconciler.clone();
    let mut awaited = reconciler.ingress.http.awaited();
    awaited.mark_changed();
    applied.mark_changed();
    port_errors.mark_changed();
    silent.mark_changed();
    mesh.mark_changed();
    loop {
        let answer = tokio::select! {
                    frame = connection.receive() => match frame? {
                        None => return Ok(Ended::Gone),
                        Some(ToDataPlane::Stop) => return Ok(Ended::Stop),
                        Some(
                            ToDataPlane::Watch
                            | ToDataPlane::HandOver
                            | ToDataPlane::Measure
                            | ToDataPlane::Traffic
        | ToDataPlane::AccessLog(_)
                            | ToDataPlane::Drain(_),
                        ) => continue,
                        Some(ToDataPlane::Snapshot(orders)) => {
                            reconciler.desired.send_modify(|desired| desired.orders = Arc::new(*orders));
                            continue;
                        }
                        Some(ToDataPlane::Delta(delta)) => {
                            if reconciler.desired.send_if_modified(|desired| desired.follow(*delta)) {
                                continue;
                            }
                            FromDataPlane::Gap
                        }
                        Some(ToDataPlane::Local(local)) => {
                            reconciler.desired.send_modify(|desired| desired.local = local);
                            continue;
                        }
                        Some(ToDataPlane::Ensure { number, network }) => {
                            let (reconciler, answers) = (reconciler.clone(), answers.clone());
                            tokio::spawn(async move {
                                let request = |done| ReconcilerRequest::Ensure { network, done };
                                let outcome = reconciler.request(request).await;
                                let _ = answers.send(FromDataPlane::Ensured { number, outcome });
                            });
                            continue;
                        }
                        Some(ToDataPlane::Clear { number }) => {
                            let (reconciler, answers) = (reconciler.clone(), answers.clone());
                            tokio::spawn(async move {
                                let outcome = reconciler.request(ReconcilerRequest::Clear).await;
                                let _ = answers.send(FromDataPlane::Cleared { number, outcome });
                            });
                            continue;
                        }
                    },
                    Some(answer) = answered.recv() => answer,
                    Ok(()) = applied.changed() => FromDataPlane::Applied(*applied.borrow_and_update()),
                    Ok(()) = port_errors.changed() => {
                        FromDataPlane::PortErrors(port_errors.borrow_and_update().clone())
                    }
                    Ok(()) = awaited.changed() => {
                        FromDataPlane::Awaited(awaited.borrow_and_update().clone())
                    }
                    Ok(()) = mesh.changed() => FromDataPlane::Mesh(mesh.borrow_and_update().clone()),
                    Ok(()) = silent.changed() => FromDataPlane::Silent(silent.borrow_and_update().clone()),
                };
        connection.send(&answer).await?;
    }
}

async fn hand_over(
    reconciler: &ReconcilerHandle,
    connection: FramedSocket<ToDataPlane>,
) -> io::Result<Ended> {
    let handed = reconciler.request(ReconcilerRequest::HandOver).await;
    let (sockets, shared) = handed.map_err(io::Error::other)?;
    let mut stream = connection.into_blocking()?;
    tokio::task::spawn_blocking(move || handover::send(&mut stream, &sockets))
        .await
        .map_err(io::Error::other)??;
    Ok(Ended::HandedOver(shared))
}

async fn take_sockets(socket: &Path) -> io::Result<Vec<(SocketKind, OwnedFd)>> {
    let mut connection = FramedSocket::<FromDataPlane>::new(UnixStream::connect(socket).await?);
    connection.send(&ToDataPlane::HandOver).await?;
    let mut stream = connection.into_blocking()?;
    tokio::task::spawn_blocking(move || handover::receive(&mut stream))
        .await
        .map_err(io::Error::other)?
}

/// The page of metrics of the process that listens there.
///
/// # Errors
/// No data plane is running, or it has no metrics.
pub async fn measured(socket: &Path) -> io::Result<String> {
    match query(socket, &ToDataPlane::Measure).await? {
        Some(FromDataPlane::Measured(page)) => Ok(page),
        Some(_) | None => Err(io::Error::new(io::ErrorKind::InvalidData, "no page there")),
    }
}

/// Sends a first frame over a connection of its own.
pub(super) async fn query(socket: &Path, frame: &ToDataPlane) -> io::Result<Option<FromDataPlane>> {
    let mut connection = FramedSocket::new(UnixStream::connect(socket).await?);
    connection.send(frame).await?;
    connection.receive().await
}
