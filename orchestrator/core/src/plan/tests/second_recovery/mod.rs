//! Whole recoveries onto hosts that an earlier recovery has used, and what their plans predict.

mod renamed;
mod unsaved_data;

use std::collections::BTreeMap;

use model::api::{
    Backup, BackupSnapshot, Moment, OperationPlan, RecoveryRequest, UnsavedData, UnsavedKind,
};
use model::object::OperationPhase::{
    Copying, Done, Installing, Queued, Restoring, Starting, Stopping,
};
use model::object::VolumeContent::Data;
use model::object::generation::Generation;
use model::object::{Operation, Volume};
use model::wire::agent_call::{DiskUsage, InspectedCopy};
use model::wire::volumes::{JobStatus, WrittenMount};
use model::{ClusterId, Id, Timestamp};

use super::generations::{Held, begun, database, list, moved, name, retired};
use super::inventory::{scan, volume};
use super::recovery::{deploy, new_cluster, snapshot};
use crate::admission::Context;
use crate::backup;
use crate::command::VolumeChange;
use crate::operations::{Answer, Effect, Facts, Pending, Query, Runner, recovery};
use crate::test_kit::TestCluster;
use crate::volumes::recovery::strays::Snapshots;
use crate::volumes::recovery::{DataPlan, preempted, unsaved};

/// Has a snapshot from after the cluster's backup.
const SECOND_REPOSITORY: &str = "/second";
const LAST_WRITE: Timestamp = Timestamp(5);

/// The first cluster's data in its second run. Its snapshot has 5 marks, and its backup knows of 8.
fn first(marks: u64) -> Generation {
    let mut generation = begun(1, 2);
    generation.timeline.marks = marks;
    generation
}

fn of_second(mut generation: Generation) -> Generation {
    generation.writer.cluster = ClusterId(Id(78));
    generation
}

fn restored(from: Generation) -> Generation {
    of_second(moved(from.of_snapshot()))
}

fn written_on() -> Generation {
    let mut generation = of_second(first(9));
    generation.timeline.runs += 1;
    generation
}

struct Disaster<'a> {
    world: TestCluster,
    saved: Backup,
    newest: Generation,
    foreign: Option<BackupSnapshot>,
    copies: &'a [Held],
    accept_data_loss: bool,
    /// What `w1` has noted.
    noted: Option<WrittenMount>,
}

impl Disaster<'_> {
    fn of(copies: &[Held]) -> Disaster<'_> {
        let saved =
            Backup { cluster_id: "lost".into(), ..backup::take(&database(|_| first(8)).state) };
        let mut world = new_cluster(&[]);
        list(&mut world, copies);
        Disaster {
            world,
            saved,
            newest: first(5),
            foreign: None,
            copies,
            accept_data_loss: false,
            noted: None,
        }
    }

    /// After a recovery on blank hosts, which has left these copies.
    fn recovered(copies: &[Held]) -> Disaster<'_> {
        let mut disaster = Disaster::of(&[]);
        disaster.plan();
        disaster.run_until(|it| it.step.phase == Installing);
        disaster.copies = copies;
        assert_eq!(disaster.finish(), ("w1".to_owned(), None));
        disaster
    }

    fn data_plan(&self, all: &[BackupSnapshot]) -> Result<DataPlan, String> {
        let targets = crate::volumes::requests::targets(&self.world.state, "db").expect("a target");
        crate::volumes::recovery::plan(&self.world.state, &self.saved, &targets[0], all)
    }

    fn strays(&self, snapshots: Snapshots<'_>) -> usize {
        snapshots.problems(&self.world.state, &self.saved).len()
    }

    fn answer(&self, query: &Query) -> Answer {
        match query {
            Query::Snapshots { access, .. } if access.url == SECOND_REPOSITORY => {
                let later = saved_in("second", self.saved.created_at.0.0 + 1, first(20));
                Answer::Snapshots(vec![later])
            }
            Query::Snapshots { .. } => {
                let generations = [(name().0, self.newest.clone().of_snapshot())].into();
                let cluster =
                    BackupSnapshot { id: "c".into(), subject: "cluster".into(), ..snapshot() };
                let own = [cluster, BackupSnapshot { generations, ..snapshot() }];
                Answer::Snapshots(own.into_iter().chain(self.foreign.clone()).collect())
            }
            Query::Backup { .. } => {
                Answer::Backup { backup: Box::new(self.saved.clone()), images: Vec::new() }
            }
            Query::Copies(_) => {
                let usage = Some(DiskUsage { bytes: 1, last_write: Some(LAST_WRITE) });
                let on = |host| {
                    let own = self.copies.iter().filter(|it| it.0 == host);
                    let copy = |it: &Held| InspectedCopy {
                        content: Data,
                        generation: it.1.clone(),
                        created: None,
                        usage,
                    };
                    (self.world.node(host), own.map(|it| (name(), copy(it))).collect())
                };
                Answer::Copies(["m1", "w1", "w2"].map(on).into())
            }
            Query::UnmountedDisks { recorded, .. } => Answer::Disks(recorded.clone()),
            Query::WrittenMounts(node) => Answer::Mounts(Vec::from_iter(
                self.noted.clone().filter(|_| *node == self.world.node("w1")),
            )),
            Query::PollJob { .. } => Answer::Job(JobStatus::Done(Default::default())),
            other => panic!("{other:?}"),
        }
    }

    /// Begins the recovery.
    fn plan(&mut self) -> OperationPlan {
        let access = self.saved.repositories[0].access.clone();
        let (request, mut facts) = (
            RecoveryRequest {
                access,
                accept_data_loss: self.accept_data_loss,
                ..Default::default()
            },
            Facts::default(),
        );
        let (manager, context) = (self.world.node("m1"), Context::simulated(self.world.now));
        loop {
            match recovery::plan(&self.world.state, &request, manager, &facts, context) {
                Ok((spec, plan)) => {
                    self.world.client(VolumeChange::Begin(spec).into()).expect("begun");
                    return plan;
                }
                Err(Pending::Ask(query)) => facts.learn(query.clone(), Ok(self.answer(&query))),
                Err(other) => panic!("{other:?}"),
            }
        }
    }

    /// Returns the first operation that is as wanted.
    fn run_until(&mut self, is_wanted: impl Fn(&Operation) -> bool) -> Operation {
        let mut runners = BTreeMap::<u64, Runner>::new();
        for _ in 0..200 {
            let (state, context) = (self.world.state.clone(), Context::simulated(self.world.now));
            if let Some(found) = state.operations().find(|it| is_wanted(it)) {
                return Operation::clone(found);
            }
            // A child goes before its parent, which waits for it.
            let operation = state.operations().filter(|it| !it.is_cleaned_up).last().expect("open");
            let runner = runners.entry(operation.number).or_default();
            let mut answer = Answer::Done;
            match runner.poll(&state, operation, context) {
                Effect::Ask(query) => answer = self.answer(&query),
                Effect::Propose(all) => all.into_iter().for_each(|it| drop(self.world.entry(it))),
                Effect::Watch(_) | Effect::Pause(_) => list(&mut self.world, self.copies),
            }
            runner.resume(Ok(answer));
        }
        panic!("stuck: {:?}", Vec::from_iter(self.world.state.operations()));
    }

    /// The host on which `db` runs in the end, and the recovery's error.
    fn finish(&mut self) -> (String, Option<String>) {
        let end = self.run_until(|it| it.parent.is_none() && it.step.phase.is_final());
        (self.world.running("db").replace("1 running ", ""), end.error)
    }

    /// The error of one more recovery.
    fn repeat(&mut self) -> Option<String> {
        self.plan();
        let number = self.world.state.operations().map(|it| it.number).max();
        self.run_until(|it| Some(it.number) == number && it.step.phase.is_final()).error
    }

    /// That host, which the plan must have named; or else the error.
    fn recover(mut self) -> Result<String, String> {
        let (plan, (host, error)) = (self.plan(), self.finish());
        assert_eq!(
            (&plan.data[0].node, plan.problems.is_empty()),
            (&host, error.is_none()),
            "{plan:?} {error:?}"
        );
        assert_eq!(plan.data[0].time, (!host.is_empty()).then_some(Moment(LAST_WRITE)));
        error.map_or(Ok(host), Err)
    }
}

#[test]
fn nothing_is_restored_until_the_disk_is_mounted() {
    let copies = [("w1", Some(first(9)))];
    let mut disaster = Disaster::of(&[]);
    disaster.saved.volumes[0].generation.as_mut().expect("a generation").writer.disk = "/d".into();
    assert!(disaster.plan().problems[0].contains("w1 has no disk mounted at /d"));
    assert!(disaster.finish().1.expect("an error").contains("volume restore db.1 --snapshot"));
    disaster.copies = &copies;
    disaster.plan();
    let end = disaster.run_until(|it| it.step.phase == Done);
    assert_eq!((end.parent, disaster.world.running("db")), (None, "1 running w1".to_owned()));
}

#[test]
fn retired_repository_is_refused_except_at_its_new_address() {
    let saved = BackupSnapshot { successors: Some(vec!["/new".into()]), ..snapshot() };
    let refusal = recovery::check_not_retired(&saved, "/old").expect_err("retired");
    assert!(refusal.to_string().contains("Recover from /new"));
    assert!(recovery::check_not_retired(&saved, "/new/").is_ok());
}

#[test]
fn recovered_volume_is_listed_with_the_lost_clusters_backup() {
    let copies = [("w1", Some(restored(first(5))))];
    let disaster = Disaster::recovered(&copies);
    let listed = crate::volumes::catalog::list(&disaster.world.state, "", "w1").expect("a list");
    assert_eq!(listed[0].1.last_backup, Some(snapshot().time));
}

#[test]
fn data_that_turns_up_during_the_download_is_used() {
    for phase in [Queued, Copying, Stopping] {
        for copies in [[("w1", Some(first(8)))], [("w2", Some(moved(first(8))))]] {
            let mut disaster = Disaster::of(&[]);
            disaster.plan();
            disaster.run_until(|it| it.is_recovery_restore() && it.step.phase == phase);
            disaster.copies = &copies;
            list(&mut disaster.world, &copies);
            assert_eq!(disaster.finish(), (copies[0].0.to_owned(), None), "{phase:?}");
            assert!(disaster.world.state.operations().all(|it| !it.may_have_installed));
        }
    }
}

#[test]
fn data_that_turns_up_after_the_download_is_named_and_kept() {
    let newer = Generation { is_copied: true, ..first(8).branched(Id(10)) };
    let copies = [("w1", Some(restored(first(5)))), ("w2", Some(newer))];
    for phase in [Installing, Done, Starting] {
        let mut disaster = Disaster::of(&[]);
        disaster.plan();
        disaster.run_until(|it| it.step.phase == Installing);
        disaster.copies = &copies[..1];
        disaster.run_until(|it| it.step.phase == phase);
        disaster.copies = &copies;
        list(&mut disaster.world, &copies);
        let (_, error) = disaster.finish();
        assert!(
            error.as_ref().is_some_and(|it| it.contains("different copies")),
            "{phase:?}: {error:?}"
        );
        assert!(disaster.world.state.volumes().all(|it| !it.superseded), "{phase:?}");
    }
}

#[test]
fn volume_that_a_removed_deploy_has_left_does_not_pass_for_the_lost_one() {
    let mut disaster = Disaster::of(&[]);
    disaster.saved.services[0].spec.labels.clear();
    deploy(&mut disaster.world, &[volume(false)], &[]);
    let running = disaster.world.running("db");
    let host = ["m1", "w1", "w2"].into_iter().find(|it| running.ends_with(it)).expect("a host");
    let copies = [(host, Some(begun(2, 1)))];
    disaster.copies = &copies;
    disaster.world.remove("db");
    list(&mut disaster.world, &copies);
    assert_eq!(disaster.plan().data[0].node, "");
    assert!(disaster.finish().1.is_some_and(|it| it.contains("is not back")));
}

#[test]
fn snapshot_of_a_service_that_the_backup_lacks_is_named() {
    let disaster = Disaster::of(&[]);
    let named = |time| {
        let all = [BackupSnapshot { subject: "wiki.1".into(), time: Moment(time), ..snapshot() }];
        disaster.strays(Snapshots { all: vec![&all[0]], ..Snapshots::default() })
    };
    assert_eq!(
        (named(Timestamp(0)), named(disaster.saved.created_at.0 + model::Millis(1))),
        (0, 1)
    );
}

#[test]
fn copy_that_descends_from_the_newest_snapshot_is_used_without_a_person() {
    let (again, old) = (restored(first(5)), Some(retired(written_on())));
    for (copies, host) in [
        (vec![("w1", Some(written_on()))], "w1"),
        (vec![("w1", Some(again.clone()))], "w1"),
        (vec![("w2", Some(again.clone()))], "w2"),
        (vec![("w2", Some(moved(written_on())))], "w2"),
        (vec![("w1", old.clone()), ("w2", Some(moved(written_on())))], "w2"),
        (vec![("w1", old), ("w2", Some(again.clone()))], "w2"),
        (vec![("w1", Some(retired(again.clone()))), ("m1", Some(again.branched(Id(10))))], "m1"),
    ] {
        assert_eq!(Disaster::of(&copies).recover(), Ok(host.to_owned()), "{copies:?}");
    }
}

#[test]
fn copy_that_may_lack_known_writes_waits_for_a_person() {
    let again = Some(restored(first(5)));
    for copies in [
        vec![("w1", Some(restored(first(4))))],
        vec![("w2", Some(restored(first(4))))],
        vec![("w1", Some(first(6)))],
        vec![("w1", Some(first(8))), ("w2", again.clone())],
        vec![("w1", Some(retired(first(8)))), ("w2", again.clone())],
        vec![("w1", None), ("w2", again.clone())],
        vec![("w1", again), ("w2", Some(begun(2, 1)))],
    ] {
        assert!(Disaster::of(&copies).recover().is_err(), "{copies:?}");
    }
}

#[test]
fn copy_of_data_that_only_the_snapshot_knows_is_not_unrelated() {
    let recover = |copy| {
        let copies = [("w2", Some(copy))];
        Disaster { newest: begun(2, 3), ..Disaster::of(&copies) }.recover()
    };
    assert_eq!(recover(restored(begun(2, 3))), Ok("w2".to_owned()));
    assert!(recover(restored(begun(2, 2))).is_err_and(|it| !it.contains("unrelated")));
}

#[test]
fn moved_copy_without_a_backup_is_used_without_a_person() {
    let copies = [("w2", Some(moved(written_on())))];
    let mut disaster = Disaster::of(&copies);
    disaster.saved.services[0].spec.labels.clear();
    assert_eq!(disaster.recover(), Ok("w2".to_owned()));
}

#[test]
fn plan_does_not_give_data_up_while_a_host_has_not_answered() {
    let mut disaster = Disaster::of(&[]);
    disaster.world.join("w3", 4);
    disaster.world.advance(model::Millis::from_secs(5));
    super::inventory::report(&mut disaster.world, "w3", &[]);
    let plan = disaster.plan();
    assert!(plan.data.is_empty() && plan.problems[0].starts_with("w3 has not listed"), "{plan:?}");
}

#[test]
fn plan_on_blank_hosts_names_the_snapshot_or_what_stays_lost() {
    let plan = Disaster::of(&[]).plan();
    assert_eq!(
        (&plan.data[0].snapshot, plan.data[0].time),
        (&snapshot().id, Some(snapshot().time))
    );
    assert_eq!(plan.problems, [""; 0]);

    let mut disaster = Disaster::of(&[]);
    disaster.saved.services[0].spec.labels.clear();
    let plan = disaster.plan();
    assert_eq!((&*plan.data[0].snapshot, &*plan.data[0].node), ("", ""));
    assert!(plan.problems.iter().any(|it| it.contains("data has no backup")), "{plan:?}");
}

#[test]
fn recovery_that_a_deploy_has_overtaken_settles_nothing() {
    let mut disaster = Disaster::of(&[]);
    disaster.plan();
    deploy(&mut disaster.world, &[volume(false)], &[]);
    assert!(disaster.finish().1.is_some());
    assert_eq!(preempted(&disaster.world.state, &disaster.saved).len(), 1);
}

#[test]
fn surviving_replica_does_not_vouch_for_another() {
    let copies = [("w1", Some(first(8)))];
    let Disaster { mut world, mut saved, .. } = Disaster::of(&copies);
    let mut second = Volume { generation: Some(begun(2, 1)), ..saved.volumes[0].clone() };
    second.claims[0].slot = 2;
    saved.volumes.push(second.clone());
    deploy(&mut world, &[volume(false)], &[("w1", "data", Data)]);
    list(&mut world, &copies);
    assert_eq!(preempted(&world.state, &saved), [&second]);
}

#[test]
fn snapshot_that_is_newer_than_the_recovered_one_is_named() {
    let copies = [("w1", Some(restored(first(5))))];
    let disaster = Disaster::recovered(&copies);
    let time = disaster.saved.created_at;
    let generations = [(name().0, first(9).of_snapshot())].into();
    let all = [snapshot(), BackupSnapshot { id: "later".into(), generations, time, ..snapshot() }];
    let plan = disaster.data_plan(&all);
    assert!(plan.as_ref().is_err_and(|it| it.contains("lacks writes")), "{plan:?}");
}

#[test]
fn snapshot_of_this_cluster_is_not_passed_over_for_that_of_the_lost_one() {
    let mut disaster = Disaster::of(&[]);
    disaster.plan();
    disaster.run_until(|it| it.step.phase == Restoring);
    list(&mut disaster.world, &[]);
    let state = &disaster.world.state;
    let plan = |generation: Generation| {
        let cluster_id = state.cluster().expect("a cluster").id.to_string();
        let generations = [(name().0, generation)].into();
        let own = BackupSnapshot { id: "own".into(), cluster_id, generations, ..snapshot() };
        let generations = [(name().0, first(5))].into();
        disaster.data_plan(&[BackupSnapshot { generations, ..snapshot() }, own])
    };
    assert!(plan(restored(first(5))).is_err_and(|it| it.contains("--snapshot own")));
    assert!(matches!(plan(begun(2, 1)), Ok(DataPlan::Restore(_))), "that of a false start is");
}

#[test]
fn restore_does_not_vouch_for_data_that_was_begun_afterwards() {
    let copies = [("w1", Some(restored(first(5))))];
    let mut disaster = Disaster::recovered(&copies);
    disaster.world.remove("db");
    list(&mut disaster.world, &copies);
    list(&mut disaster.world, &[]);
    deploy(&mut disaster.world, &[volume(false)], &[]);
    let plan = disaster.data_plan(&[snapshot()]);
    assert!(plan.as_ref().is_err_and(|it| it.contains("started afresh")), "{plan:?}");
    let cluster_id = disaster.world.state.cluster().expect("a cluster").id.to_string();
    let own = BackupSnapshot { id: "own".into(), cluster_id, ..snapshot() };
    assert!(disaster.data_plan(&[snapshot(), own]).is_err_and(|it| it.contains("--snapshot own")));
}

#[test]
fn recovery_is_repeated_after_a_service_was_replaced() {
    let copies = [("w1", Some(first(8)))];
    let mut disaster = Disaster::of(&copies);
    assert_eq!(disaster.repeat(), None);
    disaster.world.create(&crate::test_kit::web(1));
    disaster.world.remove("db");
    list(&mut disaster.world, &copies);
    assert_eq!(disaster.repeat(), None);
    assert!(disaster.world.state.service_named("db").is_none());
}

#[test]
fn service_waits_while_a_host_has_data_that_it_got_after_the_backup() {
    let copies = [("w1", Some(first(8)))];
    let mut disaster = Disaster::of(&copies);
    disaster.plan();
    disaster.run_until(|it| it.step.phase == Restoring);
    let (mut later, world) = (begun(2, 1), &mut disaster.world);
    later.writer.since = disaster.saved.created_at.0 + model::Millis(1);
    let (other, node) = (model::storage::VolumeName("other".into()), world.node("w2"));
    let inventory = model::wire::inventory::Inventory {
        missing_paths: Default::default(),
        files: Default::default(),
        scan: world.state.volume_scan().number,
        engine_id: Some("w2".to_owned()),
        volumes: [(other.clone(), Data.into())].into(),
        generations: [(other, Some(later))].into(),
    };
    let command = world.state.inventory_changes(node, &inventory);
    world.propose(command.expect("a change")).expect("written");
    super::inventory::report(world, "m1", &[]);
    super::inventory::report(world, "w1", &[("w1", "data", Data)]);
    world.advance(model::Millis::from_secs(15));
    let remedy = crate::volumes::remedy(&world.state, &world.newest("db", 1));
    assert!(remedy.is_some_and(|it| it.contains("volume forget other")));
    list(world, &copies);
    assert_eq!(world.running("db"), "1 running w1");
}

#[test]
fn old_repository_is_refused_if_its_original_is_newer_or_a_host_saw_a_later_start() {
    let Disaster { world, mut saved, .. } = Disaster::of(&[]);
    saved.cluster_id = first(8).writer.cluster.to_string();
    saved.repositories[0].schedule = "@daily".into();
    let listed =
        [BackupSnapshot { cluster_id: saved.cluster_id.clone(), ..saved_in("vault", 1, first(5)) }];
    let day = |number: u64| Timestamp(number * 86_400_000);
    let original =
        [listed[0].clone(), BackupSnapshot { time: Moment(day(2)), ..listed[0].clone() }];
    for (url, started, now, readable, passes) in [
        ("/backups", 1, 9, 1, true),
        ("/backups", 3, 9, 1, false),
        ("/copy", 1, 2, 2, true),
        ("/copy", 1, 3, 2, false),
        ("/copy", 1, 3, 1, true),
        ("/moved", 1, 9, 0, true),
        ("/moved", 3, 9, 0, false),
    ] {
        let usage = Some(DiskUsage { bytes: 1, last_write: Some(day(now)) });
        let mut generation = first(8);
        generation.writer.since = day(started);
        let copy =
            InspectedCopy { content: Data, generation: Some(generation), created: None, usage };
        let found = BTreeMap::from([(world.node("w1"), BTreeMap::from([(name(), copy)]))]);
        let checked = recovery::check_current(&saved, &listed, url, &found, day(now), |_| {
            Ok(&original[..readable])
        });
        assert_eq!(checked.is_ok(), passes, "{url} {started} {now} {readable}");
    }
}

#[test]
fn copy_that_lacks_writes_of_this_clusters_snapshot_is_named() {
    let copies = [("w1", Some(restored(first(5))))];
    let disaster = Disaster::recovered(&copies);
    let cluster_id = disaster.world.state.cluster().expect("a cluster").id.to_string();
    for (marks, is_current) in [(0, true), (7, false)] {
        let mut saved = restored(first(5));
        saved.timeline.marks = marks;
        let (generations, time) = ([(name().0, saved)].into(), Moment(disaster.world.now));
        let own = BackupSnapshot {
            id: "own".into(),
            cluster_id: cluster_id.clone(),
            generations,
            time,
            ..snapshot()
        };
        let all = [own, snapshot()];
        assert_eq!([&all[..1], &all].map(|it| disaster.data_plan(it).is_ok()), [is_current; 2]);
    }
}

#[test]
fn neither_a_suspect_snapshot_nor_a_later_cluster_backup_gives_a_good_snapshot_up() {
    let copies = [("w1", Some(first(8)))];
    let mut disaster = Disaster::of(&copies);
    disaster.plan();
    assert_eq!(disaster.finish().1, None);
    let of = |it| BackupSnapshot { generations: [(name().0, it)].into(), ..snapshot() };
    let state = model::object::SnapshotState::Suspect;
    let suspect = BackupSnapshot { state, time: Moment(LAST_WRITE), ..of(first(5)) };
    let foreign = BackupSnapshot { cluster_id: "other".into(), ..of(restored(first(5))) };
    for all in [vec![of(begun(2, 1)), suspect], vec![foreign]] {
        assert!(disaster.data_plan(&all).is_err_and(|it| it.contains("lacks writes")), "{all:?}");
    }
}

#[test]
fn snapshot_of_other_data_is_named_under_another_name_and_without_a_policy() {
    let copies = [("w1", Some(first(8)))];
    let mut disaster = Disaster::of(&copies);
    disaster.plan();
    assert_eq!(disaster.finish().1, None);
    let (volumes, generations) =
        ([("old".into(), String::new())].into(), [("old".into(), begun(2, 1))].into());
    let all = [BackupSnapshot { cluster_id: "earlier".into(), volumes, generations, ..snapshot() }];
    assert!(disaster.data_plan(&all).is_err_and(|it| it.contains("has other data")));
    disaster.world.update("db", |spec| spec.labels.clear());
    for (saved, is_named) in [(begun(2, 1), true), (first(9), true), (first(5), false)] {
        let generations = [("old".into(), saved)].into();
        let snapshot = BackupSnapshot { generations, ..all[0].clone() };
        let named = disaster.strays(Snapshots { all: vec![&snapshot], ..Snapshots::default() });
        assert_eq!(named == 1, is_named, "{snapshot:?}");
    }
}

#[test]
fn snapshot_of_another_cluster_is_named_unless_it_is_back_or_was_declined() {
    let copies = [("w1", Some(first(8)))];
    let mut disaster = Disaster::of(&copies);
    disaster.plan();
    assert_eq!(disaster.finish().1, None);
    let (earlier, later) = (Timestamp(0), disaster.saved.created_at.0 + model::Millis(1));
    for (subject, generation, time, is_declined, named) in [
        ("db.1", first(5), earlier, false, 0),
        ("db.1", first(9), earlier, true, 1),
        ("db.1", begun(2, 1), earlier, true, 1),
        ("renamed.1", begun(2, 1), earlier, true, 1),
        ("db.1", restored(first(5)), earlier, true, 0),
        ("db.1", restored(first(5)), later, true, 0),
        ("db.1", restored(first(5)), later, false, 1),
    ] {
        let own = snapshot();
        let other = BackupSnapshot {
            cluster_id: "other".into(),
            subject: subject.into(),
            time: Moment(time),
            volumes: [(name().0, String::new())].into(),
            generations: [(name().0, generation)].into(),
            ..snapshot()
        };
        let declined = is_declined.then_some("other").into_iter().collect();
        let all = Snapshots {
            all: vec![&own, &other],
            planned: vec![&own],
            declined,
            ..Snapshots::default()
        };
        assert_eq!(disaster.strays(all), named, "{other:?} {is_declined}");
    }
}

#[test]
fn older_snapshot_is_not_restored_while_a_later_cluster_has_a_newer_one() {
    let mut disaster = Disaster::of(&[]);
    disaster.foreign = Some(BackupSnapshot {
        id: "newer".into(),
        cluster_id: "other".into(),
        time: Moment(disaster.saved.created_at.0 + model::Millis(1)),
        generations: [(name().0, restored(first(5)))].into(),
        ..snapshot()
    });
    assert!(disaster.recover().is_err_and(|it| it.contains("--snapshot newer")));
}

#[test]
fn snapshot_that_the_lost_cluster_had_restored_does_not_hide_that_of_a_later_one() {
    let mut disaster = Disaster::of(&[]);
    let at = disaster.saved.created_at.0;
    disaster.saved.cluster_id = "second".into();
    let record = model::object::RestoredSnapshot {
        made: None,
        id: snapshot().id,
        at,
        volumes: vec![name()],
    };
    disaster.saved.restored.insert("db.1".into(), record);
    disaster.foreign = Some(BackupSnapshot {
        id: "newer".into(),
        cluster_id: "third".into(),
        time: Moment(at + model::Millis(1)),
        generations: [(name().0, restored(first(5)))].into(),
        ..snapshot()
    });
    let outcome = disaster.recover();
    assert!(outcome.as_ref().is_err_and(|it| it.contains("--snapshot newer")), "{outcome:?}");
}

#[test]
fn restored_copy_does_not_hide_a_newer_snapshot_in_another_repository() {
    let copies = [("w1", Some(restored(first(5))))];
    let (disaster, old) = (Disaster::recovered(&copies), snapshot());
    let generations = [(name().0, first(7).of_snapshot())].into();
    let volumes = [(name().0, String::new())].into();
    let new = BackupSnapshot { time: Moment(LAST_WRITE), volumes, generations, ..snapshot() };
    let all = Snapshots { all: vec![&old, &new], planned: vec![&old], ..Snapshots::default() };
    assert_eq!(disaster.strays(all), 1);
    let [old, new] = [old, new].map(|it| [("offsite".to_owned(), it)]);
    let check = |own: &[_], others: &[_]| {
        crate::volumes::restores::check_newest(own, others, "db.1").is_ok()
    };
    assert_eq!([check(&old, &new), check(&new, &old), check(&new, &new)], [false, true, true]);
}

fn saved_in(repository: &str, time: u64, generation: Generation) -> BackupSnapshot {
    BackupSnapshot {
        id: repository.into(),
        repository: repository.into(),
        time: Moment(Timestamp(time)),
        volumes: [(name().0, String::new())].into(),
        generations: [(name().0, generation)].into(),
        ..snapshot()
    }
}

#[test]
fn later_snapshot_in_another_repository_covers_only_its_ancestors() {
    let copies = [("w1", Some(restored(first(5))))];
    let disaster = Disaster::recovered(&copies);
    let planned = saved_in("c", 3, first(5).of_snapshot());
    for (marks, named) in [([3, 4], None), ([6, 7], Some("--snapshot b"))] {
        let a = saved_in("a", 1, first(marks[0]).of_snapshot());
        let b = saved_in("b", 2, first(marks[1]).of_snapshot());
        let all = Snapshots {
            all: vec![&a, &b, &planned],
            planned: vec![&planned],
            ..Snapshots::default()
        };
        let found = all.problems(&disaster.world.state, &disaster.saved);
        assert_eq!(found.len(), usize::from(named.is_some()));
        assert!(named.is_none_or(|it| found[0].problem.contains(it)));
    }
}

#[test]
fn equal_generations_do_not_hide_the_later_snapshot() {
    let copies = [("w1", Some(restored(first(5))))];
    let disaster = Disaster::recovered(&copies);
    // With 7 marks the copy lacks both, and the plan names the later one.
    for (marks, time, named) in [(5, 1, 0), (5, 3, 1), (7, 1, 0)] {
        let saved = || first(marks).of_snapshot();
        let planned = BackupSnapshot { id: snapshot().id, ..saved_in("a", 2, saved()) };
        let other = saved_in("b", time, saved());
        let all = Snapshots {
            all: vec![&planned, &other],
            planned: vec![&planned],
            ..Snapshots::default()
        };
        assert_eq!(disaster.strays(all), named, "{marks} {time}");
    }
}

#[test]
fn false_start_is_not_offered_after_a_restore_from_another_repository() {
    let copies = [("w1", Some(first(8)))];
    let mut disaster = Disaster::of(&copies);
    disaster.plan();
    assert_eq!(disaster.finish().1, None);
    let state = disaster.world.state.clone();
    let cluster_id = state.cluster().expect("a cluster").id.to_string();
    let own = [BackupSnapshot { cluster_id, ..saved_in("vault", 1, begun(2, 1)) }];
    assert!(disaster.data_plan(&own).is_err());
    let targets = crate::volumes::requests::targets(&state, "db").expect("a target");
    let spec = crate::volumes::restores::to_restore(
        &state,
        targets.first(),
        "vault",
        &snapshot(),
        &Default::default(),
    );
    disaster.world.client(VolumeChange::Begin(spec.expect("a restore")).into()).expect("begun");
    super::recovery::finish_operation(&mut disaster.world);
    assert_eq!(disaster.data_plan(&own), Ok(DataPlan::Nothing));
}

#[test]
fn snapshot_without_a_generation_is_not_offered_over_surviving_data() {
    let copies = [("w1", Some(first(8)))];
    let mut disaster = Disaster::of(&copies);
    assert_eq!(disaster.repeat(), None);
    let early = BackupSnapshot {
        cluster_id: "earlier".into(),
        generations: [("/shop".into(), begun(2, 1))].into(),
        sizes: [("/shop".into(), 0)].into(),
        ..snapshot()
    };
    let later = saved_in("vault", 1, first(5));
    let all = Snapshots { all: vec![&early], planned: vec![&later], ..Snapshots::default() };
    assert_eq!(disaster.strays(all), 0);
    let alone = Snapshots { all: vec![&early], ..Snapshots::default() };
    let found = alone.problems(&disaster.world.state, &disaster.saved);
    assert!(found[0].problem.contains("--into compare-db.1"), "{}", found[0].problem);
}

#[test]
fn service_does_not_start_on_a_copy_that_is_behind_another_repository() {
    let copies = [("w1", Some(first(8)))];
    let mut disaster = Disaster::of(&copies);
    let mut second = disaster.saved.repositories[0].clone();
    (second.name, second.access.url) = ("second".into(), SECOND_REPOSITORY.into());
    disaster.saved.repositories.push(second);
    disaster.plan();
    let (host, error) = disaster.finish();
    assert!(host.is_empty() && error.is_some(), "{host}: {error:?}");
}
