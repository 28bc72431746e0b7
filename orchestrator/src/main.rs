//! `orchestrator`: one manager of a cluster, run by the host's agent or by hand.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use clap::parser::ValueSource;
use clap::{
    ArgMatches, Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum,
};
use model::FeatureLevel;
use model::wire::start::{BootstrapConfig, PEERS_VARIABLE};
use orchestrator::log::{LevelSource, RaftTiming};
use orchestrator::manager::{Manager, ManagerSettings};
use orchestrator::wiring;
use tokio::signal::unix::{SignalKind, signal};

/// glibc's allocator slows a manager down when many tasks change.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A manager of the cluster: keeps its state, decides what runs where, answers its API.
///
/// Usually started and supervised by `agent`. Without a subcommand it takes part in the cluster
/// that this host belongs to; SIGTERM hands the leadership over and stops it.
#[derive(Parser)]
#[command(version = telemetry::version())]
struct Cli {
    #[command(subcommand)]
    mode: Option<Mode>,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Subcommand)]
enum Mode {
    /// Start a new cluster with this host as its only manager, then serve.
    Bootstrap {
        /// Initial settings as JSON: description, availability, spec, address_pools, subnet_size,
        /// data_path_port.
        #[arg(long, value_name = "FILE")]
        start: Option<PathBuf>,
    },
    /// Print the manual page, for the package.
    #[command(hide = true)]
    Man,
}

#[derive(Args)]
struct Flags {
    /// Directory for certificates and state; the same as the agent's.
    #[arg(long, global = true, env = "SWARMCTL_DATA_DIR", default_value = "/var/lib/swarmctl")]
    data_dir: PathBuf,
    /// Listen address for other nodes (mutual TLS).
    #[arg(long, global = true, env = "SWARMCTL_LISTEN_ADDR", default_value = "0.0.0.0:2377")]
    listen_addr: SocketAddr,
    /// Address advertised to other nodes.
    #[arg(long, global = true, env = "SWARMCTL_ADVERTISE_ADDR", value_name = "HOST:PORT")]
    advertise_addr: Option<String>,
    /// The API's unix socket.
    #[arg(
        long,
        global = true,
        env = "SWARMCTL_API_SOCKET",
        default_value = "/run/swarmctl/manager.sock"
    )]
    api_socket: PathBuf,
    /// Recover from a lost quorum: make this the only manager, keeping its state. The other
    /// managers must not return with their old state.
    #[arg(long, global = true)]
    force_new_cluster: bool,
    /// Raft heartbeat interval and timeout, in milliseconds. Raft.HeartbeatTick multiplies it and
    /// the election times.
    #[arg(long, global = true, default_value_t = 330, value_name = "MS")]
    heartbeat: u64,
    /// Minimum election delay after the leader's lease expires, in milliseconds.
    #[arg(long, global = true, default_value_t = 340, value_name = "MS")]
    election_min: u64,
    /// Maximum election delay, and length of the leader's lease, in milliseconds.
    #[arg(long, global = true, default_value_t = 460, value_name = "MS")]
    election_max: u64,
    /// Log format
    #[arg(long, global = true, env = "SWARMCTL_LOG_FORMAT", value_enum, default_value = "text")]
    log_format: LogFormat,
    /// Export traces of API requests to this OTLP/HTTP collector.
    #[arg(long, global = true, env = "OTEL_EXPORTER_OTLP_ENDPOINT", value_name = "URL")]
    otlp_endpoint: Option<String>,
    /// Log entries between two snapshots.
    #[arg(long, global = true, default_value_t = 10_000, value_name = "N")]
    snapshot_every: u64,
    /// Other managers, asked for the feature level when this one has no state.
    #[arg(long, global = true, env = PEERS_VARIABLE, value_name = "HOST:PORT", value_delimiter = ',')]
    peers: Vec<String>,
    /// Feature level of a disk written by 0.1.0. Set it to 1 only if the host was downgraded from
    /// build 11aa27a to dfe08d7.
    #[arg(long, global = true, env = "SWARMCTL_DISK_LEVEL", value_name = "LEVEL", value_parser = clap::value_parser!(u32).range(1..=2))]
    disk_level: Option<u32>,
}

/// How log lines look.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum LogFormat {
    Text,
    Json,
}

impl Cli {
    fn read(matches: &ArgMatches) -> Cli {
        let mut cli = Cli::from_arg_matches(matches).unwrap_or_else(|error| error.exit());
        cli.flags.fit_timing(matches);
        cli
    }
}

impl Flags {
    /// Falls back to the first release's shorter defaults if the given times fit only those.
    fn fit_timing(&mut self, matches: &ArgMatches) {
        let fits = |[heartbeat, min, max]: [u64; 3]| heartbeat < min && min < max;
        let given_or = |id, given, default| match matches.value_source(id) {
            Some(ValueSource::DefaultValue) => default,
            _ => given,
        };
        let shorter = [
            given_or("heartbeat", self.heartbeat, 80),
            given_or("election_min", self.election_min, 130),
            given_or("election_max", self.election_max, 260),
        ];
        if !fits([self.heartbeat, self.election_min, self.election_max]) && fits(shorter) {
            [self.heartbeat, self.election_min, self.election_max] = shorter;
        }
    }

    fn settings(self) -> ManagerSettings {
        // Defaults to the listen address, if that is a specific one.
        let advertise = self.advertise_addr.unwrap_or_else(|| self.listen_addr.to_string());
        let mut peers = self.peers;
        peers.retain(|peer| !peer.is_empty() && *peer != advertise);
        ManagerSettings {
            level: LevelSource { peers, assumed: self.disk_level.map(FeatureLevel) },
            data_dir: self.data_dir,
            listen: self.listen_addr,
            advertise,
            api_socket: self.api_socket,
            timing: RaftTiming {
                heartbeat: Duration::from_millis(self.heartbeat),
                election_min: Duration::from_millis(self.election_min),
                election_max: Duration::from_millis(self.election_max),
                ..RaftTiming::default()
            },
            snapshot_every: self.snapshot_every,
            force_new_cluster: self.force_new_cluster,
        }
    }
}

/// The timeout for flushing the last spans to the collector.
const TRACE_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

fn main() -> anyhow::Result<()> {
    telemetry::set_version(build_version::version!());
    let cli = Cli::read(&Cli::command().get_matches());
    if matches!(cli.mode, Some(Mode::Man)) {
        let command = Cli::command().name("swarmctl-orchestrator");
        let page = clap_mangen::Man::new(command).section("8");
        return Ok(page.render(&mut std::io::stdout())?);
    }
    // openraft warns on every heartbeat to an unreachable peer; we log that once.
    let filter = std::env::var("SWARMCTL_LOG").unwrap_or_default();
    telemetry::log_to_stderr(
        &filter,
        "info,openraft=error",
        matches!(cli.flags.log_format, LogFormat::Json),
    );
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(run(cli))
}

async fn run(cli: Cli) -> anyhow::Result<()> {
    if cli.flags.advertise_addr.is_none() && cli.flags.listen_addr.ip().is_unspecified() {
        anyhow::bail!(
            "{} is not an address that other hosts can reach; give one with --advertise-addr HOST:PORT",
            cli.flags.listen_addr
        );
    }
    if let Some(text) = cli.flags.otlp_endpoint.as_ref().filter(|text| !text.is_empty()) {
        telemetry::start(
            text.parse().and_then(telemetry::Collector::new).context("--otlp-endpoint")?,
            "orchestrator",
        );
    }
    let settings = cli.flags.settings();
    let manager = match cli.mode {
        None | Some(Mode::Man) => Manager::open(settings).await?,
        Some(Mode::Bootstrap { start }) => {
            let start = match start {
                None => BootstrapConfig::default(),
                Some(file) => read(&file).with_context(|| file.display().to_string())?,
            };
            Manager::bootstrap(settings, start).await?
        }
    };
    let stop = manager.stop.clone();
    let (mut terminate, mut interrupt) =
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        stop.cancel();
    });
    let routes = wiring::start(&manager).context("cannot start the leader loop")?;
    // It watches the log, so on the main thread it would cost a wake-up for every write.
    let outcome = tokio::spawn(manager.serve(routes)).await?;
    telemetry::flush(TRACE_FLUSH_TIMEOUT).await;
    Ok(outcome?)
}

fn read(file: &std::path::Path) -> anyhow::Result<BootstrapConfig> {
    Ok(serde_json::from_slice(&std::fs::read(file)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_election_times_get_shorter_defaults() {
        for (line, expected) in [
            ("", [330, 340, 460]),
            ("--election-max 900", [330, 340, 900]),
            ("--election-max 300", [80, 130, 300]),
            ("bootstrap --election-min 200 --election-max 400", [80, 200, 400]),
            ("--heartbeat 330 --election-max 300", [330, 340, 300]),
        ] {
            let words = std::iter::once("orchestrator").chain(line.split_whitespace());
            let flags = Cli::read(&Cli::command().get_matches_from(words)).flags;
            assert_eq!(
                [flags.heartbeat, flags.election_min, flags.election_max],
                expected,
                "{line}"
            );
        }
    }
}
