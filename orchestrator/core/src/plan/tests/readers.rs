//! Readers stay with the data that they read.

use model::Millis;
use model::api::Backup;
use model::object::VolumeContent::{Data, Empty};
use serde_json::{Value, json};

use super::inventory::{cluster, directory, scan, volume};
use super::recovery::restored;
use crate::backup;
use crate::test_kit::TestCluster;
use crate::volumes::readers;

fn create(world: &mut TestCluster, name: &str, mount: &Value, constraint: &str) {
    let task = json!({
        "ContainerSpec": {"Image": "app:1", "Mounts": [mount]},
        "Placement": {"Constraints": [constraint]},
    });
    let labels = json!({model::spec::STACK_LABEL: "s"});
    world.create(&json!({"Name": name, "Labels": labels, "TaskTemplate": task}).to_string());
}

#[test]
fn reader_of_an_empty_copy_follows_a_later_writer_or_is_named() {
    for (constraint, own, end, is_named) in [
        ("node.hostname!=w1", Empty, "w2", false),
        ("node.hostname==m1", Empty, "m1", true),
        ("node.hostname!=w1", Data, "m1", false),
    ] {
        let mut world = cluster();
        create(&mut world, "web", &volume(true), "node.hostname==m1");
        scan(&mut world, &[("m1", "data", own)]);
        world.update("web", |spec| {
            spec.task_template.placement.get_or_insert_default().constraints =
                vec![constraint.into()];
        });
        assert_eq!(world.running("web"), "1 running m1");
        create(&mut world, "app", &volume(false), "node.hostname==w2");
        scan(&mut world, &[("m1", "data", own), ("w2", "data", Data)]);
        assert_eq!(world.running("app"), "1 running w2");
        world.automate();
        world.advance(Millis::from_secs(120));
        assert_eq!(world.running("web"), format!("1 running {end}"), "{constraint} {own:?}");
        let web = world.state.service_named("web").expect("created");
        assert_eq!(readers::problem(&world.state, web).is_some(), is_named, "{constraint} {own:?}");
    }
}

#[test]
fn reader_inside_of_a_lost_directory_waits_for_its_restore() {
    let (mut lost, mut inner) = (cluster(), directory());
    (inner["Source"], inner["ReadOnly"]) = (json!("/shop/public"), json!(true));
    for (name, mount) in [("app", directory()), ("web", inner)] {
        create(&mut lost, name, &mount, "node.role==worker");
        scan(&mut lost, &[("w1", "/shop", Data)]);
    }
    assert_eq!(lost.running("web"), "1 running w1");
    let mut saved = Backup { cluster_id: "lost".into(), ..backup::take(&lost.state) };
    saved.volumes.iter_mut().for_each(|it| it.hostname = "gone".into());
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[]);
    assert!(!world.running("web").contains("running"), "{}", world.running("web"));
}
