//! Carries out the managers' orders on one host: the I/O half of the agent.
//!
//! Read in this order: [`membership`] (is this host a node?), [`session`] (orders down, reports
//! up), [`orders`] and [`local_store`] (persistence), [`worker`] and [`engine`] (orders become
//! containers), [`dataplane`] (their networks, names and published ports), [`socket`] (the API of
//! this host), [`supervise`] (the manager's process), [`metrics`], [`monitor`], [`exporter`] and
//! [`traces`] (telemetry). The decision logic is in `agent_core`.

mod attachments;
pub mod built_images;
pub mod clock;
pub mod config;
mod data_disks;
pub mod dataplane;
pub mod engine;
pub mod exporter;
mod generations;
mod image_gc;
mod inventory;
pub mod local_store;
pub mod membership;
pub mod metrics;
pub mod monitor;
mod mount_table;
pub mod orders;
pub mod probes;
mod replaced_mounts;
pub mod session;
pub mod shutdown;
pub mod socket;
mod sqlite_files;
pub mod supervise;
pub mod task_logs;
pub mod traces;
pub mod transport;
pub mod volumes;
pub mod worker;

pub use ::transport::disk;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use config::{AgentConfig, Flags, LogFormat};
use dataplane::Networking;
use dataplane::client::{DataPlaneClient, DataPlaneProgram};
use engine::Docker;
use engine::compat::Gates;
use local_store::LocalStore;
use membership::Membership;
use socket::{Socket, SocketFiles, TcpServer};

/// The timeout for flushing the last spans and log lines to their collectors.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the API waits for the stored membership before it serves without it.
const RESUME_WAIT: Duration = Duration::from_secs(5);

/// Runs as the host's data plane: `agent dataplane`, started by the agent itself.
///
/// # Errors
/// When the arguments are invalid or the kernel's sockets cannot be opened.
pub fn run_data_plane(arguments: dataplane::process::DataPlaneArguments) -> anyhow::Result<()> {
    // Inherited from the agent that started it.
    let json = std::env::var_os(config::LOG_FORMAT).is_some_and(|format| format == "json");
    log_to_stderr(if json { LogFormat::Json } else { LogFormat::Text });
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    Ok(runtime.block_on(dataplane::process::main(arguments))?)
}

/// Runs until SIGTERM or SIGINT.
///
/// # Errors
/// When the settings cannot be used or the socket cannot be opened.
pub fn run(flags: Flags) -> anyhow::Result<()> {
    let only_check = flags.check;
    let config = flags.resolve()?;
    if only_check {
        config.api.as_ref().map(TcpServer::check).transpose().context("the API over TCP")?;
        eprintln!("the settings can be used");
        return Ok(());
    }
    log_to_stderr(config.log_format);
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(serve(config))
}

fn log_to_stderr(format: LogFormat) {
    let filter = std::env::var("SWARMCTL_LOG").unwrap_or_default();
    // The module's former name, which hosts may have in their settings.
    let filter = filter.replace("agent::net", "agent::dataplane");
    telemetry::log_to_stderr(&filter, "info", format == LogFormat::Json);
}

async fn serve(mut config: AgentConfig) -> anyhow::Result<()> {
    let (mut terminate, mut interrupt) =
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    if let Some(collector) = config.traces.clone() {
        telemetry::start(telemetry::Collector::new(collector)?, "agent");
    }
    if let Some(collector) = config.log_export.clone() {
        telemetry::start_logs(telemetry::Collector::new(collector)?);
    }
    disk::make_dir(&config.data_dir)
        .with_context(|| format!("cannot make the data directory {}", config.data_dir.display()))?;
    LocalStore::below(&config.data_dir).check_format()?;
    let listener = socket::listen(&config.socket)
        .await
        .with_context(|| format!("cannot serve {}", config.socket.display()))?;
    let files = SocketFiles::bind(&mut config).await.context("the default socket")?;
    let program = std::env::current_exe().context("cannot find this program's own file")?;
    let directory = program.parent().unwrap_or(Path::new("/"));
    if Gates::found_in(directory).is_none() {
        tracing::warn!(
            directory = %directory.display(),
            "container-gate and container-init are missing: a container may start before its network is ready"
        );
    }
    let pulled = engine::pulled::PulledImages::new(&config.data_dir, &config.engine);
    let engine = Docker::new(&config.engine).with_gates(directory).recording(pulled);
    let engine = Arc::new(engine.with_warnings(engine::files::TaskFiles::below(&config.data_dir)));
    let data_plane = DataPlaneProgram {
        path: program,
        launcher: Vec::new(),
        socket: config.data_plane_socket(),
        log_format: config.log_format,
        offload: config.ingress_offload,
        data_dir: config.data_dir.clone(),
    };
    let endpoint = engine::http::UnixEndpoint::new(&config.engine);
    let net: Arc<dyn Networking> = Arc::new(DataPlaneClient::new(endpoint, data_plane));
    let remote = match &config.api {
        Some(api) => Some(TcpServer::bind(api.clone()).await.context("the API over TCP")?),
        None => None,
    };
    let membership = Membership::new(config.clone(), engine, net);
    let stop = CancellationToken::new();
    let socket = Socket::new(&config.engine, membership.clone());
    let ready = CancellationToken::new();
    let files = tokio::spawn(files.serve(socket.clone(), ready.clone(), stop.clone()));
    // Clients queue at the listeners meanwhile, and are not told that this host is in no cluster.
    let mut resuming = std::pin::pin!(membership.resume());
    let resumed = tokio::time::timeout(RESUME_WAIT, &mut resuming).await;
    ready.cancel();
    let served = tokio::spawn(socket.clone().serve(listener, stop.clone()));
    tracing::info!(socket = %config.socket.display(), "serving the Docker API");
    if let (Some(remote), Some(api)) = (remote, &config.api) {
        tokio::spawn(remote.serve(socket, stop.clone()));
        tracing::info!(address = %api.address, "serving the Docker API over TCP with TLS");
    }
    if let Some(address) = config.metrics {
        let exporter = exporter::serve(address, membership.clone(), stop.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(exporter));
    }
    let resumed = if let Ok(resumed) = resumed { resumed } else { resuming.await };
    if let Err(error) = resumed {
        // Keep serving the socket, so that the operator can see the error and leave the cluster.
        tracing::error!(%error, "this host is a node, but cannot act as one");
    }
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
        () = membership.watch_for_removal() => {}
        () = membership.follow_addresses() => {}
    }
    tracing::info!("stopping; containers keep running");
    membership.stop().await;
    stop.cancel();
    served.await?;
    files.await?;
    telemetry::flush(FLUSH_TIMEOUT).await;
    // It may have been removed already.
    let _ = disk::remove(&config.socket);
    Ok(())
}
