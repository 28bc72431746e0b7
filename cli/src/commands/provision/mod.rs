//! `cluster up` and `cluster upgrade`: install and upgrade hosts through the user's `ssh`.
//!
//! Both keep no journal. They read each host's state (`facts`), decide what is missing (`plan`,
//! `health`), and run the steps of `host.sh` there. So a second run continues an interrupted one.

mod api;
mod board;
mod facts;
mod health;
mod plan;
mod ports;
mod release;
mod remote;
#[cfg(test)]
mod tests;
pub mod up;
pub mod upgrade;
