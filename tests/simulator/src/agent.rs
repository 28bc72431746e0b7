//! Simulated agents: they find the leader, accept orders, drive the engine, and report.

use std::collections::{BTreeMap, VecDeque};

use agent_core::acceptance::{self, Acceptance};
use agent_core::session::{self, SessionEffect};
use agent_core::worker::{Mark, ObservedContainer, StepOutcome, TaskStep};
use model::object::Revision;
use model::wire::orders::{Orders, OrdersDelta};
use model::{Millis, TaskId};

use super::event::SimEvent;
use super::invariant;
use super::world::{Broken, SimCluster};

/// The interval between full container listings, which catch missed events.
const RELIST_MS: u64 = 10_000;
/// How long managers wait for an agent that was stopped gracefully: the product's default.
const RESTART_TIMEOUT: Millis = Millis(60_000);

impl SimCluster {
    /// Something happened to a host's session, or time has passed for it.
    pub(super) fn session(
        &mut self,
        host: usize,
        event: session::SessionEvent,
    ) -> Result<(), Broken> {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            if !self.hosts[host].up {
                return Ok(());
            }
            for effect in self.hosts[host].decide(event, self.now) {
                events.extend(self.carry_out(host, effect)?);
            }
        }
        if self.hosts[host].up {
            self.session_sleeps(host);
        }
        Ok(())
    }

    /// Stops the agent gracefully: it sends a goodbye to its leader, if any.
    pub(super) fn stop_agent(&mut self, host: usize, wait: u64) -> Result<(), Broken> {
        let known = &mut self.hosts[host];
        if !known.up {
            return Ok(());
        }
        known.stops_for = wait;
        if known.session.is_none() {
            self.agent_stopped(host);
            return Ok(());
        }
        let farewell = session::Farewell::BackWithin(RESTART_TIMEOUT);
        self.session(host, session::SessionEvent::Leave { farewell })
    }

    fn agent_stopped(&mut self, host: usize) {
        let known = &mut self.hosts[host];
        let (id, wait) = (known.node, std::mem::take(&mut known.stops_for));
        known.crash();
        // Without faults, waits are short.
        self.later(if self.breaking { wait } else { 1 }, SimEvent::HostUp(host));
        let node = self.managers.leading().and_then(|(_, state)| state.node(id));
        if node.is_some_and(|node| node.status.absence.is_some()) {
            self.hosts[host].awaited_until = self.now + Millis(RESTART_TIMEOUT.0 - 5_000);
        }
    }

    /// Sleep until the session's wake-up time, or the next event.
    fn session_sleeps(&mut self, host: usize) {
        let known = &mut self.hosts[host];
        let at = known.talks.wake_at().max(self.now + Millis(1));
        if known.session_wake_at.is_none_or(|planned| planned > at || planned <= self.now) {
            known.session_wake_at = Some(at);
            let (life, wait) = (known.life, at.since(self.now).0);
            self.later(wait, SimEvent::Wake { host, life });
        }
    }

    /// The session's timer has fired.
    pub(super) fn session_wakes(&mut self, host: usize, life: u64) -> Result<(), Broken> {
        let known = &mut self.hosts[host];
        if known.life != life || known.session_wake_at.is_none_or(|at| at > self.now) {
            return Ok(());
        }
        known.session_wake_at = None;
        self.session(host, session::SessionEvent::Poll)
    }

    fn carry_out(
        &mut self,
        host: usize,
        effect: SessionEffect,
    ) -> Result<Option<session::SessionEvent>, Broken> {
        match effect {
            SessionEffect::Call { call, address, have } => self.call(host, call, &address, have),
            SessionEffect::HangUp { call } => {
                if let Some(session) = self.hosts[host].line(Some(call)) {
                    self.hosts[host].lines.remove(&session);
                    self.notify_end(host, session);
                }
            }
            SessionEffect::Send { frame, .. } => self.to_leader(host, *frame),
            SessionEffect::Orders { orders } => return self.full_orders(host, orders),
            SessionEffect::Delta { delta } => return self.changed_orders(host, *delta),
            SessionEffect::Began { .. } => {
                let known = &mut self.hosts[host];
                known.session = known.line(known.talks.call());
                known.told = false;
                known.gap_since = None;
            }
            SessionEffect::Lost { why: session::SessionEnd::Left }
                if self.hosts[host].stops_for > 0 =>
            {
                self.agent_stopped(host);
            }
            SessionEffect::Lost {
                why: session::SessionEnd::Removed | session::SessionEnd::Left,
            } => self.removed(host),
            SessionEffect::Lost { .. } => {
                let known = &mut self.hosts[host];
                (known.session, known.gap_since, known.lost_at) = (None, None, self.now);
            }
            SessionEffect::Open { .. } => {}
            SessionEffect::ExtendLeases { renewal } => self.extend_leases(host, &renewal),
        }
        Ok(None)
    }

    /// The cluster does not know the node any more, or it has left: it cleans up and joins again.
    fn removed(&mut self, host: usize) {
        let known = &mut self.hosts[host];
        known.crash();
        known.disk = super::host::SimDisk::default();
        known.removed = true;
        known.forgot = true;
        known.engine.containers.clear();
        self.later(1_000, SimEvent::Rejoin(host));
    }

    fn full_orders(
        &mut self,
        host: usize,
        orders: Box<Orders>,
    ) -> Result<Option<session::SessionEvent>, Broken> {
        let known = &mut self.hosts[host];
        let have = known.orders.as_ref().map(|orders| orders.fence);
        if acceptance::snapshot(have, orders.fence) == Acceptance::Old {
            return Ok(Some(session::SessionEvent::Old));
        }
        known.orders = Some(*orders);
        known.gap_since = None;
        known.told = true;
        self.obey(host, true)?;
        Ok(None)
    }

    fn changed_orders(
        &mut self,
        host: usize,
        delta: OrdersDelta,
    ) -> Result<Option<session::SessionEvent>, Broken> {
        let known = &mut self.hosts[host];
        let have = known.orders.as_ref().map(|orders| orders.fence);
        // The worker's inputs may have changed.
        let concerns_worker = !known.heard
            || !delta.tasks.is_empty()
            || !delta.secrets.is_empty()
            || !delta.configs.is_empty();
        let taken = match (&mut known.orders, acceptance::delta(have, &delta)) {
            (Some(orders), Acceptance::Take) => orders.take(delta).is_ok(),
            (Some(_) | None, _) => false,
        };
        if !taken {
            known.gap_since.get_or_insert(self.now);
            invariant::after_gap(self, host)?;
            return Ok(Some(session::SessionEvent::Gap));
        }
        known.gap_since = None;
        self.obey(host, concerns_worker)?;
        Ok(None)
    }

    /// Orders have been accepted.
    fn obey(&mut self, host: usize, concerns_worker: bool) -> Result<(), Broken> {
        let known = &mut self.hosts[host];
        known.heard = true;
        known.worker.confirm();
        let life = known.life;
        let revision = known.orders.as_ref().map_or(0, |orders| orders.fence.revision.0);
        let wait = self.random.range(1, 20);
        self.later(wait, SimEvent::Routed { host, life, revision });
        invariant::after_orders(self, host)?;
        if !concerns_worker {
            return Ok(());
        }
        invariant::after_orders_of_tasks(self, host)?;
        self.drive(host)
    }

    /// The connection breaks.
    pub(super) fn shaken(&mut self, host: usize) -> Result<(), Broken> {
        let session = self.hosts[host].session;
        session.map_or(Ok(()), |session| self.hung_up(host, session))
    }

    /// A connection has ended from the other side, or somewhere between.
    pub(super) fn hung_up(&mut self, host: usize, session: u64) -> Result<(), Broken> {
        let call = self.hosts[host].lines.remove(&session);
        self.notify_end(host, session);
        call.map_or(Ok(()), |call| self.session(host, session::SessionEvent::Ended { call }))
    }

    /// The manager at the other end of a connection learns that it has ended, if it can.
    fn notify_end(&mut self, host: usize, session: u64) {
        if !self.hosts[host].cut_from {
            let wait = self.random.range(1, 8);
            self.later(wait, SimEvent::Left { host, session });
        }
    }

    pub(super) fn routed(&mut self, host: usize, life: u64, revision: u64) -> Result<(), Broken> {
        self.scan_volumes(host)?;
        let known = &mut self.hosts[host];
        if known.life != life || known.applied.0 >= revision {
            return Ok(());
        }
        known.applied = Revision(revision);
        self.session(host, session::SessionEvent::Poll)
    }

    /// Now and then the engine is listed again.
    pub(super) fn relist(&mut self, host: usize, life: u64) -> Result<(), Broken> {
        let known = &self.hosts[host];
        if known.life != life || !known.up {
            return Ok(());
        }
        invariant::before_listing(self, host)?;
        self.later(RELIST_MS, SimEvent::Relist { host, life });
        let known = &self.hosts[host];
        if known.engine_up {
            // The answer is on its way while other things happen.
            let (mark, listed) = (known.worker.mark(), known.engine.containers.clone());
            let wait = if self.breaking { self.random.range(0, 400) } else { 1 };
            self.later(wait, SimEvent::Listed { host, life, mark, listed });
        }
        Ok(())
    }

    /// The engine's container list has arrived; it lacks changes since the request.
    pub(super) fn listed(
        &mut self,
        host: usize,
        life: u64,
        mark: Mark,
        listed: BTreeMap<TaskId, ObservedContainer>,
    ) -> Result<(), Broken> {
        let known = &mut self.hosts[host];
        if known.life != life || !known.up || !known.engine_up {
            return Ok(());
        }
        known.worker.see_all(mark, listed);
        self.drive(host)
    }

    /// The worker's timer has fired.
    pub(super) fn wake_host(&mut self, host: usize, life: u64) -> Result<(), Broken> {
        let known = &mut self.hosts[host];
        if known.life != life || known.wake_at.is_none_or(|at| at > self.now) {
            return Ok(());
        }
        known.wake_at = None;
        self.drive(host)
    }

    /// The agent reconciles its containers with its orders.
    pub(super) fn drive(&mut self, host: usize) -> Result<(), Broken> {
        self.scan_volumes(host)?;
        let now = self.now;
        let known = &mut self.hosts[host];
        if known.paused_until > now {
            if known.wake_at.is_none_or(|at| at > known.paused_until) {
                known.wake_at = Some(known.paused_until);
                let (life, wait) = (known.life, known.paused_until.since(now).0);
                self.later(wait, SimEvent::Drive { host, life });
            }
            return Ok(());
        }
        let (true, Some(orders)) = (known.up, &known.orders) else { return Ok(()) };
        let (life, time) = (known.life, known.time(now));
        let planned = super::ports::check_and_plan(&mut known.worker, orders, time);
        let reports = planned.reports;
        let said = !reports.is_empty();
        invariant::before_reports(self, host, &reports)?;
        self.hosts[host].say(reports);
        for effect in planned.effects {
            invariant::before_step(self, host, effect.task, &effect.step)?;
            if effect.step == TaskStep::Abandon {
                self.abandon(host, effect.task);
                continue;
            }
            if matches!(effect.step, TaskStep::Stop { .. }) {
                self.hosts[host].stop_requested.insert(effect.task);
            }
            self.hosts[host].send_spec(effect.task);
            let wait = self.duration(host, effect.task, &effect.step);
            let known = &mut self.hosts[host];
            known.flight += 1;
            let (task, step, flight) = (effect.task, Box::new(effect.step), known.flight);
            known.flights.insert(task, (step.name(), flight));
            self.later(wait, SimEvent::StepEnds { host, life, task, step, flight });
        }
        invariant::after_steps(self, host)?;
        if let Some(at) = planned.wake_at {
            let at = now + Millis(at.since(time).0.max(1));
            let known = &mut self.hosts[host];
            if known.wake_at.is_none_or(|known| known > at) {
                known.wake_at = Some(at);
                let wait = at.since(now).0;
                self.later(wait, SimEvent::Drive { host, life });
            }
        }
        if said { self.session(host, session::SessionEvent::Poll) } else { Ok(()) }
    }

    /// A pull is cancelled; the worker replans immediately.
    fn abandon(&mut self, host: usize, task: TaskId) {
        let known = &mut self.hosts[host];
        known.flights.remove(&task);
        let time = known.time(self.now);
        known.worker.done(task, StepOutcome::Abandoned, time);
        let at = self.now + Millis(1);
        if known.wake_at.is_none_or(|known| known > at) {
            known.wake_at = Some(at);
            let life = known.life;
            self.later(1, SimEvent::Drive { host, life });
        }
    }

    pub(super) fn host_up(&mut self, host: usize) -> Result<(), Broken> {
        let now = self.now;
        let known = &mut self.hosts[host];
        if known.up || known.removed {
            return Ok(());
        }
        known.restart(now);
        let life = known.life;
        if let Some(orders) = &known.orders {
            let revision = orders.fence.revision.0;
            self.later(5, SimEvent::Routed { host, life, revision });
        }
        self.begin_agent(host);
        self.drive(host)
    }

    /// An agent has started: it searches for the leader and polls its engine.
    pub(super) fn begin_agent(&mut self, host: usize) {
        let life = self.hosts[host].life;
        self.session_sleeps(host);
        self.later(RELIST_MS, SimEvent::Relist { host, life });
    }

    pub(super) fn engine_up(&mut self, host: usize) -> Result<(), Broken> {
        self.hosts[host].engine_up = true;
        self.hosts[host].see_all();
        self.drive(host)
    }
}
