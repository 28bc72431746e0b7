//! `resolveImage`: asks registries through this manager's engine, and pins tags by [`compose::pin`].

use axum::http::{HeaderMap, StatusCode};
use compose::pin::{self, Lookups, Resolved, Running, When};
use futures_util::{StreamExt as _, stream};
use model::constraint::architecture;
use model::spec::ServiceSpec;
use orchestrator_core::State;
use orchestrator_core::admission::tag_with_login;
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use super::request::{Params, logins};
use super::response::{ApiError, ApiResult};
use super::{Api, caller};
use crate::backend::node_call::NodeCall;

/// Does nothing without the parameter. Returns a warning for each image that goes by its tag.
pub(super) async fn pin(
    api: &Api,
    params: &Params,
    headers: &HeaderMap,
    services: &mut [ServiceSpec],
) -> ApiResult<Vec<String>> {
    let when = match params.text("resolveImage") {
        "" => return Ok(Vec::new()),
        "always" => When::Always,
        "changed" => When::Changed,
        "never" => When::Never,
        _ => return Err(params.invalid("resolveImage", "always, changed or never")),
    };
    let state = api.read().await?;
    let (running, logins) = (running(&state, services), logins(headers));
    let (deadline, mut questions) = (Instant::now() + pin::LOOKUP_TIMEOUT, Vec::new());
    for image in pin::prepare(when, services, &running) {
        let sent = logins.for_image(&image);
        let owner = pin::owner(&running, &image).filter(|_| sent.is_none());
        let stored = owner.and_then(|name| tag_with_login(state.service_named(name)?).1);
        questions.push(async move {
            let mut found = resolve(api, &image, sent, deadline).await;
            if found.is_err() && stored.is_some() {
                found = resolve(api, &image, stored, deadline).await;
            }
            (image, found)
        });
    }
    let lookups: Lookups =
        stream::iter(questions).buffer_unordered(pin::CONCURRENCY).collect().await;
    // The tag may have been pushed again, so success would be a false report.
    let unchecked = pin::set_digests(services, &running, &lookups);
    if !unchecked.is_empty() {
        let lines =
            failures(&unchecked, "try again, or keep the deployed image with resolveImage=changed");
        return Err(ApiError::new(StatusCode::BAD_GATEWAY, lines.join("\n")));
    }
    pin::set_platforms(services, &running, &lookups);
    Ok(failures(&lookups, "nodes use the image that they have or can pull under that tag"))
}

/// Only the caller's own, because their digests are shown and their logins are used.
fn running<'a>(state: &'a State, services: &[ServiceSpec]) -> Running<'a> {
    let named = services.iter().filter_map(|it| state.service_named(&it.name));
    let own = named.filter(|it| it.removed.is_none() && caller::current().deploys(it));
    own.map(|it| (it.spec.name.as_str(), &*it.spec)).collect()
}

fn failures(lookups: &Lookups, advice: &str) -> Vec<String> {
    let tags = lookups.iter().filter(|(image, _)| !image.contains('@'));
    let failed = tags.filter_map(|(tag, lookup)| Some((tag, lookup.as_ref().err()?.trim())));
    failed.map(|(tag, why)| format!("no digest for {tag}: {why}; {advice}")).collect()
}

async fn resolve(
    api: &Api,
    image: &str,
    login: Option<String>,
    deadline: Instant,
) -> Result<Resolved, String> {
    if Instant::now() >= deadline {
        return Err(pin::timed_out());
    }
    let answer = timeout_at(deadline, inspect(api, image, login)).await;
    let found = answer.map_err(|_| pin::timed_out())?.map_err(|it| it.message)?;
    let state = api.cluster().state();
    let is_native = pin::sole_architecture(&found).is_none_or(|only| {
        state.nodes().any(|it| architecture(&it.description.platform.architecture) == only)
    });
    let platforms = if is_native { pin::platforms(&found) } else { Vec::new() };
    Ok(Resolved { pinned: pin::with_digest(image, &found)?, platforms })
}

/// The engine's `/distribution/{image}/json`.
pub(super) async fn inspect(api: &Api, image: &str, login: Option<String>) -> ApiResult<Value> {
    // It becomes a part of the path.
    compose::quantity::image::check(image).map_err(|it| ApiError::bad_request(it.to_string()))?;
    let mut call = NodeCall::get(&format!("/distribution/{image}/json"));
    if let Some(login) = login {
        call = call.header("x-registry-auth", &login);
    }
    let answer = call.json::<Value>(api.cluster(), api.cluster().node()).await;
    // The registry's 401 is not about the caller's token.
    answer.map_err(|it| ApiError::new(StatusCode::BAD_GATEWAY, it.text()))
}
