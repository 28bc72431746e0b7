//! The leader loop: receives agent frames, runs the planner, proposes batches, and sends orders.
//!
//! Runs on every manager and is idle on followers. Its in-memory state ([`LeaderSessions`]) begins
//! with a leadership and ends with it; what must outlive it is in the state. All decisions are
//! `orchestrator_core`'s ([`orchestrator_core::leader`]): this file waits, proposes and forwards.

mod clock;
mod hosts;
mod members;
mod sessions;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, FutureExt as _, join_all};
use model::{Millis, NodeId, Timestamp};
use orchestrator_core::State;
use orchestrator_core::command::Batch;
use orchestrator_core::leader::heartbeats::{MAX_DEFERRAL, received_at};
use telemetry::{TraceContext, within};
use tokio::sync::watch;
use transport::backoff::Backoff;

use crate::log::{Log, LogProposeError, latest};
use crate::sessions::{Inbox, LeaderInfo, SessionTiming};

pub use clock::Clock;
use sessions::LeaderSessions;

/// The loop wakes at least this often. A much later wake-up means that the host stalled and could
/// not read agent frames either.
const TICK_INTERVAL: Duration = Duration::from_millis(MAX_DEFERRAL.0);

/// The pauses after writes that the log has refused or not answered.
const WRITE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// After a change of the Raft group has failed.
const MEMBERSHIP_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(250), Duration::from_secs(4));

/// The loop's dependencies.
pub struct LeaderLoop {
    pub log: Log<State>,
    pub events: Inbox,
    /// The status published to sessions.
    pub leadership: watch::Sender<LeaderInfo>,
    pub settings: watch::Sender<SessionTiming>,
    pub clock: Arc<Clock>,
}

impl LeaderLoop {
    /// Runs on a thread of its own until the log stops.
    ///
    /// As a task it would block a worker while it plans, and wait for its turn behind thousands of
    /// sessions. A thread gets ahead of sessions that are slow, so their deltas are merged.
    ///
    /// # Errors
    /// The thread or its runtime cannot be created.
    pub fn start(self) -> std::io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = std::thread::Builder::new().name("leader".to_owned());
        thread.spawn(move || runtime.block_on(self.run())).map(drop)
    }

    async fn run(mut self) {
        let mut raft = self.log.watch_leadership();
        loop {
            let now = raft.borrow_and_update().clone();
            self.publish_status(None);
            if now.is_leading {
                self.lead(now.term, &mut raft).await;
                continue;
            }
            tokio::select! {
                changed = raft.changed() => if changed.is_err() { return },
                // Late words of sessions that ended with the leadership.
                () = self.events.ready() => self.events.clear(),
            }
        }
    }

    /// One leadership, from its first confirmed read to its end.
    async fn lead(&mut self, term: u64, raft: &mut latest::Receiver<crate::log::Leadership>) {
        let (start, mut changes) = self.log.watch();
        // Sessions of an earlier leadership may have left events behind.
        self.events.clear();
        self.clock.catch_up(start.state.clock());
        let mut leader = LeaderSessions::new(term, start.state.clone(), self.clock.now());
        // A term may last for months.
        drop(start);
        if let Some((node, silence)) = self.log.take_predecessor() {
            leader.core.live.succeeds(node, silence.into());
        }
        self.settings.send_replace(leader.settings());
        self.publish_status(Some(term));
        tracing::info!(term, "leading");

        let mut reporting: Option<BoxFuture<'static, Vec<bool>>> = None;
        let mut planning: Option<BoxFuture<'static, Vec<bool>>> = None;
        let mut membership: Option<BoxFuture<'static, ()>> = None;
        let mut looking: Option<BoxFuture<'static, Vec<(NodeId, bool)>>> = None;
        let mut membership_backoff = MEMBERSHIP_BACKOFF;
        let (mut report_backoff, mut plan_backoff) = (WRITE_BACKOFF, WRITE_BACKOFF);
        let mut probe_delay = Duration::ZERO;
        // The first pass waits for no event.
        let mut tick = Duration::ZERO;
        let mut awake = Instant::now();
        loop {
            // The planner does not run while a plan is in flight, even if overdue.
            let wake_at = if planning.is_none() { leader.core.wake_at } else { None };
            let wake = tokio::time::sleep(self.clock.until(wake_at).min(tick));
            tick = TICK_INTERVAL;
            tokio::select! {
                changed = raft.changed() => {
                    let now = raft.borrow_and_update().clone();
                    if changed.is_err() || !now.is_leading || now.term != term {
                        break;
                    }
                    self.publish_status(Some(term));
                }
                event = changes.next() => match event {
                    Some(event) => leader.applied(event, &mut changes),
                    None => break,
                },
                () = self.events.ready() => {}
                written = finished(&mut reporting) => {
                    reset_if_all(&mut report_backoff, &written);
                    leader.reported(&written);
                }
                as_planned = finished(&mut planning) => {
                    reset_if_all(&mut plan_backoff, &as_planned);
                    as_planned.into_iter().for_each(|it| leader.core.settled(&leader.state, it));
                }
                () = finished(&mut membership) => {}
                answers = finished(&mut looking) => {
                    answers.into_iter().for_each(|(node, is_up)| leader.core.found(node, is_up));
                    probe_delay = hosts::PROBE_INTERVAL;
                }
                () = wake => {}
            }
            let events = self.events.take();
            // By an older state, a node that has just joined would be told that it was removed,
            // and a plan would repeat the last one.
            if let Some(event) = changes.try_next() {
                leader.applied(event, &mut changes);
            }
            let now = self.clock.now();
            leader.core.slept(time_lost(&mut awake), now);
            for (event, deferred) in events {
                leader.event(event, received_at(now, deferred.into()));
            }
            self.events.answer(|revision| leader.core.lagging_nodes(&leader.state, revision));
            let settings = leader.settings();
            self.settings.send_if_modified(|old| std::mem::replace(old, settings) != settings);
            let reports = leader.reports();
            if !reports.is_empty() {
                let pause = report_backoff.next_delay();
                let write = |batch| report(self.log.clone(), self.clock.now(), batch, pause);
                reporting = Some(join_all(reports.into_iter().map(write)).boxed());
            }
            if planning.is_none() {
                let batches = leader.plan(self.clock.now());
                if !batches.is_empty() {
                    let pause = plan_backoff.next_delay();
                    planning =
                        Some(propose(self.log.clone(), self.clock.now(), batches, pause).boxed());
                }
            }
            if looking.is_none() {
                let unheard = self.unheard(&leader);
                looking = (!unheard.is_empty()).then(|| hosts::probe(unheard, probe_delay).boxed());
            }
            if membership.is_none() {
                match members::next(&self.log, &leader.state) {
                    Some(change) => {
                        let delay = membership_backoff.next_delay();
                        membership = Some(members::make(self.log.clone(), change, delay).boxed());
                    }
                    None => membership_backoff.reset(),
                }
            }
        }
        tracing::info!(term, "no longer the leader");
    }

    /// The other managers whose agents this leader has never seen.
    fn unheard(&self, leader: &LeaderSessions) -> Vec<(NodeId, String)> {
        let others = self.log.members().into_iter().filter(|member| member.node != self.log.node());
        let unheard = others.filter(|member| !leader.core.has_heard(&leader.state, member.node));
        unheard.map(|member| (member.node, member.address)).collect()
    }

    /// Publishes the current status to the sessions.
    fn publish_status(&self, leading: Option<u64>) {
        let leader = self.log.leadership().leader.map(|leader| leader.address);
        let managers =
            self.log.members().into_iter().map(|member| (member.node, member.address)).collect();
        let now = LeaderInfo { leading, leader, managers };
        self.leadership.send_if_modified(|old| std::mem::replace(old, now) != *old);
    }
}

/// How long the loop was stalled since its last wake-up, beyond the allowed time.
fn time_lost(awake: &mut Instant) -> Millis {
    let lost = awake.elapsed().saturating_sub(TICK_INTERVAL * 2);
    *awake = Instant::now();
    lost.into()
}

/// Awaits the future in the slot and clears it; pends forever if the slot is empty.
async fn finished<T>(slot: &mut Option<BoxFuture<'static, T>>) -> T {
    let Some(future) = slot else { return std::future::pending().await };
    let outcome = future.await;
    *slot = None;
    outcome
}

/// Proposes a plan's batches in order, all at once: the log groups them. Reports for each whether
/// it was fully committed, after `pause` if the log has failed.
async fn propose(
    log: Log<State>,
    now: Timestamp,
    batches: Vec<(Batch, Vec<TraceContext>)>,
    pause: Duration,
) -> Vec<bool> {
    let writes = batches
        .into_iter()
        .map(|(batch, causes)| within(causes, log.propose_batch(now, None, batch)));
    let outcomes = join_all(writes).await;
    let mut as_planned = Vec::with_capacity(outcomes.len());
    let mut has_failed = false;
    for outcome in outcomes {
        as_planned.push(match outcome {
            Ok(done) => {
                let refusals = done.applied.responses.iter().filter_map(|r| r.as_ref().err());
                let refusals = refusals
                    .inspect(|refusal| tracing::debug!(%refusal, "a planned batch was refused"));
                refusals.count() == 0
            }
            Err(LogProposeError::NotLeader { .. }) => false,
            Err(error) => {
                tracing::warn!(%error, "it is not known whether a planned batch was written");
                has_failed = true;
                false
            }
        });
    }
    if has_failed {
        tokio::time::sleep(pause).await;
    }
    as_planned
}

fn reset_if_all(backoff: &mut Backoff, written: &[bool]) {
    if !written.contains(&false) {
        backoff.reset();
    }
}

/// Proposes reports. True when they are in the log; false after `pause` if the log has failed.
async fn report(log: Log<State>, now: Timestamp, batch: Batch, pause: Duration) -> bool {
    match log.propose_batch(now, None, batch).await {
        Ok(_) => true,
        Err(LogProposeError::NotLeader { .. }) => false,
        Err(error) => {
            tracing::warn!(%error, "reports of agents may not be in the log");
            tokio::time::sleep(pause).await;
            false
        }
    }
}
