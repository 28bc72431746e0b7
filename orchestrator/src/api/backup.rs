//! `/backup`: exports and restores everything that clients have written, as one document.

use axum::extract::Path;
use model::api::{Backup, RestoreReply};
use orchestrator_core::admission::Admitted;
use orchestrator_core::admission::stack::{self, Jobs, RestoreMode};
use orchestrator_core::backup;
use orchestrator_core::command::{CommandError, Response as Done};

use super::request::{JsonBody, Params};
use super::response::{ApiError, ApiResult, ok, ok_uncached};
use super::write::context;
use super::{Api, lookup, upgrade};

pub(super) async fn take(api: Api) -> ApiResult {
    ok_uncached(&backup::take(&*api.read().await?))
}

pub(super) async fn replaced(api: Api, Path(id): Path<String>) -> ApiResult {
    let state = api.read().await?;
    let node = lookup::node(&state, &id)?;
    let replaced = api.cluster().replaced_state(node.id).await;
    ok_uncached(&backup::take(&replaced.map_err(|error| upgrade::not_transferred(node, &error))?))
}

pub(super) async fn restore(
    api: Api,
    params: Params,
    JsonBody(backup): JsonBody<Backup>,
) -> ApiResult {
    let there = if params.flag("replace") { RestoreMode::Replace } else { RestoreMode::Refuse };
    let jobs = if params.flag("jobs") { Jobs::Run } else { Jobs::Leave };
    let state = api.read().await?;
    let plan = stack::restore(&state, &backup, there, jobs, context())?;
    let plan = if params.flag("acceptDataLoss") { plan } else { plan.keeping_data()? };
    let dry_run = params.flag("dryRun");
    let mut reply = RestoreReply { dry_run, changes: plan.changes, warnings: plan.warnings };
    if !dry_run {
        let responses = commit(&api, plan.batches, plan.commands).await?;
        stack::write_ids(&mut reply.changes, &responses[plan.preliminary..]);
    }
    ok(&reply)
}

/// Proposes the batches, which have `all` commands, until one is refused.
async fn commit(
    api: &Api,
    batches: Vec<Admitted>,
    all: usize,
) -> ApiResult<Vec<Result<Done, CommandError>>> {
    let is_atomic = batches.len() == 1;
    let mut responses = Vec::with_capacity(all);
    for batch in batches {
        let applied = api.commit(batch).await?;
        responses.extend(applied.responses.iter().cloned());
        let refused = applied.responses.iter().find_map(|r| r.as_ref().err());
        let Some(refused) = refused else { continue };
        let mut error = ApiError::from(refused.clone());
        if !is_atomic {
            let done = responses.iter().filter(|r| r.is_ok()).count();
            error.message = format!(
                "{}; {done} of {all} changes were made: restore once more, replacing what is there",
                error.message
            );
        }
        return Err(error);
    }
    Ok(responses)
}
