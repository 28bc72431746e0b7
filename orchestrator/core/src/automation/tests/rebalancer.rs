//! Tests of automatic rebalancing.

use super::*;
use crate::test_kit::web;

/// The tasks are on `m1`; two nodes have just joined.
fn crowded(spec: &str, labels: &str) -> TestCluster {
    let mut world = cluster_with(labelled(spec, "swarmctl.", labels));
    pass(&mut world, 10);
    world.join("w1", 2);
    world.join("w2", 3);
    world
}

#[test]
fn tasks_move_one_at_a_time_to_steady_nodes_and_then_stay() {
    let mut world = crowded(&web(7), "");
    pass(&mut world, 29);
    assert_eq!(world.spread("web"), [7]);
    pass(&mut world, 4);
    assert_eq!(world.spread("web"), [6, 1]);
    pass(&mut world, 27);
    assert_eq!(world.spread("web"), [3, 2, 2]);
    let revision = world.state.revision();
    world.automate();
    pass(&mut world, 600);
    assert_eq!(world.state.revision(), revision);
}

#[test]
fn zones_count_before_nodes() {
    let placement =
        r#""Placement":{"Preferences":[{"Spread":{"SpreadDescriptor":"node.labels.zone"}}]},"Cont"#;
    let mut world = crowded(&web(8).replace("\"Cont", placement), "");
    world.edit_node("w2", |spec| drop(spec.labels.insert("zone".into(), "b".into())));
    pass(&mut world, 120);
    assert_eq!(world.spread("web"), [2, 2, 4]);
}

#[test]
fn services_that_are_tied_to_their_hosts_or_opt_out_stay() {
    let mount = |kind: &str, source: &str| {
        let mounts =
            format!(r#""Mounts":[{{"Type":"{kind}","Source":"{source}","Target":"/d"}}],"Image""#);
        web(4).replace("\"Image\"", &mounts)
    };
    let port = r#""EndpointSpec":{"Ports":[{"TargetPort":80,"PublishMode":"host"}]},"Mode""#;
    for (spec, labels) in [
        (web(4), "rebalance=false"),
        (mount("volume", "data"), ""),
        (mount("bind", "/data"), ""),
        (mount("volume", ""), ""),
        (web(4).replace("\"Image\"", r#""Hostname":"web{{.Task.Slot}}","Image""#), ""),
        (web(4), "not-ready-peers=true"),
        (web(4), "node-timeout=10m"),
        (web(4).replace("\"Mode\"", port), ""),
    ] {
        let mut world = crowded(&spec, labels);
        pass(&mut world, 120);
        assert_eq!(world.spread("web"), [4], "{spec}");
    }
}

#[test]
fn nodes_without_the_image_are_tried_once() {
    let mut world = crowded(&web(4), "");
    world.lose_image("web:1", Some("m1"));
    pass(&mut world, 120);
    let revision = world.state.revision();
    pass(&mut world, 900);
    assert_eq!((world.spread("web"), world.state.revision()), (vec![4], revision));
}

#[test]
fn a_node_that_keeps_failing_gets_tasks_ever_more_rarely() {
    let mut world = cluster_with(labelled(&web(2), "", ""));
    world.join("w1", 2);
    let mut moves = 0;
    for _ in 0..30 {
        pass(&mut world, 60);
        moves += world.spread("web").len() - 1;
        world.silence("w1");
        pass(&mut world, 60);
        world.hear("w1");
    }
    assert!((3..=7).contains(&moves), "{moves} in an hour");
}
