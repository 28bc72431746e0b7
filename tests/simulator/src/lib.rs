//! The orchestrator in one deterministic simulator: the real planner, state, projection and agent
//! worker; time, randomness, network, disks, engines and consensus are simulated.
//!
//! `world` holds the cluster and its event queue, `course` the phases of a run. `leader`, `agent`
//! and `wire` simulate managers, hosts and the network. `faults` injects faults, `client` sends
//! requests, and `habits` weights both per seed. `invariant` has the checks. The same seed gives
//! the same run, event for event. `shrink` minimises a failure; `script` drives a cluster
//! interactively or from `tests/scenarios`.

mod agent;
mod automation;
mod client;
mod controllers;
mod course;
mod engine;
mod event;
mod exclusive;
mod faults;
mod habits;
mod host;
mod invariant;
mod inventory;
mod leader;
mod lease;
mod managers;
mod operations;
mod ports;
mod probes;
mod quorum;
pub mod random;
#[cfg(test)]
mod regressions;
mod script;
mod services;
mod shrink;
mod stacks;
mod steps;
mod trace;
mod traffic;
mod upgrade;
mod volumes;
mod wire;
mod world;

pub use invariant::{Coverage, INVARIANTS};
pub use script::{HELP, Script};
pub use shrink::{Shrunk, shrink};
pub use world::{Act, SimCluster, SimSettings};

/// How a seed failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub seed: u64,
    /// Simulated milliseconds since the start.
    pub at_ms: u64,
    /// The invariant's id.
    pub what: String,
    pub detail: String,
}

/// The result of running one seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    pub simulated_ms: u64,
    pub events: u64,
    pub entries: u64,
    pub failure: Option<Failure>,
    /// The user requests and the faults.
    pub acts: Vec<Act>,
    /// Every event, when it was requested.
    pub trace: Vec<String>,
    /// The bytes of the last state, so that two runs can be compared.
    pub last_state: Vec<u8>,
    pub coverage: Coverage,
}

/// Runs one seed.
#[must_use]
pub fn run(seed: u64, settings: &SimSettings) -> Run {
    // A script may have run on this thread.
    Coverage::take();
    let mut world = SimCluster::new(seed, settings.clone());
    let failure = world.live_through().err();
    Run {
        simulated_ms: world.elapsed_ms(),
        events: world.events,
        entries: world.managers.log.len() as u64,
        failure: failure.map(|(what, detail)| Failure {
            seed,
            at_ms: world.elapsed_ms(),
            what,
            detail,
        }),
        acts: std::mem::take(&mut world.acts),
        trace: std::mem::take(&mut world.trace),
        last_state: world.managers.newest().to_bytes(),
        coverage: Coverage::take(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn short() -> SimSettings {
        SimSettings { seconds: 40, ..SimSettings::default() }
    }

    #[test]
    fn a_few_seeds_hold_every_invariant() {
        for seed in 1..=5 {
            let run = run(seed, &short());
            assert!(run.failure.is_none(), "{:?}", run.failure);
            assert!(run.entries > 50, "things happened");
        }
    }

    #[test]
    fn seeds_replay_event_for_event_and_byte_for_byte() {
        let settings = SimSettings { trace: true, ..short() };
        for seed in 11..=14 {
            let (first, again) = (run(seed, &settings), run(seed, &settings));
            assert!(first.trace.len() > 1_000, "the trace has every event");
            assert_eq!(first, again);
        }
    }

    #[test]
    fn an_act_is_left_out_without_changing_the_others() {
        // A seed without later phases, whose acts begin whenever the cluster has settled.
        let whole = run(22, &short());
        let only = whole.acts.iter().map(|act| act.number).filter(|n| n % 3 != 0).collect();
        let part = run(22, &SimSettings { only: Some(only), ..short() });
        let at = |run: &Run, number| run.acts.iter().find(|a| a.number == number).map(|a| a.at_ms);
        for act in &part.acts {
            assert_eq!(Some(act.at_ms), at(&whole, act.number).or(Some(act.at_ms)));
            assert_ne!(act.number % 3, 0);
        }
    }

    #[test]
    fn coverage_without_services_lacks_their_invariants() {
        let idle = SimSettings { only: Some([].into()), ..short() };
        let unreached = run(1, &idle).coverage.unreached();
        assert!(unreached.contains(&"update-budget") && unreached.contains(&"liveness"));
        assert!(!unreached.contains(&"fence-rises"));
    }

    #[test]
    fn every_invariant_has_an_id_of_its_own_and_a_sentence() {
        let mut ids: Vec<&str> = INVARIANTS.iter().map(|(id, _)| *id).collect();
        ids.dedup();
        assert_eq!(ids.len(), INVARIANTS.len());
        assert!(INVARIANTS.iter().all(|(_, says)| says.len() > 20));
    }
}
