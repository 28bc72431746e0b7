//! Keeps a sidecar beside the database that it ran with before that one's volume became exclusive.
//!
//! Otherwise whichever of the two ended first would wait for the other forever. Templates change in
//! place, so no task is replaced, and the spec stays as its author wrote it.

use std::sync::Arc;

use model::TaskState;
use model::exclusive::{ServerEvidence, WriteClaim, claims, label};
use model::object::{Service, Template, TemplateVersion};
use model::spec::ContainerSpec;

use crate::{State, Transaction};

/// A running task's claim to data.
pub(crate) struct Writer<'a> {
    pub(crate) service: &'a Service,
    container: &'a ContainerSpec,
    target: &'a str,
    claim: WriteClaim,
}

/// The writers that run together on a node although their claims conflict, each pair in both orders.
pub(crate) fn rivals(state: &State) -> Vec<[Arc<Writer<'_>>; 2]> {
    let mut pairs = Vec::new();
    for node in state.nodes() {
        let running = state.tasks_on(node.id).filter(|it| it.status.state == TaskState::Running);
        let all = Vec::from_iter(
            running.filter_map(|it| writers(state.service(it.service)?, it.template)).flatten(),
        );
        for (own, other) in all.iter().flat_map(|own| all.iter().map(move |other| (own, other))) {
            if own.service.id != other.service.id && own.claim.conflicts_with(&other.claim) {
                pairs.push([own.clone(), other.clone()]);
            }
        }
    }
    pairs
}

/// The same for services that have never had to wait for each other, whether they run now or not.
fn possible_rivals(state: &State) -> Vec<[Arc<Writer<'_>>; 2]> {
    let all =
        Vec::from_iter(state.live_services().filter_map(|it| writers(it, it.template)).flatten());
    let exclusive = all.iter().filter(|it| it.claim.conflicts_with(&it.claim));
    let pairs = exclusive.flat_map(|own| all.iter().map(move |other| [own.clone(), other.clone()]));
    pairs
        .filter(|[own, other]| {
            own.service.id != other.service.id && own.claim.conflicts_with(&other.claim)
        })
        .collect()
}

fn writers(
    service: &Service,
    template: TemplateVersion,
) -> Option<impl Iterator<Item = Arc<Writer<'_>>>> {
    let spec = &service.templates.get(&template)?.task;
    let container = spec.container_spec.as_ref()?;
    let known = claims(spec).filter(|(mount, _)| !mount.source.contains("{{"));
    Some(known.map(move |(mount, claim)| {
        Arc::new(Writer { service, container, target: &mount.target, claim })
    }))
}

/// Declares the mount as not exclusive in the templates that are no more of a server than `seen`.
fn share(service: &mut Service, target: &str, seen: ServerEvidence) {
    for template in service.templates.values_mut() {
        let Some(container) = &template.task.container_spec else { continue };
        if ServerEvidence::of(container) <= seen
            && !container.labels.contains_key(&label(target))
            && container.mounts.iter().any(|it| it.target == target)
        {
            let Template { task, sidecar_mounts, .. } = Arc::make_mut(template);
            task.container_spec
                .get_or_insert_default()
                .labels
                .insert(label(target), "false".into());
            sidecar_mounts.push(target.to_owned());
        }
    }
}

/// Gives a new template what the earlier ones share.
pub(crate) fn keep(service: &mut Service) {
    let shared = service.templates.values().filter(|it| !it.sidecar_mounts.is_empty());
    for template in Vec::from_iter(shared.cloned()) {
        let Some(seen) = template.task.container_spec.as_ref().map(ServerEvidence::of) else {
            continue;
        };
        template.sidecar_mounts.iter().for_each(|target| share(service, target, seen));
    }
}

impl Transaction<'_> {
    /// If it is not evident which of the two is the server, both stay exclusive.
    pub(crate) fn record_sidecars(&mut self, includes_idle: bool) {
        let before = self.state.clone();
        let mut pairs = rivals(&before);
        if includes_idle {
            pairs.extend(possible_rivals(&before));
        }
        for [own, other] in pairs {
            if own.claim.is_sidecar_of(&other.claim)
                && let Some(service) = self.state.service(own.service.id)
            {
                let mut service = Service::clone(service);
                share(&mut service, own.target, ServerEvidence::of(own.container));
                self.put_service(service);
            }
        }
    }

    /// Lets the service share that mount as it is now.
    pub(crate) fn record_sidecar(&mut self, name: &str, target: &str) {
        let Some(mut service) = self.state.service_named(name).map(|it| Service::clone(it)) else {
            return;
        };
        if let Some(seen) = service.task().container_spec.as_ref().map(ServerEvidence::of) {
            share(&mut service, target, seen);
            self.put_service(service);
        }
    }
}
