//! Checks incoming orders against the current fence: accept them, reject them as stale, or report a gap.
//!
//! A deposed leader may keep sending orders for a while. Its term is older, so they are rejected
//! once a newer leader has sent any.

use model::wire::orders::{Fence, OrdersDelta};

/// The result of checking incoming orders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acceptance {
    /// They hold now.
    Take,
    /// Older than the current orders: rejected.
    Old,
    /// They do not start at the current revision: request the full orders.
    Gap,
}

/// Checks full orders. `have` is the fence of the current ones, if any.
#[must_use]
pub fn snapshot(have: Option<Fence>, came: Fence) -> Acceptance {
    if have.is_some_and(|have| came < have) { Acceptance::Old } else { Acceptance::Take }
}

/// Checks a delta, which must start exactly at the current revision.
#[must_use]
pub fn delta(have: Option<Fence>, came: &OrdersDelta) -> Acceptance {
    match have {
        Some(have) if came.to < have => Acceptance::Old,
        Some(have) if came.from == have => Acceptance::Take,
        Some(_) | None => Acceptance::Gap,
    }
}

#[cfg(test)]
mod tests {
    use model::object::Revision;

    use super::*;

    fn at(term: u64, revision: u64) -> Fence {
        Fence { term, revision: Revision(revision) }
    }

    #[test]
    fn older_orders_are_refused_and_a_gap_is_noticed() {
        let have = Some(at(3, 10));
        assert_eq!(snapshot(have, at(3, 9)), Acceptance::Old);
        assert_eq!(snapshot(have, at(2, 99)), Acceptance::Old);
        assert_eq!(snapshot(have, at(3, 10)), Acceptance::Take);
        assert_eq!(snapshot(have, at(4, 1)), Acceptance::Take);
        assert_eq!(snapshot(None, at(0, 0)), Acceptance::Take);
        let between = |from, to| OrdersDelta { from, to, ..OrdersDelta::default() };
        assert_eq!(delta(have, &between(at(3, 10), at(3, 11))), Acceptance::Take);
        assert_eq!(delta(have, &between(at(3, 9), at(3, 11))), Acceptance::Gap);
        assert_eq!(delta(have, &between(at(2, 10), at(2, 11))), Acceptance::Old);
        assert_eq!(delta(None, &between(at(3, 10), at(3, 11))), Acceptance::Gap);
    }
}
