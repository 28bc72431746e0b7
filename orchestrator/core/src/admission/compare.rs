//! Compares a requested spec with the stored one.

use model::diff::{KeyChange, Lists, differences};
use serde::Serialize;

/// The differences; a list counts as one value.
pub(super) fn changes<T: Serialize>(old: &T, new: &T) -> Vec<KeyChange> {
    let json = |value: &T| serde_json::to_value(value).unwrap_or_default();
    differences(&json(old), &json(new), "", Lists::Whole)
}

pub(super) fn fields<T: Serialize>(old: &T, new: &T) -> Vec<String> {
    changes(old, new).into_iter().map(|change| change.path).collect()
}
