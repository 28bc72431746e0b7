//! What the requests to a new version prove: that it is good, that it is worse, or nothing yet.

use model::Millis;
use model::object::AnswerVerdict;
use model::wire::traffic::{OUTAGE_ERRORS, RequestStats};

use super::analysis::{Finding, error_rate, test};

/// What may be added to the old error rate. Wider than a canary's, because nobody has chosen it.
const MARGIN: f64 = 0.05;
/// The most that is allowed after old requests without an error, however few they were.
const MAX_MARGIN: f64 = 0.15;
/// So many requests describe a version.
pub(super) const SAMPLE: u64 = 20;
/// An update waits for so many whole answers, for so long.
const FIRST_ANSWERS: (u64, Millis) = (12, Millis::from_secs(10));
/// By then the proxy has counted the first long responses.
const LONG_ANSWER: Millis = Millis::from_secs(18);
/// How long an update waits for any answer while requests are open.
const MAX_SILENCE: Millis = Millis::from_secs(45);
/// How long a doubt lasts without further requests, and with them.
const DOUBT: Millis = Millis::from_secs(30);
const MAX_DOUBT: Millis = Millis::from_secs(90);

/// The requests to the new version.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    pub(super) all: RequestStats,
    /// The part that came after the warm-up.
    pub(super) warm: RequestStats,
    /// The part since the last round with too many errors.
    streak: RequestStats,
    /// Those that are not counted yet, and those of them that are kept waiting.
    pub(super) open: u64,
    pub(super) overdue: u64,
    /// If another service takes the requests: those that it kept waiting at the end of the warm-up.
    /// They may be from the time without a task, so they delay a verdict and prove nothing.
    pub(super) backlog: Option<u64>,
    /// The service has clients, so answers can be expected.
    pub(super) has_traffic: bool,
}

/// The highest error rate that is no worse than `old`. The fewer its requests, the more is allowed:
/// about half without any.
fn allowed(old: &RequestStats) -> f64 {
    let (errors, requests) = (old.errors as f64, old.requests as f64 + 2.0);
    let rate = (errors + 1.0) / requests;
    let limit = rate + 2.0 * (errors * (1.0 - rate).max(0.0)).sqrt() / requests + MARGIN;
    if old.errors == 0 && old.requests > 0 { limit.min(MAX_MARGIN) } else { limit }
}

pub(super) fn figures(requests: u64, errors: u64) -> RequestStats {
    RequestStats { requests, errors, ..RequestStats::default() }
}

impl Evidence {
    /// Adds the requests that were counted in one round.
    pub(super) fn add(&mut self, round: &RequestStats, old: &RequestStats) {
        self.all.add(round, None);
        self.streak.add(round, None);
        if error_rate(round) > allowed(old) {
            self.streak = RequestStats::default();
        }
    }

    /// The verdict, and the figures behind it. `usual` is the share of requests that the old version
    /// kept waiting. `age` is the time since the first answer, or since a later start of a task.
    pub(super) fn judge(
        &self,
        old: &RequestStats,
        usual: f64,
        age: Millis,
    ) -> (AnswerVerdict, RequestStats) {
        let Evidence { all, warm, streak, .. } = self;
        let overdue = if usual < 0.5 { self.overdue } else { 0 };
        let of_ended = |it: &RequestStats, bad: u64| test(it, bad as f64, allowed(old));
        let of_begun = |it: &RequestStats, bad: u64| {
            test(&figures(it.requests + overdue, 0), bad as f64, allowed(old) + usual)
        };
        let begun = figures(all.requests + overdue, all.errors + overdue);
        let overall = of_begun(all, begun.errors).max(of_ended(all, all.errors));
        let backlog = self.backlog.unwrap_or(0);
        let lately = of_ended(warm, warm.errors.saturating_sub(backlog));
        let is_cleared =
            streak.requests >= SAMPLE && lately.max(of_begun(streak, overdue)) == Finding::Fine;
        let is_suspect = !is_cleared
            && (overall.max(lately) != Finding::Fine || error_rate(all) > error_rate(old) + MARGIN);

        let lasting = (warm.errors + overdue).saturating_sub(backlog);
        let goes_on =
            lasting >= OUTAGE_ERRORS && lately.max(of_begun(warm, lasting)) != Finding::Fine;
        // A quiet site has too few requests for the test.
        let never_answers = begun.errors >= begun.requests.max(OUTAGE_ERRORS)
            && lasting > 0
            && error_rate(old) < 0.5;
        let is_over = age >= if warm.requests + overdue > 0 { MAX_DOUBT } else { DOUBT };
        let has_not_recovered = of_begun(all, overdue) == Finding::Worse
            || (self.backlog.is_none() && all.errors >= all.requests);
        let is_worse = never_answers
            || (overall == Finding::Worse && (goes_on || (is_over && has_not_recovered)));
        if lately == Finding::Worse || (is_suspect && age >= DOUBT && is_worse) {
            return (
                AnswerVerdict::Worse,
                if overall == Finding::Worse || never_answers { begun } else { warm.clone() },
            );
        }

        let shown = if is_cleared {
            streak.clone()
        } else if overdue == 0 && warm.requests > warm.errors {
            warm.clone()
        } else {
            begun
        };
        let is_in_doubt = (is_suspect && !is_over) || age < self.time_for_answers();
        (if is_in_doubt { AnswerVerdict::Doubtful } else { grade(&shown) }, shown)
    }

    /// The age before which the lack of errors means nothing.
    fn time_for_answers(&self) -> Millis {
        match self.all.requests {
            0 if self.open > 0 => MAX_SILENCE,
            0 if self.has_traffic => DOUBT,
            ended if self.open as f64 > ended as f64 * MARGIN => LONG_ANSWER,
            ended if (1..FIRST_ANSWERS.0).contains(&ended) => FIRST_ANSWERS.1,
            _ => Millis(0),
        }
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
    /// An error, a cut, a late cut, stalls with a hasty and a patient client, and a download.
    const COURSES: [Course; 6] = [
        ERROR,
        (100, true, false),
        (12_000, true, false),
        (5_000, true, true),
        (600_000, true, true),
        (15_000, false, false),
    ];

    /// A request begins in each `gap`, and one in `every` takes `course`. All fail until `cold`.
    fn fails(
        mut seed: u64,
        gap: u64,
        every: u64,
        course: Course,
        has_proxy: bool,
        cold: u64,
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
        for number in 0..130_000_u64 / gap {
            let at = routed_at + number * gap + random(gap);
            let own = if u64::is_multiple_of(number + 1, every) { course } else { GOOD };
            requests.push((at, if at < cold { ERROR } else { own }));
        }
        let mut evidence = Evidence { has_traffic: true, ..Evidence::default() };
        let (mut now, mut answered_at) = (0, None);
        loop {
            let (last, mut round) = (now, RequestStats::default());
            now += if random(4) == 3 { 6_000 } else { 2_000 };
            (evidence.open, evidence.overdue) = (0, 0);
            for &(at, (span, has_failed, is_silent)) in requests.iter().filter(|it| it.0 <= now) {
                if at + span > now {
                    evidence.open += 1;
                    evidence.overdue += u64::from(is_silent && at + 1_500 <= now);
                } else if at + span > last {
                    round.record(1.0, has_failed);
                }
            }
            evidence.add(&round, &old);
            if last >= 20_000 {
                evidence.warm.add(&round, None);
            } else {
                evidence.backlog = has_proxy.then_some(evidence.overdue);
            }
            answered_at = answered_at.or((round.requests > 0).then_some(now));
            let (verdict, _) = evidence.judge(&old, 0.0, Millis(now - answered_at.unwrap_or(0)));
            if verdict != AnswerVerdict::Doubtful && now >= 5_000 {
                return verdict == AnswerVerdict::Worse;
            }
        }
    }

    #[test]
    fn update_fails_exactly_if_its_requests_keep_failing() {
        let mut seed = 0;
        for gap in [2_000, 1_000, 200, 50] {
            for (every, course) in [0, 3, 1].into_iter().flat_map(|n| COURSES.map(|it| (n, it))) {
                let starts = [(false, 0), (false, 8_000), (true, 0), (true, 8_000)];
                for (has_proxy, cold) in starts.into_iter().flat_map(|it| [it; 2]) {
                    seed += 1;
                    let found = fails(seed, gap, every, course, has_proxy, cold);
                    assert_eq!(found, every > 0 && course.1, "seed {seed}");
                }
            }
        }
    }
}
