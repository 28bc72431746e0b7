//! Suppresses follow-up errors caused only by the unparsable parts of a file being left out.

use std::ops::Range;

use crate::problem::{Missing, Problem};
use crate::yaml::{Map, Node};

/// True if a problem in the parsed part also applies to the full file.
pub(super) fn applies_to_full_file(problem: &Problem, tree: &Node, lost: &[Range<usize>]) -> bool {
    match problem.missing {
        None => true,
        Some(Missing::Value) => false,
        Some(Missing::Definition(section)) => {
            tree.as_map().is_none_or(|file| is_whole(section, file, lost))
        }
    }
}

/// True when nothing of a section is lost.
fn is_whole(section: &str, file: &Map, lost: &[Range<usize>]) -> bool {
    let Some(start) = file.get(section).map(|entry| entry.key.start) else { return false };
    let end = file.values().map(|entry| entry.key.start).filter(|next| *next > start).min();
    let end = end.map_or(usize::MAX, |next| next as usize);
    lost.iter().all(|range| range.end <= start as usize || range.start >= end)
}
