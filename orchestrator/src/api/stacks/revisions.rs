//! Lists, shows and redeploys the revisions of a stack.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use model::api::{Moment, StackRevisionBody, StackRevisionSummary};
use model::object::{StackHistory, StackRevision};
use model::spec::ServiceSpec;
use orchestrator_core::state;

use super::plan::{DeployOptions, Prune, Trial};
use super::run;
use super::versions::ChangedFiles;
use crate::api::Api;
use crate::api::error::{ApiError, json};
use crate::api::logins::Logins;
use crate::api::request::Params;

pub(in crate::api) async fn history(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    Ok(json(StatusCode::OK, &summaries(history_of(&state, &name)?)))
}

pub(in crate::api) async fn revision(
    State(api): State<Api>,
    Path((name, number)): Path<(String, String)>,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let found = revision_of(history_of(&state, &name)?, &number)?;
    let body = StackRevisionBody {
        name,
        revision: found.number,
        created_at: Moment(found.at),
        rollback_to: found.rollback_to,
        request: found.request.clone(),
    };
    Ok(json(StatusCode::OK, &body))
}

pub(in crate::api) async fn diff(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let history = history_of(&state, &name)?;
    let (from, to) =
        (revision_of(history, params.text("from"))?, revision_of(history, params.text("to"))?);
    Ok(json(
        StatusCode::OK,
        &orchestrator_core::diagnosis::diff::objects(&from.request, &to.request),
    ))
}

/// `to=` selects the revision; the default is the previous one. Objects not in that revision are
/// removed.
pub(in crate::api) async fn rollback(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let history = history_of(&state, &name)?;
    let target = match params.text("to") {
        "" => before_newest(history)?,
        text => revision_of(history, text)?,
    };
    let target = target.clone();
    let logins = Logins::of(&headers);
    let plan = |state: &state::State| {
        let mut trial = Trial::new(state);
        let options = DeployOptions { prune: Prune::Yes, changed_files: ChangedFiles::NewVersion };
        let deployed = trial.deploy(&name, &target.request, options, &logins);
        let gone = target.request.secrets.iter().filter(|s| state.secret_named(&s.name).is_none());
        let gone: Vec<String> = gone.map(|s| s.name.clone()).collect();
        if !gone.is_empty() {
            // Otherwise the error would only report an empty secret.
            trial.problems = vec![format!(
                "revision {} needs secrets that are gone, and revisions do not hold the values of \
                 secrets: {} (create them first, or deploy from files)",
                target.number,
                gone.join(", ")
            )];
        }
        trial.record(&name, &deployed, Some(target.number));
        trial
    };
    run(&api, &name, params.flag("dryRun"), plan).await
}

fn history_of<'a>(state: &'a state::State, name: &str) -> Result<&'a Arc<StackHistory>, ApiError> {
    let there = || !super::services_of(state, name).is_empty();
    state.stack(name).ok_or_else(|| {
        if there() {
            let why = "it was not deployed by swarmctl or by POST /stacks";
            let message = format!("stack {name} has no revisions: {why}");
            return ApiError::new(StatusCode::NOT_FOUND, message);
        }
        super::no_such_stack(name)
    })
}

fn revision_of<'a>(
    history: &'a StackHistory,
    text: &str,
) -> Result<&'a Arc<StackRevision>, ApiError> {
    let number = text
        .parse()
        .map_err(|_| ApiError::bad_request(format!("{text:?} is not a revision number")))?;
    history.revision(number).ok_or_else(|| {
        let numbers = history.revisions.iter().map(|r| r.number);
        let (oldest, newest) = (numbers.clone().min(), numbers.max());
        let message = format!(
            "stack {} has no revision {number}: {} to {} are kept",
            history.name,
            oldest.unwrap_or_default(),
            newest.unwrap_or_default()
        );
        ApiError::new(StatusCode::NOT_FOUND, message)
    })
}

fn before_newest(history: &StackHistory) -> Result<&Arc<StackRevision>, ApiError> {
    history.revisions.iter().rev().nth(1).ok_or_else(|| {
        let message =
            format!("stack {} has only one revision: there is none to roll back to", history.name);
        ApiError::bad_request(message)
    })
}

fn summaries(history: &StackHistory) -> Vec<StackRevisionSummary> {
    let mut before: Option<&StackRevision> = None;
    let newest = history.newest().map(|r| r.number);
    let mut summaries = Vec::with_capacity(history.revisions.len());
    for revision in &history.revisions {
        let mut summary = StackRevisionSummary {
            revision: revision.number,
            created_at: Moment(revision.at),
            rollback_to: revision.rollback_to,
            newest: newest == Some(revision.number),
            services: revision.request.services.len() as u64,
            ..StackRevisionSummary::default()
        };
        if let Some(before) = before {
            compare(before, revision, &mut summary);
        }
        summaries.push(summary);
        before = Some(revision);
    }
    summaries
}

fn compare(before: &StackRevision, after: &StackRevision, summary: &mut StackRevisionSummary) {
    let old = by_name(&before.request.services);
    let new = by_name(&after.request.services);
    for (name, spec) in &new {
        match old.get(name) {
            None => summary.added.push((*name).to_owned()),
            Some(old) if old != spec => summary.changed.push((*name).to_owned()),
            Some(_) => {}
        }
    }
    let removed = old.keys().filter(|name| !new.contains_key(*name));
    summary.removed.extend(removed.map(|name| (*name).to_owned()));
}

fn by_name(services: &[ServiceSpec]) -> BTreeMap<&str, &ServiceSpec> {
    services.iter().map(|spec| (spec.name.as_str(), spec)).collect()
}
