//! `/swarm`: the cluster itself. Joining and leaving are handled by the agent, which owns the host.

use std::error::Error as _;

use axum::response::IntoResponse;
use model::api::{OPERATION_HEADER, Peer, SwarmInfo, UnlockKey};
use model::object::Cluster;
use model::spec::ClusterSpec;
use orchestrator_core::State;
use orchestrator_core::admission::{Refusal, admit};
use orchestrator_core::command::{Command, CommandError, NewUnlockKey, RootChange};

use super::request::{JsonBody, Params};
use super::response::{ApiError, ApiResult, ok};
use super::write::context;
use super::{Api, render};
use crate::host::clock;
use crate::{ca, lock};

fn cluster(state: &State) -> ApiResult<&Cluster> {
    let none = || ApiError::unavailable("the cluster is being set up; try again in a moment");
    state.cluster().map(AsRef::as_ref).ok_or_else(none)
}

pub(super) async fn inspect(api: Api) -> ApiResult {
    let state = api.read().await?;
    ok(&render::swarm(cluster(&state)?, &api.authorities(&state)))
}

pub(super) async fn update(
    api: Api,
    params: Params,
    JsonBody(mut spec): JsonBody<ClusterSpec>,
) -> ApiResult {
    let version = params.version("swarm")?;
    let locked = spec.encryption_config.auto_lock_managers;
    let rotate_key = params.flag("rotateManagerUnlockKey");
    let no_numbers = |e| ApiError::unavailable(format!("the host gives no random numbers: {e}"));
    let key = locked.then(lock::new_key).transpose().map_err(no_numbers)?;
    // The key is used only for the rotation.
    let given = (
        std::mem::take(&mut spec.ca_config.signing_ca_cert),
        std::mem::take(&mut spec.ca_config.signing_ca_key),
    );
    let state = api.read().await?;
    let root = match cluster(&state)? {
        current if current.meta.version == version => root_change(&state, current, &spec, given)?,
        // Not admitted, because the version is stale.
        _ => None,
    };
    let rotate =
        |name: &str| params.flag(name).then(ca::new_secret).transpose().map_err(no_numbers);
    let command = Command::UpdateCluster {
        version,
        spec: Box::new(spec),
        rotate_worker_token: rotate("rotateWorkerToken")?,
        rotate_manager_token: rotate("rotateManagerToken")?,
        unlock_key: key.map(|key| NewUnlockKey { key, rotate: rotate_key }),
        root: root.map(Box::new),
    };
    let newest = |state: &State| {
        state.all_operations().rfind(|it| it.spec.kind.follows_settings()).map(|it| it.number)
    };
    let before = newest(&state);
    api.write(state, command).await?;
    let begun = newest(&api.cluster().state()).filter(|it| Some(*it) > before);
    Ok((begun.map(|it| [(OPERATION_HEADER, it)]), ()).into_response())
}

/// The change to the certificate authority: the request may supply a certificate and key, or the
/// spec may force a new one.
fn root_change(
    state: &State,
    current: &Cluster,
    spec: &ClusterSpec,
    (given, key): (String, String),
) -> ApiResult<Option<RootChange>> {
    let now = clock();
    let broken = |e: ca::CaError| {
        let why = e.source().map_or_else(String::new, |why| format!(": {why}"));
        ApiError::internal(format!("{e}{why}"))
    };
    let next = if !(given.is_empty() && key.is_empty()) {
        ca::given(&given, &key, now).map_err(|mut problems| {
            // Report the problems in the rest of the spec as well.
            let rest = Command::update_cluster(current.meta.version, spec.clone());
            match admit(state, rest.into(), context()) {
                Err(Refusal::Command(CommandError::Invalid { problems: others })) => {
                    problems.extend(others)
                }
                Err(refusal) => return ApiError::from(refusal),
                Ok(_) => {}
            }
            ApiError::from(CommandError::Invalid { problems })
        })?
    } else if spec.ca_config.force_rotate > current.spec.ca_config.force_rotate {
        ca::new_root(now).map_err(broken)?
    } else {
        return Ok(None);
    };
    if next.cert_pem == current.ca.cert_pem {
        let present = ca::trust_in(&current.ca.cert_pem).map_err(broken)?;
        return Ok(Some(RootChange::Keep { present }));
    }
    // This rotation is already in progress.
    if current.rotation.as_ref().is_some_and(|it| it.ca.cert_pem == next.cert_pem) {
        return Ok(None);
    }
    Ok(Some(RootChange::Rotate(Box::new(ca::rotation(&current.ca, next).map_err(broken)?))))
}

/// The unlock key; as in Docker, it is empty when autolock is off.
pub(super) async fn unlock_key(api: Api) -> ApiResult {
    let state = api.read().await?;
    let unlock_key = cluster(&state)?.unlock_key.clone().unwrap_or_default();
    ok(&UnlockKey { unlock_key })
}

/// A manager that is locked has no API yet: `crate::lock` responds in its place.
pub(super) async fn unlock() -> ApiError {
    ApiError::conflict("swarm is not locked")
}

pub(super) async fn already_part() -> ApiError {
    ApiError::unavailable(
        "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and \
         join another one.",
    )
}

/// The `Swarm` block of this manager's `/info`. Served from local state, without a quorum: clients
/// use it to find out what is wrong.
pub(super) async fn info(api: Api) -> ApiResult {
    let state = api.cluster().state();
    let me = api.cluster().node();
    let remote_managers = Vec::from_iter(state.managers().filter_map(|node| {
        Some(Peer { node_id: node.id.to_string(), addr: node.manager_address.clone()? })
    }));
    let address = state.node(me).map(|node| node.description.address.clone());
    let members = api.cluster().members();
    let error = match (members.left_behind, members.leader) {
        (Some(why), _) => why,
        (None, None) => crate::backend::NO_LEADER,
        (None, Some(_)) => "",
    };
    let warnings = Vec::from_iter((remote_managers.len() == 2).then(|| TWO_MANAGERS.to_owned()));
    ok(&SwarmInfo {
        node_id: me.to_string(),
        node_addr: address.unwrap_or_default(),
        local_node_state: "active".to_owned(),
        control_available: true,
        error: error.to_owned(),
        nodes: u64::try_from(state.nodes().len()).unwrap_or(u64::MAX),
        managers: u64::try_from(remote_managers.len()).unwrap_or(u64::MAX),
        remote_managers: Some(remote_managers),
        cluster: state.cluster().map(|c| render::cluster_info(c, &api.authorities(&state))),
        warnings,
    })
}

const TWO_MANAGERS: &str = "WARNING: Running Swarm in a two-manager configuration. This \
    configuration provides\n         no fault tolerance, and poses a high risk to lose control \
    over the cluster.";
