//! `/usage`: CPU, memory, network and disk of nodes, services and tasks.
//!
//! The figures are kept by the agents. A request fetches them from the nodes that it concerns, and names the
//! nodes that did not respond.

use std::collections::BTreeSet;

use axum::extract::Path;
use model::api::{TrafficHistory, UsageHistory, UsagePoint, UsageRange};
use model::wire::agent_call::{NodeUsage, TRAFFIC_HISTORY, USAGE, USAGE_HISTORY, UsageQuery};
use model::{NodeId, ServiceId};
use orchestrator_core::command::ObjectRef;
use orchestrator_core::diagnosis::usage;

use super::node_call::{NodeCall, fetch};
use super::request::Params;
use super::response::{ApiError, ApiResult, ok};
use super::{Api, caller, lookup, tasks};

/// In a cluster of up to this many nodes, a service's history is fetched from all of them, so that it
/// includes tasks that are no longer on record.
const MAX_BROADCAST: usize = 256;

pub(super) async fn current(api: Api, params: Params) -> ApiResult {
    let state = api.read().await?;
    let services = params.list("services").map(|name| Ok(lookup::service(&state, name)?.id));
    let services = services.collect::<ApiResult<BTreeSet<ServiceId>>>()?;
    let nodes = params.list("nodes").map(|name| Ok(lookup::node(&state, name)?.id));
    let mut nodes = nodes.collect::<ApiResult<BTreeSet<NodeId>>>()?;
    if nodes.is_empty() && services.is_empty() {
        nodes.extend(state.nodes().map(|node| node.id));
    } else if nodes.is_empty() {
        let tasks = services.iter().flat_map(|id| state.tasks_of(*id));
        nodes.extend(
            tasks.filter(|task| !task.status.state.is_terminal()).filter_map(|task| task.node),
        );
    }
    let call = || NodeCall::post(USAGE, &());
    let (responses, missing) = fetch::<Option<NodeUsage>>(api.cluster(), &state, nodes, call).await;
    let mut usage = usage::summarize(&state, responses, &services, params.flag("tasks"));
    usage.missing = missing;
    let caller = caller::current();
    if !caller.permissions.views_all() {
        usage.services.retain(|it| caller.sees_service(&state, &it.id));
        usage
            .tasks
            .retain(|it| it.id.parse().is_ok_and(|id| caller.sees(&state, ObjectRef::Task(id))));
    }
    ok(&usage)
}

pub(super) async fn history(
    api: Api,
    Path((kind, id)): Path<(String, String)>,
    params: Params,
) -> ApiResult {
    let range = range(&params)?;
    let state = api.read().await?;
    let mut query = UsageQuery { range, service: None, slot: None };
    let mut nodes = BTreeSet::new();
    match kind.as_str() {
        "node" => nodes.extend([lookup::node(&state, &id)?.id]),
        "service" => {
            let service = lookup::service(&state, &id)?.id;
            query.service = Some(service);
            nodes.extend(state.tasks_of(service).filter_map(|task| task.node));
            if state.nodes().len() <= MAX_BROADCAST {
                nodes.extend(
                    state.nodes().filter(|node| node.status.takes_orders()).map(|node| node.id),
                );
            }
        }
        "task" => {
            let task = tasks::find(&state, &id)?;
            (query.service, query.slot) = (Some(task.service), Some(task.slot.in_name(task.node)));
            nodes.extend(task.node);
        }
        other => {
            return Err(ApiError::bad_request(format!(
                "invalid kind {other:?}: expected node, service or task"
            )));
        }
    }
    let call = || NodeCall::post(USAGE_HISTORY, &query);
    let (responses, missing) = fetch::<Vec<UsagePoint>>(api.cluster(), &state, nodes, call).await;
    let points = responses.into_iter().flat_map(|(_, points)| points);
    let points = usage::series(&query, points, crate::host::clock());
    ok(&UsageHistory { step: range.step(), points, missing })
}

pub(super) async fn traffic(api: Api, Path(id): Path<String>, params: Params) -> ApiResult {
    let (range, state) = (range(&params)?, api.read().await?);
    let query = UsageQuery { range, service: Some(lookup::service(&state, &id)?.id), slot: None };
    let nodes = state.proxying_nodes(query.service.into_iter()).map(|node| node.id).collect();
    let (responses, missing) =
        fetch(api.cluster(), &state, nodes, || NodeCall::post(TRAFFIC_HISTORY, &query)).await;
    ok(&TrafficHistory { step: range.step(), points: usage::traffic(responses), missing })
}

fn range(params: &Params) -> ApiResult<UsageRange> {
    match params.text("range") {
        "" | "hour" => Ok(UsageRange::Hour),
        "day" => Ok(UsageRange::Day),
        _ => Err(params.invalid("range", "hour or day")),
    }
}
