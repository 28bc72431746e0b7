//! Tracks the handshakes of offloaded connections, and backs off from tasks whose handshakes fail.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::TaskId;

use super::Flow;
use super::backoffs::Backoffs;
use super::packet::Reply;

/// Longer than a round trip between nodes, and well below the 1 s after which a client repeats its SYN.
const TIMEOUT: Duration = Duration::from_millis(300);
/// How long replies to a failed handshake are discarded: they may already be queued.
const LINGER: Duration = Duration::from_secs(1);

/// A SYN that was sent on and is not answered yet. `T` is the caller's state.
#[derive(Debug, PartialEq, Eq)]
pub struct Handshake<T> {
    pub flow: Flow,
    pub task: TaskId,
    pub expected_ack: u32,
    /// Where the SYN arrived. On a host that routes by source address, forwarded replies may leave
    /// by another interface than those of the proxy.
    pub interface: u32,
    pub state: T,
}

/// What to do with a reply.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome<T> {
    /// Pass it, and drop the held SYN.
    Established(Handshake<T>),
    /// Drop it, delete the conntrack entry and pass the held SYN to the proxy.
    Failed(Handshake<T>),
    /// Drop it: the proxy has answered the client instead.
    Late,
    /// Pass it: it repeats the reply to a successful handshake.
    Repeated,
}

#[derive(Debug)]
struct Entry<T> {
    deadline: Duration,
    /// `None` after it has failed.
    handshake: Option<Handshake<T>>,
}

/// Times are measured from any fixed instant.
#[derive(Debug)]
pub struct Handshakes<T> {
    flows: BTreeMap<Flow, Entry<T>>,
    deadlines: BTreeSet<(Duration, Flow)>,
    backoff: Backoffs<TaskId>,
}

impl<T> Default for Handshakes<T> {
    fn default() -> Self {
        Handshakes {
            flows: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            backoff: Backoffs::default(),
        }
    }
}

impl<T> Handshakes<T> {
    /// Whether another SYN of this flow is a duplicate of a held one.
    #[must_use]
    pub fn is_pending(&self, flow: Flow) -> bool {
        self.flows.get(&flow).is_some_and(|entry| entry.handshake.is_some())
    }

    /// Whether any SYN is held.
    #[must_use]
    pub fn has_pending(&self) -> bool {
        self.flows.values().any(|entry| entry.handshake.is_some())
    }

    /// False if the connection is to be left to the proxy.
    #[must_use]
    pub fn may_begin(&self, flow: Flow, task: TaskId, now: Duration) -> bool {
        !self.flows.contains_key(&flow) && self.backoff.may_try(&task, now)
    }

    /// Only after [`Self::may_begin`].
    pub fn begin(&mut self, handshake: Handshake<T>, now: Duration) {
        self.insert(handshake.flow, Entry { deadline: now + TIMEOUT, handshake: Some(handshake) });
    }

    /// `interface`: where the reply is about to leave.
    pub fn reply(&mut self, reply: Reply, interface: u32, now: Duration) -> Outcome<T> {
        let Some(entry) = self.flows.get_mut(&reply.flow) else { return Outcome::Repeated };
        let Some(handshake) = entry.handshake.take() else { return Outcome::Late };
        self.deadlines.remove(&(entry.deadline, reply.flow));
        if reply.syn_ack == Some(handshake.expected_ack) && interface == handshake.interface {
            self.flows.remove(&reply.flow);
            self.backoff.succeeded(&handshake.task);
            return Outcome::Established(handshake);
        }
        self.fail(&handshake, now);
        Outcome::Failed(handshake)
    }

    /// When [`Self::expire`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Duration> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// The handshakes that have timed out; treat them like [`Outcome::Failed`].
    pub fn expire(&mut self, now: Duration) -> Vec<Handshake<T>> {
        let mut expired = Vec::new();
        while let Some(&(deadline, flow)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            self.deadlines.remove(&(deadline, flow));
            if let Some(handshake) = self.flows.remove(&flow).and_then(|entry| entry.handshake) {
                self.fail(&handshake, now);
                expired.push(handshake);
            }
        }
        expired
    }

    /// Leaves new connections to this task to the proxy, for twice as long as the last time.
    pub fn back_off(&mut self, task: TaskId, now: Duration) {
        self.backoff.failed(task, now);
    }

    fn fail(&mut self, handshake: &Handshake<T>, now: Duration) {
        self.back_off(handshake.task, now);
        self.insert(handshake.flow, Entry { deadline: now + LINGER, handshake: None });
    }

    fn insert(&mut self, flow: Flow, entry: Entry<T>) {
        self.deadlines.insert((entry.deadline, flow));
        self.flows.insert(flow, entry);
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddrV4;

    use model::Id;

    use super::*;
    use crate::net::offload::backoffs::MIN_BACKOFF;

    const TASK: TaskId = TaskId(Id(1));
    const START: Duration = Duration::ZERO;

    fn flow(port: u16) -> Flow {
        Flow {
            source: SocketAddrV4::new([198, 51, 100, 7].into(), port),
            destination: SocketAddrV4::new([192, 0, 2, 1].into(), 80),
        }
    }

    fn handshake(port: u16) -> Handshake<()> {
        Handshake { flow: flow(port), task: TASK, expected_ack: 7, interface: 2, state: () }
    }

    fn syn_ack(port: u16) -> Reply {
        Reply { flow: flow(port), syn_ack: Some(7) }
    }

    #[test]
    fn the_tasks_syn_ack_establishes_the_connection_and_leaves_no_state() {
        let mut handshakes = Handshakes::default();
        handshakes.begin(handshake(1), START);
        assert!(handshakes.is_pending(flow(1)) && !handshakes.is_pending(flow(2)));
        assert_eq!(handshakes.reply(syn_ack(1), 2, START), Outcome::Established(handshake(1)));
        assert_eq!(handshakes.reply(syn_ack(1), 2, START), Outcome::Repeated);
        assert_eq!(handshakes.next_deadline(), None);
        assert!(handshakes.may_begin(flow(1), TASK, START));
    }

    #[test]
    fn a_reset_a_listeners_syn_ack_or_another_interface_falls_back() {
        for (ack, interface) in [(None, 2), (Some(6), 2), (Some(7), 3)] {
            let mut handshakes = Handshakes::default();
            handshakes.begin(handshake(1), START);
            let reply = Reply { flow: flow(1), syn_ack: ack };
            assert_eq!(handshakes.reply(reply, interface, START), Outcome::Failed(handshake(1)));
            assert_eq!(handshakes.expire(TIMEOUT), []);
            assert!(!handshakes.has_pending());
        }
    }

    #[test]
    fn a_reply_after_the_timeout_does_not_reach_the_client() {
        let mut handshakes = Handshakes::default();
        handshakes.begin(handshake(1), START);
        assert_eq!(handshakes.expire(TIMEOUT / 2), []);
        assert_eq!(handshakes.expire(TIMEOUT), [handshake(1)]);
        assert_eq!(handshakes.reply(syn_ack(1), 2, TIMEOUT), Outcome::Late);
        assert!(!handshakes.may_begin(flow(1), TaskId(Id(2)), TIMEOUT));
        assert!(handshakes.may_begin(flow(2), TaskId(Id(2)), TIMEOUT));
        assert_eq!(handshakes.expire(TIMEOUT + LINGER), []);
        assert_eq!(handshakes.next_deadline(), None);
    }

    #[test]
    fn pauses_double_up_to_a_limit_and_start_over_after_a_success() {
        let mut handshakes = Handshakes::default();
        let mut now = START;
        let mut pause_after_failures = |handshakes: &mut Handshakes<()>| {
            handshakes.back_off(TASK, now);
            handshakes.back_off(TASK, now);
            let is_over =
                |s: &u64| handshakes.may_begin(flow(1), TASK, now + MIN_BACKOFF * *s as u32);
            let seconds = (0..).find(is_over).expect("the pause ends");
            now += Duration::from_secs(seconds);
            seconds
        };
        let pauses: Vec<u64> = (0..11).map(|_| pause_after_failures(&mut handshakes)).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
        handshakes.begin(handshake(1), START);
        handshakes.reply(syn_ack(1), 2, START);
        assert_eq!(pause_after_failures(&mut handshakes), 1);
    }
}
