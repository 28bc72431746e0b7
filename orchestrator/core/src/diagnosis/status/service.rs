//! The problems of one service. Whether it has converged is decided by `crate::progress`.

use model::api::ClusterHealth::{Changing, Critical, Warning};
use model::api::{ClusterProblem, ProblemTopic, Verdict};
use model::legacy_status::PROCESS_ENDED;
use model::lifecycle::Desired;
use model::object::{RolloutKind, RolloutState, Service, TakeoverHold, Task, Trial};
use model::reason::{Objection, Reason};
use model::storage::VolumeName;
use model::{Millis, NodeId, TaskState, Timestamp};

use super::{causes, problem, remedy, with_log};
use crate::diagnosis::{describe, disruption, exclusive, explain, ports};
use crate::english::{capital, counted, duration, few};
use crate::one_shot::is_one_shot;
use crate::progress::{Convergence, judge, unopened_port, warnings};
use crate::released::level3;
use crate::state::State;
use crate::stateful::holds_data_or_identity;
use crate::{port_addresses, volumes};

/// How long a task must run after repeated failures until its slot no longer counts as crashing.
const STABLE_AFTER: Millis = Millis::from_secs(30);
/// How long a task may take to start before that is a warning.
const SLOW_START: Millis = Millis::from_secs(300);
/// How long a change may leave published ports without a task before that is a warning.
const LONG_PAUSE: Millis = Millis::from_secs(60);
/// How long nodes may take to list their volumes before that is a problem.
const SLOW_INVENTORY: Millis = Millis::from_secs(10);
/// How long an automatic rollback stays a warning.
const ROLLBACK_NOTICE: Millis = Millis::from_secs(3_600);

/// How long a failover that has left anonymous volumes behind stays a warning.
const FAILOVER_NOTICE: Millis = Millis::from_secs(86_400);

/// Why tasks are not running.
struct Cause<'a> {
    text: String,
    remedy: String,
    failed: Option<&'a Task>,
}

pub(super) fn problems(state: &State, service: &Service, now: Timestamp) -> Vec<ClusterProblem> {
    let name = &service.spec.name;
    let mut found = Vec::from_iter(takeover(service));
    if service.takeover == Some(TakeoverHold::Stopped) {
        return found;
    }
    let progress = judge(state, service, now);
    let tasks = || state.wanted_tasks(service.id);
    let mut update = failed_update(state, service, &progress, now);
    if let Some(of_runs) = crate::diagnosis::runs::problem(state, service) {
        let of_runs = ClusterProblem { topic: ProblemTopic::Tasks, ..of_runs };
        if service.current_run().is_none() {
            // Its tasks would tell the same again.
            return vec![of_runs];
        }
        found.push(of_runs);
    }
    let cause = failing(state, service, now)
        .or_else(|| unreachable(state, service, &progress, now))
        .or_else(|| not_ready(state, service, now))
        .or_else(|| blocked(state, name, &progress, now));
    if let Some(Cause { text, remedy, failed }) = cause {
        let is_serving = |task: &Task| state.serves(task) && !is_failing(task, now);
        let (count, verb) = match service.job {
            Some(_) => (progress.done, "completed"),
            None => {
                let is_probed = tasks().any(|task| task.status.not_ready().is_some());
                let is_between_crashes = tasks().any(|it| state.serves(it) && is_failing(it, now));
                let verb = if is_probed {
                    "ready"
                } else if is_between_crashes {
                    "stable"
                } else {
                    "running"
                };
                (tasks().filter(|task| is_serving(task)).count() as u64, verb)
            }
        };
        let global = state.unreachable_tasks(service.id).filter(|t| state.is_unreachable_global(t));
        let wanted = progress.wanted + global.count() as u64;
        let severity = if count == 0 { Critical } else { Warning };
        let summary = format!("{name}: {count} of {} {verb}. {text}.", counted(wanted, "task"));
        let lost = lost_node(state, service, &progress, now);
        let is_paused = service.rollout.as_ref().is_some_and(|it| it.state == RolloutState::Paused);
        if let Some(update) = update.as_mut().filter(|_| is_paused && failed.is_some()) {
            update.cause = causes::key("service", service.id, causes::TASKS);
        }
        found.push(ClusterProblem {
            key: causes::TASKS.to_owned(),
            topic: ProblemTopic::Tasks,
            cause: lost.map(|id| causes::key("node", id, causes::OUTAGE)).unwrap_or_default(),
            ..with_log(problem(severity, summary, remedy), failed)
        });
    } else if let Some(port) = unopened_port(state, service).filter(|_| progress.wanted > 0) {
        let remedy = "End the program that uses it, or publish another port.";
        found.push(problem(Critical, format!("{name}: no node can open port {port}."), remedy));
    } else if let Some(why) = ports::closed(state, service).into_values().next() {
        let severity = if ports::reaches_nothing(state, service) { Critical } else { Warning };
        found.push(ClusterProblem {
            key: causes::TASKS.to_owned(),
            topic: ProblemTopic::Tasks,
            ..problem(severity, format!("{name}: {why}."), ports::REMEDY)
        });
    } else if let Some(why) = ports::unserved(state, service, now) {
        let remedy = format!(
            "Read its log: `swarmctl logs {name}`. If the ports are meant to be closed, set `listen_timeout: 0s` in `x-upstream`."
        );
        found.push(problem(
            Warning,
            format!("{name} answers on none of its published TCP ports: {why}."),
            remedy,
        ));
    } else if matches!(progress.verdict, Verdict::Waiting | Verdict::GaveUp) {
        let rollout =
            service.rollout.as_ref().filter(|rollout| rollout.state == RolloutState::Running);
        let doing = match rollout.map(|rollout| rollout.kind) {
            _ if state.is_service_held(service) => "paused for a move, backup or restore",
            _ if Trial::of(service).is_some() => "trying a new version",
            Some(RolloutKind::Update) => "updating",
            Some(RolloutKind::Rollback) => "rolling back",
            None if service.job.is_some() || is_one_shot(state, service) => "running",
            None if progress.outdated > 0 => "moving or stopping tasks",
            None => "starting",
        };
        let (done, wanted) = (progress.done.min(progress.wanted), counted(progress.wanted, "task"));
        let probe = tasks().find_map(|task| task.status.not_ready());
        let mut containers = progress.waiting.iter().filter_map(|it| it.status.container.as_ref());
        let port = containers.find_map(|it| it.port_status.as_ref()?.problem());
        let probe = probe.filter(|why| *why != PROCESS_ENDED).or(port.as_deref());
        let probe = probe.map(|why| format!(" Not ready yet: {why}.")).unwrap_or_default();
        let summary = format!("{name} is {doing}: {done} of {wanted} done.{probe}");
        found.push(match long_pause(state, service, now) {
            None => problem(Changing, summary, ""),
            Some(pause) => ClusterProblem {
                key: causes::TASKS.to_owned(),
                topic: ProblemTopic::Tasks,
                ..problem(
                    Warning,
                    format!(
                        "{summary} Its ports have been without a task for {}.",
                        duration(pause)
                    ),
                    format!("`swarmctl explain {name}` says what it waits for."),
                )
            },
        });
    }
    found.extend(update);
    found.extend(crate::diagnosis::dependencies::problem(state, service));
    found.extend(disruption::problem(state, &progress.waiting));
    let conflicts = volumes::conflicts(state, service).into_iter();
    let conflicts = conflicts.chain(volumes::readers::problem(state, service));
    let backups = crate::volumes::operations::describe::service_problems(state, service, now);
    found.extend(
        conflicts.chain(backups).map(|(summary, remedy)| problem(Warning, summary, remedy)),
    );
    found.extend(without_backup(state, service));
    found.extend(left_anonymous_volumes(state, service, now));
    let open = port_addresses::left_open(state, service);
    for (summary, remedy) in open.into_iter().chain(port_addresses::missing(state, &service.spec)) {
        found.push(problem(Warning, format!("{name}: {summary}."), format!("{remedy}.")));
    }
    let mut vanished = volumes::vanished(state, service);
    vanished.retain(|(_, remedy)| {
        found.iter().all(|it| it.remedy != *remedy || it.severity != Critical)
    });
    found.extend(vanished.into_iter().map(|(summary, remedy)| problem(Critical, summary, remedy)));
    let killed = volumes::unclean_stops::warnings(state, service, now);
    let warnings = killed.into_iter().chain(warnings(state, service)).take(3);
    found.extend(warnings.map(|text| problem(Warning, format!("{name}: {text}."), "")));
    found
}

fn takeover(service: &Service) -> Option<ClusterProblem> {
    let (severity, what) = match service.takeover.as_ref()? {
        TakeoverHold::Stopped => (Critical, "has no task until its takeover goes on"),
        TakeoverHold::Pinned(_) => {
            (Warning, "stays on its former nodes until its takeover goes on")
        }
    };
    let remedy = "Unless `swarmctl takeover` is running, run it again.";
    Some(problem(severity, format!("{} {what}.", service.spec.name), remedy))
}

/// For how long a service that ran before has had no task behind its published ports, if that is an
/// outage for its clients. Pauses that follow closely on each other are one outage. Routes need no
/// such rule, because their requests are counted.
fn long_pause(state: &State, service: &Service, now: Timestamp) -> Option<Millis> {
    let tasks = || state.tasks_of(service.id);
    if level3::omits_incidents(state)
        || service.job.is_some()
        || service.endpoint.ports.is_empty()
        || state.is_routed(&service.spec)
        || crate::specs::replicas(&service.spec) == Some(0)
        || tasks().any(|it| state.serves(it))
    {
        return None;
    }
    let mut ran = Vec::from_iter(
        tasks()
            .filter(|it| it.status.state.is_terminal())
            .filter_map(|it| Some((it.status.running_since?, it))),
    );
    ran.sort_by_key(|(started_at, _)| *started_at);
    let (mut stopped_at, mut pause) = (None::<Timestamp>, Millis(0));
    for (started_at, task) in ran {
        pause.0 += stopped_at.map_or(0, |it| started_at.since(it).0);
        if task.status.since.since(started_at) >= LONG_PAUSE {
            pause = Millis(0);
        }
        stopped_at = stopped_at.max(Some(task.status.since));
    }
    // It may have been scaled to 0 in between.
    let wanted_at = state.wanted_tasks(service.id).map(|it| it.meta.created_at).min();
    pause.0 += now.since(stopped_at?.max(wanted_at.unwrap_or_default())).0;
    Some(pause).filter(|it| *it >= LONG_PAUSE)
}

/// The node on which the missing tasks were lost, unless tasks elsewhere have trouble too.
fn lost_node(
    state: &State,
    service: &Service,
    progress: &Convergence<'_>,
    now: Timestamp,
) -> Option<NodeId> {
    // The others reject its tasks if only that node has a path which they need.
    let idle = state.wanted_tasks(service.id).filter(|it| !state.serves(it));
    let mut attempts = idle.flat_map(|it| state.tasks_in(service.id, it.slot));
    if let Some(path) = attempts.find_map(|it| state.lacking_path(it)) {
        let holders = Vec::from_iter(state.nodes().filter(|it| !state.lacks_path(it.id, path)));
        if holders.iter().all(|it| it.status.state == model::object::NodeState::Down) {
            return holders.first().map(|it| it.id);
        }
    }
    let (lost, others): (Vec<&Task>, Vec<&Task>) =
        state.wanted_tasks(service.id).partition(|it| state.is_unreachable(it));
    if others.iter().any(|it| is_failing(it, now) || it.status.is_unready()) {
        return None;
    }
    let replaced = progress.waiting.iter().filter_map(|task| {
        state.tasks_in(service.id, task.slot).filter(|it| it.node.is_some()).last()
    });
    lost.into_iter().chain(replaced.map(|it| &**it)).find(|it| state.is_out_of_reach(it))?.node
}

/// `shared` has the stacks that take a volume or directory for their own.
pub(super) fn shared_data(
    service: &Service,
    shared: &[(VolumeName, Vec<&str>)],
) -> Option<ClusterProblem> {
    let stack = service.spec.stack()?;
    let (data, stacks) = shared.iter().find(|(data, stacks)| {
        stacks.contains(&stack)
            && service.task().mounts().any(|it| it.source == data.0 && !it.read_only)
    })?;
    let others = few(&Vec::from_iter(stacks.iter().filter(|it| **it != stack)));
    let (name, path) = (&service.spec.name, &data.0);
    let remedy = if data.is_directory() {
        format!(
            "If that is meant, write {path} as the mount's source in one of them, or add `:ro`, and deploy. Otherwise copy the data to a path of its own for one."
        )
    } else {
        format!(
            "If that is meant, give the volume `name: {path}` in one of them, and deploy. Otherwise copy the data to a volume of its own for one."
        )
    };
    Some(problem(Warning, format!("{name} writes to {data}, and so does stack {others}."), remedy))
}

fn left_anonymous_volumes(
    state: &State,
    service: &Service,
    now: Timestamp,
) -> Option<ClusterProblem> {
    let (task, before) = volumes::image_volumes::failed_over(state, service)
        .find(|it| now.since(it.0.meta.created_at) < FAILOVER_NOTICE)?;
    let (name, old, new) = (&service.spec.name, state.node_of(before)?, state.node_of(task)?);
    let (from, to) = (&old.description.hostname, &new.description.hostname);
    let paths = volumes::image_volumes::paths(service, before).join(" and ");
    let summary = format!(
        "{name} runs on {to} without what it had on {from} in {paths}, an anonymous volume."
    );
    let remedy = format!(
        "For that data, return it once {from} is up: `swarmctl service update --constraint-add node.hostname=={from} {name}`. To do without: `swarmctl restart {name}`. A named volume would keep it with its data."
    );
    let cause = state.is_out_of_reach(before).then(|| causes::key("node", old.id, causes::OUTAGE));
    Some(ClusterProblem { cause: cause.unwrap_or_default(), ..problem(Warning, summary, remedy) })
}

/// A database's backup may wait for an anonymous volume that its image turns out not to have.
fn without_backup(state: &State, service: &Service) -> Option<ClusterProblem> {
    service.settings.backup.as_ref().filter(|it| it.mounts.is_empty())?;
    state.wanted_tasks(service.id).find(|task| task.status.state == TaskState::Running)?;
    let summary =
        format!("{} is not backed up: no volume with its data is known.", service.spec.name);
    let remedy = "Upgrade its node if that is older than the managers. Otherwise its image has no VOLUME: save the data with `swarmctl cp`, and mount a named volume.";
    Some(problem(Warning, summary, remedy))
}

fn failed_update(
    state: &State,
    service: &Service,
    progress: &Convergence<'_>,
    now: Timestamp,
) -> Option<ClusterProblem> {
    let (name, rollout) = (&service.spec.name, service.rollout.as_ref()?);
    let age = now.since(rollout.started_at);
    let former =
        service.previous_spec.as_ref().and_then(|it| it.task_template.container_spec.as_ref());
    let is_reloaded =
        former.zip(service.task().container_spec.as_ref()).is_some_and(|(old, new)| {
            let label = model::spec::IMAGE_VERSION_LABEL;
            old.image == new.image && old.labels.get(label) != new.labels.get(label)
        });
    let back = if is_reloaded {
        "put the former image under its tag and deploy".to_owned()
    } else {
        format!("go back: `swarmctl service rollback {name}`")
    };
    let (what, remedy) = match (rollout.state, rollout.kind) {
        (RolloutState::Paused, RolloutKind::Update) => (
            format!("The update of {name} is paused"),
            format!(
                "Deploy a fixed version, or {back}. To go on: `swarmctl rollout resume {name}`."
            ),
        ),
        (RolloutState::Paused, RolloutKind::Rollback) => {
            (format!("The rollback of {name} is paused"), "Deploy a version that works.".to_owned())
        }
        _ if rollout.undid_itself && age < ROLLBACK_NOTICE => (
            format!("An update of {name} failed {} ago and was rolled back", duration(age)),
            "Fix the new version and deploy again.".to_owned(),
        ),
        _ => return None,
    };
    // After a rollback the present version is the good one, whatever has happened to its tasks.
    let is_undone = rollout.state == RolloutState::Completed;
    let mut failed = progress.failed.iter().copied();
    let failed = failed.find(|it| !is_undone || !service.is_current(it.template));
    // The message of a completed rollback says only that.
    let message = (!is_undone).then(|| rollout.message.clone());
    let why = failed.map(|task| failure(state, task)).or(message);
    let why = why.map(|why| format!(": {why}")).unwrap_or_default();
    let is_paused = rollout.state == RolloutState::Paused;
    let topic = if is_paused { ProblemTopic::HaltedUpdate } else { ProblemTopic::UndoneUpdate };
    Some(ClusterProblem {
        topic,
        ..with_log(problem(Warning, format!("{what}{why}."), remedy), failed)
    })
}

/// Also true in the moments in which a task of a crash loop is running.
fn is_failing(task: &Task, now: Timestamp) -> bool {
    match task.status.state {
        TaskState::Failed | TaskState::Rejected => true,
        TaskState::Running => {
            task.restarts.in_a_row > 1 && now.since(task.status.since) < STABLE_AFTER
        }
        _ if matches!(task.waiting, Some(Reason::NoSuitableNode { .. })) => false,
        _ if matches!(task.waiting, Some(Reason::RestartsExhausted { .. })) => true,
        state => state < TaskState::Running && task.restarts.in_a_row > 0,
    }
}

/// The slot that has failed most often.
fn failing<'a>(state: &'a State, service: &Service, now: Timestamp) -> Option<Cause<'a>> {
    let current =
        state.wanted_tasks(service.id).filter(|task| task.job_iteration == service.iteration());
    let task =
        current.filter(|task| is_failing(task, now)).max_by_key(|task| task.restarts.in_a_row)?;
    let has_ended = |t: &&Task| {
        matches!(t.status.state, TaskState::Failed | TaskState::Rejected | TaskState::Complete)
    };
    let failed =
        state.tasks_in(task.service, task.slot).map(AsRef::as_ref).filter(has_ended).last();
    let name = &service.spec.name;
    let times = match task.restarts.in_a_row + u32::from(task.status.state.is_terminal()) {
        ..2 => String::new(),
        times => format!(", {times} times in a row"),
    };
    let (next, then) = match task.waiting {
        Some(Reason::BackOff { until, .. }) => {
            (format!("; next try in {}", duration(until.since(now))), String::new())
        }
        Some(Reason::RestartsExhausted { .. }) => (
            "; its restart policy allows no further try".to_owned(),
            format!(" Then: `swarmctl restart {name}`."),
        ),
        _ => Default::default(),
    };
    // A process may exit before its task is ever reported as running.
    let has_run = |task: &Task| {
        task.status.running_since.is_some()
            || task.status.state == TaskState::Complete
            || describe::own_exit(task).is_some()
    };
    let is_unhealthy = |task: &Task| describe::failure(task).contains("unhealthy container");
    let what = if failed.is_some_and(is_unhealthy) {
        "Unhealthy"
    } else if !failed.is_none_or(has_run) {
        "Cannot start"
    } else {
        "Crashing"
    };
    let why = failed.map_or_else(|| "it has failed".to_owned(), |task| failure(state, task));
    Some(Cause {
        text: format!("{what}: {why}{times}{next}"),
        remedy: remedy::for_failure(service, failed) + &then,
        failed,
    })
}

/// A task whose node is down. For a stateless global task, the node's own problem says it all.
fn unreachable<'a>(
    state: &State,
    service: &Service,
    progress: &Convergence<'a>,
    now: Timestamp,
) -> Option<Cause<'a>> {
    let task = state.unreachable_tasks(service.id).find(|task| {
        task.desired <= Desired::Running
            && (!state.is_unreachable_global(task) || holds_data_or_identity(service, task))
    })?;
    let (name, host) = (&service.spec.name, explain::host(state, task));
    let mut text = format!("Node {host} is down");
    let mut remedy = format!("Bring {host} back: it keeps its task until a replacement starts.");
    if let Some(standby) = blocked(state, name, progress, now) {
        text = format!("{text}. {}", standby.text);
        // Other remedies would move the task without a word about its data.
        let waits_for_data = |t: &&Task| {
            matches!(t.waiting, Some(Reason::NoSuitableNode { volumes_on: Some(_), .. }))
        };
        if progress.waiting.iter().any(waits_for_data) {
            remedy = standby.remedy;
        }
    }
    Some(Cause { text, remedy, failed: None })
}

/// A task that is no longer ready, or has not become ready for long.
fn not_ready<'a>(state: &'a State, service: &Service, now: Timestamp) -> Option<Cause<'a>> {
    state.wanted_tasks(service.id).find_map(|task| {
        let is_slow = now.since(task.status.since) > SLOW_START;
        let why = task.status.not_ready().filter(|_| task.status.is_unready() || is_slow)?;
        // A job is expected to exit, and its exit code follows.
        if why == PROCESS_ENDED && (service.settings.is_scheduled || is_one_shot(state, service)) {
            return None;
        }
        // A closed port has a remedy of its own.
        let ports = task.status.container.as_ref().and_then(|it| it.port_status.as_deref());
        if ports.is_some_and(|ports| ports.timed_out) && !task.status.is_unready() {
            return None;
        }
        let name = &service.spec.name;
        Some(Cause {
            text: format!("{} on {}", capital(why), explain::host(state, task)),
            remedy: format!(
                "The task gets no traffic while it is not ready. Read its log: `swarmctl logs {name}`."
            ),
            failed: Some(task),
        })
    })
}

fn failure(state: &State, task: &Task) -> String {
    format!("{} (on {})", describe::failure(task), explain::host(state, task))
}

/// A task that will not start without help, or has been starting for long.
fn blocked<'a>(
    state: &State,
    name: &str,
    progress: &Convergence<'a>,
    now: Timestamp,
) -> Option<Cause<'a>> {
    progress.waiting.iter().filter(|task| !state.is_unreachable(task)).find_map(|task| {
        let is_slow = now.since(task.meta.created_at) > SLOW_START;
        let remedy = match &task.waiting {
            Some(reason) if exclusive::waits_for(state, task, reason).is_some() => {
                exclusive::REMEDY.to_owned()
            }
            Some(reason) if describe::old_agents(state, task, reason).is_some() => {
                "Upgrade those hosts; `swarmctl cluster status` lists their versions.".to_owned()
            }
            Some(Reason::NoSuitableNode { volumes_on: Some(_), .. }) => {
                volumes::remedy(state, task)?
            }
            Some(reason) if reason.awaits_inventory() => {
                let is_late = now.since(task.meta.created_at) > SLOW_INVENTORY;
                let hosts = volumes::unlisted_hosts(state).filter(|_| is_late)?;
                format!("Check that Docker Engine answers on {hosts}: `swarmctl doctor`.")
            }
            // The last objection is that of the nodes that came closest.
            Some(Reason::NoSuitableNode { objections, .. }) => {
                placement_remedy(objections.keys().last()).to_owned()
            }
            Some(Reason::SupersededVolume { name }) => volumes::old_copy_remedy(state, task, name),
            Some(Reason::NoAddress { .. }) => {
                "Give the network a larger subnet, or run fewer tasks on it.".to_owned()
            }
            Some(Reason::NodeSilent { .. }) => "Bring that node back.".to_owned(),
            Some(Reason::Dependency { service, .. }) if is_slow => {
                format!("See why: `swarmctl explain {service}`.")
            }
            None if is_slow && !task.status.serves() && task.status.not_ready().is_none() => {
                format!("It is taking long. Details: `swarmctl explain {name}`.")
            }
            Some(_) | None => return None,
        };
        Some(Cause { text: capital(&explain::words_of(state, task)), remedy, failed: None })
    })
}

fn placement_remedy(objection: Option<&Objection>) -> &'static str {
    match objection {
        None | Some(Objection::NotReady) => "Bring a node back, or add one.",
        Some(Objection::NotActive) => {
            "Activate a node: `swarmctl node update --availability active NODE`."
        }
        Some(Objection::Constraint) => {
            "Change the constraint, or provide a node that meets it: `swarmctl node update --label-add KEY=VALUE NODE`."
        }
        Some(Objection::Platform) => "Use an image for the nodes' platform.",
        Some(Objection::Resources) => {
            "Lower its reservations, or add a node. `swarmctl stats` shows what is reserved."
        }
        Some(Objection::HostPort) => {
            "A port in host mode allows one task per node. Use fewer replicas, another port or ingress mode."
        }
        Some(Objection::MaxReplicas) => {
            "Raise `--replicas-max-per-node`, use fewer replicas, or add a node."
        }
        Some(Objection::NoEncryption) => {
            "`swarmctl network encryption status` says what each node lacks."
        }
        Some(Objection::Plugin) => "Install the volume, network or log plugin on a node.",
    }
}
