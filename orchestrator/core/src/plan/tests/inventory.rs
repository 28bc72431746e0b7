//! Placement by what nodes report of their volumes.

use model::object::VolumeContent::{self, Data, Empty, Shared};
use model::object::{INVENTORY_CAPABILITY, NodeState};
use model::spec::{Role, ServiceMode};
use model::storage::VolumeName;
use model::wire::inventory::{Inventory, VolumeReport};
use model::{FeatureLevel, Millis};
use serde_json::{Value, json};

use crate::admission::Context;
use crate::admission::stack::{Jobs, RestoreMode, restore};
use crate::command::{Command, Force};
use crate::diagnosis::impact::only_copies_on;
use crate::test_kit::{SECOND, TestCluster};
use crate::{backup, volumes};

const HOSTS: [&str; 3] = ["m1", "w1", "w2"];
const ON_W1: &[Found] = &[("w1", "data", Data)];

/// A host, and the name and content of something on it.
pub(crate) type Found = (&'static str, &'static str, VolumeContent);

pub(crate) fn cluster() -> TestCluster {
    let mut world = TestCluster::with_workers(2);
    scan(&mut world, &[]);
    world
}

/// The host's agent sends its inventory.
pub(crate) fn report(world: &mut TestCluster, host: &str, found: &[Found]) {
    let node = world.node(host);
    let mut description = Box::new(world.state.node(node).expect("a node").description.clone());
    description.capabilities = vec![INVENTORY_CAPABILITY.to_owned()];
    world.propose(Command::DescribeNode { node, description }).expect("described");
    let own = found.iter().filter(|it| it.0 == host);
    let modified = |content| (content == Data).then_some(world.now);
    let digest = |content| (content == Data).then_some(1);
    let report = |content| VolumeReport {
        modified: modified(content),
        digest: digest(content),
        ..VolumeReport::from(content)
    };
    let inventory = Inventory {
        missing_paths: Default::default(),
        files: Default::default(),
        scan: world.state.inventory_order().expect("an order").scan,
        engine_id: Some(host.to_owned()),
        generations: Default::default(),
        volumes: own.map(|it| (VolumeName(it.1.to_owned()), report(it.2))).collect(),
    };
    if let Some(command) = world.state.inventory_changes(node, &inventory) {
        world.propose(command).expect("written");
    }
    assert_eq!(world.state.inventory_changes(node, &inventory), None, "written once");
}

pub(crate) fn scan(world: &mut TestCluster, found: &[Found]) {
    for host in HOSTS {
        report(world, host, found);
    }
    world.advance(Millis::from_secs(15));
}

pub(super) fn volume(read_only: bool) -> Value {
    json!({"Type": "volume", "Source": "data", "Target": "/d", "ReadOnly": read_only})
}

pub(crate) fn directory() -> Value {
    json!({"Type": "bind", "Source": "/shop", "Target": "/d", "BindOptions": {"CreateMountpoint": true}})
}

fn create(world: &mut TestCluster, name: &str, replicas: u64, mount: Value, constraints: &[&str]) {
    let spec = json!({"Name": name, "Mode": {"Replicated": {"Replicas": replicas}}, "TaskTemplate": {
        "ContainerSpec": {"Image": "app:1", "Mounts": [mount]},
        "Placement": {"Constraints": constraints},
    }});
    world.create(&spec.to_string());
}

/// `db` runs on the volume that was found on `w1`.
fn database() -> TestCluster {
    let mut world = cluster();
    create(&mut world, "db", 1, volume(false), &["node.role==worker"]);
    scan(&mut world, ON_W1);
    assert_eq!(world.running("db"), "1 running w1");
    world
}

pub(super) fn why(world: &TestCluster) -> String {
    let task = world.newest("db", 1);
    let reason = task.waiting.as_ref().expect("it waits");
    volumes::waiting_text(&world.state, &task, reason).expect("for its data")
}

fn pin(world: &mut TestCluster, host: &str, replicas: u64) {
    world.update("db", |spec| {
        spec.mode = ServiceMode::replicated(replicas);
        let placement = spec.task_template.placement.get_or_insert_default();
        placement.constraints = vec![format!("node.hostname=={host}")];
    });
}

fn forget(world: &mut TestCluster, host: &str) {
    let (name, node) = (VolumeName("data".to_owned()), world.node(host));
    world.client(Command::ForgetVolume { name, node }).expect("forgotten");
}

#[test]
fn first_task_waits_for_inventories_then_goes_to_directory() {
    for host in HOSTS {
        let mut world = cluster();
        create(&mut world, "db", 1, directory(), &[]);
        world.settle();
        assert!(why(&world).starts_with("waiting for the list of volumes on "));
        scan(&mut world, &[(host, "/shop", Data)]);
        assert_eq!(world.running("db"), format!("1 running {host}"));
    }
}

#[test]
fn single_file_ties_its_task_to_the_node_once_it_is_written_to() {
    for is_written in [false, true] {
        let mut world = cluster();
        let mount = json!({"Type": "bind", "Source": "/shop/app.db", "Target": "/app.db"});
        create(&mut world, "db", 1, mount, &["node.role==worker"]);
        scan(&mut world, &[]);
        let (name, node) = (VolumeName("/shop/app.db".into()), world.newest("db", 1).node);
        let node = node.expect("it is placed");
        let host = world.state.node(node).expect("a node").description.hostname.clone();
        if is_written {
            let volumes = [(name.clone(), VolumeReport { is_file: true, ..Data.into() })].into();
            let scan = world.state.volume_scan().number;
            let inventory = Inventory { scan, volumes, ..Inventory::default() };
            let command = world.state.inventory_changes(node, &inventory).expect("it is new");
            world.propose(command).expect("written");
            let request = model::api::MoveRequest { name: name.0, ..Default::default() };
            volumes::requests::to_move(&world.state, &request).expect("it can be moved");
        }
        super::anonymous::add_repository(&mut world);
        world.update("db", |spec| {
            let settings = [("repository", "offsite"), ("mode", "live"), ("schedule", "@daily")];
            spec.labels
                .extend(settings.map(|it| (format!("swarmctl.backup.{}", it.0), it.1.into())));
        });
        let target = volumes::backups::all_targets(&world.state).next().expect("a target");
        assert_eq!(target.unsaved_file(&world.state).is_some(), is_written);
        let other = if host == "w1" { "w2" } else { "w1" };
        pin(&mut world, other, 1);
        world.advance(Millis::from_secs(60));
        if is_written {
            assert!(why(&world).contains("/shop/app.db"), "{}", why(&world));
        } else {
            scan(&mut world, &[]);
            assert_eq!(world.running("db"), format!("1 running {other}"));
        }
    }
}

#[test]
fn services_that_share_a_volume_go_where_one_of_them_has_its_file() {
    for host in HOSTS {
        let mut world = cluster();
        create(&mut world, "app", 1, volume(false), &[]);
        create(&mut world, "proxy", 1, volume(false), &[]);
        let file = json!({"Type": "bind", "Source": "/shop/proxy.conf", "Target": "/proxy.conf"});
        world.update("proxy", |spec| {
            let container = spec.task_template.container_spec.as_mut().expect("a container");
            container.mounts.push(serde_json::from_value(file).expect("a mount"));
        });
        for other in HOSTS {
            let files = (other == host).then(|| VolumeName("/shop/proxy.conf".into()));
            let (scan, files) = (world.state.volume_scan().number, files.into_iter().collect());
            let inventory = Inventory { scan, files, ..Inventory::default() };
            let command = world.state.inventory_changes(world.node(other), &inventory);
            world.propose(command.expect("it is new")).expect("written");
        }
        world.advance(Millis::from_secs(15));
        assert_eq!(
            ["app", "proxy"].map(|it| world.running(it)),
            [0, 1].map(|_| format!("1 running {host}"))
        );
    }
}

#[test]
fn writer_waits_only_if_it_would_leave_a_different_directory_behind() {
    for (replicas, read_only, digests, waits) in [
        (1, false, [Some(1), Some(1), Some(1)], false),
        (1, false, [Some(1), Some(1), Some(2)], true),
        (1, false, [None; 3], true),
        (1, true, [Some(1), Some(2), None], false),
        (2, false, [Some(1), Some(2), None], true),
        (3, false, [Some(1), Some(2), None], false),
    ] {
        let (mut world, mut mount) = (cluster(), directory());
        mount["ReadOnly"] = json!(read_only);
        create(&mut world, "db", replicas, mount, &[]);
        for (host, digest) in HOSTS.into_iter().zip(digests) {
            let copy = VolumeReport { digest, ..Data.into() };
            let inventory = Inventory {
                scan: world.state.volume_scan().number,
                volumes: [(VolumeName("/shop".to_owned()), copy)].into(),
                ..Inventory::default()
            };
            let command = world.state.inventory_changes(world.node(host), &inventory);
            world.propose(command.expect("news")).expect("written");
        }
        world.advance(Millis::from_secs(15));
        assert_eq!(world.running("db").is_empty(), waits, "{replicas} on {digests:?}");
        assert!(!waits || why(&world).contains("has different copies"));
        scan(&mut world, &HOSTS.map(|host| (host, "/shop", Data)));
        assert!(world.running("db").starts_with("1 running"), "once they are equal");
    }
}

#[test]
fn reader_chooses_no_copy_for_a_writer() {
    let (mut world, found) = (cluster(), [("w1", "data", Data), ("w2", "data", Data)]);
    for (name, read_only) in [("web", true), ("db", false)] {
        create(&mut world, name, 1, volume(read_only), &[]);
        scan(&mut world, &found);
    }
    assert!(world.running("web").starts_with("1 running"));
    assert!(why(&world).contains("has different copies"));
}

#[test]
fn directory_that_was_not_chosen_is_neither_retired_nor_followed() {
    let (mut world, name) = (cluster(), VolumeName("/shop".to_owned()));
    let found = [("w1", "/shop", Data), ("w2", "/shop", Data)];
    let mount = json!({"Type": "bind", "Source": "/shop", "Target": "/var/lib/mysql"});
    create(&mut world, "db", 1, mount, &[]);
    scan(&mut world, &found);
    let node = world.node("w1");
    world.client(Command::UseVolume { name: name.clone(), node }).expect("chosen");
    scan(&mut world, &found);
    assert_eq!(world.running("db"), "1 running w1");
    assert!(world.told("w2").node.copies.is_empty());
    let volumes = [(name, VolumeReport { digest: Some(2), ..Data.into() })].into();
    let changed =
        Inventory { scan: world.state.volume_scan().number, volumes, ..Inventory::default() };
    assert_eq!(world.state.inventory_changes(world.node("w2"), &changed), None);
}

#[test]
fn reader_and_later_replica_go_to_data() {
    let mut world = database();
    create(&mut world, "backup", 1, volume(true), &[]);
    world.update("db", |spec| spec.mode = ServiceMode::replicated(2));
    scan(&mut world, &[("w1", "data", Data), ("w2", "data", Empty), ("m1", "data", Data)]);
    assert_eq!(world.running("backup"), "1 running w1");
    assert_eq!(world.running("db"), "1 running w1 | 2 running w1");
}

#[test]
fn services_sharing_new_volume_land_together() {
    for (free, pinned) in [("a", "b"), ("b", "a")] {
        let mut world = cluster();
        for name in ["a", "b"] {
            let constraints: &[&str] = if name == pinned { &["node.hostname==w2"] } else { &[] };
            create(&mut world, name, 1, volume(false), constraints);
        }
        scan(&mut world, &[]);
        assert_eq!([world.running(free), world.running(pinned)], ["1 running w2"; 2]);
    }
}

#[test]
fn first_deploy_of_replicas_spreads() {
    let mut world = cluster();
    create(&mut world, "db", 3, volume(false), &[]);
    scan(&mut world, &[]);
    assert_eq!(world.spread("db"), [1, 1, 1]);
}

#[test]
fn blank_slots_leave_room_for_the_one_with_data() {
    let mount = json!({"Type": "volume", "Source": "data{{.Task.Slot}}", "Target": "/d"});
    let spec = json!({"Name": "db", "Mode": {"Replicated": {"Replicas": 3}}, "TaskTemplate": {
        "ContainerSpec": {"Image": "app:1", "Mounts": [mount]},
        "Placement": {"MaxReplicas": 1},
    }});
    for host in HOSTS {
        let mut world = cluster();
        world.create(&spec.to_string());
        scan(&mut world, &[(host, "data3", Data)]);
        assert_eq!(world.spread("db"), [1, 1, 1], "{host}");
        assert!(world.running("db").ends_with(&format!("3 running {host}")));
    }
}

#[test]
fn promoted_node_keeps_task_waiting_until_volume_is_forgotten() {
    let mut world = database();
    world.edit_node("w1", |spec| spec.role = Role::Manager);
    scan(&mut world, ON_W1);
    assert!(why(&world).starts_with("waiting for node w1, which has its volume data (sched"));
    forget(&mut world, "w1");
    scan(&mut world, ON_W1);
    assert_eq!(world.running("db"), "1 running w2");
}

#[test]
fn manual_move_uses_copy_and_never_returns_to_stale_one() {
    let mut world = database();
    world.update("db", |spec| spec.mode = ServiceMode::replicated(0));
    scan(&mut world, ON_W1);
    let both = [("w1", "data", Data), ("w2", "data", Data)];
    pin(&mut world, "w2", 1);
    scan(&mut world, &both);
    assert_eq!(world.running("db"), "1 running w2");
    pin(&mut world, "w1", 1);
    scan(&mut world, &both);
    assert!(why(&world).starts_with("waiting for node w2"));
}

#[test]
fn older_copy_that_arrives_later_is_no_manual_move() {
    use super::generations::{begun, list};
    for (runs, running) in [(2, ""), (4, "1 running w2")] {
        let mut world = database();
        let source = ("w1", Some(begun(1, 4)));
        world.update("db", |spec| spec.mode = ServiceMode::replicated(0));
        list(&mut world, std::slice::from_ref(&source));
        let mut copy = begun(1, runs).of_snapshot();
        copy.is_copied = true;
        pin(&mut world, "w2", 1);
        list(&mut world, &[source, ("w2", Some(copy))]);
        assert_eq!(world.running("db"), running);
    }
}

#[test]
fn removed_host_is_awaited_and_recognised_when_it_joins_again() {
    let mut world = database();
    world.silence("w1");
    world.advance(Millis::from_secs(30));
    let id = world.node("w1");
    assert_eq!(world.state.node(id).expect("a node").status.state, NodeState::Down);
    world.propose(Command::RemoveNode { id, force: Force::No }).expect("removed");
    world.advance(SECOND);
    assert!(why(&world).ends_with("w1, which has its volume data (not in the cluster)"));
    world.join("w1", 9);
    scan(&mut world, ON_W1);
    assert_eq!(world.running("db"), "1 running w1");
    assert_eq!(volumes::moved(&world.state, &world.newest("db", 1)), None);
}

#[test]
fn restored_service_waits_for_host_to_join() {
    let saved = backup::take(&database().state);
    let mut world = TestCluster::with_workers(0);
    // Later in the log than `w1` joined the other cluster, so that their ids differ.
    world.join("w2", 3);
    let context = Context::simulated(world.now);
    let plan = restore(&world.state, &saved, RestoreMode::Refuse, Jobs::Leave, context);
    for batch in plan.expect("a plan").batches {
        assert!(world.entry(batch.into_batch()).responses.iter().all(Result::is_ok));
    }
    world.settle();
    assert!(why(&world).starts_with("waiting for node w1"));
    world.join("w1", 2);
    scan(&mut world, &[("w1", "data", Data), ("w2", "data", Data)]);
    assert_eq!(world.running("db"), "1 running w1");
}

#[test]
fn empty_volume_follows_its_replicas_data_to_a_reinstalled_host() {
    let found = [("w1", "data", Data), ("w1", "conf", Empty)];
    let mut lost = database();
    lost.update("db", |spec| {
        let conf = json!({"Type": "volume", "Source": "conf", "Target": "/conf"});
        let container = spec.task_template.container_spec.as_mut().expect("a container");
        container.mounts.push(serde_json::from_value(conf).expect("a mount"));
    });
    for _ in 0..2 {
        scan(&mut lost, &found);
    }
    let mut saved = backup::take(&lost.state);
    saved.volumes.iter_mut().for_each(|it| it.engine_id = "another".to_owned());

    let mut world = TestCluster::with_workers(0);
    world.join("w2", 3);
    world.join("w1", 2);
    scan(&mut world, &found);
    let context = Context::simulated(world.now);
    let plan = restore(&world.state, &saved, RestoreMode::Refuse, Jobs::Leave, context);
    for batch in plan.expect("a plan").batches {
        assert!(world.entry(batch.into_batch()).responses.iter().all(Result::is_ok));
    }
    for _ in 0..2 {
        scan(&mut world, &found);
    }
    assert_eq!(world.running("db"), "1 running w1");
}

#[test]
fn vanished_volume_is_reported_until_service_is_removed() {
    let mut world = database();
    scan(&mut world, &[]);
    world.kill("db", 1, 1);
    world.advance(Millis::from_secs(30));
    assert_eq!(why(&world), "waiting for volume data, which has vanished from w1");
    let service = world.state.service_named("db").expect("a service");
    assert_eq!(volumes::vanished(&world.state, service).len(), 1);
    world.remove("db");
    assert_eq!(world.state.volumes().count(), 0);
}

#[test]
fn stack_that_is_deployed_again_waits_only_for_data_that_vanished_before_its_removal() {
    let mount = json!({"Type": "volume", "Source": "data", "Target": "/var/lib/mysql"});
    let task = json!({"ContainerSpec": {"Image": "mysql:8", "Mounts": [mount]}});
    let labels = json!({model::spec::STACK_LABEL: "shop"});
    let spec = json!({"Name": "db", "Labels": labels, "TaskTemplate": task}).to_string();
    let emptied: &[Found] = &[("w1", "data", Empty)];
    for (left, is_before) in [(&[][..], true), (emptied, true), (&[], false), (emptied, false)] {
        let mut world = cluster();
        world.create(&spec);
        scan(&mut world, ON_W1);
        assert_eq!(world.running("db"), "1 running w1");
        world.update("db", |spec| spec.mode = ServiceMode::replicated(0));
        world.advance(Millis::from_secs(30));
        scan(&mut world, if is_before { left } else { ON_W1 });
        world.remove("db");
        world.advance(Millis::from_secs(30));
        scan(&mut world, left);
        world.create(&spec);
        scan(&mut world, left);
        assert_eq!(world.running("db").is_empty(), is_before, "{left:?}");
        if is_before {
            forget(&mut world, "w1");
            scan(&mut world, left);
            assert!(world.running("db").starts_with("1 running"), "{}", world.show("db"));
        }
    }
}

#[test]
fn forced_removal_of_a_node_names_the_data_of_removed_services_too() {
    let mut world = database();
    create(&mut world, "old", 1, directory(), &[]);
    scan(&mut world, &[("w1", "data", Data), ("w1", "/shop", Data)]);
    let lost = |world: &TestCluster| only_copies_on(&world.state, world.node("w1"));
    world.remove("old");
    let expected = "db (volume data), and of removed services (directory /shop)";
    assert_eq!(lost(&world).as_deref(), Some(expected));
    world.remove("db");
    assert_eq!(lost(&world), None);
}

#[test]
fn directory_on_file_server_keeps_failover() {
    let mut device = volume(false);
    device["VolumeOptions"] =
        json!({"DriverConfig": {"Options": {"type": "none", "o": "bind", "device": "/shop"}}});
    for mount in [directory(), device] {
        let mut world = cluster();
        create(&mut world, "db", 1, mount, &[]);
        scan(&mut world, &[("w1", "/shop", Shared), ("m1", "/shop", Empty)]);
        assert_eq!(world.running("db"), "1 running w1");
        world.drain("w1");
        scan(&mut world, &[("w1", "/shop", Shared), ("w2", "/shop", Shared)]);
        assert_eq!(world.running("db"), "1 running w2");
    }
}

#[test]
fn finalizing_keeps_places_of_level_2() {
    for replicas in [0, 1] {
        let mut world = TestCluster::at_level(FeatureLevel::V2, 2);
        create(&mut world, "db", 1, volume(false), &["node.hostname==w1"]);
        world.settle();
        pin(&mut world, "w1", replicas);
        world.advance(Millis::from_secs(15));
        assert_eq!(world.state.volumes().count(), 0);
        world.propose(Command::RaiseLevel { to: FeatureLevel::V3 }).expect("finalized");
        pin(&mut world, "w2", 1);
        world.advance(Millis::from_secs(15));
        assert!(why(&world).starts_with("waiting for node w1"));
    }
}

#[test]
fn stopped_service_waits_for_a_volume_that_was_missing_when_the_upgrade_was_finalized() {
    let mut world = TestCluster::at_level(FeatureLevel::V2, 2);
    create(&mut world, "db", 1, volume(false), &["node.hostname==w1"]);
    world.settle();
    pin(&mut world, "w1", 0);
    world.advance(Millis::from_secs(15));
    world.propose(Command::RaiseLevel { to: FeatureLevel::LATEST }).expect("finalized");
    scan(&mut world, &[]);
    pin(&mut world, "w2", 1);
    scan(&mut world, &[]);
    assert!(why(&world).contains("w1"), "{}", world.show("db"));
}

#[test]
fn emptied_directory_stops_only_a_database() {
    for (target, waits) in [("/var/lib/mysql", true), ("/spool", false)] {
        let mut world = cluster();
        create(
            &mut world,
            "db",
            1,
            json!({"Type": "bind", "Source": "/disk", "Target": target}),
            &[],
        );
        scan(&mut world, &[("w1", "/disk", Data)]);
        scan(&mut world, &[("w1", "/disk", VolumeContent::Empty)]);
        world.kill("db", 1, 1);
        world.advance(Millis::from_secs(15));
        assert_eq!(world.newest("db", 1).node.is_none(), waits, "{target}");
        scan(&mut world, &[("w1", "/disk", Data)]);
        assert_eq!(world.running("db"), "1 running w1");
    }
}

#[test]
fn directory_on_node_with_old_agent_keeps_its_task() {
    let mut world = TestCluster::at_level(FeatureLevel::V2, 2);
    let node = world.node("w1");
    let mut description = Box::new(world.state.node(node).expect("a node").description.clone());
    description.level = None;
    world.propose(Command::DescribeNode { node, description }).expect("described");
    let mount = json!({"Type": "bind", "Source": "/pg", "Target": "/d"});
    create(&mut world, "db", 1, mount, &["node.hostname==w1"]);
    world.settle();
    world.propose(Command::RaiseLevel { to: FeatureLevel::V3 }).expect("finalized");
    report(&mut world, "w2", &[("w2", "/pg", VolumeContent::Empty)]);
    pin(&mut world, "w2", 1);
    world.advance(Millis::from_secs(15));
    assert!(why(&world).starts_with("waiting for node w1"));
}

fn cluster_with_newer_files_on_w2() -> TestCluster {
    let mut world = TestCluster::with_workers(2);
    world.advance(Millis::from_secs(600));
    for (host, age) in [("w1", 100), ("w2", 10)] {
        let modified = Some(world.state.clock() + Millis::from_secs(600 - age));
        let copy = VolumeReport { modified, ..Data.into() };
        let changes = Box::new(Inventory {
            missing_paths: Default::default(),
            files: Default::default(),
            scan: 0,
            engine_id: Some(host.to_owned()),
            generations: Default::default(),
            volumes: [(VolumeName("data".to_owned()), copy)].into(),
        });
        let node = world.node(host);
        world
            .propose(Command::ReportVolumes { node, changes, is_complete: true })
            .expect("written");
    }
    world
}

#[test]
fn service_from_swarm_runs_with_its_claimed_copy_without_a_conflict() {
    let mut world = cluster_with_newer_files_on_w2();
    create(&mut world, "db", 1, volume(false), &["node.hostname==none"]);
    let service = world.state.service_named("db").expect("db").clone();
    let (slots, now) = ([(1, world.node("w1"))].into(), world.state.clock());
    let claim = volumes::imported::from_swarm(&world.state, &service, &slots, now);
    world.propose(claim.expect("a command")).expect("claimed");
    pin(&mut world, "w1", 1);
    world.advance(Millis::from_secs(15));
    assert_eq!(world.running("db"), "1 running w1");
    assert_eq!(volumes::conflicts(&world.state, &service), []);
}

#[test]
fn restored_service_waits_if_another_copy_is_newer() {
    let volumes = backup::take(&database().state).volumes;
    let mut world = cluster_with_newer_files_on_w2();
    world.propose(Command::RestoreVolumes { volumes }).expect("restored");
    create(&mut world, "db", 1, volume(false), &[]);
    world.settle();
    assert!(why(&world).ends_with("volume data has newer files on w2 than on w1"));
    forget(&mut world, "w1");
    world.settle();
    assert_eq!(world.running("db"), "1 running w2");
}

#[test]
fn waiting_reader_is_not_advised_to_start_empty() {
    let mut world = database();
    world.drain("w1");
    create(&mut world, "backup", 1, volume(true), &[]);
    scan(&mut world, ON_W1);
    let remedy = volumes::remedy(&world.state, &world.newest("backup", 1));
    assert_eq!(
        remedy.as_deref(),
        Some("Make that node available. To take the data along: `swarmctl volume move data`.")
    );
}

#[test]
fn member_of_the_same_name_is_not_the_successor_of_one_that_leaves() {
    let mut world = database();
    let (leaver, namesake) = (world.node("w1"), world.node("w2"));
    let mut description = Box::new(world.state.node(namesake).expect("w2").description.clone());
    description.hostname = "w1".to_owned();
    world.propose(Command::DescribeNode { node: namesake, description }).expect("described");
    let (state, message) = (NodeState::Disconnected, String::new());
    world.silence("w1");
    world
        .propose(Command::NodeStatus { node: leaver, state, message, back_within: None })
        .expect("left");
    report(&mut world, "w2", &[("w2", "data", Data)]);
    world.advance(Millis::from_secs(60));
    let data = VolumeName("data".to_owned());
    assert!(world.state.volume(&data, leaver).is_some_and(|it| it.claim("db", 1).is_some()));
    assert!(world.state.volume(&data, namesake).is_some_and(|it| it.claims.is_empty()));
}

#[test]
fn mount_that_is_widened_or_narrowed_stays_with_the_written_directory() {
    let (inner, outer) = (("/shop/up", "/d/up"), ("/shop", "/d"));
    for (old, new) in [(inner, outer), (outer, inner)] {
        let mut world = cluster();
        create(&mut world, "db", 1, json!({"Type": "bind", "Source": old.0, "Target": old.1}), &[]);
        scan(&mut world, &[("w1", old.0, Data)]);
        world.update("db", |spec| {
            let mount = &mut spec.task_template.container_spec.as_mut().expect("one").mounts[0];
            (mount.source, mount.target) = (new.0.into(), new.1.into());
        });
        scan(&mut world, &[("w1", new.0, Empty), ("w2", new.0, Data)]);
        assert_eq!(world.running("db"), "1 running w1", "{new:?}");
    }
}

#[test]
fn reader_of_a_subdirectory_runs_with_the_writer_of_its_stack() {
    let (app, proxy) = (("app", "/shop", false), ("proxy", "/shop/public", true));
    for order in [[app, proxy], [proxy, app]] {
        let mut world = cluster();
        for (name, source, read_only) in order {
            let mut mount = directory();
            (mount["Source"], mount["ReadOnly"]) = (json!(source), json!(read_only));
            let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [mount]}});
            let labels = json!({"com.docker.stack.namespace": "s"});
            world
                .create(&json!({"Name": name, "Labels": labels, "TaskTemplate": task}).to_string());
        }
        scan(&mut world, &[]);
        assert!(world.running("app").starts_with("1 running"));
        assert_eq!(world.running("app"), world.running("proxy"));
    }
}

#[test]
fn readers_of_two_new_volumes_land_with_their_one_writer() {
    let mount = |name: &str, read_only: bool| json!({"Type": "volume", "Source": name, "Target": format!("/{name}"), "ReadOnly": read_only});
    for position in 0..3 {
        let mut all = [
            ("a", vec![mount("d", true)]),
            ("b", vec![mount("e", true)]),
            ("c", vec![mount("d", false), mount("e", false)]),
        ];
        all.rotate_left(position);
        let mut world = cluster();
        for (name, mounts) in all {
            let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": mounts}});
            world.create(&json!({"Name": name, "TaskTemplate": task}).to_string());
        }
        scan(&mut world, &[]);
        let [a, b, c] = ["a", "b", "c"].map(|it| world.running(it));
        assert!(a == c && b == c && c.contains("running"), "{a}, {b}, {c}");
    }
}

#[test]
fn deploy_is_refused_if_no_node_has_all_volumes_of_a_new_service() {
    for (host, is_refused) in [("w2", true), ("w1", false)] {
        let mut world = database();
        scan(&mut world, &[("w1", "data", Data), (host, "files", Data)]);
        let mounts = [volume(true), json!({"Type": "volume", "Source": "files", "Target": "/f"})];
        let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": mounts}});
        let request = json!({"Services": [{"Name": "s_copy", "TaskTemplate": task}]});
        let request = serde_json::from_value(request).expect("a stack");
        let context = Context::simulated(world.now);
        let plan = crate::admission::stack::deploy(
            &world.state,
            "s",
            &request,
            &Default::default(),
            context,
        );
        let refusal = plan.err().map(|it| it.to_string()).unwrap_or_default();
        assert_eq!(refusal.contains("`swarmctl volume move files w1`"), is_refused, "{refusal}");
        assert_eq!(refusal.is_empty(), !is_refused, "{refusal}");
    }
}

#[test]
fn directories_inside_of_one_that_the_stack_mounts_start_on_one_node() {
    let all = [("db", "/shop/pg"), ("queue", "/shop/queue"), ("app", "/shop")];
    for (services, count) in [(&all[..], 1), (&all[..2], 2)] {
        let mut world = cluster();
        for (name, path) in services {
            let mut mount = directory();
            mount["Source"] = json!(path);
            let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [mount]}});
            let labels = json!({model::spec::STACK_LABEL: "s"});
            world
                .create(&json!({"Name": name, "Labels": labels, "TaskTemplate": task}).to_string());
        }
        scan(&mut world, &[]);
        let places =
            std::collections::BTreeSet::from_iter(services.iter().map(|it| world.running(it.0)));
        assert_eq!(places.len(), count, "{places:?}");
    }
}

#[test]
fn advice_names_a_node_by_its_id_if_another_has_its_name() {
    let mut world = database();
    let old = world.node("w1");
    assert_eq!(volumes::node_argument(&world.state, old, "w1"), "w1");
    world.silence("w1");
    world.advance(Millis::from_secs(600));
    world.join("w1", 7);
    let remedy = volumes::remedy(&world.state, &world.newest("db", 1)).expect("it waits");
    assert!(remedy.contains(&format!("volume forget data --node {old}")), "{remedy}");
}
