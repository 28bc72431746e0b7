//! Generates the faults and operator commands of a seed.

use std::time::Duration;

use simulator::random::Random;

use super::Database;

#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Freeze,
    Cut,
    /// Longer than the managers wait for a task with state.
    LongFreeze,
    LongCut,
    PowerLoss,
    AgentRestart,
    AgentCrash,
    EngineRestart,
    Drain,
    /// Both at once, which would take two members of etcd.
    DrainWorkers,
    Update,
    StartFirstUpdate,
    /// To two replicas and back.
    Scale,
    /// `stack rm`, and `deploy` without waiting.
    Redeploy,
}

#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub kind: Kind,
    /// The target, or the database whose host is the target. For etcd that is the manager, because
    /// the other two run on the workers.
    pub database: Database,
    /// How long it lasts at least, for the kinds that last.
    pub duration: Duration,
}

const ANY: &[Database] = &Database::ALL;
const SINGLE: &[Database] = &[Database::Postgres, Database::Redis];
const ETCD: &[Database] = &[Database::Etcd];

/// Each kind with its targets and its weight. The slow ones are rare.
const MIX: [(Kind, &[Database], usize); 16] = [
    (Kind::Freeze, ANY, 8),
    (Kind::Cut, ANY, 8),
    (Kind::LongFreeze, ANY, 1),
    (Kind::LongCut, SINGLE, 1),
    (Kind::LongCut, ETCD, 1),
    (Kind::PowerLoss, ANY, 3),
    (Kind::AgentRestart, ANY, 4),
    (Kind::AgentCrash, ANY, 4),
    (Kind::EngineRestart, ANY, 2),
    (Kind::Drain, ANY, 3),
    (Kind::DrainWorkers, ETCD, 1),
    (Kind::Update, SINGLE, 2),
    (Kind::Update, ETCD, 1),
    (Kind::StartFirstUpdate, SINGLE, 2),
    (Kind::Scale, SINGLE, 3),
    (Kind::Redeploy, ANY, 2),
];

/// Every row of the mix, shuffled. A row that leaves the choice hits a worker, where more can be lost.
pub fn each_once(seed: u64) -> Vec<Fault> {
    let mut random = Random::of(seed);
    let mut faults = Vec::new();
    for (kind, targets, _) in MIX {
        let fault = fault(&mut random, kind, if targets == ANY { SINGLE } else { targets });
        faults.insert(random.index(faults.len() + 1), fault);
    }
    faults
}

/// Faults by weight. A smaller count gives the first faults of a larger one.
pub fn random(seed: u64, count: u64) -> Vec<Fault> {
    let mut random = Random::of(seed);
    let rows: Vec<_> = MIX.iter().flat_map(|row| std::iter::repeat_n(*row, row.2)).collect();
    let next = |_| {
        let (kind, targets, _) = rows[random.index(rows.len())];
        fault(&mut random, kind, targets)
    };
    (0..count).map(next).collect()
}

fn fault(random: &mut Random, kind: Kind, targets: &[Database]) -> Fault {
    let millis = match kind {
        Kind::Freeze | Kind::Cut => random.range(1_500, 6_000),
        Kind::LongFreeze | Kind::LongCut => random.range(13_000, 15_000),
        Kind::PowerLoss => random.range(0, 2_000),
        Kind::DrainWorkers | Kind::Scale => 3_000,
        _ => 0,
    };
    let database = targets[random.index(targets.len())];
    Fault { kind, database, duration: Duration::from_millis(millis) }
}
