//! Anonymous volumes: that of a database ties its slot to a node, and the others only attract it.

use model::object::{RepositoryAccess, RepositorySpec};
use model::spec::{Availability, LOCAL_VOLUMES_LABEL};
use model::{FeatureLevel, Millis};
use serde_json::{Value, json};

use crate::State;
use crate::command::VolumeChange;
use crate::diagnosis::{impact, status};
use crate::test_kit::{SECOND, TestCluster, web};
use crate::volumes::backups;

const LONG: Millis = Millis::from_secs(60);

pub(super) fn add_repository(world: &mut TestCluster) {
    let (url, password) = ("/backups".to_owned(), "x".repeat(12));
    let access = RepositoryAccess { url, password, ..RepositoryAccess::default() };
    let repository = RepositorySpec { name: "offsite".into(), access, schedule: "@yearly".into() };
    world.client(VolumeChange::SetRepository(repository).into()).expect("added");
}

fn spec(image: &str, labels: &Value) -> String {
    let mounts = json!([{"Type": "volume", "Source": "other", "Target": "/other"}]);
    let mounts = if labels.get("swarmctl.backup.schedule").is_some() { mounts } else { json!([]) };
    let task = json!({"ContainerSpec": {"Image": image, "Mounts": mounts}});
    json!({"Name": "db", "Labels": labels, "TaskTemplate": task}).to_string()
}

/// It runs on `w1`, the busiest node, whose agent has reported a volume at `/data`.
fn on_w1(level: FeatureLevel, spec: &str) -> TestCluster {
    let mut world = TestCluster::at_level(level, 2);
    for node in ["m1", "w2"] {
        world.edit_node(node, |spec| spec.availability = Availability::Pause);
    }
    add_repository(&mut world);
    world.create(spec);
    world.create(&web(4));
    world.settle();
    for node in ["m1", "w2"] {
        world.edit_node(node, |spec| spec.availability = Availability::Active);
    }
    world.describe(&world.newest("db", 1), |container| {
        container.has_writable_volume = true;
        container.anonymous_volumes = vec!["/data".to_owned()];
    });
    world.settle();
    world
}

fn is_on_w1(world: &TestCluster) -> bool {
    world.running("db").contains("w1")
}

#[test]
fn database_gets_its_volume_without_a_restart_and_waits_for_it() {
    let spec = spec("redis:7", &json!({}));
    let mut world = on_w1(FeatureLevel::LATEST, &spec);
    let first = world.newest("db", 1).id;
    world.update("db", |_| {});
    world.advance(LONG);
    assert_eq!(world.state.tasks_of(world.newest("db", 1).service).count(), 1);
    let order = &world.told("w1").tasks[&first];
    let sources = Vec::from_iter(order.spec.mounts().map(|it| it.source.clone()));
    assert_eq!(sources, ["db.1.anonymous.data"]);
    assert_eq!(order.database_volume("/data").as_ref(), sources.first());

    world.update("db", |spec| {
        spec.task_template.container_spec.as_mut().expect("a container").image = "redis:8".into();
    });
    world.advance(LONG);
    assert!(is_on_w1(&world) && world.newest("db", 1).id != first, "{}", world.show("db"));
    world.drain("w1");
    world.advance(LONG);
    assert_eq!(world.running("db"), "");
    world.remove("db");
    world.advance(LONG);
    world.create(&spec);
    world.advance(LONG);
    assert_eq!(world.running("db"), "");
    world.edit_node("w1", |spec| spec.availability = Availability::Active);
    world.advance(LONG);
    assert!(is_on_w1(&world), "{}", world.show("db"));
}

#[test]
fn cache_and_other_volumes_stay_on_their_node_but_fail_over() {
    for (level, image, labels) in [
        (FeatureLevel::LATEST, "redis:7", json!({LOCAL_VOLUMES_LABEL: "move"})),
        (FeatureLevel::LATEST, "app:1", json!({})),
        (FeatureLevel::V3, "redis:7", json!({})),
    ] {
        let mut world = on_w1(level, &spec(image, &labels));
        world.kill("db", 1, 1);
        world.advance(LONG);
        assert!(is_on_w1(&world), "{image}: {}", world.show("db"));
        world.silence("w1");
        world.advance(LONG);
        assert!(!is_on_w1(&world) && !world.running("db").is_empty(), "{}", world.show("db"));
    }
}

#[test]
fn backups_include_the_database() {
    const NAME: &str = "db.1.anonymous.data";
    let volumes = |state: &State| {
        Vec::from_iter(backups::all_targets(state).flat_map(|it| it.volumes).map(|it| it.0))
    };
    for (restore, expected) in [
        (None, &["other", NAME][..]),
        (Some("cat >/data/dump.rdb"), &[NAME]),
        (Some("cat >/other/dump.rdb"), &["other"]),
    ] {
        let mut labels = json!({
            "swarmctl.backup.repository": "offsite", "swarmctl.backup.schedule": "@daily",
            "swarmctl.backup.mode": if restore.is_some() { "dump" } else { "stop" },
        });
        if let Some(restore) = restore {
            labels["swarmctl.backup.dump"] = json!("save");
            labels["swarmctl.backup.restore"] = json!(restore);
        }
        let mut world = on_w1(FeatureLevel::LATEST, &spec("redis:7", &labels));
        world.advance(SECOND);
        assert_eq!(volumes(&world.state), expected);
    }
}

#[test]
fn database_without_a_mount_is_backed_up_or_status_says_that_it_is_not() {
    let mut world = on_w1(FeatureLevel::LATEST, &spec("app:1", &json!({})));
    let labels = json!({
        "swarmctl.backup.repository": "offsite", "swarmctl.backup.schedule": "@daily",
        "swarmctl.backup.mode": "stop",
    });
    let task = json!({"ContainerSpec": {"Image": "redis:7"}});
    world.create(&json!({"Name": "kv", "Labels": labels, "TaskTemplate": task}).to_string());
    world.advance(LONG);
    let is_told = |world: &TestCluster| {
        let found = status::assess(&world.state, &Default::default(), &[], None, world.now);
        found.problems.iter().any(|it| it.summary.starts_with("kv is not backed up"))
    };
    assert!(is_told(&world));
    world.describe(&world.newest("kv", 1), |it| it.anonymous_volumes = vec!["/data".to_owned()]);
    let backup = backups::all_targets(&world.state)
        .find_map(|it| it.backup(&world.state, Default::default(), world.now))
        .expect("a backup");
    assert_eq!(Vec::from_iter(backup.volumes.iter().map(|it| &*it.0)), ["kv.1.anonymous.data"]);
    assert!(!is_told(&world));
}

#[test]
fn cache_gets_no_volume_that_it_could_return_to() {
    let labels = json!({LOCAL_VOLUMES_LABEL: "move"});
    let world = on_w1(FeatureLevel::LATEST, &spec("redis:7", &labels));
    let order = &world.told("w1").tasks[&world.newest("db", 1).id];
    assert_eq!((order.database_volume("/data"), world.state.volumes().count()), (None, 0));
}

#[test]
fn volume_that_a_renamed_database_mounts_by_name_is_not_anonymous() {
    let mount = json!({"Type": "volume", "Source": "old.1.anonymous.data", "Target": "/data"});
    let task = json!({"ContainerSpec": {"Image": "redis:7", "Mounts": [mount]}});
    let world =
        on_w1(FeatureLevel::LATEST, &json!({"Name": "db", "TaskTemplate": task}).to_string());
    assert!(crate::volumes::recovery::unsaved::Census::of(&world.state).containers().is_empty());
}

#[test]
fn service_of_a_plain_file_does_not_lose_its_volume_by_a_stop() {
    for (label, is_refused) in [(model::spec::DIALECT_LABEL, true), ("other", false)] {
        let world = on_w1(FeatureLevel::LATEST, &spec("blog:1", &json!({label: "compose"})));
        let old = world.state.service_named("db").expect("there");
        for replicas in [0, 2] {
            let mut new = (*old.spec).clone();
            new.mode = model::spec::ServiceMode::replicated(replicas);
            let found = crate::volumes::image_volumes::lost_by_stop(&world.state, old, &new);
            assert_eq!(found.is_some_and(|it| it.contains("/data")), is_refused && replicas == 0);
        }
        let warning = crate::volumes::image_volumes::left_by_removal(&world.state, old);
        assert_eq!(warning.is_some_and(|it| it.contains("at /data")), is_refused);
    }
}

#[test]
fn failover_of_a_plain_service_is_reported_until_its_restart() {
    let labels = json!({model::spec::DIALECT_LABEL: "compose"});
    let mut world = on_w1(FeatureLevel::LATEST, &spec("blog:1", &labels));
    let is_told = |world: &mut TestCluster| {
        world.advance(LONG);
        world.describe(&world.newest("db", 1), |it| {
            (it.has_writable_volume, it.anonymous_volumes) = (true, vec!["/data".to_owned()]);
        });
        let found = status::assess(&world.state, &Default::default(), &[], None, world.now);
        found.problems.iter().any(|it| it.summary.contains("without what it had on w1 in /data"))
    };
    world.kill("db", 1, 1);
    assert!(!is_told(&mut world));
    world.silence("w1");
    assert!(is_told(&mut world), "{}", world.show("db"));
    world.hear("w1");
    assert!(is_told(&mut world), "{}", world.show("db"));
    world.update("db", |it| it.task_template.force_update += 1);
    assert!(!is_told(&mut world));
}

#[test]
fn plan_names_the_volume_that_a_new_mount_replaces() {
    for (target, is_named) in [("/data/", true), ("/other", false)] {
        let mut world = on_w1(FeatureLevel::LATEST, &spec("blog:1", &json!({})));
        let before = world.state.clone();
        let mount = json!([{"Type": "tmpfs", "Target": target}]);
        world.update("db", |it| {
            it.task_template.container_spec.get_or_insert_default().mounts =
                serde_json::from_value(mount).expect("mounts");
        });
        let services = [world.newest("db", 1).service].into();
        let scope = impact::Scope { services, ..Default::default() };
        let found = impact::assess(&before, world.state.clone(), &scope, world.now);
        assert_eq!(
            found.iter().any(|it| it.summary.contains("/data on w1")),
            is_named,
            "{found:?}"
        );
    }
}
