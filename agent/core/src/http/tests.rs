//! Streams of requests against tasks that fail in different ways, on a simulated clock.

use model::routing::{RateLimit, Upstream};
use model::spec::Labels;
use model::{Id, Millis, NodeId, TaskId, Timestamp};

use super::AttemptOutcome::{Failure, Success, Unreached};
use super::*;
use crate::net::routes::BackendLocation;

const CANARY: usize = 4;

/// Four stable tasks and a canary.
fn balancer(canary_percent: u8, circuit_breaker: bool) -> Balancer {
    let place = BackendLocation::Node { node: NodeId(Id(1)), address: [192, 0, 2, 1].into() };
    let task = |n: usize| (TaskId(Id(n as u128)), place);
    let service = HttpService {
        name: "web".to_owned(),
        upstream: Upstream { circuit_breaker, ..Upstream::of(&Labels::new()) },
        extends_hold: false,
        ends_event_streams: false,
        stable: (0..CANARY).map(task).collect(),
        canary: vec![task(CANARY)],
        canary_percent,
        canary_header: None,
    };
    Balancer::new(service, 0, Timestamp(0))
}

/// The attempts per task, with 100 requests a second.
fn run(
    balancer: &mut Balancer,
    seconds: std::ops::Range<u64>,
    respond: impl Fn(usize) -> AttemptOutcome,
) -> [u64; 5] {
    let mut attempts = [0; 5];
    for now in (seconds.start * 1_000..seconds.end * 1_000).step_by(10).map(Timestamp) {
        let (preference, mut tried) = (balancer.admit(false, None), Vec::new());
        while let Choice::Task(task, _) = balancer.choose(preference, &tried, now) {
            let outcome = respond(task.0.0 as usize);
            attempts[task.0.0 as usize] += 1;
            balancer.record(task, outcome, 1.0, now);
            if outcome == Success || outcome == Failure && !balancer.take_retry(tried.len() as u32)
            {
                break;
            }
            tried.push(task);
        }
    }
    attempts
}

#[test]
fn a_canary_gets_exactly_its_share_whatever_fails() {
    for percent in 0..=100 {
        for (stable, canary) in
            [(Success, Success), (Success, Failure), (Unreached, Success), (Failure, Unreached)]
        {
            let attempts = run(&mut balancer(percent, false), 0..2, |task| {
                if task == CANARY { canary } else { stable }
            });
            assert_eq!(attempts[CANARY], 2 * u64::from(percent), "{stable:?} {canary:?}");
        }
    }
}

#[test]
fn an_outlier_is_tried_after_growing_pauses_and_returns_when_it_has_recovered() {
    let mut balancer = balancer(0, false);
    let attempts = run(&mut balancer, 0..60, |task| if task == 0 { Failure } else { Success });
    assert_eq!(attempts, [5 + 4, 2_000, 2_000, 2_000, 0], "trials after 2, 4, 8 and 16 s");
    run(&mut balancer, 60..63, |_| Success);
    assert_eq!(run(&mut balancer, 63..64, |_| Success), [25, 25, 25, 25, 0]);
}

#[test]
fn when_all_fail_retries_stay_in_their_budget_and_half_of_the_tasks_in_use() {
    let attempts = run(&mut balancer(0, false), 0..60, |_| Failure);
    assert!((7_200..=7_300).contains(&attempts.iter().sum::<u64>()), "{attempts:?}");
    assert!(attempts.iter().all(|count| *count < 3_700), "{attempts:?}");
}

#[test]
fn an_open_circuit_lets_only_trials_through_and_closes_again() {
    let mut balancer = balancer(0, true);
    assert_eq!(run(&mut balancer, 0..60, |_| Failure), [9, 9, 9, 9, 0]);
    let preference = balancer.admit(false, None);
    assert_eq!(balancer.choose(preference, &[], Timestamp(60_000)), Choice::CircuitOpen);
    assert_eq!(run(&mut balancer, 63..64, |_| Success), [25, 25, 25, 25, 0]);
}

#[test]
fn weights_hold_over_short_runs() {
    for start in [0, 77, u64::MAX - 100] {
        let mut counts = [0_u32; 3];
        (start..start + 100)
            .for_each(|turn| counts[by_weight(&[95, 0, 5], turn).expect("one")] += 1);
        assert!(counts[1] == 0 && counts[2].abs_diff(5) <= 2, "{counts:?}");
    }
    assert_eq!(by_weight(&[0, 0], 1), None);
}

#[test]
fn a_client_gets_its_burst_and_then_its_rate_however_many_others_come() {
    let limit = RateLimit { requests: 10, period: Millis(1_000), burst: 3, header: None };
    let mut limiter = RateLimiter::default();
    let passed = (0..=1_000).filter(|now| {
        assert!(
            (1..=120)
                .all(|other| limiter.admit(now * 120 + other, &limit, Timestamp(*now)).is_ok())
        );
        limiter.admit(0, &limit, Timestamp(*now)).is_ok()
    });
    assert_eq!(passed.count(), 13);
    assert_eq!(limiter.admit(0, &limit, Timestamp(1_040)), Err(Millis(60)));
}

#[test]
fn request_with_the_header_never_falls_back() {
    let mut balancer = balancer(0, false);
    let (preference, tried) = (balancer.admit(true, None), [TaskId(Id(CANARY as u128))]);
    assert_eq!(balancer.choose(preference, &tried, Timestamp(0)), Choice::Exhausted);
}

#[test]
fn sticky_clients_move_to_the_canary_by_its_share_and_stay() {
    let (mut balancer, canary) = (balancer(25, false), TaskId(Id(CANARY as u128)));
    let mut cookies = [TaskId(Id(0)); 40];
    for client in (0..40).cycle().take(4_000) {
        let preference = balancer.admit(false, Some(cookies[client]));
        let Choice::Task(task, _) = balancer.choose(preference, &[], Timestamp(0)) else {
            panic!("no task");
        };
        assert!(task == cookies[client] || task == canary);
        cookies[client] = task;
    }
    assert_eq!(cookies.iter().filter(|task| **task == canary).count(), 10);
}

#[test]
fn failures_of_long_ago_are_no_part_of_an_outage() {
    let (mut balancer, task) = (balancer(0, false), TaskId(Id(0)));
    (0..3).for_each(|_| balancer.count(task, Failure, 1.0, Timestamp(0)));
    assert_eq!(balancer.failing_for(Timestamp(9_000)), Some(Millis(9_000)));
    let later = Timestamp(3_600_000);
    assert_eq!(balancer.failing_for(later), None);
    balancer.count(task, Failure, 1.0, later);
    assert_eq!(balancer.failing_for(later), None);
}
