//! Finds one page of lines, with one segment in memory at a time.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::time::Instant;

use model::Timestamp;
use model::access::matches_pattern;
use model::api::LogEntry;
use model::wire::logs::{LogMatches, LogPosition, LogSearch};

use crate::filter::Filter;
use crate::segment::{LogStore, PREFIX, Segment, escape, names_of, time_of};

/// What a line takes in a response beside its text, in bytes.
const LINE_OVERHEAD: usize = 64;

impl LogStore {
    /// # Errors
    /// An invalid pattern, a file that cannot be read, or the deadline.
    pub fn search(&self, search: &LogSearch, deadline: Instant) -> io::Result<LogMatches> {
        let (filter, mut segments) = (Filter::new(search)?, self.select(search)?);
        // The page then fills early, and narrows the times that are of interest.
        if search.newest {
            segments.sort_by_key(|(_, it)| Reverse(it.last.unwrap_or(u64::MAX)));
        } else {
            segments.sort_by_key(|(_, it)| it.first);
        }
        let mut page = Page { search, lines: BTreeMap::new(), bytes: 0, end: None };
        let mut buffer = Vec::new();
        for (service, segment) in &segments {
            let times = page.times();
            if segment.first > *times.end()
                || segment.last.is_some_and(|last| last < *times.start())
            {
                continue;
            }
            if Instant::now() > deadline {
                return Err(io::Error::other(
                    "the search takes too long; name a service or a shorter time",
                ));
            }
            segment.read(&mut buffer)?;
            filter.lines(&buffer).for_each(|line| page.offer(service, segment, line));
        }
        let mut lines = Vec::from_iter(page.lines);
        if search.newest {
            lines.reverse();
        }
        Ok(LogMatches { lines, more: page.end.is_some(), known: !segments.is_empty() })
    }

    /// The segments that the search selects by name, each with its service.
    fn select(&self, search: &LogSearch) -> io::Result<Vec<(String, Segment)>> {
        let LogSearch { name, stacks, .. } = search;
        let (task, name, mut found) = (name.parse().ok(), escape(name), Vec::new());
        for directory in self.directories()? {
            let Some((stack, service)) = names_of(&directory) else { continue };
            if stacks.as_ref().is_some_and(|all| !all.iter().any(|it| matches_pattern(it, stack))) {
                continue;
            }
            let is_whole = ["", stack, service].contains(&&*name);
            let slot = name.strip_prefix(service).and_then(|rest| rest.strip_prefix('.'));
            if is_whole || slot.is_some() || task.is_some() {
                let mut segments = self.segments(&directory)?;
                segments.retain(|it| is_whole || slot == Some(&it.slot) || task == Some(it.task));
                found.extend(segments.into_iter().map(|it| (service.to_owned(), it)));
            }
        }
        Ok(found)
    }
}

/// The lines nearest to the cursor that were seen so far.
struct Page<'a> {
    search: &'a LogSearch,
    lines: BTreeMap<LogPosition, LogEntry>,
    bytes: usize,
    /// The nearest line that did not fit.
    end: Option<LogPosition>,
}

impl Page<'_> {
    /// Wanted lines lie strictly between these.
    fn bounds(&self) -> (Option<LogPosition>, Option<LogPosition>) {
        if self.search.newest {
            (self.end, self.search.cursor)
        } else {
            (self.search.cursor, self.end)
        }
    }

    fn times(&self) -> RangeInclusive<u64> {
        let (nanos, (after, before)) =
            (|at: Timestamp| at.0.saturating_mul(1_000_000), self.bounds());
        let from = self.search.since.map_or(0, nanos).max(after.map_or(0, |it| it.nanos));
        from..=self.search.until.map_or(u64::MAX, nanos).min(before.map_or(u64::MAX, |it| it.nanos))
    }

    fn offer(&mut self, service: &str, segment: &Segment, line: &[u8]) {
        let Some(nanos) = time_of(line).filter(|nanos| self.times().contains(nanos)) else {
            return;
        };
        let (position, (after, before)) =
            (LogPosition { nanos, task: segment.task }, self.bounds());
        if after >= Some(position) || before.is_some_and(|before| before <= position) {
            return;
        }
        let entry = LogEntry {
            service: service.to_owned(),
            slot: segment.slot.clone(),
            stderr: line[PREFIX - 2] == b'e',
            text: String::from_utf8_lossy(&line[PREFIX..]).into_owned(),
            ..LogEntry::default()
        };
        self.bytes += entry.text.len() + LINE_OVERHEAD;
        self.lines.insert(position, entry);
        while self.lines.len() > self.search.limit
            || (self.bytes > self.search.max_bytes && self.lines.len() > 1)
        {
            let farthest =
                if self.search.newest { self.lines.pop_first() } else { self.lines.pop_last() };
            let Some((position, entry)) = farthest else { break };
            self.bytes -= entry.text.len() + LINE_OVERHEAD;
            self.end = Some(position);
        }
    }
}
