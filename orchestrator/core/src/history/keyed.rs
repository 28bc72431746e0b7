//! The history records of keyed kinds. Each names no more than the list route of its kind shows.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::access::StackGrants;
use model::api::HistoryLevel::{Error, Info, Warning};
use model::api::HistoryRecord;
use model::object::{
    IncidentKey, IncidentKind, Operation, OperationKind, OperationPhase, Volume, VolumeContent,
};
use model::storage::VolumeName;
use model::{NodeId, ServiceId};

use super::RecordWriter;
use crate::State;
use crate::access::ownership;
use crate::command::{AppliedEntry, ObjectKey};
use crate::diagnosis::explain;
use crate::english::few;
use crate::volumes::operations::describe;

pub(super) fn add_records(
    states: [&State; 2],
    applied: &[Arc<AppliedEntry>],
    records: &mut Vec<HistoryRecord>,
) {
    let mut touched: BTreeMap<&ObjectKey, Vec<&AppliedEntry>> = BTreeMap::new();
    for entry in applied {
        entry.keyed.iter().for_each(|it| touched.entry(&it.key).or_default().push(entry));
    }
    for (key, entries) in touched {
        let (first, last) = (entries[0], entries[entries.len() - 1]);
        let request = entries.iter().copied().rfind(|it| it.by.is_some()).unwrap_or(last);
        let (kind, id) = (key.kind().name().to_owned(), key.to_string());
        let subject = HistoryRecord { kind, name: id.clone(), id, ..HistoryRecord::default() };
        RecordWriter { subject, last, request, records }.keyed(key, states, first);
    }
}

impl<'a> RecordWriter<'a> {
    fn keyed(&mut self, key: &ObjectKey, states: [&State; 2], first: &'a AppliedEntry) {
        let after = states[1];
        match key {
            ObjectKey::Volume((name, node)) => {
                self.volume(after, states.map(|it| it.volume(name, *node).map(Arc::as_ref)));
            }
            ObjectKey::Operation(number) => {
                if let [old, Some(new)] = states.map(|it| it.operation(*number).map(Arc::as_ref)) {
                    self.operation(after, old, new, first);
                }
            }
            // Recorded with its objects, because revisions also expire by themselves.
            ObjectKey::Stack(_) => {}
            ObjectKey::StackData(stack) => {
                self.subject.stack.clone_from(stack);
                let records = states.map(|it| it.stack_data(stack));
                self.written(records.map(|it| it.map(|it| (&it.directories, &it.volumes))));
            }
            ObjectKey::Lease(service) => self.lease(service, states),
            ObjectKey::Incident(key) => self.incident(*key, states),
            ObjectKey::Repository(name) => {
                self.written(states.map(|it| it.repository(name).map(|it| &it.spec)));
            }
            ObjectKey::Provider(name) => self.written(states.map(|it| it.provider(name))),
            ObjectKey::Token(name) => {
                match states.map(|it| it.tokens().find(|it| it.name == *name)) {
                    [old, Some(new)] if old != Some(new) => {
                        let message = format!("created for {} as {}", new.user, new.roles);
                        self.requested("created", &message);
                    }
                    [Some(_), None] => self.requested("removed", "revoked"),
                    _ => {}
                }
            }
            ObjectKey::Grants(stack) => {
                self.subject.stack.clone_from(stack);
                self.grants(states.map(|it| it.grants().find(|it| it.stack == *stack)));
            }
            ObjectKey::Channel(name) => {
                let channels = states.map(|it| it.channels().find(|it| it.spec.name == *name));
                self.written(channels.map(|it| it.map(|it| &it.spec)));
                if let [None, Some(error)] = channels.map(|it| it?.error.as_ref()) {
                    self.observed("failing", Warning, &format!("cannot deliver: {error}"));
                }
            }
        }
    }

    /// Names no field, because most of them are secrets.
    fn written<T: PartialEq>(&mut self, versions: [Option<T>; 2]) {
        let action = match versions {
            [old, new] if old == new => return,
            [None, _] => "created",
            [_, None] => "removed",
            _ => "updated",
        };
        self.requested(action, action);
    }

    fn grants(&mut self, versions: [Option<&StackGrants>; 2]) {
        let [old, new] = versions.map(|it| it.map(|it| it.grants.clone()).unwrap_or_default());
        let added = new.difference(&old).map(|it| format!("added {it}"));
        let changes =
            Vec::from_iter(added.chain(old.difference(&new).map(|it| format!("removed {it}"))));
        if !changes.is_empty() {
            self.requested("updated", &format!("updated: {}", few(&changes)));
        }
    }

    /// Makes the subject a part of the service and its stack.
    fn belongs_to(&mut self, state: &State, service: &str) {
        let stack = state.service_named(service).and_then(|it| ownership::of_service(it));
        (self.subject.service, self.subject.stack) = (service.into(), stack.unwrap_or("").into());
    }

    fn lease(&mut self, service: &str, states: [&State; 2]) {
        let [before, after] = states;
        self.belongs_to(
            if after.service_named(service).is_some() { after } else { before },
            service,
        );
        match states.map(|it| it.lease(service).map(|it| it.holder)) {
            [old, new] if old == new => {}
            [_, Some(holder)] => {
                self.subject.node =
                    after.task(holder).map(|it| explain::host(after, it)).unwrap_or_default();
                self.observed("acquired", Info, &format!("was acquired by task {holder}"));
            }
            [_, None] => self.observed("released", Info, "was released"),
        }
    }

    fn incident(&mut self, key: IncidentKey, states: [&State; 2]) {
        let host = |id| states[1].node(id).map(|it| it.description.hostname.clone());
        if let Some(service) = states[1].service(ServiceId(key.0)) {
            self.belongs_to(states[1], &service.spec.name);
            self.subject.name.clone_from(&service.spec.name);
        } else if let Some(host) = host(NodeId(key.0)) {
            (self.subject.name, self.subject.node) = (host.clone(), host);
        }
        let what = match key.1 {
            IncidentKind::Errors => "failed requests".to_owned(),
            IncidentKind::Crashes => "repeated crashes".to_owned(),
            IncidentKind::Flapping => "flapping".to_owned(),
            IncidentKind::Link(peer) => {
                format!("a flapping link to {}", host(peer).unwrap_or_else(|| peer.to_string()))
            }
        };
        match states.map(|it| it.incident(key).is_some()) {
            [false, true] => self.observed("began", Warning, &format!("began: {what}")),
            [true, false] => self.observed("ended", Info, &format!("ended: {what}")),
            _ => {}
        }
    }

    fn volume(&mut self, state: &State, [old, new]: [Option<&Volume>; 2]) {
        let Some(Volume { name, hostname: host, .. }) = new.or(old) else { return };
        (self.subject.name, self.subject.node) = (name.0.clone(), host.clone());
        if let Some(claim) = new.into_iter().chain(old).find_map(|it| it.claims.first()) {
            self.belongs_to(state, &claim.service);
        }
        if self.subject.stack.is_empty() {
            self.subject.stack = stack_of(state, name).to_owned();
        }
        let became = |is: fn(&Volume) -> bool| new.is_some_and(is) && !old.is_some_and(is);
        if new.is_none() {
            self.requested("removed", &format!("is no longer on {host}"));
        } else if became(|it| it.superseded) {
            self.observed("superseded", Info, &format!("is now an old copy on {host}"));
        } else if became(|it| it.forgotten) {
            self.requested("forgotten", &format!("was given up on {host}"));
        } else if became(|it| it.content == VolumeContent::Missing) {
            self.observed("missing", Warning, &format!("is missing on {host}"));
        } else if became(|it| it.lacks.is_some()) {
            self.observed("replaced", Warning, &format!("is not the current data on {host}"));
        } else if old.is_none() {
            self.observed("created", Info, &format!("is now on {host}"));
        }
    }

    /// `first` is the first entry of the batch that touched it.
    fn operation(
        &mut self,
        state: &State,
        old: Option<&Operation>,
        new: &Operation,
        first: &'a AppliedEntry,
    ) {
        let has_ended =
            new.step.phase.is_final() && !old.is_some_and(|it| it.step.phase.is_final());
        if old.is_some() && !has_ended {
            return;
        }
        let status = describe::operation(state, new);
        let (what, volumes) = (&status.description, &new.spec.volumes);
        self.subject.node.clone_from(&status.node);
        self.subject.stack.clone_from(&status.stack);
        if let OperationKind::Backup { replica, .. } | OperationKind::Restore { replica, .. } =
            &new.spec.kind
        {
            self.belongs_to(state, &replica.service);
        } else if let Some(stack) = volumes.first().map(|it| stack_of(state, it))
            && volumes.iter().all(|it| stack_of(state, it) == stack)
        {
            self.subject.stack = stack.to_owned();
        }
        // The stack's own record says that a deploy began.
        if old.is_none() && status.stack.is_empty() {
            // Whoever cancels it within the same batch has not begun it.
            let request = std::mem::replace(&mut self.request, first);
            self.requested("began", &format!("began: {what}"));
            self.request = request;
        }
        match status.phase {
            OperationPhase::Done => self.observed("completed", Info, &format!("completed: {what}")),
            OperationPhase::Cancelled => self.requested("cancelled", &format!("cancelled: {what}")),
            OperationPhase::Failed => {
                self.observed("failed", Error, &format!("failed: {what}: {}", status.error));
            }
            _ => {}
        }
    }
}

/// The stack that a volume belongs to; empty if there is none.
fn stack_of<'a>(state: &State, name: &'a VolumeName) -> &'a str {
    ownership::of_volume(state, &name.0).filter(|_| !name.is_directory()).unwrap_or("")
}
