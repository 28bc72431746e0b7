//! Keeps the generation on each of this host's copies of data, and checks it before a start.
//!
//! Managers may be restored from a backup, and files change without them. So a container starts
//! only on the generation that the managers know of, or on one that descends from it.

use model::lifecycle::Desired;
use model::object::generation::{DataWriter, Generation, Timeline};
use model::object::{Replica, Slot};
use model::storage::VolumeName;
use model::wire::inventory::CopyOrder;
use model::wire::orders::{Orders, TaskOrder};
use model::{ClusterId, Id, Millis, NodeId, Timestamp};
use serde::{Deserialize, Serialize};

/// Each mark costs an entry in the managers' log. Hosts look once a minute, and after events.
const MIN_MARK_INTERVAL: Millis = Millis::from_secs(30);
/// For a directory with too many files to look at them all.
const BLIND_MARK_INTERVAL: Millis = Millis::from_secs(600);

/// This host, as a member of its cluster.
pub type Host = (ClusterId, NodeId);

/// What is stored on a directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    pub generation: Generation,
    /// Identifies the directory that it was written to. `cp -a` copies a stamp, but not this.
    /// Empty for the stamp of a snapshot.
    pub directory: String,
    /// Files that have changed since then need another mark. For an old copy, when it was retired.
    #[serde(default)]
    pub marked_at: Timestamp,
}

/// A directory as it is found, and what a new stamp is made of.
#[derive(Clone, Debug)]
pub struct FoundCopy {
    pub stamp: Option<Stamp>,
    /// See [`Stamp::directory`].
    pub directory: String,
    /// For a new timeline.
    pub unused_id: Id,
    pub now: Timestamp,
}

/// Why a container does not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartObstacle {
    /// The managers have yet to hear of what is there, and may accept it.
    Unreported,
    /// They have decided against it.
    Refused,
}

/// The order for a copy that the task is about to start on; `None` if that gets no generation.
///
/// The managers hear of a database's anonymous volume only from its first container.
#[must_use]
pub fn start_order(orders: &Orders, task: &TaskOrder, name: &VolumeName) -> Option<CopyOrder> {
    orders.node.copies.get(name).cloned().or_else(|| {
        let Slot::Replica(slot) = task.slot else { return None };
        let own = task.database_volume(&model::anonymous::parse(&name.0)?.1)?;
        (own == name.0 && orders.cluster.records_anonymous_volumes).then(|| CopyOrder::Keep {
            owner: Replica { service: task.service_name.clone(), slot },
            known: None,
            is_written: false,
            is_chosen: false,
            dropped_at: None,
            replaces: Vec::new(),
        })
    })
}

/// Whether the directory has had the task's data. If it is missing, a new one would hide that.
#[must_use]
pub fn must_exist(orders: &Orders, task: &TaskOrder, name: &VolumeName) -> bool {
    let order = orders.node.copies.get(name).filter(|_| name.is_directory() && task.keeps_volumes);
    matches!(order, Some(CopyOrder::Keep { known: Some(_), is_written: true, .. }))
}

impl FoundCopy {
    /// That of the files, which is less than the stamp says if it was copied here with them.
    #[must_use]
    pub fn generation(&self) -> Option<Generation> {
        let Stamp { generation, directory, .. } = self.stamp.clone()?;
        if directory == self.directory {
            return Some(generation);
        }
        Some(Generation { is_copied: true, ..generation.of_snapshot() })
    }

    /// Checks the copy for a container that is about to start. Returns the stamp to write first.
    ///
    /// # Errors
    /// Unless it is the data that the managers mean.
    pub fn before_start(
        &self,
        order: &CopyOrder,
        host: Host,
        writes: bool,
    ) -> Result<Option<Stamp>, StartObstacle> {
        let CopyOrder::Keep { owner, known, is_chosen, replaces, .. } = order else {
            return Err(StartObstacle::Refused);
        };
        let is_expected = match (self.generation(), known) {
            (Some(found), _) if found.is_retired => *is_chosen && *known == Some(found.timeline),
            (Some(found), _) if found.dropped_at.is_some() || found.is_stale => {
                *known == Some(found.timeline)
            }
            (Some(found), Some(known)) => found.has_reached(*known),
            (_, known) => known.is_none(),
        };
        if !is_expected {
            return Err(StartObstacle::Unreported);
        }
        let stamp = writes.then(|| self.written_by(owner, host));
        Ok(stamp.map(|it| Stamp { generation: it.generation.replacing(replaces), ..it }))
    }

    /// The stamp that the order asks for without any start, if it is not there yet.
    #[must_use]
    pub fn ordered(&self, order: &CopyOrder, host: Host) -> Option<Stamp> {
        match (order, self.generation()) {
            // Its task was started by a release without generations.
            (CopyOrder::Keep { owner, known: None, is_written: true, .. }, None) => {
                Some(self.written_by(owner, host))
            }
            (CopyOrder::Keep { known, is_chosen: true, .. }, Some(found))
                if found.is_retired && *known == Some(found.timeline) =>
            {
                Some(self.stamp_of(found.branched(self.unused_id)))
            }
            (CopyOrder::Keep { known, dropped_at, .. }, Some(mut found))
                if found.dropped_at != *dropped_at
                    && *known == Some(found.timeline)
                    && !found.is_copied =>
            {
                // So that managers with an earlier record do not seem to know of it.
                found.timeline.marks += u64::from(dropped_at.is_some());
                Some(self.stamp_of(Generation { dropped_at: *dropped_at, ..found }))
            }
            (CopyOrder::Keep { known, replaces, .. }, Some(found))
                if *known == Some(found.timeline) && !found.is_copied && !found.is_retired =>
            {
                let generation = found.clone().replacing(replaces);
                let stamp = self.stamp.clone().filter(|_| generation != found)?;
                Some(Stamp { generation, ..stamp })
            }
            // Any other timeline may be newer than what the managers remember.
            (CopyOrder::Retire { timeline }, found)
                if found.as_ref().map(|it| it.timeline.id) == *timeline
                    && found.as_ref().is_none_or(|it| !it.is_retired) =>
            {
                let mut stamp = self
                    .stamp
                    .clone()
                    .unwrap_or_else(|| self.written_by(&Replica::default(), host));
                stamp.generation.is_retired = true;
                Some(Stamp { marked_at: self.now, ..stamp })
            }
            _ => None,
        }
    }

    /// The stamp for files that were in this place while a writer ran, unless that started on them.
    /// A container keeps the directory of its start.
    #[must_use]
    pub fn stale(&self, order: &CopyOrder, host: Host) -> Option<Stamp> {
        let CopyOrder::Keep { owner, known: Some(_), .. } = order else { return None };
        let mut stamp = match &self.stamp {
            Some(it) if it.directory == self.directory || it.generation.is_stale => return None,
            Some(copied) => copied.clone(),
            None => self.written_by(owner, host),
        };
        // So that managers who have accepted the copy earlier do not seem to know of this.
        stamp.generation.timeline.marks += u64::from(self.stamp.is_some());
        stamp.generation.is_stale = true;
        Some(stamp)
    }

    /// The stamp for data whose writer has stopped, which tells it from copies made while that ran.
    ///
    /// A task that has ended by itself gets none: its disk may have been reset, with its orders.
    #[must_use]
    pub fn stopped(&self, order: &CopyOrder, desired: Option<Desired>) -> Option<Stamp> {
        let is_ordered = desired.is_none_or(|it| it >= Desired::Shutdown);
        let mut generation = self.markable(order).filter(|it| is_ordered && !it.is_unchanged())?;
        // A copy may lack one mark, see `Generation::continues`.
        generation.timeline.marks += 2;
        Some(self.stamp_of(generation))
    }

    /// Only the very generation that the managers know is marked. So one that went back in time
    /// does not catch up with what they expect.
    fn markable(&self, order: &CopyOrder) -> Option<Generation> {
        let CopyOrder::Keep { known: Some(known), .. } = order else { return None };
        self.generation().filter(|it| !it.is_copied && !it.is_retired && it.timeline == *known)
    }

    /// The time of the last mark, if changes since then would get another one now.
    #[must_use]
    pub fn unmarked_since(&self, order: &CopyOrder) -> Option<Timestamp> {
        let found = self.markable(order)?;
        let last = self.stamp.as_ref()?.marked_at;
        // After the clock was set back, the times of files say nothing.
        let last = if last > self.now { Timestamp(0) } else { last };
        // Until its first mark, a directory may pass for configuration.
        let is_due = found.is_unchanged() || self.now.since(last) >= MIN_MARK_INTERVAL;
        is_due.then_some(last)
    }

    /// The stamp that counts changes of files. `has_changed` is `None` if that is unknown.
    #[must_use]
    pub fn marked(&self, order: &CopyOrder, has_changed: Option<bool>) -> Option<Stamp> {
        let is_overdue = self.now.since(self.unmarked_since(order)?) >= BLIND_MARK_INTERVAL;
        let is_due = |it: &Generation| has_changed.unwrap_or(is_overdue || it.is_unchanged());
        let mut generation = self.generation().filter(is_due)?;
        generation.timeline.marks += 1;
        Some(self.stamp_of(generation))
    }

    /// Whether the stamp is void if the directory is empty: what a service of this cluster then
    /// writes there must not pass for the data of a former one.
    #[must_use]
    pub fn is_left_over(&self, order: Option<&CopyOrder>, host: Host) -> bool {
        order.is_none() && self.generation().is_some_and(|it| it.writer.cluster != host.0)
    }

    /// The stamp of data that a move or a restore has brought here.
    #[must_use]
    pub fn installed(&self) -> Option<Stamp> {
        let Stamp { mut generation, directory, .. } = self.stamp.clone()?;
        // A move has all writes of its source, which may yet mark the last of them.
        generation.timeline.marks += u64::from(!directory.is_empty());
        Some(self.stamp_of(generation.branched(self.unused_id)))
    }

    fn stamp_of(&self, generation: Generation) -> Stamp {
        Stamp { generation, directory: self.directory.clone(), marked_at: self.now }
    }

    fn written_by(&self, owner: &Replica, host: Host) -> Stamp {
        let id = self.unused_id;
        let mut generation = match self.generation() {
            Some(found) if found.is_retired || found.is_copied => found.branched(id),
            Some(found) => found,
            None => Generation { data: id, timeline: Timeline::new(id), ..Default::default() },
        };
        generation.timeline.runs += 1;
        (generation.dropped_at, generation.is_stale) = (None, false);
        generation.writer = DataWriter {
            owner: owner.clone(),
            cluster: host.0,
            node: host.1,
            since: self.now,
            ..generation.writer
        };
        // The last task may have made the first write as it stopped.
        let earlier = self.stamp.as_ref().filter(|_| generation.is_unchanged());
        Stamp {
            marked_at: earlier.map_or(self.now, |it| it.marked_at),
            ..self.stamp_of(generation)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(stamp: Option<&Stamp>, directory: &str, id: u128) -> FoundCopy {
        let (directory, now) = (directory.to_owned(), Timestamp(0));
        FoundCopy { stamp: stamp.cloned(), directory, unused_id: Id(id), now }
    }

    fn keep(known: Option<&Stamp>, is_chosen: bool) -> CopyOrder {
        let known = known.map(|it| it.generation.timeline);
        CopyOrder::Keep {
            owner: Replica::default(),
            known,
            is_written: true,
            is_chosen,
            dropped_at: None,
            replaces: Vec::new(),
        }
    }

    fn start(copy: &FoundCopy, order: &CopyOrder) -> Result<Stamp, StartObstacle> {
        copy.before_start(order, Host::default(), true).map(|it| it.expect("a writer stamps"))
    }

    #[test]
    fn start_counts_a_run_and_branches_in_another_directory() {
        let first = start(&found(None, "a", 1), &keep(None, false)).expect("new data");
        let order = keep(Some(&first), false);
        let second = start(&found(Some(&first), "a", 2), &order).expect("the same");
        assert_eq!(second.generation.timeline, Timeline { id: Id(1), runs: 2, marks: 0 });
        let copied = start(&found(Some(&second), "b", 3), &order).expect("a copy of it");
        assert_eq!(copied.generation.timeline, Timeline { id: Id(3), runs: 1, marks: 0 });
        assert!(copied.generation.includes(&first.generation));
        assert!(!copied.generation.includes(&second.generation), "its source may have run on");
        let moved = found(Some(&second), "b", 4).installed().expect("a stamp");
        assert!(moved.generation.includes(&second.generation));
    }

    #[test]
    fn start_on_older_other_or_unstamped_data_waits() {
        let older = start(&found(None, "a", 1), &keep(None, false)).expect("new data");
        let other = start(&found(None, "a", 2), &keep(None, false)).expect("new data");
        let known = start(&found(Some(&older), "a", 3), &keep(None, false)).expect("the same");
        for stamp in [Some(&older), Some(&other), None] {
            let result = start(&found(stamp, "a", 4), &keep(Some(&known), false));
            assert_eq!(result, Err(StartObstacle::Unreported));
        }
    }

    #[test]
    fn start_on_a_dropped_copy_waits_until_the_managers_know_of_that() {
        let used = start(&found(None, "a", 1), &keep(None, false)).expect("new data");
        let (earlier, mut order) = (keep(Some(&used), false), keep(Some(&used), false));
        if let CopyOrder::Keep { dropped_at, .. } = &mut order {
            *dropped_at = Some(Timestamp(5));
        }
        let dropped = later(&used, 1).ordered(&order, Host::default()).expect("a note");
        let copy = later(&dropped, 1);
        assert_eq!(copy.ordered(&earlier, Host::default()), None);
        assert_eq!(start(&copy, &earlier), Err(StartObstacle::Unreported));
        let resumed = start(&copy, &keep(Some(&dropped), false)).expect("accepted");
        assert_eq!(resumed.generation.dropped_at, None);
    }

    #[test]
    fn start_on_what_replaced_a_writers_directory_waits_until_the_managers_know_of_that() {
        let (host, live) = (Host::default(), start(&found(None, "a", 1), &keep(None, false)));
        let live = live.expect("new data");
        let order = keep(Some(&live), false);
        assert_eq!(found(Some(&live), "a", 2).stale(&order, host), None);
        assert_eq!(found(None, "a", 2).stale(&keep(None, false), host), None);
        let reported = |copy: &FoundCopy| {
            let generation = copy.generation()?;
            Some(Stamp { generation, ..live.clone() })
        };
        for stamp in [Some(&live), None] {
            let swapped = found(stamp, "b", 2);
            let stale = found(swapped.stale(&order, host).as_ref(), "b", 3);
            assert_eq!(stale.stale(&order, host), None);
            let earlier = keep(reported(&swapped).as_ref(), false);
            for order in [&order, &earlier] {
                assert_eq!(start(&stale, order), Err(StartObstacle::Unreported));
            }
            let resumed = start(&stale, &keep(reported(&stale).as_ref(), false)).expect("accepted");
            assert!(!resumed.generation.is_stale);
        }
    }

    fn later(stamp: &Stamp, seconds: u64) -> FoundCopy {
        FoundCopy {
            now: stamp.marked_at + Millis::from_secs(seconds),
            ..found(Some(stamp), "a", 7)
        }
    }

    fn mark(stamp: &Stamp) -> Stamp {
        later(stamp, 60).marked(&keep(Some(stamp), false), Some(true)).expect("changed")
    }

    #[test]
    fn disk_from_earlier_in_the_run_neither_starts_nor_catches_up() {
        let saved = start(&found(None, "a", 1), &keep(None, false)).expect("new data");
        let current = mark(&saved);
        let order = keep(Some(&current), false);
        assert_eq!(start(&later(&saved, 900), &order), Err(StartObstacle::Unreported));
        assert_eq!(later(&saved, 900).marked(&order, Some(true)), None);
        // The power fails before a mark is reported.
        assert!(start(&later(&mark(&current), 900), &order).is_ok());
    }

    #[test]
    fn marks_are_rare_and_need_a_change() {
        let stamp = mark(&start(&found(None, "a", 1), &keep(None, false)).expect("new data"));
        let order = keep(Some(&stamp), false);
        let cases = [(9, Some(true)), (900, Some(false)), (60, None), (900, None)];
        let marked =
            cases.map(|(age, changed)| later(&stamp, age).marked(&order, changed).is_some());
        assert_eq!(marked, [false, false, false, true]);
        assert_eq!(found(Some(&stamp), "a", 2).unmarked_since(&order), None);
        let set_back = FoundCopy { now: Timestamp(40_000), ..later(&stamp, 0) };
        assert_eq!(set_back.unmarked_since(&order), Some(Timestamp(0)));
    }

    #[test]
    fn first_mark_waits_for_nothing_and_covers_earlier_runs() {
        let first = start(&found(None, "a", 1), &keep(None, false)).expect("new data");
        let order = keep(Some(&first), false);
        let marked = [Some(true), None, Some(false)].map(|it| later(&first, 1).marked(&order, it));
        assert_eq!(marked.map(|it| it.is_some()), [true, true, false]);
        let second = start(&later(&first, 9), &order).expect("the same");
        let since = later(&second, 10).unmarked_since(&keep(Some(&second), false));
        assert_eq!(since, Some(first.marked_at));
    }

    #[test]
    fn late_mark_of_the_source_outdates_a_snapshot_but_no_move_or_copy() {
        let stopped = start(&found(None, "a", 1), &keep(None, false)).expect("new data");
        let (source, elsewhere) = (mark(&stopped), found(Some(&stopped), "b", 2));
        assert!(elsewhere.installed().expect("moved").generation.includes(&source.generation));
        let copied = elsewhere.generation().expect("copied");
        assert!(copied.continues(&source.generation));
        assert!(!copied.continues(&mark(&source).generation));
        let generation = stopped.generation.clone().of_snapshot();
        let saved = Stamp { generation, directory: String::new(), ..stopped };
        let restored = found(Some(&saved), "b", 3).installed().expect("restored").generation;
        assert!(!restored.includes(&source.generation.of_snapshot()));
    }

    #[test]
    fn copy_stands_in_for_stopped_data_only_if_it_was_made_after_the_stop() {
        let first = start(&found(None, "a", 1), &keep(None, false)).expect("new data");
        let stop = |it: &Stamp, known| later(it, 1).stopped(&keep(Some(known), false), None);
        let running = mark(&first);
        let stopped = stop(&running, &running).expect("marked");
        let copy = |it| found(Some(it), "b", 2).generation().expect("copied");
        assert!(!copy(&running).continues(&stopped.generation));
        assert!(copy(&stopped).continues(&stopped.generation));
        let order = keep(Some(&running), false);
        assert_eq!(later(&running, 1).stopped(&order, Some(Desired::Running)), None);
        assert_eq!(stop(&first, &first), None, "it may be configuration");
        assert_eq!(stop(&running, &stopped), None, "it has gone back in time");
    }

    #[test]
    fn retired_copy_is_used_only_once_it_is_chosen() {
        let host = Host::default();
        let live = start(&found(None, "a", 1), &keep(None, false)).expect("new data");
        let retire = |id| CopyOrder::Retire { timeline: Some(Id(id)) };
        assert_eq!(found(Some(&live), "a", 2).ordered(&retire(9), host), None);
        let retired = found(Some(&live), "a", 2).ordered(&retire(1), host).expect("retired");
        let copy = found(Some(&retired), "a", 3);
        assert_eq!(start(&copy, &retire(1)), Err(StartObstacle::Refused));
        for known in [None, Some(&live)] {
            assert_eq!(start(&copy, &keep(known, false)), Err(StartObstacle::Unreported));
        }
        let chosen = start(&copy, &keep(Some(&live), true)).expect("chosen").generation;
        assert!(!chosen.is_retired && chosen.timeline.id == Id(3));
    }

    #[test]
    fn restored_copy_records_what_it_replaces_with_or_without_a_start() {
        let live = mark(&start(&found(None, "a", 1), &keep(None, false)).expect("new data"));
        let generation = live.generation.clone().of_snapshot();
        let saved = Stamp { generation, directory: String::new(), ..live.clone() };
        let restored = found(Some(&saved), "b", 2).installed().expect("restored");
        let (copy, mut order) = (found(Some(&restored), "b", 3), keep(Some(&restored), false));
        if let CopyOrder::Keep { replaces, .. } = &mut order {
            replaces.push(live.generation.timeline);
        }
        let noted = copy.ordered(&order, Host::default()).expect("a note");
        assert_eq!(found(Some(&noted), "b", 4).ordered(&order, Host::default()), None);
        for stamp in [noted, start(&copy, &order).expect("the known one")] {
            assert!(start(&found(Some(&stamp), "b", 4), &keep(Some(&live), false)).is_ok());
        }
    }
}
