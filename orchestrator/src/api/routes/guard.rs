//! Refuses a request whose caller lacks the role of its route. A path without a route is refused to everybody.

use axum::Router;
use axum::extract::{MatchedPath, RawPathParams, Request};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use model::access::AccessRole;
use model::api_routes::{ROUTES, RouteRole};
use orchestrator_core::access::audit::action;

use crate::api::caller::Caller;
use crate::api::{ApiError, ApiResult, response};

/// Puts the guard in front of the router's routes.
pub(crate) fn guarded<S: Clone + Send + Sync + 'static>(router: Router<S>) -> Router<S> {
    router.route_layer(from_fn(guard))
}

async fn guard(
    route: MatchedPath,
    parameters: Result<RawPathParams, axum::extract::rejection::RawPathParamsRejection>,
    request: Request,
    next: Next,
) -> Response {
    let name = parameters.iter().flatten().next().map_or("", |(_, value)| value);
    // The route of a forwarded request includes the path at which the API is nested.
    let route = route.as_str().trim_start_matches(crate::api::FORWARDED_PREFIX);
    match check(&request, route, name) {
        Ok(()) => next.run(request).await,
        Err(refusal) => response::body(&refusal, false),
    }
}

/// `name` is the first parameter in the path.
fn check(request: &Request, route: &str, name: &str) -> ApiResult<()> {
    let (caller, method) = (Caller::of(request.headers()), request.method());
    let row = ROUTES.iter().find(|row| row.path == route && row.accepts(method.as_str()));
    let (role, permissions) = (row.ok_or_else(ApiError::no_such_page)?.role, &caller.permissions);
    let (is_allowed, holders) = match role {
        RouteRole::Public => return Ok(()),
        RouteRole::Viewer if route.starts_with("/stacks/") => {
            return caller.require_role(AccessRole::Viewer, name);
        }
        RouteRole::Deployer if route.starts_with("/stacks/") => {
            return caller.require_role(AccessRole::Deployer, name);
        }
        RouteRole::Viewer => (permissions.has_role(AccessRole::Viewer), "a role"),
        RouteRole::ClusterViewer => (permissions.views_all(), "a role for the whole cluster"),
        RouteRole::Deployer => (permissions.has_role(AccessRole::Deployer), "the deployer role"),
        RouteRole::Admin => (permissions.is_admin(), "the admin role"),
        RouteRole::Agent => {
            (permissions.is_admin() && caller.name.is_none(), "to come from the agent")
        }
    };
    caller.require(is_allowed, || {
        format!("`{}` needs {holders}", action(method.as_str(), request.uri().path()))
    })
}
