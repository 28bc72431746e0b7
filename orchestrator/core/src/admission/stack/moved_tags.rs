//! Makes a change of a plain file's spec out of another image under the same tag, as after
//! `docker load`. No digest shows that, so the shell asks the engines.

use std::collections::BTreeMap;

use model::NodeId;
use model::api::StackRequest;
use model::built_image::is_built;
use model::spec::{ContainerSpec, DIALECT_LABEL, IMAGE_ID_LABEL, ServiceSpec};

use super::dry_run::DryRun;
use crate::State;
use crate::english::few;
use crate::volumes::operations::{hostname, is_ready};

/// A container whose image is known only by its tag.
pub struct UnpinnedContainer<'a> {
    pub tag: &'a str,
    pub node: NodeId,
    pub id: &'a str,
    /// No update is about to replace it.
    pub is_current: bool,
}

/// A tag that names another image on a node than a container there has.
pub struct MovedTag {
    pub node: NodeId,
    pub image_id: String,
    /// As [`UnpinnedContainer::is_current`].
    pub is_current: bool,
    /// The image has a registry's digest, so other nodes may pull it.
    pub is_pulled: bool,
    /// The nodes that have yet another image under the tag.
    pub stale: Vec<NodeId>,
}

/// By tag.
pub type MovedTags = BTreeMap<String, MovedTag>;

fn plain_container(spec: &ServiceSpec) -> Option<&ContainerSpec> {
    spec.task_template.container_spec.as_ref().filter(|_| spec.labels.contains_key(DIALECT_LABEL))
}

/// Those of the services that the request leaves on their tag, the current ones last.
#[must_use]
pub fn unpinned_containers<'a>(
    state: &'a State,
    stack: &str,
    request: &'a StackRequest,
) -> Vec<UnpinnedContainer<'a>> {
    let mut found = Vec::new();
    for spec in &request.services {
        let old = state.service_named(&spec.name).filter(|it| it.spec.stack() == Some(stack));
        let Some((old, container)) = old.zip(plain_container(spec)) else { continue };
        let tag = container.image.as_str();
        if tag.contains('@') || is_built(tag) {
            continue;
        }
        found.extend(state.wanted_tasks(old.id).filter_map(|task| {
            state.template_of(task)?.task.container_spec.as_ref().filter(|it| it.image == tag)?;
            let node = task.node.filter(|it| is_ready(state, *it))?;
            let (id, is_current) =
                (&task.status.container.as_ref()?.id, old.is_current(task.template));
            Some(UnpinnedContainer { tag, node, id, is_current })
        }));
    }
    found.sort_by_key(|it| it.is_current);
    found
}

impl DryRun {
    /// Records the new image in each service with its tag, also in a migration whose container is gone.
    pub(super) fn follow_tags(&mut self, request: &mut StackRequest, moved: &MovedTags) {
        for spec in request.services.iter_mut().filter(|it| plain_container(it).is_some()) {
            let Some(container) = &mut spec.task_template.container_spec else { continue };
            let old = self.state.service_named(&spec.name).map(|it| &it.spec);
            let same =
                old.and_then(|it| plain_container(it)).filter(|it| it.image == container.image);
            let known = same.and_then(|it| it.labels.get(IMAGE_ID_LABEL));
            let new = moved.get(&container.image);
            let new = new.filter(|it| it.is_current || Some(&it.image_id) != known);
            // A restart has taken an image that was under the tag only in between.
            if let Some(old) = old.filter(|_| new.is_some_and(|it| Some(&it.image_id) == known)) {
                spec.task_template.force_update = old.task_template.force_update.wrapping_add(1);
            }
            let policy = container.engine.as_ref().map_or("", |it| &it.pull_policy);
            let will_pull = |it: &MovedTag| it.is_pulled && matches!(policy, "" | "always");
            if let Some(new) = new.filter(|it| !it.stale.is_empty() && !will_pull(it)) {
                let stale = Vec::from_iter(new.stale.iter().map(|it| hostname(&self.state, *it)));
                self.problems.push(format!(
                    "service {}: {} is a new image on {}, but another on {}. Load it there too, or \
                     remove that tag there",
                    spec.name,
                    container.image,
                    hostname(&self.state, new.node),
                    few(&stale)
                ));
            }
            let id = new.map(|it| &it.image_id).or(known);
            container.labels.extend(id.map(|it| (IMAGE_ID_LABEL.to_owned(), it.clone())));
        }
    }
}
