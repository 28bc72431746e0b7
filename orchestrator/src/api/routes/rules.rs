//! The least role that each route needs. A route without a rule is refused to everybody.
//!
//! Which objects a caller gets there is decided where they are looked up, listed and written.

use axum::Router;
use axum::extract::{MatchedPath, RawPathParams, Request};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use model::access::{AUTHENTICATE_PATH, AccessRole, RECORD_PATH};
use model::api::DISK_PATH;
use orchestrator_core::access::audit::action;
use serde::Serialize;

use crate::api::caller::Caller;
use crate::api::{ApiError, error};

/// Who may use a route.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Rule {
    Public,
    /// Of any stack.
    Viewer,
    /// A viewer who is not limited to stacks.
    ClusterViewer,
    /// Of any stack.
    Deployer,
    Admin,
    /// Only the agent itself.
    Agent,
}

pub(super) fn rule(method: &str, path: &str) -> Option<Rule> {
    match (method, path) {
        (_, "/containers/{id}" | "/containers/{id}/{*rest}" | "/exec/{id}/{*rest}") => {
            Some(Rule::Deployer)
        }
        ("GET" | "HEAD", _) => of_get(path),
        ("POST", _) => of_post(path),
        ("DELETE", _) => of_delete(path),
        _ => None,
    }
}

fn of_get(path: &str) -> Option<Rule> {
    Some(match path {
        "/dashboard"
        | "/dashboard/"
        | "/dashboard/{*path}"
        | "/login/options"
        | "/login/authorization/{name}" => Rule::Public,
        "/dashboard/settings.json"
        | "/openapi.json"
        | "/access/session"
        | "/access/grants"
        | "/services"
        | "/services/{id}"
        | "/services/{id}/logs"
        | "/services/{id}/progress"
        | "/services/{id}/diff"
        | "/services/{id}/traffic"
        | "/tasks"
        | "/tasks/{id}"
        | "/tasks/{id}/logs"
        | "/nodes"
        | "/nodes/{id}"
        | "/networks"
        | "/networks/{id}"
        | "/secrets"
        | "/secrets/{id}"
        | "/configs"
        | "/configs/{id}"
        | "/stacks"
        | "/stacks/{name}/services"
        | "/stacks/{name}/revisions"
        | "/stacks/{name}/revisions/{number}"
        | "/stacks/{name}/diff"
        | "/stacks/{name}/logs"
        | "/cluster-volumes"
        | "/cluster-volumes/operations"
        | "/cluster-volumes/operations/{id}"
        | "/events"
        | "/watch"
        | "/history"
        | "/status"
        | "/explain/{kind}/{id}"
        | "/usage"
        | "/usage/{kind}/{id}"
        | "/ingress"
        | "/swarm/logs"
        | "/nodes/{id}/impact" => Rule::Viewer,
        "/nodes/{id}/volumes"
        | "/swarm/upgrade"
        | "/_swarm/info"
        | "/metrics"
        | "/prometheus/nodes"
        | "/prometheus/tasks" => Rule::ClusterViewer,
        "/tasks/{id}/shell" | "/ingress/logs" | "/cluster-volumes/snapshots" => Rule::Deployer,
        "/swarm"
        | "/swarm/unlockkey"
        | "/swarm/notifications"
        | "/swarm/repositories"
        | "/swarm/repositories/{name}/snapshots"
        | "/nodes/{id}/images/{name}/json"
        | "/nodes/{id}/anonymous-data"
        | "/backup"
        | "/backup/replaced/{id}"
        | DISK_PATH
        | "/access/tokens"
        | "/access/providers"
        | "/audit" => Rule::Admin,
        AUTHENTICATE_PATH => Rule::Agent,
        _ => return None,
    })
}

fn of_post(path: &str) -> Option<Rule> {
    Some(match path {
        "/login/device/{name}" | "/login/token" => Rule::Public,
        "/services/create"
        | "/services/{id}/update"
        | "/services/{id}/run"
        | "/services/{id}/run/start"
        | "/services/{id}/run/renew"
        | "/services/{id}/rollout/pause"
        | "/services/{id}/rollout/resume"
        | "/services/{id}/rollout/promote"
        | "/services/{id}/rollout/abort"
        | "/tasks/{id}/port-forward"
        | "/networks/create"
        | "/secrets/create"
        | "/secrets/{id}/update"
        | "/configs/create"
        | "/configs/{id}/update"
        | "/compose"
        | "/stacks/{name}"
        | "/stacks/{name}/rollback"
        | "/explain/impact"
        | "/cluster-volumes/backup" => Rule::Deployer,
        // A built image is named after its content, so it replaces nobody's.
        "/nodes/{id}/images/offer" | "/nodes/{id}/images/import" | "/nodes/{id}/images/copy" => {
            Rule::Deployer
        }
        "/nodes/{id}/update"
        | "/nodes/{id}/resync"
        | "/nodes/{id}/images/load"
        | "/cluster-volumes/claim"
        | "/cluster-volumes/forget"
        | "/cluster-volumes/move"
        | "/cluster-volumes/restore"
        | "/swarm/update"
        | "/swarm/unlock"
        | "/swarm/init"
        | "/swarm/join"
        | "/swarm/finalize"
        | "/swarm/notifications"
        | "/swarm/notifications/{name}/test"
        | "/swarm/repositories"
        | "/swarm/repositories/{name}/check"
        | "/swarm/repositories/{name}/backup"
        | "/swarm/repositories/{name}/unlock"
        | "/ingress/retry"
        | "/rebalance"
        | "/backup"
        | "/backup/recovery"
        | "/backup/recovery/data"
        | "/access/tokens"
        | "/access/grants"
        | "/access/providers"
        | "/access/providers/{name}/map"
        | "/access/providers/{name}/unmap" => Rule::Admin,
        RECORD_PATH => Rule::Agent,
        _ => return None,
    })
}

fn of_delete(path: &str) -> Option<Rule> {
    Some(match path {
        "/access/session" => Rule::Viewer,
        "/services/{id}" | "/networks/{id}" | "/secrets/{id}" | "/configs/{id}"
        | "/stacks/{name}" => Rule::Deployer,
        "/nodes/{id}"
        | "/cluster-volumes"
        | "/cluster-volumes/operations/{id}"
        | "/swarm/notifications/{name}"
        | "/swarm/repositories/{name}"
        | "/access/tokens/{name}"
        | "/access/providers/{name}" => Rule::Admin,
        _ => return None,
    })
}

/// Puts the rules in front of the router's routes.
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
        Err(refusal) => error::body(&refusal, false),
    }
}

/// `name` is the first parameter in the path.
fn check(request: &Request, route: &str, name: &str) -> Result<(), ApiError> {
    let (caller, method) = (Caller::of(request.headers()), request.method());
    let (rule, permissions) =
        (rule(method.as_str(), route).ok_or_else(ApiError::no_such_page)?, &caller.permissions);
    let (is_allowed, holders) = match rule {
        Rule::Public => return Ok(()),
        Rule::Viewer if route.starts_with("/stacks/") => {
            return caller.require_role(AccessRole::Viewer, name);
        }
        Rule::Deployer if route.starts_with("/stacks/") => {
            return caller.require_role(AccessRole::Deployer, name);
        }
        Rule::Viewer => (permissions.has_role(AccessRole::Viewer), "a role"),
        Rule::ClusterViewer => (permissions.views_all(), "a role for the whole cluster"),
        Rule::Deployer => (permissions.has_role(AccessRole::Deployer), "the deployer role"),
        Rule::Admin => (permissions.is_admin(), "the admin role"),
        Rule::Agent => (permissions.is_admin() && caller.name.is_none(), "to come from the agent"),
    };
    caller.require(is_allowed, || {
        format!("`{}` needs {holders}", action(method.as_str(), request.uri().path()))
    })
}
