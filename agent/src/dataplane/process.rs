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
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _, select_all};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::WatchStream;
use tracing::{debug, info};

use super::DataPlaneConfig;
use super::handover::{self, SocketKind};
use super::ingress::{IngressShared, offload, udp};
use super::protocol::{FramedSocket, FromDataPlane, ToDataPlane};
use super::reconcile::{Reconciler, ReconcilerHandle, ReconcilerRequest};
use crate::metrics::data_plane_page;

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
/// # Errors
/// The configuration is invalid, or the Unix socket or the kernel's sockets are not to be had.
pub async fn main(arguments: DataPlaneArguments) -> io::Result<()> {
    let config = serde_json::from_str(&arguments.config).map_err(io::Error::other)?;
    let socket = arguments.socket.as_path();
    let handed = if arguments.take_over { take_sockets(socket).await } else { Ok(Vec::new()) };
    let handed =
        handed.inspect_err(|error| info!(%error, "no sockets taken over")).unwrap_or_default();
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
    let ended = loop {
        let (stream, _) = tokio::select! {
            accepted = transport::accept("data plane", || listener.accept()) => accepted,
            Some(ended) = stopped.recv() => break ended,
        };
        let (reconciler, stop, build) = (reconciler.clone(), stop.clone(), build.clone());
        tokio::spawn(async move {
            match serve(&reconciler, build, stream).await {
                Ok(Ended::Gone) => debug!("an agent disconnected"),
                Ok(ended) => _ = stop.send(ended).await,
                Err(error) => debug!(%error, "lost the connection to an agent"),
            }
        });
    };
    drop(listener);
    if let Ended::HandedOver = ended {
        drain(&reconciler.ingress).await;
        // The successor takes WireGuard's devices once it has orders.
        let _ = timeout(DRAIN_TIMEOUT, reconciler.mesh.clone().wait_for(|_| false)).await;
    } else {
        let _ = std::fs::remove_file(socket);
    }
    Ok(())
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
    HandedOver,
}

async fn serve(
    reconciler: &ReconcilerHandle,
    build: String,
    stream: UnixStream,
) -> io::Result<Ended> {
    let mut connection = FramedSocket::new(stream);
    let ingress = &reconciler.ingress;
    let Some(first) = connection.receive().await? else { return Ok(Ended::Gone) };
    let answer = match first {
        ToDataPlane::HandOver => {
            let sockets =
                reconciler.request(ReconcilerRequest::HandOver).await.map_err(io::Error::other)?;
            let mut stream = connection.into_blocking()?;
            spawn_blocking(move || handover::send(&mut stream, &sockets)).await??;
            return Ok(Ended::HandedOver);
        }
        ToDataPlane::Measure => {
            let offloaded = offload::open_connections(ingress).await;
            FromDataPlane::Measured(data_plane_page(ingress.http.metrics(), offloaded))
        }
        ToDataPlane::Traffic => FromDataPlane::Traffic(ingress.http.traffic()),
        ToDataPlane::AccessLog(query) => {
            let proxy = ingress.http.clone();
            FromDataPlane::AccessLog(spawn_blocking(move || proxy.access_log(&query)).await?)
        }
        ToDataPlane::Drain(task) => {
            tokio::select! {
                () = ingress.drained(task) => {}
                _ = connection.receive() => {}
            }
            return Ok(Ended::Gone);
        }
        _ => {
            connection.send(&FromDataPlane::Hello { build }).await?;
            return follow(reconciler, connection).await;
        }
    };
    connection.send(&answer).await?;
    Ok(Ended::Gone)
}

/// Takes an agent's orders and requests. It gets each report at once, and again after a change.
async fn follow(
    reconciler: &ReconcilerHandle,
    mut connection: FramedSocket<ToDataPlane>,
) -> io::Result<Ended> {
    let ReconcilerHandle { desired, applied, port_errors, silent, mesh, ingress, .. } =
        reconciler.clone();
    let mut reports = select_all([
        WatchStream::new(applied).map(FromDataPlane::Applied).boxed(),
        WatchStream::new(port_errors).map(FromDataPlane::PortErrors).boxed(),
        WatchStream::new(ingress.http.awaited()).map(FromDataPlane::Awaited).boxed(),
        WatchStream::new(mesh).map(FromDataPlane::Mesh).boxed(),
        WatchStream::new(silent).map(FromDataPlane::Silent).boxed(),
    ]);
    // Tasks, so that a request outlasts its connection.
    let mut answers = FuturesUnordered::<JoinHandle<FromDataPlane>>::new();
    loop {
        tokio::select! {
            Some(report) = reports.next() => connection.send(&report).await?,
            Some(answer) = answers.next() => connection.send(&answer?).await?,
            frame = connection.receive() => match frame? {
                None => return Ok(Ended::Gone),
                Some(ToDataPlane::Stop) => return Ok(Ended::Stop),
                Some(ToDataPlane::Snapshot(all)) => desired.send_modify(|it| it.orders = all.into()),
                Some(ToDataPlane::Local(local)) => desired.send_modify(|it| it.local = local),
                Some(ToDataPlane::Delta(delta)) => {
                    if !desired.send_if_modified(|it| it.follow(*delta)) {
                        connection.send(&FromDataPlane::Gap).await?;
                    }
                }
                Some(ToDataPlane::Ensure { number, network }) => {
                    let reconciler = reconciler.clone();
                    answers.push(tokio::spawn(async move {
                        let request = |done| ReconcilerRequest::Ensure { network, done };
                        FromDataPlane::Ensured { number, outcome: reconciler.request(request).await }
                    }));
                }
                Some(ToDataPlane::Clear { number }) => {
                    let reconciler = reconciler.clone();
                    answers.push(tokio::spawn(async move {
                        let outcome = reconciler.request(ReconcilerRequest::Clear).await;
                        FromDataPlane::Cleared { number, outcome }
                    }));
                }
                // The others count only as the first frame.
                Some(_) => {}
            },
        }
    }
}

async fn take_sockets(socket: &Path) -> io::Result<Vec<(SocketKind, OwnedFd)>> {
    let mut connection = FramedSocket::<FromDataPlane>::new(UnixStream::connect(socket).await?);
    connection.send(&ToDataPlane::HandOver).await?;
    let mut stream = connection.into_blocking()?;
    spawn_blocking(move || handover::receive(&mut stream)).await?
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
