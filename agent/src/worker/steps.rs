//! Takes one step for one task, through the engine, the data plane and the host's files.

use std::borrow::Cow;
use std::path::Path;

use agent_core::worker::{ContainerPhase, HookPoint, StepOutcome, TaskEffect, TaskStep};
use model::NetworkId;
use model::exclusive::exclusive_mounts;
use model::spec::DIALECT_LABEL;
use model::spec::{Hook, NetworkAttachmentConfig};
use model::wire::orders::{Orders, TaskOrder};
use model::wire::volumes::JobError;
use tokio::time::timeout;
use transport::client::error_chain;

use super::identity::ContainerIdentity;
use super::seed::{self, Stage};
use super::{WorkerTools, container_name, observed, stop_signal};
use crate::engine::create::{self, CreateInputs};
use crate::engine::resources::{self, KnownTasks};
use crate::engine::{ContainerState, Docker, EngineError, ImageRequest};
use crate::volumes::anonymous::{SlotVolumes, set_aside};
use crate::volumes::first_use::{self, Owners};
use crate::volumes::{data_directory, rivals, sqlite_journals};

/// Why a step did not succeed.
pub(super) enum StepError {
    Refused(String),
    Unknown(String),
}

impl StepError {
    fn new(why: String, is_unknown: bool) -> StepError {
        if is_unknown { StepError::Unknown(why) } else { StepError::Refused(why) }
    }

    pub(super) fn refused(error: impl std::error::Error + 'static) -> StepError {
        StepError::Refused(error_chain(&error))
    }
}

impl From<EngineError> for StepError {
    fn from(error: EngineError) -> Self {
        StepError::new(error.to_string(), !matches!(error, EngineError::Refused { .. }))
    }
}

impl From<JobError> for StepError {
    fn from(error: JobError) -> Self {
        StepError::new(error.message, error.is_transient)
    }
}

/// Runs the step; returns its outcome and the container's resulting state.
pub(super) async fn take(
    tools: &WorkerTools,
    orders: &Orders,
    effect: &TaskEffect,
    identity: &ContainerIdentity,
) -> (StepOutcome, Option<ContainerState>) {
    let began = std::time::Instant::now();
    let result = act(tools, orders, effect, identity).await;
    let (task, step, ms) = (effect.task, effect.step.name(), began.elapsed().as_millis());
    let name = &identity.name;
    match result {
        Ok(After::Inspected(seen)) => {
            tracing::debug!(%task, step, ms, "done");
            (StepOutcome::Done(Some(observed(seen.clone()))), seen)
        }
        Ok(After::NotLooked) => {
            tracing::debug!(%task, step, ms, "done");
            (StepOutcome::Done(None), None)
        }
        Err(StepError::Refused(why)) => {
            tracing::info!(name, %task, step, ms, why, "refused");
            (StepOutcome::Refused(why), None)
        }
        Err(StepError::Unknown(why)) => {
            tracing::warn!(name, %task, step, ms, why, "no answer");
            (StepOutcome::Unknown(why), None)
        }
    }
}

#[allow(clippy::large_enum_variant)] // there is one for each step under way
enum After {
    Inspected(Option<ContainerState>),
    NotLooked,
}

async fn act(
    tools: &WorkerTools,
    orders: &Orders,
    effect: &TaskEffect,
    identity: &ContainerIdentity,
) -> Result<After, StepError> {
    let engine = &tools.engine;
    let task = effect.task;
    let order = || {
        let missing = || StepError::Unknown(String::from("its order has gone"));
        orders.tasks.get(&task).ok_or_else(missing)
    };
    match &effect.step {
        TaskStep::Inspect => Ok(After::Inspected(identity.inspect(engine).await?)),
        TaskStep::Pull => {
            pull(tools, image_request(order()?)).await?;
            pull_fills(tools, order()?).await?;
            Ok(After::NotLooked)
        }
        TaskStep::Create => Ok(After::Inspected(Some(make(tools, orders, order()?).await?))),
        TaskStep::Start { container } => {
            let mut order = Cow::Borrowed(order()?);
            let named = SlotVolumes::of(engine, &order).inherit(orders, container).await?;
            let mounted = named.as_ref().unwrap_or(order.as_ref());
            rivals::check(engine, mounted).await?;
            super::data_check::run(tools, orders, mounted).await?;
            super::bind_devices::check(engine, orders, mounted).await?;
            data_directory::check(engine, orders, mounted, container).await?;
            // The order may have got more of them since its own image was pulled.
            pull_fills(tools, mounted).await?;
            first_use::fill(engine, mounted).await?;
            seed::apply(tools, orders, mounted, Stage::Start).await?;
            seed::hand_over(tools, orders, mounted, container).await?;
            super::data_check::note_mounts(tools, orders, mounted).await;
            if named.is_some() {
                match start(tools, &order, container).await {
                    // To a prune on the engine, the network of a container that has not started looks unused.
                    Err(StepError::Refused(why)) if is_network_missing(&why) => {}
                    started => return started,
                }
            } else {
                order.to_mut().keeps_volumes = false;
            }
            // The container has never run, so another can replace it.
            engine.remove(container).await?;
            let created = make(tools, orders, &order).await?;
            start(tools, &order, &created.container.id).await
        }
        TaskStep::Hook { container, hook } => {
            run_hook(engine, container, find_hook(order()?, *hook)?).await?;
            Ok(After::NotLooked)
        }
        TaskStep::Drain { limit } => {
            if timeout((*limit).into(), tools.net.drained(task)).await.is_err() {
                tracing::info!(%task, %limit, "stopping a task that still has connections");
            }
            Ok(After::NotLooked)
        }
        TaskStep::Stop { container, grace } => {
            if order().is_ok_and(|it| exclusive_mounts(&it.spec).next().is_some())
                && let Some(state) = engine.inspect(container).await?
                && let ContainerPhase::Running { pid, .. } = state.container.phase
            {
                stop_signal::pass_shell(container, pid);
            }
            engine.stop(container, *grace).await?;
            Ok(After::Inspected(engine.inspect(container).await?))
        }
        TaskStep::Kill { container } => {
            engine.kill(container).await?;
            Ok(After::Inspected(engine.inspect(container).await?))
        }
        TaskStep::KeepData { container } => {
            super::data_check::mark_end(tools, orders, order().ok(), container).await?;
            sqlite_journals::keep(engine, container).await?;
            if let Ok(order) = order() {
                SlotVolumes::of(engine, order).keep(container).await?;
            }
            Ok(After::NotLooked)
        }
        TaskStep::Remove { container } => {
            if let Some(container) = container {
                tools.logs.finish(task).await;
                if order().ok().is_none_or(|it| it.labels.contains_key(DIALECT_LABEL)) {
                    set_aside(&tools.engine, container).await?;
                }
                engine.remove(container).await?;
            }
            tools.files.remove(task).map_err(|e| StepError::Unknown(error_chain(&e)))?;
            Ok(After::NotLooked)
        }
        TaskStep::Abandon => Ok(After::NotLooked),
    }
}

async fn start(
    tools: &WorkerTools,
    order: &TaskOrder,
    container: &str,
) -> Result<After, StepError> {
    let engine = &tools.engine;
    if model::lease::of(&order.spec).is_some()
        && let Some(seen) = engine.inspect(container).await?
    {
        tools.files.allow_start(order.id, &seen.stop_signal).map_err(StepError::refused)?;
    }
    container_name::take(engine, order, container).await?;
    let journals = sqlite_journals::give(engine, order, container).await?;
    engine.start(container).await?;
    journals.remove_from_host();
    let seen = engine.inspect(container).await?;
    check_addresses(order, seen.as_ref())?;
    Ok(After::Inspected(seen))
}

fn is_network_missing(refusal: &str) -> bool {
    matches!(Vec::from_iter(refusal.split(' '))[..], [.., "network", _, "not", "found"])
}

/// Peers learn a task's address before it starts; with a different one it would be silently unreachable.
fn check_addresses(order: &TaskOrder, seen: Option<&ContainerState>) -> Result<(), StepError> {
    let Some(seen) = seen.filter(|s| matches!(s.container.phase, ContainerPhase::Running { .. }))
    else {
        return Ok(());
    };
    let given = &seen.addresses;
    match order.attachments.iter().find(|wanted| !given.contains(&wanted.address)) {
        None => Ok(()),
        Some(wanted) => Err(StepError::Refused(format!(
            "the engine did not give it the address {} (it has {given:?})",
            wanted.address
        ))),
    }
}

async fn pull(tools: &WorkerTools, request: ImageRequest) -> Result<(), StepError> {
    if model::built_image::is_built(&request.image) {
        tools.built_images.ensure(&tools.engine, &request.image).await?;
    } else {
        tools.engine.ensure_image(request).await?;
    }
    Ok(())
}

async fn pull_fills(tools: &WorkerTools, order: &TaskOrder) -> Result<(), StepError> {
    for it in order.fills.iter().cloned() {
        let (image, policy, auth) = (it.image, it.pull_policy, it.registry_auth);
        let request =
            ImageRequest { image, policy, auth, platform: it.platform, template: order.template };
        pull(tools, request).await?;
    }
    Ok(())
}

fn image_request(order: &TaskOrder) -> ImageRequest {
    let spec = order.spec.container_spec.as_ref();
    let options = spec.and_then(|s| s.engine.as_ref());
    ImageRequest {
        image: spec.map(|s| s.image.clone()).unwrap_or_default(),
        policy: options.map(|o| o.pull_policy.clone()).unwrap_or_default(),
        platform: options.map(|o| o.platform.clone()).unwrap_or_default(),
        auth: order.registry_auth.clone(),
        template: order.template,
    }
}

async fn make(
    tools: &WorkerTools,
    orders: &Orders,
    order: &TaskOrder,
) -> Result<ContainerState, StepError> {
    let mut wanted: Vec<NetworkId> = order.attachments.iter().map(|a| a.network).collect();
    wanted.extend(order.spec.networks.iter().filter_map(NetworkAttachmentConfig::network));
    wanted.sort_unstable();
    wanted.dedup();
    let networks = wanted.iter().filter_map(|id| orders.networks.get(id).cloned()).collect();
    let networks = tools.net.ensure_networks(networks).await;
    let networks = networks.map_err(|error| StepError::new(error.to_string(), error.unanswered))?;
    // The engine would notice only at the start, when the task's new volumes bind it to this node.
    if let Some(device) = order.spec.required_devices().find(|it| !Path::new(it).exists()) {
        return Err(StepError::Refused(format!("the device {device} does not exist")));
    }
    container_name::check(&tools.engine, order).await?;
    super::data_check::check_present(tools, orders, order).await?;
    seed::apply(tools, orders, order, Stage::Create).await?;
    let host = tools.files.host(order, &tools.engine).await?;
    let files = tools.files.ensure(order, orders, &host).map_err(StepError::refused)?;
    let socket = tools.socket.clone();
    let given = CreateInputs { networks, files, socket, known: known_tasks(tools, order) };
    let named = SlotVolumes::of(&tools.engine, order).named().await?;
    let mut made = create::container(&named, &given).map_err(StepError::refused)?;
    if model::lease::of(&order.spec).is_some() {
        tools.files.mount_lease(&mut made).map_err(StepError::refused)?;
    }
    let owners = Owners::of(&tools.engine, order).await;
    let created = tools.engine.create(made).await;
    owners.settle(&tools.engine, order).await?;
    Ok(created?)
}

/// Only for a task that reserves generic resources.
fn known_tasks(tools: &WorkerTools, order: &TaskOrder) -> KnownTasks {
    let mut known = KnownTasks::default();
    if !resources::kinds(order.spec.resources.as_ref()).is_empty() {
        for (task, record) in tools.local_store.tasks() {
            known.ended.extend(record.state.is_terminal().then_some(task));
            known.containers.extend(record.container.map(|container| container.id));
        }
    }
    known
}

fn find_hook(order: &TaskOrder, point: HookPoint) -> Result<&Hook, StepError> {
    let options = order.spec.container_spec.as_ref().and_then(|s| s.engine.as_ref());
    let hook = options.and_then(|o| match point {
        HookPoint::PostStart(n) => o.post_start.get(n),
        HookPoint::PreStop(n) => o.pre_stop.get(n),
    });
    hook.ok_or_else(|| StepError::Refused(String::from("unknown hook")))
}

async fn run_hook(engine: &Docker, container: &str, hook: &Hook) -> Result<(), StepError> {
    let end = engine.exec(container, hook).await?;
    if end.exit_code == 0 {
        return Ok(());
    }
    let printed = end.output.trim();
    let colon = if printed.is_empty() { "" } else { ": " };
    Err(StepError::Refused(format!("exit code {}{colon}{printed}", end.exit_code)))
}
