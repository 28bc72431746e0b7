//! The latest requests of a node, in a bounded buffer.

use std::collections::VecDeque;
use std::sync::Arc;

use model::api::{ACCESS_LOG_PAGE, AccessLogEntry};
use model::wire::access_log::{AccessLogQuery, NodeAccessLog};

const MAX_BYTES: usize = 32 << 20;
const CHUNK_ENTRIES: usize = 256;

/// Clones share their entries, so a search does not hold up requests.
#[derive(Clone, Debug)]
pub struct AccessLog {
    chunks: VecDeque<Arc<Vec<(u64, AccessLogEntry)>>>,
    bytes: usize,
    start: u64,
    end: u64,
}

impl AccessLog {
    /// Positions begin after `start`, which should be above those of an earlier process.
    #[must_use]
    pub fn new(start: u64) -> AccessLog {
        AccessLog { chunks: VecDeque::new(), bytes: 0, start, end: start }
    }

    /// Drops the oldest entries to make room.
    pub fn push(&mut self, entry: AccessLogEntry) {
        self.end += 1;
        self.bytes += size(&entry);
        match self.chunks.back_mut().filter(|chunk| chunk.len() < CHUNK_ENTRIES) {
            Some(chunk) => Arc::make_mut(chunk).push((self.end, entry)),
            None => self.chunks.push_back(Arc::new(vec![(self.end, entry)])),
        }
        if self.bytes > MAX_BYTES
            && let Some(oldest) = self.chunks.pop_front()
        {
            self.bytes -= oldest.iter().map(|(_, entry)| size(entry)).sum::<usize>();
        }
    }

    #[must_use]
    pub fn search(&self, query: &AccessLogQuery) -> NodeAccessLog {
        let limit = query.limit.min(ACCESS_LOG_PAGE);
        // Any other position is that of an earlier process.
        let known = query.after.filter(|after| (self.start..=self.end).contains(after));
        let after = known.unwrap_or(self.start);
        let unread = self.chunks.iter().filter(|chunk| chunk.last().is_some_and(|it| it.0 > after));
        let mut matching = unread
            .flat_map(|chunk| chunk.iter())
            .filter(|(position, entry)| *position > after && query.matches(entry));
        if query.after.is_none() {
            let mut entries: Vec<_> = matching.rev().take(limit).cloned().collect();
            entries.reverse();
            return NodeAccessLog { entries, end: self.end, dropped: 0 };
        }
        let entries = matching.by_ref().take(limit).cloned().collect();
        let oldest = self.chunks.front().and_then(|chunk| chunk.first()).map_or(0, |it| it.0);
        NodeAccessLog {
            entries,
            end: matching.next().map_or(self.end, |(position, _)| position - 1),
            dropped: known.map_or(0, |after| oldest.saturating_sub(after + 1)),
        }
    }
}

fn size(entry: &AccessLogEntry) -> usize {
    let AccessLogEntry {
        request_id, client, method, host, path, user_agent, service, task_id, ..
    } = entry;
    let texts = [request_id, client, method, host, path, user_agent, service, task_id];
    size_of::<(u64, AccessLogEntry)>() + texts.iter().map(|text| text.capacity()).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use super::*;

    fn positions(log: &AccessLog, after: Option<u64>) -> (Vec<u64>, u64) {
        let query = AccessLogQuery {
            after,
            limit: 2,
            statuses: vec![RangeInclusive::new(500, 599)],
            ..Default::default()
        };
        let found = log.search(&query);
        (found.entries.iter().map(|(position, _)| *position).collect(), found.end)
    }

    #[test]
    fn search_returns_the_tail_or_continues_after_a_position() {
        let mut log = AccessLog::new(10);
        for status in [500, 502, 200, 503, 200] {
            log.push(AccessLogEntry { status, ..AccessLogEntry::default() });
        }
        assert_eq!(positions(&log, None), (vec![12, 14], 15));
        assert_eq!(positions(&log, Some(13)), (vec![14], 15));
        for foreign in [0, 99] {
            assert_eq!(positions(&log, Some(foreign)), (vec![11, 12], 13));
        }
    }

    #[test]
    fn full_log_drops_the_oldest_and_tells_a_slow_reader() {
        let mut log = AccessLog::new(0);
        for _ in 0..40_000 {
            log.push(AccessLogEntry { path: "/".repeat(1_000), ..AccessLogEntry::default() });
            assert!(log.bytes <= MAX_BYTES);
        }
        let found = log.search(&AccessLogQuery { after: Some(5), limit: 1, ..Default::default() });
        assert!(found.dropped > 0);
        assert_eq!(found.entries[0].0, 5 + found.dropped + 1);
    }
}
