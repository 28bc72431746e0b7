//! `cluster upgrade`: installs a release host by host, and rolls back a host that does not recover.

use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail, ensure};
use model::api::{ClusterInfo, ClusterStatus, Node, UpgradeStatus};

use super::board::Board;
use super::facts::{Facts, Problems, REFUSED, survey};
use super::health::{host_is_ready, is_no_worse, unready_managers, until};
use super::release::{Package, Packages, ReleaseArgs, numbers};
use super::remote::{Destination, Remote, interruptible};
use crate::UsageError;
use crate::endpoint::contexts::Contexts;
use crate::endpoint::environment;

/// How long an upgraded host has to stay healthy.
const STABLE_PERIOD: Duration = Duration::from_secs(10);

/// `swarmctl cluster upgrade`
#[derive(Debug, clap::Args)]
#[command(after_help = "Containers keep running. Run the command again to continue after an \
    interruption.\n\nExamples:\n  \
    swarmctl cluster upgrade --from dist\n  \
    swarmctl cluster upgrade root@a root@b root@c --plan")]
pub struct UpgradeArgs {
    /// Hosts to upgrade, at least one of them a manager [default: those that `cluster up` saved in the context]
    #[arg(value_name = "[USER@]HOST[:PORT]")]
    hosts: Vec<Destination>,
    /// Check the hosts and show the order, without changing anything
    #[arg(long, visible_alias = "dry-run")]
    plan: bool,
    /// Finalize afterwards without asking; managers can then no longer be downgraded
    #[arg(long)]
    finalize: bool,
    /// Time for a host to become healthy before it is rolled back
    #[arg(long, value_name = "DURATION", default_value = "3m", value_parser = crate::wait::span)]
    timeout: Duration,
    #[command(flatten)]
    release: ReleaseArgs,
}

struct Upgrade {
    remotes: Vec<Remote>,
    hosts: Vec<Facts>,
    timeout: Duration,
}

/// Runs the command on the named hosts, or on those of the context that leads to `api`.
///
/// # Errors
/// When the cluster is unfit for an upgrade, or a host fails after it.
pub async fn run(api: &str, args: &UpgradeArgs) -> anyhow::Result<()> {
    let destinations = if args.hosts.is_empty() { saved_hosts(api)? } else { args.hosts.clone() };
    let mut problems = Problems::default();
    let (remotes, hosts) = survey(&destinations, &mut problems).await;
    let packages = args.release.load(hosts.iter(), &mut problems).await;
    problems.check(REFUSED)?;
    let mut upgrade = Upgrade { remotes, hosts, timeout: args.timeout };
    upgrade.recover(args.plan).await?;
    let (nodes, _) = until(Duration::from_secs(20), async || upgrade.observe(None).await)
        .await
        .context("nothing was upgraded")?;
    let order = order(&upgrade.hosts, &nodes, &packages, &mut problems);
    let manager = upgrade.manager(None)?;
    let cluster = manager.json::<ClusterInfo>(&["get", "/swarm"]);
    if !order.is_empty() && cluster.await?.spec.encryption_config.auto_lock_managers {
        problems.add(
            "autolock",
            "each manager would wait for its key\nrun `swarmctl autolock off` for the upgrade",
        );
    }
    problems.check(REFUSED)?;
    let unnamed = nodes.iter().filter(|node| {
        upgrade.hosts.iter().all(|it| it.node(std::slice::from_ref(node)).is_none())
    });
    let unnamed = Vec::from_iter(unnamed.map(|it| it.description.hostname.as_str()));
    if !unnamed.is_empty() {
        eprintln!(
            "warning: these nodes are not among the hosts, and stay as they are: {}",
            unnamed.join(", ")
        );
    }
    let manager_name = &manager.destination;
    if order.is_empty() {
        println!("The hosts have this release already.");
    } else if args.plan {
        println!("Back up the cluster's state on {manager_name}, then upgrade in this order:");
        for (index, package) in &order {
            let Facts { name, program, .. } = &upgrade.hosts[*index];
            println!("  {name}: {program} -> {}", package.version);
        }
    } else {
        let file = manager.run(&["back_up"]).await;
        let file = file.context("the backup failed, so nothing was upgraded")?;
        println!("Backup: {file} on {manager_name}");
        interruptible(upgrade.roll_out(&order)).await?;
    }
    if args.plan {
        println!("Nothing was changed.");
        return Ok(());
    }
    interruptible(finalize(manager, args.finalize)).await
}

fn saved_hosts(api: &str) -> anyhow::Result<Vec<Destination>> {
    let contexts = Contexts::at_home(&environment);
    let context =
        contexts.list()?.into_iter().find(|it| it.host == api && api.starts_with("ssh://"));
    let saved = context.map(|it| contexts.hosts(&it.name)).transpose()?;
    let hosts: Vec<Destination> = saved.iter().flatten().flat_map(|it| it.parse()).collect();
    ensure!(
        !hosts.is_empty(),
        UsageError("name the hosts: swarmctl cluster upgrade root@a root@b root@c".into())
    );
    Ok(hosts)
}

/// The hosts that lack their package: one that was interrupted, workers, followers, the leader.
pub(super) fn order<'a>(
    hosts: &[Facts],
    nodes: &[Node],
    packages: &'a Packages,
    problems: &mut Problems,
) -> Vec<(usize, &'a Package)> {
    let mut order = Vec::new();
    for (index, host) in hosts.iter().enumerate() {
        let (Some(installed), Some(package)) = (&host.package, packages.for_host(host)) else {
            problems.add(&host.name, "does not have the swarmctl package\nleave it out, or add it with `swarmctl cluster up`");
            continue;
        };
        let version = &package.version;
        if numbers(installed) > numbers(version) {
            let text = format!("has {installed}, which is newer than {version}");
            problems.add(&host.name, text + "\nchoose another release with --from");
        }
        match host_is_ready(host, nodes) {
            Err(error) => problems.add(&host.name, format!("{error}\nrepair it, or leave it out")),
            Ok(_) if package.is_on(host) => {}
            Ok(node) => {
                let rank = (!host.is_upgrading, node.manager_status.as_ref().map(|it| it.leader));
                order.push((rank, index, package));
            }
        }
    }
    for error in unready_managers(nodes) {
        let text = format!("{error}\nrepair or demote it, because each other manager will restart");
        problems.add("the quorum", text);
    }
    order.sort_by_key(|it| it.0);
    order.into_iter().map(|(_, index, package)| (index, package)).collect()
}

impl Upgrade {
    /// The host that is being upgraded comes last: it is the worst witness of itself.
    fn manager(&self, subject: Option<usize>) -> anyhow::Result<&Remote> {
        let others = (0..self.hosts.len()).filter(move |it| Some(*it) != subject);
        let index = others.chain(subject).find(|it| self.hosts[*it].is_manager());
        Ok(&self.remotes[index.context("none of the hosts is a running manager; name one too")?])
    }

    async fn observe(&self, subject: Option<usize>) -> anyhow::Result<(Vec<Node>, ClusterStatus)> {
        let manager = self.manager(subject)?;
        let nodes = manager.json(&["get", "/nodes"]).await?;
        let [status] =
            manager.json::<[ClusterStatus; 1]>(&["report", "status", "--format", "json"]).await?;
        Ok((nodes, status))
    }

    /// Rolls back a host that an interrupted run has left unhealthy.
    async fn recover(&mut self, is_plan: bool) -> anyhow::Result<()> {
        for index in Vec::from_iter((0..self.hosts.len()).filter(|it| self.hosts[*it].is_upgrading))
        {
            let name = self.hosts[index].name.clone();
            eprintln!("{name}: its upgrade was interrupted; checking its health");
            if !is_plan && let Err(error) = self.refresh(index).await {
                eprintln!("{name}: rolling back: {error}");
                self.remotes[index].run(&["restore_previous"]).await?;
                self.refresh(index).await?;
            }
        }
        Ok(())
    }

    async fn refresh(&mut self, index: usize) -> anyhow::Result<()> {
        until(self.timeout, async || {
            self.hosts[index] = Facts::of(&self.remotes[index]).await?;
            ensure!(self.hosts[index].package.is_some(), "its package is half installed");
            host_is_ready(&self.hosts[index], &self.observe(Some(index)).await?.0).map(drop)
        })
        .await
    }

    async fn roll_out(&self, order: &[(usize, &Package)]) -> anyhow::Result<()> {
        let board = Board::new(&self.hosts);
        for index in (0..self.hosts.len()).filter(|index| order.iter().all(|it| it.0 != *index)) {
            board.set(index, "up to date");
        }
        for (done, &(index, package)) in order.iter().enumerate() {
            self.upgrade_host(index, package, &board).await.map_err(|error| {
                let (name, all) = (&self.hosts[index].name, order.len());
                anyhow!("{name}: {error:#}\n{done} of {all} hosts were upgraded; run the command again to continue")
            })?;
        }
        Ok(())
    }

    async fn upgrade_host(
        &self,
        index: usize,
        package: &Package,
        board: &Board,
    ) -> anyhow::Result<()> {
        let remote = &self.remotes[index];
        board.set(index, "copying the package");
        package.send(remote).await?;
        let before = until(self.timeout, async || {
            let (nodes, status) = self.observe(Some(index)).await?;
            unready_managers(&nodes).next().map_or(Ok(status), Err)
        });
        let before = before.await?;
        remote.run(&["save_previous"]).await?;
        let attempt = async {
            board.set(index, &format!("installing {}", package.version));
            remote.run(&["install_package"]).await?;
            board.set(index, "checking its health");
            self.stays_healthy(index, &before).await
        };
        let error = match attempt.await {
            Ok(version) => {
                remote.run(&["commit", &package.checksum]).await?;
                board.set(index, &format!("upgraded to {version}"));
                return Ok(());
            }
            Err(error) => error,
        };
        board.set(index, "rolling back");
        let rollback = async {
            remote.run(&["restore_previous"]).await?;
            self.stays_healthy(index, &before).await
        };
        let outcome = match rollback.await {
            Ok(version) => format!("rolled back to {version}, and healthy"),
            Err(error) => format!("not healthy after the rollback either: {error:#}"),
        };
        board.set(index, &outcome);
        bail!("{error:#}\nit is {outcome}\n`journalctl -u swarmctl-agent` there has the details")
    }

    /// Returns the version that the host runs.
    async fn stays_healthy(&self, index: usize, before: &ClusterStatus) -> anyhow::Result<String> {
        let mut healthy: Option<(u32, Instant)> = None;
        until(self.timeout + STABLE_PERIOD, async || {
            let earlier = healthy.take();
            let host = Facts::of(&self.remotes[index]).await?;
            let (nodes, status) = self.observe(Some(index)).await?;
            host_is_ready(&host, &nodes)?;
            is_no_worse(before, &status)?;
            let since =
                earlier.filter(|it| it.0 == host.agent_pid).map_or_else(Instant::now, |it| it.1);
            healthy = Some((host.agent_pid, since));
            ensure!(
                since.elapsed() >= STABLE_PERIOD,
                "it has not stayed healthy for {STABLE_PERIOD:?}"
            );
            Ok(host.program)
        })
        .await
    }
}

async fn finalize(manager: &Remote, is_requested: bool) -> anyhow::Result<()> {
    let status = manager
        .json::<[UpgradeStatus; 1]>(&["report", "cluster", "status", "--format", "json"])
        .await;
    match status {
        Ok([status]) if status.level >= status.target_level() => return Ok(()),
        Ok([status]) if status.old_managers().is_empty() => {
            // Finalizing prints them too.
            if !is_requested {
                print!("{}", crate::commands::upgrade::behaviour_changes(&status));
            }
        }
        _ => {
            let text = "the upgrade can be finalized once all managers have it and answer (swarmctl cluster status)";
            ensure!(!is_requested, text);
            eprintln!("note: {text}");
            return Ok(());
        }
    }
    println!("Finalizing turns on the new features. After it, managers cannot be downgraded.");
    if is_requested
        || tokio::task::spawn_blocking(|| crate::prompt::confirm("Finalize now?")).await??
    {
        let finalized = until(Duration::from_secs(30), async || {
            manager.run(&["swarmctl", "cluster", "finalize"]).await
        });
        println!("{}", finalized.await?);
    } else {
        println!("When you are ready, run this command again with --finalize.");
    }
    Ok(())
}
