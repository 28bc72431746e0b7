//! Backups stay with their data when its service gets another name.

use super::*;
use crate::plan::tests::recovery::finish_operation;
use crate::volumes::operations::schedule::on_manager;
use crate::volumes::{requests, restores};

fn saved_as(subject: &str, generation: Generation) -> BackupSnapshot {
    BackupSnapshot { id: "later".into(), subject: subject.into(), ..saved_in("", 2, generation) }
}

#[test]
fn restore_takes_the_newest_snapshot_of_the_data_under_any_name() {
    let world = database(|_| first(8));
    let targets = requests::targets(&world.state, "db").expect("a target");
    let of_clone = BackupSnapshot {
        volumes: [("other".into(), String::new())].into(),
        ..saved_as("store.1", first(7))
    };
    let empty =
        BackupSnapshot { sizes: [("data".into(), 0)].into(), ..saved_as("store.1", begun(2, 1)) };
    for (later, is_taken) in [
        (saved_as("store.1", first(7)), true),
        (saved_as("store.2", first(7)), false),
        (saved_as("store.1", begun(2, 1)), false),
        (of_clone, false),
        (saved_as("store.1", restored(first(7))), false),
        (empty, false),
    ] {
        let listed = [saved_in("vault", 1, first(5)), later];
        let all = targets[0].with_inherited(&world.state, &listed);
        let chosen = restores::choose_snapshot(all.iter(), "db.1", "", "lost").expect("the newest");
        assert_eq!(chosen.id == "later", is_taken, "{listed:?}");
    }
}

#[test]
fn recovery_takes_the_snapshot_of_another_name_without_a_person() {
    let copies = [("w1", Some(restored(first(7))))];
    let foreign = Some(saved_as("store.1", first(7).of_snapshot()));
    let mut disaster = Disaster { foreign, ..Disaster::of(&[]) };
    let plan = disaster.plan();
    assert!(plan.data[0].snapshot == "later" && plan.problems.is_empty(), "{plan:?}");
    disaster.run_until(|it| it.step.phase == Installing);
    disaster.copies = &copies;
    assert_eq!(disaster.finish(), ("w1".to_owned(), None));
}

#[test]
fn renamed_service_keeps_the_time_of_its_last_backup() {
    let last = |world: &TestCluster, name: &str| {
        requests::targets(&world.state, name).expect("a target")[0].last_success(&world.state)
    };
    let mut world = database(|_| first(8));
    let targets = requests::targets(&world.state, "db").expect("a target");
    let backup = targets[0].backup(&world.state, Default::default(), world.now).expect("a backup");
    world.client(VolumeChange::Begin(backup).into()).expect("begun");
    finish_operation(&mut world);
    let saved = last(&world, "db").expect("saved");
    let mut spec = serde_json::json!(world.state.service_named("db").expect("db").spec);
    spec["Name"] = "store".into();
    world.remove("db");
    world.create(&spec.to_string());
    list(&mut world, &[("w1", Some(first(8)))]);
    // The end of any backup tidies the records.
    let kind = model::object::OperationKind::ClusterBackup { repository: "vault".into() };
    let of_cluster = on_manager(kind, world.node("m1"));
    world.client(VolumeChange::Begin(of_cluster).into()).expect("begun");
    finish_operation(&mut world);
    assert_eq!(last(&world, "store"), Some(saved));
    let targets = requests::targets(&world.state, "store").expect("a target");
    assert_eq!(targets[0].former_subjects(&world.state), ["db.1"]);

    let mut own = first(8);
    own.writer.cluster = world.state.cluster().expect("a cluster").id;
    for (at, is_newest) in [(saved, true), (Timestamp(saved.0 - 1), false)] {
        let chosen = BackupSnapshot { time: Moment(at), ..saved_as("store.1", own.clone()) };
        assert_eq!(restores::check_unreadable(&world.state, "vault", &chosen).is_ok(), is_newest);
    }
}

#[test]
fn snapshot_of_the_same_data_under_another_volume_name_needs_no_flag() {
    let world = database(|_| first(8));
    let targets = requests::targets(&world.state, "db").expect("a target");
    for (generation, passes) in [(first(5), true), (begun(2, 1), false)] {
        let saved = BackupSnapshot {
            volumes: [("old".into(), String::new())].into(),
            generations: [("old".into(), generation)].into(),
            ..snapshot()
        };
        let spec = restores::to_restore(
            &world.state,
            targets.first(),
            "vault",
            &saved,
            &Default::default(),
        );
        assert_eq!(spec.is_ok(), passes, "{spec:?}");
    }
}

#[test]
fn newer_snapshot_of_another_service_is_taken_once_that_is_stopped() {
    let mut world = database(|_| first(8));
    let mut spec = serde_json::json!(world.state.service_named("db").expect("db").spec);
    spec["Name"] = "store".into();
    world.create(&spec.to_string());
    let listed = [saved_in("vault", 1, first(5)), saved_as("store.1", first(7))];
    for replicas in [1, 0] {
        world.update("store", |it| it.mode = model::spec::ServiceMode::replicated(replicas));
        list(&mut world, &[("w1", Some(first(8)))]);
        let (state, is_stopped) = (&world.state, replicas == 0);
        let [db, store] = ["db", "store"].map(|it| requests::targets(state, it).expect("a target"));
        let all = db[0].with_inherited(state, &listed);
        let chosen = restores::choose_snapshot(all.iter(), "db.1", "", "lost").expect("one");
        assert_eq!([chosen.id == "later", store[0].has_successor(state)], [is_stopped; 2]);
    }
}

#[test]
fn further_volume_has_no_backup_and_hides_none() {
    let mut world = database(|_| first(8));
    let targets = requests::targets(&world.state, "db").expect("a target");
    let backup = targets[0].backup(&world.state, Default::default(), world.now).expect("a backup");
    world.client(VolumeChange::Begin(backup).into()).expect("begun");
    finish_operation(&mut world);
    world.update("db", |spec| {
        let mount = serde_json::json!({"Type": "volume", "Source": "up", "Target": "/up"});
        let container = spec.task_template.container_spec.get_or_insert_default();
        container.mounts.push(serde_json::from_value(mount).expect("a mount"));
    });
    list(&mut world, &[("w1", Some(first(8)))]);
    world.advance(model::Millis::from_secs(60));
    let targets = requests::targets(&world.state, "db").expect("a target");
    assert!(targets[0].inherits(&world.state, &saved_as("store.1", first(7))));
    let mut whole = saved_in("vault", 1, first(5));
    whole.volumes.insert("up".into(), String::new());
    let listed = [whole, saved_as("store.1", first(7))];
    let all = targets[0].with_inherited(&world.state, &listed);
    let chosen = restores::choose_snapshot(all.iter(), "db.1", "", "lost").expect("one");
    assert_eq!(chosen.id, "vault", "a part does not replace the whole");
    for (name, is_saved) in [("data", true), ("up", false)] {
        let listed = crate::volumes::catalog::list(&world.state, name, "").expect("listed");
        assert_eq!(listed[0].1.last_backup.is_some(), is_saved, "{name}");
    }
}

#[test]
fn snapshot_that_was_undone_under_another_name_is_no_stray() {
    let disaster = Disaster::of(&[]);
    let saved = |subject: &str, after: u64| BackupSnapshot {
        time: Moment(disaster.saved.created_at.0 + model::Millis(after)),
        ..saved_as(subject, first(9 - after))
    };
    let all = [saved("old.1", 1), saved("new.1", 2)];
    assert_eq!(disaster.strays(Snapshots { all: all.iter().collect(), ..Default::default() }), 1);
}

#[test]
fn last_backup_stays_with_its_data() {
    use crate::command::{Command, Force};
    use crate::volumes::operations::tests::{backup, move_to, restore};

    let run = |world: &mut TestCluster, spec: fn(&TestCluster) -> model::object::OperationSpec| {
        let change = VolumeChange::Begin(spec(world));
        world.client(change.into()).expect("begun");
        finish_operation(world);
        world.advance(model::Millis::from_secs(30));
    };
    let is_saved = |world: &TestCluster| {
        let listed = crate::volumes::catalog::list(&world.state, "data", "").expect("listed");
        listed.iter().any(|it| it.1.claimed && it.1.last_backup.is_some())
    };
    for event in ["move", "restore", "rejoin", "empty start"] {
        let mut world = database(|_| first(8));
        run(&mut world, backup);
        let node = world.node("w1");
        if event == "move" {
            run(&mut world, |it| move_to(it, "w2", false));
        } else {
            world.silence("w1");
            world.advance(model::Millis::from_secs(30));
            world.propose(Command::RemoveNode { id: node, force: Force::No }).expect("removed");
            world.advance(model::Millis::from_secs(1));
        }
        if event == "empty start" {
            world.client(Command::ForgetVolume { name: name(), node }).expect("forgotten");
            list(&mut world, &[]);
            assert!(!is_saved(&world));
        }
        if event == "rejoin" {
            world.join("w1", 9);
            list(&mut world, &[("w1", Some(first(8)))]);
        } else if event != "move" {
            run(&mut world, |it| restore(it, &["data"]));
        }
        assert!(is_saved(&world), "{event}");
    }
}

#[test]
fn data_that_is_mounted_after_a_recovery_inherits_no_backup() {
    let copies = [("w1", Some(restored(first(5))))];
    let world = Disaster::recovered(&copies).world;
    let targets = requests::targets(&world.state, "db").expect("a target");
    let mut copy = Volume::clone(world.state.volume(&name(), world.node("w1")).expect("restored"));
    assert!(targets[0].last_success_of(&world.state, &copy).is_some());
    copy.claims[0].since = Some(world.now + model::Millis::from_secs(60));
    assert_eq!(targets[0].last_success_of(&world.state, &copy), None);
}
