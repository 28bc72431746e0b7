//! Tells people what the state means: problems and remedies ([`status`]), why an object is as it
//! is ([`explain`]) and how far a service is ([`progress`]).
//!
//! What the state does not hold comes in as values: the time, the managers' logs, parsed
//! certificates and the controllers' measurements.

mod dependencies;
pub mod describe;
pub mod diff;
mod disruption;
pub(crate) mod exclusive;
pub mod explain;
mod explain_automation;
pub mod impact;
pub mod ingress;
pub mod managers;
mod ports;
pub mod progress;
pub(crate) mod runs;
pub mod status;
pub mod tunnels;
pub mod usage;

/// Sentences about a service that need more than the state.
#[derive(Clone, Debug, Default)]
pub struct ServiceNotes {
    /// What has been measured of its new version.
    pub trial: Vec<String>,
    /// What the autoscaler last measured.
    pub autoscaler: Option<String>,
    /// Its HTTP routes and their problems.
    pub routes: Vec<String>,
}
