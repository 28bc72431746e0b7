//! An upgrade that is not finalized, and managers whose state differs or was replaced.

use model::FeatureLevel;
use model::api::ClusterHealth::{Changing, Critical, Warning};
use model::api::{ClusterProblem, StateComparison};
use model::object::Node;

use super::problem;
use crate::diagnosis::managers::Members;
use crate::english::{capital, few};
use crate::{State, upgrade};

/// Not a warning: an operator may keep the way back for days, and monitors watch the exit code.
pub(super) fn unfinished(state: &State) -> Option<ClusterProblem> {
    let (level, latest) = (state.level(), FeatureLevel::LATEST);
    if level >= latest {
        return None;
    }
    let stage = upgrade::old_managers(state).map_or("can be finalized", |_| "is in progress");
    let steps = capital(&upgrade::remaining_steps(state));
    Some(problem(
        Changing,
        format!("An upgrade {stage}: the cluster is at feature level {level} of {latest}."),
        format!("{steps}. After that, managers cannot be downgraded."),
    ))
}

pub(super) fn of_manager(node: &Node, members: &Members) -> Vec<ClusterProblem> {
    let (host, mut found) = (&node.description.hostname, Vec::new());
    let Some(manager) = members.states.get(&node.id) else { return found };
    if manager.comparison == StateComparison::Different {
        let differing = members.states.values().filter(|it| it.comparison == manager.comparison);
        let remedy = if differing.count() * 2 > members.states.len() {
            "Most managers differ, so the leader is probably wrong. Restart its agent so that another \
             manager leads, then run `swarmctl cluster resync OLD_LEADER`.".to_owned()
        } else {
            format!(
                "Give it the leader's state; its own is saved: `swarmctl cluster resync {host}`."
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
