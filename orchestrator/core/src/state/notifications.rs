//! Notification channels and their queues in the state.

use model::Timestamp;
use model::object::{Channel, Notice, NoticeStatus, Notifications};

use super::State;
use super::transaction::Transaction;
use crate::command::{NotificationChange, Response};

/// A channel keeps its newest notices.
const MAX_PENDING: usize = 100;

impl State {
    /// In the order of their names.
    pub fn channels(&self) -> impl Iterator<Item = &Channel> {
        self.cluster().into_iter().flat_map(|cluster| cluster.notifications.channels.values())
    }
}

impl Transaction<'_> {
    pub(super) fn change_notifications(&mut self, change: &NotificationChange) -> Response {
        let now = self.now;
        self.edit_cluster(|cluster| apply(&mut cluster.notifications, change, now));
        Response::Done
    }
}

fn apply(all: &mut Notifications, change: &NotificationChange, now: Timestamp) {
    let Notifications { channels, open, sequence } = all;
    let mut enqueue = |channel: &mut Channel, notice: &Notice| {
        if channel.spec.takes(notice) {
            *sequence += 1;
            channel.pending.insert(*sequence, notice.clone());
        }
        if channel.pending.len() > MAX_PENDING {
            channel.pending.pop_first();
            channel.dropped += 1;
        }
    };
    match change {
        NotificationChange::SetChannel(spec) => {
            let channel = channels.entry(spec.name.clone()).or_insert_with(|| {
                let mut new = Channel { spec: spec.clone(), created_at: now, ..Channel::default() };
                open.values()
                    .filter(|it| it.status == NoticeStatus::Firing)
                    .for_each(|it| enqueue(&mut new, it));
                new
            });
            channel.pending.retain(|_, notice| spec.takes(notice));
            (channel.spec, channel.error) = (spec.clone(), None);
        }
        NotificationChange::RemoveChannel(name) => drop(channels.remove(name)),
        NotificationChange::Announce { begun, ended } => {
            for notice in begun {
                // A proposal whose outcome was unknown is repeated.
                if !open.contains_key(&notice.key) {
                    if notice.told_by.is_none() {
                        channels.values_mut().for_each(|channel| enqueue(channel, notice));
                    }
                    open.insert(notice.key.clone(), notice.clone());
                }
            }
            for key in ended {
                let Some(mut end) = open.remove(key) else { continue };
                // The problems that one failure has left end together.
                let goes_on = end.told_by.is_some()
                    && open
                        .values()
                        .any(|it| it.told_by == end.told_by && (it.critical || !end.critical));
                if goes_on || end.status != NoticeStatus::Firing {
                    continue;
                }
                (end.status, end.remedy, end.at) = (NoticeStatus::Resolved, String::new(), now);
                channels.values_mut().for_each(|channel| enqueue(channel, &end));
            }
        }
        NotificationChange::Delivered { channel, through } => {
            if let Some(channel) = channels.get_mut(channel) {
                channel.pending.retain(|number, _| number > through);
                (channel.dropped, channel.error) = (0, None);
            }
        }
        NotificationChange::Failing { channel, error } => {
            channels.entry(channel.clone()).and_modify(|it| it.error = Some(error.clone()));
        }
    }
    if channels.is_empty() {
        open.clear();
    }
}
