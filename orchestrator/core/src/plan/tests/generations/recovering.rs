//! Recovery by the generations that nodes find on their copies.

use model::api::Moment;

use super::*;

#[test]
fn recovery_takes_the_moved_copy_without_a_person() {
    let (saved, new) = (lost_cluster(), moved(begun(1, 2)));
    let world = recovered(&saved, &[("w1", Some(retired(begun(1, 2)))), ("w2", Some(new.clone()))]);
    assert_eq!(world.running("db"), "1 running w2");
    assert_eq!(plan(&world, &saved, new), Ok(DataPlan::Nothing));
}

#[test]
fn recovery_restores_over_an_old_copy_only_a_snapshot_from_after_the_move() {
    let saved = lost_cluster();
    let world = recovered(&saved, &[("w1", Some(retired(begun(1, 2))))]);
    assert!(why(&world).contains("is an old copy"));
    assert!(matches!(plan(&world, &saved, moved(begun(1, 2))), Ok(DataPlan::Restore(_))));
    let refusal = plan(&world, &saved, begun(1, 2)).expect_err("the old copy is newer");
    assert!(refusal.contains("volume use data --node w1"), "{refusal}");
}

#[test]
fn recovery_starts_nothing_on_other_older_or_unstamped_files() {
    let saved = lost_cluster();
    for found in [Some(begun(2, 5)), Some(begun(1, 1)), None] {
        let copies = [("w1", found)];
        let mut world = recovered(&saved, &copies);
        assert!(why(&world).starts_with("waiting for you to choose a copy"));
        let refusal = plan(&world, &saved, begun(1, 2)).expect_err("it is not the data");
        assert!(refusal.contains("volume restore db.1"), "{refusal}");
        scale(&mut world, 0);
        scale(&mut world, 1);
        list(&mut world, &copies);
        assert_eq!(order(&world, "w1"), Some(CopyOrder::Refuse));
        choose(&mut world, "w1");
        list(&mut world, &copies);
        assert_eq!(world.running("db"), "1 running w1");
    }
}

#[test]
fn recovery_names_a_surviving_copy_that_its_snapshot_is_ahead_of() {
    let saved = lost_cluster();
    let world = recovered(&saved, &[("w1", Some(begun(1, 3)))]);
    assert_eq!(plan(&world, &saved, begun(1, 3)), Ok(DataPlan::Nothing));
    let refusal = plan(&world, &saved, moved(begun(1, 2))).expect_err("they have diverged");
    assert!(refusal.contains("lacks writes that its snapshot has"), "{refusal}");
}

#[test]
fn recovery_names_a_redis_whose_dump_is_later_than_its_last_save() {
    for (image, is_later, is_named) in
        [("redis", true, true), ("redis", false, false), ("app", true, false)]
    {
        let mut saved = lost_cluster();
        let container = saved.services[0].spec.task_template.container_spec.as_mut().expect("one");
        (container.image, container.mounts[0].target) = (image.into(), "/data".into());
        let world = recovered(&saved, &[("w1", Some(begun(1, 2)))]);
        let time = if is_later { Moment(world.now + Millis(1)) } else { Moment::default() };
        let dump = BackupSnapshot { dump_owner: Some(Vec::new()), time, ..snapshot() };
        let dump = BackupSnapshot { volumes: [("data".into(), String::new())].into(), ..dump };
        let targets = requests::targets(&world.state, "db").expect("a target");
        let found = recovery::plan(&world.state, &saved, &targets[0], &[dump]);
        assert_eq!(
            found.is_err_and(|it| it.contains("later writes in memory")),
            is_named,
            "{image}"
        );
    }
}

#[test]
fn recovery_restores_beside_the_copy_of_a_host_that_was_off_during_a_failover() {
    let current = moved(begun(1, 2));
    let saved =
        Backup { cluster_id: "lost".into(), ..backup::take(&database(|_| current.clone()).state) };
    for (runs, is_restored) in [(2, true), (3, false)] {
        let world = recovered(&saved, &[("w2", Some(begun(1, runs)))]);
        let found = plan(&world, &saved, current.clone());
        let is_sound = |it| recovery::check_still_lost(&world.state, it).is_ok();
        let node = world.node("w1");
        assert_eq!(
            matches!(&found, Ok(DataPlan::Restore(it)) if it.node == node && is_sound(it)),
            is_restored,
            "{found:?}"
        );
    }
}

#[test]
fn second_recovery_offers_first_what_was_written_on_an_earlier_snapshot() {
    let (saved, restored) = (lost_cluster(), moved(begun(1, 1).of_snapshot()));
    let world = recovered(&saved, &[("w1", Some(restored))]);
    let refusal = plan(&world, &saved, begun(1, 2)).expect_err("it may be a drill's");
    assert!(!refusal.contains("older"), "{refusal}");
    assert!(refusal.find("volume use") < refusal.find("volume restore"), "{refusal}");
}

#[test]
fn recovery_does_not_take_the_copy_of_a_drill() {
    let (saved, mut drill) = (lost_cluster(), moved(begun(1, 2)));
    drill.writer.cluster = ClusterId(Id(78));
    let world = recovered(&saved, &[("w2", Some(drill))]);
    assert_eq!(world.running("db"), "");
    assert!(plan(&world, &saved, begun(1, 3)).is_err());
}

#[test]
fn recovery_holds_a_copy_that_was_replaced_by_a_restore_elsewhere() {
    let (mut saved, restored) = (lost_cluster(), moved(begun(1, 2).of_snapshot()));
    let generations = [("data".to_owned(), restored.clone().of_snapshot())].into();
    let newest = BackupSnapshot { generations, time: saved.created_at, ..snapshot() };
    recovery::expect_snapshots(&mut saved, &[newest]);
    let mut world = recovered(&saved, &[("w1", Some(begun(1, 2)))]);
    assert_eq!(world.running("db"), "");
    assert!(plan(&world, &saved, restored.clone()).is_err_and(|it| it.contains("volume restore")));
    list(&mut world, &[("w1", Some(begun(1, 2))), ("w2", Some(restored))]);
    assert_eq!(world.running("db"), "1 running w2");
}

#[test]
fn recovery_follows_a_move_whose_source_is_gone_and_shelves_retired_copies() {
    let saved = lost_cluster();
    let copies = [("w2", Some(moved(begun(1, 2)))), ("m1", Some(retired(begun(1, 9))))];
    let world = recovered(&saved, &copies);
    assert_eq!(world.running("db"), "1 running w2");
    assert!(matches!(order(&world, "m1"), Some(CopyOrder::Retire { .. })));
}

#[test]
fn recovery_names_a_volume_that_was_mounted_after_the_backup() {
    for (data, runs, later, is_named) in
        [(2, 1, 1, true), (2, 1, 0, false), (1, 0, 1, false), (1, 1, 1, true), (3, 1, 1, true)]
    {
        let mut world = database(|_| begun(1, 2));
        let mut found = begun(data, runs);
        let mut saved = lost_cluster();
        if data == 3 {
            found.writer.owner.service = "renamed".into();
        }
        found.writer.since = saved.created_at.0 + Millis(later);
        let other = VolumeName("other".to_owned());
        let inventory = Inventory {
            missing_paths: Default::default(),
            files: Default::default(),
            scan: world.state.volume_scan().number,
            engine_id: Some("w2".to_owned()),
            volumes: [(other.clone(), Data.into())].into(),
            generations: [(other, Some(found))].into(),
        };
        let command = world.state.inventory_changes(world.node("w2"), &inventory);
        world.propose(command.expect("a change")).expect("written");
        // The second time the service has switched back to a volume that the backup knows.
        for _ in 0..2 {
            let problems = recovery::uncovered(&world.state, &saved);
            assert_eq!(
                problems.iter().any(|it| it.contains("other on w2")),
                is_named,
                "{problems:?}"
            );
            saved.volumes = world.state.volumes().map(|it| (**it).clone()).collect();
        }
    }
}

#[test]
fn recovered_service_waits_if_it_has_left_its_volume_since_the_backup() {
    let mut lost = database(|_| begun(1, 2));
    lost.update("db", |spec| {
        spec.labels.insert("swarmctl.accept-data-loss".into(), "data".into());
        spec.task_template.container_spec.as_mut().expect("a container").mounts[0].source =
            "other".into();
    });
    let Some(CopyOrder::Keep { dropped_at: dropped_at @ Some(_), .. }) = order(&lost, "w1") else {
        panic!("the host is not told")
    };
    let (saved, copies) =
        (lost_cluster(), [("w1", Some(Generation { dropped_at, ..begun(1, 2) }))]);
    let mut world = recovered(&saved, &copies);
    assert_eq!(world.running("db"), "");
    let problem = plan(&world, &saved, begun(1, 2)).expect_err("no restore");
    assert!(problem.contains("db stopped using it"), "{problem}");
    let left = world.state.volume(&name(), world.node("w1")).expect("a record");
    assert_eq!(recovery::heirs::heir(&world.state, &saved, left, None), None);

    world.propose(Command::UseVolume { name: name(), node: world.node("w1") }).expect("chosen");
    list(&mut world, &copies);
    assert_eq!(world.running("db"), "1 running w1");
}

#[test]
fn recovery_expects_what_was_saved_under_a_name_that_the_backup_lacks() {
    for (data, slot, is_same) in [(1, 1, true), (2, 1, false), (1, 2, false)] {
        let (mut saved, mut renamed) = (lost_cluster(), moved(begun(data, 3)));
        renamed.writer.owner = Replica { service: "store".to_owned(), slot };
        let generations = [("data".to_owned(), renamed.clone().of_snapshot())].into();
        let newest = BackupSnapshot { generations, time: saved.created_at, ..snapshot() };
        recovery::expect_snapshots(&mut saved, &[newest]);
        let mut world = recovered(&saved, &[("w1", Some(begun(1, 2)))]);
        assert_eq!(world.running("db"), if is_same { "" } else { "1 running w1" });
        list(&mut world, &[("w1", Some(begun(1, 2))), ("w2", Some(renamed))]);
        assert_eq!(world.running("db"), if is_same { "1 running w2" } else { "1 running w1" });
    }
}

#[test]
fn copy_that_a_record_did_not_expect_is_a_rival() {
    let mut world = database(|_| begun(1, 3));
    for other in [begun(2, 1), moved(begun(1, 3))] {
        list(&mut world, &[("w1", Some(begun(1, 3))), ("w2", Some(other))]);
    }
    let [own, mut other] = ["w1", "w2"].map(|it| {
        model::object::Volume::clone(world.state.volume(&name(), world.node(it)).expect("a copy"))
    });
    other.lacks = Some(begun(2, 1));
    let mut state = world.state.clone();
    state.put_volume(other);
    assert_eq!(generations::rivals(&state, &own).len(), 1);
}

#[test]
fn neither_a_restore_nor_a_backup_passes_over_a_different_copy() {
    let mut world = database(|_| begun(1, 3));
    let saved = |world: &TestCluster| {
        requests::targets(&world.state, "db").expect("a target")[0].last_success(&world.state)
    };
    let backup = requests::targets(&world.state, "db").expect("a target")[0].backup(
        &world.state,
        Default::default(),
        world.now,
    );
    world
        .client(crate::command::VolumeChange::Begin(backup.expect("a backup")).into())
        .expect("begun");
    finish_operation(&mut world);
    list(&mut world, &[("w1", Some(begun(1, 3))), ("w2", Some(moved(begun(1, 2))))]);
    let targets = requests::targets(&world.state, "db").expect("a target");
    let restore = volumes::restores::to_restore(
        &world.state,
        targets.first(),
        "vault",
        &snapshot(),
        &Default::default(),
    );
    assert!(restore.is_err_and(|it| it.to_string().contains("w2 has a different copy")));
    assert!(saved(&world).is_some());
    crash(&mut world);
    choose(&mut world, "w2");
    assert_eq!(saved(&world), None);
}

#[test]
fn recovery_starts_nothing_on_a_place_that_was_wiped_before_the_backup() {
    let mut saved = lost_cluster();
    saved.services.iter_mut().for_each(|it| it.spec.labels.clear());
    for copy in &mut saved.volumes {
        (copy.content, copy.lacks) = (Empty, copy.generation.take());
    }
    let mut world = restored(&saved, &[("w1", "data", Empty)]);
    list_all(&mut world, &[("w1", "data", Empty, None)]);
    assert_eq!(world.running("db"), "");
    list(&mut world, &[("w1", Some(begun(1, 2)))]);
    assert_eq!(world.running("db"), "1 running w1");
}

#[test]
fn move_keeps_the_volumes_together_that_a_service_has_yet_to_claim() {
    let mut world = cluster();
    let mounts = [volume(false), json!({"Type": "volume", "Source": "wal", "Target": "/wal"})];
    let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": mounts}});
    let mode = json!({"Replicated": {"Replicas": 0}});
    world.create(&json!({"Name": "db", "Mode": mode, "TaskTemplate": task}).to_string());
    let found = ["data", "wal", "other"].map(|it| ("w1", it, Data, Some(begun(1, 2))));
    list_all(&mut world, &found);
    let request =
        model::api::MoveRequest { name: "data".into(), to: "w2".into(), ..Default::default() };
    let spec = requests::to_move(&world.state, &request).expect("admitted").expect("a move");
    assert_eq!(spec.volumes, [name(), VolumeName("wal".into())]);
}

#[test]
fn snapshot_that_was_restored_before_passes_over_no_later_copy() {
    let own = moved(moved(begun(1, 2)));
    let old = retired(Generation { ancestors: own.ancestors[..1].into(), ..own.clone() });
    let mut saved = Backup { cluster_id: "lost".into(), ..backup::take(&database(|_| own).state) };
    let at = saved.created_at.0;
    let record = model::object::RestoredSnapshot {
        made: None,
        id: snapshot().id,
        at,
        volumes: vec![name()],
    };
    saved.restored.insert("db.1".into(), record);
    let world = recovered(&saved, &[("w2", Some(old))]);
    let refusal = plan(&world, &saved, begun(1, 2)).expect_err("w2 has later writes");
    assert!(refusal.contains("w2 still has a copy"), "{refusal}");

    let targets = requests::targets(&world.state, "db").expect("a target");
    let generations = [(name().0, begun(1, 2).of_snapshot())].into();
    let own = BackupSnapshot { generations, ..snapshot() };
    for (from, subject) in [("", "db.1"), ("db", "db.1"), ("former", "former.1")] {
        let snapshot = BackupSnapshot { subject: subject.into(), ..own.clone() };
        let request = model::api::VolumeRestoreRequest { from: from.into(), ..Default::default() };
        let spec = volumes::restores::to_restore(
            &world.state,
            targets.first(),
            "vault",
            &snapshot,
            &request,
        );
        assert!(spec.is_err_and(|it| it.to_string().contains("w2 still has a copy")), "{from}");
    }
}

#[test]
fn recovery_passes_over_no_later_snapshot_that_another_service_has_made_of_the_data() {
    let saved = lost_cluster();
    let world = recovered(&saved, &[]);
    let targets = requests::targets(&world.state, "db").expect("a target");
    let of = |generation: Generation| BackupSnapshot {
        generations: [(name().0, generation.of_snapshot())].into(),
        time: saved.created_at,
        ..snapshot()
    };
    for (data, later_by, is_named) in [(1, 1, true), (1, 0, false), (2, 1, false)] {
        let time = Moment(saved.created_at.0 + Millis(later_by));
        let other = BackupSnapshot { subject: "gone.1".into(), time, ..of(begun(data, 2)) };
        let plan = recovery::plan(&world.state, &saved, &targets[0], &[of(begun(1, 2)), other]);
        match plan {
            Err(why) => assert!(is_named && why.contains("--from gone.1"), "{why}"),
            Ok(plan) => assert!(!is_named && matches!(plan, DataPlan::Restore(_)), "{plan:?}"),
        }
    }
}
