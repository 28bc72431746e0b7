//! Decides which tasks should exist and where; pure logic, without I/O.
//!
//! Read in this order: [`command`] (the possible changes), [`state`] (the cluster state, and how a
//! command changes it), [`check`] (which specs are accepted), [`admission`] (how a client's request
//! becomes commands), [`node_filter`] (which nodes may run
//! a task), [`plan`] (what should happen next), [`project`] (what is sent to each node),
//! [`progress`] (how far a service is), [`volumes`] (which tasks have to return to a node). The
//! leader's loop in the shell is: apply the log, plan on the state, propose the plan, send each
//! node what changed for it.
//!
//! Deliberately absent: input and output, clocks, randomness, timers, logging. Times come in with
//! entries and calls; functions return their next wake-up time.

pub mod access;
pub mod admission;
pub mod automation;
pub mod backup;
pub mod built_images;
pub mod check;
pub mod command;
pub mod dependencies;
pub mod diagnosis;
mod english;
pub mod history;
mod kinds;
pub mod leader;
pub mod one_shot;
pub mod operations;
pub mod outcomes;
mod placeholders;
pub mod plan;
mod port_addresses;
mod port_check;
pub mod progress;
pub mod project;
mod refusal;
mod specs;
pub mod state;
pub mod stateful;
#[cfg(test)]
mod test_kit;
pub mod upgrade;
pub mod volumes;

pub use command::{AppliedEntry, Batch, Command, CommandError, Entry, Response};
pub use state::{State, node_filter, released};
use state::{Transaction, is_live};

/// The characters in a container's short ID, which is also its default host name.
pub const SHORT_ID: usize = 12;
