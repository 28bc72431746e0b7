//! The rules of an upgrade: when it may be finalized, and what hosts with older programs may do.

mod features;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use model::api::{ManagerState, StateComparison};
use model::features::has_probes;
use model::object::{Node, NodeDescription};
use model::spec::{PortConfig, ServiceSpec, TaskSpec};
use model::{FeatureLevel, NodeId};
use serde::Deserialize;

pub use features::Feature;

use crate::State;
use crate::command::{Command, CommandError};
use crate::english::few;
use crate::specs::{config_ids, secret_ids};

/// What the leader knows of each manager's copy of the state, its own included.
pub type ManagerStates = BTreeMap<NodeId, ManagerState>;

/// The command that finalizes the upgrade; `None` if there is nothing to finalize. `managers` must
/// be fresh, because a host may have been downgraded since it last described itself.
///
/// # Errors
/// Names every manager that is in the way.
pub fn finalize(state: &State, managers: &ManagerStates) -> Result<Option<Command>, CommandError> {
    let to = FeatureLevel::LATEST;
    if state.level() >= to {
        return Ok(None);
    }
    // A promoted node may not be in Raft yet, and a demoted one may still be.
    let mut all = managers.clone();
    for node in state.managers() {
        all.entry(node.id).or_default();
    }
    let obstacles = all.iter().filter_map(|(id, manager)| {
        let node = state.node(*id);
        let host = node.map_or_else(|| id.to_string(), |node| node.description.hostname.clone());
        let is_old = node.is_some_and(|node| node.description.supported_level() < to)
            || manager.supported_level.is_some_and(|level| level < to);
        let comparison = if is_old { StateComparison::TooOld } else { manager.comparison };
        Some(match comparison {
            StateComparison::Equal => return None,
            StateComparison::TooOld => format!("{host} runs an older version (upgrade it)"),
            StateComparison::Different => format!("the state of {host} differs from the leader's (`swarmctl status` says what to do)"),
            StateComparison::Unknown => format!("{host} does not answer or is behind (start it and try again, or `swarmctl node demote {host}`)"),
        })
    });
    let mut obstacles: Vec<String> = obstacles.collect();
    if obstacles.is_empty() {
        return Ok(Some(Command::RaiseLevel { to }));
    }
    obstacles.sort();
    let message = format!("cannot finalize the upgrade: {}", obstacles.join("; "));
    Err(CommandError::precondition(message))
}

/// How much a manager may give up when it takes the leader's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResyncScope {
    /// Only what agents report; it refuses if anything that users wrote differs.
    Reports,
    Everything,
}

/// The resync that a differing manager gets unasked.
///
/// Below level 3 differences are expected: those releases disagree on some entries, and drop newer
/// fields. Still, a leader that is in the minority must not overwrite what the others acknowledged.
/// From level 3 on a difference is a fault, which an operator should see.
#[must_use]
pub fn automatic_resync(state: &State, managers: &ManagerStates) -> Option<ResyncScope> {
    let scope =
        if leader_has_majority(managers) { ResyncScope::Everything } else { ResyncScope::Reports };
    (state.level() < FeatureLevel::V3).then_some(scope)
}

/// Whether most managers are known to have the leader's state.
pub(crate) fn leader_has_majority(managers: &ManagerStates) -> bool {
    managers.values().filter(|it| it.comparison == StateComparison::Equal).count() * 2
        > managers.len()
}

/// The level whose features may be used. Below level 3 a manager of an older release can take part,
/// and would apply them differently.
pub(crate) fn usable_level(state: &State) -> FeatureLevel {
    if state.level() >= FeatureLevel::V3 {
        return state.level();
    }
    state.managers().map(|node| node.description.supported_level()).fold(state.level(), Ord::min)
}

/// What an operator has to do to reach the latest level.
#[must_use]
pub fn remaining_steps(state: &State) -> String {
    let finalize = "run `swarmctl cluster finalize`";
    match hosts_below(state.managers().map(AsRef::as_ref), FeatureLevel::LATEST) {
        Some(hosts) => format!("upgrade {hosts}, then {finalize}"),
        None => finalize.to_owned(),
    }
}

/// The refusal of `features` that the cluster's level lacks.
pub(crate) fn unavailable(state: &State, features: &str) -> CommandError {
    let steps = remaining_steps(state);
    let message =
        format!("{features}: not available until the cluster's upgrade is finished; {steps}");
    CommandError::precondition(message)
}

/// Checks that a host can apply the cluster's log.
///
/// # Errors
/// When its programs are too old.
pub fn check_manager(state: &State, host: &NodeDescription) -> Result<(), CommandError> {
    let (name, level) = (&host.hostname, state.level());
    if host.supported_level() >= level {
        return Ok(());
    }
    let message = format!(
        "{name} cannot become a manager: its swarmctl is too old for the cluster's feature level {level}; upgrade {name} first"
    );
    Err(CommandError::precondition(message))
}

/// The level that an agent must support to run a task as it is specified.
pub(crate) fn agent_level(state: &State, task: &TaskSpec, ports: &[PortConfig]) -> FeatureLevel {
    let is_private = |port: &PortConfig| port.publish_mode.is_host() && !port.host_ip.is_empty();
    let is_archive = |it: &model::spec::SecretReference| {
        it.secret().and_then(|id| state.secret(id)).is_some_and(|it| it.spec.is_archive())
    };
    if task.container_spec.iter().flat_map(|it| it.seeds()).any(|it| is_archive(it.1)) {
        FeatureLevel::V4
    } else if model::lease::of(task).is_some()
        || model::exclusive::is_declared(task)
        || secret_ids(task).filter_map(|id| state.secret(id)).any(|it| it.spec.is_archive())
        || task.has_stdin_once()
    {
        FeatureLevel::V3
    } else if has_probes(task) || has_templates(state, task) || ports.iter().any(is_private) {
        FeatureLevel::V2
    } else {
        FeatureLevel::V1
    }
}

/// Says which nodes get no task of a stored spec because their agents are too old.
#[must_use]
pub fn excluded_nodes(state: &State, spec: &ServiceSpec) -> Option<String> {
    let ports = spec.endpoint_spec.as_ref().map_or(&[][..], |endpoint| &endpoint.ports);
    let level = agent_level(state, &spec.task_template, ports);
    let nodes = state.nodes().map(AsRef::as_ref);
    let hosts = (level > FeatureLevel::V1).then(|| hosts_below(nodes, level))??;
    let features = if spec.task_template.has_stdin_once() {
        "one-off commands"
    } else if level > FeatureLevel::V2 {
        "copied files, at-most-one leases and exclusive volumes"
    } else {
        "probes, templates and host ports with an address"
    };
    Some(format!(
        "no task starts on {hosts} until swarmctl is upgraded there: {features} need a newer agent"
    ))
}

/// Whether a secret or config of the task is expanded by its agent.
pub(crate) fn has_templates(state: &State, task: &TaskSpec) -> bool {
    let secrets = secret_ids(task).filter_map(|id| state.secret(id)?.spec.templating.as_ref());
    let configs = config_ids(task).filter_map(|id| state.config(id)?.spec.templating.as_ref());
    secrets.chain(configs).any(|driver| !driver.name.is_empty())
}

fn hosts_below<'a>(nodes: impl Iterator<Item = &'a Node>, level: FeatureLevel) -> Option<String> {
    let old = nodes.map(|node| &node.description).filter(|host| host.supported_level() < level);
    let mut names: Vec<&str> = old.map(|host| host.hostname.as_str()).collect();
    names.sort_unstable();
    (!names.is_empty()).then(|| few(&names))
}
