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
use swarmctl::commands::files::InvalidFiles;
use swarmctl::commands::{
    backup, ca, cluster, common, completion, config, context, convert, cp, dashboard, deploy, dev,
    edit, events, exec, explain, ingress, inspect, job, lock, logs, network, node, notify,
    operations, port_forward, rebalance, recover, repository, secret, service, stack, stats,
    status, task, top, upgrade, version, volume, watch,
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
#[command(name = "swarmctl", version = VERSION, about = "Deploy apps and manage a swarmctl cluster")]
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
    /// Manage API tokens and join tokens
    Token(TokenWords),
    /// Log in to a cluster through its identity provider
    Login(session::LoginArgs),
    /// End your session
    #[command(after_help = "Examples:\n  swarmctl logout")]
    Logout,
    /// Show your user name and roles
    Whoami(session::WhoamiArgs),
    /// Manage single sign-on providers and role mappings
    #[command(subcommand)]
    Oidc(oidc::OidcCommand),
    /// Show the audit log
    Audit(audit::AuditArgs),
    /// Turn manager autolock on or off
    Autolock(lock::AutolockArgs),
    /// Print or rotate the key that unlocks managers
    UnlockKey(lock::UnlockKeyArgs),
    /// Unlock this manager with a key from standard input
    Unlock,
    /// Deploy a stack from Compose files, and wait until it runs
    Deploy(deploy::DeployArgs),
    /// Validate and print Compose files, or manage configs
    Config(ConfigWords),
    /// Convert a `docker run` command, container or project to a Compose file
    Convert(convert::ConvertArgs),
    /// Manage nodes
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Manage services
    #[command(subcommand)]
    Service(service::ServiceCommand),
    /// Manage stacks
    #[command(subcommand)]
    Stack(stack::StackCommand),
    /// Show cluster health, problems and suggested fixes
    Status(status::StatusArgs),
    /// List tasks, and why any are not running
    Ps(task::PsArgs),
    /// Set the number of replicas of services
    Scale(service::ScaleArgs),
    /// Restart services with a rolling update
    Restart(service::RestartArgs),
    /// Show details of services, tasks, nodes, networks, secrets or configs
    Inspect(common::InspectArgs),
    /// Change a service, a node or the cluster's settings in a text editor
    Edit(edit::EditArgs),
    /// Show CPU, memory, network and disk usage
    Stats(stats::StatsArgs),
    /// Copy files to or from a task
    Cp(cp::CpArgs),
    /// Forward local ports to a task
    PortForward(port_forward::PortForwardArgs),
    /// Show or search logs
    Logs(logs::LogsArgs),
    /// Run a command in a task's container
    Exec(exec::ExecArgs),
    /// Run a one-off command in a new container of a service
    Run(swarmctl::commands::run::RunArgs),
    /// Show past or live events
    Events(events::EventsArgs),
    /// Explain the state of a service, task or node
    Explain(explain::ExplainArgs),
    /// Check this host for problems
    Doctor(doctor::DoctorArgs),
    /// Watch, pause, promote or abort the update of a service
    #[command(subcommand)]
    Rollout(swarmctl::commands::rollout::RolloutCommand),
    /// Spread tasks evenly across nodes
    Rebalance(rebalance::RebalanceArgs),
    /// Back up the cluster's configuration and secrets to a file
    Backup(backup::BackupArgs),
    /// Restore a backup into a new cluster
    Restore(backup::RestoreArgs),
    /// Manage backup repositories
    #[command(subcommand)]
    Repository(repository::RepositoryCommand),
    /// Recover a lost cluster and its data from a backup repository
    Recover(recover::RecoverArgs),
    /// List and follow deploys, rotations, moves, backups and other long work
    #[command(subcommand)]
    Operation(operations::OperationCommand),
    /// Manage notification channels
    #[command(subcommand)]
    Notify(notify::NotifyCommand),
    /// Set up or upgrade a cluster over ssh
    #[command(subcommand)]
    Cluster(upgrade::ClusterCommand),
    /// Show nodes, services and tasks, live
    Top(top::TopArgs),
    /// Run and manage jobs
    #[command(subcommand)]
    Job(job::JobCommand),
    /// Manage secrets
    #[command(subcommand)]
    Secret(secret::SecretCommand),
    /// Manage networks
    #[command(subcommand)]
    Network(network::NetworkCommand),
    /// Manage HTTP routes and certificates
    #[command(subcommand)]
    Ingress(ingress::IngressCommand),
    /// Manage, move and back up volumes
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    /// Show client and server versions
    Version(version::VersionArgs),
    /// Generate a shell completion script
    Completion(completion::CompletionArgs),
    /// Manage saved cluster connections
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Show or rotate the cluster's root CA
    Ca(ca::CaArgs),
    /// Write the manual pages of all commands into a folder, for the package
    #[command(hide = true)]
    Man { folder: std::path::PathBuf },
    /// Show the cluster in a browser
    Dashboard(dashboard::DashboardArgs),
    /// Run a temporary single-node cluster
    Dev(dev::DevArgs),
    /// Run a multi-host test cluster on this machine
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
    let success = |()| ExitCode::SUCCESS;
    let outcome = match command {
        Command::Lab(args) => lab::run(args),
        Command::Takeover(args) => takeover::run(&endpoint, &args),
        Command::Dev(args) => dev::run(&args),
        Command::Doctor(args) => doctor::run(&endpoint, &args),
        Command::Config(ConfigWords { objects: None, files }) => config::run(&files).map(success),
        Command::Completion(args) => completion::run(&args).map(success),
        Command::Man { folder } => man_pages(&folder).map(success),
        Command::Convert(args) if !args.needs_engine() => convert::run(&args),
        Command::Context(command) => context::run(&endpoint, &command).map(success),
        command => call(&endpoint, &command, &matches),
    };
    outcome.unwrap_or_else(|error| {
        if error.is::<InvalidFiles>() {
            return ExitCode::from(2);
        }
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
        let host = clap::Arg::new(LATE_HOST).short('H').long("host").value_name("URL").hide(true);
        with_host(if taken { sub } else { sub.arg(host) })
    })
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
        Command::Init(args) => cluster::init(&client.first_host(), args).await?,
        Command::Join(args) => cluster::join(&client.first_host(), args).await?,
        Command::Leave(args) => cluster::leave(&client.first_host(), args).await?,
        Command::Dashboard(args) => return dashboard::run(client, args).await,
        Command::Deploy(args) => return deploy::run(client, args).await,
        Command::Token(TokenWords { api: Some(command), .. }) => {
            token::run(client, command).await?
        }
        Command::Token(TokenWords { join: Some(args), .. }) => cluster::token(client, args).await?,
        Command::Token(_) => unreachable!("the parser requires a command or a role"),
        Command::Login(args) => session::login(client, args).await?,
        Command::Logout => session::logout(client).await?,
        Command::Whoami(args) => session::whoami(client, args).await?,
        Command::Oidc(command) => oidc::run(client, command).await?,
        Command::Audit(args) => audit::run(client, args).await?,
        Command::Ca(args) => ca::ca(client, args).await?,
        Command::Autolock(args) => lock::autolock(client, args).await?,
        Command::UnlockKey(args) => lock::unlock_key(client, args).await?,
        Command::Unlock => lock::unlock(&client.first_host()).await?,
        Command::Exec(args) | Command::Service(service::ServiceCommand::Exec(args)) => {
            return Ok(exec::run(client, args).await);
        }
        Command::Run(args) => return Ok(swarmctl::commands::run::run(client, args).await),
        Command::Explain(args) => return explain::run(client, args).await,
        Command::Status(args) => {
            return status::run(client, args, takeover::unfinished(client)).await;
        }
        Command::Scale(args) => service::scale(client, args).await?,
        Command::Restart(args) => service::restart(client, args).await?,
        Command::Inspect(args) => inspect::run(client, args).await?,
        Command::Edit(args) => edit::run(client, args).await?,
        Command::Stats(args) => stats::run(client, args).await?,
        Command::Cp(args) => cp::run(client, args).await?,
        Command::PortForward(args) => port_forward::run(client, args).await?,
        Command::Node(command) => node::run(client, command).await?,
        Command::Service(command) => service::run(client, command).await?,
        Command::Stack(command) => return stack::run(client, command).await,
        Command::Convert(args) => return convert::container(&client.first_host(), args).await,
        Command::Ps(args) => task::ps(client, args).await?,
        Command::Ingress(command) => ingress::run(client, command).await?,
        Command::Repository(command) => repository::run(client, command).await?,
        Command::Recover(args) => recover::run(client, args).await?,
        Command::Operation(command) => operations::run(client, command).await?,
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
    if matches!(command, Command::Init(_) | Command::Join(_)) {
        client.membership_changed();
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
