//! Leader discovery: dials all known managers in parallel and retries with back-off.
//!
//! An unresponsive manager blocks nothing: the others are retried while its call is pending.

use std::collections::{BTreeMap, BTreeSet};

use model::{Millis, Timestamp};

use super::SessionContext;

/// The timeout for a manager's first frame. It can be long, because it blocks nothing.
const RESPONSE_TIMEOUT: Millis = Millis(5_000);
/// After this time a manager is dialled again: a host that was partitioned or off may never answer
/// the earlier call.
const REDIAL_DELAY: Millis = Millis(1_400);
/// The initial and the maximum delay between rounds. Up to 100% jitter is added, because all agents
/// of a cluster may be searching.
const PAUSE: (Millis, Millis) = (Millis(50), Millis(1_500));
/// The delay before the first round doubles with each session in a row that did not last, up to this.
/// A healthy node must be back before it counts as silent: of the default 2 s, a heartbeat period and
/// this delay with its jitter leave more than a second for the call.
const MAX_RECONNECT_DELAY: Millis = Millis(200);
/// If newer addresses are known, those from join time are dialled only from this round on: two
/// addresses of one manager would open two sessions with it.
const JOIN_ADDRESSES_ROUND: u32 = 2;

/// The state of leader discovery; idle during a session.
#[derive(Clone, Debug, Default)]
pub(super) struct LeaderSearch {
    calls: BTreeMap<u64, Call>,
    numbered: u64,
    /// Dialled in this round, so that two managers that redirect to each other cause no loop.
    dialled: BTreeSet<String>,
    /// Named by managers that do not lead.
    heard_of: BTreeSet<String>,
    /// The leader when the connection broke. The orders omit a demoted manager, but it leads until
    /// another can take over.
    led: Option<String>,
    round: u32,
    pause: Millis,
    reconnect_delay: Millis,
    next_at: Timestamp,
    chance: u64,
}

#[derive(Clone, Debug)]
struct Call {
    address: String,
    began: Timestamp,
}

impl LeaderSearch {
    pub fn new(chance: u64, now: Timestamp) -> LeaderSearch {
        let mut search = LeaderSearch { chance, ..LeaderSearch::default() };
        search.begin(now, true, None);
        search
    }

    /// Starts or restarts the search: immediately after a stable session, else with back-off. `led`
    /// may still be the leader.
    pub fn begin(&mut self, now: Timestamp, was_good: bool, led: Option<String>) {
        self.led = led;
        let longer = self.reconnect_delay.doubled(1).min(MAX_RECONNECT_DELAY);
        self.reconnect_delay = if was_good { PAUSE.0 } else { longer };
        self.pause = self.reconnect_delay;
        self.round = 0;
        self.dialled.clear();
        self.heard_of.clear();
        self.rest(now);
    }

    /// Cancels all calls and returns their numbers.
    pub fn end(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.calls).into_keys().collect()
    }

    /// Removes a call that was answered or has failed, and returns its address.
    pub fn take(&mut self, call: u64) -> Option<String> {
        self.calls.remove(&call).map(|call| call.address)
    }

    /// Handles a non-leader's response. Its leader is dialled immediately unless already tried in
    /// this round; the other managers it lists, in the next round.
    pub fn redirect(
        &mut self,
        leader: Option<String>,
        managers: impl Iterator<Item = String>,
        now: Timestamp,
    ) -> Option<(u64, String)> {
        self.heard_of.extend(managers);
        leader.and_then(|address| self.call(&address, now))
    }

    /// The calls to begin now.
    pub fn due(&mut self, host: &SessionContext<'_>, joined: &[String]) -> Vec<(u64, String)> {
        let now = host.now;
        if now < self.next_at {
            return Vec::new();
        }
        self.dialled.clear();
        let mut all: BTreeSet<&String> = host.managers.values().collect();
        let heard_of = std::mem::take(&mut self.heard_of);
        let led = self.led.take();
        all.extend(heard_of.iter().chain(&led));
        if all.is_empty() || self.round >= JOIN_ADDRESSES_ROUND {
            all.extend(joined);
        }
        let calls = all.into_iter().filter_map(|address| self.call(address, now)).collect();
        self.heard_of = heard_of;
        self.round += 1;
        self.rest(now);
        calls
    }

    /// Calls that were not answered in time.
    pub fn overdue(&mut self, now: Timestamp) -> Vec<u64> {
        let late = self.calls.extract_if(.., |_, call| call.began + RESPONSE_TIMEOUT <= now);
        late.map(|(number, _)| number).collect()
    }

    /// When the next round is due.
    pub fn next_at(&self) -> Timestamp {
        self.next_at
    }

    /// When the next call will have waited for too long.
    pub fn overdue_at(&self) -> Option<Timestamp> {
        self.calls.values().map(|call| call.began + RESPONSE_TIMEOUT).min()
    }

    fn call(&mut self, address: &str, now: Timestamp) -> Option<(u64, String)> {
        let fresh = |call: &Call| call.address == *address && now.since(call.began) < REDIAL_DELAY;
        let waiting = self.calls.values().any(fresh);
        if !self.dialled.insert(address.to_owned()) || waiting {
            return None;
        }
        self.numbered += 1;
        let address = address.to_owned();
        self.calls.insert(self.numbered, Call { address: address.clone(), began: now });
        Some((self.numbered, address))
    }

    /// The next round comes after the pause, the one after it later.
    fn rest(&mut self, now: Timestamp) {
        // SplitMix64 (Steele, Lea, Flood 2014).
        self.chance = self.chance.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut drawn = self.chance;
        drawn = (drawn ^ (drawn >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        drawn = (drawn ^ (drawn >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.next_at = now + self.pause + Millis((drawn ^ (drawn >> 31)) % (self.pause.0 + 1));
        self.pause = self.pause.doubled(1).min(PAUSE.1);
    }
}
