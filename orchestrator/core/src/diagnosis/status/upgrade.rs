//! An upgrade that is not finalized, and managers whose state differs or was replaced.

use model::FeatureLevel;
use model::api::ClusterHealth::{Changing, Critical, Warning};
use model::api::{ClusterProblem, StateComparison};
use model::object::Node;
use model::spec::Role;

use super::problem;
use crate::diagnosis::managers::Members;
use crate::english::{capital, few};
use crate::{State, upgrade};

/// Not a warning: an operator may keep the way back for days, and monitors watch the exit code.
pub(super) fn unfinished(state: &State, members: &Members) -> Option<ClusterProblem> {
    let (level, latest) = (state.level(), FeatureLevel::LATEST);
    if level >= latest {
        return None;
    }
    let stage =
        upgrade::finalize(state, &members.states).map_or("is in progress", |_| "can be finalized");
    let steps = capital(&upgrade::remaining_steps(state));
    Some(problem(
        Changing,
        format!("An upgrade {stage}: the cluster is at feature level {level} of {latest}."),
        format!("{steps}. After that, managers cannot be downgraded."),
    ))
}

/// A manager that cannot apply the log by the rules of the cluster's level.
pub(super) fn wrong_version(state: &State, node: &Node) -> Option<ClusterProblem> {
    let (host, level) = (&node.description.hostname, state.level());
    let summary = match node.description.supported_level() {
        _ if node.spec.role != Role::Manager => return None,
        own if own < level => {
            format!("The manager on {host} is too old for the cluster's feature level {level}.")
        }
        // That release knows only its own rules.
        FeatureLevel::V2 if level == FeatureLevel::V1 => format!(
            "The manager on {host} runs build 11aa27a, which reads this cluster's log by other rules."
        ),
        _ => return None,
    };
    Some(problem(Critical, summary, format!("Upgrade swarmctl on {host}.")))
}

pub(super) fn of_manager(node: &Node, members: &Members) -> Vec<ClusterProblem> {
    let (host, mut found) = (&node.description.hostname, Vec::new());
    let Some(manager) = members.states.get(&node.id) else { return found };
    if manager.comparison == StateComparison::Different {
        let remedy = if upgrade::leader_has_majority(&members.states) {
            format!(
                "Give it the leader's state; its own is saved: `swarmctl cluster resync {host}`."
            )
        } else {
            format!(
                "No majority confirms the leader's state, so check `swarmctl service ls`. If it is wrong, \
                 restart the leader's agent so that another manager leads. If it is right: \
                 `swarmctl cluster resync {host}`."
            )
        };
        let summary = format!(
            "The state of {host} differs from the leader's at entry {}. If it becomes the leader, objects may change or vanish.",
            manager.position
        );
        found.push(problem(Critical, summary, remedy));
    }
    if let Some(replaced) = &manager.replaced {
        let objects = few(&Vec::from_iter(&replaced.objects));
        found.push(problem(
            Warning,
            format!("{host} took the leader's state. Its own differed in: {objects}."),
            format!("See what it had: `swarmctl backup --replaced {host} FILE`. Then, on {host}: `rm -r {}`.", replaced.directory),
        ));
    }
    found
}
