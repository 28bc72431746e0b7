//! `inspect`: whatever has a name, with all its properties.

use super::common::{InspectArgs, find_object};
use crate::client::Client;

/// Where things are looked for, in this order, as docker has it.
const KINDS: [&str; 6] = ["service", "task", "node", "network", "secret", "config"];

/// Runs it.
///
/// # Errors
/// Those of the calls, and when nothing has one of the names.
pub async fn run(client: &Client, inspect: &InspectArgs) -> anyhow::Result<()> {
    let mut found = Vec::new();
    for name in &inspect.names {
        found.push(find_object(client, &KINDS, name).await?.1);
    }
    inspect.print(&found)
}
