//! Words for the recorded incidents. `status`, `explain` and `ingress ls` all use them.

use model::api::ClusterHealth::{Critical, Warning};
use model::api::{ClusterProblem, Moment, ProblemTopic};
use model::object::{AnswerVerdict, Incident, IncidentEvidence, IncidentKind, Node, Service};
use model::routing::{AuthServer, Middleware, Route};
use model::{NodeId, ServiceId};

use super::{problem, remedy, with_log};
use crate::State;
use crate::diagnosis::describe;
use crate::english::{counted, duration};
use crate::outcomes::lost_pages;

/// What is said of each route with [`lost_pages`].
pub(crate) const NO_PAGES: &str = "it has lost pages with the last deploy";

pub(crate) fn of_service(state: &State, service: &Service) -> Vec<ClusterProblem> {
    let name = &service.spec.name;
    let problems = state.incidents_of(service.id.0).map(|(kind, incident)| {
        let figures = figures(incident);
        if kind == IncidentKind::Errors {
            let remedy = for_requests(state, service, incident);
            let found = worded(kind, incident, &format!("{name}: {figures}"), remedy);
            let severity = if incident.is_stopped { Warning } else { found.severity };
            return ClusterProblem { topic: ProblemTopic::Requests, severity, ..found };
        }
        if crate::progress::oom_kills(state, service).next().is_some() {
            let what = format!("{name} has crashed or lost a process for lack of memory {figures}");
            return worded(kind, incident, &what, remedy::for_memory(name));
        }
        let failed = state.last_exit(service.id).map(|it| &**it);
        let why = failed.map(|it| format!(", last with {}", describe::failure(it)));
        let what = format!("{name} has crashed {figures}{}", why.unwrap_or_default());
        with_log(worded(kind, incident, &what, remedy::for_failure(service, failed)), failed)
    });
    problems.chain(without_pages(state, service)).collect()
}

pub(crate) fn without_pages(state: &State, service: &Service) -> Option<ClusterProblem> {
    let summary = format!("{}: {}.", service.spec.name, lost_pages(state, service)?);
    let remedy = "Deploy a fix, or roll back. Ten pages in a row clear this too.";
    Some(ClusterProblem { topic: ProblemTopic::Tasks, ..problem(Critical, summary, remedy) })
}

fn for_requests(state: &State, service: &Service, incident: &Incident) -> String {
    let name = &service.spec.name;
    if incident.is_stopped {
        return format!(
            "It is scaled to 0, and still has visitors. Start it with `swarmctl scale {name}=1`, remove its route, or set `error_rate: \"off\"` in `x-alerts`."
        );
    }
    let table = state.route_table();
    let failing =
        table.routes().iter().filter(|it| it.owner == service.id && incident.affects(&it.summary));
    let server = failing.flat_map(Route::guards).find_map(|guard| {
        let Middleware::ForwardAuth(auth) = guard else { return None };
        match auth.server {
            AuthServer::Service(id, _) => state.service(id).map(|it| it.spec.name.as_str()),
            AuthServer::External => auth.url.host(),
        }
    });
    let server = server
        .map(|it| format!(" Check its authentication server {it} too, whose failures count here."));
    let back = match service.spec.stack() {
        Some(stack) => format!("stack history {stack}"),
        None => format!("events --service {name} --since 1h"),
    };
    let suspects = incident.suspects.iter().filter(|_| !incident.is_answered);
    let hosts =
        Vec::from_iter(suspects.filter_map(|it| Some(&*state.node(*it)?.description.hostname)));
    let earlier = if hosts.is_empty() {
        String::new()
    } else {
        let hosts = crate::english::few(&hosts);
        format!("It began during trouble with {hosts} or the network, and may end with that. ")
    };
    format!(
        "{earlier}Read its log: `swarmctl logs {name}`.{} If a deploy is the cause, roll it back; `swarmctl {back}` lists them. Several successful requests over 30 s clear this.",
        server.unwrap_or_default()
    )
}

/// All its flapping links are one problem, with the figures of the first.
pub(crate) fn of_node(state: &State, node: &Node) -> Vec<ClusterProblem> {
    let host = &node.description.hostname;
    let problems = state.incidents_of(node.id.0).map(|(kind, incident)| {
        let figures = figures(incident);
        if kind == IncidentKind::Flapping {
            let remedy = format!(
                "Check the network, power and load of {host}, and run `swarmctl doctor` there."
            );
            return worded(
                kind,
                incident,
                &format!("{host} is flapping: it went down {figures}"),
                remedy,
            );
        }
        let peers = flapping_peers(state, node).filter_map(|id| state.node(id));
        let peers = crate::english::few(&Vec::from_iter(peers.map(|it| &*it.description.hostname)));
        let what = format!("The link from {host} to {peers} is flapping: it failed {figures}");
        let remedy = "Check the network between these hosts, and run `swarmctl doctor` on them.";
        worded(kind, incident, &what, remedy.to_owned())
    });
    let mut problems = Vec::from_iter(problems);
    problems.dedup_by(|a, b| a.key == b.key);
    problems
}

pub(super) fn flapping_peers(state: &State, node: &Node) -> impl Iterator<Item = NodeId> {
    state.incidents_of(node.id.0).filter_map(|(kind, _)| match kind {
        IncidentKind::Link(peer) => Some(peer),
        IncidentKind::Errors | IncidentKind::Crashes | IncidentKind::Flapping => None,
    })
}

/// A clause for the routes that lead to the service, if its requests fail.
pub(crate) fn of_route(state: &State, service: ServiceId) -> Option<String> {
    let incident = state.incident((service.0, IncidentKind::Errors))?;
    let table = state.table_of(state.service(service).map(|it| (service, &*it.spec)));
    let mut rules = table.routes().iter().filter(|it| it.owner == service).map(|it| &it.summary);
    let first = rules.next();
    let is_shared = incident.rule.is_none() && rules.any(|it| Some(it) != first);
    Some(figures(incident) + if is_shared { ", on all routes of its service together" } else { "" })
}

/// The same, if an update or a deploy has seen later answers and no newer figures contradict them.
pub(crate) fn before_update(state: &State, service: ServiceId) -> Option<String> {
    let (incident, service) =
        (state.incident((service.0, IncidentKind::Errors))?, state.service(service)?);
    let updated = service.rollout.as_ref().filter(|it| {
        incident.rule.is_none()
            && incident.since < it.started_at
            && it.answers.as_ref().is_some_and(|it| it.verdict == AnswerVerdict::Good)
    });
    let deployed = service.spec.stack().and_then(|stack| {
        let revision = state.stack(stack)?.newest().filter(|it| it.may_have_served())?;
        let verdict = revision.terms.routes.get(&service.spec.name)?.answers.verdict;
        // A later repeat of a revision that has served is not judged.
        let judged = state.all_operations().rfind(|it| {
            matches!(&it.spec.kind, model::object::OperationKind::Deploy(it)
                if it.stack == stack && it.revision == revision.number && !it.is_repeated)
        })?;
        (verdict == AnswerVerdict::Good).then_some(judged.since)
    });
    let seen_at = updated.and_then(|it| it.ended_at).max(deployed);
    let is_past =
        matches!(incident.evidence, IncidentEvidence::Requests { at, .. } if Some(at) <= seen_at);
    of_route(state, service.id).filter(|_| is_past)
}

fn figures(incident: &Incident) -> String {
    let of = incident.rule.as_ref().map(|it| format!(" for {it}")).unwrap_or_default();
    match &incident.evidence {
        IncidentEvidence::Requests { outcomes, span, at } => {
            let kinds = [(outcomes.errors, "server error"), (outcomes.timeouts, "timeout")];
            let kinds = kinds.into_iter().filter(|it| it.0 > 0).map(|it| counted(it.0, it.1));
            let (failed, all) = (outcomes.failed(), outcomes.total());
            let kinds = Vec::from_iter(kinds).join(", ");
            format!(
                "{failed} of {all} requests{of} failed in the {} before {} ({kinds})",
                duration(*span),
                Moment(*at).for_people()
            )
        }
        IncidentEvidence::Occurrences(times) => match times[..] {
            [first, .., last] => {
                format!("{} times in {}", times.len(), duration(last.since(first)))
            }
            _ => "once".to_owned(),
        },
    }
}

fn worded(kind: IncidentKind, incident: &Incident, what: &str, remedy: String) -> ClusterProblem {
    let after = incident.deploy.map(|deploy| {
        let revision = deploy.revision.map(|it| format!(" (revision {it})")).unwrap_or_default();
        format!(", {} after a deploy{revision}", duration(incident.since.since(deploy.at)))
    });
    let since = Moment(incident.since);
    let summary =
        format!("{what}. It began at {}{}.", since.for_people(), after.unwrap_or_default());
    let severity = if incident.evidence.is_outage() { Critical } else { Warning };
    ClusterProblem {
        key: kind.name().to_owned(),
        since: Some(since),
        ..problem(severity, summary, remedy)
    }
}
