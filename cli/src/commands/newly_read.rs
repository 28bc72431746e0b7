//! Keeps a deploy from changing a stack with files that releases before 0.3.0 passed over.

use compose::Input;

use super::files::ComposeFiles;
use super::revisions::last_source;
use crate::UsageError;
use crate::client::Client;

/// # Errors
/// If the user must say which files are meant.
pub(super) async fn refuse(
    client: &Client,
    files: &ComposeFiles,
    input: &Input<'_>,
    stack: &str,
) -> anyhow::Result<()> {
    for file in files.newly_found(input) {
        let source = last_source(client, stack).await?;
        if source.is_some_and(|source| source.files.iter().all(|it| it.name != file)) {
            let all = Vec::from_iter(input.files.iter().map(|it| format!("-c {}", it.name)));
            anyhow::bail!(UsageError(format!(
                "{stack} was last deployed without {file}, which `docker compose` would read. \
                 Name the files that you mean; Compose's choice is `{}`",
                all.join(" ")
            )));
        }
    }
    let document = |input: &Input<'_>| Some(compose::normalise(input).ok()?.document.to_json());
    // Only 0.3.0 and later record `has_port_addresses`.
    if let Some(own) = input.with_own_dotenv()
        && document(&own).is_some_and(|own| document(input) != Some(own))
        && !last_source(client, stack).await?.is_some_and(|it| it.has_port_addresses)
        && !super::stack::services_of(client, stack).await?.is_empty()
    {
        anyhow::bail!(UsageError(format!(
            "{stack} may have been deployed with only the `.env` in {}, but `docker compose` would \
             take other values from the `.env` here or from COMPOSE_ENV_FILES. Name the files that \
             you mean with --env-file, or an empty one for none",
            input.project_dir
        )));
    }
    Ok(())
}
