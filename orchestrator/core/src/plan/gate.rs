//! Decides whether a prepared task may start, and if not, why.

use std::collections::BTreeMap;

use model::Timestamp;
use model::object::{Restarts, Service, Slot, TemplateVersion};
use model::reason::Reason;
use model::spec::{Dependency, DependencyCondition};

use super::builder::PlanBuilder;
use crate::volumes::{self, mounts};
use crate::{State, dependencies, one_shot};

/// The start conditions of one service, during one plan.
pub(super) struct Gate<'a> {
    state: &'a State,
    service: &'a Service,
    now: Timestamp,
    /// The same for every slot, and found by visiting all tasks of the dependencies.
    unmet: BTreeMap<TemplateVersion, Option<Reason>>,
}

impl<'a> Gate<'a> {
    /// Tasks of `stable`, the old template of a held update, wait for no dependency.
    pub(super) fn new(
        plan_builder: &PlanBuilder<'a>,
        service: &'a Service,
        stable: Option<TemplateVersion>,
    ) -> Self {
        let unmet = stable.into_iter().map(|template| (template, None)).collect();
        Gate { state: plan_builder.state, service, now: plan_builder.now, unmet }
    }

    /// Why the next task of a slot cannot start.
    ///
    /// Dependencies hold back only slots in which nothing has run yet: a restart must not wait for
    /// one that is briefly unavailable. An update waits before it creates its tasks.
    pub(super) fn closed(
        &mut self,
        template: TemplateVersion,
        not_before: Option<Timestamp>,
        before: Restarts,
        old_stopping: bool,
    ) -> Option<Reason> {
        let (state, service) = (self.state, self.service);
        let is_leased = state.lease(&service.spec.name).is_some();
        if old_stopping || one_shot::has_stopping_namesake(state, service) || is_leased {
            return Some(Reason::OldTaskStopping);
        }
        if let Some(until) = not_before.filter(|at| *at > self.now) {
            return Some(Reason::BackOff { until, failures: before.in_a_row });
        }
        if before.has_run {
            return None;
        }
        let find = || dependencies::unmet_at_start(state, service, template).map(reason);
        self.unmet.entry(template).or_insert_with(find).clone()
    }

    /// The unmet dependency for which a slot's first task gets no node yet. Creating its container
    /// would fill a shared volume from the wrong image, or make a directory in place of a file
    /// that the dependency is going to write.
    pub(super) fn delays_creation(
        &mut self,
        version: TemplateVersion,
        slot: Slot,
    ) -> Option<Reason> {
        let (state, service) = (self.state, self.service);
        if service.spec.depends_on.is_empty()
            || state.tasks_in(service.id, slot).any(|it| it.has_run())
        {
            return None;
        }
        let closed = self.closed(version, None, Restarts::default(), false);
        let reason = closed.filter(|it| matches!(it, Reason::Dependency { .. }))?;
        let own = volumes::names(service, service.templates.get(&version)?, slot, None);
        let others = dependencies::transitive(state, service).into_iter();
        let others = others.filter_map(|it| state.service_named(&it.service));
        let mut theirs = others.flat_map(|it| mounts::of_service(it).into_keys());
        theirs
            .any(|it| own.iter().any(|own| own.contains(&it) || it.contains(own)))
            .then_some(reason)
    }
}

fn reason(unmet: &Dependency) -> Reason {
    Reason::Dependency {
        service: unmet.service.clone(),
        condition: match unmet.condition {
            DependencyCondition::Started => "service_started",
            DependencyCondition::Healthy => "service_healthy",
            DependencyCondition::CompletedSuccessfully => "service_completed_successfully",
        }
        .to_owned(),
    }
}
