//! The route [`table`], from which the router and the [`openapi`] document are both made, and the
//! [`rules`] of who may use them.

mod access_table;
mod openapi;
mod operation;
pub(super) mod rules;
mod table;

use axum::Router;
use axum::routing::{any, get};

use super::{Api, containers, dashboard};

pub(super) fn router() -> Router<Api> {
    let operations = table::operations().into_iter();
    rules::guarded(
        operations
            .fold(subtrees(), |router, operation| router.route(operation.path, operation.handler)),
    )
}

/// Paths that are not operations of ours: requests passed to a node's engine, which Docker's own
/// document describes, and the files of the dashboard.
fn subtrees() -> Router<Api> {
    Router::new()
        .route("/containers/{id}", any(containers::of_container))
        .route("/containers/{id}/{*rest}", any(containers::of_container_below))
        .route("/exec/{id}/{*rest}", any(containers::of_exec))
        .route("/dashboard", get(dashboard::to_page))
        .route("/dashboard/", get(dashboard::index))
        .route("/dashboard/settings.json", get(dashboard::settings))
        .route("/dashboard/{*path}", get(dashboard::asset))
}
