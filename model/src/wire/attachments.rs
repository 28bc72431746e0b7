//! A node's requests to the leader about the addresses of its standalone containers.
//!
//! No request names a node: the leader takes it from the certificate.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::NetworkId;
use crate::object::{AttachedContainer, Revision};

/// Takes a [`ReserveRequest`] and returns [`Reserved`]. Fails with 404 for an unknown network, 403
/// for one that is not attachable, and 409 for an address that is in use.
pub const RESERVE: &str = "/attachments/reserve";
/// Takes a list of [`AttachmentReport`].
pub const REPORT: &str = "/attachments/report";

/// Asks for an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReserveRequest {
    /// A name, an id, or the beginning of one.
    pub network: String,
    /// `None` for any.
    pub address: Option<Ipv4Addr>,
    pub mac: Option<[u8; 6]>,
}

/// An address that the node's orders have from `revision` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reserved {
    pub network: NetworkId,
    pub address: Ipv4Addr,
    pub revision: Revision,
}

/// What uses a reserved address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachmentReport {
    pub reserved: Reserved,
    /// `None` releases the address.
    pub container: Option<AttachedContainer>,
}
