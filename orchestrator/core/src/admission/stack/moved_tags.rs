//! Makes a change of a plain file's spec out of another image under the same tag, as after
//! `docker load`. No digest shows that, so the shell asks the engines.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;
use model::api::StackRequest;
use model::built_image::is_built;
use model::spec::{ContainerSpec, DIALECT_LABEL, IMAGE_VERSION_LABEL, ServiceSpec};

use super::dry_run::DryRun;
use crate::State;
use crate::volumes::operations::{hostname, is_ready};

/// What a node has under a tag.
#[derive(Clone)]
pub struct TaggedImage {
    pub architecture: String,
    /// Identifies its content. Engines with different stores give one image different ids.
    pub version: String,
    /// It has a registry's digest, which the containerd store gives to all.
    pub is_pulled: bool,
    /// One of the [`containers_with_tag`] on that node has another image.
    pub is_unused: bool,
}

/// By tag, of the nodes that have it.
pub type TaggedImages = BTreeMap<String, BTreeMap<NodeId, TaggedImage>>;

fn plain_container(spec: &ServiceSpec) -> Option<&ContainerSpec> {
    spec.task_template.container_spec.as_ref().filter(|_| spec.labels.contains_key(DIALECT_LABEL))
}

/// The images of a plain file that are known only by their tag.
#[must_use]
pub fn unpinned_tags(request: &StackRequest) -> BTreeSet<&str> {
    let images = request.services.iter().filter_map(plain_container).map(|it| it.image.as_str());
    images.filter(|it| !it.contains('@') && !is_built(it)).collect()
}

/// The stack's containers of that tag that no update is about to replace, with their nodes.
#[must_use]
pub fn containers_with_tag<'a>(
    state: &'a State,
    stack: &'a str,
    tag: &str,
) -> Vec<(NodeId, &'a str)> {
    let services = state.stack_services(stack);
    let services =
        services.filter(|it| plain_container(&it.spec).is_some_and(|it| it.image == tag));
    let tasks = services.flat_map(|service| {
        state.wanted_tasks(service.id).filter(|it| service.is_current(it.template))
    });
    Vec::from_iter(tasks.filter_map(|task| {
        Some((task.node.filter(|it| is_ready(state, *it))?, &*task.status.container.as_ref()?.id))
    }))
}

impl DryRun {
    /// Records the image in each service with its tag, and refuses one that differs between nodes.
    pub(super) fn follow_tags(&mut self, request: &mut StackRequest, images: &TaggedImages) {
        let nowhere = BTreeMap::new();
        for spec in request.services.iter_mut().filter(|it| plain_container(it).is_some()) {
            let Some(container) = &mut spec.task_template.container_spec else { continue };
            let found = images.get(&container.image).unwrap_or(&nowhere);
            let policy = container.engine.as_ref().map_or("", |it| &it.pull_policy);
            // Nodes pull a missing image at different times. Any other tag is unpinned for lack of a
            // registry.
            let is_local = !matches!(policy, "missing" | "if_not_present")
                || found.values().any(|it| !it.is_pulled);
            let unused = found.values().find(|it| it.is_unused);
            let problem = difference(&self.state, &container.image, found);
            if let Some(problem) = problem.as_ref().filter(|_| is_local || unused.is_some()) {
                self.problems.push(format!("service {}: {problem}", spec.name));
            }

            let old = self.state.service_named(&spec.name);
            let same = old
                .and_then(|it| plain_container(&it.spec))
                .filter(|it| it.image == container.image);
            let known = same.and_then(|it| it.labels.get(IMAGE_VERSION_LABEL));
            let is_gone =
                known.map_or(same.is_none(), |known| found.values().all(|it| it.version != *known));
            let new = unused.or(found.values().next().filter(|_| is_gone && problem.is_none()));
            // A task has started while its node had another image under the tag.
            let is_off = |node| {
                found.get(&node).is_some_and(|it| it.is_unused && Some(&it.version) == known)
            };
            if let Some(old) = old
                && self.state.wanted_tasks(old.id).filter_map(|it| it.node).any(is_off)
            {
                spec.task_template.force_update = old.task().force_update.wrapping_add(1);
            }
            let version = new.map(|it| &it.version).or(known);
            container.labels.extend(version.map(|it| (IMAGE_VERSION_LABEL.to_owned(), it.clone())));
        }
    }
}

fn difference(state: &State, tag: &str, found: &BTreeMap<NodeId, TaggedImage>) -> Option<String> {
    let mut pairs = found.iter().flat_map(|one| found.iter().map(move |other| (one, other)));
    let (one, other) = pairs.find(|((_, one), (_, other))| {
        one.architecture == other.architecture && one.version != other.version
    })?;
    let mut hosts = [one, other].map(|it| hostname(state, *it.0));
    hosts.sort_unstable();
    Some(format!(
        "{} have different images as {tag}. Give all nodes the one that you mean, with `docker pull`, \
         or `docker save {tag} | ssh HOST docker load`",
        hosts.join(" and ")
    ))
}
