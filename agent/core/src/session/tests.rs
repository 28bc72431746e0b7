//! Tests of the session: leader discovery, stale leaders, and outgoing frames.

use std::collections::BTreeMap;

use model::object::Revision;
use model::wire::orders::Fence;
use model::wire::session::{FromAgent, FromManager, TaskReport};
use model::{Id, Millis, NodeId, TaskId, TaskState, Timestamp};

use super::{
    Farewell, ReportQueue, Session, SessionContext, SessionEffect, SessionEnd, SessionEvent,
};

const NODE: NodeId = NodeId(Id(7));

/// A session and its context.
struct Agent {
    session: Session,
    now: Timestamp,
    have: Option<Fence>,
    managers: BTreeMap<NodeId, String>,
    reports: ReportQueue,
    applied: Revision,
    needs_inventory: bool,
}

impl Agent {
    fn new(managers: &[&str]) -> Agent {
        let ordered = |(n, address): (u128, &&str)| (NodeId(Id(n)), (*address).to_owned());
        let managers = (1..).zip(managers).map(ordered).collect();
        let session = Session::new(vec!["old".to_owned()], 1, Timestamp(0));
        let reports = ReportQueue::default();
        Agent {
            session,
            now: Timestamp(0),
            have: None,
            managers,
            reports,
            applied: Revision(0),
            needs_inventory: false,
        }
    }

    fn tell(&mut self, event: SessionEvent) -> Vec<SessionEffect> {
        self.session.handle(
            event,
            &mut SessionContext {
                now: self.now,
                have: self.have,
                managers: &self.managers,
                applied: self.applied,
                needs_inventory: self.needs_inventory,
                reports: &mut self.reports,
            },
        )
    }

    /// Advances time until the next effect.
    fn wait(&mut self) -> Vec<SessionEffect> {
        for _ in 0..1_000 {
            self.now = self.session.wake_at().max(self.now);
            let effects = self.tell(SessionEvent::Poll);
            if !effects.is_empty() {
                return effects;
            }
        }
        panic!("it does nothing any more")
    }

    fn hear(&mut self, call: u64, frame: FromManager) -> Vec<SessionEffect> {
        self.tell(SessionEvent::Frame { call, frame })
    }
}

fn welcome(term: u64) -> FromManager {
    FromManager::Welcome { node: NODE, term, heartbeat: Millis(500), silence: Millis(2_000) }
}

fn not_leader(leader: Option<&str>) -> FromManager {
    FromManager::NotLeader { leader: leader.map(str::to_owned), managers: BTreeMap::new() }
}

/// The calls among the effects, by address.
fn calls(effects: &[SessionEffect]) -> BTreeMap<String, u64> {
    let call = |effect: &SessionEffect| match effect {
        SessionEffect::Call { call, address, .. } => Some((address.clone(), *call)),
        _ => None,
    };
    effects.iter().filter_map(call).collect()
}

#[test]
fn all_managers_are_asked_at_once_and_the_silent_one_costs_nothing() {
    let mut agent = Agent::new(&["a", "b", "c"]);
    let asked = calls(&agent.wait());
    assert_eq!(asked.keys().collect::<Vec<_>>(), ["a", "b", "c"]);
    agent.hear(asked["b"], not_leader(None));
    let began = agent.now;
    let effects = agent.hear(asked["c"], welcome(3));
    assert!(effects.contains(&SessionEffect::Began { address: "c".to_owned(), node: NODE }));
    assert_eq!(agent.now, began);
    assert_eq!(agent.session.call(), Some(asked["c"]));
}

#[test]
fn leaderless_managers_are_retried_with_backoff() {
    let mut agent = Agent::new(&["a", "b"]);
    let mut asked = calls(&agent.wait());
    let mut rounds = vec![agent.now];
    for _ in 0..8 {
        agent.hear(asked["b"], not_leader(None));
        asked = calls(&agent.wait());
        while asked.is_empty() {
            asked = calls(&agent.wait());
        }
        rounds.push(agent.now);
    }
    let pauses: Vec<u64> = rounds.windows(2).map(|two| two[1].since(two[0]).0).collect();
    assert!(pauses[0] <= 200, "{pauses:?}");
    assert!(pauses.iter().all(|pause| *pause <= 3_000), "{pauses:?}");
    assert!(pauses[6] >= 1_500, "{pauses:?}");
}

#[test]
fn the_leader_that_a_manager_names_is_asked_at_once() {
    let mut agent = Agent::new(&["a"]);
    let asked = calls(&agent.wait());
    let next = calls(&agent.hear(asked["a"], not_leader(Some("b"))));
    assert_eq!(next.keys().collect::<Vec<_>>(), ["b"]);
    let cycle = calls(&agent.hear(next["b"], not_leader(Some("a"))));
    assert!(cycle.is_empty(), "two that name each other are not asked in a circle");
}

#[test]
fn a_leader_of_an_older_term_gives_way_to_the_newer_one() {
    let mut agent = Agent::new(&["a", "b", "c"]);
    let asked = calls(&agent.wait());
    agent.hear(asked["a"], welcome(2));
    let effects = agent.hear(asked["b"], welcome(3));
    assert!(effects.contains(&SessionEffect::HangUp { call: asked["a"] }));
    assert_eq!(agent.session.call(), Some(asked["b"]));
    let effects = agent.hear(asked["c"], welcome(2));
    assert_eq!(effects, [SessionEffect::HangUp { call: asked["c"] }]);
}

#[test]
fn a_deposed_leader_is_not_taken_after_a_session_with_its_successor_broke() {
    let mut agent = Agent::new(&["a", "b"]);
    let asked = calls(&agent.wait());
    agent.hear(asked["b"], welcome(3));
    agent.tell(SessionEvent::Ended { call: asked["b"] });
    assert_eq!(agent.hear(asked["a"], welcome(2)), [SessionEffect::HangUp { call: asked["a"] }]);
}

#[test]
fn stored_orders_are_not_named_in_the_hello_until_there_has_been_a_session() {
    let mut agent = Agent::new(&["a"]);
    agent.have = Some(Fence { term: 2, revision: Revision(9) });
    let call = |call, have| SessionEffect::Call { call, address: "a".to_owned(), have };
    assert_eq!(agent.wait(), [call(1, None)]);
    agent.hear(1, welcome(3));
    agent.tell(SessionEvent::Ended { call: 1 });
    assert_eq!(agent.wait(), [call(2, agent.have)]);
}

#[test]
fn a_leader_that_is_older_than_the_orders_is_not_taken() {
    let mut agent = Agent::new(&["a"]);
    agent.have = Some(Fence { term: 5, revision: Revision(1) });
    let asked = calls(&agent.wait());
    assert_eq!(agent.hear(asked["a"], welcome(4)), [SessionEffect::HangUp { call: asked["a"] }]);
    assert_eq!(agent.session.call(), None);
}

#[test]
fn a_leader_that_falls_silent_is_given_up_and_the_only_manager_later() {
    for (managers, limit) in [(&["a", "b"][..], 2_500), (&["old"][..], 10_500)] {
        let mut agent = Agent::new(managers);
        let asked = calls(&agent.wait());
        agent.hear(asked[managers[0]], welcome(1));
        let began = agent.now;
        while !agent.wait().contains(&SessionEffect::Lost { why: SessionEnd::Silent }) {}
        let waited = agent.now.since(began).0;
        assert!((limit - 500..=limit).contains(&waited), "{waited} ms");
    }
}

#[test]
fn a_host_that_stood_still_has_heard_no_silence() {
    let mut agent = Agent::new(&["a", "b"]);
    let asked = calls(&agent.wait());
    agent.hear(asked["a"], welcome(1));
    agent.now = agent.now + Millis(30_000);
    let effects = agent.tell(SessionEvent::Poll);
    let beats = |effect: &SessionEffect| match effect {
        SessionEffect::Send { frame, .. } => matches!(**frame, FromAgent::Heartbeat { .. }),
        _ => false,
    };
    assert!(effects.iter().any(beats), "{effects:?}");
    assert_eq!(agent.session.call(), Some(asked["a"]));
}

#[test]
fn a_leader_that_the_orders_do_not_name_any_more_is_asked_again_at_once() {
    let mut agent = Agent::new(&["a", "b"]);
    let asked = calls(&agent.wait());
    agent.hear(asked["a"], welcome(1));
    // It is to be a worker, and hands over when it can.
    agent.managers.retain(|_, address| address == "b");
    agent.tell(SessionEvent::Ended { call: asked["a"] });
    let again = calls(&agent.wait());
    assert!(again.contains_key("a"), "{again:?}");
}

#[test]
fn an_agent_that_stops_waits_until_the_leader_has_written_that_it_will_be_back() {
    let mut agent = Agent::new(&["a", "b"]);
    let asked = calls(&agent.wait());
    let call = asked["a"];
    agent.hear(call, welcome(1));
    let within = Millis(60_000);
    let effects = agent.tell(SessionEvent::Leave { farewell: Farewell::BackWithin(within) });
    let said = |effects: &[SessionEffect]| {
        effects.iter().find_map(|effect| match effect {
            SessionEffect::Send { frame, .. } => match **frame {
                FromAgent::Heartbeat { seq, back_within, .. } => Some((seq, back_within)),
                _ => None,
            },
            _ => None,
        })
    };
    let (seq, told) = said(&effects).expect("a heartbeat");
    assert_eq!(told, Some(within));
    agent.hear(call, FromManager::HeartbeatAck { seq: seq - 1 });
    let (again, told) = said(&agent.wait()).expect("another heartbeat");
    assert_eq!((again, told), (seq + 1, Some(within)), "it says so until it is answered");
    let effects = agent.hear(call, FromManager::HeartbeatAck { seq });
    assert!(effects.contains(&SessionEffect::Lost { why: SessionEnd::Left }), "{effects:?}");
}

#[test]
fn progress_is_reported_at_once_but_only_periodic_heartbeats_are_acknowledged() {
    let mut agent = Agent::new(&["a"]);
    let asked = calls(&agent.wait());
    agent.hear(asked["a"], welcome(1));
    let acks = |effects: Vec<SessionEffect>| -> Vec<Option<FromManager>> {
        let ack = |effect| match effect {
            SessionEffect::Send { frame, .. } => Some(frame.immediate_ack()),
            _ => None,
        };
        effects.into_iter().filter_map(ack).collect()
    };
    agent.applied = Revision(4);
    assert_eq!(acks(agent.tell(SessionEvent::Poll)), [None]);
    assert_eq!(acks(agent.wait()), [Some(FromManager::HeartbeatAck { seq: 2 })]);
}

#[test]
fn a_waiting_request_is_reported_at_once_and_with_every_heartbeat() {
    let mut agent = Agent::new(&["a"]);
    let asked = calls(&agent.wait());
    agent.hear(asked["a"], welcome(1));
    let reports = |effect: &SessionEffect| match effect {
        SessionEffect::Send { frame, .. } => {
            matches!(&**frame, FromAgent::Heartbeat { awaited, .. } if awaited.len() == 1)
        }
        _ => false,
    };
    let services = [model::ServiceId::default()].into();
    assert!(agent.tell(SessionEvent::Awaited { services }).iter().any(reports));
    assert!(agent.wait().iter().any(reports));
}

fn running(task: u128) -> TaskReport {
    TaskReport {
        task: TaskId(Id(task)),
        state: TaskState::Running,
        at: Timestamp(0),
        message: String::new(),
        not_ready: None,
        error: String::new(),
        container: None,
        ports: Vec::new(),
    }
}

/// The number of the batch of reports among the effects.
fn batch(effects: &[SessionEffect]) -> Option<u64> {
    effects.iter().find_map(|effect| match effect {
        SessionEffect::Send { frame, .. } => match **frame {
            FromAgent::Statuses { seq, .. } => Some(seq),
            _ => None,
        },
        _ => None,
    })
}

#[test]
fn acknowledgements_that_come_after_a_repeat_cause_no_further_one() {
    let mut agent = Agent::new(&["a"]);
    let call = calls(&agent.wait())["a"];
    agent.hear(call, welcome(1));
    let mut sent = Vec::new();
    for task in [1, 2] {
        agent.reports.put(vec![running(task)]);
        let mut step = || {
            agent
                .hear(call, FromManager::HeartbeatAck { seq: 0 })
                .into_iter()
                .chain(agent.wait())
                .collect::<Vec<_>>()
        };
        sent.extend((0..10).find_map(|_| batch(&step())));
    }
    assert_eq!(sent, [1, 2]);
    for seq in sent {
        assert_eq!(batch(&agent.hear(call, FromManager::StatusAck { seq })), None);
    }
    assert_eq!(agent.reports.batch(), None);
}

#[test]
fn unacknowledged_reports_are_sent_again_with_growing_pauses() {
    let mut agent = Agent::new(&["a"]);
    let call = calls(&agent.wait())["a"];
    agent.hear(call, welcome(1));
    // The leader is alive, but behind with its writes.
    let pauses = |agent: &mut Agent, count: usize| {
        agent.reports.put(vec![running(1)]);
        let (mut times, mut last) = (Vec::new(), 0);
        while times.len() <= count {
            let mut effects = agent.wait();
            effects.extend(agent.hear(call, FromManager::HeartbeatAck { seq: 0 }));
            if let Some(seq) = batch(&effects) {
                times.push(agent.now.0 / 1_000);
                last = seq;
            }
            assert!(agent.now < Timestamp(300_000), "reports were sent only at {times:?}");
        }
        agent.hear(call, FromManager::StatusAck { seq: last });
        times.windows(2).map(|pair| pair[1] - pair[0]).collect::<Vec<_>>()
    };
    assert_eq!(pauses(&mut agent, 6), [2, 4, 8, 16, 32, 32]);
    assert_eq!(pauses(&mut agent, 2), [2, 4], "an acknowledgement resets the pause");
}

#[test]
fn the_reconnect_delay_grows_with_short_sessions_and_not_with_the_search_before_them() {
    let mut agent = Agent::new(&["old"]);
    let mut call = calls(&agent.wait())["old"];
    for _ in 0..6 {
        agent.hear(call, not_leader(None));
        call = calls(&agent.wait())["old"];
    }
    for expected in [100..=200, 200..=400, 200..=400] {
        agent.hear(call, welcome(1));
        agent.tell(SessionEvent::Ended { call });
        let ended = agent.now;
        call = calls(&agent.wait())["old"];
        let delay = agent.now.since(ended).0;
        assert!(expected.contains(&delay), "{delay} ms, expected {expected:?}");
    }
}

#[test]
fn a_session_follows_a_changed_heartbeat_period() {
    let mut agent = Agent::new(&["a"]);
    let call = calls(&agent.wait())["a"];
    agent.hear(call, welcome(1));
    for period in [30_000, 200] {
        let (heartbeat, silence) = (Millis(period), Millis(period * 4));
        agent.hear(call, FromManager::Welcome { node: NODE, term: 1, heartbeat, silence });
        let told = agent.now;
        agent.wait();
        let first = agent.now;
        agent.wait();
        assert!(first.since(told) <= heartbeat);
        assert_eq!((agent.now.since(first), agent.session.call()), (heartbeat, Some(call)));
    }
}

#[test]
fn reports_wait_for_first_inventory() {
    let has_reports = |effects: &[SessionEffect]| {
        effects
            .iter()
            .any(|it| matches!(it, SessionEffect::Send { frame, .. } if matches!(**frame, FromAgent::Statuses { .. })))
    };
    let mut agent = Agent { needs_inventory: true, ..Agent::new(&["a"]) };
    agent.reports.put(vec![TaskReport {
        task: TaskId(Id(1)),
        state: TaskState::Shutdown,
        at: Timestamp(0),
        message: String::new(),
        not_ready: None,
        error: String::new(),
        container: None,
        ports: Vec::new(),
    }]);
    let call = calls(&agent.wait())["a"];
    assert!(!has_reports(&agent.hear(call, welcome(1))));
    assert!(has_reports(&agent.tell(SessionEvent::Scanned { inventory: Default::default() })));
}
