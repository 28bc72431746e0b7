//! Enrols this host by starting a cluster or with a join token, and renews its certificate.

use model::api::InitRequest;
use model::object::NodeDescription;
use model::spec::Availability;
use model::wire::join::{
    Certificate, JoinReply, JoinRequest, JoinToken, RejoinRequest, RenewRequest,
};
use model::wire::start::{BootstrapConfig, MANAGER_FOLDER};
use transport::certificate::{new_request, request_for};
use transport::identity::read;
use transport::tls;

use super::{MembershipError, NodeParts, address, subnets};
use crate::disk::{self, Care};
use crate::local_store::Member;
use crate::supervise::RunningManager;
use crate::transport::ConnectionError::{Refused, Unreachable};
use crate::transport::identity::joining;
use crate::transport::{ConnectionError, Identity, ManagerConnection};

/// The message for when no manager is reachable.
const UNREACHABLE: &str =
    ". Is the address right, does a manager run there, and is its port open between the hosts?";

/// Starts the manager of a new cluster, which issues this host's certificate. `here` holds the
/// host's addresses.
pub(super) async fn bootstrap(
    parts: &NodeParts,
    request: InitRequest,
    description: NodeDescription,
    here: Member,
) -> Result<(Member, Identity, RunningManager), MembershipError> {
    // A failed start removes the manager's state and the certificates, so they must be its own.
    let folder = parts.config.data_dir.join(MANAGER_FOLDER);
    if folder.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(MembershipError::EarlierState(folder));
    }
    let mut spec = request.spec;
    spec.encryption_config.auto_lock_managers |= request.auto_lock_managers;
    let start = BootstrapConfig {
        description,
        availability: request.availability,
        spec,
        address_pools: request.default_addr_pool,
        subnets_in_use: subnets::in_use(),
        subnet_size: u8::try_from(request.subnet_size).unwrap_or(u8::MAX),
        data_path_port: u16::try_from(request.data_path_port).unwrap_or(u16::MAX),
    };
    let file = parts.config.data_dir.join("start.json");
    disk::write_json(&file, &start, Care::Quick)
        .map_err(MembershipError::disk("the new cluster's settings"))?;
    let mut member = Member { managers: vec![address::of_manager(&here)], ..here };
    let orchestrator = parts.orchestrator(&member)?;
    let started = orchestrator.bootstrap(&file).await;
    // It holds nothing secret and nothing that is needed again.
    let _ = disk::remove(&file);
    // A failed start may have left a certificate of a cluster that was never created.
    let running = started.inspect_err(|_| drop(parts.certs.remove()))?;
    let identity = parts.certs.load()?;
    member.node = identity.subject.node;
    member.cluster = identity.subject.cluster;
    parts.save_member(&member)?;
    tracing::info!(node = %member.node, cluster = %member.cluster, "started a cluster");
    Ok((member, identity, running))
}

/// Gets a certificate for a token from the first manager that can be reached.
pub(super) async fn join(
    parts: &NodeParts,
    token: &JoinToken,
    remotes: &[String],
    description: NodeDescription,
    availability: Availability,
    here: Member,
) -> Result<(Member, Identity), MembershipError> {
    let (key_pem, csr_pem) = new_request().map_err(MembershipError::disk("a key"))?;
    let request = JoinRequest {
        token: token.to_string(),
        csr_pem,
        description,
        availability,
        manager_address: address::of_manager(&here),
    };
    let mut reply: Result<JoinReply, ConnectionError> = Err(no_manager());
    for remote in remotes {
        let link = ManagerConnection::open(remote, joining(&token.digest));
        reply = async { link.await?.ask("/join", &request).await }.await;
        // The next may be reachable, or know a leader.
        if !matches!(reply, Err(Unreachable { .. } | Refused { status: 500.., .. })) {
            break;
        }
    }
    let reply = reply.map_err(|problem| {
        let unreachable = matches!(problem, Unreachable { .. });
        MembershipError::Link { problem, hint: if unreachable { UNREACHABLE } else { "" } }
    })?;
    let identity = install(parts, &reply.certificate, &key_pem)?;
    let mut managers: Vec<String> = reply.managers.into_values().collect();
    for remote in remotes {
        if !managers.contains(remote) {
            managers.push(remote.clone());
        }
    }
    let member = Member { node: reply.node, cluster: identity.subject.cluster, managers, ..here };
    parts.save_member(&member)?;
    tracing::info!(node = %member.node, cluster = %member.cluster, role = reply.role.name(), "joined");
    Ok((member, identity))
}

/// Gets a new certificate for the role that the node has now, and writes it.
pub(super) async fn renew(
    parts: &NodeParts,
    identity: &Identity,
    managers: &[String],
) -> Result<Identity, MembershipError> {
    let (key_pem, csr_pem) = new_request().map_err(MembershipError::disk("a key"))?;
    let request = RenewRequest { csr_pem };
    let mut problem = no_manager();
    for manager in managers {
        let link = ManagerConnection::open(manager, identity.client_config());
        match async { link.await?.ask("/renew", &request).await }.await {
            Ok(certificate) => return install(parts, &certificate, &key_pem),
            Err(error) => problem = error,
        }
    }
    Err(MembershipError::Link { problem, hint: "" })
}

/// Replaces a certificate that is not valid now, and writes it. Without a token every manager refuses,
/// but `status` then names the cause.
pub(super) async fn rejoin(
    parts: &NodeParts,
    token: Option<&JoinToken>,
    managers: &[String],
) -> Result<Identity, MembershipError> {
    let mut anonymous = tls::client(parts.certs.load()?.roots, None)
        .map_err(MembershipError::disk("the certificates"))?;
    anonymous.alpn_protocols = vec![tls::ALPN_H2.to_vec()];
    let trust = token.map_or_else(|| anonymous.into(), |token| joining(&token.digest));
    let key_pem = read(&parts.certs.directory().join("node.key"))?;
    let request = RejoinRequest {
        token: token.map(ToString::to_string),
        cert_pem: read(&parts.certs.directory().join("node.crt"))?,
        csr_pem: request_for(&key_pem).map_err(MembershipError::disk("the certificates"))?,
    };
    let mut problem = no_manager();
    for manager in managers {
        let link = ManagerConnection::open(manager, trust.clone());
        match async { link.await?.ask("/rejoin", &request).await }.await {
            Ok(certificate) => return install(parts, &certificate, &key_pem),
            Err(_) if matches!(problem, Refused { .. }) => {}
            Err(error) => problem = error,
        }
    }
    let hint = match problem {
        Refused { status: 410, .. } => ". To join as a new node, run `swarmctl leave` first",
        Refused { status: 401 | 404, .. } => {
            ". That manager cannot renew an invalid certificate; upgrade it"
        }
        _ => "",
    };
    Err(MembershipError::Link { problem, hint })
}

fn no_manager() -> ConnectionError {
    Unreachable { address: String::from("(none known)"), why: String::from("no manager is known") }
}

/// Checks a new certificate, and saves it with its key.
fn install(parts: &NodeParts, new: &Certificate, key: &str) -> Result<Identity, MembershipError> {
    let identity = Identity::new(&new.cert_pem, key, &new.ca_pem)?;
    let saved = parts.certs.save(&new.cert_pem, key, &new.ca_pem);
    saved.map(|()| identity).map_err(MembershipError::disk("the certificates"))
}
