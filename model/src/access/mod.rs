//! Who may do what: roles, tokens, identity providers, grants to stacks, and the audit log.

mod audit;
mod grant;
mod provider;
mod role;
mod token;

pub use audit::*;
pub use grant::*;
pub use provider::*;
pub use role::*;
pub use token::*;

/// The caller's [`Permissions`] as JSON; absent for an admin. The agent that authenticates the
/// client sets it, whatever the client sent.
pub const PERMISSIONS_HEADER: &str = "x-swarmctl-permissions";

/// On a request, the [`AuditRecord`] that the leader writes with the change. On a response, it says
/// that the leader has done so.
pub const AUDIT_HEADER: &str = "x-swarmctl-audit";

/// For the agent: responds with the [`Identity`] of the request's bearer token.
pub const AUTHENTICATE_PATH: &str = "/_swarm/authenticate";

/// For the agent: takes a list of [`AuditRecord`].
pub const RECORD_PATH: &str = "/_swarm/audit";

/// Whether `text` equals `pattern`, in which a final `*` stands for any rest.
#[must_use]
pub fn matches_pattern(pattern: &str, text: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == text, |prefix| text.starts_with(prefix))
}
