//! `/stacks`: deploys a stack atomically in one request, as [`stack`] plans it.

mod revisions;

use std::collections::BTreeMap;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use model::api::{StackReply, StackRequest, StackSummary};
use model::object::OperationKind;
use model::wire::agent_call::{COMPARE_PATHS, PathComparison};
use orchestrator_core::admission::Refusal;
pub(super) use orchestrator_core::admission::stack::services_of;
use orchestrator_core::admission::stack::{
    self, ChangedFiles, DeployOptions, PathComparisons, Prune, StackPlan, no_such_stack, stack_of,
};
use orchestrator_core::command::{AppliedEntry, ChangeKind, CommandError, ObjectKey};
use orchestrator_core::operations::deploy::is_settled;
use orchestrator_core::state;
use orchestrator_core::upgrade::Feature;

pub(super) use self::revisions::{diff, history, revision, rollback};
use super::error::{ApiError, json};
use super::request::{JsonBody, Params, logins};
use super::write::context;
use super::{Api, caller, impact, render};
use crate::backend::node_call::{self, NodeCall};

/// How often a deploy is replanned after concurrent writes.
const MAX_ATTEMPTS: usize = 5;

pub(super) async fn list(State(api): State<Api>) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let mut stacks: BTreeMap<&str, StackSummary> = BTreeMap::new();
    {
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
    }
    let caller = caller::current();
    stacks.retain(|name, _| caller.sees_stack(Some(name)));
    let stacks =
        stacks.into_iter().map(|(name, summary)| StackSummary { name: name.to_owned(), ..summary });
    Ok(json(StatusCode::OK, &stacks.collect::<Vec<_>>()))
}

pub(super) async fn services(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let services = services_of(&state, &name);
    if services.is_empty() {
        return Err(no_such_stack(&name).into());
    }
    let shown = services.into_iter().map(|service| {
        let mut shown = render::service(&state, service);
        shown.service_status = Some(render::service_status(&state, service));
        shown
    });
    Ok(json(StatusCode::OK, &shown.collect::<Vec<_>>()))
}

pub(super) async fn deploy(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
    headers: HeaderMap,
    JsonBody(request): JsonBody<StackRequest>,
) -> Result<Response, ApiError> {
    let options = DeployOptions {
        logins: logins(&headers),
        accepts_data_loss: params.flag("acceptDataLoss"),
        comparisons: compare_paths(&api, &name, &request).await?,
        prune: match params.text("prune") {
            "all" => Prune::All,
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
    let plan = |state: &state::State| {
        caller::current().authorizer(state).deploy(&name, &request)?;
        stack::deploy(state, &name, &request, &options, context())
    };
    run(&api, &name, params.flag("dryRun"), plan).await
}

/// Asks the nodes what a deploy from another checkout would leave behind.
async fn compare_paths(
    api: &Api,
    name: &str,
    request: &StackRequest,
) -> Result<PathComparisons, ApiError> {
    let state = api.read().await?;
    let pairs = stack::paths_to_compare(&state, name, request, context().now);
    if !pairs.is_empty() {
        caller::current().authorizer(&state).deploy(name, request)?;
    }
    let (nodes, call) =
        (pairs.keys().copied().collect(), |node| NodeCall::post(COMPARE_PATHS, &pairs[&node]));
    let (answers, _): (Vec<(_, Vec<PathComparison>)>, _) =
        node_call::fetch_each(&*api.0.cluster, &state, nodes, node_call::TIMEOUT, call).await;
    let answers = answers.into_iter().flat_map(|(node, found)| {
        pairs[&node].iter().map(move |pair| (node, pair.old.clone())).zip(found)
    });
    Ok(answers.collect())
}

pub(super) async fn remove(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let plan = |state: &state::State| stack::remove(state, &name, context());
    let state = api.read().await?;
    if plan(&state)?.batch.is_none() {
        return Err(no_such_stack(&name).into());
    }
    run(&api, &name, params.flag("dryRun"), plan).await
}

/// Makes the plan and, unless it is a dry run, proposes it. Retries if the state has changed
/// meanwhile.
async fn run(
    api: &Api,
    name: &str,
    dry_run: bool,
    plan: impl Fn(&state::State) -> Result<StackPlan, Refusal>,
) -> Result<Response, ApiError> {
    let mut refused = None;
    for _ in 0..MAX_ATTEMPTS {
        let state = api.read().await?;
        let StackPlan { changes, warnings, kept_paths, followed, revision, batch, is_final, after } =
            plan(&state)?;
        if let Some(batch) = batch.as_ref().filter(|_| dry_run) {
            caller::current().authorizer(&state).admitted(batch.commands())?;
        }
        let revision = if dry_run { current(&state, name) } else { revision };
        let impacts = if dry_run {
            impact::of_deploy(state, after, &changes, followed).await?
        } else {
            Vec::new()
        };
        let mut reply = StackReply {
            name: name.to_owned(),
            dry_run,
            revision,
            operation: None,
            changes,
            warnings,
            impacts,
            kept_paths: Some(kept_paths),
        };
        let Some(batch) = batch.filter(|_| !dry_run) else {
            if !dry_run {
                reply.operation = operation(api, &reply, None).await?;
            }
            return Ok(json(StatusCode::OK, &reply));
        };
        let applied = api.commit(batch).await?;
        let failed = applied.responses.iter().find_map(|r| r.as_ref().err());
        match failed {
            None if !is_final => {}
            None => {
                stack::write_ids(&mut reply.changes, &applied.responses);
                reply.operation = operation(api, &reply, Some(&applied)).await?;
                return Ok(json(StatusCode::OK, &reply));
            }
            Some(refusal) => refused = Some(refusal.clone()),
        }
    }
    let last = refused.unwrap_or(CommandError::Outdated { what: "the stack".to_owned() });
    Err(last.into())
}

/// The operation that has the verdict. A new revision begins it in the same entry; a deploy that
/// repeats a revision gets one here.
async fn operation(
    api: &Api,
    reply: &StackReply,
    applied: Option<&AppliedEntry>,
) -> Result<Option<u64>, ApiError> {
    for change in applied.iter().flat_map(|it| &it.keyed) {
        if let (ObjectKey::Operation(number), ChangeKind::Created) = (&change.key, change.kind) {
            return Ok(Some(*number));
        }
    }
    let (cluster, state) = (&*api.0.cluster, api.0.cluster.state());
    let deploy = state.deploy_of(&reply.name, applied.map(|it| it.revision));
    let Some(mut deploy) = deploy.filter(|it| reply.revision == Some(it.revision)) else {
        return Ok(None);
    };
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

/// The number of the stack's newest revision.
fn current(state: &state::State, stack: &str) -> Option<u64> {
    Some(state.stack(stack)?.newest()?.number)
}
