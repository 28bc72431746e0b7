//! `swarmctl`: flags in, one call, a table out.
//!
//! `main` stays synchronous: `lab exec` and the hidden `lab host-*` commands enter namespaces,
//! which the kernel allows only to a process with a single thread. A command that needs a runtime
//! starts its own.

use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use swarmctl::UsageError;
use swarmctl::client::{CallError, Client};
use swarmctl::commands::access::{audit, oidc, session, token};
use swarmctl::commands::{
    backup, ca, cluster, common, completion, config, context, convert, cp, dashboard, deploy, dev,
    edit, events, exec, explain, ingress, inspect, job, lock, logs, network, node, notify,
    port_forward, rebalance, recover, repository, secret, service, stack, stats, status, task, top,
    upgrade, version, volume, watch,
};
use swarmctl::endpoint::{ApiEndpoint, EndpointArgs, environment};
use swarmctl::{doctor, lab, takeover};

#[cfg(test)]
mod docs;
mod examples;
mod help;
#[cfg(test)]
mod reference;

const VERSION: &str = build_version::version!();

#[derive(Parser)]
#[command(name = "swarmctl", version = VERSION, about = "Runs and inspects a swarmctl cluster")]
struct Cli {
    #[command(flatten)]
    endpoint: EndpointArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create a cluster with this host as its first manager
    Init(cluster::InitArgs),
    /// Join this host to an existing cluster
    Join(cluster::JoinArgs),
    /// Remove this host from its cluster
    Leave(cluster::LeaveArgs),
    /// Move a running Docker Swarm into a new cluster on the same hosts, with a way back
    Takeover(takeover::TakeoverArgs),
    /// Manage API tokens, or print or rotate a join token
    Token(TokenWords),
    /// Log in to a cluster through its identity provider
    Login(session::LoginArgs),
    /// End your session
    #[command(after_help = "Examples:\n  swarmctl logout")]
    Logout,
    /// Show your user name and roles
    Whoami(session::WhoamiArgs),
    /// Manage OpenID Connect providers and the roles of their users
    #[command(subcommand)]
    Oidc(oidc::OidcCommand),
    /// Show who changed what, and what was refused
    Audit(audit::AuditArgs),
    /// Choose whether managers wait for a key after a restart
    Autolock(lock::AutolockArgs),
    /// Print or rotate the key that unlocks managers
    UnlockKey(lock::UnlockKeyArgs),
    /// Unlock the manager of this host (the key is read from standard input)
    Unlock(lock::UnlockArgs),
    /// Deploy a stack from Compose files, and wait until it runs
    Deploy(deploy::DeployArgs),
    /// Print Compose files, merged and normalised, or every mistake in them; with a command: configs,
    /// the files that tasks read
    Config(ConfigWords),
    /// Convert a `docker run` line, a container or a `docker compose` project to a Compose file
    Convert(convert::ConvertArgs),
    /// The hosts of the cluster
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Services
    #[command(subcommand)]
    Service(service::ServiceCommand),
    /// Stacks: what belongs together
    #[command(subcommand)]
    Stack(stack::StackCommand),
    /// Show the cluster's health, and each problem with its remedy
    Status(status::StatusArgs),
    /// List every task, with the reason of everything that does not run
    Ps(task::ListArgs),
    /// Change how many replicas services have
    Scale(service::ScaleArgs),
    /// Replace the tasks of services by new ones, as an update would
    Restart(service::RestartArgs),
    /// Show services, tasks, nodes, networks, secrets or configs with all their properties
    Inspect(common::InspectArgs),
    /// Change a service, a node or the cluster's settings in a text editor
    Edit(edit::EditArgs),
    /// Show CPU, memory, network and disk of nodes, services and tasks
    Stats(stats::StatsArgs),
    /// Copy files to or from a task
    Cp(cp::CpArgs),
    /// Forward local ports to a task
    PortForward(port_forward::PortForwardArgs),
    /// Print or search the logs of a service, a task, a stack or the cluster
    Logs(logs::LogsArgs),
    /// Run a command in a task's container
    Exec(exec::ExecArgs),
    /// Run a one-off command in a new container of a service
    Run(swarmctl::commands::run::RunArgs),
    /// Print what happened on all hosts, or events as they happen
    Events(events::EventsArgs),
    /// Explain the state of a service, task or node
    Explain(explain::ExplainArgs),
    /// Check this host for problems and say how to fix them; also before `init` and `join`
    Doctor(doctor::DoctorArgs),
    /// Watch, pause, promote or abort the update of a service
    #[command(subcommand)]
    Rollout(swarmctl::commands::rollout::RolloutCommand),
    /// Spread tasks over the nodes again, when some came back
    Rebalance(rebalance::RebalanceArgs),
    /// Write the cluster's specs (services, networks, secrets …), or a manager's disk, to a file
    Backup(backup::BackupArgs),
    /// Restore a backup into a new cluster
    Restore(backup::RestoreArgs),
    /// Manage the repositories that scheduled backups go to
    #[command(subcommand)]
    Repository(repository::RepositoryCommand),
    /// Bring a lost cluster's stacks, secrets and data back from a repository
    Recover(recover::RecoverArgs),
    /// Get a message when a problem begins or ends
    #[command(subcommand)]
    Notify(notify::NotifyCommand),
    /// Follow and finalize an upgrade, and compare the managers' states
    #[command(subcommand)]
    Cluster(upgrade::ClusterCommand),
    /// Show nodes, services and tasks, live
    Top(top::TopArgs),
    /// Tasks that run to completion
    #[command(subcommand)]
    Job(job::JobCommand),
    /// Secrets: files that only the tasks which need them can read
    #[command(subcommand)]
    Secret(secret::SecretCommand),
    /// Networks
    #[command(subcommand)]
    Network(network::NetworkCommand),
    /// HTTP routes and their certificates
    #[command(subcommand)]
    Ingress(ingress::IngressCommand),
    /// Volumes, and the nodes that have them
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    /// Print the version of this program and of what it talks to
    Version(version::VersionArgs),
    /// Print a script for a shell that completes commands, flags and names
    Completion(completion::CompletionArgs),
    /// Names for clusters: addresses with their certificates
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Print the certificate that signs those of the cluster's nodes, or rotate it
    Ca(ca::CaArgs),
    /// Write the manual pages of all commands into a folder, for the package
    #[command(hide = true)]
    Man { folder: std::path::PathBuf },
    /// Show the cluster in a browser
    Dashboard(dashboard::DashboardArgs),
    /// Run a cluster of this host alone, for as long as the command runs
    Dev(dev::DevArgs),
    /// A cluster of hosts on one machine: the test bed and the quick demo
    Lab(lab::LabArgs),
}

/// `config` has two meanings, Compose's and docker's: with a command it is docker's.
#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
struct ConfigWords {
    #[command(subcommand)]
    objects: Option<secret::ConfigCommand>,
    #[command(flatten)]
    files: config::ConfigArgs,
}

/// With a command, `token` is about API tokens; with a node's role, about join tokens.
#[derive(clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    arg_required_else_help = true
)]
struct TokenWords {
    #[command(subcommand)]
    api: Option<token::TokenCommand>,
    #[command(flatten)]
    join: Option<cluster::TokenArgs>,
}

fn main() -> ExitCode {
    // When invoked for shell completion, this prints the candidates and exits.
    clap_complete::CompleteEnv::with_factory(command).complete();
    let words = job::escape_now(std::env::args_os().collect(), command);
    let matches = match command().try_get_matches_from(&words) {
        Ok(matches) => matches,
        Err(error) => {
            let Some(advice) = help::instead(command(), &words) else { error.exit() };
            eprintln!("swarmctl: {advice}");
            return ExitCode::from(2);
        }
    };
    let late = late_host(&matches);
    let Cli { mut endpoint, command } =
        Cli::from_arg_matches(&matches).unwrap_or_else(|e| e.exit());
    endpoint.host = late.or(endpoint.host);
    let outcome = match command {
        Command::Lab(args) => lab::run(args),
        Command::Takeover(args) => takeover::run(&endpoint, &args),
        Command::Dev(args) => dev::run(&args),
        Command::Doctor(args) => doctor::run(&endpoint, &args),
        Command::Config(ConfigWords { objects: None, files }) => config::run(&files),
        Command::Completion(args) => completion::run(&args).map(|()| ExitCode::SUCCESS),
        Command::Man { folder } => man_pages(&folder).map(|()| ExitCode::SUCCESS),
        Command::Convert(args) if !args.needs_engine() => convert::run(&args),
        Command::Context(command) => context::run(&endpoint, &command).map(|()| ExitCode::SUCCESS),
        command => call(&endpoint, &command, &matches),
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("swarmctl: {}", output::strip_escapes(&format!("{error:#}")));
        let is_ours =
            error.is::<UsageError>() || matches!(error.downcast_ref(), Some(CallError::Address(_)));
        ExitCode::from(if is_ours { 2 } else { 1 })
    })
}

/// One page for `swarmctl` and one for each command that is not hidden.
fn man_pages(folder: &std::path::Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(folder)?;
    Ok(clap_mangen::generate_to(command(), folder)?)
}

/// The full command tree.
fn command() -> clap::Command {
    help::grouped(examples::with_examples(with_host(Cli::command())))
}

/// Accepts `--host` after a subcommand too, unless it has its own (docker's
/// `service create --host NAME:ADDRESS`), whose value a global clap argument would capture.
fn with_host(command: clap::Command) -> clap::Command {
    command.mut_subcommands(|sub| {
        let taken = sub.get_arguments().any(|arg| arg.get_long() == Some("host"));
        let sub = if taken { sub } else { sub.arg(late_host_argument()) };
        with_host(sub)
    })
}

fn late_host_argument() -> clap::Arg {
    clap::Arg::new(LATE_HOST).short('H').long("host").value_name("URL").hide(true)
}

const LATE_HOST: &str = "api-address";

/// The `--host` of the innermost subcommand.
fn late_host(matches: &clap::ArgMatches) -> Option<String> {
    let (_, sub) = matches.subcommand()?;
    let own = || sub.try_get_one::<String>(LATE_HOST).ok().flatten().cloned();
    late_host(sub).or_else(own)
}

/// Whether the command was given `--watch`.
fn is_watched(matches: &clap::ArgMatches) -> bool {
    match matches.subcommand() {
        Some((_, sub)) => is_watched(sub),
        None => matches!(matches.try_get_one(watch::FLAG), Ok(Some(true))),
    }
}

/// Runs a command that calls the API.
fn call(
    endpoint: &EndpointArgs,
    command: &Command,
    matches: &clap::ArgMatches,
) -> anyhow::Result<ExitCode> {
    let client = Client::at(&ApiEndpoint::choose(endpoint, &environment)?)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = if is_watched(matches) {
        runtime.block_on(watch::repeat(async || dispatch(&client, command).await))
    } else {
        runtime.block_on(dispatch(&client, command))
    };
    let outcome =
        outcome.map_err(|error| runtime.block_on(session::explain_disconnect(&client, error)));
    // Do not wait for a thread that is still blocked on standard input.
    runtime.shutdown_background();
    outcome
}

async fn dispatch(client: &Client, command: &Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Init(args) => return cluster::init(client, args).await,
        Command::Join(args) => return cluster::join(client, args).await,
        Command::Leave(args) => return cluster::leave(client, args).await,
        Command::Dashboard(args) => return dashboard::run(client, args).await,
        Command::Deploy(args) => return deploy::run(client, args).await,
        Command::Token(TokenWords { api: Some(command), .. }) => {
            token::run(client, command).await?
        }
        Command::Token(TokenWords { join: Some(args), .. }) => {
            return cluster::token(client, args).await;
        }
        Command::Token(_) => unreachable!("the parser requires a command or a role"),
        Command::Login(args) => session::login(client, args).await?,
        Command::Logout => session::logout(client).await?,
        Command::Whoami(args) => session::whoami(client, args).await?,
        Command::Oidc(command) => oidc::run(client, command).await?,
        Command::Audit(args) => audit::run(client, args).await?,
        Command::Ca(args) => ca::ca(client, args).await?,
        Command::Autolock(args) => lock::autolock(client, args).await?,
        Command::UnlockKey(args) => lock::unlock_key(client, args).await?,
        Command::Unlock(args) => lock::unlock(client, args).await?,
        Command::Exec(args) => return exec::run(client, args).await,
        Command::Run(args) => return Ok(swarmctl::commands::run::run(client, args).await),
        Command::Explain(args) => {
            let settled = explain::run(client, args).await?;
            return Ok(if settled { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        Command::Status(args) => {
            let good = status::run(client, args).await?;
            return Ok(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        Command::Scale(args) => service::scale(client, args).await?,
        Command::Restart(args) => service::restart(client, args).await?,
        Command::Inspect(args) => inspect::run(client, args).await?,
        Command::Edit(args) => edit::run(client, args).await?,
        Command::Stats(args) => stats::run(client, args).await?,
        Command::Cp(args) => cp::run(client, args).await?,
        Command::PortForward(args) => port_forward::run(client, args).await?,
        Command::Node(command) => node::run(client, command).await?,
        Command::Service(service::ServiceCommand::Exec(args)) => {
            return exec::run(client, args).await;
        }
        Command::Service(command) => service::run(client, command).await?,
        Command::Stack(command) => return stack::run(client, command).await,
        Command::Convert(args) => return convert::container(client, args).await,
        Command::Ps(args) => task::list(client, &[], args).await?,
        Command::Ingress(command) => ingress::run(client, command).await?,
        Command::Repository(command) => repository::run(client, command).await?,
        Command::Recover(args) => recover::run(client, args).await?,
        Command::Notify(command) => notify::run(client, command).await?,
        Command::Logs(args) => logs::run(client, args).await?,
        Command::Events(args) => events::run(client, args).await?,
        Command::Rollout(command) => swarmctl::commands::rollout::run(client, command).await?,
        Command::Cluster(command) => upgrade::run(client, command).await?,
        Command::Rebalance(args) => rebalance::run(client, args).await?,
        Command::Backup(args) => backup::backup(client, args).await?,
        Command::Restore(args) => backup::restore(client, args).await?,
        Command::Top(args) => top::run(client, args).await?,
        Command::Job(command) => return job::run(client, command).await,
        Command::Secret(command) => secret::secret(client, command).await?,
        Command::Network(command) => network::run(client, command).await?,
        Command::Volume(command) => volume::run(client, command).await?,
        Command::Version(args) => version::run(client, args, VERSION).await?,
        Command::Config(ConfigWords { objects: Some(command), .. }) => {
            secret::config(client, command).await?;
        }
        Command::Lab(_)
        | Command::Takeover(_)
        | Command::Dev(_)
        | Command::Doctor(_)
        | Command::Config(_)
        | Command::Completion(_)
        | Command::Context(_)
        | Command::Man { .. } => {
            unreachable!("handled before")
        }
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flags_of_every_command_go_together() {
        command().debug_assert();
    }

    #[test]
    fn now_after_the_image_of_a_new_job_goes_to_the_container() {
        for (line, is_flag, arguments) in [
            ("--now backup", true, ""),
            ("backup --now -d", true, ""),
            ("-d backup --now", true, ""),
            ("tiny:v1 --now", false, "--now"),
            ("--name n tiny --now -d", false, "--now -d"),
            ("--rm tiny --now", false, "--now"),
            ("tiny:v1 -- --now", false, "--now"),
            ("tiny --raw --now", false, "--raw --now"),
            ("--raw tiny --exit-code=1", false, "--exit-code=1"),
            ("--now backup --raw", true, ""),
            ("tiny:v1 sync --now", false, "sync --now"),
        ] {
            let words = format!("swarmctl job run {line}").split(' ').map(Into::into).collect();
            let matches =
                command().try_get_matches_from(job::escape_now(words, command)).expect(line);
            let run = matches.subcommand().and_then(|(_, job)| job.subcommand()).expect(line).1;
            let given: Vec<String> =
                run.get_many("command").into_iter().flatten().cloned().collect();
            assert_eq!((run.get_flag("now"), &*given.join(" ")), (is_flag, arguments), "{line}");
        }
    }

    #[test]
    fn the_address_is_read_before_and_behind_the_command() {
        let host = |words: &[&str]| {
            let words = std::iter::once("swarmctl").chain(words.iter().copied());
            let matches = command().try_get_matches_from(words).expect("a command");
            late_host(&matches).or(matches.get_one::<String>("host").cloned())
        };
        let some = Some("unix:///x".to_owned());
        assert_eq!(host(&["-H", "unix:///x", "ps"]), some);
        assert_eq!(host(&["ps", "--host", "unix:///x"]), some);
        assert_eq!(host(&["service", "-H", "unix:///x", "ls"]), some);
        let create = ["--host=unix:///x", "service", "create", "--host", "db:10.0.0.1", "i"];
        assert_eq!(host(&create), some);
    }
}
