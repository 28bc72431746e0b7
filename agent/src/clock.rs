//! The host's time in the cluster's units.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use model::{Millis, Timestamp};
use nix::time::ClockId;

/// Milliseconds since 1970, never decreasing. A forward jump of the wall clock is followed (hosts
/// boot before they synchronise). After a backward jump the monotonic clock takes over, so that no
/// step is delayed.
#[must_use]
pub fn now() -> Timestamp {
    static BEGAN: OnceLock<Instant> = OnceLock::new();
    static AHEAD: AtomicU64 = AtomicU64::new(0);
    let Millis(passed) = BEGAN.get_or_init(Instant::now).elapsed().into();
    at(&AHEAD, passed, wall())
}

/// Milliseconds since 1970 by this host's clock, as it is set now: for certificates.
#[must_use]
pub fn wall() -> Timestamp {
    SystemTime::now().into()
}

/// Milliseconds since the host booted, as its containers see them too: for leases.
#[must_use]
pub fn uptime() -> Option<Timestamp> {
    let time = Duration::from(ClockId::CLOCK_BOOTTIME.now().ok()?);
    u64::try_from(time.as_millis()).ok().map(Timestamp)
}

/// `ahead`: by how much the wall clock was ahead of what has `passed`, at most.
fn at(ahead: &AtomicU64, passed: u64, wall: Timestamp) -> Timestamp {
    let here = wall.0.saturating_sub(passed);
    let most = ahead.fetch_max(here, Ordering::Relaxed).max(here);
    Timestamp(most.saturating_add(passed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_set_forward_is_followed_and_one_set_back_is_not() {
        let ahead = AtomicU64::new(0);
        assert_eq!(at(&ahead, 0, Timestamp(1_000)), Timestamp(1_000));
        assert_eq!(at(&ahead, 50, Timestamp(1_050)), Timestamp(1_050));
        assert_eq!(at(&ahead, 60, Timestamp(9_000)), Timestamp(9_000), "set forward");
        assert_eq!(at(&ahead, 70, Timestamp(10)), Timestamp(9_010), "set back");
    }
}
