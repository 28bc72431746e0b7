//! Example-based tests of the planner.

mod anonymous;
mod changes;
mod disruption;
mod exclusive;
mod failover;
mod generations;
mod incremental;
pub(crate) mod inventory;
mod lease;
mod nodes;
mod one_off;
mod order;
mod overlaps;
mod partial;
mod places;
mod readers;
mod readiness;
mod recovery;
mod refused;
mod scripts;
mod second_recovery;
mod slots;
mod takeover;
mod together;
mod trust;
mod volumes;

use model::object::RolloutState;
use model::spec::{ServiceMode, UpdateConfig};

use crate::test_kit::TestCluster;

fn image(name: &str) -> impl FnOnce(&mut model::spec::ServiceSpec) + '_ {
    move |spec| {
        let container = spec.task_template.container_spec.as_mut().expect("a container");
        name.clone_into(&mut container.image);
    }
}

fn with_update(spec: &mut model::spec::ServiceSpec, edit: impl FnOnce(&mut UpdateConfig)) {
    let mut config = spec.effective_update();
    edit(&mut config);
    spec.update_config = Some(config);
}

fn scale(world: &mut TestCluster, replicas: u64) {
    world.update("web", |spec| spec.mode = ServiceMode::replicated(replicas));
}

fn state_of(world: &TestCluster, name: &str) -> RolloutState {
    let service = world.state.service_named(name).expect("there");
    service.rollout.as_ref().expect("a change").state
}
