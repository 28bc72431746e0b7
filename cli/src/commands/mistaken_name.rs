//! Keeps `deploy SERVICE`, the habit from `docker compose up SERVICE`, from starting a second copy of
//! a project.

use compose::Input;
use model::api::Service;
use model::spec::StackSource;

use super::files::project_name;
use super::service_name::deployed_from;
use crate::UsageError;
use crate::client::Client;

/// # Errors
/// If `stack` would be new, and is the key of a service in a project that has another name.
pub(super) async fn refuse(client: &Client, input: &Input<'_>, stack: &str) -> anyhow::Result<()> {
    let with_all_profiles = Input { profiles: vec!["*".to_owned()], ..input.clone() };
    let files = compose::normalise(&with_all_profiles).or_else(|_| compose::normalise(input));
    if !files.is_ok_and(|it| it.document.to_json()["services"].get(stack).is_some()) {
        return Ok(());
    }
    let services: Vec<Service> = client.get("/services").await?;
    if services.iter().any(|it| it.spec.stack() == Some(stack)) {
        return Ok(());
    }
    // One directory may have the files of several stacks.
    let file = input.files.first().map(|it| &it.name).filter(|it| *it != "stdin");
    let is_same = |source: &StackSource| {
        source.directory == input.project_dir
            && source.files.iter().any(|it| Some(&it.name) == file)
    };
    let own = match project_name(input) {
        Some(name) => Some(name),
        None => deployed_from(client, &services, is_same).await?.pop(),
    };
    let Some(own) = own.filter(|it| it != stack) else { return Ok(()) };
    anyhow::bail!(UsageError(format!(
        "{stack} is a service of the stack {own}, and `swarmctl deploy {own}` starts or updates all \
         of its services; one in a profile needs --profile. For a stack of that name, set \
         COMPOSE_PROJECT_NAME={stack}"
    )))
}
