//! An update leaves enough containers serving, as counted on the engines.
//!
//! Unlike `update-budget` it knows nothing of slots or of the planner's accounting. In return it
//! follows only an update that begins at full strength, until something else disturbs the service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_core::worker::{ContainerHealth, ContainerPhase};
use model::lifecycle::Desired;
use model::object::{Service, Slot, Task};
use model::spec::{Availability, ModeKind};
use model::{ServiceId, TaskId, TaskState};
use orchestrator_core::command::{AppliedEntry, ObjectRef};

use super::super::world::SimCluster;
use super::TaskMove;
use super::placement_valid::violated;

pub(super) const DESCRIPTION: (&str, &str) = (
    "serving-floor",
    "an undisturbed update or rollback leaves as many containers serving as before, less its \
     parallelism; all of them if it starts first and has room",
);

/// The last update of each service, if it began at full strength.
pub(super) type Updates = BTreeMap<ServiceId, FollowedUpdate>;

pub(super) struct FollowedUpdate {
    /// As it was when the update began.
    service: Arc<Service>,
    term: u64,
    /// The containers that served then.
    strength: u64,
    /// Their tasks, and all later ones.
    tasks: BTreeSet<TaskId>,
    /// Those whose containers were stopped on orders.
    stopped: BTreeSet<TaskId>,
    /// A new task has had to wait for a node.
    lacked_room: bool,
}

/// Follows the updates that the entry begins, and the tasks of earlier ones.
pub(super) fn note(world: &mut SimCluster, applied: &AppliedEntry, moves: &[TaskMove]) {
    for change in &applied.changes {
        if let ObjectRef::Service(id) = change.object
            && let Some(service) = world.managers.newest().service(id)
            && service.meta.version.0 == applied.revision.0
            && let Some(update) = at_full_strength(world, service)
        {
            world.watch.updates.insert(id, update);
        }
    }
    for TaskMove { task, .. } in moves {
        if let Some(update) = world.watch.updates.get_mut(&task.service)
            && task.meta.version > update.service.meta.version
        {
            update.tasks.insert(task.id);
            update.lacked_room |=
                task.node.is_none() || super::prepared_first::lacked_room(&update.service, task);
        }
    }
}

fn at_full_strength(world: &SimCluster, service: &Arc<Service>) -> Option<FollowedUpdate> {
    let is_history = |t: &Task| t.desired > Desired::Running && t.status.state.is_terminal();
    let tasks: Vec<_> =
        world.managers.newest().tasks_of(service.id).filter(|t| !is_history(t)).collect();
    let strength = match service.spec.mode.kind() {
        ModeKind::Replicated { replicas } => replicas,
        ModeKind::Global => tasks.len() as u64,
        ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob => return None,
    };
    let is_full = tasks.len() as u64 == strength
        && tasks.windows(2).all(|pair| pair[0].slot != pair[1].slot)
        && tasks.iter().all(|t| t.desired == Desired::Running && t.status.serves());
    (is_full && service.removed.is_none() && !super::is_on_trial(service)).then(|| FollowedUpdate {
        service: service.clone(),
        term: world.managers.term,
        strength,
        tasks: tasks.iter().map(|task| task.id).collect(),
        stopped: BTreeSet::new(),
        lacked_room: false,
    })
}

/// Checks before an engine stops the task's running container.
pub(super) fn check(world: &mut SimCluster, task: TaskId) -> Result<(), String> {
    let state = world.managers.newest();
    let Some(task) = state.task(task) else { return Ok(()) };
    let Some(mut update) = world.watch.updates.remove(&task.service) else { return Ok(()) };
    // The last entries of an earlier term were not observed.
    let later = |t: &&Arc<Task>| t.meta.version > update.service.meta.version;
    update.tasks.extend(state.tasks_of(task.service).filter(later).map(|t| t.id));
    update.lacked_room |= update.term != world.managers.term;
    if task.desired <= Desired::Running || !update.is_undisturbed(world) {
        return Ok(());
    }
    let others = state.tasks_of(task.service).filter(|other| other.id != task.id);
    let serves = |health: &&ContainerHealth| {
        matches!(health, ContainerHealth::Healthy | ContainerHealth::Unchecked)
    };
    let serving = others.filter_map(|other| health(world, other)).filter(serves).count() as u64;
    let floor = update.floor();
    if floor > 0 {
        reached!();
    }
    if serving < floor {
        return Err(format!(
            "stopping task {} leaves {serving} containers of {} serving, not {floor} of {}",
            task.id, update.service.spec.name, update.strength
        ));
    }
    update.stopped.insert(task.id);
    world.watch.updates.insert(task.service, update);
    Ok(())
}

impl FollowedUpdate {
    fn floor(&self) -> u64 {
        let Some(rollout) = &self.service.rollout else { return self.strength };
        let config = super::config_of(&self.service, rollout);
        match config.parallelism {
            _ if config.starts_first() && !self.lacked_room => self.strength,
            0 => 0,
            parallelism => self.strength.saturating_sub(parallelism),
        }
    }

    fn is_undisturbed(&self, world: &SimCluster) -> bool {
        let (state, was) = (world.managers.newest(), &self.service);
        let is_unchanged = state.service(was.id).is_some_and(|is| {
            is.removed.is_none() && is.meta.version == was.meta.version && is.spec == was.spec
        });
        let is_intact =
            |task: &Arc<Task>| !self.has_failed(world, task) && self.may_stay(world, task);
        // A move, backup or restore stops all that mount its volumes, whatever the update allows.
        let is_held = state.operations().any(|it| {
            let mut mounts = was.spec.task_template.mounts();
            mounts.any(|mount| it.spec.volumes.iter().any(|name| name.0 == mount.source))
                && it.spec.kind.phases().contains(&model::object::OperationPhase::Stopping)
                && (it.holds_volumes()
                    || it.step.phase.is_final() && it.since >= was.meta.updated_at)
        });
        is_unchanged
            && !is_held
            && self.tasks.iter().all(|id| state.task(*id).is_some_and(is_intact))
    }

    fn has_failed(&self, world: &SimCluster, task: &Task) -> bool {
        if self.stopped.contains(&task.id) {
            return task.status.state == TaskState::Orphaned;
        }
        let is_down = health(world, task)
            .is_none_or(|health| matches!(health, ContainerHealth::Unhealthy { .. }));
        task.status.state.is_terminal() || (is_down && world.watch.started.contains(&task.id))
    }

    /// Nothing has asked the task to leave its node: moves have a budget of their own.
    fn may_stay(&self, world: &SimCluster, task: &Task) -> bool {
        let own = if let Slot::Node(node) = task.slot { Some(node) } else { None };
        let Some(id) = task.node.or(own) else { return !task.leaves };
        let Some(node) = world.managers.newest().node(id) else { return false };
        let admits = |version| {
            let template = self.service.templates.get(version);
            let placement = template.and_then(|t| t.task.placement.as_ref());
            placement.is_none_or(|placement| violated(placement, node).is_none())
        };
        // A global update goes on without a node for as long as that is down.
        let stayed_up =
            node.status.takes_orders() && node.status.since < self.service.meta.updated_at;
        !task.leaves
            && node.meta.version < self.service.meta.version
            && node.spec.availability != Availability::Drain
            && admits(&task.template)
            && (own.is_none() || (admits(&self.service.template) && stayed_up))
    }
}

/// What the engine knows of the task's container, if that runs.
fn health<'w>(world: &'w SimCluster, task: &Task) -> Option<&'w ContainerHealth> {
    let host = &world.hosts[*world.by_node.get(&task.node?)?];
    match &host.engine.containers.get(&task.id)?.phase {
        ContainerPhase::Running { health, .. } => Some(health),
        ContainerPhase::Created | ContainerPhase::Ended(_) => None,
    }
}
