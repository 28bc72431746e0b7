//! Takes one operation from step to step, for one term of a leader.

use model::object::{Operation, OperationKind, OperationStep};
use model::wait::Tracker;
use model::wire::volumes::{JobError, JobStatus};
use model::{Millis, Timestamp};

use super::transfer::after_error;
use super::{Answer, Facts, Pending, Query, deploy, record, step};
use crate::admission::Context;
use crate::command::StepResult;
use crate::{Batch, State};

const FIRST_PAUSE: Millis = Millis(250);
const MAX_PAUSE: Millis = Millis::from_secs(8);
/// A waiting step is looked at this often, for its time limit.
const RECHECK: Millis = Millis::from_secs(5);
/// A step that has gone on this long has overcome the failures before it.
const RECOVERED_AFTER: Millis = Millis::from_secs(5);

/// What the shell does next. It passes the result of the last two to [`Runner::resume`].
#[derive(Debug, PartialEq)]
pub enum Effect {
    /// Waits until the state has changed, at most this long.
    Watch(Millis),
    Pause(Millis),
    Ask(Query),
    /// In order, until one is refused.
    Propose(Vec<Batch>),
}

/// What is in flight.
#[derive(Debug)]
enum Awaited {
    Answer(Query),
    Proposal,
    /// Its failure is not one of the step.
    Record,
}

/// The leader's memory of one operation. Losing it costs only repeated work.
#[derive(Debug, Default)]
pub struct Runner {
    step: Option<OperationStep>,
    facts: Facts,
    /// For the services of a deploy.
    trackers: Vec<Tracker>,
    awaited: Option<Awaited>,
    refused: Option<JobError>,
    must_pause: bool,
    last_pause: Millis,
    /// Time that the step has spent on failed attempts and on the pauses after them.
    lost: Millis,
    /// When the last call or proposal began.
    began: Option<Timestamp>,
    healthy_since: Timestamp,
}

impl Runner {
    /// The next effect for an operation that is not cleaned up.
    pub fn poll(&mut self, state: &State, operation: &Operation, context: Context) -> Effect {
        let now = context.now;
        if self.step != Some(operation.step) {
            *self = Runner { step: Some(operation.step), healthy_since: now, ..Runner::default() };
        }
        let spent = self.began.replace(now).map_or(Millis(0), |at| now.since(at));
        if self.must_pause {
            return self.pause(spent, now);
        }
        let next = match self.refused.take() {
            Some(error) => Err(Pending::Failed(error)),
            None => step(state, operation, &self.facts, &mut self.trackers, context),
        };
        let is_open = !operation.step.phase.is_final();
        let has_recovered =
            is_open && operation.error.is_some() && now.since(self.healthy_since) > RECOVERED_AFTER;
        let result = match next {
            Ok(outcome) => StepResult::Done(outcome),
            Err(Pending::Wait(None) | Pending::Ask(_)) if has_recovered => {
                StepResult::Waiting(None)
            }
            Err(Pending::Wait(why @ Some(_))) if why != operation.error => {
                // Asking again is no sign that the wait is over.
                self.healthy_since = now;
                StepResult::Waiting(why)
            }
            Err(Pending::Wait(why)) => {
                self.facts.expire();
                self.began = None;
                if why.is_some() {
                    self.healthy_since = now + RECHECK;
                }
                return match &operation.spec.kind {
                    OperationKind::Deploy(it) => {
                        Effect::Pause(deploy::interval(state, it, now.since(operation.since)))
                    }
                    _ => Effect::Watch(RECHECK),
                };
            }
            Err(Pending::Ask(query)) => {
                self.awaited = Some(Awaited::Answer(query.clone()));
                return Effect::Ask(query);
            }
            Err(Pending::Propose(batches)) => {
                self.facts.expire();
                self.awaited = Some(Awaited::Proposal);
                return Effect::Propose(batches);
            }
            Err(Pending::Failed(error)) => {
                self.facts = Facts::default();
                self.lost.0 += spent.0;
                let result = after_error(operation, error, self.lost);
                if !is_open || result == StepResult::Waiting(operation.error.clone()) {
                    return self.pause(Millis(0), now);
                }
                self.must_pause = matches!(result, StepResult::Waiting(_));
                result
            }
        };
        if result != StepResult::Waiting(None) {
            self.facts.expire();
        }
        self.awaited = Some(Awaited::Record);
        Effect::Propose(vec![record(operation, result)])
    }

    /// Takes the result of the last effect.
    pub fn resume(&mut self, result: Result<Answer, JobError>) {
        match (self.awaited.take(), result) {
            (Some(Awaited::Answer(_)), Ok(Answer::Job(JobStatus::Running(_)))) => {
                self.facts.expire()
            }
            (Some(Awaited::Answer(query)), result) => self.facts.learn(query, result),
            (Some(Awaited::Proposal), Err(error)) => self.refused = Some(error),
            (Some(Awaited::Record), Err(_)) => self.must_pause = true,
            (None, _) | (_, Ok(_)) => {}
        }
    }

    fn pause(&mut self, spent: Millis, now: Timestamp) -> Effect {
        let pause = self.last_pause.doubled(1).clamp(FIRST_PAUSE, MAX_PAUSE);
        self.lost.0 += spent.0 + pause.0;
        (self.must_pause, self.last_pause) = (false, pause);
        (self.began, self.healthy_since) = (None, now + pause);
        Effect::Pause(pause)
    }
}
