//! Makes Raft's membership follow the nodes' roles, one change at a time.

use std::time::Duration;

use orchestrator_core::State;
use orchestrator_core::plan::membership::{MembershipChange, RaftMembers, membership};

use crate::log::{Log, MemberRole, MembershipError};

/// A learner this many entries behind is considered caught up: the log refuses the promotion if not.
const MAX_LEARNER_LAG: u64 = 512;

/// The change that the core wants next.
pub(super) fn next(log: &Log<State>, state: &State) -> Option<MembershipChange> {
    let members = log.members();
    let of =
        |member_role| members.iter().filter(move |m| m.member_role == member_role).map(|m| m.node);
    let last = members.iter().find(|m| m.node == log.node()).and_then(|m| m.matched).unwrap_or(0);
    let is_close = |at| last.saturating_sub(at) <= MAX_LEARNER_LAG;
    let caught_up = members.iter().filter(|m| m.matched.is_some_and(is_close));
    let raft = RaftMembers {
        voters: of(MemberRole::Voter).collect(),
        learners: of(MemberRole::Learner).collect(),
        caught_up: caught_up.map(|m| m.node).collect(),
        leader: log.node(),
        addresses: members.iter().map(|m| (m.node, m.address.clone())).collect(),
    };
    membership(state, &raft)
}

/// Applies the change. A failed one is planned again after `retry_delay`.
pub(super) async fn make(log: Log<State>, change: MembershipChange, retry_delay: Duration) {
    let made = match &change {
        MembershipChange::Move { node, address } => log.move_to(*node, address).await,
        MembershipChange::AddLearner { node, address } => log.add_learner(*node, address).await,
        MembershipChange::Promote { node } => log.promote(*node).await,
        MembershipChange::Demote { node } => transfer_and_demote(&log, *node).await,
        MembershipChange::Remove { node } => log.remove(*node).await,
    };
    match made {
        Ok(()) => tracing::info!(?change, "managers changed"),
        Err(error) => {
            tracing::warn!(?change, %error, "managers not changed yet");
            tokio::time::sleep(retry_delay).await;
        }
    }
}

async fn transfer_and_demote(log: &Log<State>, node: model::NodeId) -> Result<(), MembershipError> {
    if node != log.node() {
        return log.demote(node).await;
    }
    // The leader does not take its own vote: the next leader does.
    let voters = log.members().into_iter().filter(|m| m.member_role == MemberRole::Voter);
    let next = voters.filter(|m| m.node != node).max_by_key(|m| m.matched);
    match next {
        Some(next) => log.transfer_leader(next.node).await,
        None => Err(MembershipError::Refused { why: "no other manager could lead".to_owned() }),
    }
}
