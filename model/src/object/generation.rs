//! The identity and ancestry of one copy of data, after PostgreSQL's timelines.
//!
//! A copy begins a timeline of its own when it comes to another directory, and counts there how
//! often a writer has started, and how often its files were found changed. So two copies can be
//! ordered without a clock, or are known to differ.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Replica;
use crate::spec::is_zero;
use crate::{ClusterId, Id, NodeId, Timestamp};

/// Keeps a generation within one extended attribute. Copies that are further apart cannot be ordered.
const MAX_ANCESTORS: usize = 24;

/// What a host has recorded on a volume's directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[schemars(rename = "VolumeGeneration")]
pub struct Generation {
    /// The same for all copies that descend from one first directory.
    pub data: Id,
    pub timeline: Timeline,
    /// Each as it was when the next branched off, oldest first. Before them stand those that a user
    /// has given up for this copy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<Timeline>,
    /// The data was moved or restored elsewhere, so this copy is an old one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub is_retired: bool,
    /// Something else than a move has copied it from the timeline's directory, perhaps while a
    /// writer ran there. So that run does not count.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub is_copied: bool,
    /// It was put in the place of a directory that a writer still had, so it lacks the last writes.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub is_stale: bool,
    /// When its service stopped mounting it, by the managers' clock. Later writes are elsewhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dropped_at: Option<Timestamp>,
    pub writer: DataWriter,
}

/// The life of a copy in one directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[schemars(rename = "VolumeTimeline")]
pub struct Timeline {
    pub id: Id,
    /// How often a writer has started.
    pub runs: u64,
    /// How often its host has found changed files. It tells two states within one run apart.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub marks: u64,
}

impl Timeline {
    /// One on which nothing has happened yet.
    #[must_use]
    pub fn new(id: Id) -> Timeline {
        Timeline { id, runs: 0, marks: 0 }
    }

    /// Whether it is that timeline, at that point or later.
    #[must_use]
    pub fn has_reached(&self, point: Timeline) -> bool {
        self.id == point.id && self.runs >= point.runs && self.marks >= point.marks
    }
}

/// Who last started to write to a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[schemars(rename = "VolumeWriter")]
pub struct DataWriter {
    pub owner: Replica,
    pub cluster: ClusterId,
    pub node: NodeId,
    /// By the host's clock. It is shown to users, and orders nothing.
    pub since: Timestamp,
    /// The mount point of the copy's disk. Empty for the root disk.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub disk: String,
}

impl Generation {
    /// Whether no change of its files is known since it was first used.
    #[must_use]
    pub fn is_unchanged(&self) -> bool {
        self.timeline.marks == 0 && self.ancestors.is_empty()
    }

    /// Whether this copy is at that point of a timeline, or descends from it.
    #[must_use]
    pub fn has_reached(&self, point: Timeline) -> bool {
        self.ancestors.iter().chain([&self.timeline]).any(|it| it.has_reached(point))
    }

    /// Whether this copy is on that timeline, or has branched off from it at any point.
    #[must_use]
    pub fn passes_through(&self, timeline: Id) -> bool {
        self.has_reached(Timeline::new(timeline))
    }

    /// Whether this copy equals `other`, or descends from it.
    #[must_use]
    pub fn includes(&self, other: &Generation) -> bool {
        self.has_reached(other.timeline)
    }

    /// Whether `other` has no write that this copy lacks. A timeline without a run has added none.
    #[must_use]
    pub fn has_writes_of(&self, other: &Generation) -> bool {
        let mut all = other.ancestors.iter().chain([&other.timeline]);
        self.has_reached(*all.rfind(|it| it.runs > 0).unwrap_or(&other.timeline))
    }

    /// Whether it can stand in for `other` in its place: also as a copy of it, as on a new disk.
    /// The last writes before it was copied may have been marked only afterwards.
    #[must_use]
    pub fn continues(&self, other: &Generation) -> bool {
        let Timeline { id, runs, marks } = other.timeline;
        let [runs, marks] = [runs, marks].map(|it| it.saturating_sub(self.is_copied.into()));
        self.has_reached(Timeline { id, runs, marks })
    }

    /// Goes on in a timeline of its own, in another directory.
    #[must_use]
    pub fn branched(mut self, id: Id) -> Generation {
        self.ancestors.push(std::mem::replace(&mut self.timeline, Timeline::new(id)));
        self.ancestors.drain(..self.ancestors.len().saturating_sub(MAX_ANCESTORS));
        Generation {
            is_retired: false,
            is_copied: false,
            is_stale: false,
            dropped_at: None,
            ..self
        }
    }

    /// Counts as descending from timelines that a user has given up for this copy, as after
    /// `git merge -s ours`. On its own timeline that would hide a later step back.
    #[must_use]
    pub fn replacing(mut self, given_up: &[Timeline]) -> Generation {
        let own = self.timeline.id;
        for point in given_up.iter().rev().filter(|it| it.id != own) {
            if !self.has_reached(*point) && self.ancestors.len() < MAX_ANCESTORS {
                self.ancestors.insert(0, *point);
            }
        }
        self
    }

    /// That of a snapshot, which lacks what the current writer writes afterwards.
    #[must_use]
    pub fn of_snapshot(mut self) -> Generation {
        self.timeline.runs = self.timeline.runs.saturating_sub(1);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_runs(mut generation: Generation, runs: u64) -> Generation {
        generation.timeline.runs += runs;
        generation
    }

    #[test]
    fn moved_copy_includes_its_source_until_that_is_written_again() {
        let source = after_runs(Generation::default(), 3);
        let moved = after_runs(source.clone().branched(Id(1)), 1);
        assert!(moved.includes(&source) && !source.includes(&moved));
        let source = after_runs(source, 1);
        assert!(!moved.includes(&source) && !source.includes(&moved));
    }

    #[test]
    fn restored_snapshot_does_not_include_its_source() {
        let source = after_runs(Generation::default(), 3);
        let snapshot = source.clone().of_snapshot();
        assert!(source.includes(&snapshot));
        assert!(!after_runs(snapshot.branched(Id(1)), 9).includes(&source));
    }

    #[test]
    fn copy_includes_what_it_replaces_but_not_its_own_future() {
        let source = after_runs(Generation::default(), 3);
        let restored = source.clone().of_snapshot().branched(Id(1)).replacing(&[source.timeline]);
        assert!(restored.includes(&source) && !restored.includes(&after_runs(source.clone(), 1)));
        assert_eq!(restored.clone().replacing(&[source.timeline]), restored);
        let older = source.clone().of_snapshot();
        assert_eq!(older.clone().replacing(&[source.timeline]), older);
    }

    #[test]
    fn longest_ancestry_fits_into_an_attribute_of_ext4() {
        let mut generation = Generation::default();
        generation.writer.owner.service = "x".repeat(300);
        for id in 1..100 {
            generation = after_runs(generation.branched(Id(id)), u64::MAX);
            generation.timeline.marks = u32::MAX.into();
        }
        assert!(serde_json::to_vec(&generation).expect("JSON").len() < 3_000);
    }
}
