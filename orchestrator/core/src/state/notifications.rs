//! Notification channels and their queues in the state.

use std::collections::BTreeMap;

use model::Timestamp;
use model::object::{Channel, ChannelKind, Notice, NoticeStatus, Notifications};

use super::State;
use super::transaction::Transaction;
use crate::command::{NotificationChange, Response};

/// A channel keeps its newest notices.
const MAX_PENDING: usize = 100;
/// Characters of a summary that has taken over those of other notices.
const MAX_SUMMARY: usize = 1_800;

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

/// Whether the channel has got the notice that tells of this one.
fn was_told(channel: &Channel, notice: &Notice, open: &BTreeMap<String, Notice>) -> bool {
    let first = notice.told_by.as_ref().and_then(|key| open.get(key));
    first.is_some_and(|it| channel.created_at <= it.at && channel.spec.takes(it))
}

fn on_its_own(notice: &Notice) -> Notice {
    Notice { told_by: None, ..notice.clone() }
}

fn apply(all: &mut Notifications, change: &NotificationChange, now: Timestamp) {
    let Notifications { channels, open, sequence } = all;
    let mut enqueue = |channel: &mut Channel, notice: Notice| {
        if channel.spec.takes(&notice) {
            *sequence += 1;
            channel.pending.insert(*sequence, notice);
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
                    .for_each(|it| enqueue(&mut new, on_its_own(it)));
                new
            });
            channel.pending.retain(|_, notice| spec.takes(notice));
            (channel.spec, channel.error) = (spec.clone(), None);
        }
        NotificationChange::RemoveChannel(name) => drop(channels.remove(name)),
        NotificationChange::Announce { begun, ended } => {
            for notice in begun {
                let old = open.get(&notice.key);
                // A proposal whose outcome was unknown is repeated.
                if old.is_some_and(|it| !notice.replaces(it)) {
                    continue;
                }
                for channel in channels.values_mut() {
                    let is_told = |it: &Notice| was_told(channel, it, open);
                    if !is_told(notice) && old.is_none_or(is_told) {
                        enqueue(channel, on_its_own(notice));
                    }
                }
                // The end of a problem says what has become of the update.
                let first = notice.told_by.as_ref().and_then(|key| open.get_mut(key));
                if let Some(first) = first.filter(|it| it.status == NoticeStatus::Firing) {
                    let news = notice.summary.replace(&format!(" {}", first.summary), "");
                    first.summary = format!("{} {news}", first.summary);
                    first.services.extend(&notice.services);
                }
                open.insert(notice.key.clone(), notice.clone());
            }
            for key in ended {
                let is_firing = |it: &Notice| it.status == NoticeStatus::Firing;
                let Some(mut end) = open.remove(key).filter(is_firing) else { continue };
                (end.status, end.remedy, end.at) = (NoticeStatus::Resolved, String::new(), now);
                // The problems that one failure has left end together.
                let goes_on = open
                    .values()
                    .any(|it| it.told_by == end.told_by && (it.critical || !end.critical));
                // So do a notice and its escalations: the last one ends for all.
                let rest = open
                    .values_mut()
                    .filter(|it| it.told_by.is_none() && it.first_key() == end.first_key());
                let (mut has_heir, mut lasting) = (false, None);
                if let Some(worst) = rest.max_by_key(|it| it.critical) {
                    // An outage does not wait for the end of its cause: a host may stay down.
                    let cause_lasts = worst.escalates.is_none() && !ended.contains(&worst.key);
                    has_heir = !cause_lasts && (worst.critical || !end.critical);
                    lasting = (!has_heir).then(|| worst.clone());
                    if has_heir && end.escalates.is_none() {
                        let both = format!("{} {}", end.summary, worst.summary);
                        worst.summary = format!("{both:.MAX_SUMMARY$}");
                    }
                }
                // Alertmanager has an alert for each.
                let gets_end =
                    |it: &Channel| !has_heir || it.spec.kind == ChannelKind::Alertmanager;
                for channel in channels.values_mut().filter(|it| gets_end(it)) {
                    if lasting.as_ref().is_some_and(|it| channel.spec.takes(it)) {
                        enqueue(channel, Notice { escalates: None, ..on_its_own(&end) });
                    } else if !was_told(channel, &end, open) {
                        enqueue(channel, on_its_own(&end));
                    } else if !goes_on {
                        enqueue(channel, end.clone());
                    }
                }
                // What returns after its end is news.
                let is_over = !open.values().any(|it| is_firing(it) && it.cause == end.cause);
                for failure in
                    open.values_mut().filter(|it| !is_firing(it) && it.cause == end.cause)
                {
                    failure.outages.retain(|it| !end.outages.contains(it));
                    failure.cause.take_if(|_| is_over);
                }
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
