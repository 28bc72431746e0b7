//! Simulated manager behaviour: commit, apply, change leaders, and execute the leader's decisions.

use model::wire::session::{Capabilities, FromAgent, FromManager};
use model::{FeatureLevel, Millis, NodeId};
use orchestrator_core::State;
use orchestrator_core::command::{AppliedEntry, Batch, CommandError, Response};
use orchestrator_core::leader::heartbeats::{MAX_DEFERRAL, Priority, received_at};
use orchestrator_core::leader::{Effects, OutgoingFrame};
use orchestrator_core::plan::{heartbeat, heartbeat_timeout};

use super::event::SimEvent;
use super::invariant;
use super::managers::{Origin, Proposal};
use super::world::{Broken, SimCluster};

impl SimCluster {
    /// Hands a batch to the leader. False when there is none.
    pub(super) fn propose(&mut self, batch: Batch, origin: Origin) -> bool {
        invariant::note_consent(self, &batch);
        let Some(leader) = &self.managers.leader else { return false };
        let (term, time) = (leader.term, self.now + leader.ahead);
        let usual = if self.breaking { self.habits.disk } else { (1, 6) };
        let (least, most) = if self.slow_log_until > self.now { (50, 900) } else { usual };
        let latency = self.random.range(least, most);
        let at = (self.now + Millis(latency)).max(self.last_commit);
        self.last_commit = at;
        let unanswered = self.breaking && self.settings.weather && self.random.once_in(400);
        let state = &self.managers.replicas[leader.manager].state;
        let spare = (state.level() < FeatureLevel::LATEST).then(|| batch.clone());
        let entry = state.entry(time, batch);
        self.numbered += 1;
        let id = self.numbered;
        self.proposals.insert(id, Proposal { term, entry, spare, origin, unanswered });
        let wait = at.since(self.now).0;
        self.later(wait, SimEvent::Commit(id));
        true
    }

    pub(super) fn commit(&mut self, id: u64) -> Result<(), Broken> {
        let Some(proposal) = self.proposals.remove(&id) else { return Ok(()) };
        if self.managers.leader.as_ref().is_none_or(|l| l.term != proposal.term) {
            return Ok(());
        }
        let before = self.managers.leading().map(|(_, state)| state.clone());
        let Some(applied) = self.managers.commit(&proposal.entry) else { return Ok(()) };
        self.trace_entry(&proposal.entry, &applied);
        if let (Some(batch), Some(level)) = (&proposal.spare, proposal.entry.level)
            && self.managers.newest().has_overtaken(level, &applied)
        {
            invariant::after_refusal(self, before, &proposal.entry, &applied)?;
            self.propose(batch.clone(), proposal.origin);
            self.notify_leader(applied);
            return Ok(());
        }
        invariant::after_automation(self, before.as_ref(), &proposal.entry, &applied)?;
        invariant::after_refusal(self, before, &proposal.entry, &applied)?;
        if matches!(proposal.origin, Origin::Planner)
            && !invariant::records_success(self, &proposal.entry.batch.commands)
        {
            self.watch.plans_written += 1;
            self.watch.last_plan.clone_from(&proposal.entry.batch.commands);
        }
        // User writes are sent to the affected nodes immediately.
        self.watch.told_apart |= matches!(proposal.origin, Origin::Client(_));
        invariant::after_entry(self, &proposal.entry, &applied)?;
        self.answer(&applied, &proposal)?;
        self.notify_leader(applied);
        Ok(())
    }

    fn notify_leader(&mut self, applied: AppliedEntry) {
        if let Some(leader) = &mut self.managers.leader {
            leader.unseen.push(applied);
        }
        self.poke();
    }

    /// Responds to the proposer.
    fn answer(&mut self, applied: &AppliedEntry, proposal: &Proposal) -> Result<(), Broken> {
        let Some(leader) = &mut self.managers.leader else { return Ok(()) };
        let state = &self.managers.replicas[leader.manager].state;
        match &proposal.origin {
            Origin::Planner => {
                let refused = applied.responses.iter().any(Result::is_err);
                leader.core.settled(state, !refused && !proposal.unanswered);
            }
            Origin::Agents => {
                let sent = leader.core.reported(!proposal.unanswered);
                self.send(sent)?;
            }
            Origin::Client(number) => {
                if proposal.unanswered {
                    self.client.unknown(*number);
                } else {
                    self.client.answered(*number, applied.responses[0].clone().map_err(Into::into));
                }
            }
            Origin::Upgrade => {}
            Origin::Host(host) => self.joined(*host, &applied.responses[0]),
        }
        Ok(())
    }

    fn send(&mut self, sent: impl IntoIterator<Item = OutgoingFrame>) -> Result<(), Broken> {
        for sent in sent {
            invariant::before_sending(self, &sent)?;
            self.to_host(sent.node, sent.session, sent.frame);
        }
        Ok(())
    }

    fn joined(&mut self, host: usize, answer: &Result<Response, CommandError>) {
        let Ok(Response::Joined { node }) = answer else { return };
        self.by_node.insert(*node, host);
        let known = &mut self.hosts[host];
        (known.node, known.removed) = (*node, false);
        known.restart(self.now);
        self.begin_agent(host);
    }

    /// Schedules the leader's next pass.
    pub(super) fn poke(&mut self) {
        self.wake_within(Millis(1));
    }

    fn wake_within(&mut self, time: Millis) {
        let now = self.now;
        let Some(leader) = &mut self.managers.leader else { return };
        let soon = leader.busy_until.max(now + time);
        if leader.work_at.is_none_or(|at| at > soon) {
            leader.work_at = Some(soon);
            let (term, wait) = (leader.term, soon.since(now).0);
            self.later(wait, SimEvent::Work { term });
        }
    }

    /// Now and then the leader's loop is held up, and much comes together.
    fn hold_up(&mut self) {
        if self.breaking && self.settings.weather && self.random.once_in(25) {
            let most = if self.random.once_in(5) { 500 } else { 120 };
            let until = self.now + Millis(self.random.range(5, most));
            if let Some(leader) = &mut self.managers.leader {
                leader.busy_until = until;
            }
        }
    }

    /// The leader processes applied entries, proposes reports, and plans.
    pub(super) fn work(&mut self, term: u64) -> Result<(), Broken> {
        let now = self.now;
        let Some(leader) = self.managers.leader.as_mut().filter(|l| l.term == term) else {
            return Ok(());
        };
        if leader.work_at.is_none_or(|at| at > now) {
            return Ok(());
        }
        leader.work_at = None;
        self.hand_out()?;
        self.take_frames()?;
        self.finalize_when_due();
        self.write_reports()?;
        self.run_planner()?;
        self.hold_up();
        self.sleep();
        Ok(())
    }

    fn hand_out(&mut self) -> Result<(), Broken> {
        let Some(leader) = &mut self.managers.leader else { return Ok(()) };
        let state = &self.managers.replicas[leader.manager].state;
        let applied = std::mem::take(&mut leader.unseen);
        let sent = leader.core.applied(state, applied.iter());
        self.send(sent)?;
        invariant::after_handing_out(self, &applied)
    }

    fn take_frames(&mut self) -> Result<(), Broken> {
        let Some(leader) = &mut self.managers.leader else { return Ok(()) };
        let state = &self.managers.replicas[leader.manager].state;
        let mut sent = Vec::new();
        for ((node, session), frame, arrival) in std::mem::take(&mut leader.inbox) {
            if let Some(host) = self.hosts.iter_mut().find(|host| host.node == node) {
                let end = arrival.max(self.now - MAX_DEFERRAL);
                self.watch.note_silence(leader.term, node, end.since(host.silent_since));
                host.silent_since = end;
            }
            let at = received_at(self.now + leader.ahead, self.now.since(arrival));
            sent.extend(leader.core.heard(state, (node, session), frame, at));
        }
        self.send(sent)
    }

    fn write_reports(&mut self) -> Result<(), Broken> {
        let Some(leader) = &mut self.managers.leader else { return Ok(()) };
        let state = &self.managers.replicas[leader.manager].state;
        let effects = leader.core.reports(state, &self.limits);
        for batch in effects.batches {
            self.propose(batch, Origin::Agents);
        }
        self.send(effects.frames)
    }

    /// The leader finds out which managers' hosts are gone.
    fn probe_hosts(&mut self) {
        let Some(leader) = &mut self.managers.leader else { return };
        let state = &self.managers.replicas[leader.manager].state;
        for host in &self.hosts[..self.settings.managers] {
            if !leader.has_heard(state, host.node) {
                let silent = host.off || host.cut_to || host.cut_from;
                let answers = !silent && host.paused_until <= self.now;
                leader.core.found(host.node, answers);
                if answers {
                    leader.unreachable.remove(&host.node);
                } else {
                    leader.unreachable.entry(host.node).or_insert(self.now);
                }
            }
        }
    }

    fn run_planner(&mut self) -> Result<(), Broken> {
        let limits = self.limits;
        self.probe_hosts();
        let Some(leader) = &mut self.managers.leader else { return Ok(()) };
        let time = self.now + leader.ahead;
        if !leader.is_due(time) {
            return Ok(());
        }
        let state = &self.managers.replicas[leader.manager].state;
        let Effects { batches, frames } = leader.core.plan(state, time, &limits);
        let quiet = batches.is_empty() && !leader.work_queue.has_services();
        self.send(frames)?;
        invariant::after_planning(self, &batches)?;
        for batch in batches {
            self.propose(batch, Origin::Planner);
        }
        if quiet { invariant::after_an_empty_plan(self) } else { Ok(()) }
    }

    /// Sleep until the planner's wake-up time, or the next event.
    fn sleep(&mut self) {
        let Some(leader) = &self.managers.leader else { return };
        let Some(at) = leader.wake_at.filter(|_| leader.planned == 0) else { return };
        self.wake_within(at.since(self.now + leader.ahead).max(Millis(1)));
    }

    /// The leader dies or is partitioned (`unaware`: it keeps acting for a while). A prefix of its
    /// proposals is committed, without responses.
    pub(super) fn lose_leader(&mut self, unaware: bool) {
        let Some(leader) = self.managers.leader.take() else { return };
        self.managers.lost = Some((self.hosts[leader.manager].node, self.now));
        if unaware {
            let state = self.managers.replicas[leader.manager].state.clone();
            let wait = self.random.range(2_000, 8_000);
            self.later(wait, SimEvent::StaleGone(leader.term));
            self.managers.stale = Some((leader, state));
        } else if !self.hosts[leader.manager].off {
            self.break_connections(leader.core.sessions);
        }
        let open: Vec<u64> = self.proposals.keys().copied().collect();
        let agreed = self.random.index(open.len() + 1);
        for id in &open[..agreed] {
            if let Some(proposal) = self.proposals.remove(id) {
                self.managers.append(&proposal.entry);
                self.forget(&proposal.origin);
            }
        }
        for proposal in std::mem::take(&mut self.proposals).into_values() {
            self.forget(&proposal.origin);
        }
        let wait = self.random.range(300, 1_500);
        self.later(wait, SimEvent::Elect);
    }

    /// The proposer gets no response.
    fn forget(&mut self, origin: &Origin) {
        match origin {
            Origin::Client(number) => self.client.unknown(*number),
            // If it was committed after all, a node without a host remains; the users remove it.
            Origin::Host(host) => self.later(1_000, SimEvent::Rejoin(*host)),
            Origin::Upgrade | Origin::Planner | Origin::Agents => {}
        }
    }

    pub(super) fn elect(&mut self) {
        if self.managers.leader.is_some() {
            return;
        }
        let able = self.able_managers();
        if !self.has_quorum() {
            self.later(500, SimEvent::Elect);
            return;
        }
        let chosen = able[self.random.index(able.len())];
        self.last_commit = self.now;
        if self.random.once_in(4) {
            // It had been away for so long that it was sent a snapshot.
            let state = &self.managers.replicas[chosen].state;
            if state.revision() < self.managers.newest().revision() {
                self.managers.install_snapshot(chosen);
            }
        }
        self.managers.lead(chosen, self.now);
        invariant::after_election(self);
        if self.managers.stale.is_some() {
            // An agent that loses the new leader may reconnect to the old one.
            for host in 0..self.hosts.len() {
                if self.random.chance(40) {
                    let wait = self.random.range(100, 4_000);
                    self.later(wait, SimEvent::Shaken(host));
                }
            }
        }
        self.poke();
    }

    /// Managers that are up and reach each other.
    pub(super) fn able_managers(&self) -> Vec<usize> {
        let able = |manager: &usize| {
            let host = &self.hosts[*manager];
            let runs = !host.off && host.paused_until <= self.now;
            let reached = runs && !host.cut_to && !host.cut_from;
            self.managers.replicas[*manager].up && reached
        };
        (0..self.settings.managers).filter(able).collect()
    }

    /// More than half of the managers can agree.
    pub(super) fn has_quorum(&self) -> bool {
        self.able_managers().len() * 2 > self.settings.managers
    }

    pub(super) fn manager_up(&mut self, manager: usize) {
        self.managers.replicas[manager].up = true;
    }

    /// The leader begins a session.
    pub(super) fn welcome(&mut self, host: usize, session: u64) -> Result<(), Broken> {
        self.take_frames()?;
        let description = self.joins(host).description;
        let node = self.hosts[host].node;
        let Some(leader) = &mut self.managers.leader else { return Ok(()) };
        // It receives a state that the others have not received yet.
        self.watch.told_apart |= !leader.unseen.is_empty();
        let time = self.now + leader.ahead;
        let state = &self.managers.replicas[leader.manager].state;
        let welcome = welcome(state, node, leader.term);
        let sent = leader.core.began(state, (node, session), description, capabilities(host), time);
        self.hosts[host].heard_by_leader = self.now;
        self.hosts[host].silent_since = self.now;
        self.watch.note_session(node);
        self.to_host(node, session, welcome);
        self.send(sent)?;
        self.poke();
        Ok(())
    }

    /// A deposed leader that does not know it yet sends orders too.
    pub(super) fn welcome_by_stale(&mut self, host: usize, session: u64) {
        let description = self.joins(host).description;
        let node = self.hosts[host].node;
        let Some((stale, state)) = &mut self.managers.stale else { return };
        let welcome = welcome(state, node, stale.term);
        let sent = stale.core.began(
            state,
            (node, session),
            description,
            capabilities(host),
            self.now + stale.ahead,
        );
        for frame in [Some(welcome), sent.map(|sent| sent.frame)].into_iter().flatten() {
            self.later(2, SimEvent::ToHost { host, session, frame: Box::new(frame) });
        }
    }

    /// It keeps answering heartbeats too.
    fn stale_hears(&mut self, host: usize, session: u64, frame: &FromAgent) {
        let node = self.hosts[host].node;
        let Some((stale, _)) = &self.managers.stale else { return };
        let there = &self.hosts[stale.manager];
        let silent = there.paused_until > self.now || there.off;
        if let Some(frame) = frame.immediate_ack().map(Box::new)
            && stale.sessions.get(&node) == Some(&session)
            && !silent
        {
            self.later(2, SimEvent::ToHost { host, session, frame });
        }
    }

    pub(super) fn leader_hears(
        &mut self,
        host: usize,
        session: u64,
        frame: FromAgent,
    ) -> Result<(), Broken> {
        let node = self.hosts[host].node;
        self.stale_hears(host, session, &frame);
        let Some(leader) = &mut self.managers.leader else { return Ok(()) };
        if leader.sessions.get(&node) != Some(&session) {
            return Ok(());
        }
        self.hosts[host].heard_by_leader = self.now;
        if frame == FromAgent::Leaving {
            self.watch.note_left(node, self.now);
        }
        let ack = frame.immediate_ack();
        let priority = leader.classifiers.entry((node, session)).or_default().priority(&frame);
        leader.inbox.push(((node, session), frame, self.now));
        if let Some(ack) = ack {
            self.to_host(node, session, ack);
        }
        match priority {
            Priority::Routine => self.wake_within(MAX_DEFERRAL),
            Priority::Urgent => {
                self.take_frames()?;
                self.poke();
            }
        }
        Ok(())
    }

    /// The leader learns that a connection has ended.
    pub(super) fn leader_loses(&mut self, host: usize, session: u64) -> Result<(), Broken> {
        self.take_frames()?;
        let node = self.hosts[host].node;
        if let Some(leader) = &mut self.managers.leader {
            leader.core.ended(node, session);
        }
        Ok(())
    }
}

/// The first frame of a session.
fn welcome(state: &State, node: NodeId, term: u64) -> FromManager {
    let (heartbeat, silence) = (heartbeat(state), heartbeat_timeout(state));
    FromManager::Welcome { node, term, heartbeat, silence }
}

/// One host in three has not been upgraded.
fn capabilities(host: usize) -> Capabilities {
    if host % 3 == 2 { Capabilities::default() } else { Capabilities::CURRENT }
}
