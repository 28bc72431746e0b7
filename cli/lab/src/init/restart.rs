//! The restart policy for a host's programs.

use std::time::Duration;

/// The pause after a first failure; each further one doubles it.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
/// No pause is longer.
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// A program that ran this long has not failed to start; its failures are counted again.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// How an exit is interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Policy {
    /// It should never end.
    Always,
    /// Exit code 0 means that it is done and wants to stay down.
    UnlessItEndsWell,
}

/// How a program ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Code(i32),
    Signal(i32),
}

/// The pause after an unexpected exit; `None` to stay down. Counts quick `failures` in a row.
pub(super) fn pause(
    policy: Policy,
    end: End,
    ran: Duration,
    failures: &mut u32,
) -> Option<Duration> {
    if policy == Policy::UnlessItEndsWell && end == End::Code(0) {
        return None;
    }
    *failures = if ran >= STABLE_AFTER { 1 } else { *failures + 1 };
    Some(MAX_BACKOFF.min(INITIAL_BACKOFF * 2u32.pow((*failures - 1).min(10))))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOMENT: Duration = Duration::from_millis(3);

    #[test]
    fn an_agent_that_ends_well_stays_down_and_an_engine_does_not() {
        assert_eq!(pause(Policy::UnlessItEndsWell, End::Code(0), MOMENT, &mut 0), None);
        assert_ne!(pause(Policy::Always, End::Code(0), MOMENT, &mut 0), None);
    }

    #[test]
    fn pauses_double_up_to_a_limit() {
        let mut failures = 0;
        let mut pauses = Vec::new();
        for _ in 0..8 {
            let pause = pause(Policy::UnlessItEndsWell, End::Signal(9), MOMENT, &mut failures);
            pauses.push(pause.expect("must start again").as_millis());
        }
        assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 5000, 5000]);
    }

    #[test]
    fn a_long_life_is_forgiven() {
        let mut failures = 7;
        let pause = pause(Policy::Always, End::Code(1), STABLE_AFTER, &mut failures);
        assert_eq!((pause, failures), (Some(INITIAL_BACKOFF), 1));
    }
}
