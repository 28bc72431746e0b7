//! Commands about the revisions of stacks, and the records of their data.
//!
//! How many revisions are kept is bounded by number and by size, for each stack and for stacks that are gone:
//! the history is a convenience and must not fill the managers' memory. The revision that last served
//! is kept beyond those bounds.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Timestamp;
use model::api::StackRequest;
use model::object::{
    DeployOutcome, DeploySpec, DeployTerms, Goal, OperationKind, Revision, StackData, StackHistory,
    StackRevision,
};

use super::State;
use super::transaction::Transaction;
use crate::command::{CommandError, CommandResult, Response};
use crate::released::{Lower, level2};

/// Revisions kept of one stack. As many as one wants to read through; k8s keeps 10.
const MAX_REVISIONS: usize = 20;

/// Bytes of the revisions of one stack, as JSON; the newest is kept whatever its size. A stack of a
/// hundred services takes about 100 KB.
const MAX_HISTORY_BYTES: u64 = 2 << 20;

/// Stacks without a service whose revisions are kept: removed by a client that does not know of
/// revisions, they may be deployed again.
const MAX_REMOVED_STACKS: usize = 20;

/// When and by whom a revision was deployed, and what became of it.
pub(super) struct Origin {
    pub(super) at: Timestamp,
    pub(super) author: Option<String>,
    pub(super) outcome: Option<DeployOutcome>,
}

impl State {
    /// The number that the next revision of this stack gets.
    #[must_use]
    pub fn next_stack_revision(&self, name: &str) -> u64 {
        self.stack(name).and_then(|s| s.newest()).map_or(1, |r| r.number + 1)
    }

    /// The deploy of the stack's newest revision, which has written its services at `written`.
    #[must_use]
    pub fn deploy_of(&self, stack: &str, written: Option<Revision>) -> Option<DeploySpec> {
        let newest = self.stack(stack)?.newest()?;
        let changed = if newest.rollback_to.is_some() { Goal::Restored } else { Goal::Spec };
        let services = newest.request.services.iter().filter_map(|spec| {
            let service = self.service_named(&spec.name)?;
            let is_changed = written == Some(Revision(service.meta.version.0));
            let goal = if is_changed { changed } else { Goal::Rest };
            Some((spec.name.clone(), (goal, service.template.0)))
        });
        Some(DeploySpec {
            stack: stack.to_owned(),
            revision: newest.number,
            services: services.collect(),
            spares_one_shots: newest.rollback_to.is_some(),
            is_repeated: newest.may_have_served(),
            replaced: Default::default(),
            verify: newest.terms.verify,
        })
    }

    /// The stored record of a stack's data. `stack_data::of` also covers stacks without one.
    #[must_use]
    pub fn stack_data(&self, name: &str) -> Option<&StackData> {
        self.stack_data.get(name).map(AsRef::as_ref)
    }

    pub(crate) fn all_stack_data(&self) -> impl Iterator<Item = &StackData> {
        self.stack_data.values().map(AsRef::as_ref)
    }
}

impl Transaction<'_> {
    pub(super) fn record_stack(
        &mut self,
        name: &str,
        number: u64,
        (restored, rollback_to): (Option<Origin>, Option<u64>),
        request: &StackRequest,
        mut terms: DeployTerms,
    ) -> CommandResult {
        let first = self.state.stack(name).is_none();
        let (next, has_outcomes) =
            (self.state.next_stack_revision(name), !level2::omits_outcomes(self));
        let request = request.without_secrets().lowered(self.state);
        // The value arrived as JSON in an entry, so it can be serialised.
        let size = serde_json::to_vec(&request).map_or(0, |text| text.len() as u64);
        if request.source.is_some() && self.amend_source(name, number, &request, size) {
            return Ok(Response::Done);
        }
        let follows = number == next || (has_outcomes && restored.is_some() && number > next);
        if !first && !follows {
            return Err(CommandError::outdated(format!("the revisions of stack {name}")));
        }
        if let Some(pending) =
            self.state.stack(name).and_then(|it| it.pending()).map(|it| it.number)
        {
            self.set_outcome(name, pending, DeployOutcome::Superseded);
        }
        let is_deploy = restored.is_none();
        let Origin { at, author, outcome } = restored.unwrap_or_else(|| Origin {
            at: self.now,
            author: self.by.map(str::to_owned),
            outcome: Some(DeployOutcome::Pending),
        });
        let mut revisions =
            self.state.stacks.get(name).map(|s| s.revisions.clone()).unwrap_or_default();
        if is_deploy && let Some(replaced) = revisions.last_mut() {
            Arc::make_mut(replaced).terms.ended = terms.ended.take();
        }
        let served = revisions.iter().rposition(|it| has_outcomes && it.is_good());
        revisions.push(Arc::new(StackRevision {
            number,
            at,
            author: author.filter(|_| has_outcomes),
            outcome: outcome.filter(|_| has_outcomes),
            rollback_to,
            request,
            size,
            terms,
        }));
        let surplus = revisions.len().saturating_sub(kept(&revisions));
        let served = served.filter(|index| *index < surplus).map(|index| revisions[index].clone());
        revisions.splice(..surplus, served);
        let name = name.to_owned();
        let history = Arc::new(StackHistory { name: name.clone(), revisions });
        self.state.stacks.insert(name.clone(), history);
        if is_deploy {
            self.state.settle_removals(&name);
        }
        if is_deploy && let Some(deploy) = self.state.deploy_of(&name, Some(self.revision)) {
            self.report_through(OperationKind::Deploy(deploy));
        }
        self.drop_old_histories();
        Ok(Response::Done)
    }

    /// Replaces the source of the newest revision, if that has this number and these specs.
    fn amend_source(&mut self, name: &str, number: u64, request: &StackRequest, size: u64) -> bool {
        let mut revisions =
            self.state.stack(name).map(|it| it.revisions.clone()).unwrap_or_default();
        let Some(newest) = revisions.last_mut() else { return false };
        if newest.number != number || !newest.request.has_same_specs(request) {
            return false;
        }
        let newest = Arc::make_mut(newest);
        newest.request.source.clone_from(&request.source);
        newest.size = size;
        let history = StackHistory { name: name.to_owned(), revisions };
        self.state.stacks.insert(name.to_owned(), Arc::new(history));
        true
    }

    pub(super) fn record_stack_data(&mut self, data: &StackData, taken: &[String]) -> Response {
        for (name, other) in &self.state.stack_data.clone() {
            if other.directories.values().any(|it| taken.contains(&it.path)) {
                let mut other = StackData::clone(other);
                other.directories.retain(|_, it| !taken.contains(&it.path));
                self.state.stack_data.insert(name.clone(), Arc::new(other));
            }
        }
        self.state.stack_data.insert(data.stack.clone(), Arc::new(data.clone()));
        Response::Done
    }

    pub(super) fn forget_stack(&mut self, name: &str) -> CommandResult {
        self.state.stacks.remove(name);
        Ok(Response::Done)
    }

    /// Prunes the oldest removed stacks beyond the limit.
    fn drop_old_histories(&mut self) {
        let there = BTreeSet::from_iter(self.state.live_services().filter_map(|s| s.spec.stack()));
        let gone = self.state.stacks().filter(|it| !there.contains(it.name.as_str()));
        let mut gone = Vec::from_iter(gone.map(|it| (it.newest().map(|r| r.at), it.name.clone())));
        gone.sort();
        let surplus = gone.len().saturating_sub(MAX_REMOVED_STACKS);
        for (_, name) in &gone[..surplus] {
            self.state.stacks.remove(name);
        }
    }
}

/// How many of the newest stay.
fn kept(revisions: &[Arc<StackRevision>]) -> usize {
    let mut bytes = 0;
    let fits = |revision: &&Arc<StackRevision>| {
        bytes += revision.size;
        bytes <= MAX_HISTORY_BYTES
    };
    revisions.iter().rev().take(MAX_REVISIONS).take_while(fits).count().max(1)
}

#[cfg(test)]
mod tests {
    use model::object::Revision;
    use model::spec::{ConfigSpec, SecretSpec};

    use super::*;
    use crate::command::{Batch, Command, Entry};
    use crate::test_kit::TestCluster;

    fn record(state: &mut State, name: &str, number: u64, request: StackRequest) -> bool {
        let command = Command::RecordStack {
            name: name.to_owned(),
            number,
            at: None,
            rollback_to: None,
            author: None,
            outcome: None,
            terms: None,
            request: Box::new(request),
        };
        let revision = Revision(state.revision().0 + 1);
        let batch = Batch { commands: vec![command], base: None };
        let entry = Entry { at: Timestamp(revision.0), by: None, level: None, batch };
        state.apply(revision, &entry).responses[0].is_ok()
    }

    fn numbers(state: &State, name: &str) -> Vec<u64> {
        let kept = state.stack(name).map(|s| s.revisions.clone()).unwrap_or_default();
        kept.iter().map(|r| r.number).collect()
    }

    #[test]
    fn the_newest_revisions_are_kept_without_the_values_of_secrets() {
        let mut state = TestCluster::with_workers(0).state;
        let secret =
            SecretSpec { name: "pw".into(), data: "aHVudGVy".into(), ..SecretSpec::default() };
        for number in 1..=25 {
            let request = StackRequest { secrets: vec![secret.clone()], ..StackRequest::default() };
            assert!(record(&mut state, "shop", number, request));
        }
        assert_eq!(numbers(&state, "shop"), (6..=25).collect::<Vec<u64>>());
        let text = String::from_utf8(state.to_bytes()).expect("JSON");
        assert!(!text.contains("aHVudGVy"));
        assert_eq!(State::from_bytes(text.as_bytes()).expect("a snapshot"), state);
        assert!(!record(&mut state, "shop", 25, StackRequest::default()), "it is not the next");
    }

    #[test]
    fn large_revisions_push_older_ones_out_and_the_newest_always_stays() {
        let mut state = TestCluster::with_workers(0).state;
        let of_size = |size: usize| {
            let config =
                ConfigSpec { name: "c".into(), data: "x".repeat(size), ..ConfigSpec::default() };
            StackRequest { configs: vec![config], ..StackRequest::default() }
        };
        for number in 1..=5 {
            record(&mut state, "shop", number, of_size(900 << 10));
        }
        assert_eq!(numbers(&state, "shop"), [4, 5]);
        record(&mut state, "shop", 6, of_size(3 << 20));
        assert_eq!(numbers(&state, "shop"), [6]);
    }

    #[test]
    fn of_stacks_that_are_gone_the_last_are_kept() {
        let mut state = TestCluster::with_workers(0).state;
        for stack in 0..30 {
            record(&mut state, &format!("s{stack:02}"), 1, StackRequest::default());
        }
        let names: Vec<&str> = state.stacks().map(|s| s.name.as_str()).collect();
        assert_eq!((names.len(), names[0]), (MAX_REMOVED_STACKS, "s10"));
    }
}
