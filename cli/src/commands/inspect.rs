//! `inspect`: prints all properties of any named object.

use super::common::{InspectArgs, find_object};
use crate::client::Client;

/// The kinds to search, in docker's order.
const KINDS: [&str; 6] = ["service", "task", "node", "network", "secret", "config"];

/// Runs `inspect`.
///
/// # Errors
/// When an API call fails or a name is not found.
pub async fn run(client: &Client, inspect: &InspectArgs) -> anyhow::Result<()> {
    let mut found = Vec::new();
    for name in &inspect.names {
        found.push(find_object(client, &KINDS, name).await?.1);
    }
    inspect.print(&found)
}
