//! Selects and summarizes the revisions of a stack.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::api::{Moment, StackRevisionSummary};
use model::object::{StackHistory, StackRevision};
use model::spec::ServiceSpec;

use crate::State;
use crate::admission::Refusal;

/// The revisions of a stack.
///
/// # Errors
/// When it has none.
pub fn history_of<'a>(state: &'a State, name: &str) -> Result<&'a Arc<StackHistory>, Refusal> {
    let there = || !super::services_of(state, name).is_empty();
    state.stack(name).ok_or_else(|| {
        if there() {
            let why = "it was not deployed by swarmctl or by POST /stacks";
            let message = format!("stack {name} has no revisions: {why}");
            return Refusal::NotFound(message);
        }
        super::no_such_stack(name)
    })
}

/// The revision with the number in `text`.
///
/// # Errors
/// When that is not a number, or the revision is not kept.
pub fn revision_of<'a>(
    history: &'a StackHistory,
    text: &str,
) -> Result<&'a Arc<StackRevision>, Refusal> {
    let number =
        text.parse().map_err(|_| Refusal::Invalid(format!("{text:?} is not a revision number")))?;
    history.revision(number).ok_or_else(|| {
        let numbers = history.revisions.iter().map(|r| r.number);
        let (oldest, newest) = (numbers.clone().min(), numbers.max());
        let message = format!(
            "stack {} has no revision {number}: {} to {} are kept",
            history.name,
            oldest.unwrap_or_default(),
            newest.unwrap_or_default()
        );
        Refusal::NotFound(message)
    })
}

/// The default target of a rollback.
///
/// # Errors
/// When there is only one revision.
pub fn before_newest(history: &StackHistory) -> Result<&Arc<StackRevision>, Refusal> {
    history.revisions.iter().rev().nth(1).ok_or_else(|| {
        let message =
            format!("stack {} has only one revision: there is none to roll back to", history.name);
        Refusal::Invalid(message)
    })
}

/// Each revision with the services that it added, changed and removed.
#[must_use]
pub fn summaries(history: &StackHistory) -> Vec<StackRevisionSummary> {
    let mut before: Option<&StackRevision> = None;
    let newest = history.newest().map(|r| r.number);
    let mut summaries = Vec::with_capacity(history.revisions.len());
    for revision in &history.revisions {
        let mut summary = StackRevisionSummary {
            revision: revision.number,
            created_at: Moment(revision.at),
            rollback_to: revision.rollback_to,
            newest: newest == Some(revision.number),
            services: revision.request.services.len() as u64,
            ..StackRevisionSummary::default()
        };
        if let Some(before) = before {
            compare(before, revision, &mut summary);
        }
        summaries.push(summary);
        before = Some(revision);
    }
    summaries
}

fn compare(before: &StackRevision, after: &StackRevision, summary: &mut StackRevisionSummary) {
    let old = by_name(&before.request.services);
    let new = by_name(&after.request.services);
    for (name, spec) in &new {
        match old.get(name) {
            None => summary.added.push((*name).to_owned()),
            Some(old) if old != spec => summary.changed.push((*name).to_owned()),
            Some(_) => {}
        }
    }
    let removed = old.keys().filter(|name| !new.contains_key(*name));
    summary.removed.extend(removed.map(|name| (*name).to_owned()));
}

fn by_name(services: &[ServiceSpec]) -> BTreeMap<&str, &ServiceSpec> {
    services.iter().map(|spec| (spec.name.as_str(), spec)).collect()
}
