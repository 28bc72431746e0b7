//! The transport between hosts: one TLS port, HTTP/2, certificates from the cluster's CA.
//!
//! [`identity`] holds this manager's certificate, [`server`] accepts, [`peer`] authenticates and
//! authorises callers, [`client`] calls other managers ([`carrier`]).

mod carrier;
mod client;
mod identity;
mod peer;
mod server;
mod session_threads;
#[cfg(test)]
mod tests;

pub use self::carrier::{Carrier, call};
pub(crate) use self::carrier::{call_json, read_json};
pub use self::client::{CallError, ConnectionClass, ManagerTarget, Pool};
pub use self::identity::Identity;
pub use self::peer::{
    Admission, AuthenticatedPeer, ManagerPeer, PeerRejection, anybody, for_managers, for_nodes,
};
pub use self::server::{ServeError, Server};
