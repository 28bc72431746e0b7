//! `swarmctl takeover`: moves a running Docker Swarm into a new cluster on the same hosts, and back.
//!
//! `plan`, `groups`, `specs`, `homes`, `exclusive`, `databases`, `findings` and `steps` decide. `runner` carries the steps out
//! through the two APIs of this host, and through `helpers` on the others.

mod api;
mod back;
mod containers;
mod databases;
mod exclusive;
mod findings;
mod forward;
mod groups;
mod helpers;
mod homes;
mod host;
mod journal;
mod link;
mod membership;
mod objects;
mod plan;
mod references;
mod report;
mod runner;
mod session;
mod snapshot;
mod sources;
mod specs;
mod steps;
mod strays;
#[cfg(test)]
mod tests;
mod unsaved;

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use model::api::{Backup, ClusterHealth, ClusterProblem, ClusterVolumes, Service};

use crate::UsageError;
use crate::client::Client;
use crate::commands::login::Logins;
use crate::endpoint::{ApiEndpoint, EndpointArgs, environment};
use findings::Findings;
use host::LocalHost;
use journal::{InSwarm, Journal, Ports, Store};
use session::Session;
use snapshot::Snapshot;
use steps::{Direction, Progress, Step};

const MOVED: &str = "The Swarm is still there, with its nodes paused.
  Check it:           swarmctl status
  Point docker at it: export DOCKER_HOST=unix:///run/swarmctl/docker.sock
  Return to Swarm:    swarmctl takeover --back
  Remove the Swarm:   swarmctl takeover --finish
";
const FINISHED: &str = "The takeover is finished, and the Swarm is gone.\n";

/// `swarmctl takeover`
#[derive(Debug, clap::Args)]
pub struct TakeoverArgs {
    /// Only show what would move, pause and be lost
    #[arg(long)]
    plan: bool,
    /// Return to the Swarm with the data written meanwhile, and remove the new cluster
    #[arg(long, conflicts_with = "finish")]
    back: bool,
    /// Remove the Swarm; there is no way back afterwards
    #[arg(long)]
    finish: bool,
    /// Accept a loss by the name that the plan gives it, such as node:w3
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    accept: Vec<String>,
    /// Do not ask for confirmation; this accepts no loss
    #[arg(short, long)]
    yes: bool,
    /// Give the services this user's registry logins (docker login); Swarm does not give out its own
    #[arg(long, conflicts_with_all = ["back", "finish"])]
    with_registry_auth: bool,
    /// Leave a group that does not come up in the new cluster, to repair it there
    #[arg(long, conflicts_with_all = ["back", "finish"])]
    keep_failed: bool,
    /// How long to wait for each step, such as the start of a group
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = crate::wait::span)]
    timeout: Duration,
    /// The TCP port of the new cluster's managers, for good
    #[arg(long, value_name = "PORT", default_value_t = 2477, value_parser = clap::value_parser!(u16).range(1..))]
    manager_port: u16,
    /// The TCP and UDP port of the new cluster's networks, for good
    #[arg(long, value_name = "PORT", default_value_t = 4889, value_parser = clap::value_parser!(u16).range(1024..=49151))]
    data_path_port: u16,
    /// The TCP port at which the other hosts reach this command (default: 2478, or that of the last run)
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    helper_port: Option<u16>,
    /// Act for a takeover on a node where Swarm starts no task; the ticket is read from standard input
    #[arg(long, value_name = "MODE", num_args = 0..=1, default_missing_value = "manual", hide_possible_values = true, exclusive = true)]
    helper: Option<helpers::Mode>,
}

/// Plans, begins, resumes, undoes or finishes the takeover of this host's Swarm.
///
/// # Errors
/// Each says which services may be down, and how to go on.
pub fn run(endpoint: &EndpointArgs, args: &TakeoverArgs) -> anyhow::Result<ExitCode> {
    if args.helper.is_none() {
        let host = ApiEndpoint::choose(endpoint, &environment)?.host;
        let LocalHost { engine, agent, .. } = LocalHost::new()?;
        let socket = |it: &str| {
            std::fs::canonicalize(it.trim_start_matches("unix://")).unwrap_or_else(|_| it.into())
        };
        if [engine, agent].iter().all(|it| socket(it.host()) != socket(&host)) {
            return refuse(format!(
                "a takeover acts on the host that it runs on, not on {host}; run it on a manager of the Swarm, without a context or DOCKER_HOST"
            ));
        }
    }
    if !nix::unistd::geteuid().is_root() {
        return refuse("run `swarmctl takeover` as root");
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match args.helper {
        Some(mode) => runtime.block_on(helpers::run(mode))?,
        None => runtime.block_on(take_over(args))?,
    }
    Ok(ExitCode::SUCCESS)
}

/// A takeover from this host that has not ended. The managers do not know the services that are
/// stopped in the Swarm and not yet created here.
#[must_use]
pub fn unfinished(client: &Client) -> Option<ClusterProblem> {
    let journal = Journal::read(Path::new(journal::DIRECTORY)).ok()??;
    journal.progress.current()?;
    LocalHost::new().ok().filter(|it| it.agent.host() == client.host())?;
    let paused = journal.progress.paused_group().and_then(|it| journal.groups.get(it));
    let down = paused.map(|it| format!("; {} may be down", report::title(&journal, it)));
    let flag = match journal.progress.direction {
        Direction::Forward => "",
        Direction::Back => " --back",
        Direction::Finish => " --finish",
    };
    Some(ClusterProblem {
        severity: if down.is_some() { ClusterHealth::Critical } else { ClusterHealth::Warning },
        kind: "cluster".to_owned(),
        summary: format!("The takeover of the Swarm is incomplete{}.", down.unwrap_or_default()),
        remedy: format!("Unless it is still running, continue it: `swarmctl takeover{flag}`."),
        ..ClusterProblem::default()
    })
}

fn refuse<T>(why: impl Into<String>) -> anyhow::Result<T> {
    Err(UsageError(why.into()).into())
}

async fn take_over(args: &TakeoverArgs) -> anyhow::Result<()> {
    let direction = match (args.back, args.finish) {
        (true, _) => Direction::Back,
        (_, true) => Direction::Finish,
        _ => Direction::Forward,
    };
    let LocalHost { engine: swarm, agent: cluster, .. } = LocalHost::new()?;
    let (info, own) = (swarm.swarm_info().await?, cluster.swarm_info().await?);
    let directory = Path::new(journal::DIRECTORY);
    let store = (!args.plan).then(|| Store::lock(directory)).transpose()?;
    let stored = Journal::read(directory)?;
    if let (Some(journal), Some(store)) = (&stored, &store)
        && (journal.progress.direction, direction) == (Direction::Finish, Direction::Finish)
        && info.local_node_state == "inactive"
    {
        return store.remove().and_then(|()| output::print(FINISHED));
    }
    if !info.control_available || info.node_id == own.node_id {
        return refuse(if direction != Direction::Forward && stored.is_none() {
            "no takeover is in progress on this host; a finished one cannot be undone"
        } else {
            "this host's engine is not a working manager of a Docker Swarm; run the takeover on one"
        });
    }
    let mut snapshot =
        Snapshot::read(&swarm, &info.node_id).await.context("cannot read the Swarm")?;
    if !snapshot.is_ready(&snapshot.local) {
        return refuse("this host is not ready in the Swarm; see `docker node ls`");
    }
    let with_logins =
        args.with_registry_auth || stored.as_ref().is_some_and(|it| it.with_registry_auth);
    let logins = if with_logins && direction == Direction::Forward {
        Logins::of(snapshot.images())?
    } else {
        Logins::default()
    };
    let is_new = stored.is_none();
    let (mut journal, mut found) = match stored {
        Some(journal) if journal.swarm_id != snapshot.cluster.id => {
            return refuse(format!("{} is of another Swarm; remove it", directory.display()));
        }
        Some(journal) => (journal, Findings::default()),
        None if direction != Direction::Forward => {
            return refuse("no takeover has begun on this host; use the manager where it did");
        }
        None if own.local_node_state != "inactive" => {
            return refuse(
                "this host is already in a cluster of swarmctl; go on at the manager where the takeover began, or `swarmctl leave`",
            );
        }
        None => {
            snapshot.ask_registries(&swarm, &logins).await;
            let ports =
                Ports { manager: args.manager_port, data: args.data_path_port, helper: 2478 };
            plan::plan(&snapshot, ports, link::random()?)
        }
    };
    journal.ports.helper = args.helper_port.unwrap_or(journal.ports.helper);
    journal.with_registry_auth = with_logins;
    if journal.progress.direction != Direction::Back {
        journal.strays.clear();
    }
    let progress = journal.progress.resume(direction).or_else(refuse)?;
    if direction == Direction::Forward && progress.current().is_none() {
        return output::print(
            "All services have been moved. Next: `swarmctl takeover --finish`, or `--back`.\n",
        );
    }
    let text = if is_new {
        report::plan(&journal, &snapshot)
    } else {
        review(&mut journal, &progress, &snapshot, &cluster, &mut found).await?
    };
    output::print(&(text + &report::losses(&found, &args.accept) + "\n"))?;
    if let Some(why) = found.refusal(&args.accept) {
        return refuse(why);
    }
    let Some(store) = store else { return output::print("Nothing was changed.\n") };
    if !args.yes {
        if !std::io::stdin().is_terminal() {
            return refuse("there is no terminal to ask for confirmation; add --yes");
        }
        anyhow::ensure!(crate::prompt::confirm("Go on?")?, "cancelled; nothing was changed");
    }
    journal.hosts.retain(|id, _| snapshot.is_ready(id));
    let address = SocketAddr::new(info.node_addr.parse()?, journal.ports.helper);
    let (listener, limit) = (link::Listener::open(address).await?, args.timeout);
    let helpers = helpers::Helpers { swarm: swarm.clone(), listener, limit };
    let mut session = Session {
        swarm,
        cluster,
        snapshot,
        journal,
        store,
        helpers,
        links: BTreeMap::new(),
        logins,
        accepted: args.accept.clone(),
        limit,
        pause_began: None,
        stray_pauses: strays::PAUSES,
    };
    let outcome = runner::run(&mut session, progress, is_new, !args.yes, args.keep_failed).await;
    session.journal.strays.iter().for_each(|it| api::say(it));
    outcome?;
    if direction == Direction::Forward {
        let advice = "See `swarmctl status`, or return with `swarmctl takeover --back`.";
        let all_run = check_running(&session, &session.cluster, InSwarm::Stopped).await;
        let all = all_run
            .map_err(|it| anyhow::anyhow!("all has moved, but not all runs: {it:#}\n{advice}"))?;
        return output::print(&format!(
            "\n{} {MOVED}",
            findings::outcome(&all, "in the new cluster")
        ));
    }
    session.store.remove()?;
    anyhow::ensure!(
        session.journal.strays.is_empty(),
        "the services are back in the Swarm, but not all with their data"
    );
    if !args.back {
        return output::print(FINISHED);
    }
    let all_run = check_running(&session, &session.swarm, InSwarm::Returned).await;
    let all = all_run.context("the services are back in the Swarm, but not all run")?;
    output::print(&(findings::outcome(&all, "in the Swarm again") + "\n"))
}

/// Waits a little, because a service may be between two of its tasks.
async fn check_running(
    session: &Session,
    client: &Client,
    in_swarm: InSwarm,
) -> anyhow::Result<Vec<Service>> {
    let mut all = Vec::new();
    api::until(session.limit.min(Duration::from_secs(15)), async || {
        all = client.get("/services?status=true").await?;
        let idle = findings::idle(&session.journal, in_swarm, &all);
        Ok((!idle.is_empty()).then(|| format!("no task of {} runs", idle.join(", "))))
    })
    .await?;
    Ok(all)
}

/// Says what a later run will do, and finds what has happened since the plan.
async fn review(
    journal: &mut Journal,
    progress: &Progress,
    swarm: &Snapshot,
    cluster: &Client,
    found: &mut Findings,
) -> anyhow::Result<String> {
    // The cluster may be half formed, or half removed.
    let nodes: Vec<_> = cluster.get("/nodes").await.unwrap_or_default();
    homes::follow_rejoined(journal, &nodes);
    if journal.progress.direction != Direction::Back {
        found.unplanned_tasks(journal, swarm);
    }
    let title = |it: usize| {
        format!("  group {}: {}\n", it + 1, report::title(journal, &journal.groups[it]))
    };
    let titles: String = progress.open_groups().into_iter().map(title).collect();
    match progress.direction {
        Direction::Forward => {
            found.moved_in_swarm(journal, swarm);
            let absent = journal.hosts.iter().filter(|(id, _)| !swarm.is_ready(id));
            found.obstacles.extend(absent.map(|(_, it)| {
                format!("node {} is down in the Swarm; bring it back, or use --back", it.name)
            }));
            Ok(format!("The takeover goes on. Still to move:\n{titles}"))
        }
        Direction::Back => {
            let advice = "Power it off first: its tasks start elsewhere, without its volumes";
            found.absent_nodes(journal, swarm, advice);
            found.obstacles.extend(references::refresh(journal, swarm));
            let mut old_copies = String::new();
            match cluster.get::<Backup>("/backup").await {
                Ok(backup) => {
                    let copies = cluster.get::<ClusterVolumes>("/cluster-volumes").await?.volumes;
                    old_copies = findings::old_copies(&copies);
                    found.unsound_copies(&copies);
                    let path = crate::wait::operation::PATH;
                    found.moving_data(&cluster.get::<Vec<_>>(path).await?);
                    homes::refresh(journal, &backup.volumes);
                    found.left_in_cluster(journal, swarm, &backup);
                    found.obstacles.extend(groups::crossings(journal, &backup));
                    found.sqlite_files(journal, &backup);
                    found.unplaceable(journal, swarm, &backup);
                    let (services, tasks): (Vec<_>, Vec<_>) =
                        (cluster.get("/services").await?, cluster.get("/tasks").await?);
                    found.cut_off(journal, swarm, &nodes, &tasks);
                    found.displaced_global(journal, swarm, &services, &tasks);
                    found.unstarted(journal, swarm, &services, &tasks);
                    found.revived(journal, swarm, &backup, &objects::secret_ids(cluster).await?);
                }
                // It may be half formed, or half removed.
                Err(_) if matches!(progress.current(), None | Some(Step::Dissolve)) => {}
                Err(error) => return Err(error).context("cannot read the new cluster"),
            }
            Ok(format!(
                "The new cluster is removed. Before that, each of these pauses and returns to the Swarm:\n{titles}{old_copies}"
            ))
        }
        Direction::Finish => {
            if journal.progress.direction == Direction::Forward {
                found.absent_nodes(journal, swarm, "Run `docker swarm leave --force` there later");
                found.left_in_swarm(journal, swarm);
                let moved = cluster.get::<Vec<Service>>("/services?status=true").await;
                found.not_running(journal, &moved.context("cannot read the new cluster")?);
            }
            Ok("Every host leaves the Swarm, which is deleted. No task stops. There is no way back afterwards.\n".to_owned())
        }
    }
}
