//! Who may do what: API tokens, identity providers, logins, grants to stacks, and the audit log.

pub mod audit;
mod github;
pub mod grants;
pub mod oidc;
pub mod session;
pub mod token;

use model::access::{AccessRole, RoleBinding};
use model::api::Moment;
use transport::small_file::read_trimmed;

use super::common::one_of;

/// The flags for a role.
#[derive(Debug, clap::Args)]
pub struct BindingArgs {
    /// Role to assign
    #[arg(long, value_parser = one_of::<AccessRole>(&["admin", "deployer", "viewer"]))]
    role: AccessRole,
    /// Limit the role to a stack, or to a prefix such as 'review-*' (repeatable)
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    stack: Vec<String>,
}

impl BindingArgs {
    fn binding(&self) -> RoleBinding {
        RoleBinding { role: self.role, stacks: self.stack.clone() }
    }
}

/// Seconds, from `90d`, `12h`, `1y` and the like.
fn lifetime(text: &str) -> Result<u32, String> {
    let now = jiff::Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC);
    let duration = text.parse::<jiff::Span>().and_then(|span| span.to_duration(&now));
    let seconds = duration.ok().and_then(|it| u32::try_from(it.as_secs()).ok());
    seconds
        .filter(|it| *it > 0)
        .ok_or_else(|| "expected a duration such as 30m, 12h, 90d or 1y".to_owned())
}

fn expiry(moment: Option<Moment>) -> String {
    match moment {
        Some(at) if at.0 <= std::time::SystemTime::now().into() => {
            format!("expired {}", crate::ago::ago_within(at))
        }
        Some(at) => at.for_people(),
        None => "never".to_owned(),
    }
}

/// The text of a file, or of standard input for `-`, without surrounding white space.
fn read_text(path: &std::path::Path) -> Result<String, crate::UsageError> {
    read_trimmed(path).map_err(|error| crate::UsageError::file(path, error))
}
