//! Tests of ports with addresses: deploys onto running services, orders and placement.

use model::FeatureLevel;
use model::object::NodeDescription;
use serde_json::json;

use super::*;
use crate::admission::stack::{self, DeployOptions};
use crate::admission::{Context, Refusal};
use crate::command::Command;
use crate::test_kit::TestCluster;

const BOUND: &str = "ports: ['10.0.0.5:5432:5432']";

/// Deploys a file of this text, for which the client sends this address. Returns the warnings.
fn deploy(world: &mut TestCluster, text: &str, address: &str) -> Result<String, Refusal> {
    let port = json!({"TargetPort": 5432, "PublishedPort": 5432, "HostIP": address});
    let request = json!({
        "Services": [{
            "Name": "db",
            "TaskTemplate": {"ContainerSpec": {"Image": "db:1"}},
            "EndpointSpec": {"Ports": [port]},
        }],
        "Source": {"Files": [{"Name": "compose.yml", "Text": text}]},
    });
    let request: StackRequest = serde_json::from_value(request).expect("well-formed");
    let (options, context) = (DeployOptions::default(), Context::simulated(world.now));
    let plan = stack::deploy(&world.state, "shop", &request, &options, context)?;
    if let Some(batch) = plan.batch {
        let responses = world.entry(batch.into_batch()).responses;
        assert!(responses.iter().all(Result::is_ok), "{responses:?}");
    }
    world.settle();
    Ok(plan.warnings.join("\n"))
}

fn db(world: &TestCluster) -> &Service {
    world.state.service_named("db").expect("it is there")
}

fn give_address(world: &mut TestCluster, name: &str, address: &str) {
    let node = world.node(name);
    let known = world.state.node(node).expect("it is there").description.clone();
    let addresses = vec![address.parse().expect("an address")];
    let description = Box::new(NodeDescription { addresses, ..known });
    world.client(Command::DescribeNode { node, description }).expect("written");
}

#[test]
fn port_that_an_old_client_opened_stays_open_and_is_named_until_it_is_closed() {
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, BOUND, "").expect("valid");
    assert!(left_open(&world.state, db(&world)).is_some(), "before any other deploy");
    for _ in 0..2 {
        let warnings = deploy(&mut world, BOUND, "10.0.0.5").expect("valid");
        assert!(warnings.contains("mode=ingress,host_ip=10.0.0.5 db`"), "{warnings}");
        assert_eq!(db(&world).endpoint.ports[0].host_ip, "");
        assert!(left_open(&world.state, db(&world)).is_some());
    }
    world.update("db", |spec| {
        let port = &mut spec.endpoint_spec.as_mut().expect("one").ports[0];
        "10.0.0.5".clone_into(&mut port.host_ip);
    });
    deploy(&mut world, BOUND, "10.0.0.5").expect("valid");
    assert_eq!(db(&world).endpoint.ports[0].host_ip, "10.0.0.5");
    assert_eq!(left_open(&world.state, db(&world)), None);
}

#[test]
fn address_that_is_new_in_the_file_is_obeyed_and_hidden_from_old_agents() {
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, "ports: ['5432:5432']", "").expect("valid");
    assert_eq!(left_open(&world.state, db(&world)), None);
    deploy(&mut world, BOUND, "10.0.0.5").expect("valid");
    let port = &world.told("m1").services.get(&db(&world).id).expect("ordered").ports[0];
    assert_eq!(port.host_ip, "10.0.0.5");
    assert_eq!((port.published_port, port.ordered_number()), (0, Some(5432)));
}

#[test]
fn new_port_is_refused_if_its_address_would_not_hold() {
    let mut world = TestCluster::at_level(FeatureLevel::V3, 0);
    let refusal = deploy(&mut world, BOUND, "10.0.0.5").expect_err("too early").to_string();
    assert!(refusal.contains("ingress ports on one address: not available"), "{refusal}");
    let refusal = deploy(&mut world, BOUND, "vpn").expect_err("a name").to_string();
    assert!(refusal.contains("not an IP address"), "{refusal}");
    deploy(&mut world, BOUND, "").expect("valid");
    deploy(&mut world, BOUND, "10.0.0.5").expect("a running service can be deployed");
}

#[test]
fn address_that_no_node_has_is_named() {
    let mut world = TestCluster::with_workers(0);
    give_address(&mut world, "m1", "10.0.0.1");
    let warnings = deploy(&mut world, BOUND, "10.0.0.5").expect("it may appear later");
    assert!(warnings.contains("its ports on 10.0.0.5 are closed"), "{warnings}");
    give_address(&mut world, "m1", "10.0.0.5");
    assert_eq!(missing(&world.state, &db(&world).spec), None);
}

#[test]
fn task_with_a_host_port_runs_where_its_address_is() {
    for mode in [r#"{"Replicated":{"Replicas":1}}"#, r#"{"Global":{}}"#] {
        let mut world = TestCluster::with_workers(2);
        for (name, address) in [("m1", "10.0.0.1"), ("w1", "10.0.0.5"), ("w2", "10.0.0.3")] {
            give_address(&mut world, name, address);
        }
        let id = world.create(&format!(
            r#"{{"Name":"db","Mode":{mode},"TaskTemplate":{{"ContainerSpec":{{"Image":"db:1"}}}},
                "EndpointSpec":{{"Ports":[{{"TargetPort":80,"PublishedPort":81,
                    "PublishMode":"host","HostIP":"10.0.0.5"}}]}}}}"#
        ));
        world.settle();
        let nodes: Vec<_> = world.state.tasks_of(id).map(|task| task.node).collect();
        assert_eq!(nodes, [Some(world.node("w1"))], "{mode}");
    }
}
