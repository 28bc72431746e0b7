//! Builds the spec of one service.

use model::spec::{LogDriver, ServiceSpec, TaskSpec};

use super::names::ServiceAliases;
use super::{SpecSource, container, network, policy, ports, resources, string, text_map};
use crate::path::KeyPath;
use crate::problem::Problem;
use crate::yaml::Node;

/// The label by which the docker CLI remembers the image as the file names it.
const IMAGE_LABEL: &str = "com.docker.stack.image";

/// Values computed once for all services.
pub(super) struct Common<'a> {
    pub(super) one_shots: policy::OneShots<'a>,
    pub(super) names: ServiceAliases<'a>,
}

/// The request for the service `name`.
pub(super) fn service(
    source: &SpecSource<'_>,
    common: &Common<'_>,
    name: &str,
    node: &Node,
    path: &KeyPath<'_>,
    problems: &mut Vec<Problem>,
) -> ServiceSpec {
    let deploy = node.get("deploy");
    let mut labels = source.labels(deploy);
    labels.insert(IMAGE_LABEL.to_owned(), string(node, "image"));
    labels.extend(network::address_labels(source, node));
    ServiceSpec {
        name: source.scoped(name),
        labels,
        task_template: TaskSpec {
            container_spec: Some(container::container(source, node, path, problems)),
            resources: Some(resources::resources(node)),
            restart_policy: policy::restart(&common.one_shots, name, node),
            placement: Some(policy::placement(node)),
            networks: network::attachments(source, &common.names, name, node),
            log_driver: node
                .get("logging")
                .map(|l| LogDriver { name: string(l, "driver"), options: text_map(l, "options") }),
            ..TaskSpec::default()
        },
        mode: policy::mode(node),
        update_config: policy::update(deploy, "update_config"),
        rollback_config: policy::update(deploy, "rollback_config"),
        endpoint_spec: Some(ports::endpoint(source, node)),
        depends_on: policy::dependencies(source, node),
        ..ServiceSpec::default()
    }
}
