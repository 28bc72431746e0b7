//! Keeps a deploy from turning a running server into a one-shot on an assumption.

use compose::Specs;
use model::api::Service;
use model::spec::STACK_LABEL;

use crate::client::{CallError, Client, filters};

/// A service that is restarted by default stays so until its file says otherwise.
pub(super) async fn keep(client: &Client, stack: &str, specs: &mut Specs) -> Result<(), CallError> {
    if specs.assumed_one_shots.is_empty() {
        return Ok(());
    }
    let label = filters(&[("label", &format!("{STACK_LABEL}={stack}"))]);
    let deployed: Vec<Service> = client.get(&format!("/services?filters={label}")).await?;
    for spec in &mut specs.services {
        let old = deployed.iter().find(|old| old.spec.name == spec.name);
        if specs.assumed_one_shots.contains(&spec.name)
            && old.is_some_and(|old| old.spec.task_template.restart_policy.is_none())
        {
            spec.task_template.restart_policy = None;
        }
    }
    Ok(())
}
