//! `top`: the cluster as it is now, and as it changes.
//!
//! Objects come from `/watch`, which resumes after a broken connection. Usage and health are fetched every few
//! seconds. Without a terminal, each change is printed as a line.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use http::StatusCode;
use model::api::{
    ClusterStatus, ClusterUsage, Node, Service, Task, UsageRow, WatchChange, WatchLine,
};
use serde::de::DeserializeOwned;

use super::service::{mode, replicas};
use super::{stats, status};
use crate::ago::ago;
use crate::backoff::BACKOFF;
use crate::client::{CallError, Client};
use crate::output::{Table, capital, counted, print};
use crate::screen::{self, AlternateScreen};
use crate::stream::JsonLines;
use crate::tasks::{image_tag, name_of, service_names};

/// `swarmctl top`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarmctl top                 until Ctrl-C\n  \
    swarmctl top --once          the present state, once\n  \
    swarmctl top | tee changes   a line for each change\n\n\
    CPU (cores) and MEMORY are used/reserved/available. `swarmctl stats` adds network, disk and history.")]
pub struct TopArgs {
    /// Print the present state once and exit
    #[arg(long)]
    once: bool,
}

/// How often the screen is drawn, and how often usage and health are fetched.
const REDRAW: Duration = Duration::from_millis(500);
const REFRESH: Duration = Duration::from_secs(5);

/// Services that one request names; for more, all are listed.
const MAX_IDS: usize = 100;

/// Problems above the tables; `swarmctl status` lists all.
const MAX_PROBLEMS: usize = 3;

/// Shows the cluster.
///
/// # Errors
/// Those of the first call; later ones are shown and retried.
pub async fn run(client: &Client, args: &TopArgs) -> anyhow::Result<()> {
    let mut view = ClusterView::default();
    let mut stream = watch(client, 0).await?;
    while view.revision == 0
        && let Some(line) = stream.next().await?
    {
        view.apply(line)?;
    }
    if args.once {
        return print(&view.render(&Readings::fetch(client).await));
    }
    let (view, readings) = (RefCell::new(view), RefCell::new(Readings::default()));
    let refresh = async {
        loop {
            readings.replace(Readings::fetch(client).await);
            tokio::time::sleep(REFRESH).await;
        }
    };
    let redraw = async {
        loop {
            screen::draw(&view.borrow().render(&readings.borrow()));
            tokio::time::sleep(REDRAW).await;
        }
    };
    let _screen = AlternateScreen::enter();
    tokio::select! {
        outcome = follow(client, &view, stream) => outcome,
        outcome = recount(client, &view) => outcome,
        never = refresh, if screen::is_terminal() => never,
        never = redraw, if screen::is_terminal() => never,
        _ = tokio::signal::ctrl_c() => Ok(()),
    }
}

async fn watch(client: &Client, since: u64) -> Result<JsonLines, CallError> {
    JsonLines::open(client, &format!("/watch?since={since}&kinds=node,service,task")).await
}

async fn follow(
    client: &Client,
    view: &RefCell<ClusterView>,
    mut stream: JsonLines,
) -> anyhow::Result<()> {
    let mut backoff = BACKOFF;
    loop {
        while let Ok(Some(line)) = stream.next().await {
            backoff = BACKOFF;
            let is_snapshot = view.borrow().revision == 0;
            let changes = view.borrow_mut().apply(line)?;
            if !is_snapshot {
                print_changes(&changes)?;
            }
        }
        view.borrow_mut()
            .trouble
            .get_or_insert_with(|| "the connection broke; retrying".to_owned());
        backoff.pause().await;
        let since = view.borrow().revision;
        let opened = watch(client, since).await;
        let mut view = view.borrow_mut();
        match opened {
            Ok(resumed) => (stream, view.trouble) = (resumed, None),
            // The manager no longer has those changes.
            Err(CallError::Refused { status: StatusCode::GONE, .. }) => view.revision = 0,
            Err(error) => view.trouble = Some(error.to_string()),
        }
    }
}

/// Has the managers count the tasks of stale services again.
async fn recount(client: &Client, view: &RefCell<ClusterView>) -> anyhow::Result<()> {
    let mut backoff = BACKOFF;
    loop {
        tokio::time::sleep(REDRAW).await;
        let stale = std::mem::take(&mut view.borrow_mut().stale);
        if stale.is_empty() {
            continue;
        }
        let ids: Vec<_> =
            stale.iter().filter(|_| stale.len() <= MAX_IDS).map(|id| ("id", id.as_str())).collect();
        let Ok(counted) = client.list("/services?status=true", &ids).await else {
            view.borrow_mut().stale.extend(stale);
            backoff.pause().await;
            continue;
        };
        backoff = BACKOFF;
        print_changes(&view.borrow_mut().set_counts(counted))?;
    }
}

fn print_changes(changes: &[String]) -> anyhow::Result<()> {
    changes
        .iter()
        .filter(|_| !screen::is_terminal())
        .try_for_each(|change| print(&format!("{change}\n")))
}

/// Usage and health. Older managers have neither.
#[derive(Default)]
struct Readings {
    /// By the id of a node or service.
    usage: BTreeMap<String, UsageRow>,
    status: Option<ClusterStatus>,
}

impl Readings {
    async fn fetch(client: &Client) -> Readings {
        let (usage, status) =
            tokio::join!(client.get::<ClusterUsage>("/usage"), client.get("/status"));
        let rows =
            usage.into_iter().flat_map(|usage| usage.nodes.into_iter().chain(usage.services));
        Readings { usage: rows.map(|row| (row.id.clone(), row)).collect(), status: status.ok() }
    }

    fn cell(&self, id: &str, show: fn(&UsageRow) -> String) -> String {
        self.usage.get(id).map_or_else(|| "-".to_owned(), show)
    }

    fn health(&self) -> String {
        let Some(status) = &self.status else { return String::new() };
        let mut text = format!("Cluster {}: {}\n", status.name, status::word(status.health));
        for problem in status.problems.iter().take(MAX_PROBLEMS) {
            text += &format!("! {}\n", screen::paragraph(&problem.summary, 2));
        }
        if status.problems.len() > MAX_PROBLEMS {
            text += "! More problems: swarmctl status\n";
        }
        text
    }
}

/// The cluster's objects, by id.
#[derive(Default)]
struct ClusterView {
    revision: u64,
    /// Why the view is out of date.
    trouble: Option<String>,
    nodes: BTreeMap<String, Node>,
    services: BTreeMap<String, Service>,
    tasks: BTreeMap<String, Task>,
    /// Services whose tasks have changed since they were counted; `/watch` does not send those again.
    stale: BTreeSet<String>,
}

impl ClusterView {
    /// Applies changes, and returns a line for each notable one.
    fn apply(&mut self, line: WatchLine) -> anyhow::Result<Vec<String>> {
        if line.reset {
            *self = ClusterView { revision: self.revision, ..ClusterView::default() };
        }
        let mut news = Vec::new();
        for change in line.changes {
            match change.kind.as_str() {
                "node" => {
                    let before = self.nodes.get(&change.id).map(|n| n.status.state.clone());
                    if let Some(node) = put(&mut self.nodes, change)?
                        && before.as_ref() != Some(&node.status.state)
                    {
                        let (name, state) = (&node.description.hostname, &node.status.state);
                        news.push(format!("node {name} {state}"));
                    }
                }
                "service" => {
                    let gone = self.services.get(&change.id).map(|s| s.spec.name.clone());
                    let before = self.services.get(&change.id).map(replicas);
                    match put(&mut self.services, change)? {
                        Some(service) if before.as_ref() != Some(&replicas(service)) => {
                            news.push(service_line(service));
                        }
                        Some(_) => {}
                        None => news.extend(gone.map(|name| format!("service {name} removed"))),
                    }
                }
                "task" => {
                    let before = self.tasks.get(&change.id).map(state_of);
                    let new = change.object.as_ref().and_then(|task| task["ServiceID"].as_str());
                    let service = new.or(self.tasks.get(&change.id).map(|task| &*task.service_id));
                    self.stale.extend(service.filter(|_| self.revision > 0).map(str::to_owned));
                    if let Some(task) = put(&mut self.tasks, change)?
                        && before != Some(state_of(task))
                    {
                        let task = task.clone();
                        news.push(format!("task {}", self.task_line(&task)));
                    }
                }
                _ => {}
            }
        }
        self.revision = line.revision.max(self.revision);
        Ok(news)
    }

    /// Takes the managers' counts of tasks, and returns a line for each that has changed.
    fn set_counts(&mut self, counted: Vec<Service>) -> Vec<String> {
        let changed = counted.into_iter().filter_map(|new| {
            let known = self.services.get_mut(&new.id)?;
            let old = std::mem::replace(&mut known.service_status, new.service_status);
            (old != new.service_status).then(|| service_line(known))
        });
        changed.collect()
    }

    fn task_line(&self, task: &Task) -> String {
        let node = self.host(task);
        let (state, why) = state_of(task);
        let place = if node.is_empty() { String::new() } else { format!(" on {node}") };
        let why = if why.is_empty() { String::new() } else { format!(": {why}") };
        format!("{}{place} {state}{why}", self.name(task))
    }

    fn name(&self, task: &Task) -> String {
        name_of(task, &service_names(self.services.get(&task.service_id)))
    }

    fn host(&self, task: &Task) -> &str {
        self.nodes.get(&task.node_id).map_or("", |node| &node.description.hostname)
    }

    fn render(&self, readings: &Readings) -> String {
        let live = |task: &&Task| matches!(task.desired_state.as_str(), "running" | "ready");
        let serves = |task: &&Task| {
            task.status.state == "running" && !model::legacy_status::is_not_ready(&task.status)
        };
        let running = self.tasks.values().filter(serves).count();
        let ready = self.nodes.values().filter(|n| n.status.state == "ready").count();
        let mut text = format!(
            "{ready} of {} nodes ready, {}, {} running\n",
            self.nodes.len(),
            counted(self.services.len(), "service"),
            counted(running, "task")
        );
        if let Some(trouble) = &self.trouble {
            text += &format!("! {trouble}\n");
        }
        text += &readings.health();
        let mut running_on: BTreeMap<&str, usize> = BTreeMap::new();
        for task in self.tasks.values().filter(serves) {
            *running_on.entry(&task.node_id).or_default() += 1;
        }
        let mut nodes =
            Table::new(&["NODE", "STATUS", "AVAILABILITY", "ROLE", "TASKS", "CPU", "MEMORY"]);
        let mut all: Vec<&Node> = self.nodes.values().collect();
        all.sort_by(|a, b| a.description.hostname.cmp(&b.description.hostname));
        for node in all {
            let role = match &node.manager_status {
                Some(manager) if manager.leader => "leader",
                Some(_) => "manager",
                None => "worker",
            };
            nodes.row([
                &node.description.hostname,
                &capital(&node.status.state),
                &capital(node.spec.availability.name()),
                role,
                &running_on.get(&*node.id).unwrap_or(&0).to_string(),
                &readings.cell(&node.id, stats::cpu),
                &readings.cell(&node.id, stats::memory),
            ]);
        }
        text += &format!("\n{}", nodes.render());
        let mut table =
            Table::new(&["SERVICE", "MODE", "REPLICAS", "CPU", "MEMORY", "UPDATE", "IMAGE"]);
        let mut all: Vec<&Service> = self.services.values().collect();
        all.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
        for service in all {
            table.row([
                &service.spec.name,
                mode(&service.spec),
                &replicas(service),
                &readings.cell(&service.id, stats::cpu),
                &readings.cell(&service.id, stats::memory),
                &service.update_status.as_ref().map_or(String::new(), |u| u.state.clone()),
                image_tag(&service.spec.task_template),
            ]);
        }
        if !self.services.is_empty() {
            text += &format!("\n{}", table.render());
        }
        let mut waiting: Vec<&Task> =
            self.tasks.values().filter(live).filter(|t| !serves(t)).collect();
        waiting.sort_by_key(|t| (self.name(t), t.id.clone()));
        if !waiting.is_empty() {
            let mut table = Table::new(&["NOT RUNNING", "NODE", "STATE", "SINCE", "WHY"]);
            for task in waiting {
                let (state, since) = (capital(&task.status.state), ago(task.status.timestamp));
                table.row([&self.name(task), self.host(task), &state, &since, &task.status.err]);
            }
            text += &format!("\n{}", table.render());
        }
        text
    }
}

/// Keeps the object of a change, or forgets it.
fn put<T: DeserializeOwned>(
    objects: &mut BTreeMap<String, T>,
    change: WatchChange,
) -> anyhow::Result<Option<&T>> {
    match change.object {
        Some(object) if change.action != "remove" => {
            objects.insert(change.id.clone(), serde_json::from_value(object)?);
            Ok(objects.get(&change.id))
        }
        _ => {
            objects.remove(&change.id);
            Ok(None)
        }
    }
}

/// A task's state and its error.
fn state_of(task: &Task) -> (String, String) {
    (task.status.state.clone(), task.status.err.clone())
}

fn service_line(service: &Service) -> String {
    format!("service {} {}", service.spec.name, replicas(service))
}
