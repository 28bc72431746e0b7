//! Derives history records from the states before and after a batch of log entries.
//!
//! Records name the fields that changed. Only images, replicas, roles and availabilities are given with their values,
//! because other fields may hold passwords.

mod keyed;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::TaskState;
use model::api::HistoryLevel::{self, Error, Info, Warning};
use model::api::{HistoryRecord, Moment};
use model::object::{
    AutomationStatus, Cluster, Node, NodeState, RolloutKind, RolloutState, Service, Task,
};
use model::reason::Reason;
use model::spec::{Labels, STACK_LABEL};
use serde::Serialize;

use crate::command::{AppliedEntry, ObjectChange, ObjectRef};
use crate::diagnosis::{describe, diff, exclusive, explain, runs};
use crate::english::few;
use crate::state::State;

/// Characters of a message that are kept; an engine's error can be very long.
const MAX_MESSAGE: usize = 500;

/// What a batch did to one object.
struct Touched<'a> {
    /// Its first and its last change.
    changes: [&'a ObjectChange; 2],
    last: &'a AppliedEntry,
    request: &'a AppliedEntry,
}

/// Writes the records of one object.
struct RecordWriter<'a> {
    /// The fields that they share.
    subject: HistoryRecord,
    /// The last entry that touched the object.
    last: &'a AppliedEntry,
    /// The last one that a client requested, or else `last`.
    request: &'a AppliedEntry,
    records: &'a mut Vec<HistoryRecord>,
}

/// The records of a batch, oldest first. Changes that undo each other within it leave none.
pub fn records(before: &State, after: &State, applied: &[Arc<AppliedEntry>]) -> Vec<HistoryRecord> {
    let mut touched: BTreeMap<ObjectRef, Touched<'_>> = BTreeMap::new();
    for entry in applied {
        for change in &entry.changes {
            let first = Touched { changes: [change; 2], last: entry, request: entry };
            let known = touched.entry(change.object).or_insert(first);
            (known.changes[1], known.last) = (change, entry);
            if entry.by.is_some() || known.request.by.is_none() {
                known.request = entry;
            }
        }
    }
    let (mut records, mut stacks) = (Vec::new(), BTreeSet::new());
    for (object, Touched { changes, last, request }) in touched {
        let subject =
            HistoryRecord { kind: object.kind().name().to_owned(), ..HistoryRecord::default() };
        let mut writer = RecordWriter { subject, last, request, records: &mut records };
        writer.object(changes, before, after);
        if stacks.insert(writer.subject.stack.clone()) {
            writer.stack(before, after);
        }
    }
    keyed::add_records([before, after], applied, &mut records);
    records.sort_by_key(|record| (record.revision, record.kind != "stack"));
    records
}

/// The record for changes that this manager never saw one by one.
pub fn gap(after: &State) -> HistoryRecord {
    HistoryRecord {
        time: Moment(after.clock()),
        revision: after.revision().0,
        kind: "cluster".to_owned(),
        action: "gap".to_owned(),
        level: Warning,
        message: "events before this one are missing: the manager caught up from a snapshot"
            .to_owned(),
        ..HistoryRecord::default()
    }
}

impl RecordWriter<'_> {
    fn object(&mut self, [first, last]: [&ObjectChange; 2], before: &State, after: &State) {
        let states = [before, after];
        match last.object {
            ObjectRef::Cluster => self.cluster(before.cluster(), after.cluster()),
            ObjectRef::Node(id) => self.node(before.node(id), after.node(id)),
            ObjectRef::Task(_) => {
                if let (Some(first), Some(last)) = (&first.task, &last.task) {
                    self.task(after, first.before.as_ref(), last.after.as_ref());
                }
            }
            ObjectRef::Service(id) => self.service(before.live_service(id), after.live_service(id)),
            ObjectRef::Network(id) => {
                let networks =
                    states.map(|state| state.network(id).filter(|n| n.removed.is_none()));
                self.existence(id, networks.map(|n| n.map(|n| (&n.spec.name, &n.spec.labels))));
            }
            plain => {
                let Some(id) = plain.id() else { return };
                self.existence(id, states.map(|state| state.name_and_labels(plain)));
            }
        }
    }

    /// Names the subject, and records that it was created or removed.
    fn existence(&mut self, id: impl ToString, [old, new]: [Option<(&String, &Labels)>; 2]) {
        let Some((name, labels)) = new.or(old) else { return };
        (self.subject.id, self.subject.name) = (id.to_string(), name.clone());
        self.subject.stack = labels.get(STACK_LABEL).cloned().unwrap_or_default();
        match (old, new) {
            (None, _) => self.requested("created", "created"),
            (_, None) => self.requested("removed", "removed"),
            _ => {}
        }
    }

    fn stack(&mut self, before: &State, after: &State) {
        let name = self.subject.stack.clone();
        let [old, new] =
            [before, after].map(|state| state.stack(&name).and_then(|stack| stack.newest()));
        self.subject = HistoryRecord {
            kind: "stack".to_owned(),
            id: name.clone(),
            name: name.clone(),
            stack: name,
            ..HistoryRecord::default()
        };
        match new.map(|revision| (revision.number, revision.rollback_to)) {
            _ if old.map(|r| r.number) == new.map(|r| r.number) => {}
            Some((number, None)) => {
                self.requested("deployed", &format!("deployed as revision {number}"))
            }
            Some((_, Some(to))) => {
                self.requested("deployed", &format!("rolled back to revision {to}"))
            }
            None => self.requested("removed", "removed"),
        }
    }

    fn cluster(&mut self, old: Option<&Arc<Cluster>>, new: Option<&Arc<Cluster>>) {
        let (Some(old), Some(new)) = (old, new) else { return };
        self.subject.id = new.id.to_string();
        self.updated(&old.spec, &new.spec);
        if old.ca != new.ca {
            self.observed("ca-rotated", Info, "has a new certificate authority");
        } else if old.tokens != new.tokens {
            self.requested("token-rotated", "has a new join token");
        }
        if old.unlock_key != new.unlock_key && new.unlock_key.is_some() {
            self.requested("key-rotated", "has a new unlock key");
        }
    }

    fn node(&mut self, old: Option<&Arc<Node>>, new: Option<&Arc<Node>>) {
        let Some(node) = new.or(old) else { return };
        let host = &node.description.hostname;
        (self.subject.id, self.subject.name, self.subject.node) =
            (node.id.to_string(), host.clone(), host.clone());
        let Some(old) = old else {
            let role = node.spec.role.name();
            return self.observed("joined", Info, &format!("joined as a {role}"));
        };
        let Some(new) = new else { return self.requested("removed", "removed") };
        self.updated(&old.spec, &new.spec);
        let condition = |node: &Node| (node.status.state, node.status.absence.is_some());
        match condition(new) {
            same if same == condition(old) => {}
            (NodeState::Ready, false) => self.observed("ready", Info, "is ready"),
            (NodeState::Ready, true) => {
                self.observed("stopped", Info, "stopped its agent; its tasks keep running")
            }
            (NodeState::Down, _) => {
                self.observed("down", Error, &format!("is down: {}", new.status.message))
            }
            (NodeState::Disconnected, _) => self.observed("left", Warning, "left the cluster"),
            (NodeState::Unknown, _) => {}
        }
        let (old, new) = (&old.description, &new.description);
        if old.alerts != new.alerts && new.alerts.is_empty() {
            self.observed("alert-ended", Info, "reports no more alerts");
        } else if old.alerts != new.alerts {
            let level = if new.alerts.iter().any(|alert| alert.critical) { Error } else { Warning };
            let texts: Vec<&str> = new.alerts.iter().map(|alert| &*alert.summary).collect();
            self.observed("alert", level, &format!("reports: {}", texts.join("; ")));
        }
        if old.silent_peers.is_empty() && !new.silent_peers.is_empty() {
            let message = "cannot reach another node through the overlay network";
            self.observed("unreachable", Warning, message);
        }
    }

    fn service(&mut self, old: Option<&Arc<Service>>, new: Option<&Arc<Service>>) {
        let Some(service) = new.or(old) else { return };
        self.subject.service.clone_from(&service.spec.name);
        self.existence(service.id, [old, new].map(|s| s.map(|s| (&s.spec.name, &s.spec.labels))));
        let (Some(old), Some(new)) = (old, new) else { return };
        if let Some((action, level, message)) = runs::event(old, new) {
            self.observed(&action, level, &message);
        }
        let acted = AutomationStatus::acted(old, new);
        if let Some(status) = &acted {
            let is_trial = status.trial_end.is_some() || status.trial.is_some();
            let is_scaled = old.spec.mode != new.spec.mode && self.request.by.is_none();
            let action = if new.settings.is_scheduled {
                "scheduled"
            } else if is_trial && !is_scaled {
                "canary"
            } else {
                "autoscaled"
            };
            self.observed(action, Info, &status.message);
        }
        if acted.is_none() || self.request.by.is_some() {
            let [old, new] = [old, new].map(|service| {
                // Clients write back the defaults that the API showed them.
                let mut spec = Arc::unwrap_or_clone(describe::complete(&service.spec));
                model::object::status_label::take(&mut spec);
                spec
            });
            self.updated(&old, &new);
        }
        let phase = |s: &Service| s.rollout.as_ref().map(|r| (r.kind, r.state, r.started_at));
        let Some(rollout) = new.rollout.as_ref().filter(|_| phase(old) != phase(new)) else {
            return;
        };
        let why = &rollout.message;
        let (level, message) = match (rollout.kind, rollout.state) {
            // The record of the changed spec covers it.
            (RolloutKind::Update, RolloutState::Running) => return,
            (RolloutKind::Update, RolloutState::Completed) => (Info, "finished its update"),
            (RolloutKind::Rollback, RolloutState::Running) => {
                (Warning, &*format!("is rolling back: {why}"))
            }
            (RolloutKind::Rollback, RolloutState::Completed) => (Info, "finished its rollback"),
            (_, RolloutState::Paused) => (Error, why.as_str()),
        };
        self.observed(rollout.docker_state(), level, message);
    }

    fn task(&mut self, state: &State, old: Option<&Arc<Task>>, new: Option<&Arc<Task>>) {
        let Some(task) = new else { return };
        let Some(service) = state.service(task.service) else { return };
        let host = explain::host(state, task);
        (self.subject.id, self.subject.name) =
            (task.id.to_string(), describe::slot_name(state, task));
        (self.subject.node, self.subject.service) = (host.clone(), service.spec.name.clone());
        self.subject.stack = service.spec.labels.get(STACK_LABEL).cloned().unwrap_or_default();
        if task.leaves && old.is_some_and(|old| !old.leaves) {
            // Only a move off a hot node comes with its replacement.
            let mut slot = state.tasks_in(task.service, task.slot);
            let is_hot = slot.any(|other| {
                other.meta.version.0 == self.request.revision.0 && other.id != task.id
            });
            let why = if is_hot { "whose CPUs are saturated" } else { "to spread tasks evenly" };
            self.requested("rebalanced", &format!("is to move away from {host}, {why}"));
        }
        let was = old.map(|old| old.status.state);
        if was.is_none_or(|was| was != task.status.state && !was.is_terminal()) {
            self.task_state(task, &host);
        }
        match (old.map(|old| &old.status), task.status.not_ready()) {
            // It may have succeeded. The record of its end follows, and says how.
            (_, Some(model::legacy_status::PROCESS_ENDED)) => {}
            (Some(old), Some(why)) if old.serves() => {
                self.observed("unready", Warning, &format!("is not ready on {host}: {why}"));
            }
            (Some(old), None) if old.is_unready() && task.status.serves() => {
                self.observed("ready", Info, &format!("is ready again on {host}"));
            }
            _ => {}
        }
        let reason = |task: &Task| {
            task.waiting.as_ref().map(|why| (std::mem::discriminant(why), why.awaits_inventory()))
        };
        match &task.waiting {
            _ if old.is_some_and(|old| reason(old) == reason(task)) => {}
            Some(why) if why.awaits_inventory() => {}
            Some(why @ Reason::NoSuitableNode { volumes_on: Some(_), .. }) => {
                let why = describe::why(state, task, why);
                let remedy = crate::volumes::remedy(state, task).unwrap_or_default();
                let remedy = remedy.trim_end_matches('.');
                self.observed("pending", Warning, &format!("cannot be placed: {why}. {remedy}"));
            }
            Some(why @ (Reason::NoSuitableNode { .. } | Reason::NoAddress { .. })) => {
                let why = exclusive::waits_for(state, task, why).unwrap_or_else(|| why.to_string());
                self.observed("pending", Warning, &format!("cannot be placed: {why}"));
            }
            Some(why @ Reason::RestartsExhausted { .. }) => {
                self.observed("exhausted", Error, &format!("stays down: {why}"))
            }
            Some(_) | None => {}
        }
    }

    /// Records the state that a task has just reached.
    fn task_state(&mut self, task: &Task, host: &str) {
        let has_run = task.status.running_since.is_some();
        let (action, level, words) = match task.status.state {
            TaskState::Running => ("started", Info, "started on"),
            TaskState::Complete => ("completed", Info, "completed on"),
            TaskState::Failed => ("failed", Error, "failed on"),
            TaskState::Rejected => ("rejected", Error, "could not start on"),
            TaskState::Orphaned => ("lost", Warning, "was lost with its node"),
            TaskState::Shutdown | TaskState::Remove if has_run => ("stopped", Info, "stopped on"),
            _ => return,
        };
        let why = (level == Error).then(|| format!(": {}", describe::failure(task)));
        self.observed(action, level, &format!("{words} {host}{}", why.unwrap_or_default()));
    }

    /// Records how a spec has changed, if it has.
    fn updated<T: Serialize + PartialEq>(&mut self, old: &T, new: &T) {
        if old == new {
            return;
        }
        let (mut changes, mut others) = (Vec::new(), Vec::new());
        for field in diff::fields(old, new) {
            let path =
                field.path.trim_start_matches("TaskTemplate.").trim_start_matches("ContainerSpec.");
            let [old, new] = [&field.old, &field.new]
                .map(|v| v.as_str().map_or_else(|| v.to_string(), short_digest));
            match path {
                "Image" | "Availability" | "Role" => {
                    changes.push(format!("{} {old} -> {new}", path.to_lowercase()))
                }
                "Mode.Replicated.Replicas" => changes.push(format!("replicas {old} -> {new}")),
                "ForceUpdate" => changes.push("restart".to_owned()),
                // It repeats the image.
                "Labels.com.docker.stack.image" => {}
                path => others.push(path.to_owned()),
            }
        }
        changes.extend(others);
        if !changes.is_empty() {
            self.requested("updated", &format!("updated: {}", few(&changes)));
        }
    }

    /// Records what a client may have asked for.
    fn requested(&mut self, action: &str, message: &str) {
        self.record(self.request, action, Info, message).by =
            self.request.by.clone().unwrap_or_default();
    }

    /// Records what happened by itself.
    fn observed(&mut self, action: &str, level: HistoryLevel, message: &str) {
        self.record(self.last, action, level, message);
    }

    fn record(
        &mut self,
        entry: &AppliedEntry,
        action: &str,
        level: HistoryLevel,
        message: &str,
    ) -> &mut HistoryRecord {
        self.records.push_mut(HistoryRecord {
            time: Moment(entry.at),
            revision: entry.revision.0,
            action: action.to_owned(),
            level,
            message: message.chars().take(MAX_MESSAGE).collect(),
            ..self.subject.clone()
        })
    }
}

/// An image with only the beginning of its digest.
fn short_digest(text: &str) -> String {
    text.split_once("@sha256:")
        .map_or_else(|| text.to_owned(), |(name, digest)| format!("{name}@{digest:.12}"))
}
