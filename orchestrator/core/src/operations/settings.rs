//! Reports on rotations and on changes of encryption, which the state advances as nodes report.
//!
//! A switch to encryption that stops traffic fails, and the entry that records this undoes it.

use model::object::OperationPhase;
use model::spec::EncryptionScope;
use model::wire::volumes::JobError;

use super::{Pending, Step, await_nodes};
use crate::State;
use crate::diagnosis::tunnels;

const REPLACED: &str = "a later change of the cluster's settings has replaced it";

pub(super) fn ca_rotation(state: &State, issuer: &str, phase: OperationPhase) -> Step<()> {
    let cluster = state.cluster().ok_or(Pending::Wait(None))?;
    let wanted = cluster.rotation.as_ref().map(|it| &it.wanted).or(cluster.trust.as_ref());
    let wanted = wanted.filter(|it| it.issuer == issuer);
    let wanted = wanted.ok_or_else(|| JobError::permanent(REPLACED))?;
    if cluster.rotation.is_some() {
        let awaited = Vec::from_iter(state.awaited().map(|it| it.id));
        return await_nodes(state, |it| awaited.contains(&it.id)).and(Err(Pending::Wait(None)));
    }
    await_nodes(state, |node| {
        let mut reported = node.description.trust.iter().chain(&node.manager_trust);
        phase == OperationPhase::Switching
            && state.needs_certificate(node)
            && reported.any(|it| it != wanted)
    })
}

/// Without a `scope` it follows a rotation of the keys.
pub(super) fn mesh(
    state: &State,
    scope: Option<EncryptionScope>,
    phase: OperationPhase,
) -> Step<()> {
    let settings = state.cluster().and_then(|it| it.spec.network_encryption).unwrap_or_default();
    if scope.is_some_and(|it| it != settings.scope) {
        return Err(JobError::permanent(REPLACED).into());
    }
    let Some(mesh) = state.mesh().filter(|it| !it.is_settled) else { return Ok(()) };
    if phase == OperationPhase::Probing && mesh.order.encrypted.includes(&mesh.wanted) {
        return Ok(());
    }
    let mut outages = state.cut_off_by_switch().flat_map(|it| tunnels::mesh_outages(state, it));
    if scope.is_some()
        && let Some((summary, remedy)) = outages.next()
    {
        let message = format!("traffic stopped, so the change was rolled back. {summary} {remedy}");
        return Err(JobError::permanent(message).into());
    }
    await_nodes(state, |it| state.mesh_awaits(it)).and(Err(Pending::Wait(None)))
}
