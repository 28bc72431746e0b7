//! `/audit`: reads the log, and takes the agents' records of requests that wrote no entry.

use axum::extract::State;
use axum::http::StatusCode;
use model::access::{AUDIT_PAGE, AuditPage, AuditRecord, matches_pattern};
use orchestrator_core::access::audit;
use orchestrator_core::command::{Batch, Command};

use super::Api;
use super::error::{ApiResult, json};
use super::request::{JsonBody, Params};
use crate::host::clock;

pub(super) const OUTCOMES: [&str; 4] = ["ok", "denied", "failed", "unknown"];

pub(super) async fn append(
    State(api): State<Api>,
    JsonBody(records): JsonBody<Vec<AuditRecord>>,
) -> ApiResult<StatusCode> {
    let state = api.read().await?;
    audit::check_level(&state)?;
    let commands = records
        .into_iter()
        .map(|it| Command::Audit(Box::new(audit::describe(&state, it, None))))
        .collect();
    drop(state);
    api.0.cluster.propose(Batch { commands, base: None }, None).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn page(State(api): State<Api>, params: Params) -> ApiResult {
    let number = |name| {
        let given = Some(params.text(name)).filter(|it| !it.is_empty());
        given.map(str::parse::<u64>).transpose().map_err(|_| params.invalid(name, "a number"))
    };
    let (since, until) = (params.time("since", clock())?, params.time("until", clock())?);
    if !params.list("outcome").all(|it| OUTCOMES.contains(&it)) {
        return Err(params.invalid("outcome", &OUTCOMES.join(", ")));
    }
    let has = |name, value: &str| {
        params.text(name).is_empty() || params.list(name).any(|it| matches_pattern(it, value))
    };
    let matches = |record: &&AuditRecord| {
        let bare_user = record.user.split_once(':').map_or(&*record.user, |(_, name)| name);
        // The holder of an expired token is not authenticated, but the reason names it.
        let is_named_in_refusal = record.user.is_empty()
            && record.detail.split([' ', ',', ';']).any(|word| {
                has("user", word) || word.split_once(':').is_some_and(|(_, name)| has("user", name))
            });
        since.is_none_or(|since| record.time.0 >= since)
            && until.is_none_or(|until| record.time.0 <= until)
            && (has("user", &record.user) || has("user", bare_user) || is_named_in_refusal)
            && has("stack", &record.stack)
            && has("outcome", &record.outcome.to_string())
    };
    let state = api.read().await?;
    audit::check_level(&state)?;
    let mut after = number("after")?.unwrap_or(0);
    if let Some(tail) = number("tail")? {
        after = state
            .audit_after(after)
            .rev()
            .filter(matches)
            .nth(tail as usize)
            .map_or(after, |it| it.sequence);
    }
    let records =
        Vec::from_iter(state.audit_after(after).filter(matches).take(AUDIT_PAGE).cloned());
    let more = records.len() == AUDIT_PAGE;
    let last = if more { records.last() } else { state.audit_after(0).next_back() };
    let next = last.map_or(0, |it| it.sequence);
    Ok(json(StatusCode::OK, &AuditPage { records, next, more }))
}
