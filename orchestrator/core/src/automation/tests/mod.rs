//! Tests of the controllers against the planner, in virtual time.

mod autoscaler;
mod hot_nodes;
mod rebalancer;
mod request_scaling;
mod rollouts;
mod schedules;

use std::sync::Arc;

use model::object::Service;
use model::spec::ServiceSpec;

use crate::test_kit::TestCluster;

/// A spec with `labels`, given as `key=value;key=value`.
fn labelled(spec: &str, prefix: &str, labels: &str) -> ServiceSpec {
    let mut spec: ServiceSpec = serde_json::from_str(spec).expect("a spec");
    let pairs = labels.split(';').filter_map(|pair| pair.split_once('='));
    spec.labels = pairs.map(|(key, value)| ([prefix, key].concat(), value.to_owned())).collect();
    spec
}

fn cluster_with(spec: ServiceSpec) -> TestCluster {
    let mut world = TestCluster::with_workers(0);
    world.automate();
    world.create(&serde_json::to_string(&spec).expect("JSON"));
    world.settle();
    world
}

fn service(world: &TestCluster) -> Arc<Service> {
    world.state.service_named("web").expect("there").clone()
}

/// Updates the service as the API does.
fn edit(world: &mut TestCluster, change: impl FnOnce(&mut ServiceSpec)) {
    world.update("web", change);
    world.settle();
}

fn commit(world: &mut TestCluster, batch: crate::Batch) {
    let responses = world.entry(batch).responses;
    assert!(responses.iter().all(Result::is_ok), "{responses:?}");
}

fn routed(replicas: u64, prefix: &str, labels: &str) -> TestCluster {
    let mut spec = labelled(&crate::test_kit::web(replicas), prefix, labels);
    spec.labels.insert("swarmctl.route.host".to_owned(), "shop.localhost".to_owned());
    spec.labels.insert("swarmctl.route.port".to_owned(), "80".to_owned());
    cluster_with(spec)
}

fn last_action(world: &TestCluster) -> String {
    model::automation::AutomationStatus::of(&service(world).spec).message
}

fn pass(world: &mut TestCluster, seconds: u64) {
    world.advance(model::Millis::from_secs(seconds));
}

fn new_image(spec: &mut ServiceSpec) {
    spec.task_template.container_spec.get_or_insert_default().image = "web:2".to_owned();
}
