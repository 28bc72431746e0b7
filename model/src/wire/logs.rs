//! A search of the stored logs of one node, and the merge of several nodes' results.

use serde::{Deserialize, Serialize};

use crate::api::LogEntry;
use crate::{TaskId, Timestamp};

/// Orders all lines of a cluster: no two lines of a task have the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPosition {
    /// Since 1970.
    pub nanos: u64,
    pub task: TaskId,
}

impl LogPosition {
    /// Reads what [`LogPosition::cursor`] wrote.
    #[must_use]
    pub fn parse(cursor: &str) -> Option<LogPosition> {
        let (nanos, task) = cursor.split_once('-')?;
        Some(LogPosition { nanos: nanos.parse().ok()?, task: task.parse().ok()? })
    }

    /// As the API shows it.
    #[must_use]
    pub fn cursor(self) -> String {
        format!("{}-{}", self.nanos, self.task)
    }

    /// RFC 3339.
    #[must_use]
    pub fn time(self) -> String {
        format!("{:.9}", jiff::Timestamp::from_nanosecond(self.nanos.into()).unwrap_or_default())
    }
}

/// Which lines to return. All conditions must hold; empty ones always do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogSearch {
    /// Of a service or a stack, `SERVICE.SLOT`, or the id of a task.
    pub name: String,
    /// The names and patterns of the stacks that the caller may see; `None` for all logs.
    pub stacks: Option<Vec<String>>,
    pub text: String,
    pub pattern: String,
    /// Keys of JSON lines, nested ones with dots, and their values.
    pub fields: Vec<(String, String)>,
    pub ignore_case: bool,
    pub since: Option<Timestamp>,
    pub until: Option<Timestamp>,
    /// The last lines before the cursor, and not the first after it.
    pub newest: bool,
    pub cursor: Option<LogPosition>,
    pub limit: usize,
    /// A first line is returned even if it is longer.
    pub max_bytes: usize,
}

/// The result of a search.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogMatches {
    /// In the direction of the search, without time, task and node.
    pub lines: Vec<(LogPosition, LogEntry)>,
    /// Further lines may match.
    pub more: bool,
    /// Some log has that name.
    pub known: bool,
}

impl LogSearch {
    /// Merges results as far as no line of any node can be missing between them.
    #[must_use]
    pub fn merge(&self, results: Vec<LogMatches>) -> LogMatches {
        let order =
            |a: &LogPosition, b: &LogPosition| if self.newest { b.cmp(a) } else { a.cmp(b) };
        let ends = results.iter().filter(|it| it.more).filter_map(|it| Some(it.lines.last()?.0));
        let (end, known) = (ends.min_by(order), results.iter().any(|it| it.known));
        let mut lines: Vec<_> = results.into_iter().flat_map(|it| it.lines).collect();
        lines.retain(|(at, _)| end.is_none_or(|end| order(at, &end).is_le()));
        lines.sort_by(|a, b| order(&a.0, &b.0));
        let more = end.is_some() || lines.len() > self.limit;
        lines.truncate(self.limit);
        LogMatches { lines, more, known }
    }
}
