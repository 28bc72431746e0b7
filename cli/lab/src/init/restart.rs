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

/// The action after an exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    StayDown,
    /// Start again after this pause, with this many quick failures in a row.
    Start {
        pause: Duration,
        failures: u32,
    },
}

/// Decides what to do after an unexpected exit.
pub(super) fn next(policy: Policy, end: End, lived: Duration, failures: u32) -> Next {
    if policy == Policy::UnlessItEndsWell && end == End::Code(0) {
        return Next::StayDown;
    }
    let failures = if lived >= STABLE_AFTER { 1 } else { failures + 1 };
    let doubled = INITIAL_BACKOFF * 2u32.pow((failures - 1).min(10));
    Next::Start { pause: doubled.min(MAX_BACKOFF), failures }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOMENT: Duration = Duration::from_millis(3);

    #[test]
    fn an_agent_that_ends_well_stays_down_and_an_engine_does_not() {
        assert_eq!(next(Policy::UnlessItEndsWell, End::Code(0), MOMENT, 0), Next::StayDown);
        assert_ne!(next(Policy::Always, End::Code(0), MOMENT, 0), Next::StayDown);
    }

    #[test]
    fn pauses_double_up_to_a_limit() {
        let mut failures = 0;
        let mut pauses = Vec::new();
        for _ in 0..8 {
            let Next::Start { pause, failures: now } =
                next(Policy::UnlessItEndsWell, End::Signal(9), MOMENT, failures)
            else {
                panic!("must start again")
            };
            failures = now;
            pauses.push(pause.as_millis());
        }
        assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 5000, 5000]);
    }

    #[test]
    fn a_long_life_is_forgiven() {
        let next = next(Policy::Always, End::Code(1), STABLE_AFTER, 7);
        assert_eq!(next, Next::Start { pause: INITIAL_BACKOFF, failures: 1 });
    }
}
