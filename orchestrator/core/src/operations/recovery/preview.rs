//! Predicts which data a recovery takes, by running its decisions on a copy of the state.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{Backup, Moment, OperationPlan, RecoveredData};
use model::object::{OperationKind, OperationSpec, Revision, Volume};
use model::wire::agent_call::InspectedCopies;
use model::wire::inventory::Inventory;
use model::{NodeId, Timestamp};

use super::{Source, next_heir, snapshots_of, survey, unawaited};
use crate::operations::Step;
use crate::volumes::operations::describe;
use crate::volumes::{backups, generations, recovery};
use crate::{Batch, State};

/// Adds the data to the plan. `objects` create the services, if the cluster lacks them.
pub(super) fn complete(
    mut plan: OperationPlan,
    state: &State,
    objects: Vec<Batch>,
    source: Source<'_>,
    now: Timestamp,
) -> Step<OperationPlan> {
    let found = copies(state, source)?;
    let mut trial = Trial { state: state.clone(), found, now: now.max(state.clock()) };
    objects.into_iter().for_each(|it| trial.apply(it));
    // The real run waits for the keys that encrypted networks need.
    trial.state.forget_mesh();
    trial.answer_scans();
    for _ in 0..trial.state.volumes().count() {
        let Some(choice) = next_heir(&trial.state, source)? else { break };
        trial.apply(choice);
        trial.answer_scans();
    }
    let state = &trial.state;
    let needs = survey(state, source, None)?;
    let under_way = state.active_operations().map(|it| &it.spec);
    let restores = Vec::from_iter(needs.restores.iter().chain(under_way));
    let preempted = recovery::preempted(state, source.backup);
    for copy in state.volumes().filter(|it| it.holds_data() && it.dropped_at.is_none()) {
        let Some(writer) = copy.writers().find(|it| state.service_named(&it.service).is_some())
        else {
            continue;
        };
        let saver = backups::target_of(state, copy).map(|it| it.replica.to_string());
        let replica = saver.unwrap_or_else(|| format!("{}.{}", writer.service, writer.slot));
        let volume = copy.name.0.clone();
        let mut data = RecoveredData { volume, replica, ..RecoveredData::default() };
        if let Some(id) = restores.iter().find_map(|it| snapshot_for(it, copy)) {
            if let Some(target) = backups::target_of(state, copy) {
                let all = snapshots_of(state, &target, source)?.unwrap_or_default();
                data.time = all.iter().find(|it| it.id == id).map(|it| it.time);
            }
            id.clone_into(&mut data.snapshot);
            let warning =
                data.time.and_then(|it| changed_since(source.backup, &writer.service, it.0));
            if let Some(objects) = &mut plan.objects {
                objects.warnings.extend(warning.filter(|it| !objects.warnings.contains(it)));
            }
        } else if !recovery::is_lost(state, copy)
            && generations::doubt(state, copy).is_none()
            && preempted.iter().all(|it| it.name != copy.name)
        {
            data.node.clone_from(&copy.hostname);
            let usage = found.get(&copy.node).and_then(|it| it.get(&copy.name)?.usage);
            data.time = usage.and_then(|it| it.last_write).map(Moment);
        } else if needs.is_transient {
            // Nothing is given up before the hosts and the repository have answered.
            continue;
        }
        plan.data.push(data);
    }
    plan.planned = needs.restores.iter().map(|it| describe::planned(state, it)).collect();
    plan.problems = needs.problems;
    for it in plan.data.iter().filter(|it| it.node.is_empty() && it.snapshot.is_empty()) {
        if plan
            .problems
            .iter()
            .all(|known| !known.contains(&it.volume) && !known.starts_with(&it.replica))
        {
            plan.problems.push(format!("{} of {} is in no snapshot", it.volume, it.replica));
        }
    }
    plan.problems.extend(unawaited(state, source, false)?);
    Ok(plan)
}

/// The warning if a deploy has changed the service after its snapshot. Only the app knows whether it
/// still finds its files.
fn changed_since(backup: &Backup, service: &str, saved_at: Timestamp) -> Option<String> {
    let revisions =
        backup.stacks.iter().flat_map(|all| all.revisions.iter().map(move |it| (all, it)));
    let mut later =
        revisions.filter(|it| it.1.at > saved_at && it.1.terms.changed.contains(service));
    later.next().map(|(stack, revision)| {
        format!(
            "revision {} of {} changed {service} after its snapshot was made. If it reads its files otherwise since, repeat that migration, or roll the stack back",
            revision.number, stack.name
        )
    })
}

/// What the hosts have of the data that the backup or this cluster knows.
pub(super) fn copies<'a>(
    state: &State,
    source: Source<'a>,
) -> Step<&'a BTreeMap<NodeId, InspectedCopies>> {
    let all = source.backup.volumes.iter().chain(state.volumes().map(AsRef::as_ref));
    let used = all.filter(|it| !it.claims.is_empty() || it.generation.is_some());
    source.facts.copies(used.map(|it| it.name.clone()).collect())
}

/// The snapshot with which the operation replaces the copy.
fn snapshot_for<'a>(spec: &'a OperationSpec, copy: &Volume) -> Option<&'a str> {
    let OperationKind::Restore { snapshot, rehearsal: None, .. } = &spec.kind else { return None };
    (spec.origin() == copy.node && spec.volumes.contains(&copy.name)).then_some(snapshot)
}

struct Trial<'a> {
    state: State,
    found: &'a BTreeMap<NodeId, InspectedCopies>,
    now: Timestamp,
}

impl Trial<'_> {
    fn apply(&mut self, batch: Batch) {
        let entry = self.state.entry(self.now, batch);
        let _ = self.state.apply(Revision(self.state.revision().0 + 1), &entry);
    }

    /// Twice, because a node that takes records over is asked again.
    fn answer_scans(&mut self) {
        for (node, copies) in self.found.iter().chain(self.found) {
            let status = self.state.node(*node).and_then(|it| it.inventory.as_ref());
            let inventory = Inventory {
                missing_paths: Default::default(),
                files: BTreeSet::new(),
                scan: self.state.volume_scan().number,
                // A node that has just joined may answer before its first inventory is written.
                engine_id: Some(status.map(|it| it.engine_id.clone()).unwrap_or_default()),
                volumes: copies
                    .iter()
                    .map(|(name, it)| (name.clone(), it.content.into()))
                    .collect(),
                generations: copies
                    .iter()
                    .map(|(name, it)| (name.clone(), it.generation.clone()))
                    .collect(),
            };
            if let Some(command) = self.state.inventory_changes(*node, &inventory) {
                self.apply(Batch { commands: vec![command], base: None });
            }
        }
    }
}
