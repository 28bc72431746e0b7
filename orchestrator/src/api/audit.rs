//! `/audit`: reads the log, and takes the agents' records of requests that wrote no entry.

use axum::http::StatusCode;
use model::access::{AUDIT_PAGE, AuditPage, AuditRecord, matches_pattern};
use orchestrator_core::access::audit;
use orchestrator_core::command::{Batch, Command};
use orchestrator_core::upgrade::Feature;

use super::Api;
use super::request::{JsonBody, Params};
use super::response::{ApiResult, ok};

pub(super) const OUTCOMES: [&str; 4] = ["ok", "denied", "failed", "unknown"];

pub(super) async fn append(
    api: Api,
    JsonBody(records): JsonBody<Vec<AuditRecord>>,
) -> ApiResult<StatusCode> {
    let state = api.read().await?;
    state.require(Feature::AuditLog)?;
    let described = records.into_iter().map(|it| audit::describe(&state, it, None));
    let commands = described.map(|it| Command::Audit(Box::new(it))).collect();
    drop(state);
    api.cluster().propose(Batch { commands, base: None }, None).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn page(api: Api, params: Params) -> ApiResult {
    let number = |name| params.parsed(name, "a number", |text| text.parse::<u64>().ok());
    let (since, until) = (params.time("since")?, params.time("until")?);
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
    state.require(Feature::AuditLog)?;
    let mut after = number("after")?.unwrap_or(0);
    if let Some(tail) = number("tail")? {
        let before_tail = state.audit_after(after).rev().filter(matches).nth(tail as usize);
        after = before_tail.map_or(after, |it| it.sequence);
    }
    let records =
        Vec::from_iter(state.audit_after(after).filter(matches).take(AUDIT_PAGE).cloned());
    let more = records.len() == AUDIT_PAGE;
    let last = if more { records.last() } else { state.audit_after(0).next_back() };
    let next = last.map_or(0, |it| it.sequence);
    ok(&AuditPage { records, next, more })
}
