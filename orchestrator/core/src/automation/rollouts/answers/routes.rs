//! Judges a deploy by what the visitors of each routed service get once its changes are done.
//!
//! It asks for no cause and acts on no service, so it holds for any kind of change.

use std::collections::{BTreeMap, BTreeSet};

use model::automation::AlertLimits;
use model::object::{
    AnswerBaseline, AnswerVerdict, Answers, DeployOutcome, IncidentKind, OperationKind,
    RouteAnswers, RouteUsage, Service, StackRevision,
};
use model::wire::traffic::{
    OUTAGE_ERRORS, RequestOutcomes, RequestStats, RouteTraffic, ServiceTraffic, TrafficSteps,
};
use model::{Desired, Millis, NodeId, ServiceId, TaskState, Timestamp};

use super::endpoints::Change;
use super::losses::{DependencyLoss, is_down};
use super::{
    GAP, RECENT, Window, error_rate, expects_requests, has_found_outage, last_requests, overdue,
    requests_before, retried,
};
use crate::automation::rollouts::evidence::{Evidence, Round, allowed, figures, grade};
use crate::automation::traffic::{DEAD_ROUTE, LOST_PAGES, PAGES, Traffic, lacks_pages};
use crate::command::{Batch, Command};
use crate::{State, outcomes};

/// The wait for figures if no node has any.
const PATIENCE: Millis = Millis::from_secs(15);
/// The longest wait for one of several routes of a service.
const MAX_RULE_DOUBT: Millis = Millis::from_secs(120);

/// What was measured of each route, by its service and the revision. A new leader measures again.
#[derive(Debug, Default)]
pub(crate) struct Routes(BTreeMap<(ServiceId, u64), Watch>);

#[derive(Debug, Default)]
struct Watch {
    window: Window,
    judged_at: Timestamp,
    has_figures: bool,
    /// A request has ended or hung after the warm-up.
    has_warm_requests: bool,
    /// A page was served, which has ended the deploy's gap.
    has_served: bool,
    /// The dead ends, such as a 404, that have counted as errors.
    dead_ends: u64,
    /// All pages and dead ends. A body may end a round after it has begun.
    pages: u64,
    begun_dead_ends: u64,
    /// The last reading of each of its routes, and when that was.
    rules: BTreeMap<String, RouteTraffic>,
    read_at: Timestamp,
    tallies: BTreeMap<String, Tally>,
}

/// The requests of one rule since the changes were done.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    all: RequestOutcomes,
    warm: RequestOutcomes,
    /// Those that were served since the last error.
    streak: u64,
    pages: u64,
    /// Only if it had pages before.
    dead_ends: u64,
}

impl Tally {
    fn add(&mut self, new: &RouteTraffic, had_pages: bool, is_warm: bool) {
        self.pages += new.pages;
        self.dead_ends += if had_pages { new.dead_ends } else { 0 };
        let mut outcomes = new.outcomes;
        if lacks_pages(self.pages, self.dead_ends) {
            (outcomes.served, outcomes.errors) = (new.pages, outcomes.errors + new.dead_ends);
        }
        self.all.add(outcomes, None);
        if is_warm {
            self.warm.add(outcomes, None);
        }
        self.streak = if outcomes.failed() > 0 { 0 } else { self.streak + outcomes.served };
    }
}

/// A revision that is being judged.
struct Deploy<'a> {
    state: &'a State,
    stack: &'a str,
    revision: &'a StackRevision,
    is_applied: bool,
}

/// Those that lack a baseline, or whose changes are done.
fn deploys(state: &State, now: Timestamp) -> Vec<Deploy<'_>> {
    let pending = state.stacks().filter_map(|it| Some((it.name.as_str(), it.pending()?.number)));
    let running = state.all_operations().filter_map(|it| match &it.spec.kind {
        OperationKind::Deploy(own) if !it.step.phase.is_final() => {
            Some((own.stack.as_str(), own.revision))
        }
        _ => None,
    });
    let open = BTreeSet::from_iter(pending.chain(running)).into_iter();
    Vec::from_iter(open.filter_map(|(stack, number)| {
        let revision: &StackRevision = state.stack(stack)?.revision(number)?;
        let terms = &revision.terms;
        if terms.routes.is_empty()
            || terms.has_route(AnswerVerdict::Worse)
            || !matches!(revision.outcome?, DeployOutcome::Pending | DeployOutcome::Superseded)
        {
            return None;
        }
        let is_applied = outcomes::is_applied(state, revision, now);
        (is_applied || terms.routes.values().any(|it| it.usage.is_none())).then_some(Deploy {
            state,
            stack,
            revision,
            is_applied,
        })
    }))
}

pub(crate) fn are_due(state: &State, now: Timestamp) -> bool {
    !deploys(state, now).is_empty()
}

/// The services whose traffic is needed, and those whose history is.
pub(crate) fn needed(state: &State, now: Timestamp) -> (Vec<ServiceId>, BTreeSet<ServiceId>) {
    let (mut all, mut unknown) = (Vec::new(), BTreeSet::new());
    for (name, route) in deploys(state, now).iter().flat_map(|it| &it.revision.terms.routes) {
        let id = state.service_named(name).map(|it| it.id);
        all.extend(id);
        unknown.extend(id.filter(|_| route.usage.is_none()));
    }
    (all, unknown)
}

impl Routes {
    /// Records the baselines and the verdicts that this round has changed.
    pub(in crate::automation) fn decide(
        &mut self,
        state: &State,
        traffic: &Traffic,
        past: &BTreeMap<ServiceId, Vec<(NodeId, TrafficSteps)>>,
        now: Timestamp,
    ) -> Option<Batch> {
        // A restart or a step of the autoscaler only interrupts the measuring.
        self.0.retain(|_, it| now.since(it.judged_at) < GAP);
        let mut commands = Vec::new();
        for deploy in deploys(state, now) {
            let (stored, number) = (&deploy.revision.terms.routes, deploy.revision.number);
            let (mut routes, mut watches) = (BTreeMap::new(), Vec::new());
            for (name, route) in stored {
                let Some(service) = state.service_named(name) else { continue };
                let (key, mut route) = ((service.id, number), route.clone());
                if let Some(nodes) = past.get(&service.id).filter(|_| route.usage.is_none())
                    && (!nodes.is_empty() || now >= deploy.revision.at + PATIENCE)
                {
                    deploy.learn(service, &mut route, nodes);
                }
                if deploy.is_applied {
                    let mut watch = self.0.remove(&key).unwrap_or_else(|| Watch::new(now));
                    if let Some(counted) = traffic.services.get(&service.id) {
                        watch.measure(&deploy, service, &mut route, counted, traffic.span, now);
                    }
                    watch.judge(&deploy, service, &mut route, now);
                    watches.push((key, watch));
                }
                routes.insert(name.clone(), route);
            }
            // A deploy that is repeated starts afresh.
            if !routes.values().any(|it| it.answers.are_worse()) {
                self.0.extend(watches);
            }
            let gist = |it: &RouteAnswers| {
                (it.answers.verdict, it.answers.errors > 0, it.answers.old_errors, it.usage)
            };
            if routes.values().map(gist).ne(stored.values().map(gist)) {
                commands.push(Command::RecordRoutes {
                    stack: deploy.stack.to_owned(),
                    number,
                    routes,
                });
            }
        }
        (!commands.is_empty()).then_some(Batch { commands, base: None })
    }
}

impl Deploy<'_> {
    /// Takes the baseline from the nodes' history, which soon blurs the start of the deploy.
    fn learn(&self, service: &Service, route: &mut RouteAnswers, nodes: &[(NodeId, TrafficSteps)]) {
        let (nodes, at) = (Vec::from_iter(nodes.iter().map(|(_, it)| it)), self.revision.at);
        let (answers, mut window) = (&mut route.answers, Window::default());
        let (history, served) = last_requests(self.state, service, &nodes, answers.baseline, at);
        window.learn(history, served, answers);
        let past = window.past.take().unwrap_or_default();
        let old = window.expected(&past);
        (answers.old_requests, answers.old_errors) = (old.requests, old.errors);
        answers.old_overdue_percent = window.old_overdue_percent;

        let last = requests_before(&nodes, at, GAP);
        // An outage hides whether the site has pages.
        let span = if 2 * last.errors > last.requests { outcomes::ANSWERS_EXPIRE } else { GAP };
        let RequestStats { requests, errors, dead_ends, .. } = requests_before(&nodes, at, span);
        // The visitors may have come through a node that was just lost with its history.
        let all = self.state.proxying_nodes([service.id].into_iter());
        let is_partial = nodes.len()
            < all.filter(|it| it.status.takes_orders() || it.status.since + GAP > at).count();
        let least = u64::from(!is_partial);
        // The dead ends of a release that has lost the pages must not excuse the next.
        let revisions = self.state.stack(self.stack).into_iter().flat_map(|it| &it.revisions);
        let mut lately = revisions.filter(|it| at.since(it.at) < outcomes::ANSWERS_EXPIRE);
        let has_pages = requests.saturating_sub(errors + dead_ends) >= least.max(dead_ends)
            || lately.any(|it| {
                let route = it.terms.routes.get(&service.spec.name);
                route.is_some_and(|it| it.answers.are_worse() && it.dead_ends > 0)
            });
        let recent = requests_before(&nodes, at, RECENT);
        route.usage = Some(RouteUsage {
            has_visitors: recent.requests > 0,
            is_steady: (1..last.requests).contains(&recent.requests),
            has_pages,
            last_requests: recent.requests,
            last_errors: recent.errors,
        });
    }

    /// Its start, or that of the failed deploys before it, whose errors do not excuse it. A rollback
    /// may have left those, because it undoes no migration.
    fn doubted_since(&self, now: Timestamp) -> Timestamp {
        let revisions =
            self.state.stack(self.stack).into_iter().flat_map(|it| it.revisions.iter().rev());
        let unserved = revisions
            .filter(|it| it.rollback_to.is_none())
            .take_while(|it| !it.may_have_served() && now.since(it.at) < outcomes::ANSWERS_EXPIRE);
        unserved.map(|it| it.at).fold(self.revision.at, Ord::min)
    }

    /// Whether a task that is told to stop may still answer behind a proxy.
    fn has_old_tasks(&self) -> bool {
        let state = self.state;
        let behind = state
            .stack_services(self.stack)
            .filter(|it| it.removed.is_some() || !state.is_routed(&it.spec));
        behind.flat_map(|it| state.tasks_of(it.id)).any(|it| {
            it.desired > Desired::Running
                && it.status.state == TaskState::Running
                && !state.is_out_of_reach(it)
        })
    }

    /// Whether the file accepts the route's errors, or its service is down with a node.
    fn tolerates(&self, service: &Service, now: Timestamp) -> bool {
        let (state, terms) = (self.state, &self.revision.terms);
        let accepts = |it: &Service| it.spec.effective_update().failure_action == "continue";
        let changed = || terms.changed.iter().filter_map(|it| state.service_named(it));
        accepts(service)
            || (changed().next().is_some() && changed().all(|it| accepts(it)))
            || is_down(state, service, now)
    }

    /// The last requests before it. An update of the service that has passed was judged more closely.
    fn last_old(
        &self,
        service: &Service,
        route: &RouteAnswers,
        new: &RequestStats,
    ) -> RequestStats {
        let update = service.rollout.as_ref().filter(|it| it.started_at >= self.revision.at);
        let usage = route.usage.unwrap_or_default();
        match update.and_then(|it| it.answers.as_ref()).map(|it| it.verdict) {
            _ if route.is_retried => RequestStats::default(),
            Some(AnswerVerdict::Good | AnswerVerdict::Poor) => new.clone(),
            _ => figures(usage.last_requests, usage.last_errors),
        }
    }
}

/// What a route is held to. Without figures, one that has served pages is expected to go on so.
fn expected(route: &RouteAnswers) -> RequestStats {
    let least = u64::from(route.usage.is_some_and(|it| it.has_pages));
    figures(route.answers.old_requests.max(least), route.answers.old_errors)
}

impl Watch {
    fn new(now: Timestamp) -> Watch {
        Watch { window: Window { began: now, ..Window::default() }, ..Watch::default() }
    }

    fn measure(
        &mut self,
        deploy: &Deploy<'_>,
        service: &Service,
        route: &mut RouteAnswers,
        counted: &ServiceTraffic,
        span: Millis,
        now: Timestamp,
    ) {
        let Some(usage) = route.usage else { return };
        let (window, answers) = (&mut self.window, &mut route.answers);
        let forbidden = if route.has_new_guards && usage.has_pages { counted.forbidden } else { 0 };
        if counted.requests + counted.active + forbidden > 0
            || (usage.has_visitors && !self.has_figures)
        {
            window.requested_at = Some(now);
        }
        (self.has_figures, self.read_at) = (true, now);
        self.rules.clone_from(&counted.routes);
        window.endpoints.read(&[counted], now);
        if !self.has_served && now < window.began + GAP && deploy.has_old_tasks() {
            window.mixed_at = Some(now);
        }
        let start = window.mixed_at.unwrap_or(window.began);
        if now <= start + span {
            return;
        }

        let mut ended = counted.outcomes.unwrap_or_default();
        self.begun_dead_ends += if usage.has_pages { counted.dead_ends + forbidden } else { 0 };
        self.pages += counted.routes.values().map(|it| it.pages).sum::<u64>();
        let are_lost = lacks_pages(self.pages, self.begun_dead_ends);
        if ended.served > 0 && !are_lost && (!self.has_served || self.dead_ends > 0) {
            (self.has_served, self.dead_ends, window.new) = (true, 0, Evidence::default());
        }
        let mut dead_ends = 0;
        if are_lost {
            dead_ends = ended.served.min(counted.dead_ends) + forbidden;
            ended.served += forbidden;
        }
        self.dead_ends += dead_ends;
        if !self.has_served
            && answers.old_errors < answers.old_requests.max(OUTAGE_ERRORS)
            && has_found_outage(counted, answers.baseline, deploy.revision.at, now)
        {
            (answers.old_requests, answers.old_errors) = (OUTAGE_ERRORS, OUTAGE_ERRORS);
        }

        window.new.is_indirect = true;
        let unfinished: u64 = counted.tasks.values().map(|it| it.unfinished).sum();
        let ended = figures(ended.total(), ended.failed() + unfinished + dead_ends);
        let is_warm = window.new.warm_at(start) + span <= now;
        let is_inherited = answers.baseline == AnswerBaseline::Inherited;
        for (rule, new) in &counted.routes {
            let had_pages = new
                .last_page
                .is_some_and(|it| is_inherited || now - it + RECENT >= deploy.revision.at);
            self.tallies.entry(rule.clone()).or_default().add(new, had_pages, is_warm);
        }
        let round = Round {
            warm: if is_warm { ended.clone() } else { RequestStats::default() },
            ended,
            open: counted.uncounted,
            overdue: overdue(deploy.state, service, &[counted]),
            is_warm,
        };
        self.has_warm_requests |= is_warm && round.ended.requests + round.overdue > 0;
        window.new.note_waits(&round, now);
        window.new.add(&round, &expected(route), now);
    }

    /// The one of several routes that fails most requests, or has yet to show that it does not.
    fn worst_rule(
        &self,
        deploy: &Deploy<'_>,
        service: &Service,
        start: Timestamp,
        now: Timestamp,
    ) -> Option<(AnswerVerdict, &String, RequestStats)> {
        let began = deploy.doubted_since(now);
        let incident = deploy.state.incident((service.id.0, IncidentKind::Errors));
        // A service has at most one incident, and none if its alerts are off.
        let had_incident = incident.is_some_and(|it| it.since < began);
        let is_unwatched = AlertLimits::of(&service.spec).error_rate.is_none();
        let is_retried = deploy.revision.terms.routes.get(&service.spec.name)?.is_retried;
        let fails = |it: RequestOutcomes, least: u64| it.failed() >= least.max(it.served + 1);
        let judged = self.rules.iter().filter(|_| self.rules.len() > 1).filter_map(|(rule, it)| {
            let Tally { all, warm, streak, .. } =
                self.tallies.get(rule).copied().unwrap_or_default();
            let incident = incident.filter(|it| it.rule.as_ref() == Some(rule));
            let has_died = all.served == 0
                && it.last_page.is_some_and(|it| self.read_at - it + RECENT >= began);
            let was_bad = is_unwatched
                || (had_incident && !has_died)
                || (it.failures > 0 && self.read_at - it.failing_for < began);
            let is_unproven = all.served == 0 && (incident.is_some() || it.failures >= DEAD_ROUTE);
            let deadline = start + if all.failed() > 0 { MAX_RULE_DOUBT } else { RECENT };
            let is_awaited = now < deadline.min(self.read_at - it.idle_for + RECENT)
                || (is_unproven && now < start + RECENT);
            let verdict = if all.served >= all.failed() + OUTAGE_ERRORS || streak >= DEAD_ROUTE {
                return None;
            } else if was_bad && fails(all, OUTAGE_ERRORS) {
                AnswerVerdict::Poor
            } else if fails(all, DEAD_ROUTE) && fails(warm, OUTAGE_ERRORS) {
                AnswerVerdict::Worse
            } else if is_awaited {
                AnswerVerdict::Doubtful
            } else if is_retried && fails(all, OUTAGE_ERRORS) {
                AnswerVerdict::Worse
            } else if is_unproven {
                AnswerVerdict::Unobserved
            } else {
                fails(all, OUTAGE_ERRORS).then_some(AnswerVerdict::Poor)?
            };
            Some((verdict, rule, figures(all.total(), all.failed())))
        });
        judged.max_by_key(|it| {
            (it.0 == AnswerVerdict::Worse, it.0 == AnswerVerdict::Doubtful, it.2.errors)
        })
    }

    fn judge(
        &mut self,
        deploy: &Deploy<'_>,
        service: &Service,
        route: &mut RouteAnswers,
        now: Timestamp,
    ) {
        (self.judged_at, route.has_recovered) = (now, false);
        let (window, stored) = (&mut self.window, route.answers.clone());
        if !self.has_figures && now < window.began + PATIENCE {
            route.answers.verdict = AnswerVerdict::Doubtful;
            return;
        }
        let is_steady = route.usage.is_some_and(|it| it.is_steady);
        window.new.has_traffic = (!self.has_served && (stored.errors > 0 || is_steady))
            || expects_requests(is_steady, window.requested_at, window.began, now);
        let old = expected(route);
        let usual = stored.old_overdue_percent as f64 / 100.0;
        let start = window.mixed_at.unwrap_or(window.began);
        let (mut verdict, mut new) = window.new.judge(&old, usual, start, now);
        if new.requests > 0 {
            (route.dead_ends, route.rule) = (self.dead_ends.min(new.errors), None);
        } else if stored.errors > 0 {
            new = figures(stored.requests, stored.errors);
        }
        // The visitors have left during what may have been a restart.
        let is_bad = verdict == AnswerVerdict::Worse
            || (verdict == AnswerVerdict::Poor && !self.has_served && allowed(&old) < 1.0);
        if is_bad && !self.has_warm_requests && self.dead_ends < LOST_PAGES {
            verdict = AnswerVerdict::Unobserved;
        }
        if route.is_retried {
            (verdict, new) = retried(verdict, new, &stored, &old);
        }
        if matches!(verdict, AnswerVerdict::Good | AnswerVerdict::Poor)
            && let Some((own, rule, seen)) = self.worst_rule(deploy, service, start, now)
        {
            let stands = route.is_retried && own == AnswerVerdict::Unobserved;
            verdict = if stands { AnswerVerdict::Worse } else { own };
            let lost = self.tallies.get(rule).filter(|it| lacks_pages(it.pages, it.dead_ends));
            route.dead_ends = lost.map_or(0, |it| it.dead_ends.min(seen.errors));
            (new, route.rule) = (seen, Some(rule.clone()));
        }
        // An outage excuses any errors, but turns no pages into dead ends.
        let follows_outage = error_rate(&old) >= 0.5 && verdict != AnswerVerdict::Doubtful;
        let dead_ends = self.begun_dead_ends;
        if follows_outage && dead_ends >= PAGES && lacks_pages(self.pages, dead_ends) {
            (verdict, new) = (AnswerVerdict::Worse, figures(dead_ends + self.pages, dead_ends));
            (route.dead_ends, route.rule, self.dead_ends) = (dead_ends, None, dead_ends);
        } else if follows_outage
            && dead_ends > self.pages
            && self.pages < PAGES
            && now < start + GAP
        {
            verdict = AnswerVerdict::Doubtful;
        }
        let are_strays =
            !route.is_retried && new.errors == self.dead_ends && self.dead_ends < PAGES;
        let loss = DependencyLoss::of(deploy.state, service, &stored, deploy.revision.at, now);
        if verdict == AnswerVerdict::Worse
            && (are_strays
                || deploy.tolerates(service, now)
                || (route.dead_ends < PAGES
                    && loss.explains(&new, &deploy.last_old(service, route, &new))))
        {
            verdict = AnswerVerdict::Poor;
        }
        // No further request could fail the deploy.
        if verdict == AnswerVerdict::Doubtful && is_down(deploy.state, service, now) {
            verdict = grade(&new);
        }
        route.answers = Answers {
            verdict,
            requests: new.requests.max(new.errors),
            errors: new.errors,
            predates_loss: loss.follows_baseline && verdict != AnswerVerdict::Good,
            endpoint: None,
            ..stored
        };
        if !deploy.tolerates(service, now) {
            let warm_at = Some(self.window.new.warm_at(start));
            let has_lost_neighbour = super::losses::has_lost_neighbour(deploy.state, service);
            let began = deploy.doubted_since(now);
            let change =
                Change { began, start, warm_at, has_lost_neighbour, is_retried: route.is_retried };
            let all = std::mem::take(&mut route.answers);
            route.answers = self.window.endpoints.judge(deploy.state, all, &change, now);
        }
        // An update that is to blame gets its failure action first.
        if route.answers.are_worse()
            && !outcomes::has_stable_changes(deploy.state, deploy.revision, now)
        {
            route.answers.verdict = AnswerVerdict::Doubtful;
        }
    }
}
