//! Tasks are placed only on eligible nodes.

use std::collections::BTreeMap;

use model::lifecycle::Desired;
use model::object::{Node, NodeState, RolloutState, Service, Slot, Task, Template};
use model::spec::{Availability, Placement, Role, TaskSpec};
use model::{Millis, NodeId, TaskState, Timestamp};
use orchestrator_core::{Entry, State};

use super::super::world::SimCluster;
use super::TaskMove;
use super::liveness::is_wanted;
use super::prepared_first::keeps_room;
use super::volumes::has_volumes;
use super::waiting_reasons::{gpus, sum_of, takers};

pub(super) const DESCRIPTION: (&str, &str) = (
    "placement-valid",
    "a task is given a node that is up, takes tasks, meets its constraints and has no more than its share",
);

pub(super) fn check(world: &SimCluster, entry: &Entry, moves: &[TaskMove]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    // Whether the plan knew of every node, and of all the room that there was.
    let known = entry.batch.base.is_some_and(|base| world.watch.room_changed <= base.0);
    for TaskMove { task, before } in moves {
        if before.is_none() {
            of_a_node(world, state, task)?;
        }
        let had_node = before.is_some_and(|b| b.state >= TaskState::Assigned);
        if had_node || task.status.state < TaskState::Assigned {
            continue;
        }
        let Some(node) = task.node.and_then(|id| state.node(id)) else { continue };
        let Some(service) = state.service(task.service) else { continue };
        let name = &node.description.hostname;
        if !node.status.takes_orders() {
            return Err(format!("task {} was put on {name}, which is not up", task.id));
        }
        if node.spec.availability != Availability::Active {
            return Err(format!("task {} was put on {name}, which takes no tasks", task.id));
        }
        room(state, task, node)?;
        let template = service.templates.get(&task.template);
        let Some(placement) = template.and_then(|t| t.task.placement.as_ref()) else { continue };
        if !placement.platforms.is_empty() && node.description.platform.architecture != "x86_64" {
            return Err(format!("task {} was put on {name}, which is not amd64", task.id));
        }
        reached!();
        if let Some(constraint) = violated(placement, node) {
            return Err(format!("task {} was put on {name} against {constraint}", task.id));
        }
        let here = |t: &&std::sync::Arc<Task>| t.node == task.node && t.desired <= Desired::Running;
        let live = state.tasks_of(service.id).filter(here);
        let live = live.filter(|t| keeps_room(state, t)).count() as u64;
        if placement.max_replicas > 0 && live > placement.max_replicas {
            return Err(format!("{live} tasks of {} are on {name}", service.spec.name));
        }
        if known {
            spread(world, state, task)?;
            over_zones(state, task)?;
        }
    }
    Ok(())
}

/// A global service has a slot on a node that takes tasks, and keeps it on one that is paused.
fn of_a_node(world: &SimCluster, state: &State, task: &Task) -> Result<(), String> {
    let Slot::Node(own) = task.slot else { return Ok(()) };
    let Some(node) = state.node(own) else { return Ok(()) };
    let news = super::leader_time(world).since(node.meta.updated_at) < RECENT;
    // For a job: in this run of it.
    let of_run = |t: &&std::sync::Arc<Task>| t.job_iteration == task.job_iteration;
    let alone = state.tasks_in(task.service, task.slot).filter(of_run).count() == 1;
    if alone && !news && node.spec.availability != Availability::Active {
        let name = &node.description.hostname;
        return Err(format!("task {} is created for {name}, which takes no tasks", task.id));
    }
    Ok(())
}

/// The node's reservations fit its capacity, and no port is assigned twice.
fn room(state: &State, task: &Task, node: &Node) -> Result<(), String> {
    let name = &node.description.hostname;
    let (mut cpus, mut memory, mut ports) = (0, 0, BTreeMap::new());
    for there in state.tasks_on(node.id).filter(|t| keeps_room(state, t)) {
        let service = state.service(there.service);
        let Some(template) = service.and_then(|s| s.templates.get(&there.template)) else {
            continue;
        };
        let requested = template.task.resources.as_ref().and_then(|r| r.reservations.as_ref());
        cpus += requested.map_or(0, |r| r.nano_cpus);
        memory += requested.map_or(0, |r| r.memory_bytes);
        for port in &template.host_ports {
            if let Some(other) = ports.insert(port.published_port, there.id)
                && (other == task.id || there.id == task.id)
            {
                let port = port.published_port;
                return Err(format!("tasks {other} and {} have port {port} of {name}", there.id));
            }
        }
    }
    let has = &node.description.resources;
    let there = state.tasks_on(node.id).filter(|t| keeps_room(state, t));
    let taken: i64 = there.map(|t| gpus(state, t)).sum();
    if taken > sum_of(&has.generic_resources) {
        return Err(format!("{taken} GPUs of {name} are reserved"));
    }
    if cpus > has.nano_cpus || memory > has.memory_bytes {
        return Err(format!("{cpus} CPUs and {memory} bytes of {name} are reserved"));
    }
    Ok(())
}

/// A recent change may not have been visible to the plan.
pub(super) const RECENT: Millis = Millis::from_secs(3);

/// It has only just freed its capacity, which it may have held at planning time.
pub(super) fn has_just_ended(task: &Task, time: Timestamp) -> bool {
    let ended = task.status.state.is_terminal() || task.desired > Desired::Running;
    let told = task.drain.map_or(task.meta.updated_at, |drain| drain.since);
    ended && time.since(told.max(task.status.since)) < RECENT
}

/// A service that prefers to be spread over zones or racks is.
fn over_zones(state: &State, task: &Task) -> Result<(), String> {
    let service = state.service(task.service).filter(|s| !changes(state, s));
    let service = service.filter(|s| !has_volumes(&s.spec));
    let Some(service) = service.filter(|_| state.nodes().len() <= FEW_NODES) else { return Ok(()) };
    let placement = service.spec.task_template.placement.as_ref();
    let preferred = placement.and_then(|p| p.preferences.first()?.spread.as_ref());
    let label = preferred.and_then(|s| s.spread_descriptor.strip_prefix("node.labels."));
    let (Some(label), Slot::Replica(_)) = (label, task.slot) else { return Ok(()) };
    if was_refused(state, task) {
        return Ok(());
    }
    let zone = |id: NodeId| state.node(id).and_then(|n| n.spec.labels.get(label)).cloned();
    let Some(own) = task.node.and_then(zone) else { return Ok(()) };
    let in_zone = |wanted: &str| {
        let there = state.tasks_of(service.id).filter(|t| is_wanted(t));
        // Tasks on a drained or silent node run on only until their replacements do.
        let stays = |id: &NodeId| {
            state.node(*id).is_some_and(|node| {
                node.spec.availability != Availability::Drain
                    && node.status.state != NodeState::Down
            })
        };
        there.filter_map(|t| t.node.filter(stays).and_then(zone)).filter(|z| z == wanted).count()
    };
    let here = in_zone(&own);
    for other in takers(state, task).into_iter().filter_map(zone).filter(|z| *z != own) {
        let there = in_zone(&other);
        if there + UNEVEN <= here {
            return Err(format!(
                "{label} {own} has {here} of {}, {other} {there}",
                service.spec.name
            ));
        }
    }
    Ok(())
}

/// A node could not prepare a task of the slot: then others are tried first.
fn was_refused(state: &State, task: &Task) -> bool {
    let mut slot = state.tasks_in(task.service, task.slot).filter(|t| t.id != task.id);
    slot.any(|t| t.status.running_since.is_none() && t.status.state.is_terminal())
}

/// During a change those that are about to be replaced count for nothing.
fn changes(state: &State, service: &Service) -> bool {
    let moving = |t: &std::sync::Arc<Task>| t.template != service.template || t.leaves;
    service.rollout.as_ref().is_some_and(|r| r.state == RolloutState::Running)
        || state.tasks_of(service.id).any(moving)
}

/// How many more of a service's tasks a node may have than another that could take one: tasks that
/// end or move between planning and commit make a difference of two.
const UNEVEN: usize = 3;

/// A larger cluster is not checked.
const FEW_NODES: usize = 60;

/// The tasks of a service are spread over the nodes that could take them.
fn spread(world: &SimCluster, state: &State, task: &Task) -> Result<(), String> {
    if !matches!(task.slot, Slot::Replica(_)) || state.nodes().len() > FEW_NODES {
        return Ok(());
    }
    let on = |node: NodeId| {
        let of_service = state.tasks_on(node).filter(|t| t.service == task.service);
        of_service
            .filter(|t| t.desired <= Desired::Running && !t.status.state.is_terminal())
            .count()
    };
    let Some(own) = task.node else { return Ok(()) };
    let service = state.service(task.service).filter(|s| !changes(state, s));
    let Some(service) = service.filter(|s| !has_volumes(&s.spec)) else { return Ok(()) };
    // The zone comes before the node.
    let placement = service.spec.task_template.placement.as_ref();
    if placement.is_some_and(|p| !p.preferences.is_empty()) {
        return Ok(());
    }
    let here = on(own);
    if here < UNEVEN || was_refused(state, task) {
        return Ok(());
    }
    let time = super::leader_time(world);
    for id in takers(state, task).into_iter().filter(|id| *id != own) {
        let Some(node) = state.node(id) else { continue };
        // It may have become eligible only after planning; and nodes where the service fails are avoided.
        let news = time.since(node.meta.updated_at.max(node.status.since)) < RECENT
            || state.tasks_on(id).any(|t| has_just_ended(t, time));
        let fails = state.tasks_on(id).any(|t| {
            t.service == task.service
                && matches!(t.status.state, TaskState::Failed | TaskState::Rejected)
        });
        let there = on(id);
        if !news && !fails && there + UNEVEN <= here {
            return Err(format!(
                "task {} was put on {own} with {here} of its service, {id} has {there}",
                task.id
            ));
        }
    }
    Ok(())
}

/// Whether the task's container is as the service wants it. Constraints are judged by the node it is on, and
/// aliases are names of the cluster's DNS.
pub(super) fn is_as_wanted(service: &Service, task: &Task) -> bool {
    let made_of = |version| {
        let mut template = Template::clone(service.templates.get(&version)?);
        template.task.networks.iter_mut().for_each(|network| network.aliases.clear());
        Some(Template {
            task: TaskSpec { placement: None, restart_policy: None, ..template.task },
            ..template
        })
    };
    task.template == service.template || made_of(task.template) == made_of(service.template)
}

/// The constraint that the node does not meet, of those that the simulated users write. Checked
/// independently of the planner.
pub(super) fn violated<'a>(placement: &'a Placement, node: &Node) -> Option<&'a str> {
    let zone = node.spec.labels.get("zone").map_or("", String::as_str);
    placement.constraints.iter().map(String::as_str).find(|constraint| match *constraint {
        "node.labels.zone==a" => zone != "a",
        "node.labels.zone!=a" => zone == "a",
        "node.labels.zone!=b" => zone == "b",
        "node.role!=manager" => node.spec.role == Role::Manager,
        "node.role==worker" => node.spec.role != Role::Worker,
        "node.labels.disk!=slow" => node.spec.labels.get("disk").is_some_and(|disk| disk == "slow"),
        "node.labels.disk==fast" => node.spec.labels.get("disk").is_none_or(|disk| disk != "fast"),
        "node.hostname!=w5" => node.description.hostname == "w5",
        _ => false,
    })
}
