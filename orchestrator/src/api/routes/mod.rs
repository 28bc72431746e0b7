//! Joins the routes of [`model::api_routes`] with their [`handlers`]. The router and the [`openapi`]
//! document are made from both, and the [`guard`] enforces the roles.

pub(super) mod guard;
mod handlers;
mod openapi;
mod operation;

use axum::Router;

use super::Api;

pub(super) fn router() -> Router<Api> {
    let router = handlers::operations().fold(Router::new(), |router, (route, it)| {
        router.route(route.path, (it.mount)(route.method))
    });
    guard::guarded(router)
}
