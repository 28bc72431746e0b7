//! The simulator's invariants, each in its own file with an id and a description.
//!
//! Cheap checks run after every event that could violate them; those that read the full state run
//! periodically.

#[macro_use]
mod coverage;

mod address_quarantine;
mod addresses;
mod agents_reconnect;
mod as_written;
mod at_most_one;
mod attempts;
mod automation;
mod back_off;
mod budget;
mod canary_share;
mod certificates_kept;
mod concurrency_limit;
mod data_current;
mod deltas_add_up;
mod deltas_sent;
mod dependencies_first;
mod disruption_budget;
mod dns_correct;
mod drain_budget;
mod drained_before_stopped;
mod events_handled;
mod failover;
mod fence;
mod healthy_nodes_kept;
mod history;
mod hooks;
mod incremental_planning;
mod interrupted;
mod jobs;
mod last_resort;
mod leak;
mod liveness;
mod never_empty;
mod node_timeout;
mod one_holder;
mod one_live;
mod one_writer;
mod orders;
mod orders_arrive;
mod orders_obeyed;
mod paused;
mod placement_valid;
mod prepared_first;
mod probes_obeyed;
mod progress;
mod quiet;
mod ranks;
mod rebalancing_bounded;
mod rejection_atomic;
mod replacements_first;
mod replicas;
mod reports;
mod routes;
mod scale_down_order;
mod scale_down_preview;
mod scaling_bounded;
mod schedule_kept;
mod secrets;
mod serving_floor;
mod starts_first;
mod update_gives_up;
mod update_outcome;
mod verdict;
mod volumes;
mod waiting_reasons;
mod watch;
mod writes;

use agent_core::worker::TaskStep;
use model::object::{Audience, AutomationStatus, Task, Trial};
use model::wire::session::TaskReport;
use model::{TaskId, Timestamp};
use orchestrator_core::command::AppliedEntry;
use orchestrator_core::leader::OutgoingFrame;
use orchestrator_core::{Batch, Entry, State};

use super::engine::StepFate;
use super::world::{Broken, SimCluster};

pub(super) use automation::{
    after_automation, after_probes, automation_settled, probes_settled, scaling_settled,
    traffic_settled,
};
use budget::config_of;
pub(super) use canary_share::{BAD_VERSION, is_bad};
pub use coverage::Coverage;
use failover::is_silent;
pub(super) use leak::nothing_left;
pub(super) use liveness::{all_active_and_settled, settled};
pub(super) use never_empty::note_consent;
pub(super) use quiet::{may_continue, records_success};
pub(super) use volumes::note_move;
pub use watch::Watch;
pub(super) use watch::after_election;
use watch::{TaskMove, TaskSnapshot, is_dealt_with, moves, note_room};

/// Every invariant: its id and description.
pub const INVARIANTS: &[(&str, &str)] = &[
    addresses::DESCRIPTION,
    orders_arrive::DESCRIPTION,
    concurrency_limit::DESCRIPTION,
    attempts::DESCRIPTION,
    at_most_one::DESCRIPTION,
    back_off::DESCRIPTION,
    starts_first::DESCRIPTION,
    prepared_first::DESCRIPTION,
    budget::DESCRIPTION,
    serving_floor::DESCRIPTION,
    incremental_planning::DESCRIPTION,
    drained_before_stopped::DESCRIPTION,
    drain_budget::DESCRIPTION,
    disruption_budget::DESCRIPTION,
    update_outcome::DESCRIPTION,
    waiting_reasons::DESCRIPTION,
    fence::DESCRIPTION,
    dependencies_first::DESCRIPTION,
    node_timeout::DESCRIPTION,
    failover::DESCRIPTION,
    update_gives_up::DESCRIPTION,
    history::DESCRIPTION,
    hooks::DESCRIPTION,
    interrupted::DESCRIPTION,
    jobs::DESCRIPTION,
    leak::DESCRIPTION,
    liveness::DESCRIPTION,
    dns_correct::DESCRIPTION,
    events_handled::DESCRIPTION,
    one_holder::DESCRIPTION,
    one_live::DESCRIPTION,
    one_writer::DESCRIPTION,
    orders::DESCRIPTION,
    placement_valid::DESCRIPTION,
    progress::DESCRIPTION,
    deltas_add_up::DESCRIPTION,
    deltas_sent::DESCRIPTION,
    quiet::DESCRIPTION,
    ranks::DESCRIPTION,
    agents_reconnect::DESCRIPTION,
    rejection_atomic::DESCRIPTION,
    replicas::DESCRIPTION,
    reports::DESCRIPTION,
    address_quarantine::DESCRIPTION,
    routes::DESCRIPTION,
    secrets::DESCRIPTION,
    scale_down_order::DESCRIPTION,
    orders_obeyed::DESCRIPTION,
    verdict::DESCRIPTION,
    volumes::DESCRIPTION,
    never_empty::DESCRIPTION,
    data_current::DESCRIPTION,
    healthy_nodes_kept::DESCRIPTION,
    writes::DESCRIPTION,
    as_written::DESCRIPTION,
    schedule_kept::DESCRIPTION,
    scaling_bounded::DESCRIPTION,
    rebalancing_bounded::DESCRIPTION,
    canary_share::DESCRIPTION,
    certificates_kept::DESCRIPTION,
    probes_obeyed::DESCRIPTION,
];

/// The rules of rolling updates apply only once a trial is over.
fn is_on_trial(service: &model::object::Service) -> bool {
    Trial::of(service).is_some()
}

fn audience(state: &State, task: &Task) -> Option<Audience> {
    let service = state.service(task.service)?;
    Some(AutomationStatus::in_force(service).audience(service, task.template))
}

fn named((id, _): (&str, &str), result: Result<(), String>) -> Result<(), Broken> {
    result.map_err(|why| (id.to_owned(), why))
}

/// Checks after every entry of the log.
pub(super) fn after_entry(
    world: &mut SimCluster,
    entry: &Entry,
    applied: &AppliedEntry,
) -> Result<(), Broken> {
    named(progress::DESCRIPTION, progress::check(world, entry, applied))?;
    named(as_written::DESCRIPTION, as_written::check(world, entry, applied))?;
    named(verdict::DESCRIPTION, verdict::check_written(world, entry))?;
    let moves = moves(world, applied);
    let clock = world.managers.newest().clock();
    named(ranks::DESCRIPTION, ranks::check(&moves, clock))?;
    named(placement_valid::DESCRIPTION, placement_valid::check(world, entry, &moves))?;
    named(placement_valid::DESCRIPTION, last_resort::check(world, entry, &moves))?;
    named(never_empty::DESCRIPTION, never_empty::check(world, &moves))?;
    named(volumes::DESCRIPTION, volumes::check(world, entry, &moves))?;
    named(budget::DESCRIPTION, budget::check(world, entry, &moves))?;
    named(starts_first::DESCRIPTION, starts_first::check(world, entry, &moves))?;
    named(prepared_first::DESCRIPTION, prepared_first::check(world, &moves))?;
    named(back_off::DESCRIPTION, back_off::check(world, entry, &moves))?;
    named(interrupted::DESCRIPTION, interrupted::check(world, entry, &moves))?;
    named(jobs::DESCRIPTION, jobs::check(world, entry, &moves))?;
    named(address_quarantine::DESCRIPTION, address_quarantine::check(world, &moves))?;
    named(update_gives_up::DESCRIPTION, update_gives_up::check(world, &moves))?;
    named(update_outcome::DESCRIPTION, update_outcome::check(world, entry, applied, &moves))?;
    named(
        dependencies_first::DESCRIPTION,
        dependencies_first::check(world, entry, applied, &moves),
    )?;
    named(scale_down_order::DESCRIPTION, scale_down_order::check(world, entry, &moves))?;
    named(scale_down_order::DESCRIPTION, paused::check(world, entry, &moves))?;
    named(
        drained_before_stopped::DESCRIPTION,
        drained_before_stopped::check_plan(world, entry, &moves),
    )?;
    named(drain_budget::DESCRIPTION, drain_budget::check(world, &moves))?;
    named(failover::DESCRIPTION, failover::check(world, entry, &moves))?;
    named(disruption_budget::DESCRIPTION, disruption_budget::check(world, &moves))?;
    named(history::DESCRIPTION, history::check(world, entry, applied))?;
    serving_floor::note(world, applied, &moves);
    note_room(world, applied, &moves);
    world.watch.entries += 1;
    // A full check is linear in the size of the state.
    let tasks = world.managers.newest().tasks().len();
    if world.watch.entries >= 64 + tasks / 4 {
        world.watch.entries = 0;
        named(one_holder::DESCRIPTION, one_holder::check(world))?;
        named(addresses::DESCRIPTION, addresses::check(world))?;
        named(writes::DESCRIPTION, writes::check(world))?;
    }
    Ok(())
}

/// Checks a fully rejected entry; `before` is the leader's state before it.
pub(super) fn after_refusal(
    world: &SimCluster,
    before: Option<State>,
    entry: &Entry,
    applied: &AppliedEntry,
) -> Result<(), Broken> {
    named(rejection_atomic::DESCRIPTION, rejection_atomic::check(world, before, entry, applied))
}

/// Up to this many hosts, a full check is cheap.
const FEW_HOSTS: usize = 16;

/// Checks a frame that the leader sends.
pub(super) fn before_sending(world: &mut SimCluster, sent: &OutgoingFrame) -> Result<(), Broken> {
    named(deltas_sent::DESCRIPTION, deltas_sent::check_frame(world, sent))
}

/// Checks when the leader has sent what was applied.
pub(super) fn after_handing_out(
    world: &mut SimCluster,
    applied: &[AppliedEntry],
) -> Result<(), Broken> {
    named(deltas_sent::DESCRIPTION, deltas_sent::check_applied(world, applied))?;
    world.watch.handed_out += 1;
    // Each node's orders, checked in turn, grow with the cluster.
    if world.hosts.len() <= FEW_HOSTS && std::mem::take(&mut world.watch.told_apart) {
        named(deltas_add_up::DESCRIPTION, deltas_add_up::check_all(world))?;
    }
    let every = (world.hosts.len() as u64 * 2).max(32);
    if world.watch.handed_out.is_multiple_of(every) {
        world.watch.turn += 1;
        named(deltas_add_up::DESCRIPTION, deltas_add_up::check(world))?;
        named(orders::DESCRIPTION, orders::check_one(world))?;
    }
    Ok(())
}

/// Checks when the planner had nothing to propose.
pub(super) fn after_an_empty_plan(world: &mut SimCluster) -> Result<(), Broken> {
    named(failover::DESCRIPTION, failover::check_left(world))?;
    world.watch.empty_plans += 1;
    let every = if world.hosts.len() <= FEW_HOSTS { 16 } else { 32 };
    if world.watch.empty_plans.is_multiple_of(every) {
        named(incremental_planning::DESCRIPTION, incremental_planning::check(world))?;
    }
    if world.watch.empty_plans.is_multiple_of(32) {
        idle(world)?;
    }
    Ok(())
}

/// Runs a full check when there is nothing to plan.
fn idle(world: &SimCluster) -> Result<(), Broken> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    named(waiting_reasons::DESCRIPTION, waiting_reasons::check(world))?;
    named(drain_budget::DESCRIPTION, drain_budget::check_left(state))?;
    named(update_outcome::DESCRIPTION, update_outcome::check_left(state))?;
    named(scale_down_order::DESCRIPTION, scale_down_preview::check(world))?;
    named(verdict::DESCRIPTION, verdict::check(world))
}

/// Checks the planner's proposals.
pub(super) fn after_planning(world: &SimCluster, batches: &[Batch]) -> Result<(), Broken> {
    named(deltas_sent::DESCRIPTION, deltas_sent::check_planned(world))?;
    named(
        rebalancing_bounded::DESCRIPTION,
        rebalancing_bounded::check(world.managers.newest(), batches),
    )?;
    named(node_timeout::DESCRIPTION, node_timeout::check_plan(world, batches))?;
    named(
        drained_before_stopped::DESCRIPTION,
        drained_before_stopped::check_stops(world, batches),
    )?;
    named(placement_valid::DESCRIPTION, replacements_first::check(world, batches))?;
    named(healthy_nodes_kept::DESCRIPTION, healthy_nodes_kept::check(world, batches))
}

/// Periodic checks, run on every user request and fault.
pub(super) fn now_and_then(world: &SimCluster) -> Result<(), Broken> {
    named(node_timeout::DESCRIPTION, node_timeout::check(world))?;
    named(agents_reconnect::DESCRIPTION, agents_reconnect::check(world))
}

/// Called when a host receives a delta with a gap.
pub(super) fn after_gap(world: &SimCluster, host: usize) -> Result<(), Broken> {
    named(orders_arrive::DESCRIPTION, orders_arrive::check_gap(world, host))
}

/// Checks whether every node has been told all that it should know.
pub(super) fn all_delivered(world: &SimCluster) -> Result<(), Broken> {
    named(deltas_add_up::DESCRIPTION, deltas_add_up::check_all(world))
}

/// Checks when a host has accepted orders.
pub(super) fn after_orders(world: &mut SimCluster, host: usize) -> Result<(), Broken> {
    named(fence::DESCRIPTION, fence::check(world, host))?;
    named(orders_arrive::DESCRIPTION, orders_arrive::check(world, host))?;
    if let Some(orders) = &world.hosts[host].orders {
        named(canary_share::DESCRIPTION, canary_share::check(world.managers.newest(), orders))?;
    }
    named(routes::DESCRIPTION, routes::check(world, host))
}

/// Checks accepted orders that contain tasks or their files.
pub(super) fn after_orders_of_tasks(world: &SimCluster, host: usize) -> Result<(), Broken> {
    named(secrets::DESCRIPTION, secrets::check(world, host))
}

/// Checks when a container's process has started.
pub(super) fn after_start(world: &mut SimCluster, host: usize, task: TaskId) -> Result<(), Broken> {
    never_empty::note_start(world, host, task);
    named(reports::DESCRIPTION, reports::check_start(world, host, task))?;
    named(one_live::DESCRIPTION, one_live::check(world, host, task))?;
    named(back_off::DESCRIPTION, back_off::check_start(world, task))
}

/// Checks the programs of one service that run now, each with whether it was started under a lease.
pub(super) fn after_lease_round(programs: &[(TaskId, bool)]) -> Result<(), Broken> {
    named(at_most_one::DESCRIPTION, at_most_one::check(programs))
}

/// Lets the running tasks write to their volumes, and checks what they find there.
pub(super) fn write_data(world: &mut SimCluster) -> Result<(), Broken> {
    named(data_current::DESCRIPTION, data_current::check(world))
}

/// Checks before an engine stops a running container for its agent.
pub(super) fn before_stop(world: &mut SimCluster, task: TaskId) -> Result<(), Broken> {
    named(serving_floor::DESCRIPTION, serving_floor::check(world, task))
}

/// Notes that a container's process has ended by itself.
pub(super) fn after_exit(world: &mut SimCluster, task: TaskId, code: i64) {
    back_off::note_exit(world, task, code);
}

/// Checks before an agent takes a step.
pub(super) fn before_step(
    world: &SimCluster,
    host: usize,
    task: TaskId,
    step: &TaskStep,
) -> Result<(), Broken> {
    named(orders_obeyed::DESCRIPTION, orders_obeyed::check(world, host, task, step))?;
    named(concurrency_limit::DESCRIPTION, concurrency_limit::check(world, host, task, step))?;
    named(one_writer::DESCRIPTION, one_writer::check(world, host, task, step))?;
    named(hooks::DESCRIPTION, hooks::check(world, host, task, step))?;
    named(
        drained_before_stopped::DESCRIPTION,
        drained_before_stopped::check(world, host, task, step),
    )
}

/// Checks when an agent asks its engine for all containers.
pub(super) fn before_listing(world: &SimCluster, host: usize) -> Result<(), Broken> {
    named(events_handled::DESCRIPTION, events_handled::check(world, host))
}

/// Checks after an agent has started all its planned steps.
pub(super) fn after_steps(world: &SimCluster, host: usize) -> Result<(), Broken> {
    named(concurrency_limit::DESCRIPTION, concurrency_limit::check_pulls(world, host))
}

/// Checks the result of a step.
pub(super) fn after_step(
    world: &mut SimCluster,
    task: TaskId,
    step: &TaskStep,
    fate: StepFate,
) -> Result<(), Broken> {
    if matches!(fate, StepFate::Done | StepFate::DoneUnheard) {
        hooks::note(world, task, step);
    }
    named(attempts::DESCRIPTION, attempts::note(world, task, step, fate))
}

/// Checks an agent's reports.
pub(super) fn before_reports(
    world: &SimCluster,
    host: usize,
    reports: &[TaskReport],
) -> Result<(), Broken> {
    named(hooks::DESCRIPTION, hooks::check_reports(world, host, reports))?;
    named(reports::DESCRIPTION, reports::check(world, host, reports))
}

/// Checks while nothing breaks: a leader that is idle must have nothing to do.
pub(super) fn in_peace(world: &SimCluster) -> Result<(), Broken> {
    let idle = world.managers.leader.as_ref().is_some_and(|l| {
        let time = world.now + l.ahead;
        let due = l.wake_at.is_some_and(|at| at <= time);
        l.planned == 0 && l.unseen.is_empty() && l.work_queue.is_idle(time) && !due
    });
    if !idle {
        return Ok(());
    }
    named(incremental_planning::DESCRIPTION, incremental_planning::check(world))?;
    self::idle(world)
}

/// Checks a few seconds after convergence.
pub(super) fn quiet(world: &SimCluster, plans_before: u64) -> Result<(), Broken> {
    named(quiet::DESCRIPTION, quiet::check(world, plans_before))?;
    named(deltas_add_up::DESCRIPTION, deltas_add_up::check_all(world))?;
    named(dns_correct::DESCRIPTION, dns_correct::check(world))
}

/// Lets every manager catch up and compares.
pub(super) fn replicas_agree(world: &mut SimCluster) -> Result<(), Broken> {
    named(replicas::DESCRIPTION, replicas::check(world))
}

/// Compares the acknowledged writes with the state.
pub(super) fn writes_kept(world: &SimCluster) -> Result<(), Broken> {
    named(writes::DESCRIPTION, writes::check(world))
}

/// The leader's time, for comparison with timestamps in entries.
fn leader_time(world: &SimCluster) -> Timestamp {
    world.managers.leader.as_ref().map_or(world.now, |leader| world.now + leader.ahead)
}
