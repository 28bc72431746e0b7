//! The directories and volumes that belong to a stack.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// What a stack's relative paths and prefixed names stand for. It outlives the stack, as its data does.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub struct StackData {
    pub stack: String,
    /// The project's directory at the last deploy; empty if unknown.
    pub checkout: String,
    /// By relative path, such as `./data`: the directories and files that services may write to.
    pub directories: BTreeMap<String, StackDirectory>,
    /// The volumes that are named after it.
    pub volumes: BTreeSet<String>,
    /// Those of its volumes and paths that its files spell out, and so mean to share.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub spelled_out: BTreeSet<String>,
    /// The absolute paths that were filled from the project, and so get its changes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub seeded: BTreeSet<String>,
}

/// Where a relative path is on the hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub struct StackDirectory {
    pub path: String,
    /// Files older than this came with the checkout. Without it, all are the stack's data.
    pub since: Option<Timestamp>,
    /// Where the same data is in stored revisions.
    pub former: BTreeSet<String>,
    /// Other stacks that had it too when it was recorded.
    pub shared_with: BTreeSet<String>,
    /// No node had it, so it is filled and updated from the project.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub has_seed: bool,
    /// The stack has only read it, so others may write to it.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub is_read_only: bool,
}
