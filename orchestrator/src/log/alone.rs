//! The forced start: one manager continues as the only member, with its current state.
//!
//! This overrides the other managers on the assumption that they are lost, so they are contacted
//! first. While a majority responds, a forced start would only split the cluster.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::history::{History, LINEAGE, LogHandshake, REPLACED_BY};
use super::lineage::{Incarnation, Lineage};
use super::net::RaftPeers;
use super::open::OpenError;
use super::snapshot::Snapshots;
use super::store::Store;
use super::types::Voter;
use super::{Leader, runtime};

/// How long the others have to respond. Generous, because a forced start is drastic.
const TIME_LIMIT: Duration = Duration::from_secs(2);

/// Makes `node` the only member of the log in `store`, reached at `address`, in a history of its own.
pub(super) async fn begin(
    store: &Store,
    snapshots: &Snapshots,
    history: &History,
    peers: &RaftPeers,
    node: Voter,
    address: &str,
) -> Result<(), OpenError> {
    let wrong = |source| OpenError::Members { source };
    let members = match store.members().map_err(wrong)? {
        Some(members) => members,
        None => match snapshots.current().map_err(wrong)? {
            Some((meta, _)) => meta.last_membership.membership().clone(),
            None => return Ok(()),
        },
    };
    let manager =
        |id: Voter| Some(Leader { node: id.0, address: members.get_node(&id)?.addr.clone() });
    let voters: Vec<Leader> = members.voter_ids().filter_map(manager).collect();
    let (own, handshake) = (history.lineage(), history.handshake());
    let others: Vec<&Leader> = voters.iter().filter(|it| it.node != node.0).collect();
    let answers =
        join_all(others.iter().map(|it| peers.exchange_handshake(it, &handshake, TIME_LIMIT)))
            .await;
    let takes_part = |answer: &Option<LogHandshake>| match answer {
        Some(other) => {
            other.lineage.incarnation == own.incarnation && other.last.is_some() && !other.held
        }
        // A manager of the first release.
        None => own == Lineage::default(),
    };
    let present: Vec<&str> = std::iter::zip(others, answers)
        .filter(|(_, answer)| answer.as_ref().is_ok_and(takes_part))
        .map(|(manager, _)| &*manager.address)
        .collect();
    if !present.is_empty() && (present.len() + 1) * 2 > voters.len() {
        let (answer, all) = (present.len() + 1, voters.len());
        return Err(OpenError::Majority { answer, all, managers: present.join(", ") });
    }
    let incarnation = Incarnation(runtime::draw());
    let written = store.make_alone(node, address, |last, began| {
        let next = own.next(incarnation, last, began, history.held_by());
        vec![(LINEAGE, json!(next)), (REPLACED_BY, Value::Null)]
    });
    written.await.map_err(wrong)
}
