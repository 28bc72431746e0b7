//! The managers as one of them sees them, and what to say about one whose log differs.

use std::collections::BTreeMap;

use model::NodeId;

use crate::upgrade::ManagerStates;

/// The managers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub leader: Option<NodeId>,
    /// Whether the leader has recently heard from each manager.
    pub managers: BTreeMap<NodeId, Reachability>,
    /// Managers whose log differs from the leader's.
    pub logs: BTreeMap<NodeId, LogTrouble>,
    /// The last comparison of their states with the leader's.
    pub states: ManagerStates,
    /// Why this manager is excluded from the cluster, if it is.
    pub left_behind: Option<&'static str>,
    /// Agents that this manager has lately turned away.
    pub refused: BTreeMap<NodeId, AgentRefusal>,
}

/// Why an agent gets no session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentRefusal {
    /// This other host has the node's identity.
    Duplicate { hostname: String, address: String },
    /// Its certificate has expired, or is not valid yet.
    Certificate,
}

/// What is wrong with a manager's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogTrouble {
    /// It has been missing entries for a while.
    Behind { entries: u64 },
    /// It predates a forced start and has entries that the cluster lacks.
    LeftBehind,
    /// It is unrelated to the leader's log.
    Foreign,
    /// Its manager is too old to support forced starts.
    Outdated,
}

/// Whether a manager is reachable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reachability {
    #[default]
    Unknown,
    Reachable,
    Unreachable,
}

impl Reachability {
    /// Docker's name for the value.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Reachability::Unknown => "unknown",
            Reachability::Reachable => "reachable",
            Reachability::Unreachable => "unreachable",
        }
    }
}

/// Describes the problem with a node's manager; empty if there is none.
pub fn trouble(members: &Members, node: NodeId) -> String {
    let remedy = "swarmctl node demote NAME, then swarmctl node promote NAME";
    match members.logs.get(&node) {
        None => String::new(),
        Some(LogTrouble::Behind { entries }) => format!(
            "its manager is {entries} entries of the log behind: until it has caught up, the cluster is as if it were lost"
        ),
        Some(LogTrouble::LeftBehind) => format!(
            "its manager is refused: it has changes from before the forced start that this cluster does not have. To have it join \
             anew, without them: {remedy}"
        ),
        Some(LogTrouble::Foreign) => format!(
            "its manager is refused: its log is another cluster's, or from another forced start. To have it join anew, without what \
             is written there: {remedy}"
        ),
        Some(LogTrouble::Outdated) => {
            "its manager is too old for a cluster that had a forced start: upgrade the host"
                .to_owned()
        }
    }
}
