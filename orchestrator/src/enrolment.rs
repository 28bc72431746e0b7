//! Node enrolment: `POST /join`, `POST /renew` for certificates, and `POST /trust`, by which
//! managers report the certificate that they use.
//!
//! `/join` needs no certificate. Its token is verified first; a follower
//! forwards the request to the leader.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Request, State as Shared};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use model::access::{AuditOutcome, AuditRecord};
use model::api::Moment;
use model::object::{Cluster, NodeTrust};
use model::spec::Role;
use model::wire::join::{Certificate, JoinReply, JoinRequest, RenewRequest};
use model::{FeatureLevel, Millis, NodeId};
use orchestrator_core::command::{Batch, Command, JoinNode, Response as Outcome};
use orchestrator_core::{State, upgrade};
use tokio::time::{Instant, sleep, timeout};

use crate::attempt;
use crate::ca::{
    Authority, CaError, NODE_LIFETIME, Subject, TokenError, check_request, check_token,
};
use crate::forward::{self, Forwarder, LEADER_WAIT};
use crate::host::clock;
use crate::log::{Log, LogProposeError, LogReadError, PublishedState};
use crate::node_rights::for_current_managers;
use crate::transport::{
    Admission, AuthenticatedPeer, CallError, ConnectionClass, ManagerPeer, ManagerTarget,
    PeerRejection, Pool, call, for_nodes,
};

/// Largest request, bytes: a certificate request and a host's description.
pub(crate) const MAX_REQUEST: usize = 256 << 10;

/// How long the leader may take to note a certificate.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Admits hosts and renews their certificates.
#[derive(Clone)]
pub struct Enrolment {
    pub log: Log<State>,
    pub pool: Arc<Pool>,
}

/// Why an enrolment request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EnrolmentError {
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error(transparent)]
    Ca(#[from] CaError),
    #[error("this manager's cluster has not been started")]
    NoCluster,
    /// A worker's certificate makes it drop its log, which a voter must keep.
    #[error("this node is still a member of the managers' log; retry after it has been removed")]
    StillManager,
    #[error(transparent)]
    Read(#[from] LogReadError),
    #[error(transparent)]
    Propose(#[from] LogProposeError),
    #[error(transparent)]
    Refused(#[from] orchestrator_core::CommandError),
    #[error("invalid request to join")]
    Malformed,
    #[error(
        "this host's certificate is not from this cluster's authority; run `swarmctl leave`, and join again"
    )]
    Unproven,
    #[error(
        "this host's certificate is not valid now; run the command that `swarmctl token {0}` prints on a manager"
    )]
    NeedsToken(&'static str),
    #[error(transparent)]
    Peer(#[from] PeerRejection),
}

impl IntoResponse for EnrolmentError {
    fn into_response(self) -> Response {
        let status = match &self {
            EnrolmentError::Malformed
            | EnrolmentError::Token(TokenError::Malformed(_))
            | EnrolmentError::Ca(CaError::Request(_)) => StatusCode::BAD_REQUEST,
            EnrolmentError::Token(TokenError::OtherCluster | TokenError::Secret)
            | EnrolmentError::Unproven
            | EnrolmentError::NeedsToken(_) => StatusCode::FORBIDDEN,
            EnrolmentError::Peer(refusal) => return refusal.into_response(),
            EnrolmentError::Refused(_) | EnrolmentError::StillManager => StatusCode::CONFLICT,
            EnrolmentError::Ca(CaError::Authority(_) | CaError::Random(_)) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
            EnrolmentError::NoCluster | EnrolmentError::Read(_) | EnrolmentError::Propose(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        };
        (status, self.to_string()).into_response()
    }
}

impl Enrolment {
    /// `/join` for anybody, `/renew` for nodes, `/trust` for managers.
    pub fn routes(&self) -> Router {
        let trust = Router::new().route("/trust", post(trust)).with_state(self.clone());
        let renew = Router::new().route("/renew", post(renew)).with_state(self.clone());
        Router::new()
            .route("/join", post(join))
            .with_state(self.clone())
            .merge(for_nodes(renew, admission(self.log.clone())))
            .merge(for_current_managers(trust, self.log.clone()))
            .layer(DefaultBodyLimit::max(MAX_REQUEST))
    }
}

/// Admits every peer whose node is in the cluster.
///
/// An unknown node may have just joined. Check with the leader, because a node cleans up when it
/// learns that it was removed.
pub fn admission(log: Log<State>) -> Admission {
    Arc::new(move |peer: AuthenticatedPeer| {
        if log.state().state.node(peer.node).is_some() {
            return Box::pin(std::future::ready(Ok(())));
        }
        let log = log.clone();
        Box::pin(async move {
            let published = log.read().await.map_err(|_| PeerRejection::Unknown)?;
            published.state.node(peer.node).map(|_| ()).ok_or(PeerRejection::Removed)
        })
    })
}

async fn join(
    Shared(enrolment): Shared<Enrolment>,
    request: Request,
) -> Result<Response, EnrolmentError> {
    let forwarded = forward::is_forwarded(&request);
    let (parts, body) = request.into_parts();
    let body =
        axum::body::to_bytes(body, MAX_REQUEST).await.map_err(|_| EnrolmentError::Malformed)?;
    let asked: JoinRequest =
        serde_json::from_slice(&body).map_err(|_| EnrolmentError::Malformed)?;
    let published = read(&enrolment.log).await?;
    let cluster = published.state.cluster().ok_or(EnrolmentError::NoCluster)?;
    let authority = Arc::new(Authority::of(cluster)?);
    let role = check_token(&asked.token, authority.digest(), &cluster.tokens)?;
    check_request(&asked.csr_pem)?;
    let (log, pool) = (enrolment.log.clone(), enrolment.pool.clone());
    let cluster = cluster.clone();
    let here = Router::new().fallback(move || async move {
        enrolment.let_in(asked, role, &cluster, &authority).await.map(Json)
    });
    let request = Request::from_parts(parts, Body::from(body));
    Ok(if forwarded {
        forward::respond_as_leader(&log, request, here).await
    } else {
        Forwarder::new(log, pool, "").respond(request, here).await
    })
}

/// The state as of now; during an election, as of the next leader.
pub(crate) async fn read(log: &Log<State>) -> Result<Arc<PublishedState<State>>, LogReadError> {
    let deadline = Instant::now() + LEADER_WAIT;
    let mut backoff = forward::BACKOFF;
    loop {
        let pause = backoff.next_delay();
        match log.read().await {
            Err(LogReadError::NoLeader { .. }) if Instant::now() + pause < deadline => {
                sleep(pause).await;
            }
            read => return read,
        }
    }
}

async fn renew(
    Shared(enrolment): Shared<Enrolment>,
    peer: AuthenticatedPeer,
    Json(request): Json<RenewRequest>,
) -> Result<Json<Certificate>, EnrolmentError> {
    let published = read(&enrolment.log).await?;
    recertify(&enrolment.log, &published.state, peer.node, &request.csr_pem).map(Json)
}

/// A certificate for the role that the node has now.
pub(crate) fn recertify(
    log: &Log<State>,
    state: &State,
    node: NodeId,
    csr_pem: &str,
) -> Result<Certificate, EnrolmentError> {
    let cluster = state.cluster().ok_or(EnrolmentError::NoCluster)?;
    let role = state.node(node).ok_or(PeerRejection::Removed)?.spec.role;
    if role == Role::Worker && log.members().iter().any(|m| m.node == node) {
        return Err(EnrolmentError::StillManager);
    }
    certify(&Authority::of(cluster)?, cluster, node, role, csr_pem)
}

async fn trust(
    Shared(enrolment): Shared<Enrolment>,
    ManagerPeer(peer): ManagerPeer,
    Json(trust): Json<NodeTrust>,
) -> Result<Json<()>, EnrolmentError> {
    note_trust(&enrolment.log, peer.node, trust).await?;
    Ok(Json(()))
}

/// Writes down, on the leader, which certificate a manager uses.
async fn note_trust(
    log: &Log<State>,
    node: NodeId,
    trust: NodeTrust,
) -> Result<(), LogProposeError> {
    let commands = vec![Command::ManagerTrust { node, trust: Box::new(trust) }];
    log.propose_batch(clock(), None, Batch { commands, base: None }).await?;
    Ok(())
}

/// Reports this manager's certificate to the leader, unless it is already recorded.
///
/// # Errors
/// No leader accepted the report; retry later.
pub async fn report_trust(
    log: &Log<State>,
    pool: &Arc<Pool>,
    trust: &NodeTrust,
) -> anyhow::Result<()> {
    let known = log.state();
    let Some(node) = known.state.node(log.node()) else { return Ok(()) };
    if node.spec.role == Role::Worker || node.manager_trust.as_ref() == Some(trust) {
        return Ok(());
    }
    match log.leadership().leader {
        Some(leader) if leader.node != log.node() => {
            let target = ManagerTarget::new(leader.node, &leader.address, ConnectionClass::Api);
            let body = serde_json::to_vec(trust)?;
            let told =
                timeout(REPORT_TIMEOUT, call(pool, &target, "/trust", Body::from(body))).await;
            told.unwrap_or(Err(CallError::Timeout { waited: REPORT_TIMEOUT }))?;
        }
        Some(_) => note_trust(log, log.node(), trust.clone()).await?,
        None => {}
    }
    Ok(())
}

impl Enrolment {
    /// Creates the node and its certificate.
    async fn let_in(
        &self,
        request: JoinRequest,
        role: Role,
        cluster: &Cluster,
        authority: &Authority,
    ) -> Result<JoinReply, EnrolmentError> {
        if role == Role::Manager {
            upgrade::check_manager(&self.log.state().state, &request.description)?;
        }
        let record = AuditRecord {
            request_id: rand::random(),
            time: Moment(clock()),
            user: format!("{} join token", role.name()),
            source: request.description.address.clone(),
            request: "POST /swarm/join".to_owned(),
            action: "node join".to_owned(),
            object: request.description.hostname.clone(),
            outcome: AuditOutcome::Ok,
            ..AuditRecord::default()
        };
        let command = Command::JoinNode(Box::new(JoinNode {
            description: request.description,
            role,
            availability: request.availability,
            manager_address: Some(request.manager_address).filter(|a| !a.is_empty()),
        }));
        let mut batch = Batch { commands: vec![command], base: None };
        if self.log.state().state.level() >= FeatureLevel::V3 {
            batch.commands.push(Command::Audit(Box::new(record.bounded())));
        }
        let done = self.log.propose_batch(clock(), None, batch).await;
        attempt::note_write(&done);
        let done = done?;
        let node = match done.applied.responses.first() {
            Some(Ok(Outcome::Joined { node })) => *node,
            Some(Err(refusal)) => return Err(refusal.clone().into()),
            Some(Ok(_)) | None => return Err(LogProposeError::Unknown { waited_ms: 0 }.into()),
        };
        let certificate = certify(authority, cluster, node, role, &request.csr_pem)?;
        let members = self.log.members().into_iter();
        let managers = members.map(|member| (member.node, member.address)).collect();
        tracing::info!(%node, ?role, "a node joined");
        Ok(JoinReply { node, role, certificate, managers })
    }
}

pub(crate) fn certify(
    authority: &Authority,
    cluster: &Cluster,
    node: NodeId,
    role: Role,
    csr_pem: &str,
) -> Result<Certificate, EnrolmentError> {
    let lifetime = match cluster.spec.ca_config.node_cert_expiry {
        0 => NODE_LIFETIME,
        nanos => Millis::from_nanos(nanos),
    };
    let subject = Subject { node, role, cluster: cluster.id };
    let cert_pem = authority.sign(csr_pem, subject, clock(), lifetime)?;
    Ok(Certificate { cert_pem, ca_pem: authority.roots_pem().to_owned(), role })
}
