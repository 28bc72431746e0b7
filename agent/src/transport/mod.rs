//! The transport to the managers: one TLS port, HTTP/2, certificates from the cluster's CA.
//!
//! [`identity`] stores this host's identity, [`connection`] is a connection to one manager.

pub mod connection;
pub mod identity;
mod leader;

pub use connection::{ConnectionError, ManagerConnection};
pub use leader::LeaderLink;
pub use transport::identity::{Identity, IdentityError};
