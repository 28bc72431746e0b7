//! The path to one node on one device: whether it works, its delay and MTU, and what to try next.

use std::net::SocketAddr;
use std::time::Duration;

use super::Probe;

/// The pause before a probe without a reply is repeated.
const RETRY: Duration = Duration::from_millis(500);
/// Unanswered probes in a row after which a path is down. With 2 % loss each way, chance does that
/// once in 400,000 probes.
const MAX_MISSES: u32 = 4;
/// A probe that took longer has waited for a handshake, and says nothing of the path as it is.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(2);
/// The sizes that are tried if a full packet does not arrive, in bytes.
const SMALLER_SIZES: [u32; 5] = [1_360, 1_280, 1_200, 1_024, MIN_SIZE];
/// The least that IPv4 must carry, in VXLAN.
const MIN_SIZE: u32 = 626;
/// The pause between attempts grows to this multiple, which stays below the 30 s for which a NAT
/// remembers an unanswered packet.
const MAX_BACKOFF: u32 = 4;
/// The most that WireGuard adds to a packet, with its padding.
const FRAMING: u64 = 48;
/// No reply is larger, in bytes. It has no padding.
const MAX_REPLY: u32 = 256;

/// The pauses between the probes of a path that works.
#[derive(Clone, Copy)]
pub(super) struct Intervals {
    pub in_use: Duration,
    pub idle: Duration,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Path {
    pub is_up: bool,
    pub round_trip: Duration,
    /// Where the device sends now. It follows the node's packets by itself.
    pub endpoint: Option<SocketAddr>,
    /// The last endpoint that worked.
    pub known: Option<SocketAddr>,
    /// It has carried other packets since the last probe.
    pub is_in_use: bool,
    /// What the device's count of sent bytes will be at most, if there are only probes.
    idle_bytes: u64,
    /// Endpoints that were tried since it last worked.
    attempts: u32,
    attempted_at: Option<Duration>,
    probed_at: Option<Duration>,
    /// Rounds of probes since the last reply.
    misses: u32,
    /// The largest size that was answered in each of the last rounds, newest first.
    sizes: [Option<u32>; 4],
    /// The MTU that was found with the previous key. It stands in for rounds that are still missing.
    inherited_mtu: Option<u32>,
}

impl Path {
    /// The same path with a new key.
    pub fn successor(&self) -> Path {
        Path { inherited_mtu: Some(self.mtu(u32::MAX)), ..Path::default() }
    }

    /// Forgets its measurements, but not the endpoint that worked.
    pub fn restart(&mut self) {
        *self = Path { known: self.known, inherited_mtu: self.inherited_mtu, ..Path::default() };
    }

    /// It is down, or about to be.
    pub fn is_doubtful(&self) -> bool {
        self.misses > MAX_MISSES / 2
    }

    /// Lower than `full` only if several rounds agree, because single probes get lost.
    pub fn mtu(&self, full: u32) -> u32 {
        let sizes = self.sizes.map(|size| size.or(self.inherited_mtu).unwrap_or(full));
        sizes.into_iter().max().unwrap_or(full).min(full)
    }

    /// Takes the device's count of the bytes that it has sent to the node.
    pub fn count(&mut self, sent: u64) {
        self.is_in_use |= sent > std::mem::replace(&mut self.idle_bytes, sent);
    }

    /// The sizes of the probes that are due.
    pub fn probes(&mut self, now: Duration, intervals: Intervals, full: u32) -> Vec<u32> {
        let is_fine = self.misses == 0 && self.sizes[0] == Some(full);
        let pause = match self.misses {
            1..=MAX_MISSES => RETRY,
            _ if is_fine && !self.is_in_use => intervals.idle,
            _ => intervals.in_use,
        };
        if self.probed_at.is_some_and(|at| now < at + pause) {
            return Vec::new();
        }
        self.is_up &= self.misses < MAX_MISSES;
        (self.probed_at, self.misses) = (Some(now), self.misses.saturating_add(1));
        self.is_in_use = false;
        let sizes = if self.is_up {
            let smaller = SMALLER_SIZES.into_iter().filter(|size| !is_fine && *size < full);
            std::iter::once(full).chain(smaller).collect()
        } else {
            self.sizes = Default::default();
            vec![MIN_SIZE]
        };
        self.idle_bytes += sizes.iter().map(|it| u64::from(*it) + FRAMING).sum::<u64>();
        sizes
    }

    /// Takes a request or a reply of the node.
    pub fn heard(&mut self, probe: &Probe, now: Duration) {
        // The endpoint works at least one way; another attempt would overwrite it.
        self.attempted_at = Some(now);
        self.idle_bytes += if probe.is_reply { 0 } else { u64::from(MAX_REPLY) + FRAMING };
        let round_trip =
            now.checked_sub(probe.sent_at).filter(|it| probe.is_reply && *it <= MAX_ROUND_TRIP);
        if !self.is_up {
            self.probed_at = None;
        }
        let Some(round_trip) = round_trip else { return };
        if std::mem::take(&mut self.misses) > 0 {
            self.sizes.rotate_right(1);
            self.sizes[0] = None;
        }
        self.sizes[0] = self.sizes[0].max(Some(probe.size.max(MIN_SIZE)));
        (self.is_up, self.round_trip, self.attempts) = (true, round_trip, 0);
    }

    /// Whether no endpoint has been set, and nothing heard.
    pub fn is_untried(&self) -> bool {
        self.attempted_at.is_none()
    }

    /// The candidate whose turn has come, if the path is down and the last attempt has had its time.
    pub fn attempt(
        &mut self,
        candidates: &[SocketAddr],
        pause: Duration,
        now: Duration,
    ) -> Option<SocketAddr> {
        let count = u32::try_from(candidates.len()).ok().filter(|count| *count > 0)?;
        let pause = pause * (self.attempts / count).clamp(1, MAX_BACKOFF);
        if self.is_up || self.attempted_at.is_some_and(|at| now < at + pause) {
            return None;
        }
        self.endpoint = Some(candidates[(self.attempts % count) as usize]);
        (self.attempted_at, self.probed_at) = (Some(now), None);
        self.attempts = self.attempts.saturating_add(1);
        self.endpoint
    }
}
