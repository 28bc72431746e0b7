//! Keeps `deploy SERVICE`, the habit from `docker compose up SERVICE`, from starting a second copy of
//! a project.

use compose::Input;
use compose::spec::service_name;
use model::api::Service;
use serde_json::Value;

use super::revisions::last_source;
use crate::UsageError;
use crate::client::Client;

/// # Errors
/// If `stack` would be new, and is the key of a service that these files run in another stack.
pub(super) async fn refuse(
    client: &Client,
    input: &Input<'_>,
    document: &Value,
    stack: &str,
) -> anyhow::Result<()> {
    if document["services"].get(stack).is_none() {
        return Ok(());
    }
    let own = super::files::project_name(input);
    let services: Vec<Service> = client.get("/services").await?;
    if own.as_deref() == Some(stack) || services.iter().any(|it| it.spec.stack() == Some(stack)) {
        return Ok(());
    }
    for spec in services.iter().map(|it| &it.spec) {
        let Some(other) = spec.stack().filter(|it| spec.name == service_name(it, stack)) else {
            continue;
        };
        if own.as_deref() == Some(other)
            || last_source(client, other).await?.is_some_and(|it| it.directory == input.project_dir)
        {
            anyhow::bail!(UsageError(format!(
                "{stack} is a service of the stack {other}, which `swarmctl deploy {other}` updates \
                 wherever it has changed. For a second stack of that name, set \
                 COMPOSE_PROJECT_NAME={stack}"
            )));
        }
    }
    Ok(())
}
