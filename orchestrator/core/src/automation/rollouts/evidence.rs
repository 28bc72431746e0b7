//! What the requests to a new version prove: that it is good, that it is worse, or nothing yet.
//!
//! It is a sequential test against one allowed error rate. Any request can speak for the version, but
//! only those that began after its warm-up can speak against it.

use model::object::AnswerVerdict;
use model::wire::traffic::{OUTAGE_ERRORS, RequestStats};
use model::{Millis, Timestamp};

use super::analysis::{Finding, error_rate, test};

/// What may be added to the old error rate. Wider than a canary's, because nobody has chosen it.
const MARGIN: f64 = 0.05;
/// The most that is allowed after old requests without an error, however few they were.
const MAX_MARGIN: f64 = 0.15;
/// A version passes with so many errors fewer than are allowed. That takes about 40 good answers,
/// and one that fails every eighth request gets there in one update of a hundred.
const LEAD: f64 = 2.25;
/// How long a task that answers needs to show its usual behaviour, also in long responses.
pub(super) const WARM_UP: Millis = Millis::from_secs(20);
/// How long a running task may take to answer at all.
pub(super) const SLOW_START: Millis = Millis::from_secs(60);
/// The test ends after so long without a request, or so long after the warm-up.
const MAX_SILENCE: Millis = Millis::from_secs(30);
const MAX_DOUBT: Millis = Millis::from_secs(90);

/// One reading of the requests to the new version.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// Those that were counted since the last reading, and the part of tasks that were warm by then.
    pub(super) ended: RequestStats,
    pub(super) warm: RequestStats,
    /// Those that are not counted yet, and those of them that are kept waiting.
    pub(super) open: u64,
    pub(super) overdue: u64,
    /// All tasks were warm.
    pub(super) is_warm: bool,
}

/// The requests to the new version.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    pub(super) all: RequestStats,
    /// The part that began after the warm-up.
    warm: RequestStats,
    /// The most errors that one round has added to it.
    burst: u64,
    /// The last part that has stayed within the allowed rate, and its start.
    streak: RequestStats,
    streak_since: Option<Timestamp>,
    open: u64,
    /// The last readings, the newest first. One alone may show a hiccup of the host.
    overdue: [u64; 4],
    /// How many of these may be left from the warm-up.
    backlog: Option<u64>,
    /// When requests last waited for the first good answer.
    held_at: Timestamp,
    active_at: Timestamp,
    /// The requests pass another service too, so answers do not tell when the new tasks begin to serve.
    pub(super) is_indirect: bool,
    /// The service has clients, so answers can be expected.
    pub(super) has_traffic: bool,
}

/// The highest error rate that is no worse than `old`. The fewer its requests, the more is allowed:
/// about half without any.
pub(super) fn allowed(old: &RequestStats) -> f64 {
    let rate = error_rate(old);
    let deviation = (old.errors as f64 * (1.0 - rate).max(0.0)).sqrt();
    let limit = rate + (2.0 * deviation + 0.5) / (old.requests as f64 + 1.0) + MARGIN;
    if old.errors == 0 && old.requests > 0 { limit.min(MAX_MARGIN) } else { limit }
}

pub(super) fn figures(requests: u64, errors: u64) -> RequestStats {
    RequestStats { requests, errors, ..RequestStats::default() }
}

impl Evidence {
    /// When the warm-up ends for a task that runs since `start`.
    pub(super) fn warm_at(&self, start: Timestamp) -> Timestamp {
        let latest = start + SLOW_START;
        if self.is_indirect { latest } else { self.held_at.clamp(start, latest) + WARM_UP }
    }

    pub(super) fn has_open_requests(&self) -> bool {
        self.open + self.overdue[0] > 0
    }

    /// Puts off the warm-up while requests wait for the first good answer, this round's too.
    pub(super) fn note_waits(&mut self, round: &Round, now: Timestamp) {
        let waiting = if self.all.requests == 0 { round.open } else { round.overdue };
        if waiting > 0 && self.all.errors >= self.all.requests {
            self.held_at = now;
        }
    }

    pub(super) fn add(&mut self, round: &Round, old: &RequestStats, now: Timestamp) {
        if round.ended.requests + round.open + round.overdue > 0 {
            self.active_at = now;
        }
        self.open = round.open;
        self.overdue.rotate_right(1);
        self.overdue[0] = round.overdue;

        let backlog = self.backlog.filter(|_| round.is_warm).unwrap_or(round.overdue);
        self.backlog = Some(backlog.min(round.overdue));
        let RequestStats { requests, errors, .. } = round.warm;
        let excused = backlog.saturating_sub(round.overdue).min(errors);
        self.warm.add(&figures(requests.saturating_sub(excused), errors - excused), None);
        self.burst = self.burst.max(errors - excused);

        self.all.add(&round.ended, None);
        self.streak.add(&round.ended, None);
        self.streak_since = self.streak_since.or((round.ended.requests > 0).then_some(now));
        if error_rate(&self.streak) > allowed(old) {
            (self.streak, self.streak_since) = (RequestStats::default(), Some(now));
        }
    }

    /// The verdict, and the figures behind it. `usual` is the share of requests that the old version
    /// kept waiting. `start` is that of the newest task, or of the measuring if that is later.
    pub(super) fn judge(
        &self,
        old: &RequestStats,
        usual: f64,
        start: Timestamp,
        now: Timestamp,
    ) -> (AnswerVerdict, RequestStats) {
        let (limit, overdue) = (allowed(old), self.overdue[0]);
        // Waiting requests count as errors where they clearly exceed the usual share.
        let with = |ended: &RequestStats, waiting: u64| {
            let expected = 1.5 * usual * (ended.requests + waiting) as f64;
            let stalled = waiting.saturating_sub(expected.ceil() as u64);
            figures(ended.requests + stalled, ended.errors + stalled)
        };
        let all = with(&self.all, overdue);
        let is_over = now >= self.active_at.max(start) + MAX_SILENCE
            || now >= self.warm_at(start) + MAX_DOUBT;

        // At first any open request may yet fail.
        let is_early = !is_over
            && now < self.streak_since.map_or(start + SLOW_START, |it| it.max(start) + WARM_UP);
        let lead = |ended: &RequestStats| {
            let it = with(ended, if is_early { self.open.max(overdue) } else { overdue });
            it.requests as f64 * limit - it.errors as f64
        };
        let awaits_more = is_early && self.has_traffic;
        let passed =
            if lead(&self.all) >= LEAD || (!awaits_more && error_rate(&all) <= error_rate(old)) {
                Some(all.clone())
            } else {
                // A streak has many tries, so it needs a longer lead.
                (lead(&self.streak) >= 2.0 * LEAD).then(|| self.streak.clone())
            };

        let stuck = self.overdue.into_iter().min().unwrap_or(0);
        let served = self.warm.requests.saturating_sub(self.warm.errors);
        // Clients that hang since the warm-up send nothing further, so in the end they count.
        let backlog = if is_over && served < stuck { 0 } else { self.backlog.unwrap_or(0) };
        let warm = with(&self.warm, stuck.saturating_sub(backlog));
        let finding = test(&warm, warm.errors as f64, limit);
        // A quiet site has too few requests for a proof. One burst may be a single page view.
        let is_likely = if warm.requests > 0 {
            finding != Finding::Fine && warm.errors >= OUTAGE_ERRORS.max(self.burst + 1)
        } else {
            // The clients have left during the warm-up, after errors up to the last.
            self.streak.requests == 0
                && self.streak_since >= Some(self.held_at.max(start) + WARM_UP)
                && test(&all, all.errors as f64, limit) == Finding::Worse
        };
        let may_be_gap =
            self.is_indirect && (self.held_at > start || self.active_at < start + WARM_UP);
        let hangs = stuck > 0 && now >= start + SLOW_START + WARM_UP;
        let never_answers = all.errors >= all.requests.max(OUTAGE_ERRORS)
            && error_rate(old) < 0.5
            && (warm.errors > 1 || hangs || (is_over && !may_be_gap));
        let is_bad = never_answers || (is_over && is_likely);
        if finding == Finding::Worse || (passed.is_none() && is_bad) {
            return (AnswerVerdict::Worse, if error_rate(&all) > limit { all } else { warm });
        }

        // Where nobody had to wait before, a request that waits now may be on a page that hangs.
        let is_decided = is_over || (passed.is_some() && (usual > 0.0 || overdue == 0));
        let shown = passed.unwrap_or(if served > 0 { with(&self.warm, overdue) } else { all });
        (if is_decided { grade(&shown) } else { AnswerVerdict::Doubtful }, shown)
    }
}

/// The verdict on figures that fail no update.
pub(super) fn grade(stats: &RequestStats) -> AnswerVerdict {
    match stats.requests {
        0 => AnswerVerdict::Unobserved,
        _ if error_rate(stats) <= MARGIN => AnswerVerdict::Good,
        _ => AnswerVerdict::Poor,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many milliseconds a request takes, whether it then fails, and whether it is silent.
    type Course = (u64, bool, bool);

    const GOOD: Course = (20, false, false);
    const ERROR: Course = (10, true, false);
    const LEFT: Course = (5_000, true, true);
    /// An error, a cut, a late cut, stalls with a hasty and a patient client, and a download.
    const COURSES: [Course; 6] = [
        ERROR,
        (100, true, false),
        (12_000, true, false),
        LEFT,
        (600_000, true, true),
        (15_000, false, false),
    ];

    /// A request begins in each `gap`, and one in `every` takes `course`. Until `cold` all take `boot`.
    fn fails(
        mut seed: u64,
        gap: u64,
        every: u64,
        course: Course,
        has_proxy: bool,
        (cold, boot): (u64, Course),
    ) -> bool {
        let mut random = |below: u64| {
            seed = seed
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % below
        };
        let old = figures([12, 100][random(2) as usize], 0);
        let (routed_at, held) = if has_proxy { (0, 20_000 / gap) } else { (random(3) * 10_000, 0) };
        let mut requests: Vec<(u64, Course)> =
            (0..held).map(|_| (0, (random(45_000), random(2) == 0, true))).collect();
        for number in 0..200_000_u64 / gap {
            let at = routed_at + number * gap + random(gap);
            let own = if u64::is_multiple_of(number + 1, every) { course } else { GOOD };
            requests.push((at, if at < cold { boot } else { own }));
        }
        let mut evidence =
            Evidence { has_traffic: true, is_indirect: has_proxy, ..Evidence::default() };
        let mut now = 0;
        loop {
            let (last, mut round) = (now, Round::default());
            now += if random(4) == 3 { 6_000 } else { 2_000 };
            for &(at, (span, has_failed, is_silent)) in requests.iter().filter(|it| it.0 <= now) {
                if at + span > now {
                    round.open += 1;
                    round.overdue += u64::from(is_silent && at + 1_500 <= now);
                } else if at + span > last {
                    round.ended.record(1.0, has_failed);
                }
            }
            evidence.note_waits(&round, Timestamp(now));
            if evidence.warm_at(Timestamp(0)) <= Timestamp(last) {
                (round.warm, round.is_warm) = (round.ended.clone(), true);
            }
            evidence.add(&round, &old, Timestamp(now));
            let (verdict, _) = evidence.judge(&old, 0.0, Timestamp(0), Timestamp(now));
            if verdict != AnswerVerdict::Doubtful && now >= 5_000 {
                return verdict == AnswerVerdict::Worse;
            }
        }
    }

    #[test]
    fn errors_behind_a_proxy_fail_an_update_though_its_clients_leave_early() {
        let old = figures(100, 0);
        let mut evidence = Evidence { is_indirect: true, ..Evidence::default() };
        for second in 0..40 {
            let round = Round { ended: figures(1, u64::from(second > 0)), ..Round::default() };
            evidence.add(&round, &old, Timestamp(second * 1_000));
        }
        let (verdict, _) = evidence.judge(&old, 0.0, Timestamp(0), Timestamp(70_000));
        assert_eq!(verdict, AnswerVerdict::Worse);
    }

    #[test]
    fn one_page_view_during_a_restart_behind_a_proxy_fails_no_update() {
        let old = figures(100, 0);
        let mut evidence = Evidence { is_indirect: true, ..Evidence::default() };
        evidence.add(&Round { ended: figures(3, 3), ..Round::default() }, &old, Timestamp(4_000));
        let (verdict, _) = evidence.judge(&old, 0.0, Timestamp(0), Timestamp(40_000));
        assert_eq!(verdict, AnswerVerdict::Poor);
    }

    #[test]
    fn one_error_in_eight_fails_an_update_and_one_in_a_hundred_does_not() {
        for gap in [1_000, 200, 50] {
            for (every, has_proxy) in [(8, false), (8, true), (100, false), (100, true)] {
                for seed in 0..4 {
                    assert_eq!(fails(seed, gap, every, ERROR, has_proxy, (0, ERROR)), every == 8);
                }
            }
        }
    }

    #[test]
    fn update_fails_exactly_if_its_requests_keep_failing() {
        let mut seed = 0;
        for gap in [2_000, 1_000, 200, 50] {
            for (every, course) in [0, 3, 1].into_iter().flat_map(|n| COURSES.map(|it| (n, it))) {
                let starts = [
                    (false, (0, ERROR)),
                    (false, (8_000, ERROR)),
                    (true, (0, ERROR)),
                    (true, (8_000, ERROR)),
                    (false, (50_000, LEFT)),
                    (true, (50_000, LEFT)),
                    (true, (30_000, ERROR)),
                ];
                for (has_proxy, cold) in starts.into_iter().flat_map(|it| [it; 2]) {
                    seed += 1;
                    let found = fails(seed, gap, every, course, has_proxy, cold);
                    assert_eq!(found, every > 0 && course.1, "seed {seed}");
                }
            }
        }
    }
}
