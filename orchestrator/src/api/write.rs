//! The way from a request to the log, which leads through [`admission`].

use std::sync::Arc;

use model::access::{AuditOutcome, AuditRecord};
use model::{FeatureLevel, Id};
use orchestrator_core::State;
use orchestrator_core::access::audit;
use orchestrator_core::admission::{self, Admitted, Context, Request};
use orchestrator_core::command::{AppliedEntry, Command, CommandError, ObjectKind, Response};

use super::{Api, ApiError, ApiResult, caller};
use crate::host::clock;

/// How often an update is admitted while automatic steps overtake it on its way to the log.
const MAX_ATTEMPTS: u32 = 4;

/// The context of a request that is admitted now.
pub(super) fn context() -> Context {
    crate::site_certificates::context(clock())
}

/// A write that has taken effect.
pub(super) struct Written {
    response: Response,
    pub(super) warnings: Vec<String>,
}

impl Written {
    /// The id of the object that it created.
    pub(super) fn id(&self) -> ApiResult<Id> {
        match &self.response {
            Response::Created { id, .. } => Ok(*id),
            other => Err(ApiError::internal(format!("unexpected answer {other:?}"))),
        }
    }
}

impl Api {
    /// Reads the state, then admits and proposes one command.
    pub(super) async fn propose(&self, command: Command) -> ApiResult<Written> {
        self.write(self.read().await?, command).await
    }

    /// Admits and proposes a request. `state` comes from [`Api::read`].
    pub(super) async fn write(
        &self,
        state: Arc<State>,
        request: impl Into<Request>,
    ) -> ApiResult<Written> {
        let (request, mut state, mut attempts) = (request.into(), state, 1..MAX_ATTEMPTS);
        loop {
            if let Request::Write(command, _) = &request {
                caller::current().authorizer(&state).request(command)?;
            }
            if let Request::Write(Command::CreateSecret { spec }, _) = &request {
                crate::site_certificates::check_new(&state, spec, clock())?;
            }
            let (admitted, warnings) = admission::admit(&state, request.clone(), context())?;
            // An old state holds memory for as long as the log takes.
            drop(state);
            // Several commands are atomic, so the first response stands for all.
            match self.commit(admitted).await?.responses.first() {
                // Admission refuses it if another client came between, and not just a controller.
                Some(Err(CommandError::Stale { kind: ObjectKind::Service, .. }))
                    if matches!(request, Request::Write(..)) && attempts.next().is_some() =>
                {
                    state = self.read().await?
                }
                Some(response) => return Ok(Written { response: response.clone()?, warnings }),
                None => {
                    let message = "the log answered nothing; read before trying again";
                    return Err(ApiError::internal(message));
                }
            }
        }
    }

    /// Proposes admitted commands on behalf of the request's client.
    pub(super) async fn commit(&self, admitted: Admitted) -> ApiResult<Arc<AppliedEntry>> {
        caller::current().authorizer(&self.0.cluster.state()).admitted(admitted.commands())?;
        self.commit_authorized(admitted).await
    }

    /// Like [`Api::commit`], for a write that needs no role. The audit record is in the same entry, so
    /// there is no change without one.
    pub(super) async fn commit_authorized(
        &self,
        admitted: Admitted,
    ) -> ApiResult<Arc<AppliedEntry>> {
        let (caller, state, mut batch) =
            (caller::current(), self.0.cluster.state(), admitted.into_batch());
        let record = caller.audit.clone().filter(|_| state.level() >= FeatureLevel::V3);
        let record = record.map(|it| AuditRecord { outcome: AuditOutcome::Ok, ..it });
        let record = record.map(|it| audit::describe(&state, it, batch.commands.first()));
        drop(state);
        let position = batch.commands.len();
        batch.commands.extend(record.map(|it| Command::Audit(Box::new(it))));
        let mut applied = self.0.cluster.propose(batch, caller.name.clone()).await?;
        if let Some(response) = applied.responses.get(position) {
            if response.is_ok() {
                caller.mark_audited();
            }
            Arc::make_mut(&mut applied).responses.truncate(position);
        }
        Ok(applied)
    }
}
