//! Seeded histories of errors, verdicts, rollbacks, further updates and changes of leader.
//! Each outage is announced within two minutes, each cause once, and each `firing` has its end.

use model::object::NoticeStatus::{Failed, Firing, Resolved};
use model::object::{AnswerVerdict, Answers, ChannelSpec, Notice, NoticeStatus};
use model::wire::traffic::{NodeTraffic, RequestOutcomes};
use serde_json::json;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::*;
use crate::Command;
use crate::admission::{Context, stack};
use crate::automation::Controllers;
use crate::command::NotificationChange;
use crate::diagnosis::status;

const SEEDS: u64 = 24;
/// Rounds of 5 s. One more delivers the notice.
const DEADLINE: u64 = 23;

struct History {
    seed: u64,
    draws: u64,
    world: TestCluster,
    controllers: Controllers,
    counted: RequestOutcomes,
    /// In a round with errors, so many requests are served.
    spared: u64,
    round: u64,
    new_leader_at: u64,
    /// The rounds in a row in which requests have failed.
    failing: u64,
    /// The number of the first message that may be about the version that serves.
    of_version: usize,
}

impl History {
    fn new(seed: u64) -> History {
        let world = TestCluster::with_workers(0);
        let (controllers, counted) = Default::default();
        let [draws, round, new_leader_at, failing] = [0; 4];
        let mut it = History {
            seed,
            draws,
            world,
            controllers,
            counted,
            round,
            new_leader_at,
            failing,
            of_version: 0,
            spared: 0,
        };
        it.update();
        it.add_channel("ops");
        it.run(3, false);
        it
    }

    /// Whether `web` is deployed in a stack, behind a routed service.
    fn has_front(&self) -> bool {
        self.seed % 2 == 1
    }

    fn named(&self, name: &str) -> Arc<Service> {
        self.world
            .state
            .live_services()
            .find(|it| it.spec.name.ends_with(name))
            .expect("there")
            .clone()
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.draws += 1;
        xxh3_64_with_seed(&self.draws.to_le_bytes(), self.seed) % limit
    }

    fn add_channel(&mut self, name: &str) {
        pass(&mut self.world, 1);
        let spec = ChannelSpec {
            name: name.into(),
            url: "https://a.test/".into(),
            ..ChannelSpec::default()
        };
        let change = Box::new(NotificationChange::SetChannel(spec));
        self.world.client(Command::Notifications(change)).expect("accepted");
    }

    /// Nothing is delivered, so the queue has all messages.
    fn messages(&self, channel: &str) -> Vec<&Notice> {
        let channels = self.world.state.channels().filter(|it| it.spec.name == channel);
        channels.flat_map(|it| it.pending.values()).collect()
    }

    /// Whether a message from this number on has the status, and no end.
    fn has_open(&self, channel: &str, status: NoticeStatus, from: usize) -> bool {
        let all = self.messages(channel);
        all.iter().enumerate().skip(from).any(|(index, start)| {
            let mut ends = all[index..].iter().filter(|it| it.status == Resolved);
            start.status == status
                && !ends
                    .any(|it| it.told_by.as_ref().unwrap_or(it.first_key()) == start.first_key())
        })
    }

    fn starts(&self) -> usize {
        self.messages("ops").iter().filter(|it| it.status != Resolved).count()
    }

    #[track_caller]
    fn check(&self, holds: bool, rule: &str) {
        assert!(
            holds,
            "seed {}, round {}: {rule}: {:#?}",
            self.seed,
            self.round,
            self.messages("ops")
        );
    }

    fn run(&mut self, rounds: u64, fails: bool) {
        for _ in 0..rounds {
            self.round += 1;
            if self.round == self.new_leader_at {
                self.controllers = Controllers::default();
            }
            pass(&mut self.world, 5);
            // Errors outnumber a minute's good rounds, so only `spared` makes a warning.
            let (served, errors) = if fails { (self.spared, 2_000) } else { (50, 0) };
            self.counted
                .add(RequestOutcomes { served, errors, ..RequestOutcomes::default() }, None);
            let mut traffic = NodeTraffic::default();
            traffic
                .services
                .entry(self.named(if self.has_front() { "front" } else { "web" }).id)
                .or_default()
                .outcomes = Some(self.counted);
            let findings =
                Findings { traffic: vec![(self.world.node("m1"), traffic)], ..Findings::default() };
            control(&mut self.world, &mut self.controllers.incidents, findings);
            let found =
                status::assess(&self.world.state, &Default::default(), &[], None, self.world.now);
            let findings = Findings { problems: Some(found.problems), ..Findings::default() };
            control(&mut self.world, &mut self.controllers.notifier, findings);

            self.failing = if fails { self.failing + 1 } else { 0 };
            let is_announced =
                self.has_open("ops", Firing, 0) || self.has_open("ops", Failed, self.of_version);
            self.check(self.failing < DEADLINE || is_announced, "an outage is announced");
        }
    }

    /// From now on a version that is gone answers for no error. The leader may change soon.
    fn begin_cause(&mut self) {
        if !self.named("web").has_open_rollout() {
            (self.of_version, self.failing) = (self.messages("ops").len(), 0);
        }
        self.new_leader_at = self.round + self.below(40);
    }

    fn update(&mut self) {
        let action = if self.below(3) == 0 { "pause" } else { "rollback" };
        let monitor = [5, 40, 150][self.seed as usize % 3] * 1_000_000_000_u64;
        let mut web = json!({
            "Name": "web", "UpdateConfig": {"FailureAction": action},
            "TaskTemplate": {"ContainerSpec": {"Image": format!("web:v{}", self.draws)}},
            "RollbackConfig": {"Monitor": monitor},
        });
        let front = ServiceSpec { name: "front".to_owned(), ..routed_spec(1, "", "") };
        if self.has_front() {
            let request =
                serde_json::from_value(json!({"Services": [front, web]})).expect("a stack");
            let context = Context::simulated(self.world.now);
            let plan =
                stack::deploy(&self.world.state, "shop", &request, &Default::default(), context);
            commit(&mut self.world, plan.expect("valid").batch.expect("a change").into_batch());
        } else if self.round == 0 {
            web["Labels"] = json!(front.labels);
            self.world.create(&web.to_string());
        } else {
            let new: ServiceSpec = serde_json::from_value(web).expect("a spec");
            self.world.update("web", |spec| {
                (spec.task_template, spec.update_config) = (new.task_template, new.update_config);
            });
        }
        self.world.settle();
    }

    fn judge(&mut self, verdict: AnswerVerdict) {
        let web = self.named("web");
        let rollout = web.rollout.as_ref().expect("an update");
        let stored = rollout.answers.as_deref().cloned().unwrap_or_default();
        let answers = Answers { verdict, requests: 100, errors: 30 + self.below(70), ..stored };
        let record =
            Command::RecordAnswers { service: web.id, started_at: rollout.started_at, answers };
        self.world.propose(record).expect("accepted");
        self.world.settle();
    }

    fn bad_update(&mut self) {
        self.begin_cause();
        self.update();
        self.judge(AnswerVerdict::Doubtful);
        let (longest, onset) = (if self.below(2) == 0 { 6 } else { 30 }, self.below(4));
        let (verdict, next) = (1 + self.below(longest), 1 + self.below(30));
        self.run(onset, false);
        self.run(verdict, true);
        self.judge(AnswerVerdict::Worse);
        if self.has_front() && self.below(3) == 0 {
            // A pipeline deploys again before the notifier's next round.
            return self.good_update();
        }
        for _ in 0..next {
            self.run(1, self.named("web").has_open_rollout());
        }
    }

    fn good_update(&mut self) {
        self.update();
        let rounds = 2 + self.below(12);
        self.run(rounds, false);
    }
}

#[test]
fn each_outage_is_announced_and_each_cause_once() {
    for seed in 0..SEEDS {
        let mut it = History::new(seed);
        for causes in 1..=3 {
            it.bad_update();
            if it.below(2) == 0 {
                it.add_channel("late");
            }
            if it.below(3) == 0 || (causes == 3 && it.named("web").has_open_rollout()) {
                it.good_update();
            }
            it.check(it.starts() == causes, "a bad update is announced once");
        }
        let has_reason = |it: &&Notice| it.status != Failed || it.summary.contains("of 100");
        it.check(it.messages("ops").iter().all(has_reason), "a failure has its reason");
        // Requests fail although no bad version serves.
        let other_causes = it.below(2);
        it.begin_cause();
        it.run(30 * other_causes, true);
        it.run(24, false);
        it.check(it.starts() as u64 <= 3 + other_causes, "nothing is repeated");
        for channel in ["ops", "late"] {
            it.check(!it.has_open(channel, Firing, 0), "what fires is resolved");
        }
    }
}

#[test]
fn errors_that_grow_after_their_verdict_have_one_start_and_one_end() {
    // These seeds have slow rollbacks.
    for seed in [2, 5, 11, 17] {
        let mut it = History::new(seed);
        it.update();
        it.judge(AnswerVerdict::Doubtful);
        it.spared = 3_000;
        it.run(5, true);
        it.judge(AnswerVerdict::Worse);
        it.run(4, true);
        it.spared = 0;
        it.run(8, true);
        it.good_update();
        it.run(24, false);
        let statuses = Vec::from_iter(it.messages("ops").iter().map(|it| it.status));
        it.check(statuses == [Failed, Resolved], "one start and one end");
    }
}

#[test]
fn errors_from_before_an_update_do_not_stand_in_for_its_failure() {
    for seed in [2, 5] {
        let mut it = History::new(seed);
        it.spared = 3_000;
        it.run(4, true);
        it.update();
        it.judge(AnswerVerdict::Doubtful);
        it.run(8, true);
        it.judge(AnswerVerdict::Worse);
        it.run(2, true);
        let statuses = Vec::from_iter(it.messages("ops").iter().map(|it| it.status));
        it.check(statuses == [Firing, Failed], "two causes have two starts");
    }
}

#[test]
fn errors_that_grow_before_their_verdict_have_one_start_and_one_end() {
    for seed in [2, 5] {
        let mut it = History::new(seed);
        it.update();
        it.judge(AnswerVerdict::Doubtful);
        it.spared = 2_200;
        it.run(8, true);
        it.spared = 0;
        it.run(6, true);
        it.judge(AnswerVerdict::Worse);
        it.run(2, true);
        it.good_update();
        it.run(24, false);
        let all = it.messages("ops");
        let statuses = Vec::from_iter(all.iter().map(|it| it.status));
        it.check(statuses == [Firing, Resolved], "one start and one end");
        it.check(all[0].critical && all[0].remedy.contains("If it fails"), "the start says so");
    }
}

#[test]
fn warning_that_becomes_an_outage_keeps_its_key_and_has_one_end() {
    for seed in [2, 5] {
        let mut it = History::new(seed);
        it.spared = 3_000;
        it.run(20, true);
        (it.spared, it.new_leader_at) = (0, it.round + 1);
        it.run(20, true);
        it.run(30, false);
        let all = it.messages("ops");
        let sent = Vec::from_iter(all.iter().map(|it| (it.status, it.critical)));
        it.check(sent == [(Firing, false), (Firing, true), (Resolved, true)], "one end");
        it.check(all.iter().all(|it| *it.first_key() == all[0].key), "one key");
    }
}

#[test]
fn failed_update_is_listed_below_its_failed_requests() {
    for seed in [2, 5, 11, 17] {
        let mut it = History::new(seed);
        it.update();
        it.judge(AnswerVerdict::Doubtful);
        it.run(10, true);
        it.judge(AnswerVerdict::Worse);
        let mut all =
            status::assess(&it.world.state, &Default::default(), &[], None, it.world.now).problems;
        all.retain(|it| it.severity >= model::api::ClusterHealth::Warning);
        assert!(matches!(&all[..], [cause, effect] if effect.cause == cause.key), "{all:?}");
    }
}
