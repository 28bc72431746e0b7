//! A recovery: brings a lost cluster back from a repository, with its images, objects and data.
//!
//! The backup says that each service's data is on a host that this cluster lacks. So the services
//! wait by themselves until [`crate::volumes::recovery`] has had their data restored.

mod guards;
mod preview;

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::api::{
    Backup, BackupSnapshot, OperationPlan, RecoveryRequest, RestoreReply, UnsavedKind,
};
use model::built_image::is_built;
use model::object::{
    Operation, OperationKind, OperationPhase, OperationSpec, RecoverySpec, Replica, Volume,
};
use model::reason::Objection;
use model::spec::ServiceSpec;
use model::wire::volumes::{CLUSTER_SUBJECT, JobError};
use model::{Millis, NodeId};

pub(crate) use guards::check_current;
pub use guards::check_not_retired;

use super::{Facts, Pending, Step, begin_child, check_attempts, converged, record};
use crate::admission::stack::{Jobs, RestoreMode, RestorePlan, restore};
use crate::admission::{Admitted, Context, Refusal};
use crate::command::{Command, StepResult, VolumeChange};
use crate::specs::is_job;
use crate::upgrade::Feature;
use crate::volumes::backups::{self, BackupTarget};
use crate::volumes::operations::{is_ready, schedule};
use crate::volumes::recovery::strays::{Snapshots, Stray};
use crate::volumes::recovery::{self, DataPlan, heirs, unsaved};
use crate::volumes::{location, requests, restores, unlisted_hosts};
use crate::{Batch, State};

/// How long the hosts may take to join and to list their volumes.
const SCAN_TIMEOUT: Millis = Millis::from_secs(60);
/// Restores that are begun before one has ended.
const MAX_CHILDREN: usize = 8;

/// What a recovery reads from.
#[derive(Clone, Copy)]
struct Source<'a> {
    spec: &'a RecoverySpec,
    backup: &'a Backup,
    /// The manager that opens repositories.
    reader: NodeId,
    facts: &'a Facts,
}

/// The cluster's snapshot that a request means. A recovery that is repeated goes on with the lost
/// cluster, although this one may have made newer snapshots since.
///
/// # Errors
/// Unless there is exactly one. A drill cannot be told from the cluster that it has copied.
pub fn choose_snapshot<'a>(
    state: &State,
    all: &'a [BackupSnapshot],
    id: &str,
) -> Result<&'a BackupSnapshot, Refusal> {
    let has_others =
        |own: &String| all.iter().any(|it| it.subject == CLUSTER_SUBJECT && it.cluster_id != *own);
    let own = state.cluster().map(|it| it.id.to_string());
    let own = own.filter(|it| id.is_empty() || id == "latest" && has_others(it));
    let candidates = all.iter().filter(|it| Some(&it.cluster_id) != own.as_ref());
    let mut newest = Vec::from_iter(candidates.clone().filter(|it| it.subject == CLUSTER_SUBJECT));
    newest.sort_by_key(|it| (&it.cluster_id, Reverse(it.time.0)));
    newest.dedup_by_key(|it| &it.cluster_id);
    if id.is_empty() && newest.len() > 1 {
        newest.sort_by_key(|it| Reverse(it.time.0));
        let lines = newest.iter().map(|it| {
            let (id, cluster, time) = (&it.id, &it.cluster_id, it.time.for_people());
            format!("\n--snapshot {id:.8}: cluster {cluster:.8}, saved {time}")
        });
        return Err(Refusal::Conflict(format!(
            "several clusters have used this repository, as a drill or an earlier recovery does; choose one:{}",
            String::from_iter(lines)
        )));
    }
    if newest.is_empty() && own.is_some() && all.iter().any(|it| it.subject == CLUSTER_SUBJECT) {
        return Err(Refusal::NotFound(
            "the repository has only this cluster's own backups. A recovery, or a drill, runs on a new cluster".to_owned(),
        ));
    }
    restores::choose_snapshot(candidates, CLUSTER_SUBJECT, id, "")
}

/// The operation for a request, and what it is expected to do. `manager` reads the repository.
///
/// # Errors
/// If the repository cannot be read, or the cluster has other services.
pub fn plan(
    state: &State,
    request: &RecoveryRequest,
    manager: NodeId,
    facts: &Facts,
    context: Context,
) -> Step<(OperationSpec, OperationPlan)> {
    state.require(Feature::Operations).map_err(Refusal::from)?;
    let snapshot = facts.snapshots(manager, &request.access)??;
    let snapshot = choose_snapshot(state, snapshot, &request.snapshot)?;
    if !request.accept_data_loss {
        check_not_retired(snapshot, &request.access.url)?;
    }
    let (backup, _) = facts.backup(manager, &request.access, &snapshot.id, false)?;
    let mut plan = OperationPlan {
        summary: backup.summary(),
        snapshot: Some(snapshot.clone()),
        ..OperationPlan::default()
    };
    let is_repeated = is_repeated(state, &snapshot.id);
    let spec = RecoverySpec {
        access: request.access.clone(),
        snapshot: snapshot.id.clone(),
        creates_objects: !is_repeated && !has_services(state, backup),
        has_objects: false,
        saved_at: Some(backup.created_at.0),
        accepts_loss: request.accept_data_loss,
        runs_jobs: request.jobs,
        awaited: BTreeSet::new(),
    };
    let source = Source { spec: &spec, backup, reader: manager, facts };
    if let Some((running, own)) = active(state) {
        if own.snapshot == spec.snapshot {
            return Ok((running.spec.clone(), plan));
        }
    } else {
        guards::check_mounted(state, backup, facts)?;
        let mut batches = Vec::new();
        if spec.creates_objects {
            let prepared = prepared(source)?;
            let objects = restore(state, &prepared, RestoreMode::Refuse, jobs(&spec), context);
            let RestorePlan { changes, mut warnings, batches: admitted, .. } = match objects {
                Ok(objects) => objects,
                Err(refusal) => {
                    let problems = survey(state, source, None)?.problems;
                    let lines = [vec![refusal.to_string()], problems].concat();
                    return Err(JobError::permanent(lines.join("\n")).into());
                }
            };
            let original = backup.repositories.iter().find(|it| it.name == snapshot.repository);
            let original = original
                .map(|it| &it.access.url)
                .filter(|it| it.trim_end_matches('/') != spec.access.url.trim_end_matches('/'));
            warnings.extend(original.map(|url| {
                format!("the lost cluster saved to {url}. If this repository is a copy, that one may have newer snapshots")
            }));
            plan.objects = Some(RestoreReply { dry_run: request.dry_run, changes, warnings });
            batches.extend(admitted.into_iter().map(Admitted::into_batch));
        }
        plan = preview::complete(plan, state, batches, source, context.now)?;
        if !request.accept_data_loss && !plan.planned.is_empty() {
            plan.absent_hosts = guards::absent_hosts(state, backup);
            let found = preview::copies(state, source)?;
            let listed = facts.snapshots(manager, &spec.access)??;
            check_current(backup, listed, &spec.access.url, found, context.now, |original| {
                Ok(facts.snapshots(manager, original)?.unwrap_or_default())
            })?;
        }
    }
    Ok((schedule::on_manager(OperationKind::Recovery(Box::new(spec)), manager), plan))
}

fn active(state: &State) -> Option<(&Arc<Operation>, &RecoverySpec)> {
    state.active_operations().find_map(|it| match &it.spec.kind {
        OperationKind::Recovery(spec) => Some((it, &**spec)),
        _ => None,
    })
}

/// Whether an earlier recovery has brought the snapshot's services. Users may have removed some since.
fn is_repeated(state: &State, snapshot: &str) -> bool {
    state.live_services().next().is_some()
        && state.operations().any(|it| {
            matches!(&it.spec.kind, OperationKind::Recovery(spec) if spec.snapshot == snapshot && spec.has_objects)
        })
}

/// Jobs may have been left out.
fn has_services(state: &State, backup: &Backup) -> bool {
    let is_present = |it: &ServiceSpec| state.service_named(&it.name).is_some();
    let saved = || backup.services.iter().map(|it| &it.spec);
    saved().any(is_present) && saved().all(|it| is_present(it) || is_job(it))
}

fn jobs(spec: &RecoverySpec) -> Jobs {
    if spec.runs_jobs { Jobs::Run } else { Jobs::Leave }
}

pub(super) fn step(
    state: &State,
    operation: &Operation,
    spec: &RecoverySpec,
    facts: &Facts,
    context: Context,
) -> Step<()> {
    let phase = operation.step.phase;
    let mut started = Ok(());
    if phase == OperationPhase::Starting {
        let services = Vec::from_iter(
            state.services().filter(|it| it.removed.is_none() && it.one_off.is_none()),
        );
        started = converged(state, &services, operation.since, context.now);
        if matches!(started, Err(Pending::Wait(_))) {
            return started;
        }
    }
    // The first choice is known to reach the repository, which may be a directory.
    let mut managers = operation.spec.nodes().chain(state.managers().map(|it| it.id));
    let reader = managers.find(|it| is_ready(state, *it));
    let reader = reader.ok_or_else(|| JobError::transient("no manager's agent is ready"))?;
    let (backup, images) =
        facts.backup(reader, &spec.access, &spec.snapshot, phase == OperationPhase::Loading)?;
    let source = Source { spec, backup, reader, facts };
    match phase {
        OperationPhase::Loading => {
            // Nodes fetch built images by themselves.
            for image in images.iter().filter(|it| !is_built(it)) {
                let mut others =
                    state.nodes().filter(|it| it.id != reader && is_ready(state, it.id));
                others.try_for_each(|it| facts.copy_image(image, reader, it.id).map(drop))?;
            }
            // A pipeline may have deployed meanwhile.
            restore(state, backup, RestoreMode::Refuse, jobs(spec), context).map(drop)?;
            Ok(())
        }
        OperationPhase::Creating => {
            let backup = prepared(source)?;
            let objects = restore(state, &backup, RestoreMode::Resume, jobs(spec), context)?;
            let batches = objects.batches.into_iter().map(Admitted::into_batch);
            let done = record(operation, StepResult::Done(Default::default()));
            Err(Pending::Propose(batches.chain([done]).collect()))
        }
        // Also at the end, because a host may have brought data along while the services started.
        _ => restore_data(state, operation, source, context).and(started),
    }
}

/// The backup as it is restored.
fn prepared(Source { spec, backup, reader, facts }: Source<'_>) -> Step<Backup> {
    let listed = facts.snapshots(reader, &spec.access)??;
    let name = &restores::choose_snapshot(listed, CLUSTER_SUBJECT, &spec.snapshot, "")?.repository;
    let mut backup = backup.clone();
    // The repository may have been copied to another place, or have new credentials.
    for used in backup.repositories.iter_mut().filter(|it| it.name == *name) {
        used.access = spec.access.clone();
    }
    // `add_strays` names a repository that cannot be read.
    let mut all = listed.to_vec();
    for other in backup.repositories.iter().filter(|it| it.name != *name) {
        all.extend_from_slice(facts.snapshots(reader, &other.access)?.unwrap_or_default());
    }
    recovery::expect_snapshots(&mut backup, &all);
    Ok(backup)
}

/// Those of the target's repository.
fn snapshots_of<'a>(
    state: &State,
    target: &BackupTarget<'_>,
    source: Source<'a>,
) -> Step<Result<Cow<'a, [BackupSnapshot]>, JobError>> {
    let name = &target.policy.repository;
    match state.repository(name) {
        Some(it) => {
            let listed = source.facts.snapshots(source.reader, &it.spec.access)?;
            Ok(listed.map(|all| target.with_inherited(state, all)))
        }
        None => Ok(Err(JobError::permanent(format!("there is no repository {name}")))),
    }
}

/// Chooses the next copy that stands in for lost data.
fn next_heir(state: &State, source: Source<'_>) -> Step<Option<Batch>> {
    let backup = source.backup;
    for lost in heirs::lost_copies(state) {
        let mut snapshot = None;
        if let Some(target) = backups::target_of(state, lost) {
            let Ok(all) = snapshots_of(state, &target, source)? else { continue };
            snapshot = restores::last_snapshot(&all, &target.replica, &backup.cluster_id).cloned();
        }
        if let Some(copy) = heirs::heir(state, backup, lost, snapshot.as_ref()) {
            let commands = vec![Command::UseVolume { name: copy.name.clone(), node: copy.node }];
            return Ok(Some(Batch { commands, base: None }));
        }
    }
    Ok(None)
}

/// Records the last backups of the data that this cluster has not saved itself.
fn inherit_backups(state: &State, source: Source<'_>) -> Step<()> {
    let mut found = Vec::new();
    for target in backups::all_targets(state).filter(|it| it.last_success(state).is_none()) {
        let all = snapshots_of(state, &target, source)?.unwrap_or_default();
        let restored = source.backup.restored.get(&target.replica.to_string()).map(|it| &it.id);
        let own = all
            .iter()
            .filter(|it| it.cluster_id == source.backup.cluster_id || Some(&it.id) == restored);
        let good = Vec::from_iter(own.filter(|it| target.is_saved_in(state, it)));
        let verified = good.iter().filter(|it| it.state == model::object::SnapshotState::Verified);
        let verified = verified.map(|it| it.time.0).max();
        found
            .extend(good.iter().map(|it| it.time.0).max().map(|at| (target.replica, at, verified)));
    }
    if found.is_empty() {
        return Ok(());
    }
    Err(Pending::Propose(vec![super::batch(VolumeChange::InheritBackups(found))]))
}

fn restore_data(
    state: &State,
    operation: &Operation,
    source: Source<'_>,
    context: Context,
) -> Step<()> {
    let asked_at = state.volume_scan().at.max(operation.since);
    let is_early = unlisted_hosts(state).is_some() || awaits_keys(state);
    if is_early && context.now.since(asked_at) < SCAN_TIMEOUT {
        return Err(Pending::Wait(None));
    }
    if let Some(choice) = next_heir(state, source)? {
        return Err(Pending::Propose(vec![choice]));
    }
    inherit_backups(state, source)?;
    let mut found = survey(state, source, Some(operation.number))?;
    let has_started = operation.step.phase == OperationPhase::Starting;
    let is_over = found.under_way == 0 && found.restores.is_empty();
    if is_over && (has_started || !found.problems.is_empty()) {
        found.problems.extend(unawaited(state, source, has_started)?);
    }
    // Once a service has written to a snapshot, the late host's writes can no longer be had too.
    let absent = guards::absent_hosts(state, source.backup).join(", ");
    let may_join = !absent.is_empty() && context.now.since(operation.since) < SCAN_TIMEOUT;
    if may_join && !source.spec.accepts_loss && !found.restores.is_empty() {
        let why =
            format!("waiting a minute for {absent} to join with newer data than the snapshots");
        return Err(Pending::Wait(Some(why)));
    }
    // One at a time, so that each finds a node with the others in mind.
    match recovery::next_restore(state, &found.restores).cloned() {
        Some(next) if found.under_way < MAX_CHILDREN => Err(begin_child(operation, next)),
        _ if found.under_way > 0 || !found.restores.is_empty() => Err(Pending::Wait(None)),
        _ if found.problems.is_empty() => Ok(()),
        _ => {
            let message = format!("some data is not recovered\n{}", found.problems.join("\n"));
            Err(JobError { message, is_transient: found.is_transient }.into())
        }
    }
}

/// Names the data that is not back, although no service waits for it.
fn unawaited(state: &State, source: Source<'_>, has_started: bool) -> Step<Vec<String>> {
    // An image may yet fill a volume that is only read.
    let all = source
        .backup
        .unsaved
        .iter()
        .filter(|it| has_started || it.kind != UnsavedKind::Read || it.name.is_directory());
    let names = all.clone().filter(|it| it.kind != UnsavedKind::Anonymous);
    let (names, nothing) = (BTreeSet::from_iter(names.map(|it| it.name.clone())), BTreeMap::new());
    let found = if names.is_empty() { &nothing } else { source.facts.copies(names)? };
    let mut problems = recovery::abandoned(state, source.backup);
    problems.extend(recovery::replaced(state, source.backup, |copy| {
        preview::copies(state, source).map(|all| all.get(&copy.node)?.get(&copy.name)?.created)
    })?);
    for saved in all {
        problems.extend(unsaved::problem(state, saved, source.backup.created_at.0, found)?);
    }
    let saved_at = source.backup.created_at.0;
    for node in state.nodes().map(|it| it.id).filter(|it| is_ready(state, *it)) {
        let noted = source.facts.written_mounts(node)?.iter();
        for it in noted.filter(|it| it.at > saved_at && unsaved::is_unused(state, node, it)) {
            let found = source.facts.copies(BTreeSet::from([it.name.clone()]))?;
            let copy = found.get(&node).and_then(|all| all.get(&it.name));
            problems.extend(unsaved::unused_problem(state, node, it, copy, saved_at));
        }
    }
    // A user can give up only what an earlier recovery has named, in a problem's first sentence.
    let was_named = |problem: &str| {
        let what = problem.split(". ").next().unwrap_or(problem);
        state.operations().any(|it| {
            matches!(&it.spec.kind, OperationKind::Recovery(spec) if spec.snapshot == source.spec.snapshot)
                && it.step.phase == OperationPhase::Failed
                && it.error.as_ref().is_some_and(|it| it.lines().any(|line| line.starts_with(what)))
        })
    };
    problems.retain(|it| !(source.spec.accepts_loss && was_named(it)));
    let way_out = ". To go on with what is there, recover a second time, with --accept-data-loss";
    Ok(problems.into_iter().map(|it| it + way_out).collect())
}

/// Whether a node lacks only its keys for a restored service's encrypted network.
fn awaits_keys(state: &State) -> bool {
    let mut all = state.services().filter_map(|it| location::requirements_of(state, it));
    all.any(|it| state.nodes().any(|node| it.unsuited(node) == Some(Objection::NoEncryption)))
}

/// What the services' data needs.
#[derive(Default)]
struct Survey {
    restores: Vec<OperationSpec>,
    under_way: usize,
    /// The data that does not come back, each with the way out.
    problems: Vec<String>,
    /// Some of them may pass.
    is_transient: bool,
}

fn survey(state: &State, source: Source<'_>, parent: Option<u64>) -> Step<Survey> {
    let backup = source.backup;
    let mut found = Survey { is_transient: recovery::awaits_host(state), ..Survey::default() };
    for target in backups::all_targets(state) {
        let (replica, listed) = (&target.replica, snapshots_of(state, &target, source)?);
        let children = parent.into_iter().flat_map(|it| state.child_operations(it));
        let mut earlier = Vec::from_iter(children.filter(|it| restores(&it.spec, replica)));
        let plan = listed.map_err(|error| {
            found.is_transient |= error.is_transient;
            format!("{replica}: {}", error.message)
        });
        match plan.and_then(|all| recovery::plan(state, backup, &target, &all)) {
            Ok(DataPlan::Nothing) => {}
            Ok(DataPlan::Follow(_)) => found.under_way += 1,
            Ok(DataPlan::Restore(spec)) => {
                let spec = *spec;
                if let Some(problem) = guards::missing_disk(state, &spec, source.facts)? {
                    found.is_transient |= problem.is_transient;
                    found.problems.push(problem.message);
                    continue;
                }
                earlier.retain(|it| it.spec.origin() == spec.origin());
                let admitted = requests::check(state, &VolumeChange::Begin(spec.clone()));
                let admitted = admitted.map_err(|it| format!("{replica}: {it}"));
                match check_attempts(state, &earlier).and(admitted) {
                    Ok(()) => found.restores.push(spec),
                    Err(problem) => found.problems.push(problem),
                }
            }
            Err(problem) => found.problems.push(problem),
        }
    }
    found.problems.extend(recovery::uncovered(state, backup));
    // Also the refusal of a cluster with other services asks, and that has none of the backup's.
    let has_objects = has_services(state, backup) || backup.services.is_empty();
    if parent.is_some() || !source.spec.creates_objects || has_objects {
        add_strays(&mut found, state, source)?;
    }
    for Volume { name, hostname, .. } in recovery::preempted(state, backup) {
        if found.problems.iter().all(|it| !it.contains(&format!("{name} "))) {
            found.problems.push(format!(
                "{name} of {hostname} is not back, because its service was deployed before this recovery. If that host still exists, let it join. `swarmctl volume snapshots {}` lists any backups",
                name.0
            ));
        }
    }
    Ok(found)
}

/// Adds the snapshots in any repository whose writes do not come back.
fn add_strays(found: &mut Survey, state: &State, source: Source<'_>) -> Step<()> {
    let Source { spec, backup, reader, facts } = source;
    let listed = facts.snapshots(reader, &spec.access)??;
    let chosen = restores::choose_snapshot(listed, CLUSTER_SUBJECT, &spec.snapshot, "")?;
    let others = listed.iter().filter(|it| {
        it.subject == CLUSTER_SUBJECT
            && (it.cluster_id != chosen.cluster_id || it.time.0 > chosen.time.0)
    });
    let declined = others.map(|it| &*it.cluster_id).collect();
    let mut planned = Vec::new();
    let mut snapshots = Snapshots { declined, ..Snapshots::default() };
    let added = || state.repositories().map(|it| &it.spec.access);
    // A cluster whose services were deployed first has not got the backup's repositories.
    let saved =
        backup.repositories.iter().filter(|it| it.name != chosen.repository).map(|it| &it.access);
    let (mut urls, mut ids) = (BTreeSet::new(), BTreeSet::new());
    for access in added().chain([&spec.access]).chain(saved).filter(|it| urls.insert(&it.url)) {
        let url = &access.url;
        match facts.snapshots(reader, access)? {
            Ok(all) => {
                let new = Vec::from_iter(all.iter().filter(|it| ids.insert(&it.id)));
                if added().all(|it| it.url != *url) {
                    snapshots.elsewhere.extend(new.iter().map(|it| (&*it.id, &**url)));
                }
                snapshots.all.extend(new);
            }
            Err(JobError { message, is_transient }) => {
                found.is_transient |= is_transient;
                found.problems.push(format!(
                    "repository {url} may have newer data: {message}. If it is gone for good, there is no more to recover"
                ));
            }
        }
    }
    for target in backups::all_targets(state) {
        let all = snapshots_of(state, &target, source)?.unwrap_or_default();
        planned.extend(recovery::planned_snapshot(backup, &all, &target.replica).cloned());
    }
    snapshots.planned = planned.iter().collect();
    for Stray { problem, holds } in snapshots.problems(state, backup).into_iter().rev() {
        found.restores.retain(|spec| holds.as_ref().is_none_or(|it| !restores(spec, it)));
        found.problems.insert(0, problem);
    }
    Ok(())
}

fn restores(spec: &OperationSpec, of: &Replica) -> bool {
    matches!(&spec.kind, OperationKind::Restore { replica, .. } if replica == of)
}
