//! A service's dependencies start first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::lifecycle::Desired;
use model::object::{RolloutKind, RolloutState, Service, Slot, Task};
use model::reason::Reason;
use model::spec::{Availability, Dependency, DependencyCondition, ModeKind};
use model::{FeatureLevel, ServiceId, TaskState};
use orchestrator_core::command::{AppliedEntry, Command, ObjectRef};
use orchestrator_core::one_shot::is_migration;
use orchestrator_core::{Entry, State};

use super::super::world::SimCluster;
use super::TaskMove;
use super::placement_valid::{RECENT, is_as_wanted, violated};

pub(super) const DESCRIPTION: (&str, &str) = (
    "dependencies-first",
    "a slot that has never run starts only when its service's dependencies are met; \
     an update replaces no task before their current versions meet them, and no running migration; \
     a restart does not wait for them, and nothing for an optional one that is down with its nodes",
);

/// How far services have come after the entries that changed it, and which slots have ever run.
#[derive(Default)]
pub(super) struct DependencyProgress {
    /// The term of these observations; nothing is checked without a leader.
    term: u64,
    come: BTreeMap<ServiceId, Vec<(u64, Progress)>>,
    /// With the run of a job that it was, and when that was first known.
    ran: BTreeMap<(ServiceId, Slot, u64), u64>,
}

/// By all tasks of a service, and by those of its current version.
type Progress = (Come, Come);

impl DependencyProgress {
    fn at(&self, service: ServiceId, base: u64) -> Option<Progress> {
        let mut all = self.come.get(&service)?.iter();
        all.rfind(|(version, _)| *version <= base).map(|(_, come)| *come)
    }
}

/// The state that all slots of a service have reached.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Come {
    started: bool,
    healthy: bool,
    completed: bool,
    lost: bool,
}

impl Come {
    fn meets(self, dependency: &Dependency) -> bool {
        match dependency.condition {
            _ if dependency.optional && self.lost => true,
            DependencyCondition::Started => self.started,
            DependencyCondition::Healthy => self.healthy,
            DependencyCondition::CompletedSuccessfully => self.completed,
        }
    }
}

/// Checks the tasks that a plan starts against the state at planning time.
pub(super) fn check(
    world: &mut SimCluster,
    entry: &Entry,
    applied: &AppliedEntry,
    moves: &[TaskMove],
) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let known = &mut world.watch.first;
    if known.term != world.managers.term {
        known.come.clear();
        known.term = world.managers.term;
        // The previous term's last entries were not observed.
        note_runs(known, state.tasks(), applied);
    }
    note(known, state, applied, moves);
    let Some(base) = entry.batch.base else { return Ok(()) };
    for command in &entry.batch.commands {
        let held_back = match command {
            Command::CreateTask(new) => Some((new.service, new.slot, new.waiting.as_ref())),
            Command::SetWaiting { task, waiting } => {
                state.task(*task).map(|t| (t.service, t.slot, waiting.as_ref()))
            }
            _ => None,
        };
        // A slot removed by scaling down starts over; a node's slot does not while its earlier task
        // is on record.
        let Some((service, slot @ Slot::Node(_), Some(Reason::Dependency { .. }))) = held_back
        else {
            continue;
        };
        if state.service(service).is_none_or(|s| s.job.is_some()) {
            continue;
        }
        let on_record = state.tasks_in(service, slot).any(|t| t.status.running_since.is_some());
        let ran = known.ran.get(&(service, slot, 0)).is_some_and(|version| *version <= base.0);
        if ran && on_record {
            return Err(format!("{slot:?} of service {service} has run and waits for others"));
        }
    }
    for TaskMove { task, before } in moves {
        match before {
            None => update_waits(known, state, task, base.0)?,
            Some(before) if before.desired == Desired::Running && before.version <= base.0 => {
                migration_finishes(state, task, base.0)?
            }
            Some(_) => {}
        }
        let told =
            task.desired == Desired::Running && before.is_none_or(|b| b.desired < Desired::Running);
        let Some(service) = state.service(task.service).filter(|_| told) else { continue };
        if known.ran.contains_key(&(task.service, task.slot, task.job_iteration)) {
            continue;
        }
        for dependency in &service.spec.depends_on {
            let Some(other) = state.service_named(&dependency.service) else { continue };
            // A version in use scales without its migrations, and the old one of a held update freely.
            let is_free = dependency.condition == DependencyCondition::CompletedSuccessfully
                || !is_as_wanted(service, task);
            if is_free && service.job.is_none() && known.ran.keys().any(|key| key.0 == service.id) {
                continue;
            }
            let seen = known.at(other.id, base.0);
            if seen.is_some() {
                reached!();
            }
            if seen.is_some_and(|(come, _)| !come.meets(dependency)) {
                return Err(format!(
                    "task {} of {} is to start, and {} has not come so far ({:?})",
                    task.id, service.spec.name, other.spec.name, dependency.condition
                ));
            }
        }
    }
    Ok(())
}

/// Checks a task that an update creates beside one that served before it.
fn update_waits(
    known: &DependencyProgress,
    state: &State,
    task: &Task,
    base: u64,
) -> Result<(), String> {
    let Some(service) = state.service(task.service) else { return Ok(()) };
    let rollout = service.rollout.as_ref().map(|it| (it.kind, it.state));
    let served = |old: &Arc<Task>| {
        state.is_available(old)
            && old.status.running_since < Some(service.meta.updated_at)
            && !service.is_current(old.template)
            && service.templates.get(&old.template).is_some_and(|it| state.has_files_of(it))
    };
    if rollout != Some((RolloutKind::Update, RolloutState::Running))
        || task.template != service.template
        || !state.tasks_in(task.service, task.slot).any(served)
    {
        return Ok(());
    }
    for dependency in &service.spec.depends_on {
        let other = state.service_named(&dependency.service);
        let Some((_, current)) = other.and_then(|other| known.at(other.id, base)) else { continue };
        reached!();
        if !current.meets(dependency) {
            return Err(format!("{} is updated before {}", service.spec.name, dependency.service));
        }
    }
    Ok(())
}

/// Only its node, or the removal of its service, ends a migration early.
fn migration_finishes(state: &State, task: &Task, base: u64) -> Result<(), String> {
    let service = state.service(task.service).filter(|it| it.removed.is_none());
    let (Some(service), Some(node)) = (service, task.node.and_then(|id| state.node(id))) else {
        return Ok(());
    };
    let placement = service.spec.task_template.placement.as_ref();
    let may_stay = node.meta.version.0 <= base
        && node.spec.availability != Availability::Drain
        && !super::is_silent(state, task)
        && state.clock().since(node.status.since) >= RECENT
        && !task.leaves
        && placement.is_none_or(|placement| violated(placement, node).is_none());
    let is_stopped = task.desired > Desired::Running && task.status.state == TaskState::Running;
    if is_stopped && may_stay && is_migration(state, service) {
        return Err(format!("task {} of migration {} is stopped", task.id, service.spec.name));
    }
    Ok(())
}

/// The maximum age of a plan, in changes.
const KEPT: usize = 64;

fn note_runs<'t>(
    known: &mut DependencyProgress,
    tasks: impl Iterator<Item = &'t Arc<Task>>,
    applied: &AppliedEntry,
) {
    for task in tasks.filter(|task| task.status.running_since.is_some()) {
        let key = (task.service, task.slot, task.job_iteration);
        known.ran.entry(key).or_insert(applied.revision.0);
    }
}

fn note(known: &mut DependencyProgress, state: &State, applied: &AppliedEntry, moves: &[TaskMove]) {
    note_runs(known, moves.iter().map(|moved| &moved.task), applied);
    let mut touched: BTreeSet<ServiceId> = applied
        .changes
        .iter()
        .filter_map(|change| match change.object {
            ObjectRef::Service(id) => Some(id),
            _ => change.task.as_ref().map(|place| place.service),
        })
        .collect();
    if applied.changes.iter().any(|change| matches!(change.object, ObjectRef::Node(_))) {
        touched.extend(known.come.keys());
    }
    for id in touched {
        let service = state.service(id);
        // Progress is not tracked for a service without dependents.
        let awaited = service.filter(|s| state.dependents(&s.spec.name).next().is_some());
        let both = |service: &Arc<Service>| {
            let current = if state.level() >= FeatureLevel::V3 {
                come(state, service, &|task| is_as_wanted(service, task))?
            } else {
                Come { started: true, healthy: true, completed: true, lost: false }
            };
            Some((come(state, service, &|_| true)?, current))
        };
        let Some(now) = awaited.and_then(both) else {
            known.come.remove(&id);
            continue;
        };
        let come = known.come.entry(id).or_default();
        if come.last().is_none_or(|(_, last)| *last != now) {
            come.push((applied.revision.0, now));
            if come.len() > KEPT {
                come.remove(0);
            }
        }
    }
}

fn come(state: &State, service: &Service, counts: &dyn Fn(&Task) -> bool) -> Option<Come> {
    let (begun, wanted) = match service.spec.mode.kind() {
        ModeKind::Replicated { replicas } => (replicas, replicas),
        ModeKind::ReplicatedJob { at_once, total } => (at_once.min(total), total),
        ModeKind::Global | ModeKind::GlobalJob => return None,
    };
    let iteration = service.iteration();
    let so_many = |most: u64, come: &dyn Fn(&Task) -> bool| {
        let tasks = state.tasks_of(service.id);
        let tasks = tasks.filter(|t| t.job_iteration == iteration && come(t) && counts(t));
        tasks.map(|t| t.slot).collect::<BTreeSet<_>>().len() as u64 >= most
    };
    // All slots have run and nothing is being changed: then those that its budget requires suffice.
    let is_kept = |t: &Task| t.desired <= Desired::Running && is_as_wanted(service, t);
    let runs = |t: &Task| t.status.state == TaskState::Running && !super::is_silent(state, t);
    let budget = state.disruption_budget(service).filter(|it| it.group.is_none());
    let serves = service.job.is_none()
        && service.rollout.as_ref().is_none_or(|it| it.state == RolloutState::Completed)
        && so_many(wanted, &|t| is_kept(t) && t.has_run())
        && so_many(budget.map_or(0, |it| it.required(wanted)).max(1), &|t| is_kept(t) && runs(t));
    Some(Come {
        started: serves
            || so_many(begun, &|t| {
                t.status.running_since.is_some()
                    || matches!(t.status.state, TaskState::Starting | TaskState::Complete)
            }),
        healthy: serves || so_many(begun, &|t| t.desired <= Desired::Running && runs(t)),
        completed: so_many(wanted, &|t| t.status.state == TaskState::Complete),
        lost: is_lost(state, service),
    })
}

/// Each of its tasks is on a node that is down, or finds no node and has its past on such a one.
fn is_lost(state: &State, service: &Service) -> bool {
    let is_down = |node| state.node(node).is_some_and(|it| super::failover::is_down(it));
    let wanted =
        Vec::from_iter(state.tasks_of(service.id).filter(|t| t.desired <= Desired::Running));
    !wanted.is_empty()
        && wanted.iter().all(|task| match task.waiting {
            Some(Reason::NoSuitableNode { volumes_on, .. }) => {
                volumes_on.is_some_and(is_down)
                    || state.tasks_in(service.id, task.slot).any(|t| super::is_silent(state, t))
            }
            _ => super::is_silent(state, task),
        })
}
