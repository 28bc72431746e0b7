//! `cluster up`: makes a cluster of hosts, or adds hosts to one.

use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use futures_util::{StreamExt as _, stream};
use model::api::{ClusterInfo, Node};
use model::routing::{INGRESS_PREFIX, IngressSettings};
use model::spec::Labels;
use serde_json::Value;

use super::api::{ApiArgs, ApiPlan, host_of};
use super::board::Board;
use super::facts::{Docker, Facts, Problems, REFUSED, TcpApi, survey};
use super::health::{host_is_ready, until};
use super::plan::{self, HostPlan, Wishes};
use super::ports;
use super::release::{Package, Packages, ReleaseArgs};
use super::remote::{CONCURRENCY, Destination, Remote, interruptible};
use crate::UsageError;
use crate::client::Client;
use crate::endpoint::contexts::{self, Contexts};
use crate::endpoint::environment;

const READY_TIMEOUT: Duration = Duration::from_secs(180);
const STOPPED: &str =
    "the cluster is not complete; fix this, and run the command again to continue:";

/// `swarmctl cluster up`
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Hosts need Debian or Ubuntu, sshd, and root or sudo. Run the command again to \
    continue after an interruption, or with more hosts to add them.\n\nExamples:\n  \
    swarmctl cluster up root@a root@b root@c --acme-email ops@example.com\n  \
    swarmctl cluster up root@a root@b root@c --api      for pipelines and colleagues\n  \
    swarmctl cluster up root@a root@d --plan      what adding d would do"
)]
pub struct UpArgs {
    /// Hosts, as you name them to ssh. The first ones become managers
    #[arg(required = true, value_name = "[USER@]HOST[:PORT]")]
    hosts: Vec<Destination>,
    /// Check the hosts and show the steps, without changing anything
    #[arg(long, visible_alias = "dry-run")]
    plan: bool,
    /// Name of the context to save
    #[arg(long, default_value = "cluster")]
    name: String,
    /// Number of managers: 1, 3, 5 or 7 [default: 3 from three nodes on, 5 from ten]
    #[arg(long, value_name = "COUNT", value_parser = manager_count)]
    managers: Option<usize>,
    /// Network interface for traffic between nodes [default: the one that ssh arrives on]
    #[arg(long, value_name = "NAME")]
    interface: Option<String>,
    /// Contact address for HTTPS certificates; accepts the authority's terms of service
    #[arg(long, value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// ACME directory [default: Let's Encrypt]
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// Root certificate of a private ACME server, in PEM
    #[arg(long, value_name = "FILE")]
    acme_ca: Option<String>,
    /// Do not test the ports between hosts; needed for workers behind NAT
    #[arg(long)]
    skip_port_check: bool,
    #[command(flatten)]
    tcp: ApiArgs,
    #[command(flatten)]
    release: ReleaseArgs,
}

fn manager_count(text: &str) -> Result<usize, &'static str> {
    text.parse().ok().filter(|it| [1, 3, 5, 7].contains(it)).ok_or("expected 1, 3, 5 or 7")
}

impl UpArgs {
    /// The ACME flags, as validated labels of the cluster.
    fn acme_labels(&self) -> Result<Labels, UsageError> {
        let read = |file| {
            std::fs::read_to_string(file)
                .map_err(|it| UsageError(format!("cannot read {file}: {it}")))
        };
        let ca = self.acme_ca.as_ref().map(read).transpose()?;
        let all = [("email", &self.acme_email), ("directory", &self.acme_directory), ("ca", &ca)];
        let prefix = format!("{INGRESS_PREFIX}acme_");
        let given = all.into_iter().filter_map(|(key, value)| Some((key, value.clone()?)));
        let labels = given.map(|(key, value)| (format!("{prefix}{key}"), value)).collect();
        let (_, errors) = IngressSettings::read(&labels);
        let errors =
            Vec::from_iter(errors.iter().map(|it| it.to_string().replace(&prefix, "--acme-")));
        if errors.is_empty() { Ok(labels) } else { Err(UsageError(errors.join("\n"))) }
    }
}

/// The hosts in the user's order, and what is to be done with them.
struct Setup {
    remotes: Vec<Remote>,
    hosts: Vec<Facts>,
    plans: Vec<HostPlan>,
    api: ApiPlan,
    packages: Packages,
    /// The manager that commands go to.
    manager: usize,
    /// `None` if it is yet to be created.
    cluster: Option<ClusterInfo>,
}

/// Runs the command.
///
/// # Errors
/// When a host is unfit, or a step fails.
pub async fn run(args: &UpArgs) -> anyhow::Result<()> {
    contexts::check_name(&args.name)?;
    let (acme, contexts) = (args.acme_labels()?, Contexts::at_home(&environment));
    let setup = Setup::prepare(args, &contexts).await?;
    let labels = setup.cluster.as_ref().map(|it| it.spec.labels.clone()).unwrap_or_default();
    let sets_acme = acme.iter().any(|(key, value)| labels.get(key) != Some(value));
    if args.plan {
        setup.show_plan(sets_acme, &args.name);
        return Ok(());
    }
    interruptible(async {
        let board = &Board::new(&setup.hosts);
        let warnings =
            setup.on_each(board, CONCURRENCY, async |it| setup.install(it, board).await).await?;
        // In order: the first creates the cluster, and Raft adds one voter at a time.
        setup.on_each(board, 1, async |it| setup.enrol(it, board).await).await?;
        setup.save_context(&contexts, &args.name).await?;
        // Before the promotions, because a worker restarts without an election or an unlock key.
        let api_ca = setup.serve_api(board).await?;
        setup.on_each(board, 1, async |it| setup.promote(it, board).await).await?;
        setup.on_each(board, CONCURRENCY, async |it| setup.verify(it, board).await).await?;
        crate::warnings::print(warnings.concat());

        let nodes: Vec<Node> = setup.remotes[setup.manager].json(&["get", "/nodes"]).await?;
        let client = Client::at(&contexts.endpoint(&args.name)?)?;
        let unreachable =
            "the cluster runs, but its API cannot be reached over ssh; sshd must allow forwarding";
        let mut cluster =
            crate::commands::ingress::ClusterLabels::read(&client).await.context(unreachable)?;
        cluster.labels.extend(acme);
        let has_email = IngressSettings::of(&cluster.labels).acme_email.is_some();
        if sets_acme {
            cluster.write(&client).await?;
        }
        setup.summarize(&nodes, args, has_email);
        if let Some(certificate) = api_ca.filter(|_| args.tcp.api) {
            setup.show_api(&certificate, &args.name)?;
        }
        Ok(())
    })
    .await
}

impl Setup {
    /// Checks everything that can be checked without a change.
    async fn prepare(args: &UpArgs, contexts: &Contexts) -> anyhow::Result<Setup> {
        let mut problems = Problems::default();
        let (remotes, hosts) = survey(&args.hosts, &mut problems).await;
        let saved = contexts.hosts(&args.name)?;
        let is_saved = |it: &Remote| saved.contains(&it.destination.url());
        // A manager that is merely among the hosts may be a typing error.
        let managers = || (0..hosts.len()).filter(|it| hosts[*it].is_manager());
        let id = contexts.cluster(&args.name)?.id;
        let known = managers().find(|it| hosts[*it].cluster_id() == Some(id.as_str()));
        let manager = known.or_else(|| managers().find(|it| *it == 0 || is_saved(&remotes[*it])));
        let (mut nodes, mut cluster) = (Vec::new(), None::<ClusterInfo>);
        if let Some(manager) = manager {
            let remote = &remotes[manager];
            let read =
                until(Duration::from_secs(20), async || remote.json(&["get", "/nodes"]).await);
            nodes = read
                .await
                .with_context(|| format!("nothing was changed: {}", remote.destination))?;
            cluster = Some(remote.json(&["get", "/swarm"]).await?);
        }
        // A saved host that is not named may still be a node, as when only this one was reinstalled.
        let named =
            saved.iter().filter(|url| args.hosts.iter().any(|it| it.url() == **url)).count();
        let is_other_cluster = match &cluster {
            Some(cluster) if !id.is_empty() => cluster.id != id,
            Some(_) => named == 0,
            None => named == 0 || hosts.len() == args.hosts.len(),
        };
        if named < saved.len() && is_other_cluster {
            let text = format!(
                "has the hosts {}\nto add hosts to that cluster, name one of its managers too; for another cluster, choose a --name",
                saved.join(", ")
            );
            problems.add(format!("the context \"{}\"", args.name), text);
        }
        let wishes = Wishes { managers: args.managers, interface: args.interface.as_deref() };
        let plans = plan::decide(&hosts, &nodes, &wishes, &mut problems);
        let has_autolock =
            cluster.as_ref().is_some_and(|it| it.spec.encryption_config.auto_lock_managers);
        let api = args.tcp.decide(&hosts, &plans, &nodes, has_autolock, &mut problems);
        let new = || hosts.iter().filter(|it| !it.is_node());
        let packages = args.release.load(new(), &mut problems).await;
        let running = manager.and_then(|it| hosts[it].package.as_ref());
        if let Some((package, running)) = new().find_map(|it| packages.for_host(it)).zip(running)
            && package.version != *running
        {
            let text = format!(
                "has version {}, and the cluster runs {running}\nrun `swarmctl cluster upgrade` first, or choose that release with --from",
                package.version
            );
            problems.add("the package", text);
        }
        if !args.skip_port_check {
            ports::check(&remotes, &hosts, &plans, (cluster.as_ref(), &nodes), &mut problems).await;
        }
        problems.check(REFUSED)?;
        Ok(Setup { remotes, hosts, plans, api, packages, manager: manager.unwrap_or(0), cluster })
    }

    fn package_to_install(&self, index: usize) -> Option<&Package> {
        let host = &self.hosts[index];
        self.packages.for_host(host).filter(|it| !host.is_node() && !it.is_on(host))
    }

    fn software(&self, index: usize, package: &Package) -> String {
        let docker = if self.hosts[index].docker == Docker::Missing { "Docker and " } else { "" };
        format!("{docker}swarmctl {}", package.version)
    }

    /// The context logs in as this user.
    fn needs_group(&self, index: usize) -> bool {
        self.plans[index].is_manager && !self.hosts[index].has_socket_access
    }

    fn show_plan(&self, sets_acme: bool, context: &str) {
        let width = self.hosts.iter().map(|it| it.name.len()).max().unwrap_or(0);
        for (index, (host, plan)) in self.hosts.iter().zip(&self.plans).enumerate() {
            let verb = if plan.creates_cluster { "create an encrypted cluster" } else { "join" };
            let steps = [
                self.package_to_install(index)
                    .map(|it| format!("install {}", self.software(index, it))),
                plan.new_address.map(|it| format!("{verb} as {it}")),
                self.api.hosts.contains(&index).then(|| match host.api {
                    TcpApi::Managed => "keep the API's certificate current".to_owned(),
                    _ => "restart the agent to serve the API on 2376/tcp".to_owned(),
                }),
                plan.is_promoted.then(|| "become a manager".to_owned()),
                self.needs_group(index)
                    .then(|| format!("add {} to the group swarmctl", self.remotes[index].user)),
                (sets_acme && index == self.manager).then(|| "set up ACME".to_owned()),
            ];
            let steps = Vec::from_iter(steps.into_iter().flatten()).join(", ");
            let steps = if steps.is_empty() { "nothing to do" } else { &steps };
            println!("{:width$}  {steps}", host.name);
        }
        let manager = &self.hosts[self.manager].name;
        println!("The context \"{context}\" would lead to {manager}. Nothing was changed.");
    }

    /// Steps that run one at a time stop at the first failure.
    async fn on_each<T>(
        &self,
        board: &Board,
        at_once: usize,
        step: impl AsyncFn(usize) -> anyhow::Result<T>,
    ) -> anyhow::Result<Vec<T>> {
        let (mut problems, mut results) = (Problems::default(), Vec::new());
        let mut outcomes =
            stream::iter(0..self.hosts.len()).map(|it| step(it)).buffered(at_once).enumerate();
        while let Some((index, outcome)) = outcomes.next().await {
            match outcome {
                Ok(result) => results.push(result),
                Err(error) => {
                    board.set(index, "failed");
                    problems.add(&self.hosts[index].name, error);
                    if at_once == 1 {
                        break;
                    }
                }
            }
        }
        problems.check(STOPPED).map(|()| results)
    }

    /// Returns what `doctor` finds on a new host.
    async fn install(&self, index: usize, board: &Board) -> anyhow::Result<Vec<String>> {
        let remote = &self.remotes[index];
        if let Some(package) = self.package_to_install(index) {
            board.set(index, "copying the package");
            package.send(remote).await?;
            board.set(index, &format!("installing {}", self.software(index, package)));
            remote.run(&["install_package"]).await?;
            remote.run(&["commit", &package.checksum]).await?;
        }
        if self.needs_group(index) {
            remote.run(&["usermod", "--append", "--groups", "swarmctl", &remote.user]).await?;
        }
        if self.hosts[index].is_node() {
            return Ok(Vec::new());
        }
        board.set(index, "starting the agent");
        remote.run(&["start_agent"]).await?;
        let checks: Vec<Value> = remote.json(&["report", "doctor", "--format", "json"]).await?;
        board.set(index, "installed");
        let found = checks.iter().filter(|it| it["Check"] != "firewall").filter_map(|it| {
            let (text, cure) = (it["Text"].as_str()?, it["Cure"].as_str()?);
            Some(format!("{}: {text}; {cure}", remote.destination))
        });
        Ok(found.collect())
    }

    async fn enrol(&self, index: usize, board: &Board) -> anyhow::Result<()> {
        let Some(address) = self.plans[index].new_address else { return Ok(()) };
        let (remote, manager) = (&self.remotes[index], &self.remotes[self.manager]);
        if self.plans[index].creates_cluster {
            board.set(index, "creating the cluster");
            remote.run(&["init", &address.to_string()]).await?;
        } else {
            board.set(index, "joining");
            let status = self.ready_node(self.manager).await?.manager_status.unwrap_or_default();
            let token = manager.run(&["swarmctl", "token", "worker", "--quiet"]).await?;
            remote.run(&["join", &token, &address.to_string(), &status.addr]).await?;
        }
        board.set(index, "joined");
        Ok(())
    }

    /// Saved hosts that are not named are kept while the cluster has nodes that they may be.
    async fn save_context(&self, contexts: &Contexts, name: &str) -> anyhow::Result<()> {
        let manager = &self.remotes[self.manager];
        let (cluster, nodes): (ClusterInfo, Vec<Node>) = until(READY_TIMEOUT, async || {
            Ok((manager.json(&["get", "/swarm"]).await?, manager.json(&["get", "/nodes"]).await?))
        })
        .await?;
        let mut hosts = Vec::from_iter(self.remotes.iter().map(|it| it.destination.url()));
        let named = hosts.iter().zip(&self.plans).filter(|it| it.1.is_manager);
        let mut managers = Vec::from_iter(named.map(|it| it.0.clone()));
        if nodes.len() > hosts.len() {
            let saved = contexts.hosts(name)?;
            let earlier =
                saved.first().cloned().into_iter().chain(contexts.cluster(name)?.managers);
            managers.extend(earlier.filter(|it| it.starts_with("ssh://") && !hosts.contains(it)));
            hosts.extend(saved);
        }
        contexts.save_cluster(
            name,
            &cluster.id,
            &manager.destination.url(),
            managers,
            hosts.into_iter(),
        )
    }

    /// Returns the certificate of the API's authority, if the API is served.
    async fn serve_api(&self, board: &Board) -> anyhow::Result<Option<String>> {
        let Some(source) = self.api.source else { return Ok(None) };
        let authority = self.remotes[source].run(&["api_authority"]).await?;
        // One at a time, because an agent's restart is its manager's too.
        self.on_each(board, 1, async |index| {
            if self.api.hosts.contains(&index) {
                board.set(index, "setting up the API");
                self.remotes[index].run(&["serve_api", &authority, &self.api.names]).await?;
                self.ready_node(index).await?;
            }
            Ok(())
        })
        .await?;
        self.remotes[source].run(&["api_certificate"]).await.map(Some)
    }

    fn show_api(&self, certificate: &str, context: &str) -> anyhow::Result<()> {
        let file = format!("{context}-api.pem");
        std::fs::write(&file, format!("{certificate}\n"))
            .with_context(|| format!("the API is served, but {file} cannot be written here"))?;
        let hosts = self.api.hosts.iter().map(|it| host_of(&self.hosts[*it].name));
        let urls = Vec::from_iter(hosts.map(|it| format!("tcp://{it}:2376"))).join(",");
        println!(
            "\nThe managers serve the API. Open 2376/tcp to its clients. They need a token (swarmctl token create), and:\n  \
             -H {urls} --tlscacert {file}"
        );
        Ok(())
    }

    async fn promote(&self, index: usize, board: &Board) -> anyhow::Result<()> {
        if self.plans[index].is_promoted {
            board.set(index, "becoming a manager");
            let node = self.ready_node(index).await?;
            self.remotes[self.manager].run(&["swarmctl", "node", "promote", &node.id]).await?;
            self.ready_node(index).await?;
        }
        Ok(())
    }

    async fn ready_node(&self, index: usize) -> anyhow::Result<Node> {
        let ready = until(READY_TIMEOUT, async || {
            let host = Facts::of(&self.remotes[index]).await?;
            let id = &host.agent.as_ref().context("its agent does not answer")?.node_id;
            let nodes: Vec<Node> =
                self.remotes[self.manager].json(&["swarmctl", "node", "inspect", id]).await?;
            host_is_ready(&host, &nodes).cloned()
        });
        ready.await.map_err(|error| {
            anyhow!("{error}\nrun `swarmctl doctor` on {}", self.hosts[index].name)
        })
    }

    /// Waits until the node reaches the other named hosts through WireGuard.
    async fn verify(&self, index: usize, board: &Board) -> anyhow::Result<()> {
        let node = until(READY_TIMEOUT, async || {
            let node = self.ready_node(index).await?;
            if let Some(encryption) = &node.encryption {
                let paths = encryption.paths.as_deref().unwrap_or_default();
                let reached =
                    paths.iter().filter(|it| it.state != model::api::PathState::Unreachable);
                let named =
                    reached.filter(|path| self.hosts.iter().any(|it| it.hostname == path.hostname));
                if named.count() + 1 < self.hosts.len() {
                    board.set(index, "waiting for WireGuard");
                    let problem = encryption.problems.first();
                    let remedy = problem.map(|it| format!("{}. {}", it.summary, it.remedy));
                    let remedy = remedy.as_deref().unwrap_or("see `swarmctl doctor` there");
                    anyhow::bail!("it does not reach all hosts through WireGuard\n{remedy}");
                }
                ensure!(!encryption.pending, "its encryption is still being set up");
            }
            Ok(node)
        });
        let node = node.await?;
        let role = if node.manager_status.is_some() { "manager" } else { "worker" };
        let (name, address) = (node.description.hostname, node.status.addr);
        board.set(index, &format!("ready: {role} {name} at {address}"));
        Ok(())
    }

    fn summarize(&self, nodes: &[Node], args: &UpArgs, has_email: bool) {
        let context = &args.name;
        let ready = nodes.iter().filter(|it| it.status.state == "ready").count();
        let managers = nodes.iter().filter(|it| it.manager_status.is_some()).count();
        println!(
            "\nNodes ready: {ready} of {}. Managers: {managers}. Context in use: {context}.",
            nodes.len()
        );
        if self.cluster.as_ref().is_none_or(|it| it.encryption.as_ref().is_some_and(|it| it.all)) {
            println!("Traffic between nodes is encrypted.");
        } else {
            println!("To encrypt the traffic between nodes: swarmctl network encryption enable");
        }
        if !has_email {
            println!("For HTTPS certificates: swarmctl ingress update --acme-email ADDRESS");
        }
        println!("To see what the loss of each host would stop: swarmctl node loss");
        println!("Next, in the directory of your Compose file: swarmctl deploy NAME --build");
        let advised = plan::default_managers(nodes.len());
        if args.managers.is_none() && managers < advised {
            let workers =
                nodes.iter().filter(|it| it.manager_status.is_none() && it.status.state == "ready");
            let names = Vec::from_iter(
                workers.take(advised - managers).map(|it| it.description.hostname.as_str()),
            );
            eprintln!(
                "warning: this cluster should have {advised} managers, but only named hosts are promoted\n  \
         name all hosts, or run: swarmctl node promote {}",
                names.join(" ")
            );
        }
        for variable in ["SWARMCTL_HOST", "SWARMCTL_CONTEXT", "DOCKER_HOST"] {
            if environment(variable).is_some() {
                eprintln!(
                    "warning: {variable} overrides the context; unset it, or add --context {context}"
                );
            }
        }
    }
}
