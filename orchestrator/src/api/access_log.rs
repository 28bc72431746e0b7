//! `/ingress/logs`: the access logs of the nodes, merged by time.

use std::collections::BTreeSet;

use model::NodeId;
use model::api::{ACCESS_LOG_PAGE, AccessLogEntry, AccessLogPage};
use model::routing::{is_ingress_node, status_range};
use model::wire::access_log::{AccessLogCursor, AccessLogQuery, NodeAccessLog};
use model::wire::agent_call::ACCESS_LOG;

use super::node_call::{NodeCall, TIMEOUT, fetch_each};
use super::request::Params;
use super::response::{ApiError, ApiResult, ok};
use super::{Api, caller, lookup};

/// Bounds the memory of one request, and the cursor's length in a URL.
const MAX_NODES: usize = 500;

pub(super) async fn list(api: Api, params: Params) -> ApiResult {
    let (mut query, is_tail) = (query(&params)?, !params.text("tail").is_empty());
    let mut cursor = AccessLogCursor::parse(params.text("cursor"))
        .ok_or_else(|| params.invalid("cursor", "the Cursor of an earlier response"))?;
    let (state, caller) = (api.read().await?, caller::current());
    if !caller.permissions.is_admin() {
        if let Some(name) = &query.service {
            lookup::deployed_service(&state, name)?;
        }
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
        fetch_each::<NodeAccessLog>(api.cluster(), &state, nodes, TIMEOUT, call).await;
    let dropped = logs.iter().fold(0_u64, |sum, (_, log)| sum.saturating_add(log.dropped));
    let merged = cursor.advance(logs, if is_tail { usize::MAX } else { query.limit });
    let surplus = merged.len().saturating_sub(query.limit);
    let entries = merged.into_iter().skip(surplus).map(|(node, entry)| AccessLogEntry {
        node: state.node(node).map(|it| it.description.hostname.clone()).unwrap_or_default(),
        ..entry
    });
    let (enabled, entries) = (state.ingress_settings().access_log, entries.collect());
    ok(&AccessLogPage { enabled, entries, cursor: cursor.encode(), dropped, missing })
}

fn query(params: &Params) -> ApiResult<AccessLogQuery> {
    let given = |name| Some(params.text(name).to_owned()).filter(|text| !text.is_empty());
    let tail = |text: &str| text.parse().ok().filter(|it: &usize| *it <= ACCESS_LOG_PAGE);
    let tail = params.parsed("tail", &format!("0 to {ACCESS_LOG_PAGE}"), tail)?;
    let statuses: Option<_> = params.list("status").map(status_range).collect();
    Ok(AccessLogQuery {
        after: None,
        limit: tail.unwrap_or(ACCESS_LOG_PAGE),
        since: params.time("since")?,
        until: params.time("until")?,
        service: given("service"),
        visible: None,
        host: given("host"),
        path_prefix: given("path"),
        client: params.parsed("client", "an IP address", |text| text.parse().ok())?,
        request_id: given("requestId"),
        statuses: statuses
            .ok_or_else(|| params.invalid("status", "codes such as 404, 5xx or 400-403"))?,
    })
}
