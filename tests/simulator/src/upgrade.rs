//! Some clusters begin at an earlier feature level, and are finalized in the middle of their run.

use model::{FeatureLevel, Millis};
use orchestrator_core::{Batch, Command};

use super::SimSettings;
use super::managers::Origin;
use super::world::{BEGIN, SimCluster};

pub(super) fn first_level(seed: u64, settings: &SimSettings) -> FeatureLevel {
    if settings.faults && seed % 5 == 2 {
        FeatureLevel::V2
    } else if settings.faults && matches!(seed % 37, 20 | 21) {
        // Finalizing shifts a run, and `tests/seeds.txt` has no such seed from before this rule.
        FeatureLevel::V3
    } else {
        FeatureLevel::LATEST
    }
}

impl SimCluster {
    /// During the faults, or in one of the phases after them.
    pub(super) fn finalize_when_due(&mut self) {
        let due = BEGIN + Millis::from_secs(self.seed / 5 % (self.settings.seconds + 120));
        let to = FeatureLevel::LATEST;
        if self.now >= due
            && self.managers.newest().level() < to
            && !self.proposals.values().any(|it| matches!(it.origin, Origin::Upgrade))
        {
            self.propose(
                Batch { commands: vec![Command::RaiseLevel { to }], base: None },
                Origin::Upgrade,
            );
        }
    }
}
