//! Which directories may be replaced under a running service.

use model::wire::inventory::VolumeReport;

use super::*;

fn report(world: &mut TestCluster, has_sqlite: bool, generation: Option<Generation>) {
    let name = VolumeName("/shop".into());
    let inventory = Inventory {
        missing_paths: Default::default(),
        files: Default::default(),
        scan: world.state.volume_scan().number,
        engine_id: Some("w1".into()),
        volumes: [(name.clone(), VolumeReport { has_sqlite, ..Data.into() })].into(),
        generations: [(name, generation)].into(),
    };
    if let Some(command) = world.state.inventory_changes(world.node("w1"), &inventory) {
        world.propose(command).expect("written");
    }
}

#[test]
fn fresh_clone_does_not_replace_a_directory_with_an_sqlite_file() {
    for has_sqlite in [true, false] {
        let mut world = cluster();
        let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [directory()]}});
        world.create(&json!({"Name": "db", "TaskTemplate": task}).to_string());
        scan(&mut world, &[("w1", "/shop", Data)]);
        let own = written_on(&world, "w1", begun(1, 1));
        report(&mut world, false, Some(own.clone()));
        report(&mut world, has_sqlite, Some(own));
        report(&mut world, false, None);
        let db = world.state.service_named("db").expect("db");
        assert_eq!(!volumes::vanished(&world.state, db).is_empty(), has_sqlite);
    }
}

#[test]
fn no_task_starts_on_a_single_file_that_has_moved_away() {
    let (mut world, name) = (cluster(), VolumeName("/shop".into()));
    let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [directory()]}});
    world.create(&json!({"Name": "db", "TaskTemplate": task}).to_string());
    scan(&mut world, &[("w1", "/shop", Data)]);
    let (own, node) = (written_on(&world, "w1", begun(1, 1)), world.node("w1"));
    let orders = [own.clone(), retired(own)].map(|generation| {
        let inventory = Inventory {
            scan: world.state.volume_scan().number,
            volumes: [(name.clone(), VolumeReport { is_file: true, ..Data.into() })].into(),
            generations: [(name.clone(), Some(generation))].into(),
            ..Inventory::default()
        };
        let command = world.state.inventory_changes(node, &inventory).expect("it is new");
        world.propose(command).expect("written");
        generations::order(world.state.volume(&name, node).expect("recorded"))
    });
    assert!(
        matches!(orders, [Some(CopyOrder::Keep { .. }), Some(CopyOrder::Refuse)]),
        "{orders:?}"
    );
}
