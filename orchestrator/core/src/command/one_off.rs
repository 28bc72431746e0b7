//! The steps of a one-off command, from feature level 3.

use model::ServiceId;
use model::object::OneOffOrigin;
use model::spec::ServiceSpec;
use serde::{Deserialize, Serialize};

/// A write of a one-off command's client. The job ends like any service, by its removal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OneOffChange {
    /// Creates and names the job. Its task is prepared, but not started.
    Create { origin: OneOffOrigin, spec: Box<ServiceSpec>, registry_auth: Option<String> },
    /// The client has attached to the container, or none will. Safe to repeat.
    Start { id: ServiceId },
    /// The client is still there.
    Renew { id: ServiceId },
}
