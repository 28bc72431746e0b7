//! Steers and follows the temporary job of a one-off command.

use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use http::Method;
use model::api::{Created, OneOffRequest, Task, TaskStatus};
use model::object::OneOff;
use tokio::time::{sleep, timeout};

use crate::client::{CallError, Client, DockerError, encoded};
use crate::tasks::is_over;
use crate::wait::{Waiter, retry, until};

/// Polls begin at the first interval, and slow down to the second as a wait gets longer.
const MIN_POLL: Duration = Duration::from_millis(50);
const MAX_POLL: Duration = Duration::from_secs(2);
/// A start that takes longer says what it waits for.
const QUIET_PERIOD: Duration = Duration::from_secs(3);
/// For a renewal or the removal.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

const REMOVED: &str = "the command was stopped: its job or its node was removed, or the managers \
    did not hear from this client for a minute";

/// A job that exists for as long as it is renewed.
pub(super) struct OneOffJob<'a> {
    client: &'a Client,
    id: String,
}

impl<'a> OneOffJob<'a> {
    pub(super) async fn create(
        client: &'a Client,
        service: &str,
        request: &OneOffRequest,
    ) -> anyhow::Result<OneOffJob<'a>> {
        let path = format!("/services/{}/run", encoded(service));
        match client.post::<_, Created>(&path, request).await {
            Err(error) if error.is(DockerError::UnknownPath) => bail!(
                "the managers are too old for `run`; upgrade them, or use a running task: \
                 swarmctl exec {service} COMMAND"
            ),
            Err(error) if error.is_not_found() => bail!(
                "{error}; `run` needs a deployed service. Deploy its stack first, with --profile if \
                 the service has one; `scale: 0` in the file keeps it from starting"
            ),
            created => {
                let Created { id, warnings } = created?;
                crate::warnings::print(warnings);
                Ok(OneOffJob { client, id })
            }
        }
    }

    /// Waits until the container exists, and returns its id.
    pub(super) async fn prepared(&self, limit: Duration) -> anyhow::Result<String> {
        until(None, async |waiter| {
            let status = self.status().await?.unwrap_or_default();
            ensure!(!is_over(&status.state), "the command was not run: {}", reason(&status));
            match &status.container_status {
                Some(it) if status.state == "ready" => Ok(Some(it.container_id.clone())),
                Some(_) | None => not_started(waiter, limit, &status).map(|()| None),
            }
        })
        .await
    }

    pub(super) async fn start(&self) -> anyhow::Result<()> {
        Ok(retry(async || self.post("start").await).await?)
    }

    /// Waits until the command runs or has ended.
    pub(super) async fn running(&self) -> anyhow::Result<()> {
        self.reach(|state| state == "running" || is_over(state)).await.map(drop)
    }

    /// Fails if the output may never end: the container does not start, or its node is lost.
    /// Managers that do not answer are no reason to give the command up.
    pub(super) async fn watch(&self, start_limit: Duration) -> anyhow::Result<()> {
        until(None, async |waiter| {
            match self.status().await {
                Ok(None) => bail!(REMOVED),
                Ok(Some(it)) if it.state == "ready" => not_started(waiter, start_limit, &it)?,
                Ok(Some(it)) if is_over(&it.state) => return exit_code(&it).map(|_| Some(())),
                Ok(Some(_)) | Err(_) => waiter.interval = MAX_POLL,
            }
            Ok(None)
        })
        .await
    }

    /// Waits for the command's end.
    pub(super) async fn exit_code(&self) -> anyhow::Result<u8> {
        exit_code(&self.reach(is_over).await?)
    }

    /// Renews the job until it is gone.
    pub(super) async fn keep_alive(&self) -> anyhow::Error {
        loop {
            sleep(Duration::from_millis(OneOff::RENEW_INTERVAL.0)).await;
            if let Ok(Err(error)) = timeout(CALL_TIMEOUT, self.post("renew")).await
                && error.is_not_found()
            {
                return anyhow!(REMOVED);
            }
        }
    }

    /// Stops the command and removes its container. If this fails, the managers do it later.
    pub(super) async fn remove(&self) {
        let _ = timeout(CALL_TIMEOUT, self.client.delete(&format!("/services/{}", self.id))).await;
    }

    async fn reach(&self, is_reached: fn(&str) -> bool) -> anyhow::Result<TaskStatus> {
        until(None, async |waiter| {
            let Some(status) = self.status().await? else { bail!(REMOVED) };
            slow_down(waiter);
            Ok(is_reached(&status.state).then_some(status))
        })
        .await
    }

    /// `None` before the task is created, and after it is removed.
    async fn status(&self) -> Result<Option<TaskStatus>, CallError> {
        match self.client.list::<Task>("/tasks", &[("service", &self.id)]).await {
            Err(error) if error.is_not_found() => Ok(None),
            tasks => Ok(tasks?.pop().map(|task| task.status)),
        }
    }

    async fn post(&self, action: &str) -> Result<(), CallError> {
        let path = format!("/services/{}/run/{action}", self.id);
        self.client.open(Method::POST, &path).await.map(drop)
    }
}

/// Limits the wait for the start, and prints each new reason.
fn not_started(waiter: &mut Waiter, limit: Duration, status: &TaskStatus) -> anyhow::Result<()> {
    let (waited, why) = (waiter.elapsed(), reason(status));
    ensure!(waited < limit, "the command did not start within --start-timeout: {why}");
    if waited >= QUIET_PERIOD {
        waiter.show(format!("swarmctl: not started yet: {why}"));
    }
    slow_down(waiter);
    Ok(())
}

fn slow_down(waiter: &mut Waiter) {
    waiter.interval = (waiter.elapsed() / 10).clamp(MIN_POLL, MAX_POLL);
}

fn reason(status: &TaskStatus) -> String {
    let text = [&status.err, &status.message].into_iter().find(|text| !text.is_empty());
    text.map_or_else(|| "pending".to_owned(), |text| text.replace(char::is_control, " "))
}

/// Only a command that ended by itself has one: another may well answer its stop signal with 0.
fn exit_code(status: &TaskStatus) -> anyhow::Result<u8> {
    let code = status.container_status.as_ref().and_then(|it| u8::try_from(it.exit_code).ok());
    match (status.state.as_str(), code) {
        ("complete", _) => Ok(0),
        ("failed", Some(code @ 1..)) => Ok(code),
        ("orphaned", _) => bail!("the command's node is lost, so its outcome is unknown"),
        _ => bail!("the command did not finish: {}", reason(status)),
    }
}

#[cfg(test)]
mod tests {
    use model::api::ContainerStatus;

    use super::*;

    #[test]
    fn exit_code_of_unfinished_command_is_an_error() {
        for (state, code, expected) in [
            ("complete", 0, Some(0)),
            ("failed", 3, Some(3)),
            ("failed", 0, None),
            ("shutdown", 0, None),
            ("orphaned", 0, None),
        ] {
            let container_status = Some(ContainerStatus { exit_code: code, ..Default::default() });
            let status =
                TaskStatus { state: state.to_owned(), container_status, ..Default::default() };
            assert_eq!(exit_code(&status).ok(), expected, "{state}");
        }
    }
}
