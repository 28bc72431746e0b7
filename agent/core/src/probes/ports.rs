//! Decides when the routed ports of one process are tried, and what the attempts mean.
//!
//! As with probes, only observed failures use up time.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use model::Millis;
use model::object::{ANY_PORT, PortStatus};
use serde::{Deserialize, Serialize};

/// Pauses are short, because requests for a single replica wait through them.
const FIRST_PAUSE: Millis = Millis(25);
const MAX_PAUSE: Millis = Millis(500);
const PAUSE_AFTER_TIMEOUT: Millis = Millis::from_secs(2);
/// Some faults are expected: a namespace is gone before the engine reports its container's end.
const MAX_FAULTS: u32 = 10;
/// The most listening addresses that are reported.
const MAX_LISTENERS: usize = 8;

/// What to check. A change begins a new check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortQuery {
    pub pid: i64,
    pub ports: BTreeSet<u16>,
    pub timeout: Millis,
    /// The part of `timeout` that this process has left.
    pub time_left: Millis,
    pub is_passive: bool,
}

/// What one attempt saw.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortScan {
    pub closed: BTreeSet<u16>,
    pub listening: Vec<SocketAddr>,
}

/// Checks one process until each port has accepted once.
#[derive(Debug)]
pub struct PortChecker {
    status: PortStatus,
    time_left: Millis,
    waited: Millis,
    faults: u32,
}

impl PortChecker {
    /// Continues from what was `known` before a restart of the agent.
    #[must_use]
    pub fn new(query: &PortQuery, known: Option<&PortStatus>) -> PortChecker {
        let status = known.cloned().unwrap_or_else(|| PortStatus {
            ports: query.ports.clone(),
            timeout: query.timeout,
            closed: query.ports.clone(),
            ..PortStatus::default()
        });
        PortChecker { status, time_left: query.time_left, waited: Millis(0), faults: 0 }
    }

    /// A program that has listened on no port in time, such as a worker, never will.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.status.closed.iter().all(|port| *port == ANY_PORT && self.status.timed_out)
    }

    /// The ports to try next.
    #[must_use]
    pub fn pending(&self) -> &BTreeSet<u16> {
        &self.status.closed
    }

    /// The time from the start of one attempt to that of the next.
    #[must_use]
    pub fn pause(&self) -> Millis {
        if self.status.timed_out || self.status.fault.is_some() {
            PAUSE_AFTER_TIMEOUT
        } else if self.faults > 0 {
            MAX_PAUSE
        } else {
            Millis(self.waited.0 / 8).clamp(FIRST_PAUSE, MAX_PAUSE)
        }
    }

    /// Takes an attempt, or why none could be made. Returns the status if it tells anything.
    pub fn finish(&mut self, attempt: Result<PortScan, String>) -> Option<PortStatus> {
        match attempt {
            Ok(PortScan { closed, mut listening }) => {
                // The last attempt may be followed by a bind before the sockets are listed.
                listening
                    .retain(|it| it.ip() != Ipv4Addr::UNSPECIFIED || !closed.contains(&it.port()));
                listening.sort_by_key(|it| (!closed.contains(&it.port()), it.port(), it.ip()));
                listening.dedup();
                listening.truncate(MAX_LISTENERS);
                // A program whose listeners keep changing must not write to the log forever.
                if !self.status.timed_out || closed != self.status.closed {
                    self.status.listening = listening;
                }
                let is_late = self.status.timed_out || self.waited >= self.time_left;
                self.status.timed_out = is_late && !closed.is_empty();
                (self.status.closed, self.status.fault, self.faults) = (closed, None, 0);
                self.waited = Millis(self.waited.0 + self.pause().0);
            }
            Err(why) => {
                self.faults = self.faults.saturating_add(1);
                if self.faults < MAX_FAULTS {
                    return None;
                }
                self.status.fault = Some(why);
            }
        }
        Some(self.status.clone())
    }
}

/// The address in a line of `/proc/net/tcp` or `tcp6`, if the socket listens.
#[must_use]
pub fn listener(line: &str) -> Option<SocketAddr> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, local, _, "0A", ..] = fields[..] else { return None };
    let (address, port) = local.split_once(':')?;
    let mut bytes: Vec<u8> = Vec::new();
    for at in (0..address.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(address.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let address = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?),
    };
    Some(SocketAddr::new(address.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checker() -> PortChecker {
        let timeout = Millis::from_secs(120);
        PortChecker::new(
            &PortQuery {
                pid: 1,
                ports: [80].into(),
                timeout,
                time_left: timeout,
                is_passive: false,
            },
            None,
        )
    }

    #[test]
    fn closed_port_times_out_and_may_still_open() {
        let (mut checker, mut waited) = (checker(), 0);
        let refused = PortScan { closed: [80].into(), listening: Vec::new() };
        while !checker.finish(Ok(refused.clone())).expect("a status").timed_out {
            waited += checker.pause().0;
        }
        assert!((120_000..122_000).contains(&waited), "{waited}");
        assert!(!checker.finish(Ok(PortScan::default())).expect("a status").timed_out);
        assert!(checker.pending().is_empty());
    }

    #[test]
    fn faults_use_up_no_time() {
        let mut checker = checker();
        assert_eq!(checker.finish(Err("gone".to_owned())), None);
        let told: Vec<_> =
            (0..999).filter_map(|_| checker.finish(Err("gone".to_owned()))).collect();
        assert!(told.last().is_some_and(|status| status.fault.is_some() && !status.timed_out));
    }

    #[test]
    fn listener_reads_both_families() {
        let read = |line| listener(line).map(|address| address.to_string()).unwrap_or_default();
        assert_eq!(read(" 0: 0100007F:1F40 00000000:0000 0A 0:0"), "127.0.0.1:8000");
        assert_eq!(read(" 1: 00000000000000000000000001000000:0050 0:0 0A"), "[::1]:80");
        assert_eq!(read(" 2: 0100007F:1F40 0100007F:9000 01 0:0"), "");
    }
}
