//! `/stacks`: deploys a stack atomically in one request, as [`stack`] plans it.

mod inquiries;
mod revisions;

use std::collections::BTreeMap;

use axum::extract::Path;
use axum::http::HeaderMap;
use model::Millis;
use model::api::{StackReply, StackRequest, StackSummary};
use model::object::OperationKind;
use orchestrator_core::State;
pub(super) use orchestrator_core::admission::stack::services_of;
use orchestrator_core::admission::stack::{
    self, ChangedFiles, DeployOptions, Prune, StackPlan, no_such_stack, stack_of,
};
use orchestrator_core::admission::{Admitted, Refusal};
use orchestrator_core::command::{AppliedEntry, ChangeKind, CommandError, ObjectKey};
use orchestrator_core::operations::deploy::is_settled;
use orchestrator_core::upgrade::Feature;

pub(super) use self::revisions::{diff, history, revision, rollback};
use super::request::{JsonBody, Params, logins};
use super::response::{ApiError, ApiResult, ok};
use super::write::context;
use super::{Api, caller, digests, impact, render};
use crate::log::MAX_ENTRY;

/// How often a deploy is replanned after concurrent writes.
const MAX_ATTEMPTS: usize = 5;

pub(super) async fn list(api: Api) -> ApiResult {
    let state = api.read().await?;
    let mut stacks: BTreeMap<&str, StackSummary> = BTreeMap::new();
    let mut count = |labels, of: fn(&mut StackSummary) -> &mut u64| {
        if let Some(name) = stack_of(labels) {
            *of(stacks.entry(name).or_default()) += 1;
        }
    };
    let services = state.services().filter(|s| s.removed.is_none());
    services.for_each(|s| count(&s.spec.labels, |stack| &mut stack.services));
    let networks = state.networks().filter(|n| n.removed.is_none());
    networks.for_each(|n| count(&n.spec.labels, |stack| &mut stack.networks));
    state.secrets().for_each(|s| count(&s.spec.labels, |stack| &mut stack.secrets));
    state.configs().for_each(|c| count(&c.spec.labels, |stack| &mut stack.configs));
    let caller = caller::current();
    stacks.retain(|name, _| caller.sees_stack(Some(name)));
    let stacks =
        stacks.into_iter().map(|(name, summary)| StackSummary { name: name.to_owned(), ..summary });
    ok(&stacks.collect::<Vec<_>>())
}

pub(super) async fn services(api: Api, Path(name): Path<String>) -> ApiResult {
    let state = api.read().await?;
    let services = services_of(&state, &name);
    if services.is_empty() {
        return Err(no_such_stack(&name).into());
    }
    ok(&Vec::from_iter(services.into_iter().map(|it| render::counted_service(&state, it))))
}

pub(super) async fn deploy(
    api: Api,
    Path(name): Path<String>,
    params: Params,
    headers: HeaderMap,
    JsonBody(mut request): JsonBody<StackRequest>,
) -> ApiResult {
    let unpinned = digests::pin(&api, &params, &headers, &mut request.services).await?;
    let options = DeployOptions {
        logins: logins(&headers),
        accepts_data_loss: params.flag("acceptDataLoss"),
        prunes_files: params.flag("pruneFiles"),
        comparisons: inquiries::compare_paths(&api, &name, &request).await?,
        compose_containers: inquiries::compose_containers(&api, &name, &request).await?,
        engine_networks: inquiries::engine_networks(&api, &name, &request).await?,
        tagged_images: inquiries::tagged_images(&api, &name, &request).await?,
        is_dry_run: params.flag("dryRun"),
        prune: match params.text("prune") {
            "all" => Prune::All,
            "orphans" => Prune::Orphans,
            _ if params.flag("prune") => Prune::Services,
            _ => Prune::Nothing,
        },
        changed_files: match params.text("changedFiles") {
            "" | "version" => ChangedFiles::NewVersion,
            "refuse" => ChangedFiles::Refuse,
            other => {
                let message = format!("changedFiles: {other:?} is neither version nor refuse");
                return Err(ApiError::bad_request(message));
            }
        },
    };
    let plan = |state: &State| -> Result<StackPlan, Refusal> {
        caller::current().authorizer(state).deploy(&name, &request)?;
        let mut plan = stack::deploy(state, &name, &request, &options, context())?;
        crate::site_certificates::check_change(state, &plan.after, context().now)?;
        plan.warnings.extend_from_slice(&unpinned);
        let namesake = orchestrator_core::volumes::namesake(state, &plan.after, &name);
        let visible = namesake.filter(|it| caller::current().sees_stack(Some(&it.0)));
        plan.warnings.extend(visible.map(|it| it.1));
        Ok(plan)
    };
    run(&api, &name, &params, plan).await
}

pub(super) async fn remove(api: Api, Path(name): Path<String>, params: Params) -> ApiResult {
    let plan = |state: &State| stack::remove(state, &name, context());
    let state = api.read().await?;
    if plan(&state)?.batch.is_none() {
        return Err(no_such_stack(&name).into());
    }
    run(&api, &name, &params, plan).await
}

/// Makes the plan and, unless it is a dry run, proposes it. Retries if the state has changed
/// meanwhile.
async fn run(
    api: &Api,
    name: &str,
    params: &Params,
    plan: impl Fn(&State) -> Result<StackPlan, Refusal>,
) -> ApiResult {
    let dry_run = params.flag("dryRun");
    let verify = params.parsed("verify", "milliseconds", |it| it.parse().ok().map(Millis))?;
    // Released clients do not say for how long they watch, and may have reported success already.
    let verify = verify.or((!params.flag("monitor")).then_some(Millis(0)));
    let mut refused = None;
    for _ in 0..MAX_ATTEMPTS {
        let state = api.read().await?;
        let StackPlan { changes, warnings, kept_paths, followed, revision, batch, is_final, after } =
            plan(&state)?.verified_after(verify);
        let mut reply = StackReply {
            name: name.to_owned(),
            dry_run,
            revision,
            operation: None,
            changes,
            warnings,
            impacts: Vec::new(),
            kept_paths: Some(kept_paths),
        };
        if dry_run {
            if let Some(batch) = &batch {
                caller::current().authorizer(&state).admitted(batch.commands())?;
                check_size(batch)?;
            }
            reply.revision = state.stack(name).and_then(|it| it.newest()).map(|it| it.number);
            reply.impacts = impact::of_deploy(state, after, &reply.changes, followed).await?;
            return ok(&reply);
        }
        let Some(batch) = batch else {
            reply.operation = operation(api, &reply, verify, None).await?;
            return ok(&reply);
        };
        let applied = api.commit(batch).await?;
        let failed = applied.responses.iter().find_map(|r| r.as_ref().err());
        match failed {
            None if !is_final => {}
            None => {
                stack::write_ids(&mut reply.changes, &applied.responses);
                reply.operation = operation(api, &reply, verify, Some(&applied)).await?;
                return ok(&reply);
            }
            Some(refusal) => refused = Some(refusal.clone()),
        }
    }
    let last = refused.unwrap_or(CommandError::Outdated { what: "the stack".to_owned() });
    Err(last.into())
}

/// Foresees the log's refusal of an entry that is too large.
fn check_size(batch: &Admitted) -> ApiResult<()> {
    let size = serde_json::to_vec(batch.commands()).map_or(0, |text| text.len());
    if size <= MAX_ENTRY {
        return Ok(());
    }
    Err(ApiError::bad_request(format!(
        "the changes take {size} bytes, but one deploy may write at most {} MiB. Add them over \
         several deploys, or create large secrets and configs first (swarmctl secret create, \
         swarmctl config create) and mark them `external: true`",
        MAX_ENTRY >> 20
    )))
}

/// The operation that has the verdict. A new revision begins it in the same entry; a deploy that
/// repeats a revision gets one here.
async fn operation(
    api: &Api,
    reply: &StackReply,
    verify: Option<Millis>,
    applied: Option<&AppliedEntry>,
) -> ApiResult<Option<u64>> {
    for change in applied.iter().flat_map(|it| &it.keyed) {
        if let (ObjectKey::Operation(number), ChangeKind::Created) = (&change.key, change.kind) {
            return Ok(Some(*number));
        }
    }
    let (cluster, state) = (api.cluster(), api.cluster().state());
    let deploy = state.deploy_of(&reply.name, applied.map(|it| it.revision));
    let Some(mut deploy) = deploy.filter(|it| reply.revision == Some(it.revision)) else {
        return Ok(None);
    };
    deploy.verify = verify;
    // The reply says what this request has spared, whatever the revision once did.
    deploy.spares_one_shots = false;
    deploy
        .services
        .retain(|name, _| reply.changes.iter().any(|it| it.kind == "service" && it.name == *name));
    if !state.has(Feature::Operations) || is_settled(&state, &deploy, context().now) {
        return Ok(None);
    }
    let (spec, by) = (OperationKind::Deploy(deploy).into(), caller::current().name.clone());
    Ok(crate::operations::begin(cluster, spec, by).await?)
}
