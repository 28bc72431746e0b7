//! `/compose`: converts uploaded Compose files to a stack request, for the dashboard. It changes nothing, and
//! reads no file and no variable of this host.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use compose::path::absolute;
use compose::quantity::image::is_same_tag;
use compose::{Colour, Input, InputFile, MemoryReader};
use data_encoding::BASE64;
use model::api::{ComposeProject, ComposeReply, StackRequest};
use model::spec::CopyPolicy;
use orchestrator_core::state;
use tokio::sync::Semaphore;

use super::Api;
use super::error::{ApiError, json};
use super::request::JsonBody;

/// Where the uploaded files appear to be. Deep, so that `../` still leads below `UPLOAD_ROOT`.
const PROJECT_DIR: &str = "/.upload/-/-/-/-/-/-/-";
const UPLOAD_ROOT: &str = "/.upload";

/// A large file takes up to 200 MiB to read, so projects are read one at a time.
static TURN: Semaphore = Semaphore::const_new(1);

pub(super) async fn convert(
    State(api): State<Api>,
    JsonBody(project): JsonBody<ComposeProject>,
) -> Result<Response, ApiError> {
    let turn = TURN.acquire().await;
    let loaded = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        load(project)
    })
    .await;
    let loaded =
        loaded.map_err(|e| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, e.to_string()))?;
    let mut reply = loaded.map_err(ApiError::bad_request)?;
    keep_digests(&*api.read().await?, &mut reply.request);
    Ok(json(StatusCode::OK, &reply))
}

fn load(project: ComposeProject) -> Result<ComposeReply, String> {
    let mut reader = MemoryReader::default();
    for (name, content) in &project.files {
        let bytes =
            BASE64.decode(content.as_bytes()).map_err(|_| format!("{name}: invalid Base64"))?;
        reader = reader.with(absolute(PROJECT_DIR, name), bytes);
    }
    if project.compose_files.is_empty() {
        return Err("ComposeFiles: expected at least one file".to_owned());
    }
    let files = project.compose_files.into_iter().map(|name| {
        let bytes = reader.0.get(&absolute(PROJECT_DIR, &name));
        let bytes = bytes.ok_or_else(|| format!("{name} is not among the uploaded files"))?.clone();
        Ok(InputFile { name, bytes })
    });
    let input = Input {
        files: files.collect::<Result<_, String>>()?,
        project_dir: PROJECT_DIR.to_owned(),
        environment: project.environment,
        env_files: Vec::new(),
        reader: &reader,
        stack: project.stack,
        profiles: Vec::new(),
    };
    let text =
        |problems: compose::Problems| problems.render(Colour::Never).replace(PROJECT_DIR, ".");
    let loaded = compose::load(&input).map_err(text)?;
    let mut request = StackRequest::from(loaded.stack.specs);
    for used in request.bind_sources.iter_mut().flat_map(|source| &mut source.mounts) {
        if used.copy == CopyPolicy::Auto {
            used.copy = CopyPolicy::Upload;
        }
    }
    refuse_relative_mounts(&request)?;
    Ok(ComposeReply { request, warnings: text(loaded.warnings) })
}

/// A guessed directory could start a database without its data.
fn refuse_relative_mounts(request: &StackRequest) -> Result<(), String> {
    let uploaded = request.bind_sources.iter().filter(|source| !source.data.is_empty());
    let copied: Vec<_> =
        uploaded.flat_map(|it| &it.mounts).filter(|it| it.copy.wants_copy()).collect();
    let mut lines = Vec::new();
    for service in &request.services {
        let mounts =
            service.task_template.container_spec.iter().flat_map(|container| &container.mounts);
        for mount in mounts.filter(|mount| mount.source.starts_with(UPLOAD_ROOT)) {
            if copied.iter().any(|it| it.service == service.name && it.target == mount.target) {
                continue;
            }
            lines.push(format!(
                "{}: the mount at {} has a relative source\n",
                service.name, mount.target
            ));
        }
    }
    if lines.is_empty() {
        return Ok(());
    }
    Err(lines.concat()
        + "Uploaded files have no directory on the hosts. Use an absolute path, a volume or a config, or deploy \
           with `swarmctl deploy`. A read-only mount works if its files are uploaded too.")
}

/// No registry is asked here, so an unchanged tag keeps the digest that it was pinned to.
fn keep_digests(state: &state::State, request: &mut StackRequest) {
    for spec in &mut request.services {
        let running = state.service_named(&spec.name);
        let running =
            running.and_then(|service| service.spec.task_template.container_spec.as_ref());
        if let (Some(running), Some(container)) = (running, &mut spec.task_template.container_spec)
            && is_same_tag(&running.image, &container.image)
        {
            container.image.clone_from(&running.image);
        }
        if let Some(deployed) = state.service_named(&spec.name) {
            spec.task_template.keep_image_platforms(&deployed.spec.task_template);
        }
    }
}
