//! What a node found when it connected to the ports that a task's routes lead to.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::Millis;
use crate::spec::is_zero;

/// In a check, it is open once the container listens on any TCP port.
pub const ANY_PORT: u16 = 0;

/// The result of a port check. It holds no counters, because each change is an entry in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PortStatus {
    /// With `timeout`, the check that this answers.
    pub ports: BTreeSet<u16>,
    pub timeout: Millis,
    /// Those that have not accepted a connection.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub closed: BTreeSet<u16>,
    /// Where the container listens instead.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub listening: Vec<SocketAddr>,
    #[serde(skip_serializing_if = "is_zero")]
    pub timed_out: bool,
    /// Why the agent cannot check, which says nothing about the task.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<String>,
}

impl PortStatus {
    /// What is wrong with the first closed port.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.closed.iter().find(|it| **it != ANY_PORT).map(|port| self.problem_of(*port))
    }

    /// Says that `port` is closed, and the likely cause.
    #[must_use]
    pub fn problem_of(&self, port: u16) -> String {
        let show = |address: &SocketAddr| {
            if address.ip().is_unspecified() {
                address.port().to_string()
            } else {
                address.to_string()
            }
        };
        let cause = match self.listening.iter().find(|address| address.port() == port) {
            Some(address) => format!("listens only on {address}, not on 0.0.0.0:{port}"),
            None if self.listening.is_empty() => "listens on no TCP port".to_owned(),
            None => {
                let others: BTreeSet<String> = self.listening.iter().map(show).collect();
                format!("listens on {}", Vec::from_iter(others).join(", "))
            }
        };
        format!("port {port} accepts no connections: the container {cause}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problem_names_where_the_container_listens() {
        for (addresses, expected) in [
            ("", "listens on no TCP port"),
            ("0.0.0.0:3000 [::]:3000 127.0.0.1:9", "listens on 127.0.0.1:9, 3000"),
            ("0.0.0.0:3000 127.0.0.1:80", "listens only on 127.0.0.1:80, not on 0.0.0.0:80"),
        ] {
            let listening = addresses.split_whitespace().map(|it| it.parse().expect("an address"));
            let status = PortStatus { listening: listening.collect(), ..PortStatus::default() };
            assert!(status.problem_of(80).ends_with(expected), "{status:?}");
        }
    }
}
