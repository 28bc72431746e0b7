//! Which snapshot a restore takes, what it fills, and whom it stops.

use model::api::{BackupSnapshot, Moment, VolumeRestoreRequest};
use model::object::OperationPhase::{Done, Installing};
use model::object::{OperationSpec, SnapshotState};
use model::wire::volumes::VolumeJob;
use model::{Millis, Timestamp};
use serde_json::json;

use super::tests::{begin, cluster, last, restore, run_until};
use super::{describe, jobs};
use crate::command::VolumeChange;
use crate::test_kit::{SECOND, TestCluster};
use crate::volumes::{requests, restores};

/// Each word has an id, a cluster and a state. The first is the oldest.
fn snapshots(words: &str) -> Vec<BackupSnapshot> {
    let all = words.split(' ').zip(0..).map(|(word, time)| BackupSnapshot {
        id: word[..1].to_owned(),
        cluster_id: word[1..2].to_owned(),
        state: if word.ends_with('!') { SnapshotState::Suspect } else { SnapshotState::Uploaded },
        subject: "db.1".to_owned(),
        time: Moment(Timestamp(time * SECOND.0)),
        ..BackupSnapshot::default()
    });
    all.collect()
}

#[test]
fn restore_takes_the_newest_snapshot_only_if_that_is_the_plain_choice() {
    for (words, id, expected) in [
        ("1A 2A 3B", "", Ok("2")),
        ("1A 2A! 3A", "", Ok("3")),
        ("1B 2B", "", Ok("2")),
        ("1A 2A!", "2", Ok("2")),
        ("1B 2C", "latest", Ok("2")),
        ("1A 2A! 3A!", "", Err(["1", "3"])),
        ("1A 2A!", "latest", Err(["1", "2"])),
        ("1B 2C", "", Err(["2", "1"])),
    ] {
        let all = snapshots(words);
        match (restores::choose_snapshot(&all, "db.1", id, "A"), expected) {
            (Ok(chosen), Ok(id)) => assert_eq!(chosen.id, id),
            (Err(refusal), Err(ids)) => {
                let text = refusal.to_string();
                let offered = text.split("--snapshot ").skip(1).map(|it| &it[..1]);
                assert_eq!(Vec::from_iter(offered), ids, "{text}");
            }
            (found, _) => panic!("{words}: {found:?}"),
        }
    }
    let refusal = restores::choose_snapshot(&snapshots("1A"), "new.1", "1", "A").map(drop);
    assert!(refusal.is_err_and(|it| it.to_string().contains("--from db.1")));
}

#[test]
fn restore_asks_if_another_cluster_has_gone_on_with_the_data_but_not_after_a_drill() {
    use model::Id;
    use model::object::generation::{Generation, Timeline};

    let first =
        |id| Generation { data: Id(id), timeline: Timeline::new(Id(id)), ..Generation::default() };
    let (original, restored) = (first(1), first(1).branched(Id(2)));
    for (own, other, asks) in [
        (&restored, &original, true),
        (&restored, &original.clone().branched(Id(3)), true),
        (&original, &restored, false),
        (&original, &first(4), false),
    ] {
        let mut all = snapshots("1A 2B");
        for (snapshot, generation) in all.iter_mut().zip([own, other]) {
            snapshot.generations.insert("data".to_owned(), generation.clone());
        }
        for id in ["", "latest"] {
            match restores::choose_snapshot(&all, "db.1", id, "A") {
                Ok(chosen) => assert!(!asks && chosen.id == "1", "{own:?} {other:?}"),
                Err(refusal) => assert!(asks && refusal.to_string().contains("--snapshot 2")),
            }
        }
        assert!(restores::choose_snapshot(&all, "db.1", "1", "A").is_ok());
    }
}

/// What a restore of volumes with these mount points fills, or its refusal.
fn restored(saved: &[(&str, &str)], has_target: bool, request: &VolumeRestoreRequest) -> String {
    let world = cluster();
    let mount_points = saved.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
    let volumes = saved.iter().map(|it| (it.0.to_owned(), String::new())).collect();
    let snapshot =
        BackupSnapshot { subject: "old.1".into(), volumes, mount_points, ..Default::default() };
    let targets = requests::targets(&world.state, "db").expect("a target");
    let target = targets.first().filter(|_| has_target);
    let names = |it: OperationSpec| {
        let all = jobs::destinations(&it).into_iter();
        Vec::from_iter(all.map(|(from, to)| format!("{}>{}", from.0, to.0))).join(" ")
    };
    let spec = restores::to_restore(&world.state, target, "vault", &snapshot, request);
    spec.map_or_else(|it| it.to_string(), names)
}

#[test]
fn restore_fills_the_volumes_at_the_same_mount_points_or_nothing() {
    let from = VolumeRestoreRequest { from: "old".into(), ..Default::default() };
    let named = |name: &str| VolumeRestoreRequest { name: name.into(), ..Default::default() };
    for (saved, request, expected) in [
        (&[("a", "/wal"), ("b", "/data")][..], &from, "b>data a>wal"),
        (&[("a", "/wal"), ("b", "/elsewhere")], &from, "nothing up at /elsewhere"),
        (&[("/a", "/wal"), ("/a/b", "/data")], &from, "nested otherwise"),
        (&[("wal", "/wal"), ("b", "/data")], &named("db"), "add --from db.1"),
        (&[("a", "/elsewhere")], &named("db"), "mounts none"),
        (&[("wal", "/wal"), ("data", "/data")], &named("db"), "data>data wal>wal"),
        (&[("wal", "/wal"), ("data", "/data")], &named("wal"), "also replace data"),
    ] {
        let found = restored(saved, true, request);
        assert!(found.contains(expected), "{saved:?}: {found}");
    }
}

#[test]
fn snapshot_of_a_removed_service_fills_only_new_volumes() {
    assert!(restored(&[("a", "/a")], false, &Default::default()).contains("--into VOLUME"));
    let into = VolumeRestoreRequest { rehearsal: Some("new".into()), ..Default::default() };
    assert_eq!(restored(&[("a", "/a")], false, &into), "a>new");
}

#[test]
fn restore_of_a_service_spares_the_subpath_of_another() {
    let mut world = cluster();
    for name in ["db", "reader"] {
        world.update(name, |spec| {
            spec.labels.insert(model::spec::ACCEPT_DATA_LOSS_LABEL.into(), "wal".into());
            let container = spec.task_template.container_spec.as_mut().expect("a container");
            let mount = container.mounts.last_mut().expect("wal");
            mount.volume_options.get_or_insert_default().subpath = name.into();
        });
    }
    let volumes = [("wal".to_owned(), String::new())].into();
    let snapshot = BackupSnapshot { volumes, ..Default::default() };
    let targets = requests::targets(&world.state, "db").expect("a target");
    let [of_service, of_volume] = ["db", "wal"].map(|name| {
        let request = VolumeRestoreRequest { name: name.into(), ..Default::default() };
        restores::to_restore(&world.state, targets.first(), "vault", &snapshot, &request)
    });
    assert!(of_service.is_err_and(|it| it.to_string().contains("what reader keeps")));
    of_volume.expect("all of it was asked for");
}

#[test]
fn snapshot_of_another_subpath_needs_force() {
    let world = cluster();
    let targets = requests::targets(&world.state, "db").expect("a target");
    let [volumes, mount_points, subpaths] = [("wal", ""), ("wal", "/wal"), ("/wal", "old")]
        .map(|(key, value)| [(key.to_owned(), value.to_owned())].into());
    let snapshot = BackupSnapshot { volumes, mount_points, subpaths, ..Default::default() };
    let [plain, forced] = [false, true].map(|force| {
        let request = VolumeRestoreRequest { name: "db".into(), force, ..Default::default() };
        restores::to_restore(&world.state, targets.first(), "vault", &snapshot, &request)
    });
    assert!(plain.is_err_and(|it| it.to_string().contains("with the subpath old at /wal")));
    forced.expect("the user has checked");
}

#[test]
fn restore_must_fill_the_directory_in_which_the_database_looks() {
    let mut world = cluster();
    begin(&mut world, |it| restore(it, &["data", "wal"]));
    world.update("db", |spec| {
        let container = spec.task_template.container_spec.as_mut().expect("a container");
        container.env = vec!["PGDATA=/data/pg".into()];
    });
    let keys = jobs::Keys { node_password: str::to_owned, seal: &|_, _| Ok(String::new()) };
    let Ok(VolumeJob::Fetch(job)) = jobs::build(&world.state, &last(&world), keys) else {
        panic!("another job")
    };
    assert_eq!(json!(job.database_files), json!({"data": ["pg"]}));
}

#[test]
fn files_are_restored_only_for_a_database_that_reads_the_same_ones() {
    let with = |image: &str, setting: &str| {
        let mut world = cluster();
        world.update("db", |spec| {
            let container = spec.task_template.container_spec.as_mut().expect("a container");
            container.image = image.into();
            let list = if setting.contains('=') { &mut container.env } else { &mut container.args };
            list.push(setting.into());
        });
        world
    };
    for (image, then, now, force, passes) in [
        ("app:1", "PGDATA=/data/a", "PGDATA=/data/a", false, true),
        ("app:1", "PGDATA=/data/a", "PGDATA=/data/b", false, false),
        ("app:1", "PGDATA=/data/a", "PGDATA=/data/b", true, true),
        ("app:1", "UNKNOWN=1", "PGDATA=/data/b", false, true),
        ("redis:7", "--maxmemory 1g", "--maxmemory 2g", false, true),
        ("redis:7", "--appendonly yes", "--appendonly no", false, false),
        ("own/redis:7", "--appendonly yes", "--appendonly no", false, false),
        ("own/redis:7", "--appendonly no", "--appendonly yes", false, false),
    ] {
        let (saved, world) = (with(image, then), with(image, now));
        let restore_digest =
            requests::targets(&saved.state, "db").expect("a target")[0].files_digest(&saved.state);
        let volumes = ["data", "wal"].map(|it| (it.to_owned(), String::new())).into();
        let snapshot = BackupSnapshot { volumes, restore_digest, bytes: 1, ..Default::default() };
        let request = VolumeRestoreRequest { force, ..Default::default() };
        let targets = requests::targets(&world.state, "db").expect("a target");
        let found =
            restores::to_restore(&world.state, targets.first(), "vault", &snapshot, &request);
        assert_eq!(found.is_ok(), passes, "{image}: {then}, {now}: {found:?}");
    }
}

#[test]
fn backup_or_restore_of_a_directory_pauses_the_writers_around_it_and_a_restore_its_readers() {
    let mut world = cluster();
    let labels = json!(world.state.service_named("db").expect("db").spec.labels);
    for (name, labels, path, reads) in [
        ("inner", labels, "/s/up", false),
        ("outer", json!({}), "/s", false),
        ("viewer", json!({}), "/s", true),
        ("beside", json!({}), "/s/upper", false),
        ("photos", json!({}), "/s/up/photos", true),
    ] {
        let mount = json!({"Type": "bind", "Source": path, "Target": "/d", "ReadOnly": reads, "BindOptions": {"CreateMountpoint": true}});
        let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [mount]}, "Placement": {"Constraints": ["node.hostname==w1"]}});
        world.create(&json!({"Name": name, "Labels": labels, "TaskTemplate": task}).to_string());
        world.advance(Millis::from_secs(30));
    }
    let target = &requests::targets(&world.state, "inner").expect("a target")[0];
    let backup = target.backup(&world.state, Default::default(), world.now).expect("data");
    assert_eq!(world.state.volume_users(&backup).len(), 2);
    begin(&mut world, |world| {
        let volumes = [("/s/up".to_owned(), String::new())].into();
        let snapshot = BackupSnapshot { volumes, ..Default::default() };
        let targets = requests::targets(&world.state, "inner").expect("a target");
        restores::to_restore(&world.state, targets.first(), "vault", &snapshot, &Default::default())
            .expect("a node")
    });
    let named = describe::planned(&world.state, &last(&world).spec).services;
    assert_eq!(Vec::from_iter(named.iter().map(|it| &it.name)), ["inner", "outer", "photos"]);
    let running = |world: &TestCluster| {
        ["inner", "outer", "viewer", "beside", "photos"]
            .map(|it| world.running(it).contains("running"))
    };
    run_until(&mut world, Installing);
    world.advance(Millis::from_secs(30));
    assert_eq!(running(&world), [false, false, true, true, false]);
    run_until(&mut world, Done);
    world.advance(Millis::from_secs(30));
    assert_eq!(running(&world), [true; 5]);
}

#[test]
fn writer_of_a_lost_inner_directory_is_offered_the_one_that_came_with_its_parent() {
    use model::object::VolumeContent::Data;

    use crate::plan::tests::inventory::{self, directory, scan};

    let mut world = inventory::cluster();
    let saved = cluster();
    let repository = saved.state.repository("vault").expect("a repository").spec.clone();
    world.client(VolumeChange::SetRepository(repository).into()).expect("added");
    let labels = json!(saved.state.service_named("db").expect("db").spec.labels);
    for (name, labels, path) in [("outer", labels, "/s"), ("inner", json!({}), "/s/up")] {
        let mut mount = directory();
        mount["Source"] = json!(path);
        let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [mount]}});
        world.create(&json!({"Name": name, "Labels": labels, "TaskTemplate": task}).to_string());
        scan(&mut world, &[("w1", "/s", Data), ("w1", "/s/up", Data)]);
    }
    world.silence("w1");
    world.advance(Millis::from_secs(60));
    begin(&mut world, |world| {
        let volumes = [("/s".to_owned(), String::new())].into();
        let snapshot = BackupSnapshot { volumes, ..Default::default() };
        let request = VolumeRestoreRequest { node: "w2".into(), ..Default::default() };
        let targets = requests::targets(&world.state, "outer").expect("a target");
        restores::to_restore(&world.state, targets.first(), "vault", &snapshot, &request)
            .expect("a node")
    });
    run_until(&mut world, Done);
    scan(
        &mut world,
        &[("w1", "/s", Data), ("w1", "/s/up", Data), ("w2", "/s", Data), ("w2", "/s/up", Data)],
    );
    let remedy = crate::volumes::remedy(&world.state, &world.newest("inner", 1)).expect("it waits");
    assert!(remedy.contains("`swarmctl volume use /s/up --node w2`"), "{remedy}");
}

#[test]
fn lost_inner_directory_comes_from_its_own_backup_unless_the_outer_one_is_as_good() {
    // The modes, and the order of the backups.
    for (outer, inner, saved, is_left_out) in [
        ("live", "stop", "inner outer", true),
        ("stop", "stop", "outer inner", true),
        ("stop", "stop", "inner outer", false),
        ("live", "live", "inner outer", false),
        ("live", "stop", "outer", false),
    ] {
        let mut world = cluster();
        for (name, mode, path) in [("outer", outer, "/s"), ("inner", inner, "/s/db")] {
            let labels = json!({"swarmctl.backup.repository": "vault", "swarmctl.backup.schedule": "@yearly", "swarmctl.backup.mode": mode});
            let mount = json!({"Type": "bind", "Source": path, "Target": "/d", "BindOptions": {"CreateMountpoint": true}});
            let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [mount]}, "Placement": {"Constraints": ["node.hostname==w2"]}});
            world
                .create(&json!({"Name": name, "Labels": labels, "TaskTemplate": task}).to_string());
            world.advance(Millis::from_secs(30));
        }
        for name in saved.split(' ') {
            begin(&mut world, |world| {
                let target = &requests::targets(&world.state, name).expect("a target")[0];
                target.backup(&world.state, Default::default(), world.now).expect("data")
            });
            run_until(&mut world, Done);
            world.advance(Millis::from_secs(30));
        }
        let left_out = |world: &TestCluster| {
            let targets = requests::targets(&world.state, "outer").expect("a target");
            !targets[0].restored_separately(&world.state).is_empty()
        };
        assert!(!left_out(&world), "nothing is lost");
        world.silence("w2");
        world.advance(Millis::from_secs(60));
        assert_eq!(left_out(&world), is_left_out, "{outer} {inner}: {saved}");
    }
}

#[test]
fn restores_keep_services_together_that_must_share_a_node() {
    for first in ["m1", "w2"] {
        let mut world = cluster();
        let labels = json!(world.state.service_named("db").expect("db").spec.labels);
        for name in ["a", "b"] {
            let mounts = [(name, "/d"), ("tie", model::storage::SAME_NODE_TARGET)].map(
                |(source, target)| json!({"Type": "volume", "Source": source, "Target": target}),
            );
            let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": mounts}, "Placement": {"Constraints": ["node.hostname==w1"]}});
            world
                .create(&json!({"Name": name, "Labels": labels, "TaskTemplate": task}).to_string());
            world.settle();
            world.update(name, |spec| spec.task_template.placement = None);
            world.advance(Millis::from_secs(30));
        }
        world.silence("w1");
        world.advance(Millis::from_secs(60));
        for (name, node) in [("a", first), ("b", "")] {
            begin(&mut world, |world| {
                let volumes = [(name.to_owned(), String::new())].into();
                let snapshot = BackupSnapshot { volumes, ..Default::default() };
                let request = VolumeRestoreRequest { node: node.into(), ..Default::default() };
                let targets = requests::targets(&world.state, name).expect("a target");
                restores::to_restore(&world.state, targets.first(), "vault", &snapshot, &request)
                    .expect("a node")
            });
            run_until(&mut world, Done);
            let status = describe::planned(&world.state, &last(&world).spec);
            assert_eq!(status.leaves_service_waiting, name == "a", "{status:?}");
        }
        world.advance(Millis::from_secs(60));
        for name in ["a", "b"] {
            assert!(
                world.running(name).contains(&format!("running {first}")),
                "{}",
                world.show(name)
            );
        }
    }
}

#[test]
fn rollback_to_a_spec_without_backups_says_that_they_end() {
    use crate::admission::{Context, admit};
    use crate::command::{Command, RegistryAuth, ServiceChange};
    let mut world = cluster();
    let labels = world.state.service_named("db").expect("created").spec.labels.clone();
    world.update("reader", |spec| spec.labels = labels);
    for (name, is_warned) in [("reader", true), ("db", false)] {
        let service = world.state.service_named(name).expect("created");
        let (id, version, change) = (service.id, service.meta.version, ServiceChange::Rollback);
        let command =
            Command::UpdateService { id, version, change, registry_auth: RegistryAuth::Keep };
        let admitted = admit(&world.state, command.into(), Context::simulated(world.now));
        let warnings = admitted.expect("accepted").1.join("\n");
        assert_eq!(warnings.contains("backups to vault end"), is_warned, "{name}: {warnings}");
    }
}

/// A service with `x-backup` and no replica that mounts `wal`, and the restore of that volume for it.
fn restore_before_the_first_start(
    stack: Option<&str>,
    request: &VolumeRestoreRequest,
) -> (TestCluster, Result<OperationSpec, String>) {
    let mut world = cluster();
    let mut labels = json!(world.state.service_named("db").expect("db").spec.labels);
    if let Some(stack) = stack {
        labels["com.docker.stack.namespace"] = stack.into();
    }
    let mounts = json!([{"Type": "volume", "Source": "wal", "Target": "/wal"}]);
    let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": mounts}});
    let mode = json!({"Replicated": {"Replicas": 0}});
    world.create(
        &json!({"Name": "web", "Labels": labels, "TaskTemplate": task, "Mode": mode}).to_string(),
    );
    let volumes = [("wal".to_owned(), String::new())].into();
    let time = Moment(Timestamp(10 * SECOND.0));
    let snapshot = BackupSnapshot { volumes, time, ..Default::default() };
    let targets = requests::targets(&world.state, "web").expect("a target");
    let spec = restores::to_restore(&world.state, targets.first(), "vault", &snapshot, request);
    drop(targets);
    (world, spec.map_err(|it| it.to_string()))
}

#[test]
fn restore_before_the_first_start_goes_to_the_shared_volume() {
    let (mut world, spec) = restore_before_the_first_start(None, &Default::default());
    let spec = spec.expect("a node");
    assert_eq!((spec.node, spec.source), (world.node("w1"), None));
    let elsewhere = OperationSpec { node: world.node("w2"), ..spec.clone() };
    assert!(world.client(VolumeChange::Begin(elsewhere).into()).is_err());
    begin(&mut world, |_| spec);
    run_until(&mut world, Done);
    assert_eq!(last(&world).step.phase, Done);
    let targets = requests::targets(&world.state, "web").expect("a target");
    assert_eq!(targets[0].node, Some(world.node("w1")));
}

#[test]
fn older_snapshot_does_not_replace_what_another_service_has_restored() {
    let (mut world, spec) = restore_before_the_first_start(None, &Default::default());
    begin(&mut world, |_| spec.expect("a node"));
    run_until(&mut world, Done);
    for (seconds, passes) in [(9, false), (11, true)] {
        let snapshot = BackupSnapshot {
            volumes: [("other".to_owned(), String::new())].into(),
            mount_points: [("other".to_owned(), "/wal".to_owned())].into(),
            time: Moment(Timestamp(seconds * SECOND.0)),
            ..Default::default()
        };
        let request = VolumeRestoreRequest { from: "old".into(), ..Default::default() };
        let targets = requests::targets(&world.state, "db").expect("a target");
        let spec =
            restores::to_restore(&world.state, targets.first(), "vault", &snapshot, &request);
        assert_eq!(spec.is_ok(), passes, "{spec:?}");
    }
}

#[test]
fn restore_sets_back_another_stack_only_by_force() {
    let (_, refused) = restore_before_the_first_start(Some("staging"), &Default::default());
    assert!(refused.is_err_and(|it| it.contains("set back the data of")));
    let request = VolumeRestoreRequest { force: true, ..Default::default() };
    restore_before_the_first_start(Some("staging"), &request).1.expect("forced");
}

#[test]
fn restore_before_the_first_start_goes_to_the_inner_directory_and_keeps_its_files() {
    use model::object::VolumeContent::{Data, Empty};
    for content in [Empty, Data] {
        let mut world = cluster();
        let labels = json!(world.state.service_named("db").expect("db").spec.labels);
        for (name, path, replicas) in [("inner", "/s/uploads", 1), ("outer", "/s", 0)] {
            let mount = json!({"Type": "bind", "Source": path, "Target": "/d", "BindOptions": {"CreateMountpoint": true}});
            let nodes = Vec::from_iter((replicas > 0).then_some("node.hostname==w1"));
            let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [mount]}, "Placement": {"Constraints": nodes}});
            let mode = json!({"Replicated": {"Replicas": replicas}});
            world.create(
                &json!({"Name": name, "Labels": labels, "TaskTemplate": task, "Mode": mode})
                    .to_string(),
            );
            world.advance(Millis::from_secs(30));
        }
        let volumes = [(model::storage::VolumeName("/s/uploads".into()), content.into())].into();
        let scan = world.state.volume_scan().number;
        let changes =
            Box::new(model::wire::inventory::Inventory { scan, volumes, ..Default::default() });
        let node = world.node("w1");
        let report = crate::command::Command::ReportVolumes { node, changes, is_complete: false };
        world.propose(report).expect("written");
        let volumes = [("/s".to_owned(), String::new())].into();
        let snapshot = BackupSnapshot { volumes, ..Default::default() };
        let targets = requests::targets(&world.state, "outer").expect("a target");
        match restores::to_restore(
            &world.state,
            targets.first(),
            "vault",
            &snapshot,
            &Default::default(),
        ) {
            Ok(spec) => assert_eq!((content, spec.node), (Empty, node)),
            Err(why) => {
                assert!(content == Data && why.to_string().contains("data of inner"), "{why}")
            }
        }
    }
}

#[test]
fn second_restore_after_a_loss_leaves_the_shared_volume_whole() {
    for (id, from) in [("", ""), ("abc", ""), ("", "old")] {
        let mut world = cluster();
        let labels = world.state.service_named("db").expect("db").spec.labels.clone();
        world.update("reader", |spec| spec.labels = labels);
        world.silence("w1");
        world.advance(Millis::from_secs(60));
        let restore = |world: &TestCluster, name, saved: &[&str], request| {
            let volumes = saved.iter().map(|it| ((*it).to_owned(), String::new())).collect();
            let mount_points =
                saved.iter().map(|it| ((*it).to_owned(), format!("/{it}"))).collect();
            let snapshot = BackupSnapshot { volumes, mount_points, ..Default::default() };
            let targets = requests::targets(&world.state, name).expect("a target");
            restores::to_restore(&world.state, targets.first(), "vault", &snapshot, &request)
                .expect("a node")
        };
        begin(&mut world, |it| restore(it, "reader", &["wal"], Default::default()));
        run_until(&mut world, Done);
        world.advance(Millis::from_secs(30));
        let request =
            VolumeRestoreRequest { snapshot: id.into(), from: from.into(), ..Default::default() };
        let spec = restore(&world, "db", &["data", "wal"], request);
        assert_eq!((spec.node, json!(spec.volumes)), (last(&world).spec.node, json!(["data"])));
    }
}
