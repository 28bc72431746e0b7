//! Fault injection, and the repair of all faults at the end.
//!
//! Each fault is an act with a number and chance of its own, so that one can be left out without
//! changing the others.

use model::Millis;
use model::spec::{Availability, NodeSpec, Role};
use orchestrator_core::command::Command;

use super::event::SimEvent;
use super::random::Random;
use super::world::SimCluster;

/// Faults have odd numbers, wishes even ones.
pub(super) fn number_of(fault: u64) -> u64 {
    fault * 2 + 1
}

/// Where the ranges of faults end, see [`SimCluster::break_something`].
pub(super) const KINDS: &[u64] =
    &[9, 16, 27, 36, 47, 53, 58, 62, 66, 69, 72, 75, 78, 82, 100, 103, 107, 111, 115, 118, 121];

impl SimCluster {
    /// One fault, then the next in a while.
    pub(super) fn fault(&mut self, fault: u64) {
        if !self.breaking {
            return;
        }
        let number = number_of(fault);
        let mut chance = Random::of_act(self.seed, number);
        let wait = chance.range(300, 6_000) * self.pace();
        self.later(wait, SimEvent::Fault(fault + 1));
        if self.admits(number) {
            let what = self.break_something(&mut chance);
            if let Some(what) = what {
                self.note_act(number, what);
            }
        }
    }

    fn break_something(&mut self, chance: &mut Random) -> Option<String> {
        let host = chance.index(self.hosts.len());
        match self.habits.faults.spin(chance) {
            0..9 => Some(self.manager_dies(chance)),
            9..16 => self.power_off(chance, host),
            16..27 => self.agent_crashes(chance, host),
            27..36 => Some(self.engine_restarts(chance, host)),
            36..47 => Some(self.cut(chance, host)),
            47..53 => self.pause(chance, host),
            53..58 => {
                let wait = chance.range(2_000, 20_000);
                self.hosts[host].crashing_until = self.now + Millis(wait);
                let name = &self.hosts[host].name;
                Some(format!("for {wait} ms new containers on {name} exit soon"))
            }
            58..62 => {
                let wait = chance.range(2_000, 20_000);
                self.hosts[host].flapping_until = self.now + Millis(wait);
                let name = &self.hosts[host].name;
                Some(format!("for {wait} ms health checks of new containers on {name} fail later"))
            }
            62..66 => Some(self.clock_jumps(chance, host)),
            66..69 => Some(self.disk_fills(chance, host)),
            69..72 => Some(self.registry_fails(chance)),
            72..75 => {
                let wait = chance.range(500, 8_000);
                self.slow_log_until = self.now + Millis(wait);
                Some(format!("the log's disk is slow for {wait} ms"))
            }
            75..78 => Some(self.many_at_once(chance)),
            78..82 => self.container_goes(chance, host),
            82..100 => self.container_dies(chance, host),
            100..103 => self.leaves(host),
            103..107 => self.is_maintained(chance, host),
            107..111 => {
                let wait = chance.range(1_000, 10_000);
                self.hosts[host].slow_until = self.now + Millis(wait);
                Some(format!("the network of {} is slow for {wait} ms", self.hosts[host].name))
            }
            111..115 => self.agent_restarts(chance, host),
            115..118 => self.leader_starves(chance),
            _ => self.workers_follow_the_leader(chance),
        }
    }

    /// Its agent may be started again before there is room.
    fn disk_fills(&mut self, chance: &mut Random, host: usize) -> String {
        self.hosts[host].fill_disk();
        let name = &self.hosts[host].name;
        let text = format!("the disk of {name} is full");
        if chance.chance(50) {
            return text;
        }
        let (wait, away) = (chance.range(500, 6_000), chance.range(50, 1_500));
        self.later(wait, SimEvent::AgentDies { host, away });
        format!("{text}, and its agent dies after {wait} ms for {away} ms")
    }

    /// The agent's process ends; containers continue.
    pub(super) fn agent_dies(&mut self, host: usize, away: u64) {
        if self.hosts[host].up {
            self.hosts[host].crash();
            self.later(away, SimEvent::HostUp(host));
        }
    }

    /// A worker leaves the cluster, and joins again.
    fn leaves(&mut self, host: usize) -> Option<String> {
        let node = self.managers.newest().node(self.hosts[host].node)?;
        if node.spec.role == Role::Manager || self.hosts[host].session.is_none() {
            return None;
        }
        self.later(1, SimEvent::Leaves(host));
        Some(format!("{} leaves the cluster", self.hosts[host].name))
    }

    /// A user drains a node and restarts its agent, before or while its tasks stop.
    fn is_maintained(&mut self, chance: &mut Random, host: usize) -> Option<String> {
        let known = self.managers.newest().node(self.hosts[host].node)?;
        let (id, version) = (known.id, known.meta.version);
        self.client.maintained = Some(id);
        let spec = NodeSpec { availability: Availability::Drain, ..known.spec.clone() };
        let drain = Command::UpdateNode { id, version, spec: Box::new(spec) };
        let (wait, away) = (chance.range(0, 60), chance.range(50, 1_500));
        let name = self.hosts[host].name.clone();
        if chance.chance(50) {
            self.ask(drain);
            self.later(wait, SimEvent::AgentDies { host, away });
            return Some(format!(
                "{name} is drained, its agent dies after {wait} ms for {away} ms"
            ));
        }
        let crashed = self.agent_crashes(chance, host)?;
        if chance.chance(50) {
            self.hosts[host].disk.kept.clear();
            self.hosts[host].forgot = true;
        }
        self.ask(drain);
        Some(format!("{crashed}, and it is drained"))
    }

    fn manager_dies(&mut self, chance: &mut Random) -> String {
        let leader = self.managers.leader.as_ref().map(|l| l.manager);
        let manager = match leader {
            Some(leader) if chance.chance(60) => leader,
            Some(_) | None => chance.index(self.settings.managers),
        };
        if leader == Some(manager) {
            self.lose_leader(false);
        }
        self.managers.replicas[manager].up = false;
        if !self.has_quorum() {
            self.lose_leader(true);
        }
        let wait = chance.range(200, 8_000);
        self.later(wait, SimEvent::ManagerUp(manager));
        let role = if leader == Some(manager) { "the leader's process" } else { "the process" };
        format!("{role} of manager m{} dies for {wait} ms", manager + 1)
    }

    fn power_off(&mut self, chance: &mut Random, host: usize) -> Option<String> {
        if !self.hosts[host].up {
            return None;
        }
        let wait = chance.range(500, 20_000);
        self.cut_power(host);
        if host < self.settings.managers {
            self.later(wait, SimEvent::ManagerUp(host));
        }
        self.later(wait, SimEvent::HostUp(host));
        Some(format!("{} loses power for {wait} ms", self.hosts[host].name))
    }

    /// The host is off: every process of it ends.
    pub(super) fn cut_power(&mut self, host: usize) {
        self.hosts[host].power_off();
        if host < self.settings.managers {
            if self.managers.leader.as_ref().is_some_and(|l| l.manager == host) {
                self.lose_leader(false);
            }
            self.managers.replicas[host].up = false;
            if !self.has_quorum() {
                self.lose_leader(true);
            }
        }
    }

    fn agent_crashes(&mut self, chance: &mut Random, host: usize) -> Option<String> {
        if !self.hosts[host].up {
            return None;
        }
        self.hosts[host].crash();
        let wait = chance.range(50, 3_000);
        self.later(wait, SimEvent::HostUp(host));
        let known = &mut self.hosts[host];
        let torn = chance.range(0, 8);
        known.forgot |= torn < 2;
        let disk = &mut known.disk;
        let lost = match torn {
            0 => {
                disk.orders = None;
                ", its orders are torn on disk"
            }
            1 => {
                disk.kept.clear();
                ", its task records are torn on disk"
            }
            _ => "",
        };
        Some(format!("the agent of {} dies for {wait} ms{lost}", self.hosts[host].name))
    }

    fn agent_restarts(&mut self, chance: &mut Random, host: usize) -> Option<String> {
        if !self.hosts[host].up {
            return None;
        }
        let wait = chance.range(200, 30_000);
        self.later(1, SimEvent::StopAgent { host, wait });
        Some(format!("the agent of {} is stopped for {wait} ms", self.hosts[host].name))
    }

    fn engine_restarts(&mut self, chance: &mut Random, host: usize) -> String {
        let known = &mut self.hosts[host];
        known.engine_up = false;
        known.worker.engine_lost();
        // Without live-restore the containers end with it, and no event is sent.
        let ends = chance.chance(60);
        if ends {
            known.engine.stops();
        }
        let wait = chance.range(100, 4_000);
        self.later(wait, SimEvent::EngineUp(host));
        let with = if ends { " and its containers with it" } else { "" };
        format!("the engine of {} is down for {wait} ms{with}", self.hosts[host].name)
    }

    /// One direction or both.
    fn cut(&mut self, chance: &mut Random, host: usize) -> String {
        let way = chance.range(0, 4);
        let wait = chance.range(200, 12_000);
        self.cut_off(host, way != 1, way != 0);
        self.later(wait, SimEvent::Healed(host));
        let how = match way {
            0 => "cannot receive",
            1 => "cannot send",
            _ => "is cut off",
        };
        format!("{} {how} for {wait} ms", self.hosts[host].name)
    }

    /// No frame reaches the host, or none leaves it.
    pub(super) fn cut_off(&mut self, host: usize, to: bool, from: bool) {
        let known = &mut self.hosts[host];
        (known.cut_to, known.cut_from) = (known.cut_to | to, known.cut_from | from);
        let leads = self.managers.leader.as_ref().is_some_and(|l| l.manager == host);
        if leads || !self.has_quorum() {
            self.lose_leader(true);
        }
    }

    /// The host freezes, then resumes.
    fn pause(&mut self, chance: &mut Random, host: usize) -> Option<String> {
        if !self.hosts[host].up {
            return None;
        }
        let wait = chance.range(200, 7_000);
        let until = self.now + Millis(wait);
        let known = &mut self.hosts[host];
        known.paused_until = known.paused_until.max(until);
        let leads = self.managers.leader.as_ref().is_some_and(|l| l.manager == host);
        if leads && wait > 1_000 {
            self.lose_leader(true);
        }
        Some(format!("{} freezes for {wait} ms", self.hosts[host].name))
    }

    /// The host's clock is set; processes that start from now on see it.
    fn clock_jumps(&mut self, chance: &mut Random, host: usize) -> String {
        let shows = [0, 700, 5_000, 90_000, 600_000][chance.index(5)];
        self.hosts[host].clock = Millis(shows);
        if let Some(replica) = self.managers.replicas.get_mut(host) {
            replica.clock = Millis(shows);
        }
        format!("the clock of {} is set to {shows} ms ahead", self.hosts[host].name)
    }

    fn registry_fails(&mut self, chance: &mut Random) -> String {
        let wait = chance.range(1_000, 15_000);
        self.later(wait, SimEvent::RegistryUp);
        if chance.chance(50) {
            self.registry_down = true;
            format!("the registry refuses every pull for {wait} ms")
        } else {
            self.registry_slow = true;
            format!("the registry is very slow for {wait} ms")
        }
    }

    fn many_at_once(&mut self, chance: &mut Random) -> String {
        let wait = chance.range(500, 15_000);
        let cut = chance.chance(50);
        // A switch fails port by port: first the leader's, the others when another leads.
        let after = if cut && chance.chance(50) { chance.range(500, 2_500) } else { 0 };
        if let Some(leader) = self.managers.leader.as_ref().map(|l| l.manager).filter(|_| after > 0)
        {
            self.cut_off(leader, true, true);
            self.later(wait, SimEvent::Healed(leader));
        }
        let mut names = Vec::new();
        for host in 0..self.hosts.len() {
            // On another switch are the workers.
            let percent = match (after > 0, host < self.settings.managers) {
                (false, _) => 50,
                (true, is_manager) => u64::from(!is_manager) * 85,
            };
            if !self.hosts[host].up || !chance.chance(percent) {
                continue;
            }
            names.push(self.hosts[host].name.clone());
            if cut && after > 0 {
                self.later(after, SimEvent::CutOff(host));
                self.later(after + wait, SimEvent::Healed(host));
            } else if cut {
                self.cut_off(host, true, true);
                self.later(wait, SimEvent::Healed(host));
            } else {
                self.cut_power(host);
                self.later(wait, SimEvent::HostUp(host));
                if host < self.settings.managers {
                    self.later(wait, SimEvent::ManagerUp(host));
                }
            }
        }
        let how = if cut { "are cut off" } else { "lose power" };
        format!("{} {how} for {wait} ms, {after} ms after the leader", names.join(", "))
    }

    /// The leader's loop gets no CPU for a while, and some agents need another session meanwhile.
    fn leader_starves(&mut self, chance: &mut Random) -> Option<String> {
        let wait = chance.range(200, 1_500);
        let leader = self.managers.leader.as_mut()?;
        leader.busy_until = leader.busy_until.max(self.now + Millis(wait));
        let mut names = Vec::new();
        for host in 0..self.hosts.len() {
            if chance.chance(40) {
                names.push(self.hosts[host].name.clone());
                self.later(chance.range(1, wait), SimEvent::Shaken(host));
            }
        }
        let names = names.join(", ");
        Some(format!("the leader gets no CPU for {wait} ms, and {names} need another session"))
    }

    /// The leader's process ends, and soon after that the switch of all workers fails.
    fn workers_follow_the_leader(&mut self, chance: &mut Random) -> Option<String> {
        let leader = self.managers.leader.as_ref()?.manager;
        let (away, after, wait) =
            (chance.range(3_000, 8_000), chance.range(600, 3_000), chance.range(2_500, 9_000));
        self.lose_leader(false);
        self.managers.replicas[leader].up = false;
        self.later(away, SimEvent::ManagerUp(leader));
        for host in self.settings.managers..self.hosts.len() {
            self.later(after, SimEvent::CutOff(host));
            self.later(after + wait, SimEvent::Healed(host));
        }
        Some(format!(
            "the process of the leader m{} dies for {away} ms; after {after} ms all workers are cut off for {wait} ms",
            leader + 1
        ))
    }

    fn container_dies(&mut self, chance: &mut Random, host: usize) -> Option<String> {
        let known = &self.hosts[host];
        let running: Vec<_> = known
            .engine
            .containers
            .keys()
            .filter_map(|t| Some((*t, known.engine.pid(*t)?)))
            .collect();
        if running.is_empty() {
            return None;
        }
        let (task, pid) = running[chance.index(running.len())];
        let code = [0, 1, 137][chance.index(3)];
        self.later(1, SimEvent::Exits { host, task, pid, code });
        Some(format!("a container of {} ends with {code}: task {task}", self.hosts[host].name))
    }

    /// A container is removed externally.
    fn container_goes(&mut self, chance: &mut Random, host: usize) -> Option<String> {
        let known = &self.hosts[host];
        let all: Vec<_> = known.engine.containers.keys().copied().collect();
        let task = *all.get(chance.index(all.len()))?;
        self.later(1, SimEvent::Removed { host, task });
        Some(format!("a user removes a container of {}: task {task}", self.hosts[host].name))
    }

    /// Stops network noise and faults, and repairs everything.
    pub(super) fn make_peace(&mut self) {
        self.breaking = false;
        self.peace_since = self.now;
        (self.registry_down, self.registry_slow) = (false, false);
        self.slow_log_until = self.now;
        for manager in 0..self.settings.managers {
            self.managers.replicas[manager].up = true;
        }
        for host in 0..self.hosts.len() {
            let known = &mut self.hosts[host];
            (known.crashing_until, known.flapping_until) = (self.now, self.now);
            known.heal(self.now);
            self.later(1, SimEvent::EngineUp(host));
            self.later(2, SimEvent::HostUp(host));
        }
        if !std::mem::replace(&mut self.client.peace, true) {
            self.later(10, SimEvent::Repair);
        }
    }
}
