//! Turns `x-routes`, `x-upstream` and `x-drain` into labels, and checks these as managers do.

use model::routing::{self, DRAIN_LABEL, ROUTE_PREFIX, UPSTREAM_PREFIX};
use model::spec::{Labels, ServiceSpec};

use crate::path::KeyPath;
use crate::problem::{Problem, Severity};
use crate::yaml::Node;

const SECTIONS: [&str; 3] = ["x-routes", "x-upstream", "x-drain"];

pub(super) fn is_used(service: &Node) -> bool {
    service
        .get("deploy")
        .is_some_and(|node| SECTIONS.iter().any(|section| node.get(section).is_some()))
}

pub(super) fn apply(
    spec: &mut ServiceSpec,
    service: &Node,
    path: &KeyPath<'_>,
    problems: &mut Vec<Problem>,
) {
    let Some(deploy) = service.get("deploy") else { return };
    let path = path.key("deploy");
    // The name of the labels, their place in the file, and their source.
    let mut sources: Vec<(String, String, &Node)> = Vec::new();
    for (index, route) in deploy.get("x-routes").map_or(&[][..], Node::items).iter().enumerate() {
        let place = path.key("x-routes").index(index).to_string();
        if route.as_map().is_some() && !route.is_empty() {
            sources.push((format!("{ROUTE_PREFIX}{index}"), place, route));
        } else if !problems.iter().any(|known| known.path.starts_with(&place)) {
            problems.push(Problem::error(route.span, place, "a route needs `host` and `port`"));
        }
    }
    for (section, label) in
        [("x-upstream", UPSTREAM_PREFIX.trim_end_matches('.')), ("x-drain", DRAIN_LABEL)]
    {
        sources.extend(
            deploy.get(section).map(|node| (label.to_owned(), path.key(section).to_string(), node)),
        );
    }
    for (label, _, node) in &sources {
        flatten(label, node, &mut spec.labels);
    }
    for error in routing::check(&spec.labels) {
        let source = sources.iter().find_map(|(label, place, node)| {
            let rest = error
                .label
                .strip_prefix(label)
                .filter(|rest| rest.is_empty() || rest.starts_with('.'))?;
            Some((
                format!("{place}{rest}"),
                rest.split('.').fold(*node, |node, key| node.get(key).unwrap_or(node)),
            ))
        });
        let (place, node) = source.unwrap_or_else(|| {
            let labels = deploy.get("labels").unwrap_or(deploy);
            (
                path.key("labels").key(&error.label).to_string(),
                labels.get(&error.label).unwrap_or(labels),
            )
        });
        // A value of the wrong type has been reported.
        let is_known =
            |known: &Problem| known.path == place || place.starts_with(&format!("{}.", known.path));
        if !problems.iter().any(|known| known.severity == Severity::Error && is_known(known)) {
            problems.push(Problem::error(node.span, place, error.message));
        }
    }
}

fn flatten(label: &str, node: &Node, labels: &mut Labels) {
    if let Some(map) = node.as_map() {
        return map
            .iter()
            .for_each(|(key, entry)| flatten(&format!("{label}.{key}"), &entry.node, labels));
    }
    let list = || node.items().iter().filter_map(Node::scalar_text).collect::<Vec<_>>().join(",");
    labels.insert(label.to_owned(), node.scalar_text().unwrap_or_else(list));
}
