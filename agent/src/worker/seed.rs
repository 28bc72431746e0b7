//! Fills a bind mount with the project's files, and brings later changes of them there.
//!
//! A conflict fails the task if its predecessor can go on. Otherwise the task starts, and reports it.

mod manifest;
mod merge;
mod owners;
mod tree;

use std::path::PathBuf;

use data_encoding::BASE64;
use model::TaskState;
use model::archive::{Archive, Kind};
use model::lifecycle::Desired;
use model::spec::SecretReference;
use model::storage::VolumeName;
use model::wire::orders::{Orders, TaskOrder};
use parking_lot::Mutex;

use super::WorkerTools;
use super::data_check::on_thread;
use super::steps::StepError;
use crate::engine::files::LateWarning;
use crate::inventory::{self, files::Access};
use manifest::Manifests;
use merge::{Conflict, Delivery, Mounted, merge};
pub(super) use owners::hand_over;

/// In the agent's data directory, for [`Manifests`].
const RECORDS: &str = "seeds";

/// Tasks that share a path may start at once.
static WRITER: Mutex<()> = Mutex::new(());

/// How far a task has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its predecessor may still run, and goes on if this fails. Only a new path is written to.
    Create,
    Start,
}

pub(super) async fn apply(
    tools: &WorkerTools,
    orders: &Orders,
    task: &TaskOrder,
    stage: Stage,
) -> Result<(), StepError> {
    let Some(spec) = &task.spec.container_spec else { return Ok(()) };
    let (mut warnings, mut lacks_changes) = (Vec::new(), false);
    for (mount, reference) in spec.seeds() {
        let archive = archive_of(orders, reference)?;
        // New entries are root's until they are handed over.
        let owner = tools.files.host(task, &tools.engine).await?.access.on_host(0, 0);
        let (records, root) = (tools.local_store.beside(RECORDS), PathBuf::from(&mount.source));
        let files = tools.local_store.beside(inventory::files::LIST);
        let (mounted, is_writable) = (Mounted::by(orders), !mount.read_only);
        let origin = spec.labels.get(model::spec::ONE_OFF_LABEL);
        let (service, id) = (
            origin.unwrap_or(&task.service_name).clone(),
            origin.is_none().then_some(task.service),
        );
        let work = move || {
            let delivery = Delivery { service: (&service, id), archive: &archive, owner, stage };
            let conflicts = merge(&Manifests(records), &root, &delivery, &mounted)?;
            // Another node would start from the project's content, without what a task has written.
            if is_writable && archive.kind("") == Some(Kind::File) && root.is_file() {
                inventory::files::look(&files, &root.to_string_lossy(), Access::Delivered)?;
            }
            anyhow::Ok(conflicts)
        };
        let merged = on_thread(&VolumeName(mount.source.clone()), work).await?;
        let conflicts = merged.map_err(|error| StepError::Refused(format!("{error:#}")))?;
        let Some(first) = conflicts.first() else { continue };
        let text = format!("{first} ({} in all)", conflicts.len());
        if stage == Stage::Create && has_predecessor(tools, orders, task, reference) {
            return Err(StepError::Refused(format!(
                "{text}; `x-copy: false` on the mount ends the updates"
            )));
        }
        let holds_others = matches!(first, Conflict::Changed(_) | Conflict::InDatabase(_));
        let others =
            if holds_others { "; until then, other files there may be held back too" } else { "" };
        lacks_changes |=
            holds_others || conflicts.iter().any(|it| matches!(it, Conflict::Outdated(_)));
        warnings.push(text + others);
    }
    if stage == Stage::Start && !warnings.is_empty() {
        let warning = LateWarning { text: warnings.join("; "), lacks_changes };
        tools.files.warn(task.id, &warning).map_err(StepError::refused)?;
    }
    Ok(())
}

fn archive_of(orders: &Orders, seed: &SecretReference) -> Result<Archive, StepError> {
    let secret = seed.secret().and_then(|id| orders.secrets.get(&id));
    let missing = || StepError::Unknown(format!("{} has not arrived", seed.secret_name));
    let bytes = BASE64.decode(secret.ok_or_else(missing)?.data.as_bytes()).unwrap_or_default();
    Archive::decode(&bytes).map_err(StepError::refused)
}

/// Whether a task with other files serves here, and goes on if this one is refused.
fn has_predecessor(
    tools: &WorkerTools,
    orders: &Orders,
    task: &TaskOrder,
    seed: &SecretReference,
) -> bool {
    let records = tools.local_store.tasks();
    orders.tasks.values().any(|it| {
        (it.service, it.slot, it.desired) == (task.service, task.slot, Desired::Running)
            && it.spec.container_spec.as_ref().is_some_and(|it| !it.secrets.contains(seed))
            && records.get(&it.id).is_some_and(|it| it.state == TaskState::Running)
    })
}
