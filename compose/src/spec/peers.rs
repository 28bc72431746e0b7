//! Lets the members of a clustered program in a file for Compose find each other before they are healthy.
//!
//! Under Compose a name leads to a container from its start. Members that are healthy only with a
//! quorum, as those of OpenSearch or Kafka, would otherwise wait for each other for ever.

use model::spec::{ContainerSpec, NOT_READY_PEERS_LABEL, ServiceSpec};

use crate::yaml::Node;

/// Members have one image and a health check, and each names another that names it too.
/// `written` has the key and the node of each service.
pub(super) fn introduce(written: &[(&str, &Node)], services: &mut [ServiceSpec], is_plain: bool) {
    let all =
        services.iter().zip(written).enumerate().filter_map(|(index, (spec, (key, node)))| {
            let container = spec.task_template.container_spec.as_ref()?;
            (container.healthcheck.is_some() && (is_plain || node.get("deploy").is_none()))
                .then_some((index, *key, container))
        });
    let all = Vec::from_iter(all);
    let members = all.iter().filter(|(index, key, own)| {
        all.iter().any(|(other_index, other_key, other)| {
            other_index != index
                && other.image == own.image
                && names(own, [other_key, &other.hostname])
                && names(other, [key, &own.hostname])
        })
    });
    for index in Vec::from_iter(members.map(|it| it.0)) {
        let label = services[index].labels.entry(NOT_READY_PEERS_LABEL.to_owned());
        label.or_insert_with(|| "true".to_owned());
    }
}

/// Whether its command or the value of a variable has one of the names as a whole host name.
fn names(container: &ContainerSpec, hosts: [&str; 2]) -> bool {
    let values = container.env.iter().filter_map(|it| Some(it.split_once('=')?.1));
    let texts = container.command.iter().chain(&container.args).map(String::as_str).chain(values);
    let mut words =
        texts.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && !"-_.{}".contains(c)));
    words.any(|word| hosts.iter().any(|host| !host.is_empty() && covers(word, host)))
}

/// A word may be a range, as MinIO's `minio{1...4}`.
fn covers(word: &str, host: &str) -> bool {
    let is_in_range = || {
        let (prefix, rest) = word.split_once('{')?;
        let (range, suffix) = rest.split_once('}')?;
        let (first, last) = range.split_once("...")?;
        let number: u32 = host.strip_prefix(prefix)?.strip_suffix(suffix)?.parse().ok()?;
        Some((first.parse().ok()?..=last.parse().ok()?).contains(&number))
    };
    word == host || is_in_range() == Some(true)
}
