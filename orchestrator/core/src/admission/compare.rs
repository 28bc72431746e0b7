//! Compares a requested spec with the stored one.

use model::diff::{KeyChange, Lists, differences};
use serde::Serialize;
use serde_json::Value;

/// The differences; a list counts as one value.
pub(super) fn changes<T: Serialize>(old: &T, new: &T) -> Vec<KeyChange> {
    let json = |value: &T| {
        let mut value = serde_json::to_value(value).unwrap_or_default();
        spell_out_tmpfs(&mut value);
        value
    };
    differences(&json(old), &json(new), "", Lists::Whole)
}

/// Empty values count as absent, but a tmpfs without options is mounted all the same.
fn spell_out_tmpfs(value: &mut Value) {
    for (key, inner) in value.as_object_mut().into_iter().flatten() {
        match inner.as_object_mut().filter(|_| key == "Tmpfs") {
            Some(all) => {
                all.values_mut().filter(|it| **it == "").for_each(|it| *it = "defaults".into());
            }
            None => spell_out_tmpfs(inner),
        }
    }
}

pub(super) fn fields<T: Serialize>(old: &T, new: &T) -> Vec<String> {
    changes(old, new).into_iter().map(|change| change.path).collect()
}
