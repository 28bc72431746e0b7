//! Stores which specs and revisions have served, and how updates have answered.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::object::{
    AnswerBaseline, AnswerVerdict, Answers, AutomationStatus, DeployOutcome, DeploySpec, Goal,
    Operation, OperationKind, RollbackCause, RolloutKind, RolloutState, RouteAnswers, Service,
    StackRevision, Task, Version,
};
use model::spec::{DependencyCondition, ServiceSpec, UpdateConfig};
use model::{Millis, ServiceId, Timestamp};

use super::transaction::Transaction;
use super::{State, template_for};
use crate::released::level3;
use crate::specs::{has_failed_update, replicas, unscaled, with_defaults};

/// For so long after a rollout, the requests that it held or cut distort the service's history.
const AFTERMATH: Millis = Millis::from_secs(300);

/// What a new rollout takes over from the last one, if that is recent, has failed by its answers, or is
/// replaced before they were found good.
pub(super) fn first_answers(
    service: &Service,
    rollback: Option<RollbackCause>,
    now: Timestamp,
) -> Option<Answers> {
    let last = service.rollout.as_ref()?;
    let bad = last.answers.as_deref().cloned()?;
    let fresh = Answers { verdict: Default::default(), requests: 0, errors: 0, ..bad.clone() };
    if let Some(end) = last.ended_at.filter(|it| now.since(*it) < AFTERMATH)
        && last.state == RolloutState::Completed
        && rollback.is_none()
        && bad.requests > 0
        && !bad.are_worse()
    {
        // The better figures count: the others may show an ended outage, or the change of tasks.
        let is_better = bad.errors.saturating_mul(bad.old_requests)
            <= bad.old_errors.saturating_mul(bad.requests);
        let (old_requests, old_errors) =
            if is_better { (bad.requests, bad.errors) } else { (bad.old_requests, bad.old_errors) };
        let baseline = AnswerBaseline::Since(end);
        return Some(Answers { old_requests, old_errors, baseline, ..fresh });
    }
    let is_unproven = match bad.verdict {
        AnswerVerdict::Good => false,
        // A pause may last for days, in which only the old version answers.
        AnswerVerdict::Unobserved if bad.baseline == AnswerBaseline::Recent => {
            last.state == RolloutState::Running
        }
        _ => true,
    };
    let is_superseded = rollback.is_none() && last.kind == RolloutKind::Update;
    let has_undone = last.kind == RolloutKind::Rollback && bad.baseline != AnswerBaseline::Recent;
    if !(bad.are_worse() || has_undone || (is_unproven && is_superseded)) {
        return None;
    }
    let baseline = match (rollback, last.kind, last.state) {
        (Some(RollbackCause::Failure), ..) => return Some(bad),
        (Some(_), ..) => AnswerBaseline::Since(now),
        (None, RolloutKind::Rollback, _) => AnswerBaseline::Since(last.ended_at.unwrap_or(now)),
        // Its errors were accepted.
        (None, RolloutKind::Update, RolloutState::Completed) => return None,
        (None, RolloutKind::Update, _) => AnswerBaseline::Inherited,
    };
    Some(Answers { baseline, ..fresh })
}

/// Whether its trial has ended in a promotion that left its answers to be judged.
fn has_switched(service: &Service) -> bool {
    let status = AutomationStatus::in_force(service);
    status.trial.is_none()
        && status.trial_end.is_some_and(|it| !it.aborted)
        && service.rollout.as_ref().is_some_and(|it| it.answers.is_some())
}

impl State {
    /// How long the service's new tasks are watched. A deploy may ask for more than `config`.
    pub(crate) fn monitor_time(&self, service: &Service, config: &UpdateConfig) -> Millis {
        config.effective_monitor().max(self.verify_time(service).unwrap_or_default())
    }

    /// The longest time that a deploy of the service's spec asks for, while that deploy or its
    /// revision has no outcome.
    pub(crate) fn verify_time(&self, service: &Service) -> Option<Millis> {
        let (name, pending) = (&service.spec.name, self.stack(service.spec.stack()?)?.pending());
        let open = self.all_operations().filter(|it| {
            !it.step.phase.is_final()
                || pending.is_some_and(|revision| revision.at <= it.created_at)
        });
        let asked = open.filter_map(|it| match &it.spec.kind {
            OperationKind::Deploy(it)
                if it.services.contains_key(name) && !it.replaced.contains(name) =>
            {
                it.verify
            }
            _ => None,
        });
        asked.max()
    }

    /// The last operation that has deployed the revision.
    pub(crate) fn last_deploy(&self, stack: &str, number: u64) -> Option<&Arc<Operation>> {
        self.all_operations().rfind(|it| {
            matches!(&it.spec.kind, OperationKind::Deploy(it) if it.stack == stack && it.revision == number)
        })
    }

    /// The services whose rollout is running.
    pub(crate) fn updating(&self) -> impl Iterator<Item = ServiceId> {
        self.index.updating.iter().copied()
    }

    /// The other services of its stack.
    pub(crate) fn siblings<'a>(
        &'a self,
        service: &'a Service,
    ) -> impl Iterator<Item = &'a Service> {
        let all = service.spec.stack().into_iter().flat_map(move |it| self.stack_services(it));
        all.map(Arc::as_ref).filter(move |it| it.id != service.id && it.removed.is_none())
    }

    /// Whether the requests of the routed service `front` may need the other, without `depends_on`.
    pub(crate) fn is_behind(&self, service: &Service, front: &Service) -> bool {
        service.spec.stack().is_some_and(|it| front.spec.stack() == Some(it))
            && service.job.is_none()
            && !service.settings.is_scheduled
            && !self.is_routed(&service.spec)
            && !self.is_awaited(service)
    }

    /// The services whose requests show how an update does: its own, or else the routed ones of its
    /// stack, such as its web server. An old version may not read
    /// what a new one has written, so a database has none.
    pub(crate) fn witnesses(&self, service: &Service) -> Vec<ServiceId> {
        if self.is_routed(&service.spec) {
            return vec![service.id];
        }
        let began = |it: &Service| it.rollout.as_ref().map(|it| it.started_at);
        let containers = self.tasks_of(service.id).filter_map(|it| it.status.container.as_ref());
        let mut anonymous = containers.flat_map(|it| &it.anonymous_volumes);
        if model::exclusive::exclusive_mounts(service.task()).next().is_some()
            || anonymous.any(|path| model::exclusive::is_database(service.task(), path))
        {
            return Vec::new();
        }
        let own = self
            .siblings(service)
            .filter(|it| self.is_routed(&it.spec) && self.is_behind(service, it));
        let image = |it: &Service| it.task().container_spec.as_ref().map(|it| it.image.clone());
        let is_unchanged = |it: &Service| !it.has_open_rollout() && began(it) < began(service);
        let needs_it =
            |it: &Service| it.spec.depends_on.iter().any(|it| it.service == service.spec.name);
        // An app that changes with its worker is no proxy of it, and answers for the image itself.
        let (dependents, others): (Vec<&Service>, _) = own
            .filter(|it| is_unchanged(it) || needs_it(it) || image(it) != image(service))
            .filter(|it| Some(it.meta.created_at) < began(service))
            .partition(|it| needs_it(it));
        // The requests of an unrelated site would dilute the errors.
        let chosen = if dependents.is_empty() { others } else { dependents };
        chosen.into_iter().map(|it| it.id).collect()
    }

    /// The other services that are judged by the same requests. An error may come from any.
    pub(crate) fn partners<'a>(&'a self, service: &'a Service) -> Vec<&'a Service> {
        let witnesses = self.witnesses(service);
        self.siblings(service)
            .filter(|it| self.witnesses(it).iter().any(|id| witnesses.contains(id)))
            .collect()
    }

    /// The answers in words. Bad ones name the partners that have changed too.
    pub(crate) fn describe_answers(&self, service: &Service, answers: &Answers) -> String {
        let is_routed = |it: &Service| self.is_routed(&it.spec);
        if answers.requests == 0 && !self.siblings(service).chain([service]).any(is_routed) {
            return "its answers are not judged, now or by `swarmctl status`, because they pass no \
                    HTTP route; for that, give it a health check or `x-routes`"
                .to_owned();
        }
        if answers.are_worse() && answers.predates_loss {
            return format!(
                "{answers}; the cause may also be a dependency that is down with its node (to \
                 accept that, deploy once with `failure_action: continue`)"
            );
        }
        let rejected = service.outcomes.rejected.as_ref().filter(|_| answers.are_worse());
        let Some(&(began, _)) = rejected else { return answers.to_string() };
        let changed = self
            .partners(service)
            .into_iter()
            .filter(|it| it.rollout.as_ref().is_some_and(|it| it.started_at >= began));
        let names = Vec::from_iter(changed.map(|it| it.spec.name.as_str())).join(" or ");
        if names.is_empty() {
            answers.to_string()
        } else {
            format!("{answers}; the cause may also be the update of {names}")
        }
    }

    /// Whether the service's last rollout is judged by its answers. A canary has its own trial,
    /// unless that has shown nothing.
    pub(crate) fn judges_answers(&self, service: &Service) -> bool {
        service.rollout.as_ref().is_some_and(|it| it.kind == RolloutKind::Update)
            && self.measures_answers(service)
    }

    /// Whether the answers during its rollouts are recorded. Those of a rollback are only reported.
    pub(crate) fn measures_answers(&self, service: &Service) -> bool {
        // An automatic rollback reports why the update has failed.
        service.rollout.as_ref().is_some_and(|it| it.cause != Some(RollbackCause::Failure))
            && (service.settings.canary.is_none() || has_switched(service))
            && !level3::judges_by_convergence(self)
            && !service.settings.is_scheduled
            && !self.is_awaited(service)
            && !self.witnesses(service).is_empty()
    }

    /// Whether the task has the last version that has served.
    pub(crate) fn has_previous_version(&self, service: &Service, task: &Task) -> bool {
        let both = service.last_served_spec().zip(service.templates.get(&task.template));
        both.is_some_and(|(spec, known)| {
            *known.as_declared().as_ref().unwrap_or(known) == template_for(self, spec)
        })
    }

    /// Whether its update is paused for failed tasks, although only new ones are left and all serve.
    pub(crate) fn has_recovered(&self, service: &Service) -> bool {
        let is_well = |task: &Task| {
            let ports = task.status.container.as_ref().and_then(|it| it.port_status.as_ref());
            service.is_current(task.template)
                && self.serves(task)
                && ports.is_none_or(|it| it.closed.is_empty())
        };
        has_failed_update(service)
            && service.removed.is_none()
            && !service.answers().is_some_and(Answers::are_worse)
            && !level3::judges_by_convergence(self)
            && self.wanted_tasks(service.id).all(is_well)
    }

    /// Whether another service waits for it to complete. It answers no request then.
    pub(crate) fn is_awaited(&self, service: &Service) -> bool {
        let others = self.dependents(&service.spec.name).filter_map(|id| self.service(id));
        others.flat_map(|it| &it.spec.depends_on).any(|it| {
            it.service == service.spec.name
                && it.condition == DependencyCondition::CompletedSuccessfully
        })
    }
}

impl Transaction<'_> {
    /// Judges again the stack's updates that are paused for their answers, whose errors stay on record,
    /// or have recovered. One that has old tasks left stays paused, because it would replace them.
    pub(super) fn retry_updates(&mut self, stack: &str) {
        let blamed = self.state.stack_services(stack).filter(|it| {
            it.answers().is_some_and(Answers::are_worse)
                && it.removed.is_none()
                && self.state.judges_answers(it)
                && self.state.wanted_tasks(it.id).all(|task| it.is_current(task.template))
        });
        let recovered = self.state.stack_services(stack).filter(|it| self.state.has_recovered(it));
        let blamed = Vec::from_iter(blamed.chain(recovered).map(|it| Service::clone(it)));
        for mut service in blamed {
            let mut fresh = first_answers(&service, None, self.now).unwrap_or_default();
            if let Some(bad) = service.answers() {
                (fresh.requests, fresh.errors) = (bad.requests, bad.errors);
            }
            let is_blamed = service.answers().is_some_and(Answers::are_worse);
            if let Some(rollout) = &mut service.rollout
                && rollout.state == RolloutState::Paused
            {
                rollout.state = RolloutState::Running;
                "update in progress".clone_into(&mut rollout.message);
                if is_blamed {
                    rollout.answers =
                        Some(Box::new(Answers { verdict: AnswerVerdict::Doubtful, ..fresh }));
                } else {
                    rollout.start_afresh();
                }
                self.put_service(service);
            }
        }
    }

    /// Judges again the routes that have failed the revision.
    pub(super) fn retry_routes(&mut self, stack: &str, number: u64) {
        let revision = self.state.stack(stack).and_then(|it| it.revision(number));
        if revision.is_some_and(|it| it.terms.has_route(AnswerVerdict::Worse)) {
            self.edit_revision(stack, number, |it| {
                for route in it.terms.routes.values_mut().filter(|it| it.answers.are_worse()) {
                    (route.answers.verdict, route.is_retried) = (AnswerVerdict::Doubtful, true);
                }
            });
        }
    }

    pub(super) fn record_routes(
        &mut self,
        stack: &str,
        number: u64,
        routes: &BTreeMap<String, RouteAnswers>,
    ) {
        let revision = self.state.stack(stack).and_then(|it| it.revision(number));
        // The verdicts of a served revision stand, but for those that later visitors complete.
        let is_open = |(name, old): (&String, &RouteAnswers)| {
            matches!(old.answers.verdict, AnswerVerdict::Unobserved | AnswerVerdict::Worse)
                || routes.get(name) == Some(old)
        };
        if revision.is_some_and(|it| !it.may_have_served() || it.terms.routes.iter().all(is_open)) {
            self.edit_revision(stack, number, |it| it.terms.routes.clone_from(routes));
        }
    }

    pub(super) fn record_answers(
        &mut self,
        id: ServiceId,
        started_at: Timestamp,
        answers: &Answers,
    ) {
        let Some(service) = self.state.live_service(id) else { return };
        let mut service = Service::clone(service);
        if let Some(rollout) = &mut service.rollout
            && (rollout.started_at, rollout.state) == (started_at, RolloutState::Running)
        {
            if answers.are_worse() {
                service.outcomes.rejected = Some((started_at, answers.clone()));
            }
            rollout.answers = Some(Box::new(answers.clone()));
            self.put_service(service);
        }
    }

    /// Makes no update stale. It is a change only if nodes must stop leading to starting tasks.
    pub(super) fn record_served(&mut self, id: ServiceId, version: Version) {
        let service = self.state.service(id).filter(|service| service.meta.version == version);
        if let Some(service) = service {
            let concerns_nodes = crate::one_shot::awaits_setup(self.state, service);
            let mut service = Service::clone(service);
            service.outcomes.has_served = true;
            if concerns_nodes {
                self.put_service(service);
            } else {
                self.state.services.insert(id, Arc::new(service));
            }
        }
    }

    /// Success is final, so a failure after it is noted beside it. A failure is stored only for a
    /// revision that can no longer recover.
    pub(super) fn record_outcome(&mut self, stack: &str, number: u64, outcome: DeployOutcome) {
        match self.state.stack(stack).and_then(|history| history.revision(number)?.outcome) {
            Some(DeployOutcome::Served) if outcome == DeployOutcome::Failed => {
                self.edit_revision(stack, number, |it| it.terms.has_only_failed = true);
            }
            None | Some(DeployOutcome::Served) => {}
            Some(DeployOutcome::Pending) if outcome == DeployOutcome::Failed => {}
            Some(_) => self.set_outcome(stack, number, outcome),
        }
    }

    /// Whether what converges from now on is something else than was deployed. It is not after a
    /// restart or scaling, unless a user, and not a controller's step, stops a spec that has yet to serve.
    pub(super) fn replaces(
        &self,
        old: &Service,
        new: &ServiceSpec,
        is_undone: bool,
        is_step: bool,
    ) -> bool {
        if let Some(replaces) = level3::replaces(self, old, new) {
            return replaces;
        }
        let unscaled = unscaled(&old.spec, new);
        let stops = replicas(new) == Some(0) && replicas(&old.spec) > Some(0);
        with_defaults(if is_undone { new } else { &unscaled }) != with_defaults(&old.spec)
            || (stops && !old.outcomes.has_served && !is_step)
    }

    /// Ends the pending revision that asked for `old`, and its deploys.
    pub(super) fn end_revision(&mut self, old: &ServiceSpec, how: DeployOutcome) {
        let Some(stack) = old.stack() else { return };
        self.end_deploys(&old.name);
        let Some(revision) = self.state.stack(stack).and_then(|it| it.pending()) else { return };
        if revision.request.services.iter().any(|it| it.name == old.name)
            && !revision.terms.ceded.contains(&old.name)
        {
            let number = revision.number;
            self.set_outcome(stack, number, how);
        }
    }

    /// The revisions that have changed the service since its tasks last got another version.
    fn changed_by(&self, spec: &ServiceSpec) -> Vec<u64> {
        let history = spec.stack().and_then(|it| self.state.stack(it));
        let revisions = history.into_iter().flat_map(|it| &it.revisions);
        revisions.filter(|it| it.terms.changed.contains(&spec.name)).map(|it| it.number).collect()
    }

    /// Whether the stack's newest revision has left the service as an earlier one made it.
    pub(super) fn is_inherited(&self, spec: &ServiceSpec) -> bool {
        let newest = spec.stack().and_then(|it| self.state.stack(it)?.newest());
        self.changed_by(spec).pop().zip(newest).is_some_and(|(last, newest)| last < newest.number)
    }

    /// No revision answers for the service from now on. Those whose unfinished change is undone are
    /// rolled back, even if another deploy has followed them.
    pub(super) fn end_version(&mut self, old: &ServiceSpec, is_undone: bool) {
        let Some(stack) = old.stack() else { return };
        for number in self.changed_by(old) {
            self.edit_revision(stack, number, |it| {
                it.terms.changed.remove(&old.name);
                if is_undone && it.outcome == Some(DeployOutcome::Superseded) {
                    it.outcome = Some(DeployOutcome::RolledBack);
                }
            });
        }
    }

    /// Whether the deploy can go on without the service, which it has found serving and left alone.
    /// One with failures cannot: the change may be their fix, and its revision would pass for good.
    fn can_cede(&self, deploy: &DeploySpec, name: &str) -> bool {
        let state = &*self.state;
        let revision = state.stack(&deploy.stack).and_then(|it| it.revision(deploy.revision));
        let Some((revision, service)) = revision.zip(state.service_named(name)) else {
            return false;
        };
        let changed = revision.terms.changed.iter().filter_map(|it| state.service_named(it));
        !deploy.is_repeated
            && matches!(deploy.services.get(name), Some((Goal::Rest, _)))
            && !revision.terms.changed.contains(name)
            && service.outcomes.has_served
            && !state.is_awaited(service)
            && changed.flat_map(|it| state.wanted_tasks(it.id)).all(|it| it.restarts.in_a_row == 0)
            && revision
                .terms
                .routes
                .values()
                .all(|it| it.answers.errors == 0 || it.answers.verdict == AnswerVerdict::Good)
    }

    /// Lets the deploys that wait for the service fail, or go on without it.
    fn end_deploys(&mut self, service: &str) {
        let open = self.state.all_operations().filter(|it| !it.step.phase.is_final());
        for mut operation in Vec::from_iter(open.cloned()) {
            if let OperationKind::Deploy(it) = &mut Arc::make_mut(&mut operation).spec.kind
                && it.services.contains_key(service)
                && !it.replaced.contains(service)
            {
                if self.can_cede(it, service) {
                    it.services.remove(service);
                    self.edit_revision(&it.stack, it.revision, |it| {
                        it.terms.ceded.insert(service.to_owned());
                    });
                } else {
                    it.replaced.insert(service.to_owned());
                }
                self.state.operations.insert(operation.number, operation);
            }
        }
    }

    pub(super) fn set_outcome(&mut self, stack: &str, number: u64, outcome: DeployOutcome) {
        self.edit_revision(stack, number, |it| it.outcome = Some(outcome));
    }

    fn edit_revision(&mut self, stack: &str, number: u64, edit: impl FnOnce(&mut StackRevision)) {
        let Some(history) = self.state.stacks.get_mut(stack).map(Arc::make_mut) else { return };
        if let Some(revision) = history.revisions.iter_mut().find(|it| it.number == number) {
            edit(Arc::make_mut(revision));
        }
    }
}
