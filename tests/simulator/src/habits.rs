//! The per-seed weights of user requests and faults.
//!
//! Swarm testing (Groce, Zhang, Eide, Chen, Regehr 2012): rare events coincide in runs that do
//! little else, hardly ever in runs that do a little of everything.

use super::random::Random;

/// As often as usual, more often, or never.
const FACTORS: [u64; 5] = [0, 1, 1, 1, 4];

/// The profile of one seed.
#[derive(Clone, Debug)]
pub(super) struct Habits {
    pub(super) users: Wheel,
    pub(super) faults: Wheel,
    pub(super) services: Services,
    /// The percentage of requests that are followed by another within a moment, as when a stack is
    /// deployed.
    pub(super) hurry: u64,
    /// The write latency of the managers' disks, in ms.
    pub(super) disk: (u64, u64),
    /// Containers wait at their gate for long enough that agents see them there.
    pub(super) slow_gates: bool,
}

/// The percentage of services that …
#[derive(Clone, Debug)]
pub(super) struct Services {
    pub(super) jobs: u64,
    pub(super) global: u64,
    /// … fail sooner or later, or can never start,
    pub(super) ill: u64,
    /// … have a restart policy,
    pub(super) restricted: u64,
    /// … start again after a while only,
    pub(super) delayed: u64,
    pub(super) dependent: u64,
    /// … want a published port that another may have,
    pub(super) fixed_ports: u64,
    /// … have no virtual address,
    pub(super) unbalanced: u64,
    /// … are updated to something ill,
    pub(super) ill_updates: u64,
    pub(super) start_first: u64,
    /// … reserve much of a node.
    pub(super) large: u64,
}

/// A hundred numbers in ranges, which come as often as the seed has it.
#[derive(Clone, Debug)]
pub(super) struct Wheel(Vec<(u64, u64, u64)>);

impl Habits {
    /// Those of this seed. `users` and `faults` are where their ranges end.
    pub(super) fn of(seed: u64, users: &[u64], faults: &[u64]) -> Habits {
        let mut chance = Random::of_act(seed, u64::MAX);
        let users = Wheel::new(&mut chance, users);
        let faults = Wheel::new(&mut chance, faults);
        let mut often = |percent: u64| (percent * factor(&mut chance)).min(80);
        let services = Services {
            jobs: often(10),
            global: often(18),
            ill: often(20),
            restricted: often(25),
            delayed: often(15),
            dependent: often(20),
            large: often(24),
            start_first: often(40),
            unbalanced: often(8),
            ill_updates: often(38),
            fixed_ports: often(8),
        };
        let hurry = often(15);
        let disk = if chance.chance(20) { (10, 250) } else { (1, 6) };
        Habits { users, faults, services, hurry, disk, slow_gates: chance.chance(25) }
    }
}

fn factor(chance: &mut Random) -> u64 {
    FACTORS[chance.index(FACTORS.len())]
}

impl Wheel {
    fn new(chance: &mut Random, ends: &[u64]) -> Wheel {
        let starts = std::iter::once(&0).chain(ends);
        let range = |(start, end): (&u64, &u64)| (*start, end - start, factor(chance));
        Wheel(starts.zip(ends).map(range).collect())
    }

    /// One of the numbers.
    pub(super) fn spin(&self, chance: &mut Random) -> u64 {
        let all: u64 = self.0.iter().map(|(_, length, factor)| length * factor).sum();
        let mut drawn = chance.range(0, all);
        for (start, length, factor) in &self.0 {
            if drawn < length * factor {
                return start + drawn / factor;
            }
            drawn -= length * factor;
        }
        0
    }
}
