//! The metrics of a manager and of the cluster, and Prometheus service discovery.
//!
//! Every manager serves them on its own socket, and the host's agent combines them with its own
//! (`agent::metrics`). Cluster metrics come from the local replica, so every manager reports them:
//! aggregate with `max`, not `sum`.
//!
//! Event counters are in [`crate::counters`]. Read [`discovery`] for `/prometheus/…`.

pub mod discovery;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use model::api::{ClusterHealth, ClusterStatus};
use model::lifecycle::{Desired, TaskState};
use model::metrics::{Family, Page};
use model::object::{NodeState, RolloutState, Service, Task};
use model::spec::ModeKind;
use model::wire::volumes::CLUSTER_SUBJECT;
use orchestrator_core::State;
use orchestrator_core::automation::Controllers;
use orchestrator_core::diagnosis::tunnels;
use tokio::sync::watch::Sender;
use tokio::time::timeout;

use crate::backend::ClusterApi;
use crate::backend::health::assess;
use crate::counters;
use crate::log::{Log, MemberRole};
use crate::sessions::Sessions;

/// A leader that is losing its quorum must still serve its other metrics.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);

model::families! {
    /// Everything that a manager measures.
    BUILD = "swarmctl_build_info", Gauge, "always 1", ["program", "version"],
        "Which version runs.";
    TERM = "swarmctl_raft_term", Gauge, "term", [],
        "Raft's term; rises with every election.";
    IS_LEADER = "swarmctl_raft_is_leader", Gauge, "0 or 1", [],
        "Whether this manager leads: elected, up to date, and heard by a quorum.";
    HAS_LEADER = "swarmctl_raft_has_leader", Gauge, "0 or 1", [],
        "Whether this manager knows of a leader.";
    MEMBERS = "swarmctl_raft_members", Gauge, "managers", ["standing"],
        "Managers that take part in the log: voter or learner.";
    BEHIND = "swarmctl_raft_behind_entries", Gauge, "entries", ["node", "hostname"],
        "Entries of the log that another manager has lacked for more than a second (on the leader).";
    LAST = "swarmctl_raft_log_last_index", Gauge, "log position", [],
        "Last entry that is in this manager's log.";
    IN_STATE = "swarmctl_raft_log_applied_index", Gauge, "log position", [],
        "Last entry that is in this manager's state.";
    SNAPSHOT = "swarmctl_raft_snapshot_index", Gauge, "log position", [],
        "Last entry that is in this manager's newest snapshot.";
    COMMIT = "swarmctl_raft_commit_duration_seconds", Histogram, "seconds", [],
        "From proposing an entry to having it on the disks of a quorum and in the state (on the leader).";
    PROPOSALS = "swarmctl_raft_proposals_total", Counter, "entries", ["outcome"],
        "Entries that this manager proposed: written, refused, not_leader, unknown (no answer in time).";
    SESSIONS = "swarmctl_agent_sessions", Gauge, "sessions", [],
        "Agents that have their session with this manager; all of them have it with the leader.";
    PLANS = "swarmctl_planner_duration_seconds", Histogram, "seconds", [],
        "How long the planner took for a run (on the leader); the count is how often it ran.";
    PLANNED = "swarmctl_planner_commands_total", Counter, "commands", [],
        "Changes of the state that the planner proposed (on the leader).";
    HEALTH = "swarmctl_health", Gauge, "0 to 3", [],
        "The health that `status` shows: 0 healthy, 1 changing, 2 warning, 3 critical (on the leader).";
    PROBLEM = "swarmctl_problem_severity", Gauge, "2 or 3", ["kind", "name"],
        "The worst problem that `status` lists for a service, a node or the cluster: 2 warning, 3 critical (on the leader).";
    NODES = "swarmctl_nodes", Gauge, "nodes", ["role", "state"],
        "Nodes by role (manager, worker) and state (ready, down, disconnected, unknown).";
    NODE_READY = "swarmctl_node_ready", Gauge, "0 or 1", ["node", "hostname", "availability"],
        "Whether the node's agent reports.";
    TUNNEL_CLOSED = "swarmctl_tunnel_closed", Gauge, "1", ["hostname", "peer"],
        "Two ready nodes that do not reach each other through the overlay network; none when all is well.";
    TASKS = "swarmctl_tasks", Gauge, "tasks", ["state"],
        "Tasks by state, also ended ones that are kept as history.";
    WANTED = "swarmctl_service_tasks_desired", Gauge, "tasks", ["service"],
        "Tasks of the service that should run now.";
    RUNNING = "swarmctl_service_tasks_running", Gauge, "tasks", ["service"],
        "Tasks of the service that should run and do.";
    UNPLACED = "swarmctl_service_tasks_unplaced", Gauge, "tasks", ["service"],
        "Tasks of the service that should run and fit no node.";
    FAILING = "swarmctl_service_tasks_failing", Gauge, "tasks", ["service"],
        "Tasks of the service that follow one that failed and do not run yet: starting, or held back by the back-off.";
    OUTDATED = "swarmctl_service_tasks_outdated", Gauge, "tasks", ["service"],
        "Tasks of the service that still have to be replaced by the update under way.";
    UPDATING = "swarmctl_service_update_running", Gauge, "0 or 1", ["service"],
        "Whether an update or a rollback of the service is under way.";
    INCIDENT = "swarmctl_incident_start_timestamp_seconds", Gauge, "seconds", ["name", "check"],
        "When a lasting problem of a service (errors, crashes) or node (flapping, link) began, as Unix time; none when all is well.";
    RUN_PROBLEM = "swarmctl_schedule_failing", Gauge, "0 or 1", ["service"],
        "Whether a scheduled run has failed, timed out, hung or been skipped repeatedly since the last successful one.";
    RUN_SUCCESS = "swarmctl_schedule_last_success_timestamp_seconds", Gauge, "seconds", ["service"],
        "When a scheduled run last succeeded, as Unix time; 0 if none has.";
    BACKUP_VERIFIED = "swarmctl_backup_last_verified_timestamp_seconds", Gauge, "seconds", ["repository", "of"],
        "When the last backup of a replica ended that was also restored and checked, as Unix time; 0 if none was.";
    BACKUP_SUCCESS = "swarmctl_backup_last_success_timestamp_seconds", Gauge, "seconds", ["repository", "of"],
        "When the last good backup of a replica, or of `cluster`, ended, as Unix time; 0 if there is none.";
    TRACES = "swarmctl_trace_spans_total", Counter, "spans", ["program", "outcome"],
        "Spans of traces: sent, dropped (more at once than may wait), failed (the collector did not accept them).";
    PAUSED = "swarmctl_service_update_paused", Gauge, "0 or 1", ["service"],
        "Whether an update or a rollback of the service has stopped because of failures.";
}

/// `/metrics` and `/prometheus/…`.
pub fn routes(
    log: Log<State>,
    sessions: Arc<Sessions>,
    cluster: Arc<dyn ClusterApi>,
    controllers: Sender<Controllers>,
) -> Router {
    let discovered = discovery::routes(log.clone());
    let page = move || {
        let (mut page, cluster) = (page(&log, &sessions), cluster.clone());
        let renewals = log.leadership().is_leading.then(|| controllers.borrow().renewals.clone());
        async move {
            if let Some(renewals) = renewals
                && let Ok(Ok(status)) = timeout(HEALTH_TIMEOUT, assess(&*cluster, renewals)).await
            {
                page += &of_status(&status);
            }
            ([(CONTENT_TYPE, model::metrics::CONTENT_TYPE)], page)
        }
    };
    Router::new().route("/metrics", get(page)).merge(discovered)
}

fn page(log: &Log<State>, sessions: &Sessions) -> String {
    let mut page = Page::default();
    page.all(&BUILD, [(vec!["orchestrator", telemetry::version()], 1.0)]);
    let leadership = log.leadership();
    page.one(&TERM, leadership.term as f64);
    page.one(&IS_LEADER, flag(leadership.is_leading));
    page.one(&HAS_LEADER, flag(leadership.leader.is_some()));
    let members = log.members();
    let count =
        |member_role| members.iter().filter(|m| m.member_role == member_role).count() as f64;
    page.all(
        &MEMBERS,
        [(vec!["voter"], count(MemberRole::Voter)), (vec!["learner"], count(MemberRole::Learner))],
    );
    let published = log.state();
    page.begin(&BEHIND);
    for member in members.iter().filter(|member| member.node != log.node()) {
        if let (Some(entries), Some(node)) = (member.behind, published.state.node(member.node)) {
            let labels = [&*member.node.to_string(), &node.description.hostname];
            page.sample(&BEHIND, &labels, entries as f64);
        }
    }
    let extent = log.extent();
    page.one(&LAST, extent.last as f64);
    page.one(&IN_STATE, extent.applied as f64);
    page.one(&SNAPSHOT, extent.snapshot as f64);
    counters::COMMITTED.write(&mut page, &COMMIT);
    counters::PROPOSED.write(&mut page, &PROPOSALS);
    page.one(&self::SESSIONS, sessions.count() as f64);
    telemetry::SPANS.write(&mut page, &TRACES);
    counters::PLANS.write(&mut page, &PLANS);
    counters::PLANNED.write(&mut page, &PLANNED);
    page.into_text() + &of_state(&log.state().state)
}

fn flag(is: bool) -> f64 {
    f64::from(u8::from(is))
}

/// The verdicts of `status`.
#[must_use]
pub fn of_status(status: &ClusterStatus) -> String {
    let level = |health: ClusterHealth| f64::from(health as u8);
    let mut page = Page::default();
    page.one(&HEALTH, level(status.health));
    // The worst come first.
    let mut worst = BTreeMap::new();
    for it in status.problems.iter().filter(|it| it.severity >= ClusterHealth::Warning) {
        worst.entry(vec![&*it.kind, &*it.name]).or_insert(level(it.severity));
    }
    page.all(&PROBLEM, worst);
    page.into_text()
}

/// Cluster metrics from a replica.
#[must_use]
pub fn of_state(state: &State) -> String {
    let mut page = Page::default();
    let mut nodes: BTreeMap<(&str, &str), f64> = BTreeMap::new();
    for role in ["manager", "worker"] {
        nodes.insert((role, NodeState::Ready.name()), 0.0);
        nodes.insert((role, NodeState::Down.name()), 0.0);
    }
    for node in state.nodes() {
        *nodes.entry((node.spec.role.name(), node.status.state.name())).or_default() += 1.0;
    }
    page.all(&NODES, nodes.into_iter().map(|((role, state), n)| (vec![role, state], n)));
    page.begin(&NODE_READY);
    for node in state.nodes() {
        let labels =
            [&*node.id.to_string(), &node.description.hostname, node.spec.availability.name()];
        page.sample(&NODE_READY, &labels, flag(node.status.state == NodeState::Ready));
    }
    page.begin(&TUNNEL_CLOSED);
    for node in state.nodes() {
        for peer in tunnels::closed(state, node) {
            let labels = [&*node.description.hostname, &*peer.description.hostname];
            page.sample(&TUNNEL_CLOSED, &labels, 1.0);
        }
    }
    let mut tasks: BTreeMap<TaskState, f64> = TaskState::ALL.map(|state| (state, 0.0)).into();
    for task in state.tasks() {
        *tasks.entry(task.status.state).or_default() += 1.0;
    }
    page.all(&TASKS, tasks.into_iter().map(|(state, n)| (vec![state.name()], n)));
    let scheduled =
        || state.services().filter(|s| s.removed.is_none() && s.automation.runs.is_some());
    page.all(
        &RUN_PROBLEM,
        scheduled().map(|s| (vec![&*s.spec.name], flag(s.run_problem().is_some()))),
    );
    let succeeded = |s: &Service| s.last_success().map_or(0.0, |at| at.0 as f64 / 1_000.0);
    page.all(&RUN_SUCCESS, scheduled().map(|s| (vec![&*s.spec.name], succeeded(s))));
    backups(&mut page, state);
    incidents(&mut page, state);
    let services = state.services().filter(|s| s.removed.is_none() && s.one_off.is_none());
    let services = Vec::from_iter(services.map(|s| (&*s.spec.name, service_gauges(state, s))));
    for (index, family) in SERVICE_GAUGES.into_iter().enumerate() {
        page.all(family, services.iter().map(|(name, values)| (vec![*name], values[index])));
    }
    page.into_text()
}

fn incidents(page: &mut Page, state: &State) {
    let services = state.live_services().map(|it| (it.id.0, &*it.spec.name));
    let nodes = state.nodes().map(|it| (it.id.0, &*it.description.hostname));
    let series = services.chain(nodes).flat_map(|(id, name)| {
        let open = state.incidents_of(id);
        open.map(move |(kind, it)| (vec![name, kind.name()], it.since.0 as f64 / 1_000.0))
    });
    // The links of one node are one series.
    page.all(&INCIDENT, BTreeMap::from_iter(series));
}

fn backups(page: &mut Page, state: &State) {
    let seconds = |at: Option<model::Timestamp>| at.map_or(0.0, |at| at.0 as f64 / 1_000.0);
    let targets = Vec::from_iter(orchestrator_core::volumes::backups::all_targets(state));
    for (family, is_verified) in [(&BACKUP_VERIFIED, true), (&BACKUP_SUCCESS, false)] {
        page.begin(family);
        for it in &targets {
            let at = if is_verified { it.last_verified(state) } else { it.last_success(state) };
            page.sample(family, &[&it.policy.repository, &it.replica.to_string()], seconds(at));
        }
    }
    for it in state.repositories() {
        let last = it.record(&model::object::BackupSubject::Cluster).and_then(|it| it.last_success);
        page.sample(&BACKUP_SUCCESS, &[&it.spec.name, CLUSTER_SUBJECT], seconds(last));
    }
}

const SERVICE_GAUGES: [&Family; 7] =
    [&WANTED, &RUNNING, &UNPLACED, &FAILING, &OUTDATED, &UPDATING, &PAUSED];

/// In the order of [`SERVICE_GAUGES`].
fn service_gauges(state: &State, service: &Service) -> [f64; 7] {
    let live: Vec<&Task> = state
        .tasks_of(service.id)
        .map(AsRef::as_ref)
        .filter(|t| t.desired <= Desired::Running && !t.status.state.is_terminal())
        .filter(|t| !state.is_unreachable(t))
        .collect();
    let count = |is: &dyn Fn(&Task) -> bool| live.iter().filter(|t| is(t)).count() as f64;
    let updating = matches!(&service.rollout, Some(r) if r.state == RolloutState::Running);
    let wanted = match service.spec.mode.kind() {
        ModeKind::Replicated { replicas } => replicas as f64,
        ModeKind::Global | ModeKind::GlobalJob | ModeKind::ReplicatedJob { .. } => {
            live.len() as f64
        }
    };
    let running = count(&|t| t.status.state == TaskState::Running);
    let unplaced = count(&|t| t.node.is_none());
    let failing = count(&|t| t.restarts.in_a_row > 0 && t.status.state < TaskState::Running);
    let outdated = if updating { count(&|t| !service.is_current(t.template)) } else { 0.0 };
    let paused = matches!(&service.rollout, Some(r) if r.state == RolloutState::Paused);
    [wanted, running, unplaced, failing, outdated, flag(updating), flag(paused)]
}
