//! Tells the channels when a problem begins or ends, and of failed deploys.
//!
//! A notice is in the state before it is sent, and leaves it after, so it arrives at least once.

mod causes;
pub(super) mod failures;
mod formats;
mod notices;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use model::api::{ClusterHealth, ClusterProblem};
use model::object::{Channel, ChannelKind, ChannelSpec, Notice, NoticeStatus};
use model::{Millis, ServiceId, Timestamp};

use super::{Controller, Findings, Inquiry};
use crate::command::NotificationChange;
use crate::{Batch, Command, State};
pub use formats::WebRequest;

const INTERVAL: Millis = Millis::from_secs(5);
/// An assessment visits every task, so the next waits a millisecond for this many.
const TASKS_PER_MILLI: u64 = 20;
/// How long a problem must have lasted, or have been gone, to be announced.
const SETTLE_TIME: Millis = Millis::from_secs(30);
/// What has lasted this long goes with an announcement that is due.
const GROUP_TIME: Millis = Millis::from_secs(15);
/// For heartbeats, and for Alertmanager, which ends alerts that are not repeated.
const REPEAT_INTERVAL: Millis = Millis::from_secs(60);
const MAX_RETRY_PAUSE: Millis = Millis::from_secs(300);
const MAX_RETRY_AFTER: Millis = Millis::from_secs(3_600);
/// Failures in a row after which a channel is a problem itself.
const FAILING_AFTER: u32 = 3;
/// Further problems are announced when others have ended.
const MAX_OPEN: usize = 500;

/// One message to one channel.
#[derive(Debug)]
pub struct Delivery {
    pub channel: ChannelSpec,
    pub cluster: String,
    notices: Vec<Notice>,
    dropped: u64,
    /// The number of the last pending notice; 0 for none.
    through: u64,
}

impl Delivery {
    /// The message of `notify test`.
    #[must_use]
    pub fn test(channel: ChannelSpec, cluster: String, at: Timestamp) -> Delivery {
        let notice = Notice {
            key: "test".to_owned(),
            status: NoticeStatus::Test,
            kind: "cluster".to_owned(),
            name: cluster.clone(),
            summary: format!("The channel {} works.", channel.name),
            at,
            ..Notice::default()
        };
        Delivery { channel, cluster, notices: vec![notice], dropped: 0, through: 0 }
    }
}

/// Why a message was not accepted.
#[derive(Clone, Debug, Default)]
pub struct DeliveryError {
    pub message: String,
    /// The pause that the receiver asks for.
    pub retry_after: Millis,
}

/// The controller.
#[derive(Debug, Default)]
pub struct Notifier {
    /// Since when each key differs from what has been announced.
    differing: BTreeMap<String, Timestamp>,
    /// Since when requests of each service have been failing.
    pub(super) failing: BTreeMap<ServiceId, Timestamp>,
    /// By the key of each incident, and of crashes that are an effect.
    told: BTreeMap<String, notices::Told>,
    attempts: BTreeMap<String, Attempts>,
    assess_at: Timestamp,
}

/// The deliveries to one channel.
#[derive(Debug, Default)]
struct Attempts {
    spec: ChannelSpec,
    failures: u32,
    retry_at: Timestamp,
    repeat_at: Timestamp,
}

impl Controller for Notifier {
    fn interval(&self) -> Millis {
        INTERVAL
    }

    fn due_at(&self, state: &State, now: Timestamp) -> Option<Timestamp> {
        state.channels().next().map(|_| now)
    }

    fn inquire(&mut self, state: &State, now: Timestamp) -> Inquiry {
        // A corrected URL is tried at once.
        self.attempts.retain(|_, known| state.channels().any(|it| it.spec == known.spec));
        let is_wanted = state.channels().any(|it| it.spec.kind != ChannelKind::Heartbeat);
        if !is_wanted {
            self.differing.clear();
        }
        let deliveries = state.channels().filter_map(|it| self.delivery(state, it, now)).collect();
        Inquiry { problems: is_wanted && self.assess_at <= now, deliveries, ..Inquiry::default() }
    }

    fn decide(
        &mut self,
        state: &State,
        inquiry: &Inquiry,
        findings: Findings,
        now: Timestamp,
    ) -> Vec<Batch> {
        let outcomes = inquiry.deliveries.iter().zip(findings.deliveries);
        let mut changes = Vec::from_iter(
            outcomes.filter_map(|(sent, outcome)| self.settle(state, sent, outcome, now)),
        );
        changes.extend(findings.problems.and_then(|problems| self.announce(state, &problems, now)));
        let commands =
            Vec::from_iter(changes.into_iter().map(|it| Command::Notifications(Box::new(it))));
        Vec::from_iter((!commands.is_empty()).then_some(Batch { commands, base: None }))
    }
}

impl Notifier {
    fn delivery(&mut self, state: &State, channel: &Channel, now: Timestamp) -> Option<Delivery> {
        let spec = &channel.spec;
        let new = || Attempts { spec: spec.clone(), ..Attempts::default() };
        let attempts = self.attempts.entry(spec.name.clone()).or_insert_with(new);
        let repeats = matches!(spec.kind, ChannelKind::Heartbeat | ChannelKind::Alertmanager)
            && attempts.repeat_at <= now;
        if now < attempts.retry_at || (channel.pending.is_empty() && !repeats) {
            return None;
        }
        let mut notices = Vec::from_iter(channel.pending.values().cloned());
        for notice in &mut notices {
            // The end of an outage is not that of the deploy, so it goes under its own key.
            let is_end = notice.status == NoticeStatus::Resolved;
            notice.told_by.take_if(|key| is_end && failures::is_paused(state, key));
            // An end looks like its start. Alertmanager has got the problem under its own labels.
            let key = notice.told_by.as_ref().filter(|_| spec.kind != ChannelKind::Alertmanager);
            if let Some(start) = key.and_then(|it| state.cluster()?.notifications.open.get(it)) {
                (notice.kind, notice.name, notice.critical) =
                    (start.kind.clone(), start.name.clone(), start.critical);
            }
        }
        if spec.kind == ChannelKind::Alertmanager {
            let open = state.cluster()?.notifications.open.values();
            notices.extend(
                open.filter(|it| it.status == NoticeStatus::Firing && spec.takes(it)).cloned(),
            );
        }
        let through = channel.pending.keys().next_back().copied().unwrap_or(0);
        Some(Delivery {
            channel: spec.clone(),
            cluster: state.name(),
            notices,
            dropped: channel.dropped,
            through,
        })
    }

    fn settle(
        &mut self,
        state: &State,
        sent: &Delivery,
        outcome: Result<(), DeliveryError>,
        now: Timestamp,
    ) -> Option<NotificationChange> {
        let known = &state.channels().find(|it| it.spec == sent.channel)?.error;
        let (channel, through) = (sent.channel.name.clone(), sent.through);
        let attempts = self.attempts.get_mut(&channel)?;
        let Err(DeliveryError { message: error, retry_after }) = outcome else {
            (attempts.failures, attempts.repeat_at) = (0, now + REPEAT_INTERVAL);
            return (through > 0 || known.is_some())
                .then_some(NotificationChange::Delivered { channel, through });
        };
        let pause = INTERVAL.doubled(attempts.failures).min(MAX_RETRY_PAUSE);
        attempts.retry_at = now + pause.max(retry_after.min(MAX_RETRY_AFTER));
        attempts.failures += 1;
        let is_news = attempts.failures >= FAILING_AFTER && known.as_ref() != Some(&error);
        is_news.then_some(NotificationChange::Failing { channel, error })
    }

    /// The keys of the notices that wait, so that one can report a cause with all its effects.
    fn held(
        &self,
        state: &State,
        problems: &[ClusterProblem],
        begun: &[Notice],
        now: Timestamp,
    ) -> BTreeSet<String> {
        let spreading =
            problems.iter().filter_map(|it| causes::spreading(state, it, &self.failing, now));
        let spreading = BTreeSet::from_iter(spreading);
        let mut held = BTreeSet::<String>::new();
        for it in begun {
            // Outside a deploy, the next update erases the failure.
            let can_wait =
                it.kind == "stack" || (it.kind == "service" && it.status == NoticeStatus::Firing);
            let follows = it.told_by.as_ref().is_some_and(|key| held.contains(key));
            if follows
                || causes::may_grow(state, it, now)
                || (can_wait && !it.services.is_disjoint(&spreading))
            {
                held.insert(it.key.clone());
            }
        }
        held
    }

    fn announce(
        &mut self,
        state: &State,
        problems: &[ClusterProblem],
        now: Timestamp,
    ) -> Option<NotificationChange> {
        self.assess_at = now + Millis(state.tasks().len() as u64 / TASKS_PER_MILLI);
        let open = &state.cluster()?.notifications.open;
        let notices::Current { notices: current, ongoing, incidents } =
            notices::current(state, problems, open, &self.told, now);
        self.told = incidents;
        // A problem that an outage hides has not ended.
        let outages = problems.iter().filter(|it| it.severity == ClusterHealth::Critical);
        let outages = BTreeSet::from_iter(outages.map(|it| (&it.kind, &it.name)));
        let has_ended = |it: &&Notice| {
            !current.contains_key(&it.key)
                && !ongoing.contains(&it.key)
                && !outages.contains(&(&it.kind, &it.name))
        };
        let mut ended = Vec::from_iter(open.values().filter(has_ended).map(|it| it.key.clone()));
        let mut begun = Vec::from_iter(current.into_values());
        begun.retain(|it| open.get(&it.key).is_none_or(|old| it.replaces(old)));
        // A notice comes before those of which it tells.
        begun.sort_by_key(|it| (!it.critical, it.told_by.is_some()));
        begun.truncate(MAX_OPEN.saturating_sub(open.len()));
        let before = std::mem::take(&mut self.differing);
        for key in begun.iter().map(|it| &it.key).chain(&ended) {
            self.differing.insert(key.clone(), before.get(key).copied().unwrap_or(now));
        }
        let held = self.held(state, problems, &begun, now);
        begun.retain(|it| !held.contains(&it.key));
        let is_due = self
            .differing
            .iter()
            .any(|(key, since)| now.since(*since) >= SETTLE_TIME && !held.contains(key));
        let goes = |key: &String| is_due && now.since(self.differing[key]) >= GROUP_TIME;
        // An incident has lasted already.
        let lasting = BTreeSet::from_iter(self.told.values().map(|it| &it.key));
        begun.retain(|it| {
            // An outage that a failure reports is recorded with it, to tell it from a later one.
            let is_reported = it.critical && it.told_by.is_some();
            it.status == NoticeStatus::Failed
                || is_reported
                || lasting.contains(&it.key)
                || goes(&it.key)
        });
        ended.retain(goes);
        // Of a cause's problems that end together only the last is sent, so that is the worst.
        ended.sort_by_key(|key| {
            let it = &open[key];
            it.critical && (it.told_by.is_some() || it.escalates.is_some())
        });
        for key in begun.iter().map(|it| &it.key).chain(&ended) {
            self.differing.remove(key);
        }
        (!begun.is_empty() || !ended.is_empty())
            .then_some(NotificationChange::Announce { begun, ended })
    }
}
