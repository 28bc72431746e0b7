//! Counts how often each invariant reaches its assertion, so that one that checks nothing is noticed.

use std::cell::RefCell;
use std::ops::AddAssign;

use super::INVARIANTS;

/// Counts the invariant of the calling file. It belongs after the exemptions, just before the
/// main assertion.
macro_rules! reached {
    () => {
        super::coverage::count(const { super::coverage::index_of(DESCRIPTION.0) })
    };
}

thread_local! {
    /// A run stays on one thread, and many checks have no access to its cluster.
    static COUNTS: RefCell<Coverage> = RefCell::default();
}

/// How often each invariant has reached its assertion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage([u64; INVARIANTS.len()]);

impl Coverage {
    /// Returns this thread's counts, and resets them.
    pub(crate) fn take() -> Coverage {
        COUNTS.take()
    }

    /// The id and the count of every invariant.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        INVARIANTS.iter().map(|(id, _)| *id).zip(self.0)
    }

    /// The ids of the invariants that have checked nothing.
    #[must_use]
    pub fn unreached(&self) -> Vec<&'static str> {
        self.counts().filter(|(_, count)| *count == 0).map(|(id, _)| id).collect()
    }
}

impl Default for Coverage {
    fn default() -> Self {
        Coverage([0; INVARIANTS.len()])
    }
}

impl AddAssign<&Coverage> for Coverage {
    fn add_assign(&mut self, other: &Coverage) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, count)| *sum += count);
    }
}

pub(super) fn count(index: usize) {
    COUNTS.with_borrow_mut(|counts| counts.0[index] += 1);
}

/// Fails the build for an id that [`INVARIANTS`] lacks.
pub(super) const fn index_of(id: &str) -> usize {
    let mut index = 0;
    // `==` on strings is not available in constants.
    while !INVARIANTS[index].0.eq_ignore_ascii_case(id) {
        index += 1;
    }
    index
}
