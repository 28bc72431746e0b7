//! Decides what `depends_on` holds back: the rollout of a service, and the first start of a slot.
//!
//! A deploy writes all its services in one entry, so "this revision of a dependency" is its current
//! template. Nothing is stored: any leader derives the same order from the tasks.

use std::collections::BTreeSet;
use std::fmt;

use model::object::{RolloutKind, RolloutState, Service, Slot, Task, TemplateVersion, Trial};
use model::reason::Reason;
use model::spec::{DIALECT_LABEL, Dependency, DependencyCondition, ModeKind};
use model::{Desired, TaskState};

use crate::State;
use crate::one_shot::{is_one_shot, is_running_migration, is_under_way, stays_complete};
use crate::released::level2;

/// What holds a rollout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// The name of the service that is waited for.
    pub service: String,
    pub cause: BlockedBy,
}

/// How the awaited service holds a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockedBy {
    /// Its current version has yet to reach this condition.
    Condition(DependencyCondition),
    /// It is a running migration, which the rollout would interrupt.
    Migration,
    /// It was given up, or its update is paused.
    Failure,
    /// It went back to its previous version.
    Rollback,
    /// It was to complete, and does not exist.
    Removal,
}

impl Blocked {
    /// Whether the rollout goes on only after a user has acted.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        matches!(self.cause, BlockedBy::Failure | BlockedBy::Rollback | BlockedBy::Removal)
    }
}

impl fmt::Display for Blocked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rest = match self.cause {
            BlockedBy::Condition(DependencyCondition::Started) => " to start",
            BlockedBy::Condition(DependencyCondition::Healthy) => " to be healthy",
            BlockedBy::Condition(DependencyCondition::CompletedSuccessfully) => " to complete",
            BlockedBy::Migration => " to end its current run",
            BlockedBy::Failure => ", which has failed",
            BlockedBy::Rollback => ", whose update was rolled back",
            BlockedBy::Removal => ", which does not exist",
        };
        write!(f, "waiting for {}{rest}", self.service)
    }
}

/// Why the service keeps its old tasks for now, if it does.
#[must_use]
pub fn blocked(state: &State, service: &Service) -> Option<Blocked> {
    if let Some(hold) = hold(state, service) {
        return Some(hold.blocked);
    }
    let migration = if is_running_migration(state, service) {
        service
    } else {
        migration_using(state, service)?
    };
    state
        .tasks_of(service.id)
        .any(|task| is_under_way(task) && !is_current(service, task))
        .then(|| Blocked { service: migration.spec.name.clone(), cause: BlockedBy::Migration })
}

/// An update that waits for a dependency.
pub(crate) struct Hold {
    pub(crate) blocked: Blocked,
    /// The old template that serves meanwhile.
    pub(crate) stable: TemplateVersion,
}

/// A rollback is never held. Nor is a service that has not run: its tasks wait at their start.
pub(crate) fn hold(state: &State, service: &Service) -> Option<Hold> {
    let rollout = service.rollout.as_ref()?;
    if (rollout.kind, rollout.state) != (RolloutKind::Update, RolloutState::Running)
        || level2::ignores_deploy_order(state)
    {
        return None;
    }
    let all = transitive(state, service).into_iter().filter_map(|dependency| {
        let cause = obstacle(state, service, dependency)?;
        Some(Blocked { service: dependency.service.clone(), cause })
    });
    let blocked = all.min_by_key(|blocked| !blocked.has_failed())?;
    Some(Hold { blocked, stable: stable_template(state, service)? })
}

/// A running migration that depends on the service, if that has a rollout.
pub(crate) fn migration_using<'a>(state: &'a State, service: &Service) -> Option<&'a Service> {
    service.rollout.as_ref().filter(|rollout| rollout.state == RolloutState::Running)?;
    state.dependents(&service.spec.name).find_map(|id| {
        let other: &Service = state.service(id)?;
        is_running_migration(state, other).then_some(other)
    })
}

/// The dependency that keeps a slot in which nothing has run from starting a task of `template`.
pub(crate) fn unmet_at_start<'a>(
    state: &'a State,
    service: &'a Service,
    template: TemplateVersion,
) -> Option<&'a Dependency> {
    let mut unmet = service.spec.depends_on.iter().filter(|dependency| {
        match state.service_named(&dependency.service) {
            Some(other) if is_waived(state, dependency, other) => false,
            Some(other) => !has_reached(state, other, dependency.condition, |_| true),
            None => !dependency.optional,
        }
    });
    if service.spec.depends_on.is_empty() || level2::ignores_deploy_order(state) {
        return unmet.next();
    }
    if is_in_use(state, service, template) {
        // Its own migrations are over, and those of a later revision must not keep it from scaling.
        return unmet.find(|it| it.condition != DependencyCondition::CompletedSuccessfully);
    }
    unmet.next().or_else(|| {
        transitive(state, service).into_iter().find(|dependency| {
            let other = state.service_named(&dependency.service);
            other.is_some_and(|other| {
                !is_rolled_out(state, other, dependency.condition)
                    && !is_waived(state, dependency, other)
            })
        })
    })
}

/// Whether a slot of the service's current version has used up its attempts, or its update is paused.
pub(crate) fn has_failed(state: &State, service: &Service) -> bool {
    service.rollout.as_ref().is_some_and(|it| it.state == RolloutState::Paused)
        || has_given_up(state, service)
}

/// Whether a slot of the service's current version has used up its attempts.
pub(crate) fn has_given_up(state: &State, service: &Service) -> bool {
    let rollout = service.rollout.as_ref().map(|rollout| rollout.state);
    state.tasks_of(service.id).any(|task| {
        // A rollout gives the slot the attempts of a new restart policy.
        let stays = task.template == service.template || rollout != Some(RolloutState::Running);
        matches!(task.waiting, Some(Reason::RestartsExhausted { .. }))
            && stays
            && is_current(service, task)
    })
}

/// The service's dependencies and theirs, nearest first: an unchanged service passes the order on.
pub(crate) fn transitive<'a>(state: &'a State, service: &'a Service) -> Vec<&'a Dependency> {
    let mut all: Vec<&Dependency> = service.spec.depends_on.iter().collect();
    let (mut seen, mut next) = (BTreeSet::new(), 0);
    while let Some(dependency) = all.get(next).copied() {
        next += 1;
        if let Some(other) = state.service_named(&dependency.service)
            && seen.insert(other.id)
        {
            all.extend(&other.spec.depends_on);
        }
    }
    all
}

fn obstacle(state: &State, service: &Service, dependency: &Dependency) -> Option<BlockedBy> {
    let Some(other) = state.service_named(&dependency.service) else {
        // Removing a hung migration must not release the version that needs it.
        let is_awaited = dependency.condition == DependencyCondition::CompletedSuccessfully;
        return (is_awaited && !dependency.optional).then_some(BlockedBy::Removal);
    };
    let (own, theirs) = (service.outcomes.template_since, other.outcomes.template_since);
    let rollout = other.rollout.as_ref();
    let has_errors = other.answers().is_some_and(|it| it.are_worse());
    let has_crashed = rollout
        .is_some_and(|it| it.state == RolloutState::Paused && (it.failures > 0 || has_errors));
    if other.outcomes.is_undone && theirs > own {
        Some(BlockedBy::Rollback)
    } else if has_crashed && theirs >= own {
        // Its tasks may have met `service_started` before they failed.
        Some(BlockedBy::Failure)
    } else if is_rolled_out(state, other, dependency.condition)
        || is_waived(state, dependency, other)
        || has_started_before_its_loss(state, dependency, other)
    {
        None
    } else if has_failed(state, other) {
        Some(BlockedBy::Failure)
    } else {
        Some(BlockedBy::Condition(dependency.condition))
    }
}

/// An optional dependency holds nothing back while it is down with its node.
fn is_waived(state: &State, dependency: &Dependency, other: &Service) -> bool {
    dependency.optional && state.is_lost(other)
}

/// A worker with the app's image changes with each deploy, and must not block one while its node is down.
fn has_started_before_its_loss(state: &State, dependency: &Dependency, other: &Service) -> bool {
    dependency.condition == DependencyCondition::Started
        && state.is_lost(other)
        && !is_one_shot(state, other)
        && has_reached(state, other, dependency.condition, |_| true)
}

/// Whether the service's current version has reached the condition.
fn is_rolled_out(state: &State, service: &Service, condition: DependencyCondition) -> bool {
    // No deploy runs it.
    if service.settings.is_scheduled {
        return true;
    }
    // A template can come back, and its completion in the history is that of an earlier deploy.
    let must_hold_slot = condition == DependencyCondition::CompletedSuccessfully
        && service.job.is_none()
        && stays_complete(service);
    let counts = |task: &Task| {
        is_current(service, task) && (!must_hold_slot || task.desired <= Desired::Running)
    };
    Trial::of(service).is_none() && has_reached(state, service, condition, counts)
}

fn is_current(service: &Service, task: &Task) -> bool {
    task.job_iteration == service.iteration() && service.is_current(task.template)
}

/// Whether no change of the service is under way, all its slots have run, and enough of them serve.
fn is_in_service(
    state: &State,
    service: &Service,
    replicas: u64,
    serves: &dyn Fn(&Task) -> bool,
) -> bool {
    let slots = |counts: &dyn Fn(&Task) -> bool| {
        let tasks =
            state.wanted_tasks(service.id).filter(|it| is_current(service, it) && counts(it));
        BTreeSet::from_iter(tasks.map(|it| it.slot)).len() as u64
    };
    // The budget of a group says nothing about one of its services.
    let budget = state.disruption_budget(service).filter(|it| it.group.is_none());
    let required = budget.map_or(1, |it| it.required(replicas).max(1));
    !service.has_open_rollout() && slots(&Task::has_run) >= replicas && slots(serves) >= required
}

/// Whether all slots have reached the condition, by the tasks that count, or had before some were lost.
fn has_reached(
    state: &State,
    service: &Service,
    condition: DependencyCondition,
    counts: impl Fn(&Task) -> bool,
) -> bool {
    let serves = |task: &Task| {
        let is_provisional = task.status.container.as_ref().is_some_and(|it| it.is_provisional);
        state.serves(task) && !(is_provisional && condition == DependencyCondition::Healthy)
    };
    let reached = |task: &Task| {
        let at = task.status.state;
        match condition {
            DependencyCondition::Started => {
                at == TaskState::Starting
                    || at == TaskState::Complete
                    || task.status.running_since.is_some()
            }
            // A set-up container may be healthy once its work has begun, and then end for good.
            DependencyCondition::Healthy => {
                let has_ended = at == TaskState::Complete
                    && task.status.running_since.is_some()
                    && stays_complete(service)
                    && service.spec.labels.contains_key(DIALECT_LABEL);
                (serves(task) || has_ended) && task.desired <= Desired::Running
            }
            DependencyCondition::CompletedSuccessfully => at == TaskState::Complete,
        }
    };
    let iteration = service.iteration();
    let of_run = || state.tasks_of(service.id).filter(move |task| task.job_iteration == iteration);
    let slots: BTreeSet<Slot> =
        of_run().filter(|task| reached(task) && counts(task)).map(|task| task.slot).collect();
    let reached = slots.len() as u64;
    match service.spec.mode.kind() {
        ModeKind::Replicated { replicas }
            if condition != DependencyCondition::CompletedSuccessfully
                && is_in_service(state, service, replicas, &serves) =>
        {
            true
        }
        ModeKind::Replicated { replicas } => reached >= replicas,
        ModeKind::ReplicatedJob { at_once, total } => match condition {
            DependencyCondition::CompletedSuccessfully => reached >= total,
            DependencyCondition::Started | DependencyCondition::Healthy => {
                reached >= at_once.min(total)
            }
        },
        ModeKind::Global | ModeKind::GlobalJob => {
            let mut wanted = of_run()
                .filter(|task| task.desired <= Desired::Running && !state.is_unreachable(task));
            !slots.is_empty() && wanted.all(|task| slots.contains(&task.slot))
        }
    }
}

/// The old template with the best claim to be the one that serves. History counts only while the
/// service has nothing else.
pub(crate) fn stable_template(state: &State, service: &Service) -> Option<TemplateVersion> {
    let is_empty = state.wanted_tasks(service.id).next().is_none();
    let last = if is_empty { Desired::Shutdown } else { Desired::Running };
    let old = state
        .tasks_of(service.id)
        .filter(|task| task.desired <= last && task.has_run() && !is_current(service, task));
    let best = old.max_by_key(|task| {
        (state.serves(task), task.status.running_since, !task.is_staged, task.template)
    });
    best.map(|task| task.template)
}

/// Whether a task of the template would be one more of a version that has run.
fn is_in_use(state: &State, service: &Service, template: TemplateVersion) -> bool {
    let of = |version: TemplateVersion| service.templates.get(&version);
    let mut tasks = state.tasks_of(service.id);
    if service.settings.is_scheduled {
        // Its runs may differ in their templates.
        let container = |version| of(version).map(|it| &it.task.container_spec);
        return tasks.any(|task| {
            (task.has_run() || task.status.state == TaskState::Complete)
                && container(task.template) == container(template)
        });
    }
    let goes_back = template == service.template
        && service.rollout.as_ref().is_some_and(|it| it.kind == RolloutKind::Rollback);
    let is_same = |version| of(version).zip(of(template)).is_some_and(|(a, b)| a.makes_the_same(b));
    !is_one_shot(state, service)
        && tasks.any(|task| task.has_run() && (goes_back || is_same(task.template)))
}
