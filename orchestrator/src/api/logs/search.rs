//! `/swarm/logs`: searches the logs that the nodes have stored, and merges the lines by time.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use model::NodeId;
use model::access::AccessRole;
use model::api::{LOG_PAGE, LogEntry, LogPage};
use model::wire::agent_call::LOGS;
use model::wire::logs::{LogMatches, LogPosition, LogSearch};
use transport::backoff::Backoff;

use crate::api::node_call::{NodeCall, fetch_each};
use crate::api::request::Params;
use crate::api::response::{ApiError, ApiResult, ok};
use crate::api::{Api, caller, lookup};

const TIMEOUT: Duration = Duration::from_secs(25);
/// Agents need a moment to find a new leader.
const RECONNECT_TIME: Duration = Duration::from_secs(3);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(2));
/// The bytes of text that one node, and all together, return for a page.
const NODE_BYTES: usize = 1 << 20;
const TOTAL_BYTES: usize = 16 << 20;

pub(in crate::api) async fn page(api: Api, params: Params) -> ApiResult {
    let (mut search, state) = (search(&params)?, api.read().await?);
    let caller = caller::current();
    if state.service_named(&search.name).is_some() {
        lookup::service(&state, &search.name)?;
    } else if state.has_stack(&search.name) {
        caller.require_role(AccessRole::Viewer, &search.name)?;
    }
    let named = params.list("node").map(|name| lookup::node(&state, name).map(|node| node.id));
    let mut nodes: BTreeSet<NodeId> = named.collect::<Result<_, _>>()?;
    if nodes.is_empty() {
        nodes.extend(state.nodes().map(|node| node.id));
    }
    search.max_bytes = NODE_BYTES.min(TOTAL_BYTES / nodes.len().max(1));
    let call = |_| NodeCall::post(LOGS, &search);
    let (mut results, mut backoff, began) = (Vec::new(), BACKOFF, Instant::now());
    let missing = loop {
        let (found, missing) =
            fetch_each::<LogMatches>(api.cluster(), &state, nodes.clone(), TIMEOUT, call).await;
        results.extend(found.into_iter().inspect(|(node, _)| {
            nodes.remove(node);
        }));
        let is_expected = |id: &NodeId| state.node(*id).is_some_and(|it| it.status.takes_orders());
        if began.elapsed() > RECONNECT_TIME || !nodes.iter().any(is_expected) {
            break missing;
        }
        backoff.pause().await;
    };
    let results = results.into_iter().map(|(node, mut found)| {
        let host = state.node(node).map_or("", |node| &node.description.hostname);
        found.lines.iter_mut().for_each(|(_, entry)| host.clone_into(&mut entry.node));
        found
    });
    let LogMatches { mut lines, more, known } = search.merge(results.collect());
    let cursor = lines.last().map(|(position, _)| *position).or(search.cursor);
    lines.sort_by_key(|(position, _)| *position);
    let entries = lines.into_iter().map(|(at, entry)| LogEntry {
        time: at.time(),
        task_id: at.task.to_string(),
        ..entry
    });
    let cursor = cursor.map(LogPosition::cursor).unwrap_or_default();
    ok(&LogPage { entries: entries.collect(), cursor, more, known, missing })
}

fn search(params: &Params) -> ApiResult<LogSearch> {
    let pattern = params.text("pattern").to_owned();
    regex_syntax::parse(&pattern).map_err(|error| ApiError::bad_request(error.to_string()))?;
    let field =
        |line: &str| line.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
    let fields: Option<_> = params.text("fields").lines().map(field).collect();
    let limit = |text: &str| text.parse().ok().filter(|it: &usize| (1..=LOG_PAGE).contains(it));
    let permissions = &caller::current().permissions;
    Ok(LogSearch {
        name: params.text("name").to_owned(),
        stacks: (!permissions.views_all()).then(|| permissions.stacks().cloned().collect()),
        text: params.text("text").to_owned(),
        pattern,
        fields: fields.ok_or_else(|| params.invalid("fields", "KEY=VALUE in each line"))?,
        ignore_case: params.flag("ignoreCase"),
        since: params.time("since")?,
        until: params.time("until")?,
        newest: params.flag("newest"),
        cursor: params.parsed("cursor", "the Cursor of an earlier response", LogPosition::parse)?,
        limit: params.parsed("limit", &format!("1 to {LOG_PAGE}"), limit)?.unwrap_or(LOG_PAGE),
        max_bytes: NODE_BYTES,
    })
}
