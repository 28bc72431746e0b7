//! Finds edits of a service that `run` would ignore.
//!
//! Many apps are upgraded by changing the tag, migrating with `docker compose run`, and then starting
//! them. The deployed image would migrate nothing, and succeed.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;

use compose::Deployed;
use model::api::{Service, StackRequest};
use model::spec::{ContainerSpec, DIALECT_LABEL, ServiceSpec};

use crate::client::{Client, encoded};
use crate::commands::files::deployed_here;
use crate::commands::revisions::{revision, revisions_if_any};

/// Not every edit can be seen, so a terminal is also told which version runs.
///
/// # Errors
/// If the service's files are here, with another image or other variables.
pub(super) async fn refuse(client: &Client, name: &str) -> anyhow::Result<()> {
    let spec = match client.get::<Service>(&format!("/services/{}", encoded(name))).await {
        // The request for the command reports that.
        Err(error) if error.is_not_found() => return Ok(()),
        service => service?.spec,
    };
    if let Some(stack) = spec.stack().filter(|_| spec.labels.contains_key(DIALECT_LABEL))
        && let Some(request) = last_deploy(client, stack, &spec).await?
        && let Some(what) = edit(stack, &request, &spec)
    {
        let profiles = request.source.iter().flat_map(|it| &it.profiles);
        let flags = String::from_iter(profiles.map(|it| format!(" --profile {it}")));
        let how = if flags.is_empty() {
            flags
        } else {
            format!(" with{flags}, which also starts it with its own command")
        };
        anyhow::bail!(
            "the files here give {name} {what}, but the command would get what is deployed. If you \
             want that, add --deployed. Otherwise deploy first{how}; a service that others await with \
             `service_completed_successfully` migrates before they start"
        );
    }
    if let Some(container) = &spec.task_template.container_spec
        && spec.stack().is_some()
        && std::io::stderr().is_terminal()
    {
        eprintln!(
            "note: running {} with the settings and files of the last deploy",
            tag(container)
        );
    }
    Ok(())
}

/// A deploy adds the digest.
fn tag(container: &ContainerSpec) -> &str {
    container.image.split('@').next().unwrap_or_default()
}

/// What the service of a plain file has gained since its last deploy, if its files are here.
fn edit(stack: &str, request: &StackRequest, spec: &ServiceSpec) -> Option<String> {
    let source = request.source.as_deref()?;
    let mut input = deployed_here(source, stack)?;
    input.profiles.clone_from(&source.profiles);
    let deployed = Deployed { source, services: &request.services };
    let mut specs = compose::load_recorded(&input, Some(deployed)).ok()?.stack.specs;
    specs.keep_deployed(|name| request.services.iter().find(|it| it.name == name));
    let [old, new] = [&request.services, &specs.services].map(|all| {
        all.iter().find(|it| it.name == spec.name)?.task_template.container_spec.as_ref()
    });
    let (old, new) = old.zip(new)?;
    if old.image != new.image && tag(old) != new.image {
        return Some(format!("the image {}", new.image));
    }
    let [old, new] = [old, new].map(|it| BTreeSet::from_iter(&it.env));
    let names = old.symmetric_difference(&new).filter_map(|it| it.split('=').next());
    let names = Vec::from_iter(BTreeSet::from_iter(names));
    (!names.is_empty()).then(|| format!("another value of {}", names.join(", ")))
}

/// A service in a profile stays as it is through the deploys without that profile, and a script
/// through a rollback.
async fn last_deploy(
    client: &Client,
    stack: &str,
    service: &ServiceSpec,
) -> anyhow::Result<Option<StackRequest>> {
    for summary in revisions_if_any(client, stack).await?.iter().rev() {
        let mut request = revision(client, stack, summary.revision).await?;
        if let Some(own) = request.services.iter_mut().find(|it| it.name == service.name) {
            if summary.rollback_to.is_some() {
                own.clone_from(service);
            }
            return Ok(Some(request));
        }
    }
    Ok(None)
}
