//! `/compose`: converts uploaded Compose files to a stack request, for the dashboard. It changes nothing, and
//! reads no file and no variable of this host.

use axum::http::HeaderMap;
use compose::path::absolute;
use compose::quantity::image::is_same_tag;
use compose::{Colour, Deployed, Input, InputFile, MemoryReader};
use data_encoding::BASE64;
use model::access::AccessRole;
use model::api::{ComposeProject, ComposeReply, StackRequest};
use model::built_image::is_built;
use model::spec::{CopyPolicy, ServiceSpec, StackSource};
use orchestrator_core::State;
use tokio::sync::Semaphore;

use super::request::{JsonBody, Params};
use super::response::{ApiError, ApiResult, ok};
use super::{Api, caller, digests};

/// Where the uploaded files appear to be. Deep, so that `../` still leads below `UPLOAD_ROOT`.
const PROJECT_DIR: &str = "/.upload/-/-/-/-/-/-/-";
const UPLOAD_ROOT: &str = "/.upload";

/// A large file takes up to 200 MiB to read, so projects are read one at a time.
static TURN: Semaphore = Semaphore::const_new(1);

pub(super) async fn convert(
    api: Api,
    params: Params,
    headers: HeaderMap,
    JsonBody(project): JsonBody<ComposeProject>,
) -> ApiResult {
    caller::current().require_role(AccessRole::Deployer, &project.stack)?;
    let turn = TURN.acquire().await;
    let state = api.read().await?;
    let edited = edited(&state, &project)?;
    let loaded = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        let deployed = edited.as_ref().map(|(source, services)| Deployed { source, services });
        load(&state, project, deployed)
    });
    let mut reply = loaded.await.map_err(ApiError::internal)?.map_err(ApiError::bad_request)?;
    if params.text("resolveImage").is_empty() {
        keep_digests(&api.cluster().state(), &mut reply.request);
    }
    let unpinned = digests::pin(&api, &params, &headers, &mut reply.request.services).await?;
    reply.warnings.extend(unpinned.iter().map(|it| format!("warning: {it}\n")));
    ok(&reply)
}

/// The source and the services of the revision that the project is an edit of.
fn edited(
    state: &State,
    project: &ComposeProject,
) -> ApiResult<Option<(StackSource, Vec<ServiceSpec>)>> {
    let Some(number) = project.revision else { return Ok(None) };
    let stack = &project.stack;
    let newest = state.stack(stack).and_then(|it| it.newest()).filter(|it| it.number == number);
    let Some(newest) = newest else {
        let message =
            format!("stack {stack} is no longer at revision {number}: open its file again");
        return Err(ApiError::conflict(message));
    };
    let Some(mut source) = newest.request.source.as_deref().cloned() else { return Ok(None) };
    // A rollback leaves a migration on its newer build; the older one would run again.
    for (name, build) in &mut source.builds {
        let running = state.service_named(&compose::spec::service_name(stack, name));
        let running = running.and_then(|it| it.spec.task_template.container_spec.as_ref());
        if let Some(running) = running.filter(|it| !build.pushed && is_built(&it.image)) {
            build.image.clone_from(&running.image);
        }
    }
    Ok(Some((source, newest.request.services.clone())))
}

fn load(
    state: &State,
    project: ComposeProject,
    deployed: Option<Deployed<'_>>,
) -> Result<ComposeReply, String> {
    // Relative mounts must stay at the hosts' paths that have their data.
    let dir = deployed.map_or(PROJECT_DIR, |it| it.source.directory.as_str());
    let mut reader = MemoryReader::default();
    for (name, content) in &project.files {
        let bytes =
            BASE64.decode(content.as_bytes()).map_err(|_| format!("{name}: invalid Base64"))?;
        reader = reader.with(absolute(dir, name), bytes);
    }
    if project.compose_files.is_empty() {
        return Err("ComposeFiles: expected at least one file".to_owned());
    }
    let files = project.compose_files.into_iter().map(|name| {
        let bytes = reader.0.get(&absolute(dir, &name));
        let bytes = bytes.ok_or_else(|| format!("{name} is not among the uploaded files"))?.clone();
        Ok(InputFile { name, bytes })
    });
    let input = Input {
        files: files.collect::<Result<_, String>>()?,
        project_dir: dir.to_owned(),
        environment: project.environment,
        env_files: Vec::new(),
        outer_env_files: Vec::new(),
        reader: &reader,
        stack: project.stack,
        profiles: deployed.map(|it| it.source.profiles.clone()).unwrap_or_default(),
    };
    let text = |problems: compose::Problems| {
        problems.render(Colour::Never).replace(&format!("`{dir}/"), "`./").replace(PROJECT_DIR, ".")
    };
    let loaded = compose::load_recorded(&input, deployed).map_err(text)?;
    let mut specs = loaded.stack.specs;
    let notes = specs.keep_deployed(|name| Some(&*state.service_named(name)?.spec));
    let mut request = StackRequest::from(specs);
    request.source = loaded.source.map(Box::new);
    request.kept = loaded.kept;
    for used in request.bind_sources.iter_mut().flat_map(|source| &mut source.mounts) {
        if used.copy == CopyPolicy::Auto && dir == PROJECT_DIR {
            used.copy = CopyPolicy::Upload;
        }
    }
    refuse_relative_mounts(&request)?;
    let mut warnings = text(loaded.warnings);
    warnings.extend(notes.iter().map(|note| format!("warning: {note}\n")));
    Ok(ComposeReply { request, warnings })
}

/// A guessed directory could start a database without its data.
fn refuse_relative_mounts(request: &StackRequest) -> Result<(), String> {
    let uploaded = request
        .bind_sources
        .iter()
        .filter(|source| !source.data.is_empty() || request.kept.copies.contains(&source.path));
    let copied: Vec<_> =
        uploaded.flat_map(|it| &it.mounts).filter(|it| it.copy.wants_copy()).collect();
    let mut lines = Vec::new();
    for service in &request.services {
        let mounts =
            service.task_template.container_spec.iter().flat_map(|container| &container.mounts);
        for mount in mounts.filter(|mount| mount.source.starts_with(UPLOAD_ROOT)) {
            let (name, target) = (&service.name, &mount.target);
            if !copied.iter().any(|it| it.service == *name && it.target == *target) {
                lines.push(format!("{name}: the mount at {target} has a relative source\n"));
            }
        }
    }
    if lines.is_empty() {
        return Ok(());
    }
    Err(lines.concat()
        + "Uploaded files have no directory on the hosts. Use an absolute path, a volume or a config, or deploy \
           with `swarmctl deploy`. A read-only mount works if its files are uploaded too.")
}

/// Where no registry is asked, an unchanged tag keeps the digest that it was pinned to.
fn keep_digests(state: &State, request: &mut StackRequest) {
    for spec in &mut request.services {
        let Some(deployed) = state.service_named(&spec.name) else { continue };
        let running = &deployed.spec.task_template.container_spec;
        if let (Some(running), Some(container)) = (running, &mut spec.task_template.container_spec)
            && is_same_tag(&running.image, &container.image)
        {
            container.image.clone_from(&running.image);
        }
        spec.task_template.keep_image_platforms(&deployed.spec.task_template);
    }
}
