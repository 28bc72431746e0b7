//! Lists, shows and redeploys the revisions of a stack.

use axum::extract::Path;
use axum::http::HeaderMap;
use model::access::AccessRole;
use model::api::{Moment, StackRevisionBody};
use orchestrator_core::State;
use orchestrator_core::admission::stack;
use orchestrator_core::admission::stack::revisions::{
    history_of, last_served, revision_of, summaries,
};

use super::run;
use crate::api::request::{Params, logins};
use crate::api::response::{ApiResult, ok};
use crate::api::write::context;
use crate::api::{Api, caller};

pub(in crate::api) async fn history(api: Api, Path(name): Path<String>) -> ApiResult {
    let state = api.read().await?;
    ok(&summaries(&state, history_of(&state, &name)?, context().now))
}

pub(in crate::api) async fn revision(
    api: Api,
    Path((name, number)): Path<(String, String)>,
) -> ApiResult {
    let state = api.read().await?;
    let found = revision_of(history_of(&state, &name)?, &number)?;
    let mut request = found.request.clone();
    // Comments and unused sections may hold what the specs do not.
    if !caller::current().permissions.allows(AccessRole::Deployer, Some(&name)) {
        request.source = None;
    }
    let body = StackRevisionBody {
        name,
        revision: found.number,
        created_at: Moment(found.at),
        rollback_to: found.rollback_to,
        request,
    };
    ok(&body)
}

pub(in crate::api) async fn diff(api: Api, Path(name): Path<String>, params: Params) -> ApiResult {
    let state = api.read().await?;
    let history = history_of(&state, &name)?;
    let (from, to) =
        (revision_of(history, params.text("from"))?, revision_of(history, params.text("to"))?);
    ok(&orchestrator_core::diagnosis::diff::objects(&from.request, &to.request))
}

/// `to=` selects the revision; the default is the last that served. Services not in that revision
/// are removed.
pub(in crate::api) async fn rollback(
    api: Api,
    Path(name): Path<String>,
    params: Params,
    headers: HeaderMap,
) -> ApiResult {
    let state = api.read().await?;
    let history = history_of(&state, &name)?;
    let target = match params.text("to") {
        "" => last_served(&state, history, context().now)?,
        text => revision_of(history, text)?,
    };
    caller::current().authorizer(&state).deploy(&name, &target.request)?;
    let accepts_loss = params.flag("acceptDataLoss");
    let plan = |state: &State| {
        stack::roll_back(state, &name, target, logins(&headers), accepts_loss, context())
    };
    run(&api, &name, &params, plan).await
}
