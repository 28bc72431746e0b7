//! Which built images are needed, who may fetch them, and where copies are made and removed.
//!
//! Where the images are is not replicated: anybody can remove one from an engine, so each leader
//! asks the nodes.

use std::collections::{BTreeMap, BTreeSet};

use model::built_image::{CAPABILITY, COPIES, MAX_UNNEEDED, is_built};
use model::object::{OperationKind, OperationSpec};
use model::spec::Role;
use model::{Millis, NodeId, Timestamp};

use crate::state::State;

/// How long an image that nothing needs is kept. A deploy sends its images before it names them.
const GRACE: Millis = Millis::from_secs(3_600);

/// Nodes that one round asks in turn, beside those that it relies on.
const SURVEY_BATCH: usize = 32;

/// How many sources, or targets, are tried for one copy.
pub const MAX_ATTEMPTS: usize = 3;

/// The built images of all services, tasks and stored revisions.
#[must_use]
pub fn needed(state: &State) -> BTreeSet<String> {
    named(state).filter(|image| is_built(image)).map(str::to_owned).collect()
}

/// Those of a node's references that may be an image of a service, task or stored revision.
#[must_use]
pub fn needed_among(state: &State, mut references: BTreeSet<String>) -> BTreeSet<String> {
    let named: BTreeSet<&str> =
        named(state).flat_map(|image| image.split('@')).map(short_name).collect();
    // With a digest the tag says nothing.
    references.retain(|it| named.contains(short_name(it.rsplit('@').next().unwrap_or(it))));
    references
}

/// Equal for all spellings of one reference.
fn short_name(reference: &str) -> &str {
    reference.rsplit('/').next().unwrap_or(reference).trim_end_matches(":latest")
}

fn named(state: &State) -> impl Iterator<Item = &str> {
    let of_services = state.services().flat_map(|service| {
        let earlier = service.previous_spec.iter().chain(service.last_served_spec());
        let templates = service.templates.values().map(|template| &template.task);
        templates.chain(earlier.map(|spec| &spec.task_template))
    });
    let revisions = state.stacks().flat_map(|stack| &stack.revisions);
    let of_revisions =
        revisions.flat_map(|revision| &revision.request.services).map(|spec| &spec.task_template);
    of_services.chain(of_revisions).filter_map(|task| Some(&*task.container_spec.as_ref()?.image))
}

/// Whether the node has a task of this image that has not ended.
#[must_use]
pub fn may_fetch(state: &State, node: NodeId, image: &str) -> bool {
    let live = state.tasks_on(node).filter(|task| !task.status.state.is_terminal());
    let mut containers = live.filter_map(|it| state.template_of(it)?.task.container_spec.as_ref());
    is_built(image) && containers.any(|container| container.image == image)
}

/// The nodes that can send and receive images now. Managers come first and so get the spare copies:
/// they are trusted with every secret already, and rarely leave.
#[must_use]
pub fn peers(state: &State) -> Vec<NodeId> {
    let mut nodes = Vec::from_iter(state.ready_nodes());
    nodes.retain(|node| node.description.capabilities.iter().any(|it| it == CAPABILITY));
    nodes.sort_by_key(|node| node.spec.role != Role::Manager);
    nodes.into_iter().map(|node| node.id).collect()
}

/// Which node has which built images, as far as the leader knows.
#[derive(Debug, Default)]
pub struct ImageCatalog {
    /// For each image of a node: since when nothing has needed it.
    nodes: BTreeMap<NodeId, BTreeMap<String, Option<Timestamp>>>,
    /// The position among the peers at which the next survey begins.
    cursor: usize,
    /// Images that were seen to be needed, and so are not on their way to a first deploy.
    deployed: BTreeSet<String>,
}

impl ImageCatalog {
    /// Records all images of a node.
    pub fn observe(&mut self, node: NodeId, images: Vec<String>) {
        let before = self.nodes.remove(&node).unwrap_or_default();
        for image in images.into_iter().filter(|image| is_built(image)) {
            let since = before.get(&image).copied().flatten();
            self.nodes.entry(node).or_default().insert(image, since);
        }
    }

    /// Records a copy that has just been made.
    pub fn add(&mut self, node: NodeId, image: &str) {
        self.nodes.entry(node).or_default().insert(image.to_owned(), None);
    }

    /// Those of `peers` that have the image.
    #[must_use]
    pub fn holders(&self, peers: &[NodeId], image: &str) -> Vec<NodeId> {
        peers.iter().copied().filter(|node| self.has(*node, image)).collect()
    }

    fn has(&self, node: NodeId, image: &str) -> bool {
        self.nodes.get(&node).is_some_and(|images| images.contains_key(image))
    }

    /// The nodes to ask in this round. A cluster that uses no built image asks nobody, so a new one
    /// removes nothing before its backup is restored.
    pub fn survey(&mut self, peers: &[NodeId], needed: &BTreeSet<String>) -> BTreeSet<NodeId> {
        let present: BTreeSet<NodeId> = peers.iter().copied().collect();
        self.nodes.retain(|node, _| present.contains(node));
        if peers.is_empty() || (needed.is_empty() && self.nodes.is_empty()) {
            return BTreeSet::new();
        }
        let mut nodes: BTreeSet<NodeId> =
            peers.iter().cycle().skip(self.cursor).take(SURVEY_BATCH).copied().collect();
        self.cursor = (self.cursor + SURVEY_BATCH) % peers.len();
        for image in needed {
            nodes.extend(peers.iter().copied().filter(|node| self.has(*node, image)).take(COPIES));
            // One of them may have got its copy since the last round.
            nodes.extend(self.targets(peers, image));
        }
        nodes
    }

    /// The nodes that could take a missing copy, best first. Empty if there are enough copies, or
    /// none to copy.
    fn targets(&self, peers: &[NodeId], image: &str) -> Vec<NodeId> {
        let copies = peers.iter().filter(|node| self.has(**node, image)).take(COPIES).count();
        if copies == 0 || copies == COPIES {
            return Vec::new();
        }
        peers.iter().copied().filter(|node| !self.has(*node, image)).take(MAX_ATTEMPTS).collect()
    }

    /// The operation that makes the image's missing copy.
    #[must_use]
    pub fn missing_copy(&self, peers: &[NodeId], image: &str) -> Option<OperationSpec> {
        let to = Some(self.targets(peers, image)).filter(|it| !it.is_empty())?;
        let kind = OperationKind::ImageCopy { image: image.to_owned(), to };
        Some(OperationSpec { node: *self.holders(peers, image).first()?, ..kind.into() })
    }

    /// The copies of past deploys that do not get their grace: the oldest of many, and all on a node
    /// with little space. Call it after [`Self::expire`].
    pub fn surplus(
        &mut self,
        needed: &BTreeSet<String>,
        has_pressure: impl Fn(NodeId) -> bool,
    ) -> Vec<(NodeId, String)> {
        self.deployed.retain(|image| self.nodes.values().any(|images| images.contains_key(image)));
        self.deployed.extend(needed.iter().cloned());
        let mut surplus = Vec::new();
        for (node, images) in &self.nodes {
            let past = images.iter().filter(|(image, _)| self.deployed.contains(*image));
            let past =
                BTreeSet::from_iter(past.filter_map(|(image, since)| Some(((*since)?, image))));
            let kept = if has_pressure(*node) { 0 } else { MAX_UNNEEDED };
            surplus
                .extend(past.into_iter().rev().skip(kept).map(|(_, image)| (*node, image.clone())));
        }
        surplus
    }

    /// The copies to remove now. One that stays is returned again after another period of grace.
    pub fn expire(&mut self, needed: &BTreeSet<String>, now: Timestamp) -> Vec<(NodeId, String)> {
        let mut expired = Vec::new();
        for (node, images) in &mut self.nodes {
            for (image, since) in images {
                if needed.contains(image) {
                    *since = None;
                } else if now.since(*since.get_or_insert(now)) >= GRACE {
                    *since = None;
                    expired.push((*node, image.clone()));
                }
            }
        }
        expired
    }
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;
    use crate::test_kit::{TestCluster, web};

    const NODES: [NodeId; 3] = [NodeId(Id(1)), NodeId(Id(2)), NodeId(Id(3))];

    fn image() -> String {
        model::built_image::name("web", &"0".repeat(64))
    }

    fn set_image(cluster: &mut TestCluster, image: String) {
        cluster.update("web", |spec| {
            spec.task_template.container_spec.as_mut().expect("a container").image = image;
        });
        cluster.advance(Millis::from_secs(60));
    }

    #[test]
    fn image_is_fetched_only_for_task_and_kept_for_rollback() {
        let mut cluster = TestCluster::with_workers(2);
        cluster.create(&web(1));
        cluster.settle();
        assert!(needed(&cluster.state).is_empty());
        let allowed = |state: &State| {
            state.nodes().filter(|node| may_fetch(state, node.id, &image())).count()
        };
        set_image(&mut cluster, image());
        assert_eq!(allowed(&cluster.state), 1);
        set_image(&mut cluster, "web:2".to_owned());
        assert_eq!(allowed(&cluster.state), 0);
        assert_eq!(needed(&cluster.state), BTreeSet::from([image()]));
    }

    #[test]
    fn copy_is_replaced_after_loss_or_prune() {
        let ([a, b, c], mut catalog) = (NODES, ImageCatalog::default());
        catalog.add(a, &image());
        catalog.add(b, &image());
        assert!(catalog.targets(&NODES, &image()).is_empty());
        assert_eq!(catalog.targets(&[b, c], &image()), [c]);
        catalog.observe(a, Vec::new());
        assert_eq!(catalog.targets(&NODES, &image()), [a, c]);
    }

    #[test]
    fn only_built_image_unneeded_throughout_grace_expires() {
        let (none, mut catalog) = (BTreeSet::new(), ImageCatalog::default());
        let mut round = |needed: &BTreeSet<String>, periods: u64| {
            catalog.observe(NODES[0], vec![image(), "postgres:17".to_owned()]);
            catalog.expire(needed, Timestamp(periods * GRACE.0))
        };
        assert!(round(&none, 0).is_empty());
        assert!(round(&BTreeSet::from([image()]), 1).is_empty());
        assert!(round(&none, 2).is_empty());
        assert_eq!(round(&none, 3), [(NODES[0], image())]);
    }

    #[test]
    fn survey_is_bounded_and_reaches_every_node() {
        let peers: Vec<NodeId> = (0..100).map(|n| NodeId(Id(n))).collect();
        let (mut catalog, mut asked) = (ImageCatalog::default(), BTreeSet::new());
        assert!(catalog.survey(&peers, &BTreeSet::new()).is_empty());
        catalog.add(peers[99], &image());
        for _ in 0..4 {
            let round = catalog.survey(&peers, &BTreeSet::from([image()]));
            assert!(round.contains(&peers[99]) && round.len() <= SURVEY_BATCH + 1 + MAX_ATTEMPTS);
            asked.extend(round);
        }
        assert_eq!(asked.len(), peers.len());
    }

    #[test]
    fn disk_pressure_removes_past_deploys_but_not_an_upload() {
        let [past, upload] = ["a", "b"].map(|it| model::built_image::name("app", &it.repeat(64)));
        let (mut catalog, node, none) =
            (ImageCatalog::default(), NodeId::default(), BTreeSet::new());
        catalog.observe(node, vec![past.clone(), upload]);
        assert!(catalog.surplus(&[past.clone()].into(), |_| true).is_empty());
        catalog.expire(&none, Timestamp(1));
        assert!(catalog.surplus(&none, |_| false).is_empty());
        assert_eq!(catalog.surplus(&none, |_| true), [(node, past)]);
    }

    #[test]
    fn pulled_image_is_needed_in_any_spelling() {
        let mut world = crate::test_kit::TestCluster::with_workers(1);
        world.create(r#"{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"nginx:latest"}}}"#);
        let pulled =
            ["docker.io/library/nginx", "nginx:1", "nginx:latest@sha256:0"].map(str::to_owned);
        assert_eq!(Vec::from_iter(needed_among(&world.state, pulled.clone().into())), pulled[..1]);
    }
}
