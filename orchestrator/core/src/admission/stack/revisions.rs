//! Selects and summarizes the revisions of a stack.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Timestamp;
use model::api::{Moment, StackRevisionSummary};
use model::object::{DeployOutcome, Rollout, RolloutKind, StackHistory, StackRevision};
use model::spec::ServiceSpec;

use crate::admission::Refusal;
use crate::{State, outcomes};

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
        let ranges = history.revisions.chunk_by(|a, b| a.number + 1 == b.number);
        let ranges = ranges.filter_map(|range| Some((range.first()?.number, range.last()?.number)));
        let kept: Vec<String> = ranges.map(|(from, to)| format!("{from} to {to}")).collect();
        let (name, kept) = (&history.name, kept.join(" and "));
        Refusal::NotFound(format!("stack {name} has no revision {number}: {kept} are kept"))
    })
}

/// The default target of a rollback: the last revision that served, other than what serves now.
/// One that only failed afterwards is passed over.
///
/// # Errors
/// When there is none.
pub fn last_served<'a>(
    state: &State,
    history: &'a StackHistory,
    now: Timestamp,
) -> Result<&'a Arc<StackRevision>, Refusal> {
    let serving = history
        .newest()
        .filter(|it| outcomes::of_revision(state, it, now) == Some(DeployOutcome::Served));
    if let Some(newest) = serving.filter(|it| it.is_good() && has_unserved_update(state, it, now)) {
        return Ok(newest);
    }
    let mut earlier = history.revisions.iter().rev().skip(1).filter(|it| it.is_good());
    let target = earlier
        .find(|it| serving.is_none_or(|serving| !serving.request.has_same_specs(&it.request)));
    target.ok_or_else(|| {
        let name = &history.name;
        Refusal::Invalid(if history.revisions.len() == 1 {
            format!("stack {name} has only one revision: there is none to roll back to")
        } else {
            format!(
                "no other revision of stack {name} has served: there is none to roll back to. \
                 Choose one with --to (swarmctl stack history {name})"
            )
        })
    })
}

/// Whether one of its services was updated by itself since, as by `docker service update`, without success.
fn has_unserved_update(state: &State, revision: &StackRevision, now: Timestamp) -> bool {
    let services = revision.request.services.iter().filter_map(|it| state.service_named(&it.name));
    let is_later = |it: &Rollout| it.kind == RolloutKind::Update && it.started_at > revision.at;
    let mut updated = services.filter(|it| it.rollout.as_ref().is_some_and(is_later));
    updated.any(|it| outcomes::of_service(state, it, now) != DeployOutcome::Served)
}

/// Each revision with the services that it added, changed and removed.
#[must_use]
pub fn summaries(
    state: &State,
    history: &StackHistory,
    now: Timestamp,
) -> Vec<StackRevisionSummary> {
    let target = last_served(state, history, now).ok().map(|r| r.number);
    let mut before: Option<&StackRevision> = None;
    let newest = history.newest().map(|r| r.number);
    let mut summaries = Vec::with_capacity(history.revisions.len());
    for revision in &history.revisions {
        let mut summary = StackRevisionSummary {
            revision: revision.number,
            created_at: Moment(revision.at),
            rollback_to: revision.rollback_to,
            newest: newest == Some(revision.number),
            author: revision.author.clone(),
            outcome: outcomes::shown(state, &history.name, revision, now),
            only_failed: revision.terms.has_only_failed,
            rollback_target: target == Some(revision.number),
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
    let removed = old
        .keys()
        .filter(|name| !new.contains_key(*name) && !after.terms.inactive.contains(**name));
    summary.removed.extend(removed.map(|name| (*name).to_owned()));
}

fn by_name(services: &[ServiceSpec]) -> BTreeMap<&str, &ServiceSpec> {
    services.iter().map(|spec| (spec.name.as_str(), spec)).collect()
}
