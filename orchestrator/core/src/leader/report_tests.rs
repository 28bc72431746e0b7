//! Tests that a node's last report wins, whatever becomes of the proposal before it.

use std::fmt::Debug;

use model::object::VolumeContent;
use model::storage::VolumeName;
use model::wire::inventory::Inventory;
use model::wire::mesh::MeshReport;

use super::*;
use crate::test_kit::{TestCluster, web};

/// What becomes of a proposal.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Written,
    Lost,
    /// It fails, and is committed after the leader has proposed the next round.
    Late,
}

/// A leader that has a session with the node of the only task.
struct Session {
    world: TestCluster,
    leader: LeaderState,
    node: NodeId,
    seq: u64,
}

impl Session {
    fn new() -> Session {
        let mut world = TestCluster::with_workers(1);
        world.create(&web(1));
        world.settle();
        let node = world.newest("web", 1).node.expect("placed");
        let leader = LeaderState::new(1, &world.state, world.now);
        let mut session = Session { world, leader, node, seq: 0 };
        session.connect();
        session
    }

    fn stored(&self) -> &model::object::Node {
        self.world.state.node(self.node).expect("a node")
    }

    fn connect(&mut self) {
        let (description, now) = (self.stored().description.clone(), self.world.now);
        let (state, session) = (&self.world.state, (self.node, 1));
        let _ = self.leader.began(state, session, description, Capabilities::CURRENT, now);
    }

    fn send(&mut self, frame: FromAgent) {
        self.seq += 1;
        assert_eq!(
            self.leader.heard(&self.world.state, (self.node, 1), frame, self.world.now),
            None
        );
    }

    fn heartbeat(&mut self, back_within: Option<Millis>) {
        let (seq, (applied, awaited)) = (self.seq, Default::default());
        self.send(FromAgent::Heartbeat { seq, applied, back_within, awaited, renew: None });
    }

    fn describe(&mut self, change: impl FnOnce(&mut NodeDescription)) {
        let mut description = self.stored().description.clone();
        change(&mut description);
        self.send(FromAgent::Description { description });
    }

    fn report_task(&mut self, is_ready: bool) {
        let Task { id, status, .. } = Task::clone(&self.world.newest("web", 1));
        let report = TaskReport {
            task: id,
            state: status.state,
            at: self.world.now,
            message: status.message,
            not_ready: (!is_ready).then(|| "busy".to_owned()),
            error: status.error,
            container: status.container,
            ports: status.ports,
        };
        self.send(FromAgent::Statuses { seq: self.seq, statuses: vec![report] });
    }

    fn round(&mut self) -> Effects {
        self.leader.reports(&self.world.state, &PlanLimits::default())
    }

    fn write(&mut self, round: Effects) {
        for batch in round.batches {
            let _ = (self.world.entry(batch), self.leader.reported(true));
        }
    }

    fn write_round(&mut self) {
        let round = self.round();
        self.write(round);
    }
}

/// The node reports A, which is committed, then B, and A again while B is in flight. `report` sends
/// A if it is passed `true`.
#[track_caller]
fn assert_last_report_wins<T: Debug + PartialEq>(
    report: impl Fn(&mut Session, bool),
    read: impl Fn(&Session) -> T,
) {
    for fate in [Fate::Written, Fate::Lost, Fate::Late] {
        let mut session = Session::new();
        report(&mut session, true);
        session.write_round();
        let expected = read(&session);
        report(&mut session, false);
        let [other] = <[Batch; 1]>::try_from(session.round().batches).expect("one batch");
        report(&mut session, true);
        let Effects { batches, frames } = session.round();
        assert!(batches.is_empty() && frames.is_empty(), "a round is in flight");
        let commit_if = |session: &mut Session, when| {
            if fate == when {
                let _ = session.world.entry(other.clone());
                assert_ne!(read(session), expected);
            }
        };
        commit_if(&mut session, Fate::Written);
        let _ = session.leader.reported(fate == Fate::Written);
        let next = session.round();
        commit_if(&mut session, Fate::Late);
        session.write(next);
        session.heartbeat(None);
        session.write_round();
        assert_eq!(read(&session), expected, "{fate:?}");
        report(&mut session, true);
        assert_eq!(session.round().batches, [], "{fate:?}: a repetition is not written");
    }
}

#[test]
fn last_description_wins() {
    assert_last_report_wins(
        |session, is_a| session.describe(|it| it.hostname = if is_a { "a" } else { "b" }.into()),
        |session| session.stored().description.hostname.clone(),
    );
}

#[test]
fn last_mesh_step_wins() {
    let report = |session: &mut Session, is_a: bool| {
        if session.world.state.mesh().is_none() {
            let spec = r#"{"Name":"secret","Options":{"encrypted":""}}"#;
            let spec = serde_json::from_str(spec).expect("a spec");
            session.world.client(Command::CreateNetwork { spec }).expect("created");
        }
        let mesh = MeshReport { step: is_a.into(), ..MeshReport::default() };
        session.describe(|it| it.mesh = Some(Box::new(mesh)));
    };
    assert_last_report_wins(report, |it| it.stored().description.mesh.as_ref().map(|it| it.step));
}

#[test]
fn last_task_status_wins() {
    assert_last_report_wins(Session::report_task, |it| it.world.newest("web", 1).status.serves());
}

#[test]
fn last_inventory_wins() {
    let report = |session: &mut Session, is_a: bool| {
        let names = ["data", "more"].into_iter().take(if is_a { 1 } else { 2 });
        let inventory = Inventory {
            missing_paths: Default::default(),
            files: Default::default(),
            generations: Default::default(),
            scan: session.world.state.inventory_order().expect("an order").scan,
            engine_id: Some("engine".to_owned()),
            volumes: names.map(|it| (VolumeName(it.into()), VolumeContent::Data.into())).collect(),
        };
        session.send(FromAgent::Inventory { seq: session.seq, inventory });
    };
    assert_last_report_wins(report, |it| it.world.state.volumes_on(it.node).count());
}

#[test]
fn return_wins_over_a_goodbye_in_flight() {
    let report = |session: &mut Session, is_back: bool| {
        session.connect();
        session.heartbeat((!is_back).then_some(Millis::from_secs(60)));
    };
    assert_last_report_wins(report, |it| it.stored().status.absence.is_some());
}

#[test]
fn report_that_the_state_has_replaces_a_waiting_one_and_is_only_acknowledged() {
    let mut session = Session::new();
    session.report_task(false);
    session.report_task(true);
    session.describe(|it| it.hostname = "b".into());
    session.describe(|_| {});
    let Effects { batches, frames } = session.round();
    assert_eq!(batches, []);
    let frames = Vec::from_iter(frames.into_iter().map(|it| it.frame));
    assert_eq!(frames, [FromManager::StatusAck { seq: 1 }]);
}

#[test]
fn lost_description_is_proposed_again() {
    let mut session = Session::new();
    session.describe(|it| it.hostname = "b".into());
    assert_eq!(session.round().batches.len(), 1);
    assert_eq!(session.leader.reported(false), []);
    session.write_round();
    assert_eq!(session.stored().description.hostname, "b");
}

#[test]
fn end_of_a_lost_task_frees_its_address_once_the_upgrade_is_finalized() {
    let mut world = TestCluster::at_level(model::FeatureLevel::V2, 2);
    let spec = serde_json::from_str(r#"{"Name":"back"}"#).expect("a spec");
    world.client(Command::CreateNetwork { spec }).expect("created");
    let attached = r#""Networks":[{"Target":"back"}],"ContainerSpec""#;
    world.create(&web(3).replace("\"ContainerSpec\"", attached));
    world.advance(Millis::from_secs(60));
    let node = world.node("w1");
    let task = world.state.tasks_on(node).next().expect("a task").id;
    world.silence("w1");
    world.advance(Millis::from_secs(60));
    let leader = LeaderState::new(1, &world.state, world.now);
    let mut session = Session { world, leader, node, seq: 0 };
    session.connect();
    let report = TaskReport {
        task,
        state: TaskState::Shutdown,
        at: session.world.now,
        message: String::new(),
        not_ready: None,
        error: String::new(),
        container: None,
        ports: Vec::new(),
    };
    session.send(FromAgent::Statuses { seq: 0, statuses: vec![report] });
    let addresses = |session: &mut Session| {
        session.write_round();
        assert_eq!(session.round().batches, []);
        session.world.state.task(task).expect("on record").attachments.len()
    };
    assert_eq!(addresses(&mut session), 1);
    session.world.propose(Command::RaiseLevel { to: model::FeatureLevel::LATEST }).expect("raised");
    assert_eq!(addresses(&mut session), 0);
}
