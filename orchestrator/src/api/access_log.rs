//! `/ingress/logs`: the access logs of the nodes, merged by time.

use std::collections::BTreeSet;

use axum::extract::State;
use axum::http::StatusCode;
use model::NodeId;
use model::api::{ACCESS_LOG_PAGE, AccessLogEntry, AccessLogPage};
use model::routing::is_ingress_node;
use model::routing::status_range;
use model::wire::access_log::{AccessLogCursor, AccessLogQuery, NodeAccessLog};
use model::wire::agent_call::ACCESS_LOG;

use super::error::{ApiError, ApiResult, json};
use super::node_call::{NodeCall, TIMEOUT, fetch_each};
use super::request::Params;
use super::{Api, caller, lookup};
use crate::host::clock;

/// Bounds the memory of one request, and the cursor's length in a URL.
const MAX_NODES: usize = 500;

pub(super) async fn list(State(api): State<Api>, params: Params) -> ApiResult {
    let (mut query, is_tail) = (query(&params)?, !params.text("tail").is_empty());
    let mut cursor = AccessLogCursor::parse(params.text("cursor"))
        .ok_or_else(|| params.invalid("cursor", "the Cursor of an earlier response"))?;
    let (state, caller) = (api.read().await?, caller::current());
    if !caller.permissions.is_admin() {
        query
            .service
            .iter()
            .try_for_each(|name| lookup::deployed_service(&state, name).map(drop))?;
        let visible = state.routed_services().filter(|it| caller.deploys(it));
        query.visible = Some(visible.map(|it| it.spec.name.clone()).collect());
    }
    let named = params.list("node").map(|name| lookup::node(&state, name).map(|node| node.id));
    let mut nodes: BTreeSet<NodeId> = named.collect::<Result<_, _>>()?;
    if nodes.is_empty() {
        nodes.extend(state.nodes().filter(|it| is_ingress_node(&it.spec.labels)).map(|it| it.id));
    }
    if nodes.len() > MAX_NODES {
        return Err(ApiError::bad_request(format!(
            "the access log is read from at most {MAX_NODES} nodes at once; select some with --node"
        )));
    }
    let call = |node| {
        let after = (!is_tail).then(|| cursor.0.get(&node).copied().unwrap_or(0));
        NodeCall::post(ACCESS_LOG, &AccessLogQuery { after, ..query.clone() })
    };
    let (logs, missing) =
        fetch_each::<NodeAccessLog>(&*api.0.cluster, &state, nodes, TIMEOUT, call).await;
    let dropped = logs.iter().fold(0_u64, |sum, (_, log)| sum.saturating_add(log.dropped));
    let merged = cursor.advance(logs, if is_tail { usize::MAX } else { query.limit });
    let surplus = merged.len().saturating_sub(query.limit);
    let entries = merged.into_iter().skip(surplus).map(|(node, entry)| AccessLogEntry {
        node: state.node(node).map(|it| it.description.hostname.clone()).unwrap_or_default(),
        ..entry
    });
    let page = AccessLogPage {
        enabled: state.ingress_settings().access_log,
        entries: entries.collect(),
        cursor: cursor.encode(),
        dropped,
        missing,
    };
    Ok(json(StatusCode::OK, &page))
}

fn query(params: &Params) -> ApiResult<AccessLogQuery> {
    let given = |name| Some(params.text(name).to_owned()).filter(|text| !text.is_empty());
    let limit = given("tail").map_or(Some(ACCESS_LOG_PAGE), |text| text.parse().ok());
    let client = given("client").map(|text| text.parse()).transpose();
    let statuses: Option<_> = params.list("status").map(status_range).collect();
    Ok(AccessLogQuery {
        after: None,
        limit: limit
            .filter(|limit| *limit <= ACCESS_LOG_PAGE)
            .ok_or_else(|| params.invalid("tail", &format!("0 to {ACCESS_LOG_PAGE}")))?,
        since: params.time("since", clock())?,
        until: params.time("until", clock())?,
        service: given("service"),
        visible: None,
        host: given("host"),
        path_prefix: given("path"),
        client: client.map_err(|_| params.invalid("client", "an IP address"))?,
        request_id: given("requestId"),
        statuses: statuses
            .ok_or_else(|| params.invalid("status", "codes such as 404, 5xx or 400-403"))?,
    })
}
