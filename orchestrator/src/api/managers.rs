//! Messages about managers whose log differs from the leader's.

use model::NodeId;

use super::cluster::{LogTrouble, Members};

/// Describes the problem with a node's manager; empty if there is none.
pub(super) fn trouble(members: &Members, node: NodeId) -> String {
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
