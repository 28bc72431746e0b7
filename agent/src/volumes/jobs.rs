//! The running jobs: at most one for each operation, that of its latest step.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use model::api::TransferProgress;
use model::object::{OperationOutcome, OperationPhase, OperationStep};
use model::wire::volumes::{JobError, JobStatus};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::error::Result;

/// A job that no leader has asked about for this long is stopped and forgotten.
const LEASE: Duration = Duration::from_secs(120);
const POLL_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub(super) struct Jobs(Arc<Mutex<BTreeMap<String, Job>>>);

struct Job {
    step: OperationStep,
    progress: watch::Receiver<TransferProgress>,
    result: watch::Receiver<Option<JobStatus>>,
    polled: Arc<Notify>,
    task: JoinHandle<()>,
}

impl Jobs {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Job>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, job| !job.task.is_finished());
        all
    }

    /// Does nothing if this step or a later one is known: a deposed leader may still be calling.
    pub(super) fn start(
        &self,
        token: &str,
        step: OperationStep,
        progress: watch::Receiver<TransferProgress>,
        work: BoxFuture<'static, Result<OperationOutcome>>,
    ) {
        let mut all = self.lock();
        if all.get(token).is_some_and(|job| job.step >= step) {
            return;
        }
        let earlier = all.remove(token).map(|job| job.task).inspect(JoinHandle::abort);
        let ((ended, result), polled) = (watch::channel(None), Arc::<Notify>::default());
        let renewals = polled.clone();
        let task = tokio::spawn(async move {
            if let Some(earlier) = earlier {
                let _ = earlier.await;
            }
            let expired = async || while timeout(LEASE, renewals.notified()).await.is_ok() {};
            tokio::select! {
                outcome = work => ended.send_replace(Some(outcome.map_or_else(|it| JobStatus::Failed(it.0), JobStatus::Done))),
                () = expired() => return,
            };
            expired().await;
        });
        all.insert(token.to_owned(), Job { step, progress, result, polled, task });
    }

    /// A failure is reported once, so that the job can be started again.
    pub(super) async fn poll(&self, token: &str, step: OperationStep) -> JobStatus {
        let mut result = match self.lock().get(token).filter(|job| job.step == step) {
            Some(job) => {
                job.polled.notify_one();
                job.result.clone()
            }
            None => return JobStatus::Unknown,
        };
        let status = match timeout(POLL_TIME, result.wait_for(Option::is_some)).await {
            Ok(Ok(ended)) => ended.clone(),
            Ok(Err(_)) => Some(JobStatus::Failed(JobError::transient("the job was interrupted"))),
            Err(_) => None,
        };
        if matches!(status, Some(JobStatus::Failed(_))) {
            self.lock().retain(|_, job| !job.result.same_channel(&result));
        }
        status.unwrap_or_else(|| JobStatus::Running(self.progress(token).unwrap_or_default()))
    }

    /// Lets those finish that are replacing data.
    pub(super) async fn stop_all(&self) {
        let all = std::mem::take(&mut *self.lock());
        for mut job in all.into_values() {
            if job.step.phase == OperationPhase::Installing {
                let _ = job.result.wait_for(Option::is_some).await;
            }
            job.task.abort();
            let _ = job.task.await;
        }
    }

    pub(super) fn progress(&self, token: &str) -> Option<TransferProgress> {
        self.lock().get(token).map(|job| job.progress.borrow().clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_installation_outlasts_the_stop() {
        for phase in [OperationPhase::Copying, OperationPhase::Installing] {
            let (jobs, (done, ended)) = (Jobs::default(), tokio::sync::oneshot::channel());
            let work = Box::pin(async move {
                done.send(()).expect("awaited");
                Ok(OperationOutcome::default())
            });
            let step = OperationStep { attempt: 0, phase };
            jobs.start("op", step, watch::Sender::default().subscribe(), work);
            jobs.stop_all().await;
            assert_eq!(ended.await.is_ok(), phase == OperationPhase::Installing);
        }
    }

    #[tokio::test]
    async fn later_step_stops_the_earlier_job_and_keeps_it_out() {
        let (jobs, step) =
            (Jobs::default(), |attempt| OperationStep { attempt, ..OperationStep::default() });
        let start = |attempt, work| {
            jobs.start("op", step(attempt), watch::Sender::default().subscribe(), work)
        };
        let (running, never) = tokio::sync::oneshot::channel();
        start(0, Box::pin(async { never.await.expect("no result") }));
        start(
            1,
            Box::pin(async move {
                assert!(running.is_closed());
                Ok(OperationOutcome::default())
            }),
        );
        start(0, Box::pin(async { panic!("a deposed leader's job ran") }));
        assert_eq!(jobs.poll("op", step(0)).await, JobStatus::Unknown);
        while let JobStatus::Running(_) = jobs.poll("op", step(1)).await {}
        assert_eq!(jobs.poll("op", step(1)).await, JobStatus::Done(OperationOutcome::default()));
    }
}
