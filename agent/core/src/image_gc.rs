//! Decides which of the images that this agent has pulled are removed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::built_image::MAX_UNNEEDED;
use model::{Millis, Timestamp};
use serde::{Deserialize, Serialize};

/// Pulled images by their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageLedger(pub BTreeMap<String, PulledImage>);

/// An image that was not in the engine before its pull.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PulledImage {
    /// As tasks have named it.
    pub references: BTreeSet<String>,
    /// Those that pulls have given it.
    pub tags: BTreeSet<String>,
    pub needed_at: Timestamp,
}

impl ImageLedger {
    /// Notes a pull. `before` are the image's tags if the engine had it.
    pub fn pulled(
        &mut self,
        id: &str,
        reference: String,
        before: Option<&BTreeSet<String>>,
        tags: &BTreeSet<String>,
        now: Timestamp,
    ) {
        // A tag may have moved.
        self.0.values_mut().for_each(|image| drop(image.references.take(&reference)));
        if before.is_none() || self.0.contains_key(id) {
            let image = self.0.entry(id.to_owned()).or_default();
            image.tags.extend(
                tags.iter().filter(|tag| before.is_none_or(|it| !it.contains(*tag))).cloned(),
            );
            image.references.insert(reference);
            image.needed_at = now;
        }
    }

    /// Forgets the images that are gone, and those that someone has tagged and so made their own.
    pub fn observe(&mut self, engine: &BTreeMap<String, BTreeSet<String>>, listed_at: Timestamp) {
        self.0.retain(|id, image| {
            image.needed_at >= listed_at
                || engine.get(id).is_some_and(|tags| tags.is_subset(&image.tags))
        });
    }

    /// The ids to remove. `needed` has ids and references.
    pub fn expire(
        &mut self,
        needed: &BTreeSet<String>,
        max_age: Millis,
        now: Timestamp,
    ) -> Vec<String> {
        let mut unneeded = Vec::new();
        for (id, image) in &mut self.0 {
            if needed.contains(id)
                || !needed.is_disjoint(&image.references)
                || image.needed_at >= now
            {
                image.needed_at = now;
            } else {
                unneeded.push((id, image.needed_at));
            }
        }
        unneeded.sort_by_key(|(_, at)| Reverse(*at));
        let kept = unneeded.partition_point(|(_, at)| now.since(*at) < max_age).min(MAX_UNNEEDED);
        unneeded[kept..].iter().map(|(id, _)| (*id).clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str) -> BTreeSet<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn only_our_own_unneeded_images_expire() {
        let (mut ledger, mut engine) = (ImageLedger::default(), BTreeMap::new());
        for (id, tag, was_there, tags_now) in [
            ("theirs", "a:1", true, "a:1"),
            ("retagged", "b:1", false, "b:1 mine:1"),
            ("moved", "c:1", false, ""),
            ("current", "c:1", false, "c:1"),
            ("running", "d:1", false, "d:1"),
        ] {
            ledger.pulled(id, tag.into(), was_there.then_some(&set("")), &set(tag), Timestamp(0));
            engine.insert(id.to_owned(), set(tags_now));
        }
        ledger.observe(&engine, Timestamp(1));
        assert!(ledger.expire(&set("c:1 running"), Millis(10), Timestamp(9)).is_empty());
        assert_eq!(ledger.expire(&set("c:1 running"), Millis(10), Timestamp(99)), ["moved"]);
    }

    #[test]
    fn oldest_images_beyond_the_count_go_early() {
        let mut ledger = ImageLedger::default();
        for n in 0..=MAX_UNNEEDED as u64 {
            ledger.pulled(&n.to_string(), format!("a:{n}"), None, &set(""), Timestamp(n));
        }
        assert_eq!(ledger.expire(&set(""), Millis(1_000), Timestamp(99)), ["0"]);
    }
}
