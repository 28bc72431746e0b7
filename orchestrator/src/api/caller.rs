//! Who made the request that is being served, as the agent wrote it into the headers.
//!
//! Lookups and writes ask [`current`], so no handler can forget a check. Outside of a request's own
//! task the caller has no permissions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::{HeaderMap, StatusCode};
use model::access::{AUDIT_HEADER, AccessRole, AuditRecord, PERMISSIONS_HEADER, Permissions};
use model::api::{READ_ONLY_HEADER, USER_HEADER};
use model::object::Service;
use orchestrator_core::State;
use orchestrator_core::access::{Authorizer, ownership};
use orchestrator_core::command::ObjectRef;

use super::{ApiError, ApiResult};

/// Characters of a name that are recorded.
const MAX_NAME: usize = 128;

tokio::task_local! {
    static CALLER: Arc<Caller>;
}

/// The client of one request.
#[derive(Default)]
pub(crate) struct Caller {
    /// `None` for the agent's own requests, and those through an agent of 0.1.0.
    pub(super) name: Option<String>,
    pub(crate) permissions: Permissions,
    /// To be written with the request's change.
    pub(super) audit: Option<AuditRecord>,
    is_audited: AtomicBool,
}

impl Caller {
    pub(crate) fn of(headers: &HeaderMap) -> Caller {
        let header = |name| headers.get(name).map(|value| value.as_bytes());
        Caller {
            name: header(USER_HEADER)
                .map(|it| String::from_utf8_lossy(it).chars().take(MAX_NAME).collect()),
            permissions: match header(PERMISSIONS_HEADER) {
                Some(json) => serde_json::from_slice(json).unwrap_or_default(),
                None if headers.contains_key(READ_ONLY_HEADER) => {
                    Permissions::cluster_wide(AccessRole::Viewer)
                }
                None => Permissions::cluster_wide(AccessRole::Admin),
            },
            audit: header(AUDIT_HEADER).and_then(|json| serde_json::from_slice(json).ok()),
            is_audited: AtomicBool::new(false),
        }
    }

    pub(super) fn mark_audited(&self) {
        self.is_audited.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_audited(&self) -> bool {
        self.is_audited.load(Ordering::Relaxed)
    }

    pub(super) fn sees(&self, state: &State, object: ObjectRef) -> bool {
        ownership::is_visible(state, &self.permissions, object)
    }

    pub(super) fn sees_stack(&self, stack: Option<&str>) -> bool {
        self.permissions.allows(AccessRole::Viewer, stack)
    }

    /// Whether it sees the service with this id or name.
    pub(super) fn sees_service(&self, state: &State, text: &str) -> bool {
        self.sees_stack(state.find_service(text).one().and_then(|it| ownership::of_service(it)))
    }

    pub(super) fn deploys(&self, service: &Service) -> bool {
        self.permissions.allows(AccessRole::Deployer, ownership::of_service(service))
    }

    pub(super) fn authorizer<'a>(&'a self, state: &'a State) -> Authorizer<'a> {
        Authorizer::new(state, &self.permissions, crate::site_certificates::hosts)
    }

    /// Refuses an object that it may not see. `text` is what the client called it.
    pub(super) fn require_visible(
        &self,
        state: &State,
        object: ObjectRef,
        text: &str,
    ) -> ApiResult<()> {
        self.require(self.sees(state, object), || {
            format!("{} {text} is not in your stacks", object.kind())
        })
    }

    pub(super) fn require_role(&self, role: AccessRole, stack: &str) -> ApiResult<()> {
        self.require(self.permissions.allows(role, Some(stack)), || {
            format!("you are not a {role} of stack {}", stack.escape_debug())
        })
    }

    pub(crate) fn require(&self, is_allowed: bool, why: impl FnOnce() -> String) -> ApiResult<()> {
        if is_allowed {
            return Ok(());
        }
        let message = format!("permission denied: {} (your role: {})", why(), self.permissions);
        Err(ApiError::new(StatusCode::FORBIDDEN, message))
    }
}

/// Serves a request on behalf of `caller`.
pub(super) async fn scope<F: Future>(caller: Arc<Caller>, request: F) -> F::Output {
    CALLER.scope(caller, request).await
}

pub(super) fn current() -> Arc<Caller> {
    CALLER.try_with(Arc::clone).unwrap_or_default()
}
