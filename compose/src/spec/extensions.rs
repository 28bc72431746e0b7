//! Turns the `x-` keys under `deploy` into labels of the service, and checks these as managers do.

use model::spec::{Labels, ServiceSpec};
use model::{automation, disruption, routing};

use super::schedule;
use crate::path::KeyPath;
use crate::problem::{Problem, Report, Severity};
use crate::schema::ValueKind;
use crate::schema::extensions::service_labels;
use crate::yaml::Node;

/// A value in the file, and the label that it becomes or that its keys go below.
struct LabelSource<'a> {
    label: String,
    place: String,
    node: &'a Node,
}

pub(super) fn is_used(service: &Node) -> bool {
    let Some(deploy) = service.get("deploy") else { return false };
    let mut labels = deploy.entries("labels");
    service_labels().any(|it| deploy.get(it.field.name).is_some())
        || labels
            .any(|(name, _)| name.starts_with("swarmctl.") || name.starts_with("swarm.cronjob."))
}

pub(super) fn apply(
    spec: &mut ServiceSpec,
    service: &Node,
    path: &KeyPath<'_>,
    problems: &mut Vec<Problem>,
) {
    let Some(deploy) = service.get("deploy") else { return };
    let path = path.key("deploy");
    let sources = sources(deploy, &path, problems);
    for LabelSource { label, node, .. } in &sources {
        flatten(label, node, true, &mut spec.labels);
    }
    schedule::make_job(spec, deploy);
    // Points at the value that became the label, or at the mapping that lacks it.
    let locate = |label: &str, message: String| {
        let own = sources.iter().find_map(|source| {
            let rest = label
                .strip_prefix(&source.label)
                .filter(|rest| rest.is_empty() || rest.starts_with('.'))?;
            let node = rest.split('.').fold(source.node, |node, key| node.get(key).unwrap_or(node));
            Some((format!("{}{rest}", source.place), node))
        });
        let (place, node) = own.unwrap_or_else(|| {
            let labels = deploy.get("labels").unwrap_or(deploy);
            (path.key("labels").key(label).to_string(), labels.get(label).unwrap_or(labels))
        });
        Problem::new(Severity::Error, node.span, place, message)
    };
    for error in routing::check(&spec.labels) {
        let problem = locate(&error.label, error.message);
        // A value of the wrong type has been reported.
        let is_known = |known: &Problem| {
            known.path == problem.path || problem.path.starts_with(&format!("{}.", known.path))
        };
        if !problems.iter().any(|known| known.severity == Severity::Error && is_known(known)) {
            problems.push(problem);
        }
    }
    let mut errors = automation::check(spec, routing::is_routed(&spec.labels, true));
    errors.extend(disruption::check(spec));
    // These checks compare several values, and one that was refused earlier is missing here.
    let is_refused =
        |it: &Problem| it.severity == Severity::Error && it.path.starts_with(&path.to_string());
    if !errors.is_empty() && !problems.iter().any(is_refused) {
        problems.extend(errors.into_iter().map(|error| locate(&error.label, error.message)));
    }
}

fn sources<'a>(
    deploy: &'a Node,
    path: &KeyPath<'_>,
    problems: &mut Vec<Problem>,
) -> Vec<LabelSource<'a>> {
    let mut sources = Vec::new();
    for extension in service_labels() {
        let (key, label) = (extension.field.name, extension.label.trim_end_matches('.'));
        let Some(node) = deploy.get(key) else { continue };
        let path = path.key(key);
        if !matches!(extension.field.kind, ValueKind::List(_)) {
            // A mapping that was refused is null by now.
            if node.as_map().is_some() || !extension.label.ends_with('.') {
                sources.push(LabelSource {
                    label: label.to_owned(),
                    place: path.to_string(),
                    node,
                });
            }
            continue;
        }
        // Routes are the only list. Their labels are numbered.
        for (index, node) in node.items().iter().enumerate() {
            let place = path.index(index).to_string();
            if node.as_map().is_some() && !node.is_empty() {
                sources.push(LabelSource { label: format!("{label}.{index}"), place, node });
            } else if !problems.iter().any(|known| known.path.starts_with(&place)) {
                problems.error(node.span, place, "a route needs `host` and `port`");
            }
        }
    }
    sources
}

/// At the top an `x-` key is the user's own extension. Further down it is the name of a header.
fn flatten(label: &str, node: &Node, is_top: bool, labels: &mut Labels) {
    if let Some(map) = node.as_map() {
        for (key, entry) in map.iter().filter(|(key, _)| !(is_top && key.starts_with("x-"))) {
            flatten(&format!("{label}.{key}"), &entry.node, false, labels);
        }
        return;
    }
    let list = || node.items().iter().filter_map(Node::scalar_text).collect::<Vec<_>>().join(",");
    labels.insert(label.to_owned(), node.scalar_text().unwrap_or_else(list));
}
