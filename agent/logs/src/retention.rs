//! Bounds the store by age and size. Space is taken from the service that uses most.

use std::cmp::Reverse;
use std::time::Duration;
use std::{fs, io};

use crate::segment::{LogStore, Segment, if_found};

/// A segment counts as at least this many bytes, which bounds the number of files.
const MIN_COST: u64 = 16 << 10;

/// The limits of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub max_age: Duration,
    /// Of the sealed segments.
    pub max_bytes: u64,
}

impl LogStore {
    /// Removes sealed segments beyond the limits. `now` is in nanoseconds since 1970.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn prune(&self, retention: Retention, now: u64) -> io::Result<()> {
        let cost = |segment: &Segment| segment.bytes.max(MIN_COST);
        let is_expired = |last| Duration::from_nanos(now.saturating_sub(last)) > retention.max_age;
        let (mut services, mut removed) = (Vec::new(), Vec::new());
        let directories = self.directories()?;
        for directory in &directories {
            let mut segments = self.segments(directory)?;
            segments.retain(|it| it.last.is_some());
            removed.extend(segments.extract_if(.., |it| it.last.is_some_and(is_expired)));
            segments.sort_by_key(|it| Reverse(it.last));
            services.push((segments.iter().map(cost).sum::<u64>(), segments));
        }
        let mut total: u64 = services.iter().map(|(bytes, _)| bytes).sum();
        while total > retention.max_bytes
            && let Some((bytes, segments)) = services.iter_mut().max_by_key(|(bytes, _)| *bytes)
            && let Some(oldest) = segments.pop()
        {
            *bytes -= cost(&oldest);
            total -= cost(&oldest);
            removed.push(oldest);
        }
        for segment in removed {
            if_found(fs::remove_file(segment.path))?;
        }
        let _names = self.lock();
        // Fails for all but the empty ones.
        directories.iter().for_each(|directory| drop(fs::remove_dir(directory)));
        Ok(())
    }
}
