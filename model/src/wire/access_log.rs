//! How a manager reads the access logs of nodes, and merges them into pages.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::api::AccessLogEntry;
use crate::{NodeId, Timestamp};

/// Which entries a node returns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AccessLogQuery {
    /// The oldest entries after this position; `None` for the newest entries.
    pub after: Option<u64>,
    pub limit: usize,
    pub since: Option<Timestamp>,
    pub until: Option<Timestamp>,
    pub service: Option<String>,
    /// The services that the caller may see; `None` for all entries.
    pub visible: Option<std::collections::BTreeSet<String>>,
    pub host: Option<String>,
    pub path_prefix: Option<String>,
    pub client: Option<IpAddr>,
    pub request_id: Option<String>,
    /// Empty for any.
    pub statuses: Vec<RangeInclusive<u16>>,
}

impl AccessLogQuery {
    #[must_use]
    pub fn matches(&self, entry: &AccessLogEntry) -> bool {
        self.since.is_none_or(|since| entry.time.0 >= since)
            && self.until.is_none_or(|until| entry.time.0 <= until)
            && self.service.as_ref().is_none_or(|service| *service == entry.service)
            && self.visible.as_ref().is_none_or(|visible| visible.contains(&entry.service))
            && self.host.as_ref().is_none_or(|host| host.eq_ignore_ascii_case(&entry.host))
            && self.path_prefix.as_ref().is_none_or(|prefix| entry.path.starts_with(prefix))
            && self.client.is_none_or(|client| entry.client.parse() == Ok(client))
            && self.request_id.as_ref().is_none_or(|id| *id == entry.request_id)
            && (self.statuses.is_empty()
                || self.statuses.iter().any(|range| range.contains(&entry.status)))
    }
}

/// A node's response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeAccessLog {
    /// With their positions, oldest first.
    pub entries: Vec<(u64, AccessLogEntry)>,
    /// The position up to which the log was searched.
    pub end: u64,
    /// Entries after the query's position that have been overwritten.
    pub dropped: u64,
}

/// The position up to which each node's log has been read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessLogCursor(pub BTreeMap<NodeId, u64>);

impl AccessLogCursor {
    /// The inverse of [`AccessLogCursor::encode`].
    #[must_use]
    pub fn parse(text: &str) -> Option<AccessLogCursor> {
        let positions = text.split_terminator('.').map(|item| {
            let (node, position) = item.split_once('-')?;
            Some((node.parse().ok()?, position.parse().ok()?))
        });
        positions.collect::<Option<_>>().map(AccessLogCursor)
    }

    /// Needs no escaping in a URL.
    #[must_use]
    pub fn encode(&self) -> String {
        let items: Vec<_> = self.0.iter().map(|(node, at)| format!("{node}-{at}")).collect();
        items.join(".")
    }

    /// Merges by time, and moves past the oldest `limit` entries, which it returns.
    pub fn advance(
        &mut self,
        logs: Vec<(NodeId, NodeAccessLog)>,
        limit: usize,
    ) -> Vec<(NodeId, AccessLogEntry)> {
        let mut merged = BTreeMap::new();
        for (node, log) in logs {
            self.0.insert(node, log.end);
            // A node's entries keep their order when its clock is set back.
            let mut time = Timestamp(0);
            for (position, entry) in log.entries {
                time = time.max(entry.time.0);
                merged.insert((time, node, position), entry);
            }
        }
        for (_, node, position) in merged.keys().skip(limit).rev() {
            self.0.insert(*node, position.saturating_sub(1));
        }
        merged.into_iter().take(limit).map(|((_, node, _), entry)| (node, entry)).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Id;

    proptest! {
        #[test]
        fn paging_returns_each_entry_once(
            times in prop::collection::vec(prop::collection::vec(0..9_u64, 0..9), 1..4),
            limit in 1..5_usize,
        ) {
            let logs: Vec<(NodeId, Vec<u64>)> = (1..).map(|id| NodeId(Id(id))).zip(times).collect();
            let (mut cursor, mut read) = (AccessLogCursor::default(), Vec::new());
            loop {
                let responses = logs.iter().map(|(node, times)| {
                    let after = cursor.0.get(node).copied().unwrap_or(0);
                    let entry = |time: &u64| AccessLogEntry {
                        time: Timestamp(*time).into(),
                        ..AccessLogEntry::default()
                    };
                    let all = (1..).zip(times.iter().map(entry));
                    let entries: Vec<_> = all.filter(|(at, _)| *at > after).take(limit).collect();
                    let end = entries.last().map_or(after, |(at, _)| *at);
                    (*node, NodeAccessLog { entries, end, dropped: 0 })
                });
                let page = cursor.advance(responses.collect(), limit);
                if page.is_empty() {
                    break;
                }
                read.extend(page);
                cursor = AccessLogCursor::parse(&cursor.encode()).expect("a cursor");
            }
            for (node, times) in logs {
                let own = read.iter().filter(|(from, _)| *from == node);
                prop_assert_eq!(own.map(|(_, entry)| entry.time.0.0).collect::<Vec<_>>(), times);
            }
        }
    }
}
