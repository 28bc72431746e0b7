//! The operations on Docker's Engine: bollard where its types are enough, plain requests elsewhere.
//!
//! Plain requests create, inspect and list containers and pull images: bollard's models lose fields
//! of a create body, fail an entire response over one value they do not know, and encode registry
//! credentials in an alphabet that engines do not read.

mod expected_volumes;
mod pull;
mod pull_progress;
mod resources;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_core::worker::{ContainerHealth, ContainerPhase};
use bollard::query_parameters as q;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt};
use futures_util::{FutureExt, TryFutureExt, TryStreamExt};
use http::{Method, Request, Response};
use hyper::body::Incoming;
use model::Millis;
use model::legacy_status::encode_warning;
use model::metrics::{Counters, Histograms};
use model::spec::Hook;
use parking_lot::Mutex;
use serde_json::{Value, json};
use transport::client::{HttpBody, encoded, full};

use super::compat::{self, EngineCapabilities, Gates};
use super::create::CreateRequest;
use super::files::TaskFiles;
use super::http::{EngineError, EngineResult, UnixEndpoint, if_found, read, request, within};
use super::image::{ImageRequest, Images};
use super::inspect::{ContainerState, shortened};
use super::log_rotation::LogRotation;
use super::pulled::PulledImages;
use super::resources::Holders;
use super::{ContainerEvent, HookResult, directories, gate, items, labels, volumes};
use crate::traces;

/// The timeout for queries.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for create, start and remove. A loaded engine can be slow, and an early timeout
/// costs only an inspection.
const ACTION_TIMEOUT: Duration = Duration::from_secs(120);
/// Beyond the grace period of a stop.
const STOP_MARGIN: Duration = Duration::from_secs(20);
/// A hook that runs for longer is considered stuck.
const HOOK_TIMEOUT: Duration = Duration::from_secs(300);
/// The pause between inspections of a command whose output has ended.
const EXEC_POLL: Duration = Duration::from_millis(250);
/// Inspections at the same time while listing.
const MAX_CONCURRENT_INSPECTS: usize = 8;
/// How much of a hook's output is kept, bytes.
const MAX_HOOK_OUTPUT: usize = 4 << 10;

pub(crate) static ENGINE_TOOK: Histograms = Histograms::new();
pub(crate) static ENGINE_FAILED: Counters = Counters::new();

/// A Docker Engine on this host. It records the latencies and failures of its operations.
#[derive(Clone, Default)]
pub struct Docker {
    endpoint: UnixEndpoint,
    images: Arc<Images>,
    downloads: Arc<pull_progress::Downloads>,
    /// Where [`Gates`] may be.
    programs: Option<PathBuf>,
    /// Cached for the running engine; cleared when it may have been replaced.
    capabilities: Arc<Mutex<Option<EngineCapabilities>>>,
    /// The start time of the running engine, if known.
    began: Arc<Mutex<Option<jiff::Timestamp>>>,
    /// Generic resources of containers that are being created.
    holders: Arc<Holders>,
    expected_volumes: Arc<expected_volumes::ExpectedVolumes>,
    log_rotation: Arc<LogRotation>,
    pulled: Option<PulledImages>,
    files: Option<TaskFiles>,
}

impl Docker {
    #[must_use]
    pub fn new(socket: &Path) -> Docker {
        Docker { endpoint: UnixEndpoint::new(socket), ..Docker::default() }
    }

    /// Holds the start of containers until their network is ready, with the [`Gates`] in `programs`.
    #[must_use]
    pub fn with_gates(self, programs: &Path) -> Docker {
        Docker { programs: Some(programs.to_owned()), ..self }
    }

    /// Records the images that it pulls.
    #[must_use]
    pub fn recording(self, pulled: PulledImages) -> Docker {
        Docker { pulled: Some(pulled), ..self }
    }

    /// Adds the warnings among these files to the states of containers.
    #[must_use]
    pub fn with_warnings(self, files: TaskFiles) -> Docker {
        Docker { files: Some(files), ..self }
    }

    /// Data has been put into this volume, so the next container must not get a new one.
    pub fn expect_volume(&self, name: &str) {
        self.expected_volumes.add(name);
    }

    /// Has the image here when it returns.
    ///
    /// # Errors
    /// See [`EngineError`]; a rejection names the image.
    pub async fn ensure_image(&self, image_request: ImageRequest) -> EngineResult<()> {
        timed("image", self.ensure(image_request).boxed()).await
    }

    /// Creates a container from an engine's own create body and connects it to further networks
    /// (name, endpoint settings). One that exists under that name with our task label is reused.
    ///
    /// # Errors
    /// See [`EngineError`]; a partly created container is removed.
    pub async fn create(&self, made: CreateRequest) -> EngineResult<ContainerState> {
        timed("create", self.make(made).boxed()).await
    }

    /// # Errors
    /// See [`EngineError`]. Succeeds if the container is already running.
    pub async fn start(&self, id: &str) -> EngineResult<()> {
        let start =
            async { deadline(ACTION_TIMEOUT, self.client()?.start_container(id, None)).await };
        timed("start", start.boxed()).await.map(drop)
    }

    /// # Errors
    /// See [`EngineError`]. Succeeds if the container does not exist.
    pub async fn rename(&self, container: &str, name: &str) -> EngineResult<()> {
        let path = format!("/containers/{}/rename?name={}", encoded(container), encoded(name));
        let rename = self.endpoint.call(Method::POST, &path, None, ACTION_TIMEOUT);
        if_found(timed("rename", rename.boxed()).await).map(drop)
    }

    /// Stop signal, grace, kill; returns when it has ended. Without a grace: the container's own.
    ///
    /// # Errors
    /// See [`EngineError`]. Succeeds if the container is not running.
    pub async fn stop(&self, container: &str, grace: Option<Millis>) -> EngineResult<()> {
        let seconds = grace.map(|g| i32::try_from(g.0.div_ceil(1_000)).unwrap_or(i32::MAX));
        let options = seconds.map(|t| q::StopContainerOptionsBuilder::default().t(t).build());
        let wait = Duration::from_millis(grace.map_or(3_600_000, |g| g.0)) + STOP_MARGIN;
        let stop =
            async { deadline(wait, self.client()?.stop_container(container, options)).await };
        timed("stop", stop.map_ok(drop).map(gone_is_done).boxed()).await
    }

    /// # Errors
    /// See [`EngineError`]. Succeeds if the container is not running.
    pub async fn kill(&self, id: &str) -> EngineResult<()> {
        let kill =
            async { deadline(ACTION_TIMEOUT, self.client()?.kill_container(id, None)).await };
        timed("kill", kill.map(gone_is_done).boxed()).await
    }

    /// Removes a container that has ended, and its anonymous volumes.
    ///
    /// # Errors
    /// See [`EngineError`]. Succeeds if the container does not exist.
    pub async fn remove(&self, container: &str) -> EngineResult<()> {
        timed("remove", self.rm(container).boxed()).await
    }

    /// Inspects a container by id or name; `None` if it does not exist.
    ///
    /// # Errors
    /// See [`EngineError`].
    pub async fn inspect(&self, container: &str) -> EngineResult<Option<ContainerState>> {
        timed("inspect", self.inspect_container(container).boxed()).await
    }

    /// All containers with our labels.
    ///
    /// # Errors
    /// See [`EngineError`].
    pub async fn list(&self) -> EngineResult<Vec<ContainerState>> {
        timed("list", self.list_all().boxed()).await
    }

    /// Streams the events of our containers from now on. Ends when the engine disconnects.
    ///
    /// # Errors
    /// See [`EngineError`].
    pub async fn watch(&self) -> EngineResult<BoxStream<'static, ContainerEvent>> {
        timed("watch", self.events().boxed()).await
    }

    /// Runs a command inside a container and waits for its end.
    ///
    /// # Errors
    /// See [`EngineError`].
    pub async fn exec(&self, container: &str, hook: &Hook) -> EngineResult<HookResult> {
        timed("exec", self.run_hook(container, hook).boxed()).await
    }

    /// Information about the engine and its host (`GET /info`).
    ///
    /// # Errors
    /// See [`EngineError`].
    pub async fn info(&self) -> EngineResult<Value> {
        timed("info", self.endpoint.get("/info", QUERY_TIMEOUT).boxed()).await
    }

    /// Any other request (logs, stats, exec streams): status, headers, and bytes both ways.
    ///
    /// # Errors
    /// See [`EngineError`]; no HTTP status counts as an error.
    pub async fn request(&self, request: Request<HttpBody>) -> EngineResult<Response<Incoming>> {
        timed("request", self.endpoint.send(request).boxed()).await
    }

    /// The body of a successful `GET`. The caller sets the deadline.
    pub(crate) async fn get(&self, path: &str) -> EngineResult<Bytes> {
        read(self.request(request(Method::GET, path, full(""))?).await?).await
    }

    async fn capabilities(&self) -> EngineResult<EngineCapabilities> {
        if let Some(known) = *self.capabilities.lock() {
            return Ok(known);
        }
        let version = self.endpoint.get("/version", QUERY_TIMEOUT).await?;
        let capabilities = EngineCapabilities::read(&version);
        *self.capabilities.lock() = Some(capabilities);
        Ok(capabilities)
    }

    /// When the engine started, and with it every container that runs. No answer has it; but an
    /// engine creates its default network again at each start, unless it went on with running
    /// containers (live restore).
    async fn query_start_time(&self) -> EngineResult<()> {
        let network = if_found(self.endpoint.get("/networks/bridge", QUERY_TIMEOUT).await)?;
        // It may be disabled in the engine's configuration.
        *self.began.lock() = network.and_then(|it| it["Created"].as_str()?.parse().ok());
        Ok(())
    }

    /// bollard refuses to exist while the socket does not.
    fn client(&self) -> EngineResult<bollard::Docker> {
        let socket = self.endpoint.socket().display().to_string();
        // Deadlines are ours: bollard has one for everything, in whole seconds.
        bollard::Docker::connect_with_unix(&socket, 86_400, bollard::API_DEFAULT_VERSION)
            .map(|client| client.with_request_modifier(without_api_version))
            .map_err(|e| EngineError::Away { socket, why: e.to_string() })
    }

    /// Prepares the host for the container, then creates it.
    async fn make(&self, made: CreateRequest) -> EngineResult<ContainerState> {
        self.expected_volumes.check(&self.endpoint, &made.body).await?;
        let wanted = made.directories.clone();
        let new = tokio::task::spawn_blocking(move || directories::make(&wanted)).await;
        let new = new.map_err(|e| EngineError::Silent(e.to_string()))?;
        let new = new.map_err(|message| EngineError::Refused { status: 400, message })?;
        let result = self.make_container(&made, &new).await;
        if let Err(EngineError::Refused { .. }) = result {
            directories::take_back(&new);
        }
        result
    }

    async fn make_container(
        &self,
        made: &CreateRequest,
        new_directories: &[String],
    ) -> EngineResult<ContainerState> {
        let mut path = format!("/containers/create?name={}", encoded(&made.name));
        if !made.platform.is_empty() {
            path += &format!("&platform={}", encoded(&made.platform));
        }
        let gates = self.programs.as_deref().and_then(Gates::found_in);
        let mut requests = compat::requests(made, self.capabilities().await?, gates.as_ref());
        super::lease::check_enforced(&requests.create)?;
        let kept_volumes = self.kept_volumes(&requests.create).await?;
        let warning = encode_warning(new_directories, &kept_volumes.join("; "));
        if !warning.is_empty() {
            requests.create["Labels"][labels::WARNING] = json!(warning);
        }
        if !new_directories.is_empty() {
            let list = json!(new_directories).to_string();
            requests.create["Labels"][labels::CREATED_DIRECTORIES] = json!(list);
        }
        let is_rotation_known = self.log_rotation.apply(&mut requests.create);
        let hold = self.give_resources(made, &mut requests.create).await?;
        let answer =
            self.endpoint.json(Method::POST, &path, Some(&requests.create), ACTION_TIMEOUT).await;
        if let (Ok(_) | Err(EngineError::Refused { .. }), Some(hold)) = (&answer, hold) {
            hold.answered();
        }
        let shows_defaults = answer.is_ok() && !is_rotation_known;
        let id = match answer {
            Ok(answer) => match answer.get("Id").and_then(Value::as_str) {
                Some(id) => id.to_owned(),
                None => return Err(EngineError::Silent(String::from("a container without an id"))),
            },
            Err(EngineError::Refused { status: 409, message }) => {
                // An earlier attempt whose response was lost, or an unrelated container.
                match self.inspect_container(&made.name).await? {
                    Some(seen) if seen.task == made.task => seen.container.id,
                    _ => return Err(EngineError::Refused { status: 409, message }),
                }
            }
            Err(error) => return Err(error),
        };
        if shows_defaults
            && let Ok(container) =
                self.endpoint.get(&format!("/containers/{id}/json"), QUERY_TIMEOUT).await
            && self.log_rotation.learn(&requests.create, &container)
            && self.rm(&id).await.is_ok()
        {
            return Box::pin(self.make_container(made, new_directories)).await;
        }
        for (network, endpoint) in &requests.connect {
            let path = format!("/networks/{}/connect", encoded(network));
            let body = json!({"Container": id, "EndpointConfig": endpoint});
            let sent = self.endpoint.json(Method::POST, &path, Some(&body), ACTION_TIMEOUT).await;
            // An earlier try may have connected it.
            if let Err(error) = sent
                && !matches!(&error, EngineError::Refused { message, .. } if message.contains("already exists"))
            {
                let _ = self.rm(&id).await;
                return Err(error);
            }
        }
        // The container was created, so a failure from here on is not a refusal.
        let seen = self.inspect_container(&id).await;
        let seen = seen.map_err(|error| EngineError::Silent(error.to_string()))?;
        seen.ok_or_else(|| EngineError::Silent(String::from("the new container is gone")))
    }

    /// A warning for each existing volume whose options differ from the create request's.
    async fn kept_volumes(&self, create: &Value) -> EngineResult<Vec<String>> {
        let mut told = Vec::new();
        for (name, options) in volumes::wanted(create) {
            let path = format!("/volumes/{}", encoded(&name));
            let volume = if_found(self.endpoint.get(&path, QUERY_TIMEOUT).await)?;
            told.extend(volume.and_then(|volume| volumes::difference(&volume, &options)));
        }
        Ok(told)
    }

    async fn inspect_container(&self, container: &str) -> EngineResult<Option<ContainerState>> {
        let path = format!("/containers/{}/json", encoded(container));
        let found = if_found(self.endpoint.get(&path, QUERY_TIMEOUT).await)?;
        let Some(document) = found else { return Ok(None) };
        let mut seen = ContainerState::read(&document, *self.began.lock());
        if let Some(seen) = &mut seen
            && let Some(late) = self.files.as_ref().and_then(|it| it.warning(seen.task))
        {
            let separator = if seen.container.warning.is_empty() { "" } else { "; " };
            seen.container.warning += &format!("{separator}{}", late.text);
            seen.container.lacks_changes = late.lacks_changes;
        }
        if let Some(ContainerPhase::Running { health, .. }) =
            seen.as_mut().map(|seen| &mut seen.container.phase)
            && gate::holds(&self.endpoint, &document).await
        {
            *health = ContainerHealth::Gated;
        }
        Ok(seen)
    }

    async fn rm(&self, container: &str) -> EngineResult<()> {
        let client = self.client()?;
        let options = q::RemoveContainerOptionsBuilder::default().v(true).build();
        let removed = deadline(ACTION_TIMEOUT, client.remove_container(container, Some(options)));
        if_found(removed.await).map(drop)
    }

    async fn list_all(&self) -> EngineResult<Vec<ContainerState>> {
        let filters = json!({"label": [labels::TASK]}).to_string();
        let path = format!("/containers/json?all=1&filters={}", encoded(&filters));
        let list = self.endpoint.get(&path, QUERY_TIMEOUT).await?;
        let ids: Vec<String> =
            items(&list).filter_map(|c| c.get("Id")?.as_str().map(str::to_owned)).collect();
        let seen: Vec<Option<ContainerState>> = futures_util::stream::iter(ids)
            .map(|id| async move { self.inspect_container(&id).await })
            .buffer_unordered(MAX_CONCURRENT_INSPECTS)
            .try_collect()
            .await?;
        Ok(seen.into_iter().flatten().collect())
    }

    async fn run_hook(&self, container: &str, hook: &Hook) -> EngineResult<HookResult> {
        let client = self.client()?;
        let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let options = bollard::exec::CreateExecOptions {
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            cmd: Some(hook.command.clone()),
            env: Some(hook.env.clone()),
            user: some(&hook.user),
            working_dir: some(&hook.working_dir),
            privileged: Some(hook.privileged),
            ..bollard::exec::CreateExecOptions::default()
        };
        let exec = deadline(QUERY_TIMEOUT, client.create_exec(container, options)).await?.id;
        let run = async {
            let mut text = String::new();
            if let bollard::exec::StartExecResults::Attached { mut output, .. } =
                client.start_exec(&exec, None).await?
            {
                while let Some(part) = output.next().await {
                    if text.len() < MAX_HOOK_OUTPUT {
                        text.push_str(&part?.to_string());
                    }
                }
            }
            Ok(shortened(&text, MAX_HOOK_OUTPUT))
        };
        let output = deadline(HOOK_TIMEOUT, run).await?;
        // The output can end before the command does, which has no exit code until then.
        let ended = async {
            loop {
                match client.inspect_exec(&exec).await {
                    Ok(state) if state.running == Some(true) => {}
                    result => return result,
                }
                tokio::time::sleep(EXEC_POLL).await;
            }
        };
        let end = deadline(HOOK_TIMEOUT, ended).await?;
        Ok(HookResult { exit_code: end.exit_code.unwrap_or(0), output })
    }

    async fn events(&self) -> EngineResult<BoxStream<'static, ContainerEvent>> {
        // Queried again after the engine was unreachable: it may have been upgraded.
        *self.capabilities.lock() = None;
        self.log_rotation.forget();
        let client = self.client()?;
        deadline(QUERY_TIMEOUT, client.ping()).await?;
        self.query_start_time().await?;
        let filters = [("type", vec!["container"]), ("label", vec![labels::TASK])];
        // The request is sent when the stream is first polled, so the engine replays earlier events.
        let since = (crate::clock::wall().0 / 1_000).saturating_sub(1).to_string();
        let options = q::EventsOptionsBuilder::default()
            .since(&since)
            .filters(&filters.into_iter().collect())
            .build();
        let events = client.events(Some(options));
        let healthy = events.take_while(|event| std::future::ready(event.is_ok()));
        let happened = healthy.filter_map(|event| async move {
            let event = event.ok()?;
            let (action, said) = (event.action?, event.actor?.attributes?);
            let task = said.get(labels::TASK)?.parse().ok()?;
            let number = |key: &str, of: &str| {
                said.get(key).filter(|_| action == of).and_then(|text| text.parse().ok())
            };
            let (exit_code, signal) = (number("exitCode", "exec_die"), number("signal", "kill"));
            Some(ContainerEvent { task, action, exit_code, signal })
        });
        Ok(happened.boxed())
    }
}

/// Takes bollard's `/v1.N` off the path. An engine refuses versions that are newer or much older
/// than its own, and answers a path without one in its own, as it does our plain requests.
fn without_api_version<B>(mut request: Request<B>) -> Request<B> {
    let prefix = format!("/v{}/", bollard::API_DEFAULT_VERSION);
    if let Ok(uri) = request.uri().to_string().replacen(&prefix, "/", 1).parse() {
        *request.uri_mut() = uri;
    }
    request
}

/// Runs one of bollard's calls within a deadline.
async fn deadline<T>(
    span: Duration,
    call: impl Future<Output = Result<T, bollard::errors::Error>>,
) -> EngineResult<T> {
    use bollard::errors::Error;
    within(span, call).await?.map_err(|error| match error {
        Error::DockerResponseServerError { status_code, message } => {
            EngineError::Refused { status: status_code, message }
        }
        Error::SocketNotFoundError(socket) => {
            EngineError::Away { socket, why: String::from("there is no such socket") }
        }
        error => EngineError::Silent(error.to_string()),
    })
}

/// Awaits the result and records it under the operation's name.
async fn timed<T>(
    operation: &'static str,
    call: BoxFuture<'_, EngineResult<T>>,
) -> EngineResult<T> {
    let began = Instant::now();
    let mut spans = traces::engine(operation);
    let result = call.await;
    ENGINE_TOOK.observe(&[operation], began.elapsed().as_secs_f64());
    if let Err(error) = &result {
        let reason = match error {
            EngineError::Away { .. } => "away",
            EngineError::Silent(_) => "silent",
            EngineError::Refused { .. } => "refused",
        };
        ENGINE_FAILED.add(&[operation, reason], 1);
        spans.iter_mut().for_each(|span| span.fail(error.to_string()));
    }
    result
}

/// Stopping or killing an exited or missing container counts as success.
fn gone_is_done(result: EngineResult<()>) -> EngineResult<()> {
    match result {
        Err(EngineError::Refused { status: 304 | 404, .. }) => Ok(()),
        Err(EngineError::Refused { message, .. }) if message.contains("is not running") => Ok(()),
        result => result,
    }
}
