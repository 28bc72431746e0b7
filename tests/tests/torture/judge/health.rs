//! Compares what `status` and the webhook said with what visitors saw.

use anyhow::{Result, ensure};

use crate::clients::Write;
use crate::monitor::{Record, Status};

const OUTAGE_MS: i64 = 120_000;
/// Most requests must fail in each part this long, so that a shorter outage does not count.
const PART_MS: i64 = 40_000;
/// An outage is only as long as its first and last failed request are apart, give or take this.
const EDGE_MS: i64 = 6_000;
/// After all has worked for this long, nothing is critical.
pub const REST_MS: i64 = 45_000;

fn sent_in(writes: &[Write], from_ms: i64, to_ms: i64) -> impl Iterator<Item = &Write> {
    writes.iter().filter(move |it| it.ended_ms >= from_ms && it.sent_ms <= to_ms)
}

fn is_outage(writes: &[Write], to_ms: i64) -> bool {
    let from_ms = to_ms - OUTAGE_MS;
    let failed =
        |from_ms, to_ms| sent_in(writes, from_ms, to_ms).filter(|it| !it.is_acknowledged).count();
    let mut parts = (0..OUTAGE_MS / PART_MS).map(|index| from_ms + index * PART_MS);
    parts.all(|it| 2 * failed(it, it + PART_MS) > sent_in(writes, it, it + PART_MS).count())
        && failed(from_ms, from_ms + EDGE_MS) > 0
        && failed(to_ms - EDGE_MS, to_ms) > 0
}

/// If most of a service's requests have failed for two minutes since `since_ms`, `status` is not
/// healthy and the webhook has heard of it. A cluster without a leader can say neither.
pub fn check_outages(
    service: &str,
    writes: &[Write],
    record: &Record,
    since_ms: i64,
) -> Result<()> {
    let ends = record.statuses.iter().map(|it| it.at_ms).filter(|it| it - OUTAGE_MS >= since_ms);
    for to_ms in ends.filter(|it| is_outage(writes, *it)) {
        let during = |length_ms: i64| {
            record.statuses.iter().filter(move |it| (to_ms - length_ms..=to_ms).contains(&it.at_ms))
        };
        let judged =
            during(OUTAGE_MS).filter(|it| it.health.is_some() && it.wanted.contains(service));
        if 10 * judged.count() < 9 * during(OUTAGE_MS).count() {
            continue;
        }
        ensure!(
            during(PART_MS).any(|it| it.health.is_some() && !it.is_exit_code_zero),
            "most requests failed for two minutes, and status exited with 0"
        );
        ensure!(
            record.alerts_ms.iter().any(|it| (since_ms..=to_ms).contains(it)),
            "most requests failed for two minutes, and the webhook heard nothing"
        );
    }
    Ok(())
}

/// `writes` are those of all services.
pub fn check_rest(writes: &[Write], status: &Status) -> Result<()> {
    let has_worked =
        sent_in(writes, status.at_ms - REST_MS, status.at_ms).all(|it| it.is_acknowledged);
    ensure!(status.health.is_some(), "all hosts are up, and status does not answer");
    ensure!(
        !has_worked || status.critical.is_empty(),
        "all has worked for {} s, and status is critical: {}",
        REST_MS / 1000,
        status.critical.join(" ")
    );
    Ok(())
}

/// Since `since_ms`, every `status` has exited with 0, and the webhook has heard of no problem.
pub fn check_quiet(record: &Record, since_ms: i64) -> Result<()> {
    let statuses = Vec::from_iter(record.statuses.iter().filter(|it| it.at_ms >= since_ms));
    let failed = Vec::from_iter(statuses.iter().filter(|it| !it.is_exit_code_zero));
    ensure!(!statuses.is_empty(), "status was never asked");
    ensure!(
        failed.is_empty(),
        "status failed {} of {} times, first with {:?}",
        failed.len(),
        statuses.len(),
        failed[0]
    );
    ensure!(record.alerts_ms.iter().all(|it| *it < since_ms), "the webhook heard of a problem");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A request each second for five minutes.
    fn writes(fails: fn(i64) -> bool) -> Vec<Write> {
        let write = |it| Write {
            id: 0,
            sent_ms: it * 1000,
            ended_ms: it * 1000,
            is_acknowledged: !fails(it),
        };
        (0..300).map(write).collect()
    }

    fn record(health: Option<&str>, alerts_ms: &[i64]) -> Record {
        let status = |second: i64| Status {
            at_ms: second * 1000,
            health: health.map(str::to_owned),
            is_exit_code_zero: health == Some("healthy"),
            wanted: ["web".to_owned()].into(),
            ..Status::default()
        };
        Record { statuses: (0..300).map(status).collect(), alerts_ms: alerts_ms.into() }
    }

    #[test]
    fn long_outage_needs_both_status_and_webhook() {
        let passes = |fails, record| check_outages("web", &writes(fails), &record, 0).is_ok();
        let two_hosts_of_three: fn(i64) -> bool = |it| it > 50 && it % 3 != 0;
        assert!(!passes(two_hosts_of_three, record(Some("healthy"), &[100_000])));
        assert!(!passes(two_hosts_of_three, record(Some("critical"), &[])));
        assert!(passes(two_hosts_of_three, record(Some("critical"), &[100_000])));
        assert!(passes(two_hosts_of_three, record(None, &[])));
        assert!(passes(|it| it % 3 == 0, record(Some("healthy"), &[])));
        assert!(passes(|it| (50..150).contains(&it), record(Some("healthy"), &[])));
    }

    #[test]
    fn quiet_is_broken_by_either_status_or_webhook() {
        assert!(check_quiet(&record(Some("healthy"), &[5]), 10).is_ok());
        assert!(check_quiet(&record(Some("healthy"), &[15]), 10).is_err());
        assert!(check_quiet(&record(Some("degraded"), &[]), 10).is_err());
        assert!(check_quiet(&Record::default(), 10).is_err());
    }

    #[test]
    fn critical_status_needs_a_recent_failure() {
        let status = Status {
            at_ms: 299_000,
            health: Some("critical".into()),
            critical: vec!["down".into()],
            ..Status::default()
        };
        assert!(check_rest(&writes(|it| it == 200), &status).is_err());
        assert!(check_rest(&writes(|it| it == 280), &status).is_ok());
    }
}
