//! The planner's work queue: dirty keys and timers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use model::object::{NodeState, Revision, Service, Slot};
use model::{FeatureLevel, Millis, NodeId, ServiceId, Timestamp};

use super::slot_cache::SlotCache;
use crate::State;
use crate::command::{AppliedEntry, ObjectRef};
use crate::one_shot::is_migration;
use crate::released::level2;
use crate::volumes::exclusive::releases_data;

/// The planner's pending work, in the leader's memory. A new leader starts with everything dirty.
#[derive(Clone, Debug, Default)]
pub struct WorkQueue {
    pub(super) services: BTreeSet<ServiceId>,
    /// The services that the last plan took.
    pub(super) planned: Vec<ServiceId>,
    /// Where an interrupted pass continues, so that busy services with low ids starve no others.
    pub(super) resume_after: Option<ServiceId>,
    /// A service without an entry is planned in full.
    pub(super) slots: BTreeMap<ServiceId, SlotCache>,
    pub(super) nodes: BTreeSet<NodeId>,
    /// Capacity may have been freed: replan every service that waits for it.
    room: bool,
    /// Services with a stop that waits for their disruption budget.
    pub(super) over_budget: BTreeSet<ServiceId>,
    /// Services whose update waits for a node's next heartbeat.
    pub(super) unconfirmed: BTreeMap<NodeId, BTreeSet<ServiceId>>,
    pub(super) timers: Timers,
    /// When the next node may become silent.
    pub(super) nodes_at: Option<Timestamp>,
    /// A draining task or a node changed.
    pub(super) drain: bool,
    /// A node may have acknowledged something while a task drains.
    pub(super) acknowledged: bool,
    /// A node that lacks this revision, the oldest that a draining task waits for.
    pub(super) drain_blocker: Option<(NodeId, Revision)>,
    /// A node or the cluster changed: the rotation of the authority may be complete.
    pub(super) trust: bool,
    /// When the next draining task may stop although not every node has acknowledged.
    pub(super) drain_at: Option<Timestamp>,
    /// When the next lease may be released.
    pub(super) leases_at: Option<Timestamp>,
    /// The level last seen. It decides what dependencies hold back.
    level: Option<FeatureLevel>,
    /// For each running rollout, as last seen: the least monitor time, and whether answers count.
    rollout_terms: BTreeMap<ServiceId, (Millis, bool)>,
}

/// One wake-up time for each service.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timers {
    by_service: BTreeMap<ServiceId, Timestamp>,
    by_time: BTreeSet<(Timestamp, ServiceId)>,
}

impl Timers {
    pub(crate) fn set(&mut self, service: ServiceId, at: Timestamp) {
        if let Some(old) = self.by_service.insert(service, at) {
            self.by_time.remove(&(old, service));
        }
        self.by_time.insert((at, service));
    }

    pub(crate) fn first(&self) -> Option<Timestamp> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Takes the service that has been due for longest.
    pub(crate) fn pop_due(&mut self, now: Timestamp) -> Option<ServiceId> {
        self.first().filter(|at| *at <= now)?;
        let (_, service) = self.by_time.pop_first()?;
        self.by_service.remove(&service);
        Some(service)
    }
}

impl WorkQueue {
    /// All there is: at the start of a leadership, and now and then as a safety net.
    pub fn everything(&mut self, state: &State) {
        self.services.extend(state.services().map(|s| s.id));
        self.slots.clear();
        self.note_rollout_terms(state);
        self.level = Some(state.level());
        self.all_but_services(state);
    }

    /// Puts back the work of the last plan, which may not be in the log.
    pub fn retry(&mut self, state: &State) {
        for service in self.planned.drain(..) {
            self.services.insert(service);
            self.slots.remove(&service);
        }
        self.all_but_services(state);
    }

    fn all_but_services(&mut self, state: &State) {
        self.nodes.extend(state.nodes().map(|n| n.id));
        self.room = true;
        self.nodes_at = None;
        self.drain = true;
        self.trust = true;
        self.note_leases(state);
    }

    fn note_leases(&mut self, state: &State) {
        self.leases_at = (state.lease_count() > 0).then_some(Timestamp(0));
    }

    /// Marks the keys that an applied entry touches. `state` includes the entry.
    pub fn note(&mut self, state: &State, applied: &AppliedEntry) {
        if !self.over_budget.is_empty() && may_change_budgets(state, applied) {
            self.services.extend(std::mem::take(&mut self.over_budget));
        }
        if self.level.replace(state.level()).is_some_and(|level| level != state.level()) {
            self.services.extend(state.services().map(|s| s.id));
        }
        if applied.changes.is_empty() || applied.changes.iter().any(|it| it.task.is_none()) {
            self.note_rollout_terms(state);
        }
        self.room |= applied.volumes_changed;
        let mut last_service = None;
        for change in &applied.changes {
            match change.object {
                ObjectRef::Task(_) => {
                    let Some(place) = &change.task else { continue };
                    self.note_slot(place.service, place.slot);
                    if last_service.replace(place.service) != Some(place.service)
                        && let Some(service) = state.service(place.service)
                    {
                        self.note_dependents(state, &service.spec.name);
                        if is_migration(state, service) {
                            self.note_dependencies(state, service);
                        }
                    }
                    let task = place.after.as_ref();
                    let ended = task.is_none_or(|t| t.status.state.is_terminal());
                    self.room |= ended;
                    if ended && place.before.as_ref().is_some_and(|t| state.may_hold_lease(t)) {
                        self.note_leases(state);
                    }
                    self.room |= task.is_some_and(|t| releases_data(state, t));
                    self.drain |= task.is_some_and(|t| t.drain.is_some());
                }
                ObjectRef::Service(id) => {
                    self.services.insert(id);
                    if !change.is_scaling {
                        self.slots.remove(&id);
                    }
                    self.note_dependents(state, &change.name);
                    if let Some(service) = state.service(id) {
                        // It may have been what made one of them a migration.
                        for other in dependencies(state, service) {
                            self.services.insert(other.id);
                            self.note_dependencies(state, other);
                        }
                    }
                    // With another spec it may have given an address back. (A step of its rollout
                    // writes no version.)
                    let written = |s: &Service| s.meta.version.0 == applied.revision.0;
                    self.room |= state.service(id).is_none_or(|s| written(s));
                }
                ObjectRef::Node(id) => self.note_changed_node(state, id),
                ObjectRef::Network(_) => self.room = true,
                ObjectRef::Cluster => {
                    self.trust = true;
                    // Tasks may no longer need encryption.
                    self.room |= state.mesh().is_some();
                    // The heartbeat period may have changed.
                    self.nodes_at = None;
                    self.services.extend(state.unreachable_services());
                }
                _ => {}
            }
        }
    }

    /// A rollout's terms also change with its stack's revision and other services.
    fn note_rollout_terms(&mut self, state: &State) {
        let before = std::mem::take(&mut self.rollout_terms);
        for service in state.updating().filter_map(|id| state.service(id)) {
            let terms =
                (state.verify_time(service).unwrap_or_default(), state.judges_answers(service));
            if before.get(&service.id) != Some(&terms) {
                self.services.insert(service.id);
                self.slots.remove(&service.id);
            }
            self.rollout_terms.insert(service.id, terms);
        }
    }

    /// Marks the services that depend on this one, also through others.
    fn note_dependents(&mut self, state: &State, name: &str) {
        let mut todo: Vec<ServiceId> = state.dependents(name).collect();
        let mut seen = BTreeSet::new();
        while let Some(id) = todo.pop() {
            if let Some(service) = state.service(id).filter(|_| seen.insert(id)) {
                todo.extend(state.dependents(&service.spec.name));
            }
        }
        // A migration waits for a removed service of its name.
        self.services
            .extend(state.service_named(name).filter(|_| !seen.is_empty()).map(|it| it.id));
        self.services.extend(seen);
    }

    /// Their rollouts wait while the service is a running migration.
    fn note_dependencies(&mut self, state: &State, service: &Service) {
        self.services.extend(dependencies(state, service).map(|other| other.id));
    }

    fn note_changed_node(&mut self, state: &State, id: NodeId) {
        self.nodes.insert(id);
        self.drain = true;
        self.trust = true;
        self.room = true;
        for task in state.tasks_on(id) {
            self.note_slot(task.service, task.slot);
        }
        for service in state.global_services() {
            self.note_slot(service, Slot::Node(id));
        }
    }

    fn note_slot(&mut self, service: ServiceId, slot: Slot) {
        self.services.insert(service);
        if let Some(cache) = self.slots.get_mut(&service) {
            cache.mark_dirty(slot);
        }
    }

    /// A frame of a node's agent: it may be up again, or have acknowledged what a stop waits for.
    /// Call [`super::Liveness::heard`] and the like first. Cheap if nothing changed.
    pub fn note_heartbeat(&mut self, state: &State, node: NodeId) {
        if state.node(node).is_some_and(|n| n.status.state != NodeState::Ready) {
            self.nodes.insert(node);
        }
        self.services.extend(self.unconfirmed.remove(&node).unwrap_or_default());
        self.acknowledged |= state.draining().next().is_some();
    }

    /// How long the node may be silent has changed: it has a session ([`super::Liveness::began`]), or it was
    /// found out whether its host answers ([`super::Liveness::answers`]).
    pub fn note_host(&mut self, node: NodeId) {
        self.nodes.insert(node);
    }

    /// Whether services wait to be planned.
    #[must_use]
    pub fn has_services(&self) -> bool {
        !self.services.is_empty()
    }

    /// Nothing is due at `now`.
    #[must_use]
    pub fn is_idle(&self, now: Timestamp) -> bool {
        self.services.is_empty()
            && self.nodes.is_empty()
            && !self.room
            && !self.drain
            && !self.acknowledged
            && !self.trust
            && self.next().is_none_or(|at| at > now)
    }

    /// Takes the next service to plan.
    pub(super) fn pop_service(&mut self) -> Option<ServiceId> {
        let next = |id| self.services.range((Excluded(id), Unbounded)).next().copied();
        self.resume_after = self.resume_after.and_then(next);
        match self.resume_after {
            Some(id) => self.services.take(&id),
            None => self.services.pop_first(),
        }
    }

    /// Marks services dirty whose timer has expired or that may now have capacity.
    pub(super) fn take_due(&mut self, state: &State, now: Timestamp) {
        self.services.extend(std::iter::from_fn(|| self.timers.pop_due(now)));
        if std::mem::take(&mut self.room) {
            self.services.extend(state.services_waiting_for_room());
            // Below level 3 they have no standby that waits for room; two nodes fail over sooner.
            if level2::omits_standbys(state) || state.nodes().len() <= 2 {
                self.services.extend(state.unreachable_services());
            } else {
                // An update may have deferred a slot that has no standby yet.
                let is_updating =
                    |id: &ServiceId| state.service(*id).is_some_and(|it| it.has_open_rollout());
                self.services.extend(state.unreachable_services().filter(is_updating));
            }
        }
    }

    /// The earliest time at which something is due.
    pub(super) fn next(&self) -> Option<Timestamp> {
        let timer = self.timers.first();
        [timer, self.nodes_at, self.drain_at, self.leases_at].into_iter().flatten().min()
    }
}

/// What the service depends on, or did before its last update.
fn dependencies<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a Service> {
    let specs = service.previous_spec.iter().chain([&service.spec]);
    specs
        .flat_map(|spec| &spec.depends_on)
        .filter_map(move |it| state.service_named(&it.service).map(|other| &**other))
}

/// A service may have joined or left a group, or a member may have come or gone.
fn may_change_budgets(state: &State, applied: &AppliedEntry) -> bool {
    applied.changes.iter().any(|change| {
        let service = change.task.as_ref().and_then(|task| state.service(task.service));
        matches!(change.object, ObjectRef::Service(_) | ObjectRef::Node(_))
            || service.is_some_and(|service| state.disruption_budget(service).is_some())
    })
}
