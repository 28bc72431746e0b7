//! What the store holds after power failures, restores and damage.

use std::ops::Range;

use zeroize::Zeroizing;

use super::super::time::{simulate, sleep};
use super::super::types::Text;
use super::simulated::SimulatedDisk;
use super::wal::{CAPACITY, MAX_RECORD, PAGE};
use super::writer::{BATCH, IDLE_CHECKPOINT};
use super::*;

fn open(disk: &SimulatedDisk) -> io::Result<Store> {
    disk.open(Arc::new(Seal::new(&Zeroizing::new([9; 32]))?))
}

fn new_store(seed: u64) -> (SimulatedDisk, Store) {
    let disk = SimulatedDisk::new(seed);
    let store = open(&disk).expect("a new log");
    (disk, store)
}

fn id(index: u64) -> LogId {
    LogId { leader_id: CommittedLeader { term: 1, node_id: Voter::default() }, index }
}

fn entry(index: u64, size: usize) -> LogChange {
    let payload = EntryPayload::Normal(Text(vec![b'x'; size].into()));
    LogChange::Append(vec![Entry { log_id: id(index), payload }])
}

async fn append(store: &Store, indexes: Range<u64>) {
    for index in indexes {
        store.run(entry(index, 100)).await.expect("written");
    }
}

/// The number of entries after a power failure, which must have no gap.
fn recovered(disk: &SimulatedDisk) -> u64 {
    disk.cut_power();
    let store = open(disk).expect("it opens");
    let entries = store.shared.from_file(0, u64::MAX, usize::MAX).expect("readable");
    let count = entries.len() as u64;
    assert!(entries.iter().map(|entry| entry.log_id.index).eq(0..count));
    assert!(store.last() >= store.shared.tail.lock().committed);
    disk.cut_power();
    count
}

#[test]
fn an_append_costs_one_write_and_one_sync() {
    simulate(async {
        let (disk, store) = new_store(1);
        append(&store, 0..1).await;
        disk.cut_power_in(Some(200));
        append(&store, 1..101).await;
        assert_eq!(recovered(&disk), 101);
    });
}

#[test]
fn no_acknowledged_entry_is_lost_whenever_the_power_fails() {
    simulate(async {
        for writes in 0..120 {
            let (disk, mut store) = new_store(writes.into());
            disk.cut_power_in(Some(writes));
            let mut acknowledged = 0;
            for size in [10, 3 * PAGE, 10, MAX_RECORD, PAGE].into_iter().cycle() {
                if store.run(entry(acknowledged, size)).await.is_err() {
                    break;
                }
                store.save_committed(Some(id(acknowledged))).await.expect("noted");
                acknowledged += 1;
            }
            // And again during the recovery.
            disk.cut_power_in(Some(writes % 23));
            drop(open(&disk));
            let count = recovered(&disk);
            assert!((acknowledged..=acknowledged + 1).contains(&count), "{writes}: {count}");
        }
    });
}

#[test]
fn the_write_ahead_log_is_reused_when_it_is_full() {
    simulate(async {
        let (disk, store) = new_store(1);
        let count = (CAPACITY / PAGE * 5 / 2) as u64;
        append(&store, 0..count).await;
        assert_eq!(recovered(&disk), count);
    });
}

#[test]
fn truncated_entries_do_not_come_back() {
    simulate(async {
        let (disk, mut store) = new_store(1);
        append(&store, 0..10).await;
        store.truncate_after(Some(id(0))).await.expect("truncated");
        append(&store, 1..3).await;
        assert_eq!(recovered(&disk), 3);
    });
}

#[test]
fn an_entry_counts_as_committed_on_disk_only_when_it_is_there() {
    simulate(async {
        let (disk, mut store) = new_store(1);
        let last = BATCH as u64;
        let mut results: Vec<_> =
            (0..=last).map(|index| store.jobs.submit(entry(index, 1))).collect();
        store.save_committed(Some(id(last))).await.expect("noted");
        results.swap_remove(0).await.expect("a result").expect("the first batch");
        assert_eq!(recovered(&disk), last);
    });
}

#[test]
fn older_versions_can_read_the_database_exactly_when_it_is_complete() {
    simulate(async {
        let (disk, mut store) = new_store(1);
        append(&store, 0..5).await;
        store.save_committed(Some(id(4))).await.expect("noted");
        let refusal = store.kept::<LogId>("committed").expect_err("incomplete").to_string();
        assert!(refusal.contains("before you downgrade"), "{refusal}");
        sleep(IDLE_CHECKPOINT * 2).await;
        assert_eq!(store.kept("committed").expect("complete when idle"), Some(id(4)));

        append(&store, 5..9).await;
        store.close().await;
        let [database, _] = disk.save();
        disk.put_back(&[database, Vec::new()]);
        assert_eq!(recovered(&disk), 9);
    });
}

#[test]
fn a_restored_database_ignores_a_newer_write_ahead_log() {
    simulate(async {
        let (disk, store) = new_store(1);
        append(&store, 0..3).await;
        store.run(LogChange::Checkpoint).await.expect("written");
        let [database, _] = disk.save();
        append(&store, 3..9).await;
        let [_, wal] = disk.save();
        disk.put_back(&[database, wal]);
        append(&open(&disk).expect("it opens"), 3..4).await;
        assert_eq!(recovered(&disk), 4);
    });
}

#[test]
fn a_missing_or_corrupt_write_ahead_log_is_refused_at_every_start() {
    simulate(async {
        let (disk, store) = new_store(1);
        append(&store, 0..5).await;
        let [database, mut corrupt] = disk.save();
        corrupt[PAGE + 50] ^= 1;
        for (wal, expected) in [(Vec::new(), "missing"), (corrupt, "corrupt at byte 4096")] {
            disk.put_back(&[database.clone(), wal]);
            for _ in 0..2 {
                let error = open(&disk).err().expect("refused").to_string();
                assert!(error.contains(expected), "{error}");
            }
        }
    });
}

#[test]
fn disk_that_is_put_back_again_gets_a_later_term() {
    let (first, a_second_later) = (model::Timestamp(1 << 40), model::Timestamp((1 << 40) + 1_000));
    assert!(forced_term(2, a_second_later) > forced_term(3, first) + 1_000);
    assert!(forced_term(3, model::Timestamp(0)) > 1_000_000, "its clock was reset");
}
