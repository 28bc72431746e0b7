//! The last check of a recovery: the newest good snapshot that any cluster has made of any replica,
//! in any repository, is either in the data that comes back, or is named.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::api::{Backup, BackupSnapshot};
use model::object::generation::Generation;
use model::object::{OperationPhase, Replica, Slot, Volume};
use model::storage::VolumeName;

use super::missing::was_removed;
use super::{forget_command, is_lost, restore_command, restores, saved_generations};
use crate::State;
use crate::volumes::restores::replica_of;
use crate::volumes::slots;

/// What the repositories have, and what the user has chosen among that.
#[derive(Default)]
pub(crate) struct Snapshots<'a> {
    pub(crate) all: Vec<&'a BackupSnapshot>,
    /// Those that [`super::plan`] has restored, or has compared a replica with.
    pub(crate) planned: Vec<&'a BackupSnapshot>,
    /// The clusters with a backup that the user has passed over. Of the chosen cluster, only a newer
    /// one counts.
    pub(crate) declined: BTreeSet<&'a str>,
    /// The address of each snapshot, by id, that is in none of this cluster's repositories.
    pub(crate) elsewhere: BTreeMap<&'a str, &'a str>,
}

/// A snapshot whose writes do not come back.
pub(crate) struct Stray {
    pub(crate) problem: String,
    /// The replica that would be restored from an older one. It waits for a choice instead.
    pub(crate) holds: Option<Replica>,
}

impl Snapshots<'_> {
    /// By replica, the newest first.
    pub(crate) fn problems(mut self, state: &State, backup: &Backup) -> Vec<Stray> {
        self.all.retain(|it| it.state.is_good());
        self.all.sort_by_key(|it| it.time.0);
        let newest = BTreeMap::from_iter(
            self.all.iter().map(|it| ((&it.subject, &it.cluster_id, &it.repository), it)),
        );
        let last = newest
            .values()
            .copied()
            .filter(|it| !newest.values().any(|later| follows_renamed(later, it)));
        let found = last.filter_map(|it| Some((*it, self.problem(state, backup, it)?)));
        let mut found = Vec::from_iter(found);
        found.sort_by_key(|(it, _)| (&it.subject, Reverse(it.time.0)));
        found.dedup_by(|(older, _), (newer, _)| has_writes_of(newer, older));
        found.into_iter().map(|it| it.1).collect()
    }

    fn problem(&self, state: &State, backup: &Backup, snapshot: &BackupSnapshot) -> Option<Stray> {
        let saved = replica_of(snapshot)?;
        let is_own = state.cluster().is_some_and(|it| it.id.to_string() == snapshot.cluster_id);
        let is_foreign = snapshot.cluster_id != backup.cluster_id;
        let is_later = snapshot.time.0 > backup.created_at.0;
        let is_declined = !is_own && self.declined.contains(&*snapshot.cluster_id);
        let Some(replica) = successor(state, &saved, snapshot) else {
            if let Some(copy) = parked(state, backup, &saved, snapshot).filter(|_| !is_foreign) {
                let problem = format!(
                    "{} is not back, because {} was removed before the cluster's backup. Deploy that, and recover again. To give the data up: {}",
                    copy.name,
                    saved.service,
                    forget_command(copy)
                );
                return Some(Stray { problem, holds: None });
            }
            let problem = format!(
                "{saved} has a snapshot, but was deployed after the cluster's backup. Deploy its current file, and recover again"
            );
            let is_listed = |name: &String| backup.volumes.iter().any(|it| it.name.0 == *name);
            // The backup's own records account for the data of a service that a user has removed.
            let is_new = is_later
                && !(was_removed(state, backup, &saved.service)
                    && snapshot.volumes.keys().all(is_listed));
            return (is_new && !is_declined && !is_own).then_some(Stray { problem, holds: None });
        };
        let planned = self.planned.iter().find(|it| it.subject == replica.to_string());
        let is_covered = planned.is_some_and(|it| {
            // A backup is compared with the one before it, but only within its repository.
            let follows =
                (&it.cluster_id, &it.repository) == (&snapshot.cluster_id, &snapshot.repository);
            // Only the time orders a volume that was saved without a generation.
            let descends = snapshot.generations.iter().all(|(name, older)| {
                let newer = it.generations.get(name);
                snapshot.sizes.get(name) == Some(&0) || newer.is_some_and(|it| it.includes(older))
            });
            it.time.0 >= snapshot.time.0 && (follows || (descends && it.state.is_good()))
        });
        let copies = state.claims_of(&replica.service, replica.slot).into_iter().map(|it| it.0);
        let (lost, there): (Vec<_>, Vec<_>) = copies.partition(|it| is_lost(state, it));
        let coming =
            planned.iter().filter(|_| !lost.is_empty()).flat_map(|it| it.generations.values());
        let present =
            Vec::from_iter(there.iter().filter_map(|it| it.generation.as_ref()).chain(coming));
        let is_settled = if is_own {
            // The plan has compared those in the replica's repository. A false start has other data.
            let policy =
                state.service_named(&replica.service).and_then(|it| it.settings.backup.as_ref());
            let mut known =
                present.iter().copied().chain(backup.volumes.iter().filter_map(Volume::expected));
            policy.is_some_and(|it| it.repository == snapshot.repository)
                || known.all(|it| snapshot.generations.values().all(|saved| it.data != saved.data))
        } else if is_foreign {
            is_later && is_declined
        } else {
            // The cluster's backup knows better than its earlier snapshots what the data should be.
            let went_back =
                backup.restored.get(&replica.to_string()).is_some_and(|it| it.at > snapshot.time.0);
            went_back
                || (!is_later && lost.is_empty() && there.iter().all(|it| is_as_saved(backup, it)))
        };
        let has = |saved: &Generation| {
            // A drill has branched off from the same data.
            let is_sibling =
                |it: &Generation| it.data == saved.data && !it.passes_through(saved.timeline.id);
            present
                .iter()
                .any(|it| it.includes(saved) || (is_foreign && is_declined && is_sibling(it)))
        };
        let is_back = snapshot.volumes.keys().all(|name| {
            snapshot.sizes.get(name) == Some(&0) || snapshot.generations.get(name).is_some_and(has)
        });
        // Hosts count writes only once a minute, so an earlier snapshot may have equal generations.
        let gets_earlier_twin = planned.is_some_and(|it| {
            let done =
                restores(state, &replica).filter(|it| it.0.step.phase == OperationPhase::Done);
            it.time.0 < snapshot.time.0
                && it.generations == snapshot.generations
                && (!lost.is_empty() || done.last().is_some_and(|(_, id)| id == it.id))
        });
        if is_covered || is_settled || (is_back && !gets_earlier_twin) {
            return None;
        }
        let BackupSnapshot { id, cluster_id, time, .. } = snapshot;
        let older = planned.filter(|it| !lost.is_empty() && it.time.0 < time.0);
        let when = time.for_people();
        let restore =
            restore_command(state, backup, &replica, snapshot, &format!(" --from {saved}"));
        let otherwise =
            older.map_or("If it has the data that you want, leave it".to_owned(), |it| {
                let restore = restore_command(state, backup, &replica, it, "");
                format!("For the older one of {}: {restore}", it.time.for_people())
            });
        let first =
            self.elsewhere.get(id.as_str()).map(|url| format!(", add {url} as a repository first"));
        let first = first.unwrap_or_default();
        let problem = format!(
            "{replica} may lack writes that cluster {cluster_id:.8} saved at {when}. For that snapshot{first}: {restore}. {otherwise}"
        );
        Some(Stray { problem, holds: older.and(Some(replica)) })
    }
}

/// The snapshot's lost data, if its service was removed and the user has kept that, as after `stack rm`.
fn parked<'a>(
    state: &'a State,
    backup: &Backup,
    saved: &Replica,
    snapshot: &BackupSnapshot,
) -> Option<&'a Volume> {
    let is_known = state.service_named(&saved.service).is_some()
        || backup.services.iter().any(|it| it.spec.name == saved.service);
    let claims = state.claims_of(&saved.service, saved.slot).into_iter();
    claims.map(|it| it.0).find(|copy| {
        !is_known
            && snapshot.volumes.contains_key(&copy.name.0)
            && is_lost(state, copy)
            && state.services_mounting(&copy.name).is_empty()
    })
}

/// Whether the same cluster has saved all of that data again, under whatever service's name.
fn follows_renamed(later: &BackupSnapshot, older: &BackupSnapshot) -> bool {
    let slot = |it: &BackupSnapshot| replica_of(it).map(|it| it.slot);
    (&later.cluster_id, &later.repository) == (&older.cluster_id, &older.repository)
        && later.time.0 > older.time.0
        && !older.volumes.is_empty()
        && older.volumes.keys().all(|name| {
            let both = later.generations.get(name).zip(older.generations.get(name));
            both.is_some_and(|(later, older)| later.data == older.data)
        })
        && slot(later) == slot(older)
}

fn has_writes_of(newer: &BackupSnapshot, older: &BackupSnapshot) -> bool {
    newer.subject == older.subject
        && older.volumes.keys().all(|name| {
            let both = newer.generations.get(name).zip(older.generations.get(name));
            older.sizes.get(name) == Some(&0)
                || both.is_some_and(|(newer, older)| newer.includes(older))
        })
}

/// Whether the copy has all that the backup knows of. A backup of 0.2.0 knows only its engine.
fn is_as_saved(backup: &Backup, copy: &Volume) -> bool {
    let has = |saved| copy.generation.as_ref().is_some_and(|it| it.includes(saved));
    let is_there = |it: &Volume| it.name == copy.name && it.engine_id == copy.engine_id;
    saved_generations(backup, copy)
        .map(has)
        .max()
        .unwrap_or_else(|| backup.volumes.iter().any(is_there))
}

/// The saved replica, or after a renaming the one in its slot that writes to its volumes.
fn successor(state: &State, saved: &Replica, snapshot: &BackupSnapshot) -> Option<Replica> {
    let names = Vec::from_iter(snapshot.volumes.keys().cloned().map(VolumeName));
    let writers = names.iter().flat_map(|it| state.volumes_named(it)).flat_map(|it| it.writers());
    let mut writers = Vec::from_iter(writers);
    // A claim outlasts its mount, and its service's name may have passed to another.
    let mounting = Vec::from_iter(names.iter().flat_map(|it| state.services_mounting(it)));
    writers.sort_by_key(|claim| mounting.iter().all(|it| it.0.spec.name != claim.service));
    let service = std::iter::once(&saved.service)
        .chain(writers.into_iter().map(|it| &it.service))
        .find(|name| {
            let service = state.service_named(name);
            service.is_some_and(|it| slots::current(state, it).contains(&Slot::Replica(saved.slot)))
        })?;
    Some(Replica { service: service.clone(), slot: saved.slot })
}
