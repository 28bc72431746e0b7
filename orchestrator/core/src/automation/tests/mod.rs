//! Tests of the controllers against the planner, in virtual time.

mod acme;
mod answers;
mod autoscaler;
mod endpoints;
mod hot_nodes;
mod incidents;
mod levels;
mod notices;
mod port_check;
mod rebalancer;
mod request_scaling;
mod rollouts;
mod routes;
mod runs;
mod schedules;

use std::sync::Arc;

use model::FeatureLevel;
use model::object::Service;
use model::spec::ServiceSpec;

use super::{Controller, Findings};
use crate::test_kit::TestCluster;

/// A spec with `labels`, given as `key=value;key=value`.
fn labelled(spec: &str, prefix: &str, labels: &str) -> ServiceSpec {
    let mut spec: ServiceSpec = serde_json::from_str(spec).expect("a spec");
    let pairs = labels.split(';').filter_map(|pair| pair.split_once('='));
    spec.labels = pairs.map(|(key, value)| ([prefix, key].concat(), value.to_owned())).collect();
    spec
}

fn cluster_with(spec: ServiceSpec) -> TestCluster {
    cluster_at(FeatureLevel::LATEST, spec)
}

fn cluster_at(level: FeatureLevel, spec: ServiceSpec) -> TestCluster {
    let mut world = TestCluster::at_level(level, 0);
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

/// One round with these findings. Returns whether it changed anything.
fn control(world: &mut TestCluster, controller: &mut dyn Controller, findings: Findings) -> bool {
    let inquiry = controller.inquire(&world.state, world.now);
    let batches = controller.decide(&world.state, &inquiry, findings, world.now);
    let has_acted = !batches.is_empty();
    batches.into_iter().for_each(|batch| commit(world, batch));
    has_acted
}

fn finalize(world: &mut TestCluster) {
    world.propose(crate::Command::RaiseLevel { to: FeatureLevel::V3 }).expect("accepted");
}

fn routed(replicas: u64, prefix: &str, labels: &str) -> TestCluster {
    cluster_with(routed_spec(replicas, prefix, labels))
}

fn routed_spec(replicas: u64, prefix: &str, labels: &str) -> ServiceSpec {
    let mut spec = labelled(&crate::test_kit::web(replicas), prefix, labels);
    spec.labels.insert("swarmctl.route.host".to_owned(), "shop.localhost".to_owned());
    spec.labels.insert("swarmctl.route.port".to_owned(), "80".to_owned());
    spec
}

fn last_action(world: &TestCluster) -> String {
    model::object::AutomationStatus::of(&service(world)).message
}

fn pass(world: &mut TestCluster, seconds: u64) {
    world.advance(model::Millis::from_secs(seconds));
}

fn new_image(spec: &mut ServiceSpec) {
    spec.task_template.container_spec.get_or_insert_default().image = "web:2".to_owned();
}

/// Records that the requests of `web` fail from now on.
fn begin_errors(world: &mut TestCluster, suspects: &[model::NodeId]) {
    use model::object::{Incident, IncidentEvidence, IncidentKind};

    let outcomes = model::wire::traffic::RequestOutcomes { errors: 50, ..Default::default() };
    let evidence =
        IncidentEvidence::Requests { outcomes, span: model::Millis(1_000), at: world.now };
    let incident = Incident {
        suspects: suspects.iter().copied().collect(),
        ..Incident::new(world.now, evidence)
    };
    let (key, incident) = ((service(world).id.0, IncidentKind::Errors), Some(Box::new(incident)));
    world.propose(crate::Command::RecordIncident { key, incident }).expect("recorded");
}
