//! Tests of the schedule and the verdicts of probes, in simulated time.

use model::probe::{LABEL_PREFIX, parse};

use super::*;

struct Run {
    prober: Prober,
    now: Timestamp,
}

impl Run {
    fn new(settings: &str, status: ProbeStatus) -> Run {
        let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
        let labels = pairs.map(|(key, value)| (format!("{LABEL_PREFIX}{key}"), value.into()));
        let probes = parse(&labels.collect()).expect("valid labels");
        Run { prober: Prober::new(probes, status), now: Timestamp(1_000) }
    }

    /// Lets time pass; returns the probes that ran.
    fn advance(&mut self, millis: u64, outcome: &ProbeOutcome) -> Vec<ProbeKind> {
        let (end, mut ran) = (self.now + Millis(millis), Vec::new());
        while let Some(at) = self.prober.wake_at().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            let (kind, _) = self.prober.take_due(self.now).expect("due");
            self.prober.finish(kind, outcome.clone(), self.now);
            ran.push(kind);
        }
        self.now = end;
        ran
    }

    fn after(&mut self, millis: u64, outcome: &ProbeOutcome) -> &'static str {
        self.advance(millis, outcome);
        match self.prober.status().verdict {
            ProbeVerdict::Starting(_) => "starting",
            ProbeVerdict::Ready => "ready",
            ProbeVerdict::Unready(_) => "unready",
            ProbeVerdict::Failed(_) => "failed",
        }
    }
}

const PASS: &ProbeOutcome = &ProbeOutcome::Passed;
const FAIL: &ProbeOutcome = &ProbeOutcome::Failed(String::new());
const FAULT: &ProbeOutcome = &ProbeOutcome::Fault(String::new());
const HOUR: u64 = 3_600_000;
const ALL: &str = "startup.tcp=1 readiness.tcp=1 liveness.tcp=1";

#[test]
fn probes_are_quick_until_the_first_success() {
    for start_takes in [0, 700, HOUR] {
        let mut run = Run::new("readiness.tcp=1 readiness.interval=30s", ProbeStatus::starting());
        assert_eq!(run.after(start_takes, FAIL), "starting");
        assert_eq!(run.after(1_000, PASS), "ready");
        assert_eq!(run.advance(60_000, PASS).len(), 2);
    }
}

#[test]
fn readiness_counts_outcomes_in_a_row_and_never_fails_a_task() {
    let mut run = Run::new("readiness.tcp=1 readiness.successes=2", ProbeStatus::starting());
    assert_eq!(run.after(0, PASS), "ready");
    assert_eq!(run.after(4_000, FAIL), "ready");
    assert_eq!(run.after(2_000, PASS), "ready");
    assert_eq!(run.after(4_000, FAIL), "ready");
    assert_eq!(run.after(2_000, FAIL), "unready");
    assert_eq!(run.after(HOUR, FAIL), "unready");
    assert_eq!(run.after(2_000, PASS), "unready");
    assert_eq!(run.after(2_000, PASS), "ready");
}

#[test]
fn liveness_gives_its_full_time_before_and_after_the_first_success() {
    for (first, meanwhile) in [(PASS, "ready"), (FAIL, "starting")] {
        let mut run = Run::new("liveness.tcp=1", ProbeStatus::starting());
        run.advance(0, first);
        assert_eq!(run.after(29_999, FAIL), meanwhile);
        assert_eq!(run.after(1_000, FAIL), "failed");
        assert_eq!(run.advance(HOUR, PASS), []);
    }
}

#[test]
fn startup_holds_the_others_back_for_its_period() {
    for (last, verdict) in [(PASS, "ready"), (FAIL, "failed")] {
        let mut run = Run::new(ALL, ProbeStatus::starting());
        assert!(run.advance(299_000, FAIL).iter().all(|kind| *kind == ProbeKind::Startup));
        assert_eq!(run.after(2_000, last), verdict);
        assert!(!run.advance(60_000, PASS).contains(&ProbeKind::Startup));
    }
}

#[test]
fn faults_of_the_agent_and_jumps_of_the_clock_change_no_verdict() {
    let mut run = Run::new(ALL, ProbeStatus::starting());
    assert_eq!(run.after(HOUR, FAULT), "starting");
    run.now = run.now + Millis(HOUR);
    assert_eq!(run.after(5_000, FAIL), "starting");
    assert_eq!(run.after(1_000, PASS), "ready");
    assert_eq!(run.after(HOUR, FAULT), "ready");
    assert!(run.prober.status().fault.is_some());
    run.advance(10_000, PASS);
    assert_eq!(run.prober.status().fault, None);
}

#[test]
fn a_restarted_agent_keeps_the_verdict_and_counts_from_zero() {
    let mut run = Run::new(ALL, ProbeStatus::starting());
    run.advance(0, PASS);
    run.advance(4_000, FAIL);
    let mut run = Run::new(ALL, run.prober.status().clone());
    assert_eq!(run.after(2_000, FAIL), "ready");
    assert_eq!(run.after(2_000, FAIL), "unready");
}

#[test]
fn the_status_stays_the_same_while_two_probes_fail() {
    let mut run = Run::new("readiness.tcp=1 liveness.tcp=2", ProbeStatus::starting());
    run.advance(5_000, FAIL);
    let verdict = &run.prober.status().verdict;
    assert!(matches!(verdict, ProbeVerdict::Starting(why) if why.starts_with("readiness")));
}

#[test]
fn grpc_messages_are_written_and_read() {
    assert_eq!(grpc::request("ab"), b"\0\0\0\0\x04\x0a\x02ab");
    assert_eq!(grpc::request(&"a".repeat(200))[..8], [0, 0, 0, 0, 203, 0x0a, 0xc8, 1]);
    let with_unknown_field = b"\0\0\0\0\x05\x12\x01x\x08\x01";
    assert_eq!(grpc::judge(Some(0), with_unknown_field), Ok(()));
    assert!(grpc::judge(Some(14), with_unknown_field).is_err());
    for cut in 0..with_unknown_field.len() {
        assert!(grpc::judge(Some(0), &with_unknown_field[..cut]).is_err());
    }
}
