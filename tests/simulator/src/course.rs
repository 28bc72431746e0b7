//! The phases of a run: requests and faults, convergence without faults, then removal of everything.

use model::{Millis, NodeId};
use orchestrator_core::state::INGRESS;

use super::event::SimEvent;
use super::invariant;
use super::world::{BEGIN, Broken, SimCluster};

/// A slow drain, stop and pull, and an update's delay. A global service may need this for each host.
const SLOWEST_REPLACEMENT: Millis = Millis::from_secs(18);

impl SimCluster {
    /// Runs all phases: faults, convergence, removal.
    ///
    /// # Errors
    /// The violated invariant.
    pub(super) fn live_through(&mut self) -> Result<(), Broken> {
        self.stir();
        let free = self.free_addresses();
        self.until(BEGIN + Millis::from_secs(self.settings.seconds))?;
        self.make_peace();
        // First with unchanged availability: drained nodes stay drained.
        self.settle(invariant::settled)?;
        self.stays_quiet()?;
        self.client.activate = true;
        self.settle(invariant::all_active_and_settled)?;
        if self.seed.is_multiple_of(4) {
            self.a_minute_passes()?;
        }
        if self.seed % 14 == 9 && self.settings.faults {
            self.quorum_phase()?;
        }
        if self.seed % 14 == 10 && self.settings.faults {
            self.automation_phase()?;
        }
        if self.seed % 14 == 3 && self.settings.faults {
            self.traffic_phase()?;
        }
        if self.seed % 14 == 13 && self.settings.faults {
            self.lease_phase()?;
        }
        if self.seed % 14 == 7 && self.settings.faults {
            self.probes_phase()?;
        }
        if self.seed % 14 == 5 && self.settings.faults {
            self.stacks_phase()?;
        }
        if self.seed % 14 == 11 && self.settings.faults {
            self.operations_phase()?;
        }
        invariant::replicas_agree(self)?;
        invariant::writes_kept(self)?;
        self.client.removing = true;
        self.converge("leak", Millis::from_secs(180), invariant::nothing_left)?;
        let left = self.free_addresses();
        if left != free {
            let why = format!("the ingress network has {left} free addresses, it had {free}");
            return Err(("leak".to_owned(), why));
        }
        Ok(())
    }

    /// A task that has run for more than a minute is healthy: its next failure is a first one.
    fn a_minute_passes(&mut self) -> Result<(), Broken> {
        self.until(self.now + Millis::from_secs(80))?;
        let state = self.managers.newest();
        let failed = state.tasks().filter(|t| t.restarts.in_a_row > 0);
        let at = |node: Option<NodeId>| node.and_then(|id| self.by_node.get(&id)).copied();
        let failed: Vec<_> = failed.filter_map(|t| Some((t.id, at(t.node)?))).collect();
        for (task, host) in failed {
            if let Some(pid) = self.hosts[host].engine.pid(task) {
                self.later(1, SimEvent::Exits { host, task, pid, code: 1 });
            }
        }
        self.until(self.now + Millis::from_secs(1))?;
        self.settle(invariant::all_active_and_settled)
    }

    /// Of the one network that is never removed.
    fn free_addresses(&self) -> usize {
        let state = self.managers.newest();
        state.network_named(INGRESS).map_or(0, |network| state.free_addresses(network.id))
    }

    /// Waits for `check` as long as `liveness` allows.
    pub(super) fn settle(
        &mut self,
        check: fn(&SimCluster) -> Result<(), String>,
    ) -> Result<(), Broken> {
        let serial_update = Millis(SLOWEST_REPLACEMENT.0 * self.hosts.len() as u64);
        self.converge("liveness", serial_update.max(Millis::from_secs(300)), check)
    }

    fn converge(
        &mut self,
        what: &str,
        bound: Millis,
        check: fn(&SimCluster) -> Result<(), String>,
    ) -> Result<(), Broken> {
        let end = self.now + bound;
        loop {
            self.until(self.now + Millis::from_secs(1))?;
            let is_in_doubt = self.managers.newest().live_services().any(|it| {
                it.rollout
                    .as_ref()
                    .is_some_and(|it| it.state == model::object::RolloutState::Running)
                    && it
                        .answers()
                        .is_some_and(|it| it.verdict == model::object::AnswerVerdict::Doubtful)
            });
            if is_in_doubt
                || (self.client.removing
                    && self.managers.newest().acme_challenges().next().is_some())
            {
                // An order or the judging of an update was in progress when its phase ended.
                self.control(|_, _| Default::default(), |_| Default::default());
            }
            invariant::in_peace(self)?;
            match check(self) {
                Ok(()) => return Ok(()),
                Err(why) if self.now >= end => return Err((what.to_owned(), why)),
                Err(_) => {}
            }
        }
    }

    /// After convergence nothing is written.
    fn stays_quiet(&mut self) -> Result<(), Broken> {
        // Late words of agents first.
        for _ in 0..10 {
            self.until(self.now + Millis::from_secs(2))?;
            if !invariant::may_continue(self) {
                break;
            }
        }
        if invariant::may_continue(self) || invariant::settled(self).is_err() {
            return Ok(());
        }
        invariant::all_delivered(self)?;
        let before = self.watch.plans_written;
        // Nor when every agent needs another session.
        for host in 0..self.hosts.len() {
            self.later(1, SimEvent::Shaken(host));
        }
        self.until(self.now + Millis::from_secs(4))?;
        invariant::quiet(self, before)
    }
}
