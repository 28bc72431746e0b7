//! Renders nodes.

use model::api::{
    Engine, ManagerStatus, Node, NodeDescription, NodeEncryption, NodeStatus, Plugin,
};
use model::object;
use model::spec::Role;
use orchestrator_core::diagnosis::{managers, status, tunnels};
use orchestrator_core::state::State;

use super::Authorities;
use crate::backend::{LogTrouble, Members, Reachability};

/// Renders a node. `members` supplies its manager status; a ready node's message reports any
/// remaining problem.
pub(in crate::api) fn node(
    state: &State,
    node: &object::Node,
    members: &Members,
    authorities: &Authorities,
) -> Node {
    let reported = &node.description;
    let plugins = reported.engine.plugins.iter().flat_map(|(kind, names)| {
        names.iter().map(|name| Plugin { r#type: kind.clone(), name: name.clone() })
    });
    let reachability = members.managers.get(&node.id).copied().unwrap_or(Reachability::Unknown);
    let address = node.manager_address.clone().filter(|_| node.spec.role == Role::Manager);
    let manager_status = address.map(|addr| ManagerStatus {
        leader: members.leader == Some(node.id),
        reachability: reachability.name().to_owned(),
        addr,
        behind: match members.logs.get(&node.id) {
            Some(LogTrouble::Behind { entries }) => *entries,
            Some(_) | None => 0,
        },
    });
    Node {
        id: node.id.to_string(),
        version: node.meta.version.into(),
        created_at: node.meta.created_at.into(),
        updated_at: node.meta.updated_at.into(),
        spec: node.spec.clone(),
        description: NodeDescription {
            hostname: reported.hostname.clone(),
            platform: reported.platform.clone(),
            resources: reported.resources.clone(),
            engine: Engine {
                engine_version: reported.engine.version.clone(),
                labels: reported.engine.labels.clone(),
                plugins: plugins.collect(),
            },
            tls_info: authorities.node(node),
            agent_version: reported.agent_version.clone(),
            capabilities: reported.capabilities.clone(),
            closed_ports: reported.closed_ports.clone(),
            warnings: reported.warnings.clone(),
        },
        status: NodeStatus {
            state: node.status.state.name().to_owned(),
            message: if node.status.message.is_empty() {
                let all = [tunnels::trouble(state, node), managers::trouble(members, node.id)];
                all.into_iter().filter(|one| !one.is_empty()).collect::<Vec<_>>().join("; ")
            } else {
                node.status.message.clone()
            },
            addr: reported.address.clone(),
        },
        manager_status,
        encryption: state.mesh().map(|_| encryption(state, node)),
    }
}

fn encryption(state: &State, node: &object::Node) -> NodeEncryption {
    let report = node.description.mesh.as_deref();
    let key = report.and_then(|report| report.keys.values().next_back());
    NodeEncryption {
        address: node.mesh_address.map(|it| it.to_string()).unwrap_or_default(),
        public_key: key.map(|key| data_encoding::BASE64.encode(key)).unwrap_or_default(),
        implementation: report.and_then(|report| report.implementation),
        behind_nat: report.is_some_and(|report| report.is_behind_nat),
        pending: state.mesh_awaits(node),
        problems: status::encryption::of_node(state, node),
        paths: None,
    }
}
