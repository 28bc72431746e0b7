//! Which writes a service must have, and which each of its backups must have.
//!
//! Writes that are missing at a check, with or without consent, are not asked for again. So one
//! loss is one finding, and the run goes on.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Result, ensure};

use crate::clients::Write;
use crate::services::Service;

type Ids = BTreeSet<u64>;

#[derive(Clone, Debug)]
pub struct Backup {
    pub snapshot: String,
    pub began_ms: i64,
    /// When it was known to have ended.
    pub seen_ms: i64,
}

/// The account of one service's data.
#[derive(Default)]
pub struct Ledger {
    /// Where it ran at the last check. Empty once a restore may have put it elsewhere.
    pub host: String,
    /// Those that were reported as good, the oldest first.
    pub backups: Vec<Backup>,
    /// When it was last read on each host. An old copy there has all that was written before.
    read_ms: BTreeMap<String, i64>,
    is_wiped: bool,
    /// It has begun anew, so earlier backups have other data, and a recovery has to ask.
    has_two_histories: bool,
    /// The writes of these times may be gone at the next check.
    given_up: Vec<Range<i64>>,
    /// And these must be, because a restore has succeeded.
    undone: Range<i64>,
    /// At each check.
    missing: Vec<(i64, Ids)>,
}

fn value_of<'a>(words: &[&'a str], flag: &str) -> Option<&'a str> {
    words.windows(2).find(|pair| pair[0] == flag).map(|pair| pair[1])
}

impl Ledger {
    /// Takes note of what a command that was not refused gives up. A warning is not consent.
    ///
    /// `done` is when it ran, if it has succeeded undisturbed. Otherwise it may take effect later.
    pub fn note(&mut self, service: &Service, words: &[&str], done: Option<&Range<i64>>) {
        let end_ms = done.map_or(i64::MAX, |it| it.end);
        let has = |phrase: &str| {
            let phrase: Vec<_> = phrase.split(' ').collect();
            words.windows(phrase.len()).any(|it| it == phrase)
        };
        let is_named = words.iter().any(|it| service.is_named_by(it) || *it == service.stack);
        let is_on_its_host = words.contains(&self.host.as_str());
        let has_label = words.iter().any(|it| it.starts_with("swarmctl.accept-data-loss="));
        // That of a backup is about older snapshots.
        let accepts_loss = (has("--accept-data-loss") && !has("volume backup")) || has_label;
        let takes_other_copy = has("volume use") && !is_on_its_host;
        // Once a wiped host has joined again, only an id can name its former node.
        let is_by_id = self.is_wiped && value_of(words, "--node").is_some_and(|it| it.len() == 25);
        let drops_copy = (has("volume forget") || has("volume rm"))
            && (is_on_its_host || is_by_id || !has("--node"));

        if has("lab wipe") || has("empty_data") {
            self.is_wiped |= is_on_its_host;
        } else if has("init") && !has("--force-new-cluster") && self.is_wiped {
            // A new cluster without the disk can have the newest backup at best.
            self.given_up.push(self.backups.last().map_or(i64::MIN, |it| it.began_ms)..end_ms);
        } else if has("volume restore") && is_named && !has("--into") {
            let id = value_of(words, "--snapshot").unwrap_or_default();
            if let Some(backup) = self.backups.iter().rfind(|it| it.snapshot.starts_with(id)) {
                self.given_up.push(backup.began_ms..end_ms);
                self.undone = done.map(|it| backup.seen_ms..it.start).unwrap_or_default();
                self.host.clear();
            }
        } else if is_named && has("--use-old-copy") {
            let read_ms = words.iter().find_map(|it| self.read_ms.get(*it));
            self.given_up.push(read_ms.copied().unwrap_or(i64::MIN)..end_ms);
        } else if (is_named && (accepts_loss || drops_copy || takes_other_copy))
            || (has("node rm") && has("--force") && is_on_its_host)
        {
            // A task that still has its data may serve until it hears of this.
            self.given_up.push(i64::MIN..if self.is_wiped { end_ms } else { i64::MAX });
        }
    }

    /// Advice that gives data up is a fault of the product, unless that data is gone already.
    pub fn has_lost_data(&self) -> bool {
        self.is_wiped || self.has_two_histories || self.has_consent()
    }

    /// What the service had to have at that time.
    fn required_at(&self, time_ms: i64, acknowledged: &[Write]) -> Ids {
        let missing = self.missing.iter().rfind(|(at_ms, _)| *at_ms <= time_ms);
        let ids = acknowledged.iter().filter(|it| it.ended_ms < time_ms).map(|it| it.id);
        ids.filter(|id| missing.is_none_or(|(_, missing)| !missing.contains(id))).collect()
    }

    /// The first rule. `acknowledged` must have been taken before `stored` was read.
    pub fn check_service(
        &mut self,
        now_ms: i64,
        acknowledged: &[Write],
        stored: &Ids,
    ) -> Result<()> {
        let mut required = self.required_at(now_ms, acknowledged);
        for span in std::mem::take(&mut self.given_up) {
            self.has_two_histories |= span.start == i64::MIN && !required.is_subset(stored);
            for it in
                acknowledged.iter().filter(|it| it.ended_ms >= span.start && it.sent_ms < span.end)
            {
                required.remove(&it.id);
            }
        }
        self.is_wiped = false;
        self.read_ms.insert(self.host.clone(), now_ms);
        let ids = acknowledged.iter().map(|it| it.id);
        self.missing.push((now_ms, ids.filter(|id| !stored.contains(id)).collect()));
        check_has(&required, stored)
    }

    /// A restore that has exited with 0 has taken back what was written after its backup.
    pub fn check_undone(&mut self, acknowledged: &[Write], stored: &Ids) -> Result<()> {
        let span = std::mem::take(&mut self.undone);
        let is_later = |it: &&Write| span.contains(&it.sent_ms) && span.contains(&it.ended_ms);
        let left =
            acknowledged.iter().filter(is_later).filter(|it| stored.contains(&it.id)).count();
        ensure!(left == 0, "a restore exited with 0, and left {left} writes from after its backup");
        Ok(())
    }

    /// The second rule, with what a server finds in the restored backup.
    pub fn check_backup(
        &self,
        backup: &Backup,
        acknowledged: &[Write],
        stored: &Ids,
    ) -> Result<()> {
        check_has(&self.required_at(backup.began_ms, acknowledged), stored)
    }

    /// While this holds, it is not known what a backup that begins must have.
    pub fn has_consent(&self) -> bool {
        !self.given_up.is_empty()
    }
}

fn check_has(required: &Ids, stored: &Ids) -> Result<()> {
    let lost = required.difference(stored).count();
    ensure!(lost == 0, "{lost} of {} acknowledged writes are missing", required.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Write N is acknowledged at time N.
    fn writes() -> Vec<Write> {
        let write = |id: u8| Write {
            id: id.into(),
            sent_ms: id.into(),
            ended_ms: id.into(),
            is_acknowledged: true,
        };
        (1..=9).map(write).collect()
    }

    fn backup() -> Backup {
        Backup { snapshot: "abcd".into(), began_ms: 5, seen_ms: 6 }
    }

    /// How many of the first writes a service on w1 must still have after these commands.
    fn required_after(commands: &[&str]) -> usize {
        let service = Service::parse("shop redis directory stop").expect("a service");
        let passes = |count: &u64| {
            let mut ledger =
                Ledger { host: "w1".into(), backups: vec![backup()], ..Ledger::default() };
            for command in commands {
                ledger.note(&service, &command.split(' ').collect::<Vec<_>>(), None);
            }
            ledger.check_service(10, &writes(), &(1..=*count).collect()).is_ok()
        };
        (0..=9).take_while(|count| !passes(count)).count()
    }

    #[test]
    fn only_explicit_commands_give_writes_up() {
        for (commands, required) in [
            (
                &[
                    "swarmctl rebalance shop_redis",
                    "deploy shop",
                    "at m1 init",
                    "swarmctl recover x",
                ][..],
                9,
            ),
            (
                &[
                    "swarmctl volume restore shop_redis --into x",
                    "swarmctl volume restore shop_web",
                ],
                9,
            ),
            (&["swarmctl node rm --force w2", "swarmctl volume forget --node w2 shop_redis"], 9),
            (&["lab wipe w1", "swarmctl node rm w1"], 9),
            (&["swarmctl volume backup shop_redis --accept-data-loss"], 9),
            (&["swarmctl volume restore shop_redis.1", "swarmctl node rm --force w1"], 4),
            (&["lab wipe w1", "at m1 init"], 4),
            (&["empty_data w1", "at m1 init"], 4),
            (&["swarmctl node rm --force w1"], 0),
            (&["swarmctl volume forget shop_redis --node 7eu8zbkg0xgq1p4evvibfd7ry"], 9),
            (&["lab wipe w1", "volume forget shop_redis --node 7eu8zbkg0xgq1p4evvibfd7ry"], 0),
            (&["swarmctl volume forget /home/shop/redis --node w1"], 0),
            (&["swarmctl volume use /home/shop/redis --node w1"], 9),
            (&["swarmctl volume use /home/shop/redis --node w2"], 0),
            (&["swarmctl rebalance shop_redis --accept-data-loss"], 0),
            (&["deploy shop --accept-data-loss"], 0),
            (&["swarmctl service update --label-add swarmctl.accept-data-loss=x shop_redis"], 0),
        ] {
            assert_eq!(required_after(commands), required, "{commands:?}");
        }
    }

    #[test]
    fn successful_restore_takes_back_earlier_writes_and_no_later_ones() {
        let service = Service::parse("shop redis directory stop").expect("a service");
        for (more, passes) in [(&[9][..], true), (&[], false), (&[6, 9], false)] {
            let mut ledger = Ledger { backups: vec![backup()], ..Ledger::default() };
            ledger.note(&service, &["volume", "restore", "shop_redis"], Some(&(7..9)));
            let stored = (1..=4).chain(more.iter().copied()).collect();
            let kept = ledger.check_service(10, &writes(), &stored);
            assert_eq!(
                kept.and(ledger.check_undone(&writes(), &stored)).is_ok(),
                passes,
                "{more:?}"
            );
        }
    }

    #[test]
    fn loss_is_reported_once_and_does_not_excuse_an_earlier_backup() {
        let (mut ledger, stored) = (Ledger::default(), Ids::from([9]));
        assert!(ledger.check_service(10, &writes(), &stored).is_err());
        assert!(ledger.check_service(11, &writes(), &stored).is_ok());
        assert!(ledger.check_backup(&backup(), &writes(), &stored).is_err());
        assert!(ledger.check_backup(&backup(), &writes(), &(1..=4).collect()).is_ok());
        assert!(ledger.check_service(12, &writes(), &Ids::new()).is_err());
    }
}
