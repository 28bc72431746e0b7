//! Services that must run on one node, because their mounts overlap.

use model::Millis;
use model::object::VolumeContent::{Data, Empty};
use model::object::{OperationKind, OperationSpec};
use model::spec::{DIALECT_LABEL, Dependency, DependencyCondition, STACK_LABEL};
use model::storage::{SAME_NODE_TARGET, VolumeName};
use model::wire::agent_call::{OldPath, PathComparison};
use model::wire::inventory::Inventory;
use serde_json::{Value, json};

use super::inventory::{cluster, directory, scan};
use super::recovery::restored;
use crate::admission::Context;
use crate::admission::stack::{self, DeployOptions};
use crate::test_kit::TestCluster;
use crate::volumes::operations::obstacles;

/// Its stack is the first letter of its name. A source with a slash is a directory.
fn spec(name: &str, sources: &[&str], host: Option<&str>) -> Value {
    let mounts = sources.iter().enumerate().map(|(index, source)| {
        let mut mount =
            if source.starts_with('/') { directory() } else { json!({"Type": "volume"}) };
        (mount["Source"], mount["Target"]) = (json!(source), json!(format!("/{index}")));
        mount
    });
    let constraints = Vec::from_iter(host.map(|it| format!("node.hostname=={it}")));
    json!({"Name": name, "Labels": {STACK_LABEL: &name[..1]}, "TaskTemplate": {
        "ContainerSpec": {"Image": "app:1", "Mounts": Vec::from_iter(mounts)},
        "Placement": {"Constraints": constraints},
    }})
}

/// Returns the refusal, or nothing.
fn deploy(world: &mut TestCluster, services: &[Value]) -> String {
    deploy_with(world, services, &DeployOptions::default())
}

fn deploy_with(world: &mut TestCluster, services: &[Value], options: &DeployOptions) -> String {
    let request = serde_json::from_value(json!({"Services": services})).expect("a stack");
    let name = &services[0]["Name"].as_str().expect("a name")[..1];
    match stack::deploy(&world.state, name, &request, options, Context::simulated(world.now)) {
        Ok(plan) => {
            let applied = world.entry(plan.batch.expect("a change").into_batch());
            assert!(applied.responses.iter().all(Result::is_ok));
            String::new()
        }
        Err(refusal) => refusal.to_string(),
    }
}

#[test]
fn deploy_is_refused_if_a_new_service_would_see_only_a_part_of_its_directory() {
    for (host, pinned, is_refused) in
        [("w2", None, true), ("w1", None, false), ("w2", Some("w1"), false)]
    {
        let mut world = cluster();
        let db = spec("s_db", &["/shop/pg"], Some("w1"));
        deploy(&mut world, &[db, spec("s_app", &["/shop/uploads"], Some(host))]);
        scan(&mut world, &[]);
        scan(&mut world, &[("w1", "/shop/pg", Data), (host, "/shop/uploads", Data)]);
        let refusal = deploy(&mut world, &[spec("s_backup", &["/shop"], pinned)]);
        assert_eq!(refusal.contains("volume move /shop/uploads w1`"), is_refused, "{refusal}");
        assert_eq!(refusal.is_empty(), !is_refused, "{refusal}");
    }
}

#[test]
fn new_directory_is_made_where_another_stack_writes_to_its_parent() {
    let found = [("w1", "/media", Data), ("w2", "old", Data)];
    let mut world = cluster();
    scan(&mut world, &found);
    deploy(&mut world, &[spec("a_fetch", &["/media"], None)]);
    scan(&mut world, &found);
    assert_eq!(deploy(&mut world, &[spec("b_play", &["new", "/media/films"], None)]), "");
    scan(&mut world, &found);
    assert_eq!(world.running("b_play"), "1 running w1");
    let refusal = deploy(&mut world, &[spec("c_play", &["old", "/media/music"], None)]);
    assert!(refusal.contains("no node has all of its data"), "{refusal}");
}

/// A service of a plain file, whose volumes are the stack's own.
fn plain(name: &str, sources: &[&str]) -> Value {
    let mut spec = spec(name, sources, None);
    spec["Labels"][DIALECT_LABEL] = json!("compose");
    for (index, _) in sources.iter().enumerate().filter(|it| !it.1.starts_with('/')) {
        spec["TaskTemplate"]["ContainerSpec"]["Mounts"][index]["VolumeOptions"] =
            json!({"Labels": {STACK_LABEL: &name[..1]}});
    }
    spec
}

#[test]
fn new_directory_of_a_plain_file_is_made_where_another_stack_reads_its_parent() {
    let (mut world, found) = (cluster(), [("w1", "old", Data)]);
    let mut player = spec("a_play", &[], Some("w2"));
    player["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{"Type": "bind", "Source": "/media", "Target": "/media", "ReadOnly": true}]);
    deploy(&mut world, &[player]);
    scan(&mut world, &found);
    assert_eq!(deploy(&mut world, &[plain("b_fetch", &["new", "/media/films/new"])]), "");
    scan(&mut world, &found);
    assert_eq!(world.running("b_fetch"), "1 running w2");
    let refusal = deploy(&mut world, &[plain("c_fetch", &["old", "/media/books"])]);
    assert!(refusal.contains("`swarmctl volume move old w2`"), "{refusal}");
}

#[test]
fn new_directory_of_a_plain_file_is_made_on_the_node_with_its_parent() {
    for host in ["w1", "w2"] {
        let mut world = cluster();
        assert_eq!(deploy(&mut world, &[plain("s_fetch", &["/library/books"])]), "");
        find_devices_on(&mut world, host);
        assert_eq!(world.running("s_fetch"), format!("1 running {host}"));
    }
}

#[test]
fn path_that_a_service_reads_weighs_more_than_the_parent_of_its_new_directory() {
    let mut world = cluster();
    let mut player = plain("s_play", &["/project/config"]);
    let media = json!({"Type": "bind", "Source": "/media", "Target": "/media", "ReadOnly": true});
    player["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array_mut().expect("a list").push(media);
    assert_eq!(deploy(&mut world, &[player]), "");
    find_paths(&mut world, |host, path| host == if path == "/media" { "w1" } else { "w2" });
    assert_eq!(world.running("s_play"), "1 running w1");
}

#[test]
fn services_that_share_new_volumes_go_to_the_data_of_any_of_them() {
    for (host, first) in ["m1", "w1", "w2"].into_iter().flat_map(|it| [(it, 0), (it, 1), (it, 2)]) {
        let mut world = cluster();
        let found = [(host, "data", Data)];
        scan(&mut world, &found);
        let mut all = [
            spec("s_a", &["one"], None),
            spec("s_b", &["one", "two"], None),
            spec("s_c", &["two", "data"], None),
        ];
        all.rotate_left(first);
        assert_eq!(deploy(&mut world, &all), "");
        scan(&mut world, &found);
        for name in ["s_a", "s_b", "s_c"] {
            assert_eq!(world.running(name), format!("1 running {host}"), "{name}");
        }
    }
}

#[test]
fn services_whose_data_is_apart_cannot_share_a_new_volume() {
    let mut world = cluster();
    scan(&mut world, &[("w1", "a", Data), ("w2", "b", Data)]);
    let all = [spec("s_a", &["a", "new"], None), spec("s_b", &["b", "new"], None)];
    let refusal = deploy(&mut world, &all);
    assert!(refusal.contains("volume a is on w1, volume b is on w2"), "{refusal}");
}

#[test]
fn container_is_created_only_after_a_dependency_whose_data_it_mounts() {
    for (source, is_early) in [("/shop/app.yml", false), ("/other", true)] {
        let mut world = cluster();
        let (mut init, mut app) =
            (spec("s_init", &["/shop"], None), spec("s_app", &[source], None));
        init["TaskTemplate"]["RestartPolicy"] = json!({"Condition": "on-failure"});
        app["DependsOn"] =
            json!([{"Service": "s_init", "Condition": "service_completed_successfully"}]);
        deploy(&mut world, &[init, app]);
        scan(&mut world, &[]);
        assert_eq!(world.newest("s_app", 1).node.is_some(), is_early);
        let node = world.newest("s_init", 1).node;
        world.kill("s_init", 1, 0);
        world.settle();
        assert!(world.running("s_app").starts_with("1 running"));
        assert!(is_early || world.newest("s_app", 1).node == node);
    }
}

fn find_devices_on(world: &mut TestCluster, host: &str) {
    find_paths(world, |name, _| name == host);
}

/// Each host reports the expected paths that it lacks.
fn find_paths(world: &mut TestCluster, has: impl Fn(&str, &str) -> bool) {
    world.settle();
    let order = world.state.inventory_order().expect("an order");
    for name in ["m1", "w1", "w2"] {
        let missing_paths =
            order.expected_paths.iter().filter(|it| !has(name, it)).cloned().collect();
        let inventory = Inventory { scan: order.scan, missing_paths, ..Inventory::default() };
        let command = world.state.inventory_changes(world.node(name), &inventory);
        world.propose(command.expect("news")).expect("written");
    }
    world.settle();
}

#[test]
fn loss_of_the_only_node_with_a_path_stops_its_reader() {
    let mut world = cluster();
    let mut site = spec("s_site", &["/srv/site"], None);
    site["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{"Type": "bind", "Source": "/srv/site", "Target": "/site", "ReadOnly": true}]);
    site["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.role==worker"]});
    deploy(&mut world, &[site]);
    world.settle();
    let node = world.newest("s_site", 1).node.expect("placed");
    let host = world.state.node(node).expect("there").description.hostname.clone();
    find_devices_on(&mut world, &host);
    let loss =
        crate::diagnosis::impact::of_loss(&world.state, &Default::default(), node, world.now);
    let said = String::from_iter(loss.impacts.iter().map(|it| it.summary.as_str()));
    assert!(said.contains("will be down: it needs /srv/site"), "{said}");
}

#[test]
fn device_is_refused_if_it_is_added_to_a_service_whose_data_is_elsewhere() {
    let with_device = |name: &str, sources: &[&str]| {
        let mut app = spec(name, sources, None);
        app["Labels"][DIALECT_LABEL] = json!("compose");
        app["TaskTemplate"]["ContainerSpec"]["Engine"] =
            json!({"Devices": [{"PathOnHost": "/dev/dri"}]});
        app
    };
    for (host, is_refused) in [("w1", false), ("w2", true)] {
        let mut world = cluster();
        scan(&mut world, &[("w1", "data", Data)]);
        deploy(&mut world, &[spec("s_app", &["data"], None), with_device("s_other", &[])]);
        find_devices_on(&mut world, host);
        let refusal = deploy(&mut world, &[with_device("s_app", &["data"])]);
        assert_eq!(refusal.contains("`swarmctl volume move data w2`"), is_refused, "{refusal}");
    }
}

#[test]
fn tied_services_without_data_leave_a_drained_node_together() {
    let mut world = cluster();
    deploy(&mut world, &[tied("s_proxy", &[]), tied("s_app", &[])]);
    scan(&mut world, &[]);
    let before = world.running("s_app");
    world.drain(before.rsplit(' ').next().expect("a host"));
    world.advance(Millis::from_secs(60));
    assert!(world.running("s_app").contains("running") && world.running("s_app") != before);
    assert_eq!(world.running("s_proxy"), world.running("s_app"));
}

#[test]
fn service_and_its_partners_start_on_the_node_with_its_device() {
    for (host, sources) in
        ["m1", "w1", "w2"].into_iter().flat_map(|it| [(it, &["new"][..]), (it, &[])])
    {
        let mut world = cluster();
        let mut reader = spec("s_zigbee", sources, None);
        reader["TaskTemplate"]["ContainerSpec"]["Engine"] =
            json!({"Devices": [{"PathOnHost": "/dev/ttyUSB0"}]});
        assert_eq!(deploy(&mut world, &[spec("s_hub", sources, None), reader]), "");
        find_devices_on(&mut world, host);
        assert_eq!(world.running("s_zigbee"), format!("1 running {host}"));
        assert!(sources.is_empty() || world.running("s_hub") == world.running("s_zigbee"));
    }
}

#[test]
fn replicas_of_a_plain_service_share_their_volume() {
    for (label, hosts) in [(DIALECT_LABEL, 1), ("other", 3)] {
        let mut world = cluster();
        let mut app = spec("s_app", &["uploads"], None);
        app["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["VolumeOptions"] =
            json!({"Labels": {STACK_LABEL: "s"}});
        (app["Labels"][label], app["Mode"]) =
            (json!("compose"), json!({"Replicated": {"Replicas": 3}}));
        deploy(&mut world, &[app]);
        scan(&mut world, &[]);
        let serving = Vec::from_iter(world.state.tasks().filter(|it| world.state.serves(it)));
        let nodes = std::collections::BTreeSet::from_iter(serving.iter().map(|it| it.node));
        assert_eq!((serving.len(), nodes.len()), (3, hosts), "{}", world.show("s_app"));
    }
}

fn tied(name: &str, sources: &[&str]) -> Value {
    let mut spec = spec(name, &[sources, &["s_same-node"]].concat(), None);
    spec["TaskTemplate"]["ContainerSpec"]["Mounts"][sources.len()]["Target"] =
        json!(SAME_NODE_TARGET);
    spec
}

#[test]
fn tied_services_leave_a_lost_node_together_unless_one_has_data_there() {
    for sources in [&[][..], &["data"]] {
        let mut world = cluster();
        world.drain("m1");
        deploy(&mut world, &[tied("s_proxy", &[]), tied("s_app", sources)]);
        scan(&mut world, &[]);
        let before = world.running("s_app");
        assert_eq!(world.running("s_proxy"), before);
        let lost = before.rsplit(' ').next().expect("a host");
        world.silence(lost);
        world.advance(Millis::from_secs(600));
        let node = |world: &TestCluster, name| {
            let id = world.state.service_named(name).expect("there").id;
            world.state.wanted_tasks(id).find(|it| world.state.serves(it)).and_then(|it| it.node)
        };
        assert_eq!(node(&world, "s_proxy").is_some(), sources.is_empty());
        assert_eq!(node(&world, "s_proxy"), node(&world, "s_app"));
        for name in ["s_proxy", "s_app"].into_iter().filter(|_| !sources.is_empty()) {
            let remedy =
                crate::volumes::remedy(&world.state, &world.newest(name, 1)).expect("it waits");
            assert!(
                remedy.contains("forget data --node") && !remedy.contains("same-node"),
                "{remedy}"
            );
        }
        world.hear(lost);
        world.advance(Millis::from_secs(60));
        assert!(node(&world, "s_app").is_some_and(|it| node(&world, "s_proxy") == Some(it)));
    }
}

#[test]
fn tied_services_follow_their_data_into_a_recovered_cluster() {
    let mut lost = cluster();
    scan(&mut lost, &[("w1", "data", Data)]);
    deploy(&mut lost, &[tied("s_proxy", &[]), tied("s_app", &["data"])]);
    scan(&mut lost, &[("w1", "data", Data), ("w1", "s_same-node", Empty)]);
    assert_eq!(lost.running("s_proxy"), "1 running w1");
    let saved = crate::backup::take(&lost.state);

    // Another host has run the stack earlier.
    let mut world = restored(&saved, &[]);
    scan(&mut world, &[("w2", "s_same-node", Empty)]);
    let missing = crate::volumes::recovery::uncovered(&world.state, &saved).concat();
    assert!(missing.contains("data has no backup") && !missing.contains("same-node"), "{missing}");
    assert!(world.newest("s_proxy", 1).node.is_none());
    scan(&mut world, &[("w1", "data", Data), ("w2", "s_same-node", Empty)]);
    assert_eq!([world.running("s_proxy"), world.running("s_app")], ["1 running w1"; 2]);
}

#[test]
fn new_service_of_a_plain_file_needs_its_external_volume_and_its_reservation() {
    for (source, memory, is_plain, refusal) in [
        ("absent", 0_u64, true, "volume absent is external"),
        ("data", 1 << 50, true, "has room for"),
        ("data", 1 << 24, true, ""),
        ("empty", 0, true, ""),
        ("absent", 1 << 50, false, ""),
    ] {
        let mut world = cluster();
        scan(&mut world, &[("w1", "data", Data), ("w1", "empty", Empty)]);
        let mut app = spec("s_app", &[source], None);
        app["TaskTemplate"]["Resources"] = json!({"Reservations": {"MemoryBytes": memory}});
        app["Labels"][if is_plain { DIALECT_LABEL } else { "other" }] = json!("compose");
        let found = deploy(&mut world, &[app]);
        assert!(found.contains(refusal) && found.is_empty() == refusal.is_empty(), "{found}");
    }
}

#[test]
fn directories_beside_each_other_are_made_on_one_node_for_a_plain_file() {
    for is_plain in [true, false] {
        let mut world = cluster();
        for (name, path) in [("a_films", "/media/films"), ("b_series", "/media/series")] {
            let mut app = spec(name, &[path], None);
            app["Labels"][if is_plain { DIALECT_LABEL } else { "other" }] = json!("compose");
            deploy(&mut world, &[app]);
            scan(&mut world, &[]);
        }
        assert_eq!(world.running("a_films") == world.running("b_series"), is_plain);
    }
}

#[test]
fn service_with_anonymous_volumes_draws_its_new_partners_or_is_refused() {
    for sources in [&[][..], &["acme"]] {
        let mut world = cluster();
        deploy(&mut world, &[spec("s_proxy", sources, None), spec("s_app", &[], None)]);
        scan(&mut world, &[]);
        let (task, before) = (world.newest("s_app", 1), world.running("s_app"));
        assert_ne!(world.running("s_proxy"), before);
        world.describe(&task, |it| {
            (it.has_writable_volume, it.anonymous_volumes) = (true, vec!["/data".to_owned()]);
        });
        let refusal = deploy(&mut world, &[tied("s_proxy", sources), tied("s_app", &[])]);
        assert_eq!(refusal.contains("anonymous volumes"), !sources.is_empty(), "{refusal}");
        scan(&mut world, &[]);
        assert_eq!(world.running("s_app"), before);
        assert_eq!(world.running("s_proxy") == before, sources.is_empty());
    }
}

#[test]
fn new_mount_does_not_draw_a_plain_service_from_its_anonymous_volumes() {
    let plain = |name, sources: &[&str]| {
        let mut spec = spec(name, sources, None);
        spec["Labels"][DIALECT_LABEL] = json!("compose");
        for index in 0..sources.len() {
            spec["TaskTemplate"]["ContainerSpec"]["Mounts"][index]["VolumeOptions"] =
                json!({"Labels": {STACK_LABEL: "s"}});
        }
        spec
    };
    for (source, is_refused) in [(&["media"], true), (&["other"], false)] {
        let mut world = cluster();
        deploy(&mut world, &[plain("s_files", &["media"]), plain("s_app", &[])]);
        scan(&mut world, &[]);
        let (task, before) = (world.newest("s_app", 1), world.running("s_app"));
        assert_ne!(world.running("s_files"), before);
        world.describe(&task, |it| {
            (it.has_writable_volume, it.anonymous_volumes) = (true, vec!["/data".to_owned()]);
        });
        let refusal = deploy(&mut world, &[plain("s_files", &["media"]), plain("s_app", source)]);
        assert_eq!(refusal.contains("anonymous volumes"), is_refused, "{refusal}");
        scan(&mut world, &[]);
        assert_eq!(world.running("s_app"), before);
    }
}

#[test]
fn directory_that_no_node_has_listed_yet_counts_for_anonymous_volumes() {
    let plain = |sources| {
        let mut spec = spec("s_app", sources, None);
        spec["Labels"][DIALECT_LABEL] = json!("compose");
        spec
    };
    for host in ["m1", "w1", "w2"] {
        let mut world = cluster();
        deploy(&mut world, &[plain(&[])]);
        scan(&mut world, &[]);
        let task = world.newest("s_app", 1);
        world.describe(&task, |it| {
            (it.has_writable_volume, it.anonymous_volumes) = (true, vec!["/data".to_owned()]);
        });
        let found = PathComparison { old: OldPath::Same, new: Data, timeline: None, inode: None };
        let comparisons = [((world.node(host), "/media".to_owned()), found)].into();
        let options = DeployOptions { comparisons, ..DeployOptions::default() };
        let refusal = deploy_with(&mut world, &[plain(&["/media"])], &options);
        let moves = task.node != Some(world.node(host));
        assert_eq!(refusal.contains(&format!("would move to {host}")), moves, "{host}: {refusal}");
        assert_eq!(refusal.is_empty(), !moves, "{refusal}");
    }
}

#[test]
fn data_is_not_moved_away_from_a_path_that_its_service_reads() {
    let mut world = cluster();
    let mut app = spec("s_app", &["data", "/media"], None);
    app["TaskTemplate"]["ContainerSpec"]["Mounts"][1] =
        json!({"Type": "bind", "Source": "/media", "Target": "/m", "ReadOnly": true});
    deploy(&mut world, &[app]);
    find_devices_on(&mut world, "w1");
    let source = world.newest("s_app", 1).node;
    assert_eq!(source, Some(world.node("w1")));
    let (kind, volumes) = (OperationKind::Move { rate: None }, vec![VolumeName("data".to_owned())]);
    let spec = OperationSpec { kind, node: world.node("w2"), source, volumes };
    let found = obstacles::find(&world.state, &spec).concat();
    assert!(found.contains("s_app uses /media, which w2 does not have"), "{found}");
}

#[test]
fn plain_file_does_not_get_the_port_between_the_nodes() {
    for (port, is_refused) in [(4789, true), (4790, false)] {
        let mut world = cluster();
        scan(&mut world, &[]);
        let mut app = spec("s_app", &[], None);
        app["Labels"][DIALECT_LABEL] = json!("compose");
        let ports = json!([{"TargetPort": 80, "PublishedPort": port, "PublishMode": "host"}]);
        app["EndpointSpec"] = json!({"Ports": ports});
        let found = deploy(&mut world, &[app]);
        assert_eq!(found.contains("itself uses port 4789"), is_refused, "{found}");
        assert_eq!(found.is_empty(), !is_refused, "{found}");
    }
}

#[test]
fn plain_file_cannot_count_on_a_tool_that_stops_containers() {
    // No node has listed its volumes yet, which must not switch the guard off.
    let mut world = cluster();
    let mut updater = spec("s_updater", &[], None);
    updater["Labels"][DIALECT_LABEL] = json!("compose");
    updater["TaskTemplate"]["ContainerSpec"]["Image"] = json!("containrrr/watchtower:1.7");
    assert!(deploy(&mut world, &[updater.clone()]).contains("without updating"));
    updater["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["--monitor-only"]);
    assert_eq!(deploy(&mut world, &[updater]), "");

    let mut db = spec("s_db", &[], None);
    db["Labels"][DIALECT_LABEL] = json!("compose");
    db["TaskTemplate"]["ContainerSpec"]["Labels"] =
        json!({"docker-volume-backup.stop-during-backup": "true"});
    assert!(deploy(&mut world, &[db]).contains("x-backup"));
}

#[test]
fn plain_servers_that_would_wait_for_each_others_volume_are_refused() {
    for (is_exclusive, is_refused) in [(None, true), (Some("false"), false)] {
        let mut world = cluster();
        let mut both = ["s_web", "s_worker"].map(|name| plain(name, &["data"]));
        for it in &mut both {
            it["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["serve", "--data-dir", "/0"]);
        }
        if let Some(value) = is_exclusive {
            both[1]["TaskTemplate"]["ContainerSpec"]["Labels"] =
                json!({"swarmctl.exclusive./0": value});
        }
        let refusal = deploy(&mut world, &both);
        assert_eq!(
            refusal.contains("s_worker: it would wait while s_web"),
            is_refused,
            "{refusal}"
        );
        assert_eq!(refusal.is_empty(), !is_refused, "{refusal}");
    }
}

#[test]
fn script_on_the_data_of_a_running_server_that_awaits_it_is_refused() {
    let (mut world, mut both) = (cluster(), ["s_init", "s_db"].map(|name| plain(name, &["data"])));
    for it in &mut both {
        it["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["PGDATA=/0"]);
    }
    assert_eq!(deploy(&mut world, &both[1..]), "");
    scan(&mut world, &[]);
    both[0]["TaskTemplate"]["RestartPolicy"] = json!({"Condition": "on-failure"});
    let (service, condition) = ("s_init".to_owned(), DependencyCondition::CompletedSuccessfully);
    both[1]["DependsOn"] = json!([Dependency { service, condition, ..Dependency::default() }]);
    for image in ["app:1", "pgautoupgrade/pgautoupgrade:17"] {
        both[0]["TaskTemplate"]["ContainerSpec"]["Image"] = json!(image);
        let refusal = deploy(&mut world, &both);
        assert!(refusal.contains("`swarmctl scale s_db=0`"), "{refusal}");
    }
    world.update("s_db", |it| it.mode = model::spec::ServiceMode::replicated(0));
    world.settle();
    assert_eq!(deploy(&mut world, &both), "");
}

#[test]
fn plain_service_on_the_hosts_network_stays_on_its_node() {
    let mut world = cluster();
    let mut turn = spec("s_turn", &[], None);
    turn["Labels"][DIALECT_LABEL] = json!("compose");
    turn["TaskTemplate"]["ContainerSpec"]["Engine"] = json!({"NetworkMode": "host"});
    assert_eq!(deploy(&mut world, &[turn.clone()]), "");
    scan(&mut world, &[]);
    let before = world.running("s_turn");
    for version in 1..=4 {
        turn["TaskTemplate"]["ContainerSpec"]["Env"] = json!([format!("V={version}")]);
        assert_eq!(deploy(&mut world, &[turn.clone()]), "");
        world.advance(Millis::from_secs(60));
        assert_eq!(world.running("s_turn"), before);
    }
}

#[test]
fn deploy_starts_a_plain_server_that_has_ended_but_no_script() {
    let port = json!([{"TargetPort": 80, "PublishedPort": 8080}]);
    for (ports, seconds, is_server) in
        [(port, 0, true), (json!([]), 600, false), (json!([]), 3_600, true)]
    {
        let mut world = cluster();
        let mut app = spec("s_app", &[], None);
        app["Labels"][DIALECT_LABEL] = json!("compose");
        app["TaskTemplate"]["RestartPolicy"] = json!({"Condition": "on-failure"});
        app["EndpointSpec"] = json!({"Ports": ports});
        assert_eq!(deploy(&mut world, &[app.clone()]), "");
        scan(&mut world, &[]);
        world.advance(Millis::from_secs(seconds));
        world.kill("s_app", 1, 0);
        world.advance(Millis::from_secs(60));
        assert_eq!(world.running("s_app"), "");
        let service = world.state.service_named("s_app").expect("deployed");
        let is_retried =
            crate::admission::dependencies::needs_retry(&world.state, service, &[], true);
        assert_eq!(is_retried, ports != json!([]), "a rollback runs no script again");
        app["Labels"]["replaces"] = json!("no task");
        assert_eq!(deploy(&mut world, &[app]), "");
        world.advance(Millis::from_secs(60));
        assert_eq!(world.running("s_app").is_empty(), !is_server, "{ports} {seconds}");
    }
}

#[test]
fn status_names_a_directory_that_is_apart_from_its_parent_for_no_reason() {
    for (host, pinned, is_named) in
        [("w2", None, true), ("w2", Some("w2"), false), ("w1", None, false)]
    {
        let mut world = cluster();
        let outer = spec("s_app", &["/shop"], Some("w1"));
        deploy(&mut world, &[outer, spec("s_worker", &["/shop/up"], Some(host))]);
        scan(&mut world, &[]);
        scan(&mut world, &[("w1", "/shop", Data), (host, "/shop/up", Data)]);
        world.update("s_worker", |it| {
            let wanted = spec("s_worker", &[], pinned)["TaskTemplate"]["Placement"].take();
            it.task_template.placement = serde_json::from_value(wanted).expect("a placement");
        });
        scan(&mut world, &[("w1", "/shop", Data), (host, "/shop/up", Data)]);
        let worker = world.state.service_named("s_worker").expect("a service");
        let found = crate::volumes::conflicts(&world.state, worker);
        assert_eq!(
            found.iter().any(|it| it.1.contains("move /shop/up w1`")),
            is_named,
            "{found:?}"
        );
    }
}
