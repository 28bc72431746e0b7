//! Pagination: `limit=N` returns at most N objects, in the order of their ids, and a header
//! `X-Swarmctl-Continue` when there are more; `continue=` with its value returns the next page.
//!
//! Each page reflects the state at its time: objects created past the cursor appear on a later
//! page, and none appears twice. Without `limit` the full list is returned, as in Docker.

use std::ops::Bound;

use axum::http::{HeaderName, HeaderValue, StatusCode};
use model::Id;
use serde::Serialize;

use super::request::Params;
use super::response::{ApiError, ApiResult, json, ok};

/// The id after which the next page begins.
const CONTINUE: HeaderName = HeaderName::from_static("x-swarmctl-continue");

/// Where the objects of the requested page begin, so that earlier ones need not be rendered.
pub(super) fn start(params: &Params) -> Bound<Id> {
    params.text("continue").parse().map_or(Bound::Unbounded, Bound::Excluded)
}

/// The requested page of a list. `all` is sorted by id, and may begin at [`start`].
pub(super) fn list<T: Serialize>(
    params: &Params,
    all: impl Iterator<Item = T>,
    id: impl Fn(&T) -> &str,
) -> ApiResult {
    let (limit, after) = (params.text("limit"), params.text("continue"));
    if !params.has("limit") && after.is_empty() {
        return ok(&all.collect::<Vec<_>>());
    }
    let limit = match limit.parse() {
        Ok(0) | Err(_) if params.has("limit") => {
            return Err(ApiError::bad_request(format!("limit: {limit:?} is not a number above 0")));
        }
        Ok(limit) => limit,
        Err(_) => usize::MAX,
    };
    let mut rest = all.filter(|object| id(object) > after).peekable();
    let part: Vec<T> = rest.by_ref().take(limit).collect();
    let mut response = json(StatusCode::OK, &part);
    if rest.peek().is_some()
        && let Some(last) = part.last().and_then(|last| HeaderValue::from_str(id(last)).ok())
    {
        response.headers_mut().insert(CONTINUE, last);
    }
    Ok(response)
}
