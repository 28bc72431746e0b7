//! `/secrets` and `/configs`. The data of a secret is never shown.

use std::ops::Bound;

use axum::extract::Path;
use axum::http::StatusCode;
use model::Id;
use model::api::{Config, Secret};
use model::spec::{ConfigSpec, SecretSpec};
use orchestrator_core::State;
use orchestrator_core::admission::FileSpec;
use orchestrator_core::command::ObjectRef;
use serde::Serialize;

use super::request::{JsonBody, Params};
use super::response::{ApiResult, ok};
use super::{Api, caller, lookup, page, render};

const FILTERS: &[&str] = &["id", "label", "name", "names"];

/// A secret or a config as clients see it.
pub(super) trait FileKind: Serialize + Sized {
    type Spec: FileSpec;

    fn list(state: &State, start: Bound<Id>) -> impl Iterator<Item = Self>;
    fn find(state: &State, text: &str) -> ApiResult<(Id, Self)>;
    fn id_and_spec(&self) -> (&str, &Self::Spec);
}

impl FileKind for Secret {
    type Spec = SecretSpec;

    fn list(state: &State, start: Bound<Id>) -> impl Iterator<Item = Self> {
        let caller = caller::current();
        state
            .secrets_from(start)
            .filter(move |it| caller.sees(state, ObjectRef::Secret(it.id)))
            .map(|secret| render::secret(secret))
    }

    fn find(state: &State, text: &str) -> ApiResult<(Id, Self)> {
        lookup::secret(state, text).map(|secret| (secret.id.0, render::secret(secret)))
    }

    fn id_and_spec(&self) -> (&str, &SecretSpec) {
        (&self.id, &self.spec)
    }
}

impl FileKind for Config {
    type Spec = ConfigSpec;

    fn list(state: &State, start: Bound<Id>) -> impl Iterator<Item = Self> {
        let caller = caller::current();
        state
            .configs_from(start)
            .filter(move |it| caller.sees(state, ObjectRef::Config(it.id)))
            .map(|config| render::config(config))
    }

    fn find(state: &State, text: &str) -> ApiResult<(Id, Self)> {
        lookup::config(state, text).map(|config| (config.id.0, render::config(config)))
    }

    fn id_and_spec(&self) -> (&str, &ConfigSpec) {
        (&self.id, &self.spec)
    }
}

pub(super) async fn list<F: FileKind>(api: Api, params: Params) -> ApiResult {
    let filters = params.filters(FILTERS)?;
    let state = api.read().await?;
    let wanted = F::list(&state, page::start(&params)).filter(|file| {
        let (id, spec) = file.id_and_spec();
        filters.any("id", |value| id.starts_with(value))
            && filters.begins("name", spec.name())
            && filters.is("names", spec.name())
            && filters.labels("label", spec.labels())
    });
    page::list(&params, wanted, |file| file.id_and_spec().0)
}

pub(super) async fn inspect<F: FileKind>(api: Api, Path(id): Path<String>) -> ApiResult {
    let state = api.read().await?;
    ok(&F::find(&state, &id)?.1)
}

pub(super) async fn create<F: FileKind>(api: Api, JsonBody(spec): JsonBody<F::Spec>) -> ApiResult {
    super::services::created(api.propose(spec.create()).await?)
}

pub(super) async fn update<F: FileKind>(
    api: Api,
    Path(id): Path<String>,
    params: Params,
    JsonBody(spec): JsonBody<F::Spec>,
) -> ApiResult<StatusCode> {
    let version = params.version(F::Spec::KIND.name())?;
    let state = api.read().await?;
    let (id, _) = F::find(&state, &id)?;
    api.write(state, spec.update(id, version)).await?;
    Ok(StatusCode::OK)
}

pub(super) async fn remove<F: FileKind>(api: Api, Path(id): Path<String>) -> ApiResult<StatusCode> {
    let state = api.read().await?;
    let (id, _) = F::find(&state, &id)?;
    api.write(state, F::Spec::remove(id)).await?;
    Ok(StatusCode::NO_CONTENT)
}
