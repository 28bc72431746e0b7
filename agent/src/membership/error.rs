//! The errors of `init`, `join` and `leave`.

use std::path::PathBuf;

use model::wire::join::ParseTokenError;

use crate::config::ConfigError;
use crate::engine::{EngineError, security};
use crate::supervise::StartError;
use crate::transport::{ConnectionError, IdentityError};

/// Why the host's membership did not change. Nothing was changed unless the variant says so.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    #[error(
        "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one."
    )]
    AlreadyIn,
    #[error("This node is not part of a swarm")]
    NotIn,
    #[error(
        "You are attempting to leave the swarm on a node that is participating as a manager. Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message. "
    )]
    ManagerLeaves,
    #[error("invalid join token: {0}. `swarmctl token worker` on a manager prints the right one")]
    Token(#[from] ParseTokenError),
    #[error("give the address of a manager, HOST or HOST:PORT")]
    NoRemote,
    #[error("{0}")]
    Address(String),
    #[error(transparent)]
    Listen(#[from] ConfigError),
    #[error("{problem}{hint}")]
    Link { problem: ConnectionError, hint: &'static str },
    #[error("{}", security::ROOTLESS)]
    Rootless,
    #[error("cannot ask the local engine: {0}")]
    Engine(#[from] EngineError),
    #[error("cannot start a manager on this host: {0}")]
    Manager(#[from] StartError),
    #[error(
        "{0} holds the state of an earlier cluster; the agent's log says why it is not in use. To start a new cluster, move that directory away"
    )]
    EarlierState(PathBuf),
    #[error(
        "{0} is not empty, and a node would delete its files. Move it away, or give the agent another --data-dir"
    )]
    ForeignFiles(PathBuf),
    #[error(
        "another agent or `swarmctl dev` runs a node on this Docker Engine, which can have only one. End it first"
    )]
    EngineInUse,
    #[error(
        "this Docker Engine runs containers of node {0}. If that node is gone for good, stop them: docker stop $(docker ps -q --filter label=com.docker.swarm.node.id={0})"
    )]
    OtherNode(model::NodeId),
    #[error("this manager cannot continue alone: {0}")]
    NotAlone(String),
    #[error("the certificate that was received cannot be used: {0}")]
    Identity(#[from] IdentityError),
    /// Possibly incomplete; retrying is safe.
    #[error("cannot write {what}: {why}")]
    Disk { what: &'static str, why: String },
    /// The host has joined and keeps trying to connect.
    #[error("this host is now a node of the cluster, but has no session with the leader yet: {0}")]
    NotConnected(String),
}

impl MembershipError {
    /// For `map_err`: `what` could not be written.
    pub(super) fn disk<E: ToString>(what: &'static str) -> impl FnOnce(E) -> MembershipError {
        move |error| MembershipError::Disk { what, why: error.to_string() }
    }

    /// The HTTP status of the error response.
    #[must_use]
    pub fn status(&self) -> u16 {
        match self {
            MembershipError::AlreadyIn
            | MembershipError::NotIn
            | MembershipError::ManagerLeaves
            | MembershipError::EarlierState(_)
            | MembershipError::ForeignFiles(_)
            | MembershipError::EngineInUse
            | MembershipError::OtherNode(_)
            | MembershipError::NotAlone(_)
            | MembershipError::NotConnected(_) => 503,
            MembershipError::Token(_)
            | MembershipError::NoRemote
            | MembershipError::Address(_)
            | MembershipError::Listen(_) => 400,
            MembershipError::Rootless => 501,
            MembershipError::Link { problem, .. } => match problem {
                ConnectionError::OtherCluster { .. }
                | ConnectionError::Refused { status: 400 | 403, .. } => 400,
                _ => 503,
            },
            MembershipError::Engine(_)
            | MembershipError::Manager(_)
            | MembershipError::Identity(_)
            | MembershipError::Disk { .. } => 500,
        }
    }
}
