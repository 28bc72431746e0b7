//! Serves clients with roles below admin. The engine knows no roles, so nearly everything goes to
//! the manager, also requests about this host's containers.

use http::{Method, StatusCode};
use model::access::{AccessRole, Permissions};
use model::spec::STACK_LABEL;
use serde_json::{Value, json};

use super::reply::{self, Handled, Reply, message};
use super::route::{self, Route, VersionedPath};
use super::{Call, LOOKUP_TIMEOUT, Socket, proxy, refuse};
use crate::engine::http::KeptConnection;
use crate::engine::{items, labels};

/// What clients need of the engine's `/info`. The rest describes the host, its proxies and registries.
const INFO_FIELDS: [&str; 7] =
    ["ID", "Name", "ServerVersion", "OSType", "Architecture", "NCPU", "MemTotal"];

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Dispatch(Route),
    ReducedInfo,
    OwnContainers,
    OwnVolumes,
    OwnVolume,
    /// `docker inspect NAME` tries each kind of object, and gives up at a 403.
    NotFound,
    Refuse,
}

fn decide(permissions: &Permissions, method: &Method, path: &str) -> Decision {
    let (deploys, words) = (permissions.has_role(AccessRole::Deployer), route::plain_words(path));
    match (route::who(method, path), words.as_deref()) {
        (
            Route::Manager
            | Route::Events
            | Route::Networks
            | Route::Network
            | Route::NetworkCreate
            | Route::Container
            | Route::Exec,
            _,
        ) => Decision::Dispatch(Route::Manager),
        (route @ (Route::Ping | Route::Version), _) => Decision::Dispatch(route),
        (route @ (Route::Info | Route::Metrics), _) if permissions.views_all() => {
            Decision::Dispatch(route)
        }
        (Route::Info, _) => Decision::ReducedInfo,
        (Route::Distribution, Some(_)) if deploys => Decision::Dispatch(Route::Distribution),
        (_, Some(["containers", "json"])) if deploys && method == Method::GET => {
            Decision::OwnContainers
        }
        (_, Some(["volumes"])) if method == Method::GET => Decision::OwnVolumes,
        (_, Some(["volumes", _])) if method == Method::GET => Decision::OwnVolume,
        (_, Some(["images" | "plugins", _, .., "json"])) if method == Method::GET => {
            Decision::NotFound
        }
        _ => Decision::Refuse,
    }
}

impl Socket {
    pub(super) async fn dispatch_scoped(
        &self,
        permissions: &Permissions,
        call: Call,
        to_manager: &KeptConnection,
    ) -> Handled {
        let status = match decide(permissions, call.request.method(), &call.target.path) {
            Decision::Dispatch(route) => {
                return self.dispatch(route, call, to_manager).await;
            }
            Decision::ReducedInfo => return Ok(reduced_info(self.info(&call.target).await)),
            Decision::OwnContainers => return self.own_containers(permissions, &call.target).await,
            Decision::OwnVolumes => return self.own_volumes(permissions, &call.target).await,
            Decision::OwnVolume => {
                let volume = self.read_engine(&call.target).await?;
                if sees_volume(permissions, &volume) {
                    return Ok(reply::json(StatusCode::OK, &volume));
                }
                let text = "permission denied: the volume is not in your stacks";
                return Err(message(StatusCode::FORBIDDEN, text));
            }
            Decision::NotFound => StatusCode::NOT_FOUND,
            Decision::Refuse => StatusCode::FORBIDDEN,
        };
        let (method, path) = (call.request.method(), route::words(&call.target.path).join("/"));
        let text = format!(
            "permission denied: {method} /{path} needs the admin role (your role: {permissions})"
        );
        refuse(call.request, message(status, &text)).await
    }

    async fn read_engine(&self, target: &VersionedPath) -> Result<Value, Reply> {
        let path = self.path_for_engine(target).await;
        self.engine.get(&path, LOOKUP_TIMEOUT).await.map_err(|error| proxy::failed(&error))
    }

    /// `docker volume ls`: the volumes of the caller's stacks on this host.
    async fn own_volumes(&self, permissions: &Permissions, target: &VersionedPath) -> Handled {
        let all = self.read_engine(target).await?;
        let own = items(&all["Volumes"]).filter(|volume| sees_volume(permissions, volume));
        Ok(reply::json(StatusCode::OK, &json!({"Volumes": Vec::from_iter(own), "Warnings": null})))
    }

    /// `docker ps`: the tasks of the caller's stacks on this host.
    async fn own_containers(&self, permissions: &Permissions, target: &VersionedPath) -> Handled {
        let all = self.read_engine(target).await?;
        let own = items(&all).filter(|container| {
            let label = |name: &str| container["Labels"][name].as_str();
            label(labels::TASK).is_some()
                && permissions.allows(AccessRole::Deployer, label(STACK_LABEL))
        });
        let response = reply::json(StatusCode::OK, &Vec::from_iter(own));
        self.with_cluster_ids(response).await
    }
}

fn sees_volume(permissions: &Permissions, volume: &Value) -> bool {
    permissions.allows(AccessRole::Viewer, volume["Labels"][STACK_LABEL].as_str())
}

fn reduced_info(mut info: Value) -> Reply {
    let mut reduced = json!({"Swarm": info["Swarm"].take()});
    // The cluster's labels hold the settings of the ingress.
    if let Some(labels) = reduced.pointer_mut("/Swarm/Cluster/Spec/Labels") {
        *labels = json!({});
    }
    INFO_FIELDS.iter().for_each(|name| reduced[name] = info[name].take());
    reply::json(StatusCode::OK, &reduced)
}

#[cfg(test)]
mod tests {
    use model::access::RoleBinding;

    use super::*;

    #[test]
    fn deployer_never_reaches_the_engine_or_the_membership() {
        let deployer = Permissions(vec![RoleBinding {
            role: AccessRole::Deployer,
            stacks: vec!["shop".to_owned()],
        }]);
        let decided = |line: &str| {
            let (method, path) = line.split_once(' ').expect("a request line");
            decide(&deployer, &method.parse().expect("a method"), path)
        };
        for line in [
            "POST /containers/create",
            "POST /containers/prune",
            "POST /exec/abc/start",
            "POST /build",
            "POST /images/load",
            "GET /images/get",
            "GET /images/json",
            "DELETE /volumes/a",
            "POST /networks/a/connect",
            "POST /plugins/pull",
            "POST /swarm/leave",
            "POST /swarm/init",
            "POST /swarm/join",
            "GET /metrics",
            "GET /distribution/../containers/json",
            "GET /distribution/%2e%2e/containers/json",
            "POST /%63ontainers/create",
            "GET /new-in-the-engine",
        ] {
            assert_eq!(decided(line), Decision::Refuse, "{line}");
        }
        for line in [
            "POST /containers/a/exec",
            "GET /events",
            "POST /networks/create",
            "DELETE /networks/a",
        ] {
            assert_eq!(decided(line), Decision::Dispatch(Route::Manager), "{line}");
        }
    }
}
