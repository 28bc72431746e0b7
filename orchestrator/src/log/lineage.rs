//! Identifies the history of this manager's log, and compares it with another manager's.
//!
//! The log of a cluster begins as its first incarnation. A forced start (`--force-new-cluster`)
//! continues from one manager's log without the consent of the others, so what follows is a history
//! of its own: it gets another incarnation, which is kept beside the log and is part of every
//! message between managers. Logs and managers of the first release know of none; they are the
//! first incarnation.
//!
//! A log of a superseded incarnation may continue in the newer one if it is a prefix of it.
//! Otherwise an operator decides.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::types::LogId;

/// One history of a cluster. The default is the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// An incarnation, and those that it takes the place of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Lineage {
    pub(super) incarnation: Incarnation,
    /// Its own first entry; none in the first incarnation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) began: Option<LogId>,
    /// Each with the last of its entries that is in this one; none if it was only superseded.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    replaced: BTreeMap<Incarnation, Option<LogId>>,
}

/// How another manager's log relates to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    /// The same history.
    Same,
    /// A newer one, of which this log is a beginning.
    Continues,
    /// A newer one that lacks entries of this log.
    Diverged,
    /// An older one, or one that began independently.
    Foreign,
}

impl Lineage {
    /// The history that a forced start begins after `last`, with the entry `began`. `gave_way_to`
    /// is the one that had superseded this log's.
    pub(super) fn next(
        &self,
        incarnation: Incarnation,
        last: LogId,
        began: LogId,
        gave_way_to: Option<&Lineage>,
    ) -> Lineage {
        let mut replaced = self.replaced.clone();
        if let Some(other) = gave_way_to {
            replaced.insert(other.incarnation, None);
            replaced.extend(other.replaced.keys().map(|older| (*older, None)));
        }
        // This log's own ancestry is known exactly.
        replaced.extend(self.replaced.clone());
        replaced.insert(self.incarnation, Some(last));
        Lineage { incarnation, began: Some(began), replaced }
    }

    /// Whether this one has taken the place of `other`.
    pub(super) fn replaces(&self, other: Incarnation) -> bool {
        self.replaced.contains_key(&other)
    }

    /// How `other` relates to a log of this lineage that ends with `last`.
    ///
    /// An entry that was committed is in every log that ends with a later one, so a log that ends before the
    /// point at which the other went on has nothing committed that the other lacks.
    pub(super) fn relation(&self, last: Option<LogId>, other: &Lineage) -> Relation {
        if self.incarnation == other.incarnation {
            return Relation::Same;
        }
        match other.replaced.get(&self.incarnation) {
            Some(taken_over) if last <= *taken_over => Relation::Continues,
            Some(_) => Relation::Diverged,
            None => Relation::Foreign,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::types::{CommittedLeader, Voter};
    use super::*;

    fn at(term: u64, index: u64) -> LogId {
        LogId { leader_id: CommittedLeader { term, node_id: Voter::default() }, index }
    }

    #[test]
    fn a_log_goes_on_in_a_forced_history_only_if_that_has_all_of_it() {
        let first = Lineage::default();
        let forced = first.next(Incarnation(7), at(3, 70), at(9, 71), None);
        assert_eq!(first.relation(None, &forced), Relation::Continues, "a new log");
        assert_eq!(first.relation(Some(at(3, 70)), &forced), Relation::Continues);
        assert_eq!(
            first.relation(Some(at(2, 75)), &forced),
            Relation::Continues,
            "never committed"
        );
        assert_eq!(first.relation(Some(at(3, 71)), &forced), Relation::Diverged);
        assert_eq!(first.relation(Some(at(4, 60)), &forced), Relation::Diverged);
        assert_eq!(forced.relation(Some(at(9, 71)), &first), Relation::Foreign);
        assert!(forced.replaces(first.incarnation) && !first.replaces(forced.incarnation));
    }

    #[test]
    fn the_last_forced_start_counts() {
        let first = Lineage::default();
        let forced = first.next(Incarnation(7), at(3, 70), at(9, 71), None);
        // A mistaken forced start is superseded by the old majority.
        let back = first.next(Incarnation(8), at(3, 90), at(12, 91), Some(&forced));
        assert_eq!(forced.relation(Some(at(9, 75)), &back), Relation::Diverged);
        assert_eq!(back.relation(Some(at(12, 91)), &forced), Relation::Foreign);
        assert_eq!(first.relation(Some(at(3, 90)), &back), Relation::Continues);
        // Forced apart from each other, neither knows better.
        let apart = first.next(Incarnation(9), at(3, 80), at(9, 81), None);
        assert_eq!(apart.relation(Some(at(9, 82)), &forced), Relation::Foreign);
    }

    #[test]
    fn it_reads_back() {
        let forced = Lineage::default().next(Incarnation(u64::MAX), at(3, 70), at(9, 71), None);
        let text = serde_json::to_string(&forced).expect("written");
        assert_eq!(serde_json::from_str::<Lineage>(&text).expect("read"), forced);
    }
}
