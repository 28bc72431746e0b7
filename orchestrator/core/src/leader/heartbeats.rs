//! Which frames may wait for the leader's next pass, and from when they count.
//!
//! Most frames of a quiet cluster are heartbeats that say nothing new, and do not wake the leader.
//! It takes them before every plan, so it declares no node lost that has sent one.

use model::object::Revision;
use model::wire::session::FromAgent;
use model::{Millis, Timestamp};

/// The leader takes a routine frame within this time.
pub const MAX_DEFERRAL: Millis = Millis(500);

/// Whether a frame wakes the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    Urgent,
    Routine,
}

/// Prioritises the frames of one session.
#[derive(Clone, Copy, Debug, Default)]
pub struct FrameClassifier {
    /// The revision that the last heartbeat reported.
    applied: Option<Revision>,
}

impl FrameClassifier {
    /// Must see every frame, in order.
    pub fn priority(&mut self, frame: &FromAgent) -> Priority {
        let FromAgent::Heartbeat { applied, back_within, awaited, renew: None, .. } = frame else {
            return Priority::Urgent;
        };
        let is_same = self.applied.replace(*applied) == Some(*applied);
        if is_same && back_within.is_none() && awaited.is_empty() {
            Priority::Routine
        } else {
            Priority::Urgent
        }
    }
}

/// When a frame that has waited counts as received. A wait beyond [`MAX_DEFERRAL`] was the leader's
/// own delay, which must not count against the node.
#[must_use]
pub fn received_at(now: Timestamp, waited: Millis) -> Timestamp {
    now - waited.min(MAX_DEFERRAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_heartbeat_without_news_is_routine() {
        let mut session = FrameClassifier::default();
        let mut of = |applied, back_within, awaited: &[model::ServiceId]| {
            let (applied, awaited) = (Revision(applied), awaited.iter().copied().collect());
            session.priority(&FromAgent::Heartbeat {
                seq: 1,
                applied,
                back_within,
                awaited,
                renew: None,
            })
        };
        assert_eq!(of(0, None, &[]), Priority::Urgent);
        assert_eq!(of(0, None, &[]), Priority::Routine);
        assert_eq!(of(5, None, &[]), Priority::Urgent);
        assert_eq!(of(5, None, &[Default::default()]), Priority::Urgent);
        assert_eq!(of(5, Some(Millis(1)), &[]), Priority::Urgent);
    }

    #[test]
    fn a_stalled_leader_does_not_age_a_heartbeat() {
        let now = Timestamp(10_000);
        assert_eq!(received_at(now, Millis(200)), Timestamp(9_800));
        assert_eq!(received_at(now, Millis(5_000)), now - MAX_DEFERRAL);
    }
}
