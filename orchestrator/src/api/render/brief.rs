//! Nodes, services and tasks reduced to the fields that a cluster overview needs.
//!
//! The brief form is a subset of the full form, so the same parser reads both. Left out on purpose
//! is everything that may hold a password (environment, arguments, configs).

use std::sync::Arc;

use model::api::{Node, Service, TlsInfo};
use model::spec::{ContainerSpec, ServiceSpec, TaskSpec};

/// How much of an object is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api) enum Detail {
    Whole,
    Brief,
}

/// The node at the given level of detail.
pub(in crate::api) fn node(detail: Detail, mut node: Node) -> Node {
    if detail == Detail::Brief {
        node.description.tls_info = TlsInfo::default();
        node.description.engine.plugins.clear();
        node.description.capabilities.clear();
    }
    node
}

/// The service at the given level of detail.
pub(in crate::api) fn service(detail: Detail, mut service: Service) -> Service {
    if detail == Detail::Brief {
        service.spec = spec(&service.spec);
        service.previous_spec = service.previous_spec.as_deref().map(spec);
        service.endpoint.spec = Default::default();
        service.endpoint.virtual_ips.clear();
    }
    service
}

fn spec(full: &ServiceSpec) -> Arc<ServiceSpec> {
    Arc::new(ServiceSpec {
        name: full.name.clone(),
        labels: full.labels.clone(),
        mode: full.mode.clone(),
        task_template: task_spec(&full.task_template),
        update_config: full.update_config.clone(),
        ..ServiceSpec::default()
    })
}

/// Reduces a task's spec to its image.
pub(super) fn task_spec(full: &TaskSpec) -> TaskSpec {
    let image = full.container_spec.as_ref().map(|c| c.image.clone()).unwrap_or_default();
    TaskSpec {
        container_spec: Some(ContainerSpec { image, ..ContainerSpec::default() }),
        ..TaskSpec::default()
    }
}
