//! Finds the copy that plainly goes on from lost data, as after an earlier recovery.
//!
//! The state follows such a copy by itself only within one cluster, and only if it has every write.
//! A recovery also knows the newest snapshot, which is all that it could offer instead.

use model::api::{Backup, BackupSnapshot};
use model::object::generation::Generation;
use model::object::{Volume, VolumeContent};

use super::present::is_behind;
use super::{check_gone, has_survived, is_lost, saved_generations};
use crate::State;
use crate::volumes::generations::{check_choice, leaves_data, rivals};

/// The copies that a former cluster wrote last, and that are gone or replaced.
pub(crate) fn lost_copies(state: &State) -> impl Iterator<Item = &Volume> {
    state.volumes().map(AsRef::as_ref).filter(|it| {
        is_lost(state, it)
            && it.writers().next().is_some()
            && it.expected().is_some_and(|it| !state.is_written_here(it))
            && !leaves_data(state, it)
            && check_gone(state, it).is_ok()
    })
}

/// The copy to use for `lost`, whose newest snapshot is `snapshot`.
pub(crate) fn heir<'a>(
    state: &'a State,
    backup: &Backup,
    lost: &Volume,
    snapshot: Option<&BackupSnapshot>,
) -> Option<&'a Volume> {
    let expected = lost.expected()?;
    let saved = snapshot.and_then(|it| it.generations.get(&lost.name.0));
    let is_known = |name: &str| state.service_named(name).is_some();
    let copies = || {
        let all = state.volumes_named(&lost.name).map(AsRef::as_ref);
        all.filter(|it: &&Volume| it.content == VolumeContent::Data && !it.forgotten)
    };
    copies().find(|copy| {
        let Some(found) = copy.generation.as_ref().filter(|it| !it.is_retired && !it.is_copied)
        else {
            return false;
        };
        let is_free = copy.node == lost.node || has_survived(state, copy) && copy.claims.is_empty();
        // The lost cluster has given a branch of its own up, or that would be the expected one.
        let is_abandoned = |saved: &Generation| {
            let mut former = saved_generations(backup, lost).chain([saved]);
            found.timeline.runs > 0 && former.any(|it| it.writer.cluster == found.writer.cluster)
        };
        // One that merely went back in time is no heir: its newer state may be put back.
        let is_restored = saved.is_some_and(|it| found.includes(it) && !is_abandoned(it))
            && !expected.passes_through(found.timeline.id);
        let is_newest = is_restored
            || found.includes(expected) && snapshot.is_none_or(|it| !is_behind(backup, copy, it));
        let mut displaced = copies().filter(|it| {
            let is_old = |it: &Generation| it.is_retired && lost.shares_owner(it, is_known);
            it.node != copy.node
                && (it.node == lost.node || it.generation.as_ref().is_some_and(is_old))
                && state.node(it.node).is_some()
        });
        is_free
            && is_newest
            && found.dropped_at.is_none()
            && lost.shares_owner(found, is_known)
            && displaced.all(|it| it.generation.as_ref().is_some_and(|it| replaces(found, it)))
            && rivals(state, copy).is_empty()
            && check_choice(state, &copy.name, copy.node).is_ok()
    })
}

/// Whether `new` has the writes of `old`, or their cluster gave those up by restoring `new`.
fn replaces(new: &Generation, old: &Generation) -> bool {
    new.has_writes_of(old)
        || old.is_retired
            && old.writer.cluster == new.writer.cluster
            && new.passes_through(old.timeline.id)
}
