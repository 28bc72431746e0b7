//! What the figures should reach or keep, mostly as ratios to a peer in the same run.

use std::fmt;

use crate::cluster::{RELEASE, SWARM};
use crate::etcd::ETCD;
use crate::hosts::AMONG_FIVE;
use crate::ingress::DIRECT;
use crate::longevity::HALFWAY;
use crate::nomad::{NOMAD, TUNED_NOMAD};
use crate::orchestration::BARE;
use crate::proxies::{CADDY, HAPROXY, HAPROXY_WITH_HEADERS, TRAEFIK};

#[derive(Clone, Copy)]
pub enum Bound {
    AtLeast(f64, &'static str),
    AtMost(f64, &'static str),
    Zero,
}

use Bound::{AtLeast, AtMost, Zero};

const NOMADS: [Bound; 2] = [AtMost(1.0, NOMAD), AtMost(1.0, TUNED_NOMAD)];

/// By a part of the row's name.
const BOUNDS: &[(&str, &[Bound])] = &[
    ("Create services, 1 client", &[AtLeast(1.0, ETCD)]),
    ("Create services, 16 clients", &[AtLeast(1.0, ETCD)]),
    ("HTTP route, 32 connections: requests per CPU s", &[AtLeast(1.0, HAPROXY_WITH_HEADERS)]),
    (
        "HTTPS route, 32 connections: requests per CPU s",
        &[AtLeast(1.5, CADDY), AtLeast(1.5, TRAEFIK)],
    ),
    ("Ingress, 32 connections: requests per s", &[AtLeast(0.95, DIRECT)]),
    ("Ingress, 32 connections via another host: requests per s", &[AtLeast(0.75, DIRECT)]),
    ("Ingress, 1,000 new connections a second: p99", &[AtMost(1.5, HAPROXY)]),
    ("Start 50 replicas, overlay: s", &[AtMost(1.15, BARE)]),
    ("Start 50 replicas, no overlay: s", &NOMADS),
    ("Update 5 replicas", &NOMADS),
    ("Container killed", &[AtMost(1.3, BARE), NOMADS[0], NOMADS[1]]),
    ("Worker powered off, until its tasks", &[AtMost(0.2, SWARM), NOMADS[0], NOMADS[1]]),
    ("with its engine: % of a core", &[AtMost(1.0, SWARM), NOMADS[0], NOMADS[1]]),
    ("with its engine: MiB", &[AtMost(1.25, SWARM), NOMADS[0], NOMADS[1]]),
    ("start 100000 tasks", &[AtMost(1.0, RELEASE)]),
    ("with a default HEALTHCHECK", &[AtMost(1.5, "without the check")]),
    ("One line of a built image", &[AtMost(1.2, "the changed layer")]),
    ("with an open stream, pause", &[AtMost(1.0, "bare stop and start plus 3 s")]),
    ("with an open stream, failed requests", &[Zero]),
    ("in userspace", &[AtLeast(1.0, "wireguard-go")]),
    ("hosts, idle worker", &[AtMost(1.5, AMONG_FIVE)]),
    ("hosts, update: failed requests", &[Zero]),
    ("hosts, rotate the keys: failed requests", &[Zero]),
    ("containers that stopped on healthy hosts", &[Zero]),
    ("Long run, level of", &[AtMost(1.25, HALFWAY)]),
];

pub fn of(row: &str) -> impl Iterator<Item = Bound> {
    BOUNDS
        .iter()
        .filter(move |(part, _)| row.contains(part))
        .flat_map(|(_, all)| all.iter().copied())
}

impl Bound {
    /// `None` if the peer was not measured.
    pub fn is_met(self, ours: f64, of_peer: impl Fn(&str) -> Option<f64>) -> Option<bool> {
        Some(match self {
            AtLeast(ratio, peer) => ours >= ratio * of_peer(peer)?,
            AtMost(ratio, peer) => ours <= ratio * of_peer(peer)?,
            Zero => ours == 0.0,
        })
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AtLeast(ratio, peer) => write!(out, "at least {ratio} x {peer}"),
            AtMost(ratio, peer) => write!(out, "at most {ratio} x {peer}"),
            Zero => write!(out, "0"),
        }
    }
}
