//! The network between hosts and managers: late, cut in one direction or both, connections that
//! break.
//!
//! A session is one connection: its frames arrive in order, and when one is lost so are all that
//! follow it, until both sides notice the silence. An agent's frames may also arrive twice, late
//! and out of order; that is harsher than any connection, and must do no harm either.

use std::collections::BTreeMap;

use agent_core::session;
use model::wire::orders::Fence;
use model::wire::session::{FromAgent, FromManager};
use model::{Millis, NodeId};
use orchestrator_core::leader::needs_confirmation;

use super::event::SimEvent;
use super::world::{Broken, SimCluster};

/// Only an injected fault makes a frame take this long.
const LATE: Millis = Millis(50);

/// Where the manager on the host of this number listens.
pub(super) fn manager_address(host: usize) -> String {
    format!("10.200.{}.{}:4243", host / 250, host % 250 + 1)
}

impl SimCluster {
    /// A host asks a manager for a session.
    pub(super) fn call(&mut self, host: usize, call: u64, address: &str, have: Option<Fence>) {
        self.sessions += 1;
        let session = self.sessions;
        self.hosts[host].lines.insert(session, call);
        let manager = (0..self.settings.managers).find(|m| manager_address(*m) == address);
        let shakes_hands = self.random.range(2, 30);
        if let (Some(manager), Some(wait)) = (manager, self.arrival(host, session, false)) {
            self.later(wait + shakes_hands, SimEvent::Called { host, session, manager, have });
        }
    }

    /// Delivers the call. A host that is off, partitioned or frozen does not respond; if only the
    /// manager has exited, its host refuses the connection.
    pub(super) fn called(
        &mut self,
        host: usize,
        session: u64,
        manager: usize,
        have: Option<Fence>,
    ) -> Result<(), Broken> {
        let (calls, there) = (&self.hosts[host], &self.hosts[manager]);
        let cut = host != manager && (calls.cut_to || calls.cut_from);
        let stale = self.managers.stale.as_ref().is_some_and(|(l, _)| l.manager == manager);
        let hidden = host != manager && (there.cut_to || there.cut_from) && !stale;
        if !calls.lines.contains_key(&session) || cut || hidden || there.off {
            return Ok(());
        }
        if there.paused_until > self.now {
            let wait = there.paused_until.since(self.now).0;
            self.later(wait, SimEvent::Called { host, session, manager, have });
        } else if !self.managers.replicas[manager].up {
            self.later(1, SimEvent::HungUp { host, session });
        } else if self.managers.leader.as_ref().is_some_and(|l| l.manager == manager) {
            self.welcome(host, session)?;
        } else if stale && !needs_confirmation(have) {
            // A stale leader that asks its quorum gets no confirmation.
            self.welcome_by_stale(host, session);
        } else {
            let leader = self.managers.leader.as_ref().map(|l| manager_address(l.manager));
            let state = &self.managers.replicas[manager].state;
            let listen = state.nodes().map(|node| (node.id, node.manager_address.clone()));
            let managers = listen.filter_map(|(node, address)| Some((node, address?))).collect();
            let frame = Box::new(FromManager::NotLeader { leader, managers });
            self.later(2, SimEvent::ToHost { host, session, frame });
        }
        Ok(())
    }

    /// The connections of a manager that has ended break; those of a host that is gone are silent.
    pub(super) fn break_connections(&mut self, sessions: BTreeMap<NodeId, u64>) {
        for (node, session) in sessions {
            if let Some(host) = self.by_node.get(&node).copied() {
                let wait = self.random.range(1, 8);
                self.later(wait, SimEvent::HungUp { host, session });
            }
        }
    }

    /// A frame arrives at a host.
    pub(super) fn host_hears(
        &mut self,
        host: usize,
        session: u64,
        frame: FromManager,
    ) -> Result<(), Broken> {
        let call = self.hosts[host].lines.get(&session).copied();
        call.map_or(Ok(()), |call| self.session(host, session::SessionEvent::Frame { call, frame }))
    }

    /// When something sent now arrives, in order for each direction; none when it does not.
    fn arrival(&mut self, host: usize, session: u64, to_host: bool) -> Option<u64> {
        let weather = self.breaking && self.settings.weather;
        let dice = self.random.number();
        let known = &mut self.hosts[host];
        let (cut, broken) = if to_host {
            (known.cut_to, &mut known.broken_to)
        } else {
            (known.cut_from, &mut known.broken_from)
        };
        if cut || !known.up || (weather && dice.is_multiple_of(1_500)) {
            *broken = session;
        }
        if *broken == session {
            known.troubled = self.now;
            return None;
        }
        let slow = weather && dice.is_multiple_of(203);
        let far = weather && known.slow_until > self.now;
        let latency = match (slow, far) {
            (true, _) => self.random.range(50, 900),
            (false, true) => (dice >> 32) % 300 + 50,
            (false, false) => (dice >> 32) % 7 + 1,
        };
        Some(self.delay(host, to_host, Millis(latency)))
    }

    /// Queues a frame behind the others of its direction. Returns the time until it arrives.
    pub(super) fn delay(&mut self, host: usize, to_host: bool, latency: Millis) -> u64 {
        let known = &mut self.hosts[host];
        let last = if to_host { &mut known.last_to } else { &mut known.last_from };
        let at = (*last).max(self.now + latency);
        if latency >= LATE {
            known.delays.retain(|(end, _)| *end > known.heard_by_leader);
            known.delays.push((at, at.since((*last).max(self.now))));
        }
        *last = at;
        at.since(self.now).0
    }

    /// From the leader.
    pub(super) fn to_host(&mut self, node: NodeId, session: u64, frame: FromManager) {
        let Some(host) = self.by_node.get(&node).copied() else { return };
        let Some(wait) = self.arrival(host, session, true) else { return };
        let frame = Box::new(frame);
        let weather = self.breaking && self.settings.weather;
        if weather && self.random.once_in(1_000) {
            let frame = frame.clone();
            self.later(wait + 3, SimEvent::ToHost { host, session, frame });
        }
        // A delta that follows on nothing must do no harm either. But no connection loses a frame and
        // lives: it breaks, at the latest when nothing more comes for long.
        if weather && matches!(*frame, FromManager::Delta { .. }) && self.random.once_in(400) {
            let most = if self.random.chance(50) { 4_000 } else { 10_000 };
            let soon = self.random.range(100, most);
            self.later(soon, SimEvent::Shaken(host));
            return;
        }
        self.later(wait, SimEvent::ToHost { host, session, frame });
    }

    /// From an agent, to whom it has a session with.
    pub(super) fn to_leader(&mut self, host: usize, frame: FromAgent) {
        let Some(session) = self.hosts[host].session else { return };
        let Some(wait) = self.arrival(host, session, false) else { return };
        let frame = Box::new(frame);
        if self.breaking && self.settings.weather && self.random.once_in(1_000) {
            // Delayed and reordered: an old frame must not undo a newer one.
            let (frame, late) = (frame.clone(), self.random.range(20, 400));
            self.later(wait + late, SimEvent::ToLeader { host, session, frame });
        }
        self.later(wait, SimEvent::ToLeader { host, session, frame });
    }
}
