//! Short service names: `web` for `shop_web`, and `web.2` for its task.
//!
//! A full name wins over a short one, and a short one over the beginning of an id. Commands that
//! remove something take no short names: `service rm web || true` must not find another `web`.

use std::collections::BTreeSet;
use std::path::Path;

use compose::spec::service_name;
use http::StatusCode;
use model::api::Service;
use model::spec::{CONTAINER_NAME_LABEL, ServiceSpec, StackSource};
use serde_json::Value;

use crate::client::{CallError, Client, encoded};
use crate::commands::files::{Project, project_here};
use crate::commands::revisions::last_source;

/// The length of ids in tables. A shorter word may begin an id by chance.
pub(crate) const SHORT_ID: usize = 12;

/// The full name for a short one. Any other word is returned as it is.
///
/// # Errors
/// When several stacks have such a service, or only others than the current project, or the
/// cluster does not answer.
pub async fn resolve(client: &Client, name: &str) -> anyhow::Result<String> {
    resolve_among(client, &["service"], name).await
}

/// [`resolve`] for a command that takes objects of all these kinds.
pub(crate) async fn resolve_among(
    client: &Client,
    kinds: &[&str],
    name: &str,
) -> anyhow::Result<String> {
    if !kinds.iter().any(|kind| matches!(*kind, "service" | "task")) {
        return Ok(name.to_owned());
    }
    let mut refusal = None;
    for kind in kinds {
        match exists(client, kind, name).await {
            Ok(true) => return Ok(name.to_owned()),
            Ok(false) => {}
            // It may still be the short name of one of the user's own services.
            Err(error @ CallError::Refused { status: StatusCode::FORBIDDEN, .. }) => {
                refusal = Some(error);
                break;
            }
            Err(error) => return Err(error.into()),
        }
    }
    let services: Vec<Service> = client.get("/services").await?;
    let mut found = full_names(&services, name);
    if found.is_empty()
        && kinds.contains(&"task")
        && let Some((service, slot)) = name.rsplit_once('.')
    {
        found = full_names(&services, service).iter().map(|it| format!("{it}.{slot}")).collect();
    }
    if found.iter().any(|it| it != name) {
        found = of_current_project(client, &services, name, found).await?;
    }
    anyhow::ensure!(found.len() < 2, "{name} is ambiguous: use {}", found.join(" or "));
    match (found.pop(), refusal) {
        (None, Some(refusal)) => Err(refusal.into()),
        (full, _) => Ok(full.unwrap_or_else(|| name.to_owned())),
    }
}

/// Those of the `found` names that the current project can mean, if there is one. Otherwise a command
/// in the directory of an app that is down would reach another app's `db`.
async fn of_current_project(
    client: &Client,
    services: &[Service],
    short: &str,
    found: Vec<String>,
) -> anyhow::Result<Vec<String>> {
    let exported = |name| std::env::var(name).ok().filter(|it| !it.is_empty());
    let project = match exported("COMPOSE_PROJECT_NAME") {
        Some(name) => Some(Project { name: Some(name), ..Project::default() }),
        None => project_here()?,
    };
    let Some(project) = project else { return Ok(found) };
    // Its files may have been deployed under another name, unless their own is in use.
    let only = project.name.as_deref().filter(|name| {
        project.directory.is_empty()
            || exported(compose::variables::ENV_FILES).is_some()
            || services.iter().any(|it| it.spec.stack() == Some(name))
    });
    let mut rated = Vec::new();
    for full in &found {
        let service = services.iter().find(|it| full.split('.').next() == Some(&it.spec.name));
        let Some(stack) = service.and_then(|it| it.spec.stack()) else { continue };
        let fit = match only {
            Some(name) => (name == stack).then_some(Fit::Certain),
            None => project.fit(stack, services, last_source(client, stack).await?.as_ref()),
        };
        rated.extend(fit.map(|it| (it, full.clone())));
    }
    // A stack of this very directory may only lack the service.
    if rated.iter().all(|it| it.0 == Fit::Possible)
        && only.is_none()
        && !deployed_from(client, services, |it| it.directory == project.directory)
            .await?
            .is_empty()
    {
        rated.clear();
    }
    let Some(best) = rated.iter().map(|it| it.0).max() else {
        let why = match &project.name {
            Some(name) => format!("the current project is {name}, which has no service {short}"),
            None => format!("no stack with a service {short} belongs to {}", project.directory),
        };
        anyhow::bail!("{why}; did you mean {}?", found.join(" or "));
    };
    Ok(rated.into_iter().filter(|it| it.0 == best).map(|it| it.1).collect())
}

/// How sure it is that a stack was made from the project.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Possible,
    Certain,
}

impl Project {
    /// `source` is that of the stack's last deploy, if its files are stored.
    fn fit(&self, stack: &str, services: &[Service], source: Option<&StackSource>) -> Option<Fit> {
        let (own, theirs) = (Path::new(&self.directory), source.map(|it| Path::new(&it.directory)));
        // Compose names a project after its directory, so another checkout is the same one.
        let is_checkout = theirs
            .is_none_or(|it| it.file_name() == own.file_name() || it.starts_with(own))
            || own.file_name().is_some_and(|it| it.eq_ignore_ascii_case(stack));
        // Many apps keep their files in a directory called `docker`.
        let is_same_app = services
            .iter()
            .filter(|it| it.spec.stack() == Some(stack))
            .all(|it| self.services.iter().any(|own| service_name(stack, own) == it.spec.name));
        if Some(own) == theirs {
            Some(Fit::Certain)
        } else {
            (self.name.is_none() && is_same_app && is_checkout).then_some(Fit::Possible)
        }
    }
}

/// The stacks of these services whose last deploy had such a source.
pub(super) async fn deployed_from(
    client: &Client,
    services: &[Service],
    is_meant: impl Fn(&StackSource) -> bool,
) -> anyhow::Result<Vec<String>> {
    let mut found = Vec::new();
    for stack in BTreeSet::from_iter(services.iter().filter_map(|it| it.spec.stack())) {
        if last_source(client, stack).await?.is_some_and(|it| is_meant(&it)) {
            found.push(stack.to_owned());
        }
    }
    Ok(found)
}

/// The stack of the working directory's project: that of its name, or the only one deployed from there.
///
/// # Errors
/// If there is none.
pub(super) async fn current_stack(client: &Client) -> anyhow::Result<String> {
    let services: Vec<Service> = client.get("/services").await?;
    let (name, directory) = match project_here()? {
        Some(Project { name, directory, .. }) => (name, directory),
        None => (None, std::env::current_dir()?.display().to_string()),
    };
    if let Some(name) = name.filter(|it| services.iter().any(|own| own.spec.stack() == Some(it))) {
        return Ok(name);
    }
    let found = <[String; 1]>::try_from(
        deployed_from(client, &services, |it| it.directory == directory).await?,
    );
    let why = "name a service, a task or a stack: no single stack belongs to this directory";
    found.map(|[only]| only).map_err(|_| crate::UsageError(why.to_owned()).into())
}

/// Adds the full names to the error of a command that takes no short ones.
pub(crate) async fn suggest(
    client: &Client,
    names: &[String],
    error: anyhow::Error,
) -> anyhow::Error {
    if error.downcast_ref::<CallError>().is_some_and(|error| !error.is_not_found()) {
        return error;
    }
    let services: Vec<Service> = client.get("/services").await.unwrap_or_default();
    let found = names.iter().flat_map(|name| full_names(&services, name));
    let found: Vec<String> = found.filter(|full| !names.contains(full)).collect();
    if found.is_empty() {
        return error;
    }
    anyhow::anyhow!(
        "{error:#}\nthis command needs the full name; did you mean {}?",
        found.join(" or ")
    )
}

/// Whether an object has this name or id.
async fn exists(client: &Client, kind: &str, name: &str) -> Result<bool, CallError> {
    if kind == "stack" {
        // Asking for it by name would be refused to a user of other stacks.
        let services: Vec<Service> = client.get("/services").await?;
        return Ok(services.iter().any(|it| it.spec.stack() == Some(name)));
    }
    let suffix = if kind == "container" { "/json" } else { "" };
    let object: Value = match client.get(&format!("/{kind}s/{}{suffix}", encoded(name))).await {
        // Not found, or the beginning of several ids.
        Err(CallError::Refused { status, .. })
            if !matches!(
                status,
                StatusCode::SERVICE_UNAVAILABLE | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
            ) =>
        {
            return Ok(false);
        }
        object => object?,
    };
    let text = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).unwrap_or("");
    // A `container_name` is unique only on its host, so it counts as a short name of its service.
    if object["Config"]["Labels"][CONTAINER_NAME_LABEL] == name {
        return Ok(false);
    }
    let is_named = ["/Spec/Name", "/Name", "/Description/Hostname"]
        .into_iter()
        .any(|pointer| text(pointer).trim_start_matches('/') == name);
    let begins_id = text("/ID").starts_with(name) || text("/Id").starts_with(name);
    Ok(is_named || !begins_id || name.len() >= SHORT_ID)
}

/// The service of this name, or else those that have it in their Compose files, as their key or as
/// the name of their container.
fn full_names(services: &[Service], name: &str) -> Vec<String> {
    if services.iter().any(|service| service.spec.name == name) {
        return vec![name.to_owned()];
    }
    let having = |test: &dyn Fn(&ServiceSpec) -> bool| {
        let own = services.iter().map(|it| &it.spec).filter(|it| test(it));
        Vec::from_iter(own.map(|it| it.name.clone()))
    };
    let mut found =
        having(&|it| it.stack().is_some_and(|stack| it.name == service_name(stack, name)));
    if found.is_empty() {
        found = having(&|it| {
            let mut containers = it.task_template.container_spec.iter();
            containers.any(|it| it.labels.get(CONTAINER_NAME_LABEL).is_some_and(|it| it == name))
        });
    }
    found.sort();
    found
}
