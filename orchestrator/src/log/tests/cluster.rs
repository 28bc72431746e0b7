//! Three managers in one process: real disks, real TLS on loopback.

use std::time::{Duration, Instant};

use model::NodeId;
use model::spec::Role;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::gate::Gate;
use super::toy::{Put, SOON, Toy, authority, config, identity, leads, node, put};
use crate::ca::Authority;
use crate::log::types::Voter;
use crate::log::{CommittedEntry, Log, LogConfig, LogProposeError, MemberRole, MembershipError};
use crate::transport::{Pool, Server, anybody, for_managers};

struct TestManager {
    log: Log<Toy>,
    node: NodeId,
    gate: Gate,
    /// What is behind the gate.
    port: std::net::SocketAddr,
    stop: CancellationToken,
    _folder: TempDir,
}

impl TestManager {
    /// A manager that has its certificate and runs, but is in no cluster yet.
    async fn start(authority: &Authority, number: u128, snapshot_every: u64) -> TestManager {
        super::toy::show_logs();
        let node = node(number);
        let folder = tempfile::tempdir().expect("a folder");
        let identity = identity(authority, node, Role::Manager);
        let identity = watch::Sender::new(std::sync::Arc::new(identity)).subscribe();
        let server = Server::bind("127.0.0.1:0".parse().expect("an address")).await.expect("bound");
        let port = server.local_addr().expect("its address");
        let gate = Gate::before(port).await;
        let config = LogConfig { snapshot_every, ..config(node, folder.path()) };
        let log = Log::open(config, Pool::new(identity.clone())).await.expect("a log");
        let stop = CancellationToken::new();
        let router = for_managers(log.routes(), anybody());
        tokio::spawn(server.serve(identity, router, log.runtime(), stop.clone()));
        TestManager { log, node, gate, port, stop, _folder: folder }
    }

    fn address(&self) -> String {
        self.gate.address.to_string()
    }

    /// Its host has another address: the one before leads nowhere.
    async fn moves(&self) -> Gate {
        self.gate.close();
        Gate::before(self.port).await
    }

    /// Stops it like a power failure: without notice or leadership transfer.
    fn kill(self) {
        self.log.abandon();
        self.gate.close();
        self.stop.cancel();
    }

    /// Waits until it has applied `puts` puts.
    async fn has(&self, puts: u64) {
        let (start, mut changes) = self.log.watch();
        let mut seen = start.state.puts;
        let wait = async {
            while seen < puts {
                match changes.next().await.expect("a running log") {
                    crate::log::WatchEvent::Update(update) => seen = update.after.state.puts,
                    crate::log::WatchEvent::Reset(state) => seen = state.state.puts,
                }
            }
        };
        let reached = timeout(SOON, wait).await;
        assert!(reached.is_ok(), "{}: {puts} puts in time", self.node);
        assert_eq!(seen, puts);
    }
}

/// Adds `new` to the cluster of `leader` and lets it vote.
async fn join(leader: &Log<Toy>, new: &TestManager) {
    let address = new.address();
    made(|| leader.add_learner(new.node, &address)).await;
    let caught_up = |metrics: &openraft::RaftMetrics<_>| {
        let members = metrics.replication.as_ref();
        members.is_some_and(|r| r.get(&Voter(new.node)).is_some_and(|at| at.is_some()))
    };
    let wait = leader.0.raft.wait(Some(SOON));
    wait.metrics(caught_up, "the new manager gets entries").await.expect("in time");
    made(|| leader.promote(new.node)).await;
}

/// Retries a membership change until it succeeds: on a busy machine one may time out.
async fn made<F: Future<Output = Result<(), MembershipError>>>(change: impl Fn() -> F) {
    let ask = async {
        while let Err(error) = change().await {
            assert!(!matches!(error, MembershipError::Refused { .. }), "{error}");
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    timeout(SOON, ask).await.expect("the members are changed in time");
}

/// Three voters, the first of which leads.
async fn three() -> [TestManager; 3] {
    let authority = authority();
    let first = TestManager::start(&authority, 1, 5000).await;
    first.log.bootstrap(&first.address()).await.expect("a new cluster");
    leads(&first.log).await;
    let second = TestManager::start(&authority, 2, 5000).await;
    join(&first.log, &second).await;
    let third = TestManager::start(&authority, 3, 5000).await;
    join(&first.log, &third).await;
    [first, second, third]
}

/// Writes through the leader, waiting for one if needed.
async fn next_write(managers: [&TestManager; 2], entry: Put) -> CommittedEntry<Option<u64>> {
    let write = async {
        loop {
            for manager in managers {
                match manager.log.propose(entry.clone()).await {
                    Err(LogProposeError::NotLeader { .. }) => {}
                    other => return other.expect("written"),
                }
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(SOON, write).await.expect("in time")
}

async fn stop(managers: impl IntoIterator<Item = TestManager>) {
    for manager in managers {
        manager.log.stop().await;
        manager.stop.cancel();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_write_reaches_every_manager() {
    let [first, second, third] = three().await;
    for i in 0..100 {
        first.log.propose(put(i, i)).await.expect("written");
    }
    second.has(100).await;
    third.has(100).await;
    let states: Vec<Toy> =
        [&first, &second, &third].map(|m| (*m.log.state().state).clone()).into_iter().collect();
    assert!(states.windows(2).all(|pair| pair[0] == pair[1]));
    stop([third, second, first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_refuses_writes_and_says_who_leads() {
    let [first, second, third] = three().await;
    match second.log.propose(put("a", 1)).await {
        Err(LogProposeError::NotLeader { leader: Some(leader) }) => {
            assert_eq!((leader.node, leader.address), (first.node, first.address()));
        }
        other => panic!("{other:?}"),
    }
    stop([third, second, first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_on_a_follower_contains_what_was_acknowledged_before() {
    let [first, second, third] = three().await;
    for i in 0..50 {
        first.log.propose(put("a", i)).await.expect("written");
        let read = second.log.read().await.expect("a leader");
        assert_eq!(read.state.values["a"], i);
    }
    stop([third, second, first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_others_go_on_when_the_leader_is_lost() {
    let [first, second, third] = three().await;
    first.log.propose(put("a", 1)).await.expect("written");
    first.kill();
    let started = Instant::now();
    let done = next_write([&second, &third], put("a", 2)).await;
    assert_eq!(*done.applied, Some(1), "what was acknowledged is there");
    println!("next write {:?} after the loss", started.elapsed());
    let before = second.log.leadership().term;
    assert!(before > 1);
    third.has(2).await;
    stop([third, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_quorum_acknowledges_nothing_and_knows_it() {
    let [first, second, third] = three().await;
    second.kill();
    third.kill();
    let mut leadership = first.log.watch_leadership();
    let lost = leadership.wait_for(|now| !now.is_leading);
    timeout(SOON, lost).await.expect("in time").expect("a running log");
    assert!(first.log.read().await.is_err());
    assert!(matches!(
        first.log.propose(put("a", 1)).await,
        Err(LogProposeError::NotLeader { .. }
            | LogProposeError::Unknown { .. }
            | LogProposeError::Stopped { .. })
    ));
    stop([first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_confirmed_only_by_a_quorum_and_for_the_current_term() {
    let [first, second, third] = three().await;
    let term = first.log.leadership().term;
    timeout(SOON, async { while !first.log.confirm_leadership(term).await {} })
        .await
        .expect("confirmed in time");
    assert!(!first.log.confirm_leadership(term - 1).await);
    assert!(!second.log.confirm_leadership(term).await);
    second.kill();
    third.kill();
    // From now on there could be a successor, long before the leader steps down.
    tokio::time::sleep(first.log.timing().election_max).await;
    assert!(!first.log.confirm_leadership(term).await);
    stop([first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_hears_nothing_does_not_depose_the_leader() {
    let [first, second, third] = three().await;
    let before = first.log.leadership();
    // It still reaches the others, who tell it that they have a leader.
    third.gate.close();
    // Ten election timeouts: enough to be elected several times, if it were allowed.
    let until = Instant::now() + first.log.timing().election_max * 10;
    let mut count = 0;
    while Instant::now() < until {
        first.log.propose(put("a", count)).await.expect("the leader writes on");
        count += 1;
    }
    third.gate.open();
    third.has(count).await;
    assert_eq!(first.log.leadership(), before);
    assert_eq!(third.log.leadership().term, before.term);
    stop([third, second, first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_knows_whether_it_hears_the_leader() {
    let [first, second, third] = three().await;
    assert!(first.log.hears_leader() && third.log.hears_leader());
    third.gate.close();
    let hears = async |expected: bool| {
        while third.log.hears_leader() != expected {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(SOON, hears(false)).await.expect("it falls silent");
    assert!(third.log.leadership().leader.is_some(), "the last known is kept");
    assert!(second.log.hears_leader());
    third.gate.open();
    timeout(SOON, hears(true)).await.expect("it is heard again");
    stop([third, second, first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planned_stop_hands_the_leadership_over() {
    let [first, second, third] = three().await;
    let mut leadership = second.log.watch_leadership();
    let started = Instant::now();
    first.log.stop().await;
    let other = leadership.wait_for(|now| now.leader.as_ref().is_some_and(|l| l.node != node(1)));
    let next = timeout(SOON, other).await.expect("in time").expect("a running log").clone();
    println!("{:?} leads {:?} after the stop began", next.leader, started.elapsed());
    drop(next);
    next_write([&second, &third], put("a", 1)).await;
    stop([third, second]).await;
    first.stop.cancel();
}

#[tokio::test(flavor = "multi_thread")]
async fn managers_come_and_go() {
    let [first, second, third] = three().await;
    let log = &first.log;
    let member_role =
        |node: NodeId| log.members().into_iter().find(|m| m.node == node).map(|m| m.member_role);
    made(|| log.demote(third.node)).await;
    log.demote(third.node).await.expect("again changes nothing");
    assert_eq!(member_role(third.node), Some(MemberRole::Learner));
    log.propose(put("a", 1)).await.expect("written");
    third.has(1).await;
    made(|| log.promote(third.node)).await;
    assert_eq!(member_role(third.node), Some(MemberRole::Voter));
    made(|| log.remove(third.node)).await;
    log.remove(third.node).await.expect("again changes nothing");
    assert_eq!(member_role(third.node), None);
    log.propose(put("b", 1)).await.expect("two are enough for two");
    made(|| log.remove(second.node)).await;
    log.propose(put("c", 1)).await.expect("one is enough for one");
    let last = log.remove(first.node).await;
    assert!(matches!(last, Err(MembershipError::Refused { .. })), "{last:?}");
    stop([third, second, first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_whose_address_has_changed_is_reached_at_the_new_one() {
    let [first, second, third] = three().await;
    let moved = third.moves().await;
    let address = moved.address.to_string();
    first.log.propose(put("a", 1)).await.expect("two are enough");
    made(|| first.log.move_to(third.node, &address)).await;
    third.has(1).await;
    for log in [&first.log, &third.log] {
        let is_told = |metrics: &openraft::RaftMetrics<_>| {
            let known = metrics.membership_config.get_node(&Voter(third.node));
            known.is_some_and(|node: &openraft::BasicNode| node.addr == address)
        };
        log.0.raft.wait(Some(SOON)).metrics(is_told, "the new address").await.expect("in time");
    }
    stop([third, second, first]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_managers_the_one_that_moved_leads_because_it_still_reaches_the_other() {
    let authority = authority();
    let first = TestManager::start(&authority, 1, 5000).await;
    first.log.bootstrap(&first.address()).await.expect("a new cluster");
    leads(&first.log).await;
    let second = TestManager::start(&authority, 2, 5000).await;
    join(&first.log, &second).await;
    let moved = second.moves().await;
    let address = moved.address.to_string();
    leads(&second.log).await;
    second.log.propose(put("a", 1)).await.expect("both write");
    made(|| second.log.move_to(second.node, &address)).await;
    // There it sends requests that only the leader can answer.
    let mut leadership = first.log.watch_leadership();
    let told = leadership
        .wait_for(|now| now.leader.as_ref().is_some_and(|leader| leader.address == address));
    tokio::time::timeout(SOON, told).await.expect("in time").expect("the log runs");
    stop([first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_comes_late_gets_a_snapshot() {
    let authority = authority();
    let first = TestManager::start(&authority, 1, 50).await;
    first.log.bootstrap(&first.address()).await.expect("a new cluster");
    leads(&first.log).await;
    // Long values, so that the snapshot takes several frames.
    for i in 0..400u64 {
        first.log.propose(put(format!("{i}{}", "x".repeat(2000)), i)).await.expect("written");
    }
    let late = TestManager::start(&authority, 2, 50).await;
    join(&first.log, &late).await;
    late.has(400).await;
    assert_eq!(late.log.state().state, first.log.state().state);
    first.log.propose(put("a", 1)).await.expect("written by both");
    late.has(401).await;
    stop([late, first]).await;
}
