//! The request for a one-off command.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use crate::spec::nullable;

/// How a one-off command differs from the tasks of its service.
#[apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct OneOffRequest {
    /// The arguments of the entrypoint; empty for those of the service.
    #[serde(deserialize_with = "nullable")]
    pub cmd: Vec<String>,
    /// Replaces the entrypoint and the service's arguments; empty for no entrypoint.
    pub entrypoint: Option<Vec<String>>,
    /// `NAME=value`, in addition to the service's variables or in their place.
    #[serde(deserialize_with = "nullable")]
    pub env: Vec<String>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    pub tty: bool,
    pub open_stdin: bool,
    /// Leave out the volumes and host directories that the service writes to.
    pub no_volumes: bool,
    /// Run without a client: the managers start the command, log its output, and remove its job.
    pub detach: bool,
}
