//! Deploys while a host is down, and after it was removed.

use super::*;

#[test]
fn fix_is_deployed_and_scaled_while_a_host_of_its_database_is_dead() {
    let stack = |image, replicas: u64| {
        let task = json!({"ContainerSpec": {"Image": "pg"}, "Placement": {"MaxReplicas": 1}});
        let mut app = app(image);
        app["Mode"] = json!({"Replicated": {"Replicas": replicas}});
        app["DependsOn"] = json!([{"Service": "pg", "Condition": "service_healthy"}]);
        [json!({"Name": "pg", "Mode": {"Replicated": {"Replicas": 3}}, "TaskTemplate": task}), app]
    };
    let mut rig = Rig::of(TestCluster::with_workers(2)).deploy(&stack("one", 1)).done();
    rig.world.silence("w2");
    rig.world.advance(Millis::from_secs(60));
    let rig = rig.repeat().done().deploy(&stack("two", 2)).done();
    assert_eq!(rig.outcome(2), Some(DeployOutcome::Served));
    let mut rig = rig.deploy(&stack("bad", 2));
    rig.assert_fails(4, "paused");
    rig.repeat().assert_fails(5, "paused");
}

#[test]
fn app_with_a_replica_on_each_node_is_updated_while_one_is_dead() {
    for (order, dead_for) in [("stop-first", 60), ("start-first", 60), ("stop-first", 0)] {
        let stack = |image| {
            let mut app = app(image);
            app["Mode"] = json!({"Replicated": {"Replicas": 3}});
            app["TaskTemplate"]["Placement"] = json!({"MaxReplicas": 1});
            app["UpdateConfig"] =
                json!({"Parallelism": 1, "Order": order, "FailureAction": "rollback"});
            [app]
        };
        let mut rig = Rig::of(TestCluster::with_workers(2)).deploy(&stack("one")).done();
        rig.world.silence("w2");
        rig.world.advance(Millis::from_secs(dead_for));
        let rig = rig.deploy(&stack("two")).done();
        assert_eq!(rig.outcome(2), Some(DeployOutcome::Served));
        rig.deploy(&stack("bad")).assert_fails(3, "was rolled back");
    }
}

#[test]
fn app_with_a_replica_on_each_node_is_updated_after_one_was_removed() {
    for order in ["stop-first", "start-first"] {
        let stack = |image, replicas: u64| {
            let mut app = app(image);
            app["Mode"] = json!({"Replicated": {"Replicas": replicas}});
            app["TaskTemplate"]["Placement"] = json!({"MaxReplicas": 1});
            app["UpdateConfig"] = json!({"Parallelism": 1, "Order": order});
            [app]
        };
        let mut rig = Rig::of(TestCluster::with_workers(2)).deploy(&stack("one", 3)).done();
        rig.world.silence("w2");
        rig.world.advance(Millis::from_secs(60));
        let (id, force) = (rig.world.node("w2"), crate::command::Force::Yes);
        rig.world.client(crate::command::Command::RemoveNode { id, force }).expect("removed");
        rig.world.advance(Millis::from_secs(60));
        let rig = rig.deploy(&stack("two", 3)).done().deploy(&stack("three", 3)).done();
        assert_eq!(rig.outcome(3), Some(DeployOutcome::Served));
        let mut rig = rig.deploy(&stack("three", 4));
        (0..60).for_each(|_| rig.tick());
        assert_ne!(rig.outcome(4), Some(DeployOutcome::Served), "that never had room");
    }
}

#[test]
fn lost_service_with_a_port_is_postponed_only_if_another_such_gets_its_change() {
    for is_public in [true, false] {
        let stack = |image| {
            let [mut web, mut admin] = [app(image), app(image)];
            admin["Name"] = json!("admin");
            admin["EndpointSpec"]["Ports"][0]["PublishedPort"] = json!(8081);
            if !is_public {
                web["EndpointSpec"] = json!({});
            }
            for (spec, host) in [(&mut web, "m1"), (&mut admin, "w1")] {
                let constraint = format!("node.hostname=={host}");
                spec["TaskTemplate"]["Placement"] = json!({"Constraints": [constraint]});
            }
            [web, admin]
        };
        let mut rig = Rig::of(TestCluster::with_workers(1)).deploy(&stack("one")).done();
        rig.world.silence("w1");
        rig.world.advance(Millis::from_secs(60));
        let mut rig = rig.deploy(&stack("two"));
        (0..100).for_each(|_| rig.tick());
        assert_eq!(rig.outcome(2) == Some(DeployOutcome::Served), is_public);
    }
}

#[test]
fn label_and_its_rollback_need_no_dead_node_but_scaling_does() {
    let is_accepted = |rig: &mut Rig| {
        (0..40).for_each(|_| rig.tick());
        let (state, now) = (&rig.world.state, rig.world.now);
        let service = state.service_named("app").expect("deployed");
        crate::diagnosis::progress::report(state, service, Vec::new(), now).is_short_of_nodes
    };
    let mut app = app("one");
    app["Mode"] = json!({"Replicated": {"Replicas": 2}});
    app["TaskTemplate"]["Placement"] = json!({"MaxReplicas": 1});
    let mut rig = Rig::of(TestCluster::with_workers(2)).deploy(&[app]).done();
    rig.world.silence("w2");
    rig.world.advance(Millis::from_secs(60));
    rig.world.update("app", |spec| spec.mode = ServiceMode::replicated(3));
    assert!(!is_accepted(&mut rig));
    rig.world.update("app", |spec| {
        spec.labels.insert("team".into(), "shop".into());
    });
    assert!(is_accepted(&mut rig));
    rig.world.change("app", crate::command::ServiceChange::Rollback).expect("accepted");
    assert!(is_accepted(&mut rig));
}

#[test]
fn survivors_are_updated_whatever_holds_the_lost_replica() {
    let stack = |image, obstacle| {
        let mut app = app(image);
        app["Mode"] = json!({"Replicated": {"Replicas": 3}});
        match obstacle {
            "port" => app["EndpointSpec"]["Ports"][0]["PublishMode"] = json!("host"),
            "memory" => {
                app["TaskTemplate"]["Resources"] =
                    json!({"Reservations": {"MemoryBytes": 6_000_000_000_i64}})
            }
            _ => {
                app["Mode"] = json!({"Replicated": {"Replicas": 2}});
                app["TaskTemplate"]["Placement"] =
                    json!({"MaxReplicas": 1, "Constraints": ["node.role==worker"]});
                app["TaskTemplate"]["ContainerSpec"]["Mounts"] =
                    json!([{"Type": "volume", "Source": "d{{.Node.Hostname}}", "Target": "/d"}]);
            }
        }
        [app]
    };
    for obstacle in ["port", "memory", "volume"] {
        let mut rig = Rig::of(TestCluster::with_workers(2)).deploy(&stack("one", obstacle)).done();
        rig.world.silence("w2");
        rig.world.advance(Millis::from_secs(60));
        assert_eq!(
            rig.deploy(&stack("two", obstacle)).done().outcome(2),
            Some(DeployOutcome::Served)
        );
    }
}
