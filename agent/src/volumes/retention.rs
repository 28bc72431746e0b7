//! Decides whether a new snapshot counts as good, and which snapshots of a series are kept.

use std::collections::BTreeSet;

use jiff::ZonedDateTime;
use jiff::tz::TimeZone;
use model::Millis;
use model::api::BackupSnapshot;
use model::automation::Retention;
use model::object::SnapshotState;
use model::wire::volumes::Comparison;

/// Smaller losses are usual, as in a directory of settings.
pub(super) const MIN_LOSS: u64 = 32 << 10;
/// More than the log of a database without keys has, with its manifest and a snapshot.
const EMPTY_LOG: u64 = 1 << 10;
/// How long a snapshot stays that was asked for, or is the last of a timeline, whatever follows it.
const MANUAL_LIFETIME: Millis = Millis::from_secs(7 * 86_400);

/// Why `new` may lack what the last good snapshot has. `all` are the repository's, oldest first.
/// Those of another cluster count until this one has its own, so that a new cluster is noticed
/// which has started without the data.
pub(super) fn suspicion(
    new: &BackupSnapshot,
    all: &[BackupSnapshot],
    comparison: &Comparison,
) -> Option<String> {
    let good = all.iter().filter(|it| it.subject == new.subject && it.state.is_good());
    let restored = all.iter().find(|it| Some(&it.id) == comparison.restored.as_ref());
    let last = restored.or(good.max_by_key(|it| it.cluster_id == new.cluster_id))?;
    let shrunk = |what: &str, before: u64, now: u64| {
        let loss = before.saturating_sub(now);
        let percent = (u128::from(loss) * 100).div_ceil(before.max(1).into());
        let is_comparable = last.dump_owner.is_some() == new.dump_owner.is_some();
        (is_comparable && percent > comparison.max_shrink.into() && (loss >= MIN_LOSS || now == 0))
            .then(|| format!("{what} has {now} bytes, and had {before} in snapshot {:.8}", last.id))
    };
    let of_volume = |name: &String| {
        // It may have been renamed.
        let point = new.mount_points.get(name);
        let former =
            last.mount_points.iter().find(|it| Some(it.1) == point).map_or(name, |it| it.0);
        let generations = new.generations.get(name).zip(last.generations.get(former));
        let had_files = size(last, former).unwrap_or(last.bytes) > 0;
        if had_files && generations.is_some_and(|(now, before)| now.data != before.data) {
            return Some(format!("{name} has other data than it had in snapshot {:.8}", last.id));
        }
        let now = size(new, name)?;
        if now >= EMPTY_LOG && comparison.compacted.iter().any(|it| it.0 == *name) {
            return None;
        }
        shrunk(name, size(last, former)?, now)
    };
    let of_all = || shrunk("it", last.bytes, new.bytes).filter(|_| comparison.compacted.is_empty());
    new.volumes.keys().find_map(of_volume).or_else(of_all)
}

/// A snapshot of a single volume records only its total.
fn size(snapshot: &BackupSnapshot, volume: &String) -> Option<u64> {
    let is_only = snapshot.volumes.keys().eq([volume]);
    snapshot.sizes.get(volume).copied().or(is_only.then_some(snapshot.bytes))
}

/// Whether `old` has saved the same volumes in the same way, under one of the `former` subjects.
pub(super) fn is_inherited(old: &BackupSnapshot, new: &BackupSnapshot, former: &[String]) -> bool {
    former.contains(&old.subject)
        && old.dump_owner.is_some() == new.dump_owner.is_some()
        && old.volumes.keys().all(|it| new.volumes.contains_key(it))
}

/// Those of a cluster's snapshots that share a retention with `new`. One of a former subject does
/// only if `new` is good, and descends from all of its data.
pub(super) fn series_of(
    new: &BackupSnapshot,
    all: &[BackupSnapshot],
    former: &[String],
) -> Vec<BackupSnapshot> {
    let is_superseded = |old: &BackupSnapshot| {
        old.volumes.keys().all(|name| {
            let both = new.generations.get(name).zip(old.generations.get(name));
            old.sizes.get(name) == Some(&0)
                || both.is_some_and(|(new, old)| new.data == old.data && new.includes(old))
        })
    };
    let own = all.iter().filter(|it| {
        it.subject == new.subject
            || new.state.is_good() && is_inherited(it, new, former) && is_superseded(it)
    });
    own.cloned().collect()
}

/// The ids of those to forget, after `new` was added to its `series`, which is oldest first.
///
/// `restic forget` has one policy for all, under which a manual or suspect snapshot would take the
/// place of a good one. So the scheduled and the good ones are also counted by themselves.
pub(super) fn expired<'a>(
    series: &'a [BackupSnapshot],
    new: &BackupSnapshot,
    keep: Retention,
    zone: &TimeZone,
) -> Vec<&'a str> {
    // A clock that was ahead has left snapshots that seem newer than this one.
    let counted = || series.iter().rev().filter(|it| it.time.0 <= new.time.0);
    let good = || counted().filter(|it| it.state.is_good());
    let mut kept = BTreeSet::from([new.id.as_str()]);
    for all in [
        Vec::from_iter(good().filter(|it| !it.manual)),
        Vec::from_iter(good()),
        Vec::from_iter(counted()),
    ] {
        kept.extend(by_policy(&all, keep, zone));
    }
    // The service may have stopped saving a volume, or have other data in it.
    let mut latest: Vec<&BackupSnapshot> = Vec::new();
    for old in good() {
        let mut filled = old.volumes.keys().filter(|it| old.sizes.get(*it) != Some(&0));
        if filled.any(|name| !latest.iter().any(|later| covers(later, old, name))) {
            latest.push(old);
        }
    }
    kept.extend(latest.into_iter().map(|it| it.id.as_str()));
    // The last one before a restore has the writes that this has given up.
    let mut timelines = BTreeSet::new();
    let recent = counted().filter(|it| {
        let ids = Vec::from_iter(it.generations.values().map(|it| it.timeline.id));
        let is_last = it.state.is_good() && timelines.insert(ids);
        (it.manual || is_last) && new.time.0.since(it.time.0) < MANUAL_LIFETIME
    });
    let verified = counted().find(|it| it.state == SnapshotState::Verified);
    kept.extend(recent.chain(verified).map(|it| it.id.as_str()));
    counted().map(|it| it.id.as_str()).filter(|it| !kept.contains(it)).collect()
}

/// Whether `later` has saved the data that `old` has in this volume. Without ids, the name decides.
fn covers(later: &BackupSnapshot, old: &BackupSnapshot, name: &str) -> bool {
    let saved = old.generations.get(name);
    later.volumes.keys().any(|own| match saved.zip(later.generations.get(own)) {
        // A clone has the same id, on a timeline of its own.
        Some((saved, it)) => {
            it.data == saved.data && (own == name || it.timeline.id == saved.timeline.id)
        }
        None => own == name,
    })
}

/// As restic counts: the newest of each of the last periods that have any, and the oldest of all
/// while periods are left. `all` is newest first.
fn by_policy<'a>(all: &[&'a BackupSnapshot], keep: Retention, zone: &TimeZone) -> Vec<&'a str> {
    type Period = fn(&ZonedDateTime) -> (i16, i16);
    let periods: [(u64, Period); 3] = [
        (keep.daily, |it| (it.year(), it.day_of_year())),
        (keep.weekly, |it| {
            (it.date().iso_week_date().year(), it.date().iso_week_date().week().into())
        }),
        (keep.monthly, |it| (it.year(), it.month().into())),
    ];
    let local = |it: &BackupSnapshot| {
        let time = jiff::Timestamp::from_millisecond(it.time.0.0.cast_signed());
        time.unwrap_or_default().to_zoned_datetime(zone.clone())
    };
    let mut kept = Vec::from_iter(all.iter().take(keep.last as usize));
    for (count, period) in periods {
        let newest = all.chunk_by(|a, b| period(&local(a)) == period(&local(b))).map(|it| &it[0]);
        kept.extend(newest.chain(all.last()).take(count as usize));
    }
    kept.into_iter().map(|it| it.id.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use model::api::Moment;
    use model::object::generation::Generation;
    use model::storage::VolumeName;
    use model::{Id, Timestamp};

    use super::*;

    /// Each word is an hour since 1970, with a letter if it is manual, suspect or verified.
    fn series(words: &str) -> Vec<BackupSnapshot> {
        let snapshot = |word: &str| BackupSnapshot {
            id: word.to_owned(),
            time: Moment(Timestamp(
                word.trim_matches(char::is_alphabetic).parse::<u64>().expect("hours") * 3_600_000,
            )),
            manual: word.contains('m'),
            state: match word.chars().last() {
                Some('s') => SnapshotState::Suspect,
                Some('v') => SnapshotState::Verified,
                _ => SnapshotState::Uploaded,
            },
            ..BackupSnapshot::default()
        };
        words.split(' ').map(snapshot).collect()
    }

    #[test]
    fn manual_and_suspect_snapshots_displace_no_good_one() {
        let keep = Retention { last: 1, daily: 2, weekly: 0, monthly: 0 };
        for (words, forgotten) in [
            ("2 26 27 50", "26 2"),
            ("2 3 4", "3"),
            ("2 26 28m", ""),
            ("2 26m 27m 28m", ""),
            ("2 26 50s 74s 98s", "50s"),
            ("2v 26 50 74", "26"),
            ("2m 200 224", "2m"),
            ("2m 200m 224m", "2m"),
        ] {
            let all = series(words);
            let found = expired(&all, all.last().expect("one"), keep, &TimeZone::UTC);
            assert_eq!(found.join(" "), forgotten, "{words}");
        }
    }

    #[test]
    fn snapshots_from_a_clock_that_was_ahead_stay_and_displace_none() {
        let (all, keep) =
            (series("1 2 900"), Retention { last: 1, daily: 0, weekly: 0, monthly: 0 });
        assert_eq!(expired(&all, &all[1], keep, &TimeZone::UTC), ["1"]);
    }

    #[test]
    fn snapshot_is_suspect_if_it_is_much_smaller_than_the_last_good_one() {
        const MIB: u64 = 1 << 20;
        let sized = |bytes, state| BackupSnapshot { bytes, state, ..BackupSnapshot::default() };
        for (before, now, max_shrink, is_suspect) in [
            (10 * MIB, 5 * MIB, 50, false),
            (10 * MIB, 4 * MIB, 50, true),
            (9_000, 10, 50, false),
            (9, 0, 50, true),
            (0, 0, 50, false),
            (10 * MIB, 0, 100, false),
        ] {
            let earlier =
                [sized(before, SnapshotState::Verified), sized(0, SnapshotState::Suspect)];
            let found =
                suspicion(&sized(now, SnapshotState::Uploaded), &earlier, &within(max_shrink));
            assert_eq!(found.is_some(), is_suspect, "{before} to {now}");
        }
    }

    fn within(max_shrink: u8) -> Comparison {
        Comparison { max_shrink, compacted: Vec::new(), restored: None }
    }

    /// Each volume has a name, an id of its data, and a size. They are mounted in that order.
    fn of(cluster: &str, volumes: &[(&str, u128, u64)]) -> BackupSnapshot {
        let mut it =
            BackupSnapshot { id: cluster.into(), cluster_id: cluster.into(), ..Default::default() };
        for (&(name, data, size), point) in volumes.iter().zip(["/a", "/b"]) {
            it.volumes.insert(name.into(), String::new());
            it.mount_points.insert(name.into(), point.into());
            it.generations.insert(name.into(), Generation { data: Id(data), ..Default::default() });
            it.sizes.insert(name.into(), size);
            it.bytes += size;
        }
        it
    }

    #[test]
    fn each_volume_is_compared_with_the_one_that_was_at_its_mount_point() {
        let earlier = [of("lost", &[("db", 1, 200_000), ("files", 2, 900_000)])];
        for (db, is_suspect) in [
            (("db", 1, 200_000), false),
            (("renamed", 1, 200_000), false),
            (("db", 1, 50_000), true),
            (("db", 3, 200_000), true),
            (("renamed", 3, 200_000), true),
        ] {
            let new = of("new", &[db, ("files", 2, 900_000)]);
            assert_eq!(suspicion(&new, &earlier, &within(50)).is_some(), is_suspect, "{db:?}");
        }
    }

    #[test]
    fn compacted_log_may_shrink_but_hides_no_other_loss() {
        let earlier = [of("a", &[("log", 1, 9_000_000), ("files", 2, 900_000)])];
        let comparison = Comparison { compacted: vec![VolumeName("log".into())], ..within(50) };
        for (log, files, is_suspect) in
            [(5_000, 900_000, false), (300, 900_000, true), (9_000_000, 5_000, true)]
        {
            let new = of("a", &[("log", 1, log), ("files", 2, files)]);
            assert_eq!(suspicion(&new, &earlier, &comparison).is_some(), is_suspect, "{log}");
        }
    }

    #[test]
    fn added_volume_does_not_hide_that_the_first_was_emptied() {
        let mut earlier = [of("a", &[("db", 1, 200_000)])];
        earlier[0].sizes.clear();
        let new = of("a", &[("db", 1, 0), ("files", 2, 200_000)]);
        assert!(suspicion(&new, &earlier, &within(50)).is_some());
    }

    #[test]
    fn snapshot_of_a_former_name_expires_only_if_it_is_superseded() {
        let named = |subject: &str, volumes: &[(&str, u128, u64)]| BackupSnapshot {
            subject: subject.into(),
            ..of("own", volumes)
        };
        let (old, new) = (named("db.1", &[("a", 1, 9)]), named("store.1", &[("a", 1, 9)]));
        let suspect = BackupSnapshot { state: SnapshotState::Suspect, ..new.clone() };
        let mut ahead = old.clone();
        ahead.generations.get_mut("a").expect("saved").timeline.marks = 1;
        let former = ["db.1".to_owned()];
        let kept = [
            ahead,
            named("worker.1", &[("a", 1, 9)]),
            named("db.1", &[("a", 2, 9)]),
            named("db.1", &[("a", 1, 9), ("b", 2, 9)]),
            BackupSnapshot { generations: Default::default(), ..old.clone() },
            BackupSnapshot { dump_owner: Some(Vec::new()), ..old.clone() },
        ];
        assert!(series_of(&new, &kept, &former).is_empty());
        let superseded = [old];
        assert_eq!(series_of(&new, &superseded, &former), superseded);
        assert!(series_of(&suspect, &superseded, &former).is_empty());
    }

    #[test]
    fn last_good_snapshot_of_each_set_of_data_stays() {
        let keep = Retention { last: 1, daily: 0, weekly: 0, monthly: 0 };
        let both = [("v", 1, 9), ("u", 2, 9)];
        for (last, forgotten) in [
            (&both[..], "b a"),
            (&both[..1], "a"),
            (&[("v", 1, 9), ("u", 3, 9)][..], "a"),
            (&[("v", 1, 9), ("renamed", 2, 9)][..], "b a"),
        ] {
            let all = [of("a", &both), of("b", &both), of("c", last)];
            assert_eq!(expired(&all, &all[2], keep, &TimeZone::UTC).join(" "), forgotten);
        }
    }

    #[test]
    fn volume_that_was_empty_may_start_afresh() {
        let earlier = [of("lost", &[("db", 1, 9), ("files", 2, 0)])];
        let new = of("new", &[("db", 1, 9), ("files", 3, 0)]);
        assert_eq!(suspicion(&new, &earlier, &within(50)), None);
    }

    #[test]
    fn own_cluster_and_restored_snapshot_come_before_the_newest() {
        let all = [of("own", &[("db", 1, 9)]), of("staging", &[("db", 2, 9)])];
        let restored = Comparison { restored: Some("staging".into()), ..within(50) };
        let gone = Comparison { restored: Some("gone".into()), ..within(50) };
        for (data, comparison, is_suspect) in [
            (2, &gone, true),
            (1, &within(50), false),
            (2, &within(50), true),
            (2, &restored, false),
            (3, &restored, true),
        ] {
            let found = suspicion(&of("own", &[("db", data, 9)]), &all, comparison);
            assert_eq!(found.is_some(), is_suspect, "{data}");
        }
    }

    #[test]
    fn last_snapshot_before_a_restore_stays_for_a_week() {
        let keep = Retention { last: 1, daily: 0, weekly: 0, monthly: 0 };
        for (words, forgotten) in [("1 2 3 4", "3 1"), ("1 2 3 200", "3 2 1")] {
            let mut all = series(words);
            for (it, timeline) in all.iter_mut().zip([1, 1, 2, 2]) {
                it.generations.insert("v".into(), Generation::default().branched(Id(timeline)));
            }
            assert_eq!(expired(&all, &all[3], keep, &TimeZone::UTC).join(" "), forgotten);
        }
    }
}
