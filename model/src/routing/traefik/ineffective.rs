//! Names the labels for Traefik that the ingress does not act on, so that nobody relies on them.

use super::{PREFIX, TraefikSettings, enable_label, is_enabled};
use crate::routing::fields::{below, flag};
use crate::spec::{Labels, ServiceSpec};

/// One warning for each kind.
#[must_use]
pub fn ineffective_labels(spec: &ServiceSpec, imported: &TraefikSettings) -> Vec<String> {
    let (labels, enable) = (&spec.labels, enable_label(&spec.labels));
    if enable.and_then(flag) == Some(false) {
        return Vec::new();
    }
    let has = |labels: &Labels, starts: &[&str]| {
        below(labels, PREFIX).any(|(key, _)| starts.iter().any(|start| key.starts_with(start)))
    };
    let is_version_1 = |labels: &Labels| {
        below(labels, PREFIX)
            .any(|(key, _)| key == "port" || key.split('.').any(|it| it == "frontend"))
    };
    let container = spec.task_template.container_spec.as_ref().map(|it| &it.labels);
    let has_routers = has(labels, &["http.routers."]);
    let found = [
        (
            container.is_some_and(|it| has(it, &["http.", "tcp.", "udp."]) || is_version_1(it)),
            "Traefik's labels on its containers have no effect; move them to deploy.labels",
        ),
        (
            is_version_1(labels),
            "labels of Traefik 1, such as traefik.frontend.rule, have no effect",
        ),
        (
            has(labels, &["tcp.", "udp."]),
            "Traefik's TCP and UDP routers have no effect; publish the port instead",
        ),
        (
            enable.is_some_and(|text| flag(text).is_none()),
            "traefik.enable is neither true nor false, so its routers are not served",
        ),
        (
            has_routers && is_enabled(labels) && !imported.exposes(labels),
            "its routers are not served: it lacks traefik.enable=true, or Traefik's constraints exclude it",
        ),
        (
            has_routers && enable.is_none() && !imported.is_imported(),
            "its routers are served although it lacks traefik.enable; to keep it private, set that to false",
        ),
        (
            !has_routers
                && imported.exposes(labels)
                && !has(labels, &["http.", "tcp.", "udp."])
                && !is_version_1(labels),
            "it has no router, and Traefik's default rule does not apply here",
        ),
    ];
    found.into_iter().filter(|(is_so, _)| *is_so).map(|(_, text)| text.to_owned()).collect()
}

/// Whether the service or its containers have any label for Traefik.
#[must_use]
pub fn has_traefik_labels(spec: &ServiceSpec) -> bool {
    let container = spec.task_template.container_spec.as_ref().map(|it| &it.labels);
    container.into_iter().chain([&spec.labels]).any(|labels| below(labels, PREFIX).next().is_some())
}
