//! How unreachable peers and networks that overlap host subnets are reported.

use model::object::{NodeDescription, Subnet};
use orchestrator::backend::ClusterApi as _;
use orchestrator::metrics::of_state;
use orchestrator_core::command::Command;
use serde_json::json;

use crate::client::{Client, service};

/// The node says something else of itself.
fn describe(client: &Client, name: &str, edit: impl FnOnce(&mut NodeDescription)) {
    let state = client.cluster.state();
    let node = state.find_node(name).one().expect("a node");
    let mut description = Box::new(node.description.clone());
    edit(&mut description);
    client.cluster.apply(vec![Command::DescribeNode { node: node.id, description }]);
}

#[tokio::test]
async fn a_closed_port_between_two_hosts_is_named_with_both_wherever_one_looks() {
    let client = Client::new(2);
    let mut web = service("web");
    web["Mode"] = json!({"Global": {}});
    client.create(&web).await;
    let silent = client.cluster.state().find_node("w2").one().expect("a node").id;
    assert!(!of_state(&client.cluster.state()).contains("swarmctl_tunnel_closed{"));
    describe(&client, "w1", |description| {
        description.silent_peers.insert(silent);
    });
    let node = client.get("/nodes/w1").await.ok();
    let said = "no answer from w2 through the overlay network: open 4789/udp between the hosts, in both directions";
    assert_eq!(node["Status"]["Message"], said);
    assert_eq!(node["Status"]["State"], "ready");
    for object in ["node/w1", "node/w2", "service/web"] {
        let explained = client.get(&format!("/explain/{object}")).await.ok();
        let text = explained["Sentences"].to_string();
        assert!(
            text.contains("on w1 cannot reach those on w2") && text.contains("4789/udp"),
            "{text}"
        );
        assert_eq!(explained["Settled"], false, "{object}");
    }
    let between = "w1 and w2 do not reach each other through the overlay network";
    let progress = client.get("/services/web/progress").await.ok();
    assert!(progress["Warnings"].to_string().contains(between), "{progress}");
    let page = of_state(&client.cluster.state());
    assert!(page.contains("swarmctl_tunnel_closed{hostname=\"w1\",peer=\"w2\"} 1"), "{page}");
}

#[tokio::test]
async fn a_new_network_keeps_clear_of_every_hosts_own() {
    let client = Client::new(1);
    let create = async |name: &str| {
        let body = json!({"Name": name, "Driver": "overlay", "CheckDuplicate": true});
        client.post("/networks/create", &body).await.ok();
        let network = client.get(&format!("/networks/{name}")).await.ok();
        let subnet = network["IPAM"]["Config"][0]["Subnet"].as_str().expect("a subnet");
        subnet.parse::<Subnet>().expect("in CIDR form")
    };
    let first = create("first").await;
    let next = Subnet { address: (u32::from(first.address) + first.size()).into(), ..first };
    describe(&client, "w1", |description| {
        description.subnets = vec![first, next];
    });
    let explained = client.get("/explain/node/w1").await.ok();
    assert!(explained["Sentences"].to_string().contains("overlaps with"), "{explained}");
    let second = create("second").await;
    assert!(!second.overlaps(next), "{second}");
}
