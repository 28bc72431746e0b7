//! The cluster's volumes as users see them: each copy with its users, and the rules for [`removal`].

mod demand;
pub mod removal;

use std::cell::OnceCell;

use model::NodeId;
use model::api::{Moment, VolumeCopy, VolumeNodeState, VolumeUser};
use model::object::{NodeState, Service, Volume, VolumeContent};
use model::storage::VolumeName;

use crate::english::slot_name;
use crate::refusal::Refusal;
use crate::{CommandError, State, volumes};
use demand::Demand;

/// The copies of `name` on `node`, without sizes. An empty text matches all.
///
/// # Errors
/// When the cluster tracks no volumes yet, or has never heard of the node.
pub fn list(state: &State, name: &str, node: &str) -> Result<Vec<(NodeId, VolumeCopy)>, Refusal> {
    if !volumes::has_records(state) {
        let message =
            "the cluster tracks volumes once its upgrade is finalized (swarmctl cluster finalize)"
                .to_owned();
        return Err(CommandError::NotImplemented { message }.into());
    }
    let named = state.find_node(node);
    let is_unknown = !node.is_empty() && named.is_none();
    let id = named.one().map(|node| node.id);
    // A removed node lives on only in its volumes' records.
    let is_on_node = |volume: &Volume| {
        node.is_empty()
            || Some(volume.node) == id
            || volume.hostname == node
            || volume.node.to_string() == node
    };
    if is_unknown && !state.volumes().any(|volume| is_on_node(volume)) {
        return Err(Refusal::NotFound(format!("node {node} not found")));
    }
    let name = VolumeName(name.to_owned());
    let all: Vec<_> = if name.0.is_empty() {
        state.volumes().collect()
    } else {
        state.volumes_named(&name).collect()
    };
    let demand = Demand::of(state);
    let mut found: Vec<(NodeId, VolumeCopy)> = all
        .into_iter()
        .filter(|volume| is_on_node(volume))
        .map(|volume| (volume.node, describe(state, &demand, volume)))
        .collect();
    found.sort_by(|(_, a), (_, b)| (&a.name, &a.node).cmp(&(&b.name, &b.node)));
    Ok(found)
}

/// Describes single copies. It looks at the services once, and only if a copy is asked for.
pub struct Catalog<'a> {
    state: &'a State,
    demand: OnceCell<Demand<'a>>,
}

impl<'a> Catalog<'a> {
    #[must_use]
    pub fn new(state: &'a State) -> Catalog<'a> {
        Catalog { state, demand: OnceCell::new() }
    }

    /// Without its size.
    #[must_use]
    pub fn describe(&self, volume: &Volume) -> VolumeCopy {
        describe(self.state, self.demand.get_or_init(|| Demand::of(self.state)), volume)
    }
}

fn describe(state: &State, demand: &Demand<'_>, volume: &Volume) -> VolumeCopy {
    let tasks = volumes::users(state, volume);
    let running = tasks.iter().filter_map(|task| state.service(task.service));
    let mut services: Vec<VolumeUser> = running.map(|service| user(service)).collect();
    if !volume.forgotten {
        services.extend(demand.on(&volume.name, volume.node).into_iter().map(user));
    }
    services.sort();
    services.dedup();
    let tasks = tasks
        .iter()
        .map(|task| VolumeUser { name: slot_name(state, task), id: task.id.to_string() });
    let host = state.node(volume.node).map_or(&volume.hostname, |node| &node.description.hostname);
    let target = volumes::backups::target_of(state, volume);
    VolumeCopy {
        superseded: volume.superseded,
        in_doubt: volume.holds_data() && volumes::generations::doubt(state, volume).is_some(),
        claimed: volume
            .writers()
            .filter_map(|it| state.service_named(&it.service))
            .any(|it| volumes::Policy::of(&it.spec.labels) != Some(volumes::Policy::PerNode)),
        last_backup: target.as_ref().and_then(|it| it.last_success_of(state, volume)).map(Moment),
        last_verified: target
            .as_ref()
            .and_then(|it| it.last_verified_of(state, volume))
            .map(Moment),
        backed_up_by: target.map(|it| it.replica.to_string()).unwrap_or_default(),
        name: volume.name.0.clone(),
        node_id: volume.node.to_string(),
        node: host.clone(),
        node_state: node_state(state, volume.node),
        size: None,
        tasks: tasks.collect(),
        services,
        last_used: volume.last_used.map(Moment),
        forgotten: volume.forgotten,
        vanished: volumes::has_vanished(state, volume),
        shared: volume.content == VolumeContent::Shared,
    }
}

fn user(service: &Service) -> VolumeUser {
    VolumeUser { name: service.spec.name.clone(), id: service.id.to_string() }
}

fn node_state(state: &State, node: NodeId) -> VolumeNodeState {
    match state.node(node) {
        Some(node) if node.status.state == NodeState::Ready => VolumeNodeState::Ready,
        Some(_) => VolumeNodeState::Down,
        None => VolumeNodeState::Removed,
    }
}
