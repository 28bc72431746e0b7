//! Roles, and the stacks for which a caller has them.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::matches_pattern;
use crate::moment::Moment;

/// Each role includes those before it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum AccessRole {
    #[default]
    Viewer,
    Deployer,
    Admin,
}

impl fmt::Display for AccessRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            AccessRole::Viewer => "viewer",
            AccessRole::Deployer => "deployer",
            AccessRole::Admin => "admin",
        })
    }
}

/// A role and where it applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct RoleBinding {
    pub role: AccessRole,
    /// Names, or prefixes that end in `*`. Empty for the whole cluster.
    #[serde(default)]
    pub stacks: Vec<String>,
}

impl fmt::Display for RoleBinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.role)?;
        if self.stacks.is_empty() { Ok(()) } else { write!(f, " of {}", self.stacks.join(", ")) }
    }
}

/// All roles of a caller. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Permissions(pub Vec<RoleBinding>);

impl Permissions {
    /// One role for the whole cluster.
    #[must_use]
    pub fn cluster_wide(role: AccessRole) -> Permissions {
        Permissions(vec![RoleBinding { role, stacks: Vec::new() }])
    }

    /// Whether they include `role` for a stack; with `None`, for what belongs to no stack.
    #[must_use]
    pub fn allows(&self, role: AccessRole, stack: Option<&str>) -> bool {
        let covers = |pattern: &String| stack.is_some_and(|stack| matches_pattern(pattern, stack));
        self.0
            .iter()
            .any(|it| it.role >= role && (it.stacks.is_empty() || it.stacks.iter().any(covers)))
    }

    /// Whether they include `role` for at least one stack.
    #[must_use]
    pub fn has_role(&self, role: AccessRole) -> bool {
        self.0.iter().any(|it| it.role >= role)
    }

    #[must_use]
    pub fn is_admin(&self) -> bool {
        self.allows(AccessRole::Admin, None)
    }

    /// Whether no object is hidden from them.
    #[must_use]
    pub fn views_all(&self) -> bool {
        self.allows(AccessRole::Viewer, None)
    }

    /// The names and patterns of all bindings.
    pub fn stacks(&self) -> impl Iterator<Item = &String> {
        self.0.iter().flat_map(|it| &it.stacks)
    }
}

impl fmt::Display for Permissions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let roles = Vec::from_iter(self.0.iter().map(RoleBinding::to_string)).join(" and ");
        f.write_str(if roles.is_empty() { "none" } else { &roles })
    }
}

/// An authenticated caller.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Identity {
    pub user: String,
    pub roles: Permissions,
    /// When its credential ends, if the cluster knows.
    pub expires_at: Option<Moment>,
}
