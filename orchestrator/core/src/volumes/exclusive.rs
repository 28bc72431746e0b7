//! Finds the tasks of a node that another cannot run beside, because of exclusive mounts.
//!
//! Templates are compared unexpanded, so the answer is the same for every slot. Data with a
//! placeholder of the task is the slot's own, and the agent catches names that collide anyway.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::exclusive::{WriteClaim, claims, exclusive_mounts};
use model::object::{Service, Task, Template, TemplateVersion};
use model::{Desired, NodeId, ServiceId};

use crate::released::level2;
use crate::{State, is_live};

/// What all tasks of one template write to.
pub(crate) struct TemplateClaims {
    service: ServiceId,
    claims: Vec<WriteClaim>,
}

impl TemplateClaims {
    pub(crate) fn of(service: ServiceId, template: &Template) -> TemplateClaims {
        let all = claims(&template.task).map(|(_, claim)| claim);
        let claims = all.filter(|claim| !has_placeholder(claim, ".Task.")).collect();
        TemplateClaims { service, claims }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.claims.is_empty()
    }

    /// The first of these claims that conflicts with one of the others.
    pub(crate) fn conflict(&self, state: &State, others: &TemplateClaims) -> Option<&WriteClaim> {
        let allows_sidecars = self.service != others.service && level2::allows_sidecars(state);
        self.claims.iter().find(|own| {
            let is_paired =
                |other: &WriteClaim| own.is_sidecar_of(other) || other.is_sidecar_of(own);
            others
                .claims
                .iter()
                .any(|it| own.conflicts_with(it) && !(allows_sidecars && is_paired(it)))
                && (self.service == others.service || !has_placeholder(own, ".Service."))
        })
    }

    /// A task that stays on the node and conflicts. One that is stopping only delays the start.
    pub(crate) fn holder<'s>(
        &self,
        state: &'s State,
        node: NodeId,
        stays: impl Fn(&Task) -> bool,
    ) -> Option<(&'s Task, &WriteClaim)> {
        let mut seen = BTreeSet::new();
        state.tasks_on(node).map(Arc::as_ref).find_map(|task| {
            if !is_live(task) || !stays(task) || !seen.insert((task.service, task.template)) {
                return None;
            }
            let template = state.template_of(task)?;
            Some((task, self.conflict(state, &TemplateClaims::of(task.service, template))?))
        })
    }
}

fn has_placeholder(claim: &WriteClaim, of: &str) -> bool {
    claim.path.to_str().is_some_and(|path| path.contains("{{") && path.contains(of))
}

/// Whether tasks of this template have an exclusive mount.
pub(crate) fn is_exclusive(service: &Service, version: TemplateVersion) -> bool {
    service.templates.get(&version).is_some_and(|it| exclusive_mounts(&it.task).next().is_some())
}

/// Whether the task is told to stop, and may have kept another off its node until then.
pub(crate) fn releases_data(state: &State, task: &Task) -> bool {
    let template = || state.template_of(task);
    task.desired > Desired::Running
        && template().is_some_and(|it| it.task.mounts().any(|mount| mount.is_writable_data()))
}
