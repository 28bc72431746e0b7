//! Converts `x-probes` to container labels.

use model::probe::LABEL_PREFIX;
use model::spec::Labels;

use crate::yaml::{Node, Text};

/// The labels of all probes of a service.
pub(super) fn labels(service: &Node) -> Labels {
    let probes = service.entries("x-probes");
    probes.flat_map(|(kind, probe)| labels_of(kind, &probe.node)).collect()
}

/// The labels of one probe.
pub(crate) fn labels_of(kind: &str, probe: &Node) -> Labels {
    let keys = probe.as_map().into_iter().flat_map(|map| map.keys().map(Text::as_str));
    let label = |key| Some((format!("{LABEL_PREFIX}{kind}.{key}"), probe.get(key)?.scalar_text()?));
    keys.filter_map(label).collect()
}
