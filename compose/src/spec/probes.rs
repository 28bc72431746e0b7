//! Converts `x-probes` to container labels.

use model::probe::LABEL_PREFIX;
use model::spec::Labels;

use crate::yaml::Node;

/// The labels of all probes of a service.
pub(super) fn labels(service: &Node) -> Labels {
    let probes = service.get("x-probes").and_then(Node::as_map).into_iter().flatten();
    probes.flat_map(|(kind, probe)| labels_of(kind, &probe.node)).collect()
}

/// The labels of one probe.
pub(crate) fn labels_of(kind: &str, probe: &Node) -> Labels {
    let keys = probe.as_map().into_iter().flat_map(|map| map.keys());
    let label = |key| Some((format!("{LABEL_PREFIX}{kind}.{key}"), probe.get(key)?.scalar_text()?));
    keys.filter_map(label).collect()
}
