//! A phase in which users move, back up and restore data, and drain its nodes, under faults.
//!
//! The leader runs the real [`Runner`] of each operation. [`super::volumes`] plays the agents' part.

use std::collections::BTreeMap;

use model::api::{BackupSnapshot, DrainRequest, MoveRequest, VolumeRestoreRequest};
use model::object::{
    BackupOptions, OperationKind, OperationPhase, OperationSpec, RepositoryAccess, RepositorySpec,
};
use model::wire::volumes::JobError;
use model::{Millis, Timestamp};
use orchestrator_core::command::{Command, StepResult, VolumeChange};
use orchestrator_core::operations::{Answer, Effect, Runner, drain};
use orchestrator_core::upgrade::Feature;
use orchestrator_core::volumes::{requests, restores};
use orchestrator_core::{Batch, State};
use serde_json::json;

use super::automation::FIRST_FAULT;
use super::event::SimEvent;
use super::invariant;
use super::managers::Origin;
use super::world::{Broken, SimCluster};

const ROUND: Millis = Millis(100);
/// A proposal without a response by then has an unknown outcome.
const PROPOSAL_TIMEOUT: Millis = Millis::from_secs(5);
/// The services, each with its volumes. The first two share one, so they move together.
pub(super) const SERVICES: [(&str, &[&str]); 3] =
    [("ledger", &["rows", "journal"]), ("auditor", &["journal"]), ("uploads", &["files"])];

/// The runners of one term, by the number of their operation.
pub(super) type SimRunners = BTreeMap<u64, SimRunner>;

#[derive(Default)]
pub struct SimRunner {
    runner: Runner,
    /// The end of its pause, or of the wait for a response.
    until: Timestamp,
    /// The request in flight.
    proposal: Option<u64>,
}

/// A restore that was cancelled after it had replaced data. Its service waits until a user decides.
fn interrupted_restore(state: &State) -> Option<OperationSpec> {
    let is_restore = |it: &OperationSpec| matches!(it.kind, OperationKind::Restore { .. });
    let last =
        state.operations().filter(|it| it.may_have_installed && is_restore(&it.spec)).last()?;
    let mut copies = last.spec.volumes.iter().filter_map(|it| state.volume(it, last.spec.node));
    (last.step.phase == OperationPhase::Cancelled && copies.any(|it| it.lacks.is_some()))
        .then(|| last.spec.clone())
}

impl SimCluster {
    pub(super) fn operations_phase(&mut self) -> Result<(), Broken> {
        if !self.managers.newest().has(Feature::Operations) {
            return Ok(());
        }
        (self.client.keeps_answers, self.client.activate) = (true, false);
        self.create_data_services()?;
        self.breaking = true;
        self.later(1, SimEvent::Fault(FIRST_FAULT));
        for _ in 0..60 {
            self.request_operation();
            self.run_operations(Millis::from_secs(2))?;
        }
        self.make_peace();
        self.client.activate = true;
        // An operation may bear with a failure for ten minutes.
        for _ in 0..900 {
            self.run_operations(Millis::from_secs(1))?;
            if self.managers.newest().operations().all(|it| it.is_cleaned_up) {
                if let Some(spec) = interrupted_restore(self.managers.newest()) {
                    self.ask(Command::from(VolumeChange::Begin(spec)));
                    continue;
                }
                self.client.keeps_answers = false;
                self.settle(invariant::all_active_and_settled)?;
                return self.run_operations(ROUND);
            }
        }
        let open = self.managers.newest().operations().find(|it| !it.is_cleaned_up);
        Err(("liveness".to_owned(), format!("an operation does not end: {open:?}")))
    }

    fn create_data_services(&mut self) -> Result<(), Broken> {
        let (url, password) = ("/backups".to_owned(), "x".repeat(12));
        let access = RepositoryAccess { url, password, ..RepositoryAccess::default() };
        let repository =
            RepositorySpec { name: "vault".into(), access, schedule: "@yearly".into() };
        self.ask(Command::from(VolumeChange::SetRepository(repository)));
        for (name, volumes) in SERVICES {
            self.run_operations(Millis::from_secs(3))?;
            let mount =
                |it: &&str| json!({"Type": "volume", "Source": it, "Target": format!("/{it}")});
            let container =
                json!({"Image": "app:0", "Mounts": Vec::from_iter(volumes.iter().map(mount))});
            let backup = json!({
                "swarmctl.backup.repository": "vault",
                "swarmctl.backup.schedule": "@yearly",
                "swarmctl.backup.mode": "stop",
            });
            let labels = if name == "ledger" { backup } else { json!({}) };
            let spec = json!({"Name": name, "Labels": labels, "TaskTemplate": {"ContainerSpec": container}});
            let spec = serde_json::from_value(spec).expect("a spec");
            self.ask(Command::CreateService { spec, registry_auth: None, is_held: false });
        }
        self.run_operations(Millis::from_secs(10))
    }

    /// Many requests are refused, because of a fault or of another operation.
    fn request_operation(&mut self) {
        let Some(state) = self.managers.leading().map(|(_, state)| state.clone()) else { return };
        let host = self.hosts[self.random.index(self.hosts.len())].name.clone();
        let volume = ["rows", "files"][self.random.index(2)].to_owned();
        let spec = match self.random.index(10) {
            0 => return self.cancel_operation(&state),
            1 | 2 => requests::targets(&state, "ledger")
                .ok()
                .and_then(|it| it[0].backup(&state, BackupOptions::default(), self.now)),
            3 => self.restore(&state),
            4 => {
                let holder = state.volumes().find(|it| it.name.0 == volume && it.holds_data());
                let nodes = Vec::from_iter(holder.map(|it| it.node.to_string()));
                drain::spec(&state, &DrainRequest { nodes, dry_run: false }).ok()
            }
            _ => {
                let request = MoveRequest { name: volume, to: host, ..MoveRequest::default() };
                requests::to_move(&state, &request).ok().flatten()
            }
        };
        if let Some(spec) = spec {
            self.ask(Command::from(VolumeChange::Begin(spec)));
        }
    }

    /// Only in place: on another node it would leave a task behind that a partition keeps writing.
    fn restore(&self, state: &State) -> Option<OperationSpec> {
        let (id, content) = self.data.snapshots.last_key_value()?;
        let volumes = content.keys().map(|it| (it.clone(), String::new())).collect();
        let snapshot = BackupSnapshot { id: id.clone(), volumes, ..BackupSnapshot::default() };
        let (targets, request) =
            (requests::targets(state, "ledger").ok()?, VolumeRestoreRequest::default());
        restores::to_restore(state, targets.first(), "vault", &snapshot, &request)
            .ok()
            .filter(|it| it.source.is_none())
    }

    fn cancel_operation(&mut self, state: &State) {
        if let Some(it) = state.active_operations().next() {
            let (number, step, result) = (it.number, it.step, StepResult::Cancelled);
            self.ask(Command::from(VolumeChange::Step { number, step, result }));
        }
    }

    pub(super) fn run_operations(&mut self, span: Millis) -> Result<(), Broken> {
        for _ in 0..span.0 / ROUND.0 {
            self.until(self.now + ROUND)?;
            self.run_jobs()?;
            invariant::write_data(self)?;
            let open = self.managers.newest().all_operations().filter(|it| !it.is_cleaned_up);
            for number in Vec::from_iter(open.map(|it| it.number)) {
                let Some(leader) = &mut self.managers.leader else { break };
                let mut own = leader.runners.remove(&number).unwrap_or_default();
                self.drive_operation(number, &mut own);
                if let Some(leader) = &mut self.managers.leader {
                    leader.runners.insert(number, own);
                }
            }
        }
        Ok(())
    }

    fn drive_operation(&mut self, number: u64, own: &mut SimRunner) {
        let answer = own.proposal.and_then(|it| self.client.answers.remove(&it));
        if answer.is_none() && self.now < own.until {
            return;
        }
        if own.proposal.take().is_some() {
            let answer = answer.ok_or_else(|| JobError::transient("no response"));
            own.runner.resume(
                answer.and_then(|it| it.map(|_| Answer::Done).map_err(JobError::transient)),
            );
        }
        own.until = self.now;
        let Some((state, context)) = self.admission().map(|(state, it)| (state.clone(), it)) else {
            return;
        };
        let Some(operation) = state.operation(number) else { return };
        match own.runner.poll(&state, operation, context) {
            Effect::Watch(_) => {}
            Effect::Pause(pause) => own.until = self.now + pause,
            Effect::Ask(query) => own.runner.resume(self.answer_query(&state, operation, &query)),
            Effect::Propose(batches) => {
                let [batch]: [Batch; 1] = batches.try_into().expect("only a recovery has several");
                let request = self.client.next_number();
                self.propose(batch, Origin::Client(request));
                (own.proposal, own.until) = (Some(request), self.now + PROPOSAL_TIMEOUT);
            }
        }
    }
}
