//! `/cluster-volumes/…`: begins moves, backups and restores.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use model::api::{MoveRequest, VolumeRestoreRequest};
use model::object::{OperationPhase, OperationSpec};
use orchestrator_core::command::VolumeChange;
use orchestrator_core::state;
use orchestrator_core::volumes::backups::BackupTarget;
use orchestrator_core::volumes::operations::blockers;
use orchestrator_core::volumes::requests;

use super::error::{ApiError, json};
use super::request::{JsonBody, Params};
use super::{Api, image_volumes, lookup, operations, repositories};

/// Begins none unless all are admitted.
pub(super) async fn begin(
    api: &Api,
    specs: Vec<OperationSpec>,
    dry_run: bool,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    specs.iter().try_for_each(|it| requests::check(&state, &VolumeChange::Begin(it.clone())))?;
    let at_risk = Vec::from_iter(
        specs.iter().flat_map(|it| blockers::tasks_at_risk(&state, it, OperationPhase::Queued)),
    );
    image_volumes::check(&*api.0.cluster, &state, &at_risk).await?;
    let mut begun = Vec::new();
    for spec in specs {
        begun.push(operations::begin(api, &state, spec, dry_run).await?);
    }
    Ok(json(StatusCode::OK, &begun))
}

pub(super) async fn move_volume(
    State(api): State<Api>,
    JsonBody(wish): JsonBody<MoveRequest>,
) -> Result<Response, ApiError> {
    let spec = requests::to_move(&*api.read().await?, &wish)?;
    begin(&api, Vec::from_iter(spec), wish.dry_run).await
}

/// The backups that a name stands for, all of which the caller must deploy.
fn targets<'a>(state: &'a state::State, name: &str) -> Result<Vec<BackupTarget<'a>>, ApiError> {
    let targets = requests::targets(state, name)?;
    targets
        .iter()
        .try_for_each(|it| lookup::deployed_service(state, &it.replica.service).map(drop))?;
    Ok(targets)
}

pub(super) async fn back_up(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    let (state, name) = (api.read().await?, params.text("name"));
    let specs = Vec::from_iter(targets(&state, name)?.iter().filter_map(|it| it.backup()));
    if specs.is_empty() {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            format!("{name} has no local data: no task has run yet, or it is on shared storage"),
        ));
    }
    begin(&api, specs, false).await
}

pub(super) async fn snapshots(
    State(api): State<Api>,
    params: Params,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let targets = targets(&state, params.text("name"))?;
    let mut found = Vec::new();
    for same in
        targets.chunk_by(|a, b| a.policy.repository == b.policy.repository).collect::<Vec<_>>()
    {
        let all = repositories::snapshots_in(
            &api,
            &repositories::access(&state, &same[0].policy.repository)?,
        )
        .await?;
        found.extend(
            all.into_iter()
                .filter(|it| same.iter().any(|target| target.replica.to_string() == it.subject)),
        );
    }
    Ok(json(StatusCode::OK, &found))
}

pub(super) async fn restore(
    State(api): State<Api>,
    JsonBody(wish): JsonBody<VolumeRestoreRequest>,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let targets = targets(&state, &wish.name)?;
    let [target] = &targets[..] else {
        let replicas = Vec::from_iter(targets.iter().map(|it| it.replica.to_string())).join(", ");
        return Err(ApiError::bad_request(format!(
            "{} has several backups; name one of {replicas}",
            wish.name
        )));
    };
    let all =
        repositories::snapshots_in(&api, &repositories::access(&state, &target.policy.repository)?)
            .await?;
    let own = state.cluster().map(|it| it.id.to_string()).unwrap_or_default();
    let cluster = if wish.cluster_id.is_empty() { &own } else { &wish.cluster_id };
    let snapshot =
        requests::choose_snapshot(&all, &target.replica.to_string(), &wish.snapshot, cluster)?;
    begin(&api, vec![requests::to_restore(&state, target, snapshot, &wish)?], false).await
}
