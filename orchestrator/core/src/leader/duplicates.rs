//! Tells a clone of a node from its restarted agent.
//!
//! Both arrive while the node may still have a session. Only beside a clone does that session go on.

use std::collections::BTreeMap;

use model::wire::session::AgentInstance;
use model::{Millis, Timestamp};

/// Frames of an agent that has ended are read sooner than this.
const IN_FLIGHT: Millis = Millis::from_secs(1);
const MAX_CHALLENGERS: usize = 64;

/// The agent that has a node's session.
#[derive(Debug)]
pub struct Holder {
    instance: Option<AgentInstance>,
    pub heard_at: Timestamp,
    /// When each other agent first asked for it.
    challengers: BTreeMap<u64, Timestamp>,
}

/// What to do with a hello.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Accept,
    /// The agent calls again.
    Undecided,
    Duplicate,
}

impl Holder {
    /// A session begins.
    #[must_use]
    pub fn new(instance: Option<AgentInstance>, now: Timestamp) -> Holder {
        Holder { instance, heard_at: now, challengers: BTreeMap::new() }
    }
}

/// A holder that has been silent for `silence` loses its session.
pub fn judge(
    holder: Option<&mut Holder>,
    caller: Option<AgentInstance>,
    silence: Millis,
    now: Timestamp,
) -> Verdict {
    let Some(caller) = caller else { return Verdict::Accept };
    if caller.is_duplicate {
        return Verdict::Duplicate;
    }
    let is_rival = |it: &&mut Holder| {
        it.instance.is_some_and(|it| it.id != caller.id) && now.since(it.heard_at) < silence
    };
    let Some(holder) = holder.filter(is_rival) else { return Verdict::Accept };
    if holder.challengers.len() >= MAX_CHALLENGERS {
        holder.challengers.pop_first();
    }
    let since = *holder.challengers.entry(caller.id).or_insert(now);
    if holder.heard_at > since + IN_FLIGHT { Verdict::Duplicate } else { Verdict::Undecided }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_is_a_clone_only_if_the_session_outlives_its_first_call() {
        let agent = |id, is_duplicate| Some(AgentInstance { id, is_duplicate });
        let (mut holder, silence) = (Holder::new(agent(1, false), Timestamp(0)), Millis(5_000));
        for (heard_at, now, id, verdict) in [
            (0, 100, 1, Verdict::Accept),
            (0, 100, 2, Verdict::Undecided),
            (2_000, 2_100, 2, Verdict::Duplicate),
            // The original, after a reboot.
            (2_000, 3_000, 3, Verdict::Undecided),
            (2_000, 7_000, 3, Verdict::Accept),
        ] {
            holder.heard_at = Timestamp(heard_at);
            assert_eq!(
                judge(Some(&mut holder), agent(id, false), silence, Timestamp(now)),
                verdict
            );
        }
        assert_eq!(judge(None, agent(2, true), silence, Timestamp(9_000)), Verdict::Duplicate);
    }
}
