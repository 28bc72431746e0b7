//! The audit log: the newest records, the same on every manager.

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdSet;
use model::Timestamp;
use model::access::{AuditOutcome, AuditRecord};

use super::{Map, State};

/// Each class has its own limit, so that a flood of refusals displaces no change.
#[derive(Clone, Copy)]
enum RetentionClass {
    Performed,
    Refused,
    Unauthenticated,
}

impl RetentionClass {
    fn of(record: &AuditRecord) -> RetentionClass {
        match record.outcome {
            _ if record.user.is_empty() => RetentionClass::Unauthenticated,
            AuditOutcome::Ok | AuditOutcome::Unknown => RetentionClass::Performed,
            AuditOutcome::Denied | AuditOutcome::Failed => RetentionClass::Refused,
        }
    }

    fn limit(self) -> usize {
        match self {
            RetentionClass::Performed => 10_000,
            RetentionClass::Refused => 2_000,
            RetentionClass::Unauthenticated => 1_000,
        }
    }
}

type RequestKey = (Timestamp, u32, AuditOutcome);

/// Only `records` is stored; the other fields index it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct AuditLog {
    /// By sequence number.
    pub(super) records: Map<u64, Arc<AuditRecord>>,
    by_class: [OrdSet<u64>; 3],
    requests: OrdSet<RequestKey>,
}

fn key(record: &AuditRecord, outcome: AuditOutcome) -> RequestKey {
    (record.time.0, record.request_id, outcome)
}

impl AuditLog {
    /// An agent repeats what was not confirmed, and reports a change as unknown if it missed the
    /// response. Neither adds a record.
    pub(super) fn append(&mut self, record: &AuditRecord) {
        let has = |outcome| self.requests.contains(&key(record, outcome));
        if has(record.outcome) || record.outcome == AuditOutcome::Unknown && has(AuditOutcome::Ok) {
            return;
        }
        let sequence = self.records.get_max().map_or(1, |(newest, _)| newest + 1);
        self.insert(Arc::new(AuditRecord { sequence, ..record.clone() }));
    }

    fn insert(&mut self, record: Arc<AuditRecord>) {
        let class = RetentionClass::of(&record);
        let members = &mut self.by_class[class as usize];
        members.insert(record.sequence);
        self.requests.insert(key(&record, record.outcome));
        self.records.insert(record.sequence, record);
        if members.len() > class.limit()
            && let Some(oldest) = members.remove_min().and_then(|it| self.records.remove(&it))
        {
            self.requests.remove(&key(&oldest, oldest.outcome));
        }
    }
}

impl FromIterator<Arc<AuditRecord>> for AuditLog {
    fn from_iter<I: IntoIterator<Item = Arc<AuditRecord>>>(records: I) -> AuditLog {
        let mut log = AuditLog::default();
        records.into_iter().for_each(|record| log.insert(record));
        log
    }
}

impl State {
    /// The audit records with a higher sequence number, oldest first.
    pub fn audit_after(&self, sequence: u64) -> impl DoubleEndedIterator<Item = &AuditRecord> {
        self.audit
            .records
            .range((Bound::Excluded(sequence), Bound::Unbounded))
            .map(|(_, record)| &**record)
    }
}
