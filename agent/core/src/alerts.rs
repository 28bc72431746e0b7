//! Decides which conditions of a host need a person: disks that fill, certificates that expire.
//!
//! Every change of an alert is an entry in the managers' log, so the texts name thresholds and dates
//! instead of current values.

use model::Timestamp;
use model::api::Moment;
use model::object::HostAlert;

/// Percentages at which a file system is reported, and at which it is critical.
const DISK_WARNING: u8 = 90;
const DISK_CRITICAL: u8 = 98;
/// Percentage points that usage must fall below a threshold to end its alert.
const HYSTERESIS: u8 = 2;
/// How long before its expiry a certificate is reported at the earliest, in milliseconds.
const CERTIFICATE_NOTICE: u64 = 14 * 86_400_000;

/// The threshold that a file system has reached, given the one that it had reached before.
#[must_use]
pub fn disk_threshold(percent: u8, previous: Option<u8>) -> Option<u8> {
    [DISK_CRITICAL, DISK_WARNING].into_iter().find(|&threshold| {
        percent >= threshold || (previous >= Some(threshold) && percent > threshold - HYSTERESIS)
    })
}

/// Whether the engine's file system has no room for new tasks. The last percents of a large one still do.
#[must_use]
pub fn is_full(threshold: Option<u8>, free_bytes: u64, inodes_percent: u8) -> bool {
    threshold >= Some(DISK_CRITICAL) && (free_bytes < 1 << 30 || inodes_percent >= DISK_CRITICAL)
}

/// The alert for a file system that has reached a threshold; `resource` is `space` or `inodes`.
#[must_use]
pub fn disk(path: &str, resource: &str, threshold: u8) -> HostAlert {
    let critical = threshold >= DISK_CRITICAL;
    let state = if critical { "full" } else { "filling up" };
    HostAlert {
        critical,
        summary: format!(
            "the disk of {path} is {state}: it has reached {threshold}% of its {resource}"
        ),
        remedy:
            "Free space on that host. `docker system df` shows what uses it; `docker image prune` \
                 removes dangling images."
                .to_owned(),
    }
}

/// The alert for a certificate in the last 15% of its life. Nodes renew theirs by 80%.
#[must_use]
pub fn certificate(
    name: &str,
    (from, to): (Timestamp, Timestamp),
    now: Timestamp,
    remedy: &str,
) -> Option<HostAlert> {
    if now < from {
        let summary = format!(
            "{name} is not valid before {}: a clock is or was wrong",
            Moment(from).for_people()
        );
        return Some(HostAlert { critical: true, summary, remedy: remedy.to_owned() });
    }
    let notice = (to.since(from).0 / 100 * 15).min(CERTIFICATE_NOTICE);
    let critical = now >= to;
    let verb = if critical { "expired" } else { "expires" };
    (to.since(now).0 <= notice).then(|| HostAlert {
        critical,
        summary: format!("{name} {verb} at {}", Moment(to).for_people()),
        remedy: remedy.to_owned(),
    })
}

/// The alert for a clock that differs from the leader's by more than a minute.
#[must_use]
pub fn clock_skew(own: Timestamp, leader: Timestamp) -> Option<HostAlert> {
    let side = if own > leader { "ahead of" } else { "behind" };
    (own.0.abs_diff(leader.0) > 60_000).then(|| HostAlert {
        critical: false,
        summary: format!("the clock is more than a minute {side} the leading manager's"),
        remedy: "On both hosts: `timedatectl set-ntp true`. Certificates and the order of log lines depend on it.".to_owned(),
    })
}

/// The alert for an engine that does not respond.
#[must_use]
pub fn engine_down() -> HostAlert {
    HostAlert {
        critical: true,
        summary: "Docker Engine does not respond".to_owned(),
        remedy: "On that host: `systemctl status docker`, then `swarmctl doctor`.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_hovers_at_a_threshold_does_not_flap() {
        let mut reached = None;
        let seen = [89, 90, 89, 90, 98, 97, 96, 88, 89].map(|percent| {
            reached = disk_threshold(percent, reached);
            reached.unwrap_or(0)
        });
        assert_eq!(seen, [0, 90, 90, 90, 98, 98, 90, 0, 0]);
    }

    #[test]
    fn a_certificate_is_reported_only_when_its_renewal_is_overdue() {
        let day = |n: u64| Timestamp(n * 86_400_000);
        let at =
            |life, now| certificate("it", (day(0), day(life)), day(now), "").map(|a| a.critical);
        assert_eq!([at(90, 72), at(90, 77), at(90, 91)], [None, Some(false), Some(true)]);
        assert_eq!([at(3_650, 3_600), at(3_650, 3_640), at(6, 4)], [None, Some(false), None]);
    }

    #[test]
    fn clock_skew_counts_from_a_minute_in_either_direction() {
        let summary = |own| clock_skew(Timestamp(own), Timestamp(100_000)).map(|it| it.summary);
        assert_eq!((summary(40_000), summary(160_000)), (None, None));
        assert!(summary(39_000).is_some_and(|it| it.contains("behind")));
        assert!(summary(161_000).is_some_and(|it| it.contains("ahead")));
    }
}
