//! Which data the backups of a service include.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use model::api::{BackupSnapshot, Moment};
use model::automation::{BackupMode, BackupPolicy};
use model::exclusive::{
    RedisFile, database_directories, database_files, exclusive_mounts, may_have_other_files,
    redis_file,
};
use model::object::{
    BackupOptions, BackupRecord, BackupSubject, Node, OperationKind, OperationPhase, OperationSpec,
    Replica, Service, Slot, Template, Volume, VolumeContent,
};
use model::spec::{Mount, TaskSpec};
use model::storage::VolumeName;
use model::wire::volumes::DatabaseFiles;
use model::{NodeId, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use super::restores::is_at_hand;
use super::{location, mounts, server_config, slots};
use crate::State;
use crate::released::level3;

/// The data of one replica that is saved in one snapshot.
pub struct BackupTarget<'a> {
    pub service: &'a Service,
    pub policy: &'a BackupPolicy,
    pub replica: Replica,
    /// `None` until a task has had the data.
    pub node: Option<NodeId>,
    pub volumes: Vec<VolumeName>,
}

/// Replicas that share a copy count once.
#[must_use]
pub fn targets<'a>(state: &State, service: &'a Service) -> Vec<BackupTarget<'a>> {
    let policy = service.settings.backup.as_deref().filter(|_| service.removed.is_none());
    let Some((policy, saved)) = policy.and_then(|it| Some((it, with_mounts(service, &it.mounts)?)))
    else {
        return Vec::new();
    };
    let mut found: Vec<BackupTarget<'a>> = Vec::new();
    for slot in slots::current(state, service) {
        let Slot::Replica(number) = slot else { continue };
        let mut claims = location::own_claims(state, service, &saved, slot);
        claims.retain(|(copy, claim)| claim.since.is_some() && !copy.is_file);
        let node = claims.first().map(|(copy, _)| copy.node);
        let host = claims.first().map(|(copy, _)| location::host_of(state, copy));
        let mut all = mounts::of(service, &saved, slot, host.as_deref());
        // The data of a bind-device volume is its directory. What has no claim is a file, or shared.
        all.retain(|it| {
            it.device.is_none()
                && (node.is_none() || claims.iter().any(|(copy, _)| copy.name == it.name))
        });
        let volumes = Vec::from_iter(all.into_iter().map(|it| it.name));
        if !found.iter().any(|it| it.node == node && it.volumes == volumes) {
            let replica = Replica { service: service.spec.name.clone(), slot: number };
            found.push(BackupTarget { service, policy, replica, node, volumes });
        }
    }
    found
}

fn with_mounts(service: &Service, mounts: &[Mount]) -> Option<Template> {
    let mut template = Template::clone(service.templates.get(&service.template)?);
    template.task.container_spec.as_mut()?.mounts = mounts.to_vec();
    Some(template)
}

/// Identifies a `restore` command, whatever its layout. It is short, because the command may have a
/// password.
pub(crate) fn restore_digest(command: &str) -> String {
    let words = Vec::from_iter(command.split_whitespace()).join(" ");
    format!("{:06x}", xxh3_64(words.as_bytes()) >> 40)
}

fn can_verify(state: &State, node: NodeId) -> bool {
    state.node(node).is_some_and(|it| !level3::cannot_verify(state, it))
}

/// Those of all services.
pub fn all_targets(state: &State) -> impl Iterator<Item = BackupTarget<'_>> {
    state.services().flat_map(|service| targets(state, service))
}

impl BackupTarget<'_> {
    /// The operation that backs it up, with at least the `wished` options; `None` if it has no data.
    #[must_use]
    pub fn backup(
        &self,
        state: &State,
        wished: BackupOptions,
        now: Timestamp,
    ) -> Option<OperationSpec> {
        let (repository, stops) =
            (self.policy.repository.clone(), self.policy.mode == BackupMode::Stop);
        let is_due = wished.verifies || self.is_verification_due(state, now);
        let may_skip =
            !is_due && self.policy.verify_every.is_some() && self.is_compared() && !self.may_omit();
        let options = can_verify(state, self.node?).then(|| BackupOptions {
            dumps: self.dumps(),
            verifies: is_due || may_skip,
            may_skip,
            ..wished
        });
        let replica = self.replica.clone();
        let kind = OperationKind::Backup { repository, replica, stops, options };
        let (node, mut volumes) = (self.node?, self.volumes.clone());
        if stops {
            volumes.extend(
                super::inner_copies(state, &self.volumes, node).iter().map(|it| it.name.clone()),
            );
        }
        Some(OperationSpec { kind, node, source: None, volumes })
    }

    /// A single file that counts as its data, which no snapshot can have.
    pub(crate) fn unsaved_file<'s>(&self, state: &'s State) -> Option<&'s VolumeName> {
        let saved = with_mounts(self.service, &self.policy.mounts)?;
        let claims =
            location::own_claims(state, self.service, &saved, Slot::Replica(self.replica.slot));
        claims
            .into_iter()
            .find(|(copy, claim)| copy.is_file && claim.since.is_some())
            .map(|it| &it.0.name)
    }

    /// Whether its snapshots are dumps.
    #[must_use]
    pub fn dumps(&self) -> bool {
        matches!(self.policy.mode, BackupMode::Dump { .. })
    }

    /// Whether its dumps have to bring back files of the volume.
    pub(crate) fn is_compared(&self) -> bool {
        self.dumps() && self.policy.dump_omits.iter().all(|it| it != "*")
    }

    /// Whether it saves a database's own directory, whose tools decide which files matter.
    pub(crate) fn may_omit(&self) -> bool {
        !self.policy.mounts.iter().all(|it| may_have_other_files(self.service.task(), it))
    }

    /// Whether the replica would mount these there. A name may depend on the node.
    pub(crate) fn mounts_on(&self, node: &Node, volumes: &[VolumeName]) -> bool {
        let Some(saved) = with_mounts(self.service, &self.policy.mounts) else { return true };
        let there =
            super::names(self.service, &saved, Slot::Replica(self.replica.slot), Some(node));
        volumes.iter().all(|it| there.contains(it) || !self.volumes.contains(it))
    }

    /// Whether a running server's files are read, and no command tries the result. That they come back
    /// then proves nothing: they may be torn, or lack what Redis has only in memory. The node judges
    /// SQLite and append-only files itself, by whether they have changed.
    #[must_use]
    pub fn may_be_torn(&self, state: &State) -> bool {
        let is_live = self.policy.mode == BackupMode::Live && self.policy.verify.is_none();
        let Some(node) = self.node.filter(|_| is_live) else { return false };
        let own = self.volumes.iter().filter_map(|it| state.volume(it, node)).map(AsRef::as_ref);
        // One that has a backup of its own is restored from that.
        let inner = super::inner_copies(state, &self.volumes, node);
        let inner = inner.into_iter().filter(|it| target_of(state, it).is_none());
        own.chain(inner).filter(|it| mounts::is_exclusive(state, it)).any(|copy| {
            let writers = copy.writers().filter_map(|it| state.service_named(&it.service));
            writers.map(|it| it.task()).any(|task| {
                let applied = server_config::applied(state, task);
                let file = applied.and_then(|it| redis_file(it.container_spec.as_ref()?));
                exclusive_mounts(task).any(|it| database_directories(task, it, task).is_some())
                    && !matches!(file, Some(RedisFile::AppendOnly(_)))
            })
        })
    }

    /// The lost directories inside of its own that are to come from their own backups. Its snapshot
    /// stands in for those only if it is later, and as consistent.
    pub(crate) fn restored_separately(&self, state: &State) -> Vec<VolumeName> {
        let all = self.node.into_iter().flat_map(|it| state.volumes_on(it));
        let lost = all.filter(|copy| {
            !self.volumes.contains(&copy.name)
                && self.volumes.iter().any(|it| it.contains(&copy.name))
                && !is_at_hand(state, copy)
        });
        let is_better = |inner: BackupTarget<'_>| {
            let saved = inner.last_success(state);
            let is_as_consistent =
                self.policy.mode == BackupMode::Stop || inner.policy.mode == BackupMode::Live;
            saved.is_some() && !(is_as_consistent && self.last_success(state) > saved)
        };
        lost.filter(|it| target_of(state, it).is_some_and(is_better))
            .map(|it| it.name.clone())
            .collect()
    }

    fn is_verification_due(&self, state: &State, now: Timestamp) -> bool {
        let Some(interval) = self.policy.verify_every.filter(|_| !self.may_be_torn(state)) else {
            return false;
        };
        // A new snapshot shares its data with the old ones, and so any damage.
        let check = state
            .repository(&self.policy.repository)
            .and_then(|it| it.record(&BackupSubject::Check));
        let is_sound = check.is_none_or(|it| it.error.is_none());
        let record = self.record(state).filter(|it| is_sound && it.state.is_good());
        record.and_then(|it| it.last_verified).is_none_or(|at| {
            // Whether a dump restores depends on the service's commands and image.
            now.since(at) >= interval || (self.dumps() && at < self.service.meta.updated_at)
        })
    }

    /// Where the service has each of the volumes.
    pub(crate) fn mount_points(&self, state: &State) -> BTreeMap<VolumeName, String> {
        let copy = self.volumes.iter().find_map(|it| state.volume(it, self.node?));
        let node = copy.map(|it| location::host_of(state, it));
        let slot = Slot::Replica(self.replica.slot);
        let points = self.policy.mounts.iter().flat_map(|mount| {
            let template = with_mounts(self.service, std::slice::from_ref(mount));
            let found = template.map(|it| mounts::of(self.service, &it, slot, node.as_deref()));
            found.into_iter().flatten().map(|it| (it.name, mount.target.clone()))
        });
        points.filter(|(name, _)| self.volumes.contains(name)).collect()
    }

    /// By mount point, where the service has only a part of a volume.
    pub(crate) fn subpaths(&self) -> BTreeMap<String, String> {
        let partial = self.policy.mounts.iter().filter(|it| !it.subpath().is_empty());
        partial.map(|it| (it.target.clone(), it.subpath().to_owned())).collect()
    }

    fn configured_task(&self, state: &State) -> TaskSpec {
        let task = self.service.task();
        server_config::applied(state, task).unwrap_or_else(|| task.clone())
    }

    /// Where its database looks in each of the volumes, if that is known.
    pub(crate) fn database_files(&self, state: &State) -> DatabaseFiles {
        let task = &self.configured_task(state);
        let found = self.mount_points(state).into_iter().filter_map(|(name, point)| {
            let paths = database_files(task, task.mounts().find(|it| it.target == point)?);
            (!paths.is_empty()).then_some((name, paths))
        });
        found.collect()
    }

    /// Identifies those places, whatever the volumes are called. Empty if none is known.
    pub(crate) fn files_digest(&self, state: &State) -> String {
        let mut paths = BTreeSet::from_iter(self.database_files(state).into_values().flatten());
        // Even if its image's defaults are unknown, other options mean other files.
        let redis = self.configured_task(state).container_spec.as_ref().and_then(redis_file);
        paths.extend(redis.iter().flat_map(|it| it.paths().to_vec()));
        let text = Vec::from_iter(paths.iter().map(|it| it.to_string_lossy())).join(" ");
        if text.is_empty() { text } else { restore_digest(&text) }
    }

    /// Whether a database keeps its data in what is saved, so that an empty snapshot is no backup.
    pub(crate) fn is_database(&self) -> bool {
        exclusive_mounts(self.service.task())
            .any(|mount| self.policy.mounts.iter().any(|it| it.target == mount.target))
    }

    pub(crate) fn record<'s>(&self, state: &'s State) -> Option<&'s BackupRecord> {
        state
            .repository(&self.policy.repository)?
            .record(&BackupSubject::Replica(self.replica.clone()))
    }

    /// The latest record of its data, which may be from under another name.
    pub(crate) fn data_record<'s>(&self, state: &'s State) -> Option<&'s BackupRecord> {
        self.data_records(state).into_iter().max_by_key(|it| {
            it.last_success.or(it.inherited).max(it.restored.as_ref().map(|it| it.at))
        })
    }

    fn data_records<'s>(&self, state: &'s State) -> Vec<&'s BackupRecord> {
        let written = |of: &Replica| {
            let claims = state.claims_of(&of.service, of.slot).into_iter();
            let current = claims.filter(|(copy, claim)| claim.writes && copy.dropped_at.is_none());
            BTreeSet::from_iter(current.map(|(copy, _)| (copy.name.clone(), copy.node)))
        };
        let own = written(&self.replica);
        let all = state.repository(&self.policy.repository).into_iter().flat_map(|it| &it.records);
        let records = all.filter(|it| {
            let BackupSubject::Replica(of) = &it.subject else { return false };
            let theirs = written(of);
            *of == self.replica
                || !theirs.is_empty() && theirs.is_subset(&own) && self.may_succeed(state, of)
        });
        records.collect()
    }

    /// The replicas of removed services that have written to its copies.
    pub(crate) fn former_subjects(&self, state: &State) -> Vec<String> {
        let copies = self.volumes.iter().filter_map(|name| state.volume(name, self.node?));
        let removed = copies
            .flat_map(|it| it.writers())
            .map(|it| Replica { service: it.service.clone(), slot: it.slot })
            .filter(|it| self.may_succeed(state, it) && state.service_named(&it.service).is_none());
        removed.map(|it| it.to_string()).collect()
    }

    fn is_stopped(&self) -> bool {
        mounts::replicas(self.service) == Some(0)
    }

    /// A service that still backs up a volume which both share keeps its own snapshots.
    fn may_succeed(&self, state: &State, other: &Replica) -> bool {
        let goes_on = |it: &BackupTarget<'_>| {
            (self.is_stopped() || !it.is_stopped())
                && it.volumes.iter().any(|name| self.volumes.contains(name))
        };
        other.slot == self.replica.slot
            && other.service != self.replica.service
            && !level3::has_loose_backups(state)
            && state
                .service_named(&other.service)
                .is_none_or(|it| !targets(state, it).iter().any(goes_on))
    }

    /// Whether it is scaled to 0, and another service goes on with all of its data and its snapshots.
    pub(crate) fn has_successor(&self, state: &State) -> bool {
        self.is_stopped()
            && all_targets(state).any(|it| {
                (it.node, &it.policy.repository) == (self.node, &self.policy.repository)
                    && self.volumes.iter().all(|name| it.volumes.contains(name))
                    && it.may_succeed(state, &self.replica)
            })
    }

    /// Whether the snapshot counts as its own despite another service's name, as around a renaming.
    #[must_use]
    pub fn inherits(&self, state: &State, snapshot: &BackupSnapshot) -> bool {
        self.has_data_in(state, snapshot)
            && super::restores::replica_of(snapshot).is_some_and(|it| self.may_succeed(state, &it))
    }

    /// Whether the snapshot has some of its volumes, and its data in those.
    fn has_data_in(&self, state: &State, snapshot: &BackupSnapshot) -> bool {
        let of = super::restores::replica_of(snapshot).filter(|it| it.slot == self.replica.slot);
        let Some(of) = of else { return false };
        let is_saved =
            |copy: &Volume| match copy.expected().zip(snapshot.generations.get(&copy.name.0)) {
                // A clone has the same id, on a timeline of its own.
                Some((own, saved)) => {
                    own.data == saved.data
                        && (own.passes_through(saved.timeline.id) || copy.is_owned_by(&of))
                }
                None => copy.is_owned_by(&of),
            };
        let is_same = |name: &VolumeName| {
            state.volumes_named(name).any(|it| it.is_owned_by(&self.replica) && is_saved(it))
        };
        let saved = self.volumes.iter().filter(|it| snapshot.volumes.contains_key(&it.0));
        // An empty volume may have got another id, but proves nothing.
        let (same, others): (Vec<_>, Vec<_>) = saved.partition(|it| is_same(it));
        !same.is_empty() && others.iter().all(|it| snapshot.sizes.get(&it.0) == Some(&0))
    }

    /// Whether `snapshot` has each of the replica's volumes that `other` has.
    fn has_as_much(&self, snapshot: &BackupSnapshot, other: &BackupSnapshot) -> bool {
        let mut saved = self.volumes.iter().filter(|it| other.volumes.contains_key(&it.0));
        saved.all(|it| snapshot.volumes.contains_key(&it.0))
    }

    /// A repository's snapshots, with this replica as the subject of those that it inherits.
    #[must_use]
    pub fn with_inherited<'s>(
        &self,
        state: &State,
        all: &'s [BackupSnapshot],
    ) -> Cow<'s, [BackupSnapshot]> {
        let (mut found, subject) = (Cow::Borrowed(all), self.replica.to_string());
        // A snapshot of one shared volume must not take the place of its own, which has more.
        let hides_own = |it: &BackupSnapshot| {
            all.iter().any(|own| {
                own.subject == subject && own.time.0 <= it.time.0 && !self.has_as_much(it, own)
            })
        };
        for (index, _) in
            all.iter().enumerate().filter(|(_, it)| self.inherits(state, it) && !hides_own(it))
        {
            found.to_mut()[index].subject.clone_from(&subject);
        }
        found
    }

    /// Data that is older than this cluster's repository may have been saved by a lost cluster.
    pub(crate) fn may_have_snapshot(&self, state: &State) -> bool {
        let since = super::data_since(state, self.service, Slot::Replica(self.replica.slot));
        let added = state.repository(&self.policy.repository).map(|it| it.created_at);
        self.data_record(state).is_some_and(|it| it.last_success.is_some() || it.restored.is_some())
            || since < added
    }

    /// Whether the snapshot is a good one of its data, and not of what it had before a fresh start.
    pub(crate) fn is_saved_in(&self, state: &State, snapshot: &BackupSnapshot) -> bool {
        let is_saved = |name: &VolumeName| {
            let own = self.node.and_then(|it| state.volume(name, it)?.expected());
            let saved = snapshot.generations.get(&name.0);
            saved.map_or(snapshot.volumes.contains_key(&name.0), |saved| {
                own.is_some_and(|it| it.data == saved.data)
            })
        };
        snapshot.state.is_good()
            && snapshot.subject == self.replica.to_string()
            && self.volumes.iter().any(is_saved)
    }

    /// When its last good backup ended, which may be that of a lost cluster.
    #[must_use]
    pub fn last_success(&self, state: &State) -> Option<Timestamp> {
        self.data_records(state).iter().filter_map(|it| it.last_success.or(it.inherited)).max()
    }

    /// The same for the last one that was also verified.
    #[must_use]
    pub fn last_verified(&self, state: &State) -> Option<Timestamp> {
        let all = self.data_records(state).into_iter();
        all.filter_map(|it| it.last_verified.or(it.inherited_verified)).max()
    }

    /// When the last good backup with this copy ended. The service may have got it since its last one.
    pub(crate) fn last_success_of(&self, state: &State, copy: &Volume) -> Option<Timestamp> {
        self.last_with(state, copy, |it| (it.last_success, it.inherited))
    }

    /// The same for the last one that was also verified.
    pub(crate) fn last_verified_of(&self, state: &State, copy: &Volume) -> Option<Timestamp> {
        self.last_with(state, copy, |it| (it.last_verified, it.inherited_verified))
    }

    /// `times` are those of this cluster's backup and of a lost cluster's.
    fn last_with(
        &self,
        state: &State,
        copy: &Volume,
        times: fn(&BackupRecord) -> (Option<Timestamp>, Option<Timestamp>),
    ) -> Option<Timestamp> {
        let recoveries =
            state.operations().filter(|it| matches!(it.spec.kind, OperationKind::Recovery(_)));
        let recovered_at = recoveries.map(|it| it.since).max();
        let was_there = |at: &Timestamp| {
            was_restored(state, copy)
                || copy
                    .writers()
                    .any(|it| !it.began_empty && it.since <= recovered_at || it.since <= Some(*at))
        };
        let all = self.data_records(state).into_iter().filter_map(|it| {
            let (own, inherited) = times(it);
            own.filter(|at| has_saved(state, it, *at, copy)).or(inherited.filter(was_there))
        });
        all.max()
    }
}

/// Whether the backup that ended then had the copy. Only recent operations are on record.
fn has_saved(state: &State, record: &BackupRecord, at: Timestamp, copy: &Volume) -> bool {
    let BackupSubject::Replica(of) = &record.subject else { return false };
    let mut ended = state.operations().filter(|it| it.since == at);
    let backup = ended.find(|it| it.spec.kind.subject().as_ref() == Some(&record.subject));
    // A claim keeps its time through moves, restores, recoveries and its host's rejoining.
    let was_there = copy.writers().any(|it| it.service == of.service && it.since <= Some(at));
    (was_there || was_restored(state, copy))
        && backup.is_none_or(|it| it.spec.volumes.iter().any(|it| it.contains(&copy.name)))
}

/// Whether a snapshot has filled the copy since its writers came to it, as after an empty start.
fn was_restored(state: &State, copy: &Volume) -> bool {
    state.operations().any(|it| {
        let OperationKind::Restore { replica, rehearsal: None, .. } = &it.spec.kind else {
            return false;
        };
        it.step.phase == OperationPhase::Done
            && it.spec.volumes.contains(&copy.name)
            && copy
                .claim(&replica.service, replica.slot)
                .is_some_and(|own| own.since <= Some(it.created_at))
    })
}

/// The replica whose backups include the copy.
pub(crate) fn target_of<'a>(state: &'a State, copy: &Volume) -> Option<BackupTarget<'a>> {
    let services = copy.writers().filter_map(|claim| state.service_named(&claim.service));
    // After a recovery, the records of a replica's volumes may be on two nodes.
    let all = services.flat_map(|it| targets(state, it)).filter(|it| {
        let is_own = copy.claim(&it.replica.service, it.replica.slot).is_some();
        (is_own || it.node == Some(copy.node))
            && it.volumes.contains(&copy.name)
            && !it.has_successor(state)
    });
    // Of several services that save it, the one that has done so last.
    all.min_by_key(|it| std::cmp::Reverse(it.last_success_of(state, copy)))
}

/// How to get lost data back, if it is backed up.
pub(crate) fn restore_advice(state: &State, copy: &Volume) -> Option<String> {
    let target = target_of(state, copy)?;
    let which = match target.last_success_of(state, copy) {
        Some(at) => format!("the backup of {}", Moment(at).for_people()),
        None => "its newest backup, if there is one".to_owned(),
    };
    // The state does not know the snapshot's generation, so no copy of that data is provably older.
    let may_be_newer = |it: &Volume| {
        it.content == VolumeContent::Data
            && it.is_owned_by(&target.replica)
            && super::operations::is_ready(state, it.node)
            && it.lacks.as_ref().zip(it.generation.as_ref()).is_none_or(|(a, b)| a.data == b.data)
    };
    let mut copies = target.volumes.iter().flat_map(|it| state.volumes_named(it));
    let command = format!("swarmctl volume restore {}", target.replica);
    let how = if copies.any(|it| may_be_newer(it)) {
        compare_first(state, &command, &target.replica)
    } else {
        format!("`{command}`")
    };
    Some(format!("To restore {which}: {how}."))
}

/// Stands in advice for a restore that would replace data which may be newer than its snapshot.
pub(crate) fn compare_first(state: &State, restore: &str, replica: &Replica) -> String {
    let (mut name, mut number) = (format!("compare-{replica}"), 1);
    // With several volumes it is a prefix.
    while state.volume_names(name.clone()).next().is_some() {
        number += 1;
        name = format!("compare-{replica}-{number}");
    }
    format!(
        "first compare it with the present data, which may be newer, by `{restore} --into {name}`; without --into, that replaces the data"
    )
}
