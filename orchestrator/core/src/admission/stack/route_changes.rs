//! What a deploy does to the stack's routes as a whole: those that end, and those that pass from one
//! service to another, as when it is renamed.

use std::path::Path;

use model::api::StackRequest;
use model::routing::Route;

use super::services_of;
use crate::State;
use crate::check::Findings;

/// A route and the name of its service.
type Owned = (Route, String);

pub(super) fn of_deploy(
    before: &State,
    after: &State,
    stack: &str,
    request: &StackRequest,
) -> Findings {
    let (old, new) = (routes_of(before, stack), routes_of(after, stack));
    let has = |routes: &[Owned], route: &Route, service: &str| {
        routes.iter().any(|(other, owner)| other.rule == route.rule && owner == service)
    };
    let mut found = Findings::default();
    for (route, owner) in &old {
        let summary = &route.summary;
        let same: Vec<&Owned> = new.iter().filter(|(other, _)| other.rule == route.rule).collect();
        let is_in_files = request.services.iter().any(|spec| spec.name == *owner);
        let sharer = same.iter().find(|(other, service)| {
            service != owner && has(&old, other, service) && route.weight.or(other.weight).is_none()
        });
        if let Some((_, service)) = sharer.filter(|_| !is_in_files && has(&new, route, owner))
            && request.services.iter().any(|spec| spec.name == *service)
        {
            found.warnings.push(format!(
                "service {owner} is not in the files but still runs, and shares the requests for \
                 {summary} with {service}; --prune removes it"
            ));
        }
        let successor = same.iter().find(|(other, service)| !has(&old, other, service));
        let Some((next, service)) = successor else {
            // A route with other conditions may have replaced it.
            let count = |routes: &[Owned]| routes.iter().filter(|(_, it)| it == owner).count();
            let is_kept = |host: &str| {
                new.iter().any(|(it, _)| {
                    let [path, root] =
                        [route, it].map(|it| Path::new(it.rule.path().unwrap_or("/")));
                    path.starts_with(root)
                        && it.rule.hosts().is_none_or(|all| {
                            all.iter().any(|it| model::routing::host_matches(it, host))
                        })
                })
            };
            let is_lost = route.rule.hosts().is_some_and(|all| !all.into_iter().any(is_kept));
            if same.is_empty() && (is_lost || (is_in_files && count(&new) < count(&old))) {
                found.warnings.push(format!(
                    "service {owner} no longer has the route {summary}, which stops being served"
                ));
            }
            continue;
        };
        if !is_in_files && has(&new, route, owner) && route.weight.or(next.weight).is_none() {
            found.problems.push(format!(
                "service {service}: {owner} is not in the files but still runs, and would keep half \
                 of the requests for {summary}. To rename it without a pause, deploy once with both \
                 in the files, then without {owner} and with --prune"
            ));
        } else if before.service_named(service).is_none()
            && same.iter().all(|(_, it)| before.service_named(it).is_none())
        {
            found.warnings.push(format!(
                "the route {summary} passes from {owner} to the new service {service} at once, and \
                 its requests wait or fail until that runs. To avoid this, deploy once with the \
                 route on both"
            ));
        }
    }
    found
}

fn routes_of(state: &State, stack: &str) -> Vec<Owned> {
    let services = services_of(state, stack).into_iter().filter(|it| state.is_routed(&it.spec));
    let table = state.table_of(services.map(|it| (it.id, &*it.spec)));
    let routes = table.routes().iter().filter(|route| !route.is_traefik);
    routes.filter_map(|it| Some((it.clone(), state.service(it.owner)?.spec.name.clone()))).collect()
}
