//! Tells which existing services behave differently once the upgrade is finalized.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use model::FeatureLevel;
use model::api::BehaviourChange;
use model::automation::{BACKUP, Schedule};
use model::exclusive::lacks_database_mount;
use model::object::Service;
use model::spec::DependencyCondition;

use crate::State;
use crate::command::{Batch, Command};
use crate::volumes::{self, Policy, mounts, sidecars};

/// The level that brings a rule, the services that it concerns, and the rule for users.
type Rule = (FeatureLevel, fn(&State, &Service) -> bool, &'static str);

const V3: FeatureLevel = FeatureLevel::V3;
const V4: FeatureLevel = FeatureLevel::V4;

const RULES: &[Rule] = &[
    (
        V4,
        |_, it| it.templates.values().any(|it| !it.sidecar_mounts.is_empty()),
        "It goes on running beside its database, but not after `stack rm`. Give its mount `x-exclusive: false`",
    ),
    (
        V3,
        |_, it| writes(it, |it| it.name.is_directory() && !it.creates),
        "A task waits for the node whose directory it has written to, and starts on no other. To keep its failover, set `x-local-volumes: move`",
    ),
    (
        V3,
        reads_what_another_writes,
        "A task that only reads data runs where that is written, and waits for that node. To let it read what each node has, set `x-local-volumes: per-node`",
    ),
    (
        V3,
        |_, it| writes(it, |it| !it.name.is_directory()),
        "A task waits if its volume was deleted, and `volume rm` refuses it. To reset it, run `volume forget` first",
    ),
    (
        V3,
        |_, it| {
            let spreads = it.templates.get(&it.template).is_some_and(|it| it.spreads_by_port());
            !spreads && writes(it, |it| !it.name.is_directory())
        },
        "Added replicas run on the node that has the volume. To give them empty ones elsewhere, set `max_replicas_per_node`",
    ),
    (
        V3,
        |_, it| !it.spec.depends_on.is_empty(),
        "Every deploy follows `depends_on`, and a failing migration is given up after about 15 s",
    ),
    (
        V3,
        |state, it| state.is_routed(&it.spec),
        "An update waits until the routed ports accept connections, and fails after 2 minutes",
    ),
    (V3, |_, it| Schedule::is_set(&it.spec), "A failed or hung run makes `status` exit with 1"),
    (
        V4,
        |_, it| writes(it, |_| true),
        "A task starts only on the newest copy of its data, and a change that leaves data behind needs `--accept-data-loss`",
    ),
    (
        V4,
        |_, it| volumes::keeps_anonymous_volumes(it) && lacks_database_mount(it.task()),
        "The database's anonymous volume is kept, so a task waits for its node and updates stop first. For a cache, set `x-local-volumes: move`",
    ),
    (
        V4,
        |state, it| !state.witnesses(it).is_empty(),
        "An update fails if it brings server errors. To accept them, set `failure_action: continue`",
    ),
    (
        V4,
        |_, it| !it.endpoint.ports.is_empty(),
        "An update waits for each new task to listen as the old ones did",
    ),
    (
        V4,
        |_, it| it.spec.depends_on.iter().any(|it| it.condition == DependencyCondition::Healthy),
        "`service_healthy` waits for the engine's first check, which takes the check's `interval`",
    ),
    (
        V4,
        |_, it| it.spec.labels.keys().any(|it| BACKUP.key(it).is_some()),
        "A backup fails if it does not restore, or has less than half the size of the last good one",
    ),
];

const RIVALS: &str = "These run together on a database's directory, and one that ends will wait for the other. Give the one that starts no server `x-exclusive: false`";

/// Whether it writes to such local data, and does not start without it.
fn writes(service: &Service, test: fn(&mounts::DataMount) -> bool) -> bool {
    !Policy::of(&service.spec.labels).is_some_and(Policy::leaves_data)
        && mounts::of_service(service).values().any(|it| it.writes && test(it))
}

fn reads_what_another_writes(state: &State, service: &Service) -> bool {
    Policy::of(&service.spec.labels) != Some(Policy::PerNode)
        && mounts::of_service(service)
            .values()
            .any(|it| !it.writes && state.is_mounted_writable(&it.name))
}

/// The changes that raising the level to the latest brings.
#[must_use]
pub fn behaviour_changes(state: &State) -> Vec<BehaviourChange> {
    let (level, to) = (state.level(), FeatureLevel::LATEST);
    if level >= to {
        return Vec::new();
    }
    let mut after = state.clone();
    let _ = after.apply_next(
        state.clock(),
        Batch { commands: vec![Command::RaiseLevel { to }], base: None },
    );
    let services = || after.live_services().filter(|it| it.one_off.is_none());
    let named = |summary: String, test: &dyn Fn(&Service) -> bool| BehaviourChange {
        summary,
        services: services().filter(|it| test(it)).map(|it| it.spec.name.clone()).collect(),
    };
    let rivals = BTreeSet::from_iter(sidecars::rivals(&after).iter().map(|it| it[0].service.id));
    let mut changes = vec![named(RIVALS.to_owned(), &|it| rivals.contains(&it.id))];
    let dormant = |service: &Service| model::features::above(level, &service.spec, None);
    for feature in BTreeSet::from_iter(services().flat_map(|it| dormant(it))) {
        let summary = format!("The settings for {feature} take effect");
        changes.push(named(summary, &|it| dormant(it).contains(&feature)));
    }
    for (_, concerns, summary) in RULES.iter().filter(|it| it.0 > level) {
        changes.push(named((*summary).to_owned(), &|it| concerns(&after, it)));
    }
    changes.retain(|it| !it.services.is_empty());
    changes
}
