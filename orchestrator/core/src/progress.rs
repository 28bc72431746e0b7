//! Determines whether a service has converged to its spec.
//!
//! Input: the state and the time. Output: counts, a verdict, and the tasks that explain it. Every
//! client that waits for a deployment relies on this, because only the managers know which template
//! a task has.
//!
//! Deliberately absent: how it is shown, and how long a client waits.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use model::api::Verdict;
use model::lifecycle::Desired;
use model::object::{ClosedPort, RolloutKind, RolloutState, Service, Slot, Task, Trial};
use model::reason::Reason;
use model::spec::{DIALECT_LABEL, ModeKind, PortConfig};
use model::{Millis, TaskId, TaskState, Timestamp};

use crate::State;
use crate::node_filter::TaskRequirements;
use crate::one_shot::{is_one_shot, stays_complete};
use crate::plan::{awaits_run, global_slots};
use crate::port_check::{self, evidence};

/// How far a service is.
#[derive(Clone, Debug, PartialEq)]
pub struct Convergence<'a> {
    pub verdict: Verdict,
    /// Slots with a running task of the current template that accepts on its routed ports; of a job
    /// or one-shot, completed tasks.
    pub done: u64,
    pub wanted: u64,
    /// Those of them that ended well and are not to run again.
    pub completed: u64,
    /// Tasks that are still to be replaced or removed.
    pub outdated: u64,
    /// How long every task has run; zero unless it has converged.
    pub stable_for: Millis,
    /// Tasks that do not run or listen yet, or that nothing is started for.
    pub waiting: Vec<&'a Task>,
    /// Tasks of this change that failed, newest first. After a rollback without failures, those of
    /// the abandoned template, which explain it.
    pub failed: Vec<&'a Task>,
}

/// Evaluates a service's progress at `now`.
#[must_use]
pub fn judge<'a>(state: &'a State, service: &Service, now: Timestamp) -> Convergence<'a> {
    let tasks: Vec<&Task> = state
        .tasks_of(service.id)
        .map(Arc::as_ref)
        .filter(|t| service.job.is_none_or(|job| job.iteration == t.job_iteration))
        .filter(|t| !state.is_unreachable_global(t))
        .collect();
    let live: Vec<&Task> =
        tasks.iter().copied().filter(|t| t.desired <= Desired::Running).collect();
    let is_current = |t: &Task| service.is_current(t.template);
    let wanted = wanted(state, service, &live);
    let check = port_check::of(state, service);
    let lacks_port = |t: &Task| evidence(check.as_ref(), t).is_lacking() && is_current(t);
    let must_complete = is_one_shot(state, service);
    let has_quit = |t: &Task| check.is_some() && !must_complete && port_check::has_quit(service, t);
    let gave_up = count(live.iter().filter(|t| {
        has_quit(t) || is_current(t) && matches!(t.waiting, Some(Reason::RestartsExhausted { .. }))
    }));
    let (done, completed, outdated, stuck) = if service.job.is_some() {
        let done = count(tasks.iter().filter(|t| t.status.state == TaskState::Complete));
        let works = live.iter().any(|t| !t.status.state.is_terminal());
        (done, done, 0, gave_up > 0 && !works && done + gave_up >= wanted)
    } else {
        // It ended well and its restart policy starts no other: that is how it should be.
        let has_finished = |t: &Task| {
            t.status.state == TaskState::Complete && stays_complete(service) && !has_quit(t)
        };
        let serves = |t: &Task| !must_complete && state.serves(t) && !lacks_port(t);
        let is_done = |t: &Task| is_current(t) && !t.leaves && (serves(t) || has_finished(t));
        let is_closed = live.iter().any(|t| {
            evidence(check.as_ref(), t).closed().is_some() && is_current(t) && state.serves(t)
        });
        let old = count(live.iter().filter(|t| !is_current(t) || t.leaves));
        let surplus = count(live.iter()).saturating_sub(wanted);
        let completed = live.iter().filter(|t| is_current(t) && !t.leaves && has_finished(t));
        // A slot has two running tasks at the end of a start-first move.
        let done: BTreeSet<Slot> = live.iter().filter(|t| is_done(t)).map(|t| t.slot).collect();
        (count(done.iter()), count(completed), old.max(surplus), gave_up > 0 || is_closed)
    };
    let verdict = match service.rollout.as_ref().map(|r| r.state) {
        _ if Trial::of(service).is_some() => Verdict::Waiting,
        _ if service.has_timed_out(service.iteration()) => Verdict::GaveUp,
        Some(RolloutState::Paused) => Verdict::Paused,
        Some(RolloutState::Running) => Verdict::Waiting,
        Some(RolloutState::Completed) | None => {
            if wanted > 0 && unopened_port(state, service).is_some() {
                Verdict::GaveUp
            } else if done >= wanted && outdated == 0 {
                Verdict::Converged
            } else if stuck {
                Verdict::GaveUp
            } else {
                Verdict::Waiting
            }
        }
    };
    let newest = live.iter().filter(|t| is_current(t)).filter_map(|t| t.status.running_since).max();
    Convergence {
        verdict,
        done,
        completed,
        wanted,
        outdated,
        stable_for: match (verdict, newest) {
            (Verdict::Converged, Some(newest)) => now.since(newest),
            _ => Millis(0),
        },
        waiting: live
            .iter()
            .copied()
            .filter(|t| {
                t.status.state < TaskState::Running
                    || t.status.is_unready()
                    || lacks_port(t)
                    || has_quit(t)
                    || t.waiting.is_some()
                    || state.is_unreachable(t)
            })
            .collect(),
        failed: failed(service, &tasks),
    }
}

/// The tasks that the planner replaces, if it may: they are not as the service wants them, or their node no
/// longer suits.
pub fn outdated_tasks<'a>(
    state: &'a State,
    service: &'a Service,
) -> impl Iterator<Item = &'a Task> {
    let template = service.templates.get(&service.template);
    let requirements = template.map(|template| TaskRequirements::of(state, template));
    state.wanted_tasks(service.id).filter(move |task| {
        let node = state.node_of(task);
        let suits = node.zip(requirements.as_ref()).is_none_or(|(n, r)| r.still_suits(n));
        !service.is_current(task.template) || task.job_iteration < service.iteration() || !suits
    })
}

/// The running tasks of the current version that have lost processes for lack of memory, and how often.
pub(crate) fn oom_kills<'a>(
    state: &'a State,
    service: &'a Service,
) -> impl Iterator<Item = (TaskId, u32)> {
    let running = state
        .wanted_tasks(service.id)
        .filter(|it| it.status.state == TaskState::Running && service.is_current(it.template));
    let counted = running.filter_map(|it| Some((it.id, it.status.container.as_ref()?.oom_kills)));
    counted.filter(|it| it.1 > 0)
}

/// A port of a plain file's service that no node could open. `docker compose up` fails for that too.
pub(crate) fn unopened_port(state: &State, service: &Service) -> Option<u16> {
    service.spec.labels.get(DIALECT_LABEL)?;
    state.ready_nodes().next()?;
    let unopened = service.endpoint.ports.iter().find(|port| {
        let mut nodes = state.ready_nodes();
        nodes.all(|node| node.description.closed_ports.iter().any(|it| is_port(it, port)))
    });
    unopened.map(|it| it.published_port)
}

fn is_port(closed: &ClosedPort, port: &PortConfig) -> bool {
    !port.publish_mode.is_host()
        && port.published_port == closed.port
        && port.protocol.effective() == closed.protocol.effective()
}

/// Warnings about a running service: published ports that a ready node could not open, and
/// containers that deviate from their spec.
#[must_use]
pub fn warnings(state: &State, service: &Service) -> Vec<String> {
    let ports = &service.endpoint.ports;
    let publishes = |closed: &&ClosedPort| ports.iter().any(|port| is_port(closed, port));
    let mut told = Vec::new();
    for node in state.ready_nodes() {
        let closed = node.description.closed_ports.iter().filter(publishes);
        told.extend(closed.map(|closed| closed.message(&node.description.hostname)));
    }
    for task in state.wanted_tasks(service.id) {
        let node = state.node_of(task);
        let host = node.map_or("its node", |node| node.description.hostname.as_str());
        let warning = task.status.container.as_ref().map_or("", |c| c.warning.as_str());
        let text = format!("on {host} {warning}");
        if !warning.is_empty() && !told.contains(&text) {
            told.push(text);
        }
        let templates = [task.template, service.template].map(|t| service.templates.get(&t));
        let [Some(has), Some(wanted)] = templates else { continue };
        told.extend(has.leaves_open(wanted).map(|port| {
            let (number, name) = (port.published_port, &service.spec.name);
            format!(
                "on {host} port {number} stays open on every address until its task is replaced: \
                 swarmctl service update --force {name}"
            )
        }));
    }
    told
}

/// The directories that were created for tasks of the service, each with its host.
#[must_use]
pub fn created_directories(state: &State, service: &Service) -> Vec<String> {
    let mut told = Vec::new();
    for task in state.wanted_tasks(service.id) {
        let Some(node) = state.node_of(task) else { continue };
        let host = &node.description.hostname;
        let made = task.status.container.iter().flat_map(|c| &c.created_directories);
        told.extend(made.map(|path| format!("made {path} on {host}")));
    }
    told
}

fn count<T>(tasks: impl Iterator<Item = T>) -> u64 {
    u64::try_from(tasks.count()).unwrap_or(u64::MAX)
}

fn wanted(state: &State, service: &Service, live: &[&Task]) -> u64 {
    match service.spec.mode.kind() {
        _ if awaits_run(service) => 0,
        ModeKind::Replicated { replicas } => replicas,
        ModeKind::ReplicatedJob { total, .. } => total,
        ModeKind::Global | ModeKind::GlobalJob => {
            let held: BTreeSet<Slot> = live.iter().map(|t| t.slot).collect();
            let template = service.templates.get(&service.template);
            template.map_or(0, |t| count(global_slots(state, t, &held).iter()))
        }
    }
}

fn failed<'a>(service: &Service, tasks: &[&'a Task]) -> Vec<&'a Task> {
    let mut failed = tasks.to_vec();
    failed.retain(|t| matches!(t.status.state, TaskState::Failed | TaskState::Rejected));
    let back = service.rollout.as_ref().is_some_and(|r| {
        let is_own =
            |t: &&Task| service.is_current(t.template) && t.meta.created_at >= r.started_at;
        r.kind == RolloutKind::Rollback && !failed.iter().any(is_own)
    });
    // Only the version that was rolled back: failures of earlier ones are not the reason.
    let outdated = tasks.iter().filter(|t| !service.is_current(t.template));
    let undone = outdated.max_by_key(|t| (t.meta.created_at, t.template)).map(|t| t.template);
    failed
        .retain(|t| if back { Some(t.template) == undone } else { service.is_current(t.template) });
    failed.sort_by_key(|t| (Reverse(t.status.since), t.id));
    failed
}

#[cfg(test)]
mod tests {
    use model::spec::Protocol;

    use super::*;
    use crate::command::Command;
    use crate::test_kit::{SECOND, TestCluster, web};

    /// Verdict, done, wanted, outdated.
    fn judged(world: &TestCluster, name: &str) -> (Verdict, u64, u64, u64) {
        let service = world.state.service_named(name).expect("it is there");
        let judged = judge(&world.state, service, world.now);
        (judged.verdict, judged.done, judged.wanted, judged.outdated)
    }

    fn with_policy(image: &str, mode: &str, policy: &str) -> String {
        format!(
            r#"{{"Name":"web","Mode":{mode},"TaskTemplate":{{
                "ContainerSpec":{{"Image":"{image}"}},"RestartPolicy":{policy}}}}}"#
        )
    }

    #[test]
    fn a_service_has_converged_when_every_task_runs_with_the_current_template() {
        let mut world = TestCluster::with_workers(2);
        world.create(&web(3));
        assert_eq!(judged(&world, "web"), (Verdict::Waiting, 0, 3, 0));
        world.settle();
        assert_eq!(judged(&world, "web"), (Verdict::Converged, 3, 3, 0));
        world.advance(SECOND);
        let service = world.state.service_named("web").expect("it is there");
        let stable = judge(&world.state, service, world.now).stable_for;
        assert!(stable >= SECOND, "{stable}");
    }

    #[test]
    fn an_update_is_waited_for_until_no_old_task_is_left() {
        let mut world = TestCluster::with_workers(2);
        world.create(&web(2));
        world.settle();
        world.update("web", |spec| spec.task_template.force_update += 1);
        let (verdict, done, wanted, outdated) = judged(&world, "web");
        assert_eq!((verdict, done, wanted, outdated), (Verdict::Waiting, 0, 2, 2));
        world.advance(Millis::from_secs(60));
        assert_eq!(judged(&world, "web"), (Verdict::Converged, 2, 2, 0));
    }

    #[test]
    fn scale_down_waits_for_removed_tasks() {
        let mut world = TestCluster::with_workers(2);
        world.create(&web(3));
        world.settle();
        world.update("web", |spec| {
            spec.mode.replicated = Some(model::spec::Replicated { replicas: Some(1) });
        });
        let (verdict, _, wanted, outdated) = judged(&world, "web");
        assert_eq!((verdict, wanted, outdated), (Verdict::Waiting, 1, 2));
    }

    #[test]
    fn a_service_that_may_not_be_restarted_has_given_up_and_says_what_failed() {
        let mut world = TestCluster::with_workers(1);
        world.break_image("web:bad", 3);
        let policy = r#"{"Condition":"on-failure","MaxAttempts":1,"Delay":0}"#;
        world.create(&with_policy("web:bad", r#"{"Replicated":{"Replicas":1}}"#, policy));
        world.advance(Millis::from_secs(120));
        assert_eq!(judged(&world, "web").0, Verdict::GaveUp);
        let service = world.state.service_named("web").expect("it is there");
        let judged = judge(&world.state, service, world.now);
        assert!(!judged.failed.is_empty() && !judged.waiting.is_empty());
    }

    #[test]
    fn a_task_that_ended_well_is_done_when_nothing_is_to_restart_it() {
        let mut world = TestCluster::with_workers(1);
        world.break_image("web:once", 0);
        let policy = r#"{"Condition":"none"}"#;
        world.create(&with_policy("web:once", r#"{"Replicated":{"Replicas":1}}"#, policy));
        world.advance(Millis::from_secs(10));
        assert_eq!(judged(&world, "web"), (Verdict::Converged, 1, 1, 0));
    }

    #[test]
    fn a_job_has_converged_when_its_tasks_are_complete() {
        let mut world = TestCluster::with_workers(1);
        world.break_image("web:once", 0);
        let mode = r#"{"ReplicatedJob":{"MaxConcurrent":1,"TotalCompletions":2}}"#;
        world.create(&with_policy("web:once", mode, r#"{"Condition":"none"}"#));
        assert_eq!(judged(&world, "web"), (Verdict::Waiting, 0, 2, 0));
        world.advance(Millis::from_secs(30));
        assert_eq!(judged(&world, "web"), (Verdict::Converged, 2, 2, 0));
    }

    #[test]
    fn a_port_that_a_program_of_a_host_holds_is_told_with_port_and_host() {
        let mut world = TestCluster::with_workers(1);
        let port = r#"{"TargetPort":80,"PublishedPort":8090,"Protocol":"tcp"}"#;
        world.create(&format!(
            r#"{{"Name":"web","TaskTemplate":{{"ContainerSpec":{{"Image":"web:1"}}}},
                "Labels":{{"{DIALECT_LABEL}":"compose"}},"EndpointSpec":{{"Ports":[{port}]}}}}"#
        ));
        world.create(&web(1).replace("\"web\"", "\"other\""));
        world.settle();
        let take_port = |world: &mut TestCluster, host: &str| {
            let node = world.node(host);
            let known = world.state.node(node).expect("it is there").description.clone();
            let why = "Address in use".to_owned();
            let closed_ports = vec![ClosedPort { protocol: Protocol::Tcp, port: 8090, why }];
            let description = Box::new(model::object::NodeDescription { closed_ports, ..known });
            world.client(Command::DescribeNode { node, description }).expect("written");
        };
        take_port(&mut world, "w1");
        let told = |name| warnings_of(&world, name);
        assert!(told("web")[0].starts_with("published port 8090/tcp cannot be opened on w1"));
        assert_eq!(told("other"), Vec::<String>::new());
        assert_eq!(judged(&world, "web").0, Verdict::Converged);
        take_port(&mut world, "m1");
        assert_eq!(judged(&world, "web").0, Verdict::GaveUp, "no node is left");
    }

    #[test]
    fn container_warning_is_reported_once_with_host() {
        let mut world = TestCluster::with_workers(0);
        world.create(&web(2));
        world.settle();
        for slot in 1..=2 {
            let task = world.newest("web", slot);
            let warning = "volume share exists with other options".to_owned();
            world.describe(&task, |container| container.warning = warning);
        }
        assert_eq!(warnings_of(&world, "web"), ["on m1 volume share exists with other options"]);
    }

    fn warnings_of(world: &TestCluster, name: &str) -> Vec<String> {
        warnings(&world.state, world.state.service_named(name).expect("it is there"))
    }

    #[test]
    fn a_global_service_wants_a_task_on_every_node_that_may_run_it() {
        let mut world = TestCluster::with_workers(2);
        world.create(&with_policy("web:1", r#"{"Global":{}}"#, "{}"));
        world.settle();
        assert_eq!(judged(&world, "web"), (Verdict::Converged, 3, 3, 0));
    }
}
