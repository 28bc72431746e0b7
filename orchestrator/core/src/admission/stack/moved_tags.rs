//! Replaces the tasks of a plain file whose tag names another image on their node by now, as after
//! `docker load`. No digest shows that, so the shell asks the engines.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;
use model::api::StackRequest;
use model::built_image::is_built;
use model::spec::{DIALECT_LABEL, ServiceSpec};

use super::dry_run::DryRun;
use crate::State;
use crate::volumes::image_volumes;
use crate::volumes::operations::is_ready;

/// A container whose image is known only by its tag.
pub struct UnpinnedContainer<'a> {
    pub service: &'a str,
    pub tag: &'a str,
    pub node: NodeId,
    pub id: &'a str,
}

/// Those of the services that the request leaves on their tag.
#[must_use]
pub fn unpinned_containers<'a>(
    state: &'a State,
    stack: &str,
    request: &'a StackRequest,
) -> Vec<UnpinnedContainer<'a>> {
    let image =
        |it: &'a ServiceSpec| Some(it.task_template.container_spec.as_ref()?.image.as_str());
    let services = request.services.iter().filter_map(|spec| {
        let old = state.service_named(&spec.name).filter(|it| it.spec.stack() == Some(stack))?;
        let tag = image(spec).filter(|it| !it.contains('@') && !is_built(it))?;
        let is_plain = old.spec.labels.contains_key(DIALECT_LABEL) && old.job.is_none();
        (is_plain && image(&old.spec) == Some(tag)).then_some((old, tag))
    });
    Vec::from_iter(services.flat_map(|(service, tag)| {
        let current = state.wanted_tasks(service.id).filter(|it| service.is_current(it.template));
        current.filter_map(move |task| {
            let node = task.node.filter(|it| is_ready(state, *it))?;
            let id = &task.status.container.as_ref()?.id;
            Some(UnpinnedContainer { service: &service.spec.name, tag, node, id })
        })
    }))
}

impl DryRun {
    /// By name: the specs that replace the tasks of the services whose tags have `moved`.
    pub(super) fn follow_tags(
        &mut self,
        request: &StackRequest,
        moved: &BTreeSet<String>,
    ) -> BTreeMap<String, ServiceSpec> {
        let mut found = BTreeMap::new();
        for spec in request.services.iter().filter(|it| moved.contains(&it.name)) {
            let Some(old) = self.state.service_named(&spec.name) else { continue };
            let mut tasks = self.state.wanted_tasks(old.id);
            let paths = tasks
                .find_map(|it| Some(image_volumes::paths(old, it)).filter(|it| !it.is_empty()));
            let loss = paths.map(|it| {
                format!(", and lose the data in its anonymous volumes: {}", it.join(" and "))
            });
            self.warnings.push(format!(
                "service {} will get the image that its node now has under its tag{}",
                spec.name,
                loss.unwrap_or_default()
            ));
            found.insert(spec.name.clone(), super::dry_run::restarting(spec, old));
        }
        found
    }
}
