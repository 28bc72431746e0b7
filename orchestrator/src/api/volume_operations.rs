//! `/cluster-volumes/…`: begins moves, backups and restores.

use model::api::{BackupSnapshot, MoveRequest, OperationStatus, VolumeRestoreRequest};
use model::object::{BackupOptions, OperationPhase, OperationSpec};
use orchestrator_core::State;
use orchestrator_core::admission::Refusal;
use orchestrator_core::command::VolumeChange;
use orchestrator_core::volumes::backups::BackupTarget;
use orchestrator_core::volumes::operations::blockers;
use orchestrator_core::volumes::{requests, restores};

use super::request::{JsonBody, Params};
use super::response::{ApiError, ApiResult, ok};
use super::write::context;
use super::{Api, caller, image_volumes, lookup, operations, repositories};

pub(super) async fn begin(api: &Api, specs: Vec<OperationSpec>, dry_run: bool) -> ApiResult {
    ok(&begin_all(api, specs, dry_run).await?)
}

/// Begins none unless all are admitted.
async fn begin_all(
    api: &Api,
    specs: Vec<OperationSpec>,
    dry_run: bool,
) -> ApiResult<Vec<OperationStatus>> {
    let state = api.read().await?;
    specs.iter().try_for_each(|it| requests::check(&state, &VolumeChange::Begin(it.clone())))?;
    let at_risk = Vec::from_iter(
        specs.iter().flat_map(|it| blockers::tasks_at_risk(&state, it, OperationPhase::Queued)),
    );
    image_volumes::check(api.cluster(), &state, &at_risk).await?;
    let mut begun = Vec::new();
    for spec in specs {
        begun.push(operations::begin(api, &state, spec, dry_run).await?);
    }
    Ok(begun)
}

pub(super) async fn move_volume(api: Api, JsonBody(wish): JsonBody<MoveRequest>) -> ApiResult {
    let spec = requests::to_move(&*api.read().await?, &wish)?;
    begin(&api, Vec::from_iter(spec), wish.dry_run).await
}

/// The backups that a name stands for, all of which the caller must deploy.
fn targets<'a>(state: &'a State, name: &str) -> ApiResult<Vec<BackupTarget<'a>>> {
    let targets = requests::targets(state, name)?;
    targets
        .iter()
        .try_for_each(|it| lookup::deployed_service(state, &it.replica.service).map(drop))?;
    Ok(targets)
}

pub(super) async fn back_up(api: Api, params: Params) -> ApiResult {
    let (state, name) = (api.read().await?, params.text("name"));
    let targets = targets(&state, name)?;
    let wished = BackupOptions {
        is_manual: true,
        verifies: params.flag("verify"),
        accepts_loss: params.flag("accept_data_loss"),
        ..BackupOptions::default()
    };
    let specs =
        Vec::from_iter(targets.iter().filter_map(|it| it.backup(&state, wished, context().now)));
    let problem = if specs.is_empty() {
        format!("{name} has no local data: no task has run yet, or it is on shared storage")
    } else if wished.verifies && specs.iter().any(|it| it.kind.backup_options().is_none()) {
        format!("{name} can be verified once its node is upgraded, and the upgrade is finalized")
    } else if wished.verifies && targets.iter().any(|it| it.may_be_torn(&state)) {
        format!(
            "a live backup of {name} reads the files of a running database, so only the database can verify it; set `verify` in x-backup, or use `mode: dump` or `mode: stop`"
        )
    } else {
        return begin(&api, specs, false).await;
    };
    Err(ApiError::conflict(problem))
}

/// The snapshots that `name` stands for in its own repositories. With `needs_all`, each has to answer.
async fn snapshots_named(
    api: &Api,
    state: &State,
    name: &str,
    needs_all: bool,
) -> ApiResult<Vec<(String, BackupSnapshot)>> {
    let Search { found, mut unreadable } = search(api, state, name, Scope::Own).await;
    let failure = unreadable.pop().map(|(_, error)| error);
    failure.filter(|_| needs_all || found.is_empty()).map_or(Ok(found), Err)
}

/// The answers of repositories, each with the repository's name.
#[derive(Default)]
struct Search {
    found: Vec<(String, BackupSnapshot)>,
    unreadable: Vec<(String, ApiError)>,
}

/// Looks for the snapshots that `name` stands for. Only admins find any.
async fn search(api: &Api, state: &State, name: &str, scope: Scope) -> Search {
    let (mut found, mut unreadable) = (Vec::new(), Vec::new());
    let (is_admin, targets) =
        (caller::current().permissions.is_admin(), requests::targets(state, name));
    let is_asked = |name: &String| {
        let is_own = targets.iter().all(|all| all.iter().any(|it| it.policy.repository == *name));
        is_admin && is_own == (scope == Scope::Own)
    };
    for it in Vec::from_iter(state.repositories().filter(|it| is_asked(&it.spec.name))) {
        let all = repositories::snapshots_in(api, &it.spec.access).await;
        let mut all =
            all.map_err(|error| unreadable.push((it.spec.name.clone(), error))).unwrap_or_default();
        for target in targets.iter().flatten() {
            all = target.with_inherited(state, &all).into_owned();
        }
        let named = all.into_iter().filter(|it| restores::is_named(it, name));
        found.extend(named.map(|snapshot| (it.spec.name.clone(), snapshot)));
    }
    Search { found, unreadable }
}

/// Which repositories are asked. Without an `x-backup`, all count as a name's own.
#[derive(Clone, Copy, PartialEq)]
enum Scope {
    Own,
    Others,
}

pub(super) async fn snapshots(api: Api, params: Params) -> ApiResult {
    let (state, name) = (api.read().await?, params.text("name"));
    if let Err(refusal) = requests::targets(&state, name) {
        let found = snapshots_named(&api, &state, name, false).await?;
        let found = Vec::from_iter(found.into_iter().map(|(_, it)| it));
        if found.is_empty() {
            return Err(refusal.into());
        }
        return Ok(repositories::listed(found, &params));
    }
    let (targets, mut found) = (targets(&state, name)?, Vec::new());
    for same in
        targets.chunk_by(|a, b| a.policy.repository == b.policy.repository).collect::<Vec<_>>()
    {
        let access = repositories::access(&state, &same[0].policy.repository)?;
        let all = repositories::snapshots_in(&api, &access).await?;
        let subjects = Vec::from_iter(same.iter().map(|target| target.replica.to_string()));
        found.extend(all.into_iter().filter(|it| {
            subjects.contains(&it.subject) || same.iter().any(|target| target.inherits(&state, it))
        }));
    }
    Ok(repositories::listed(found, &params))
}

pub(super) async fn restore(api: Api, JsonBody(wish): JsonBody<VolumeRestoreRequest>) -> ApiResult {
    let state = api.read().await?;
    let targets = requests::targets(&state, &wish.name);
    let target = match targets.as_deref() {
        Ok([target]) => Some(target),
        Ok(several)
            if let Some(it) = several.iter().find(|it| it.replica.to_string() == wish.from) =>
        {
            Some(it)
        }
        Ok(several) => {
            let replicas = Vec::from_iter(several.iter().map(|it| it.replica.to_string()));
            let (name, replicas) = (&wish.name, replicas.join(", "));
            let message = format!("{name} has several backups; name one of {replicas}");
            return Err(ApiError::bad_request(message));
        }
        Err(refusal) if !wish.from.is_empty() => return Err(refusal.clone().into()),
        Err(_) => None,
    };
    let own_target = target.filter(|_| wish.from.is_empty());
    let name = if wish.from.is_empty() { &wish.name } else { &wish.from };
    let name = own_target.map_or(name.clone(), |it| it.replica.to_string());
    let mut all = match own_target {
        Some(target) => {
            let repository = &target.policy.repository;
            let access = repositories::access(&state, repository)?;
            let all = repositories::snapshots_in(&api, &access).await?;
            let all = target.with_inherited(&state, &all).into_owned();
            Vec::from_iter(all.into_iter().map(|it| (repository.clone(), it)))
        }
        None => {
            // A silent repository may have a newer one.
            let needs_all = wish.rehearsal.is_none() && wish.snapshot.is_empty();
            snapshots_named(&api, &state, &name, needs_all).await?
        }
    };
    // Other services' hosts can write to the other repositories, so only an id chooses from those.
    let is_meant =
        |it: &BackupSnapshot| !wish.snapshot.is_empty() && it.id.starts_with(&wish.snapshot);
    let mut elsewhere = Search::default();
    if !all.iter().any(|(_, it)| is_meant(it)) {
        elsewhere = search(&api, &state, &name, Scope::Others).await;
        all.extend(elsewhere.found.iter().find(|(_, it)| is_meant(it)).cloned());
    }
    let subject = match (own_target, &targets) {
        (Some(_), _) => name,
        (None, Err(refusal)) if all.is_empty() => return Err(refusal.clone().into()),
        (None, _) => restores::subject_named(all.iter().map(|(_, it)| it), &name)?.to_owned(),
    };
    let needs_newest = wish.rehearsal.is_none() && ["", "latest"].contains(&&*wish.snapshot);
    let guarded = target.filter(|_| wish.snapshot.is_empty() && wish.rehearsal.is_none());
    let in_full = |refusal| match guarded {
        Some(it) => restores::name_later_copy(&state, it, all.iter().map(|it| &it.1), refusal),
        None => refusal,
    };
    if needs_newest {
        restores::check_newest(&all, &elsewhere.found, &subject).map_err(in_full)?;
    }
    let own = state.cluster().map(|it| it.id.to_string()).unwrap_or_default();
    let cluster = if wish.cluster_id.is_empty() { &own } else { &wish.cluster_id };
    let snapshot =
        restores::choose_snapshot(all.iter().map(|(_, it)| it), &subject, &wish.snapshot, cluster)
            .map_err(in_full)?;
    for (repository, _) in elsewhere.unreadable.iter().filter(|_| needs_newest) {
        restores::check_unreadable(&state, repository, snapshot).map_err(in_full)?;
    }
    let (repository, _) = all.iter().find(|(_, it)| it == snapshot).expect("it is one of them");
    let spec =
        restores::to_restore(&state, target, repository, snapshot, &wish).map_err(in_full)?;
    if let Some(target) = guarded {
        let all = all.iter().map(|(_, it)| it);
        restores::check_later_snapshots(&state, target, &spec.volumes, snapshot, all)
            .map_err(Refusal::Conflict)?;
    }
    let own = target.iter().filter(|_| wish.rehearsal.is_none()).flat_map(|it| &it.volumes);
    let skipped = Vec::from_iter(own.filter(|it| !spec.volumes.contains(it)).map(|it| &*it.0));
    let mut begun = begin_all(&api, vec![spec], false).await?;
    if !skipped.is_empty() && begun[0].warning.is_empty() {
        let names = skipped.join(", ");
        begun[0].warning = if skipped.iter().all(|it| snapshot.volumes.contains_key(*it)) {
            format!("{names} stays as it is, because it is not lost and other services use it")
        } else {
            format!("the snapshot lacks {names}, which is not restored")
        };
    }
    if snapshot.dump_owner.is_some() && !target.is_some_and(BackupTarget::dumps) {
        begun[0].warning = format!(
            "{subject} has no `restore` command now, so the volume gets its dump as the file `dump`"
        );
    }
    begun[0].snapshot = Some(snapshot.clone());
    ok(&begun)
}
