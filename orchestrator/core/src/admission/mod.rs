//! Turns a client's request into the commands to propose, or refuses it before it reaches the log.
//!
//! The rules here may change with any release, because no stored entry is judged by them again.
//! [`admit`] takes one write. [`stack`] plans deploys and restores, and puts each of their writes
//! through the same rules. The result is an [`Admitted`], which nothing else can construct.
//!
//! The state must contain everything acknowledged. Other writes may still overtake an admitted
//! one, so `State::apply` checks versions, uniqueness, references and allocation again.

mod access_changes;
mod addresses;
mod channels;
mod compare;
mod cronjob;
pub(crate) mod dependencies;
mod files;
mod kept;
mod label_routes;
mod logins;
mod node_removal;
mod one_off;
mod preview;
mod service;
pub mod stack;
mod takeover;
#[cfg(test)]
mod tests;
mod versions;

use model::api::OneOffRequest;
use model::object::{OperationKind, OperationPhase, Version};
use model::routing::check_node;
use model::spec::{Availability, ClusterSpec, NetworkSpec, NodeSpec, Role, SecretSpec};
use model::{ServiceId, Timestamp};

pub use crate::refusal::Refusal;
pub use files::{FileSpec, Stored};
pub use logins::{AuthFrom, Logins, tag_with_login};
pub use preview::preview;
pub use service::{HostIpFrom, UpdateOptions};

use crate::automation::rollouts::{self, RolloutAction};
use crate::command::{Batch, Command, CommandError, ObjectKind, ServiceChange, keep_clear};
use crate::refusal::{both, found, refuse_any};
use crate::state::fresh_enough;
use crate::upgrade::Feature;
use crate::volumes::data_loss;
use crate::{State, check, outcomes, upgrade};

/// What a client asks for.
#[derive(Clone, Debug)]
pub enum Request {
    /// A command with the spec and the registry login as the client sent them.
    Write(Command, UpdateOptions),
    /// Pauses, resumes, promotes or aborts the update of a service.
    Rollout(ServiceId, RolloutAction),
    /// Creates the job for a one-off command of a service.
    OneOff(ServiceId, Box<OneOffRequest>),
}

impl From<Command> for Request {
    fn from(command: Command) -> Request {
        Request::Write(command, UpdateOptions::default())
    }
}

/// What admission needs from the shell.
#[derive(Clone, Copy)]
pub struct Context {
    pub now: Timestamp,
    /// Why a secret is not the certificate that its labels say. The core has no cryptography.
    pub invalid_certificate: fn(&SecretSpec) -> Option<String>,
}

impl Context {
    /// Accepts any certificate: for clusters in memory, which serve none.
    #[must_use]
    pub fn simulated(now: Timestamp) -> Context {
        Context { now, invalid_certificate: |_| None }
    }
}

/// Commands that have passed admission, for one entry of the log.
#[derive(Debug)]
#[must_use]
pub struct Admitted(Batch);

impl Admitted {
    /// What would be proposed.
    #[must_use]
    pub fn commands(&self) -> &[Command] {
        &self.0.commands
    }

    /// The batch to propose.
    #[must_use]
    pub fn into_batch(self) -> Batch {
        self.0
    }
}

/// Validates and completes a request. Returns what to propose, and warnings for the client.
///
/// # Errors
/// All problems of the spec at once. An update of any but the stored version is
/// [`CommandError::Stale`], because its spec could not be validated against that version.
/// Automatic steps of a service do not count.
pub fn admit(
    state: &State,
    request: Request,
    context: Context,
) -> Result<(Admitted, Vec<String>), Refusal> {
    match request {
        Request::Write(mut command, options) => {
            let is_rollback =
                matches!(command, Command::UpdateService { change: ServiceChange::Rollback, .. });
            let notes = admit_command(state, &mut command, Source::Client(options), context)?;
            service::keep_former_data(state, &command)?;
            if let Command::UpdateNode { id, spec, .. } = &command {
                refuse_any(&data_loss::of_node_labels(state, *id, &spec.labels))?;
                refuse_during_drain(state, *id, spec)?;
            }
            let mut updated = None;
            if let Command::UpdateService { id, change, .. } = &mut command {
                let old = updated.insert(state.existing_service(*id)?);
                if !options.accepts_data_loss {
                    service::keep_data(state, old, change, options, is_rollback)?;
                }
            }
            let mut commands = vec![command];
            if let Some(stack) = updated.and_then(|service| service.spec.stack()) {
                outcomes::add_verdict(state, stack, &mut commands, context.now);
            }
            outcomes::add_failures(state, &mut commands, context.now);
            Ok((Admitted(Batch { commands, base: None }), notes.warnings))
        }
        Request::OneOff(id, request) => {
            let service = state.existing_service(id)?;
            let commands = vec![one_off::create(state, service, &request)?];
            let warnings = Vec::from_iter(one_off::version_warning(state, service));
            Ok((Admitted(Batch { commands, base: None }), warnings))
        }
        Request::Rollout(id, action) => {
            let batch = rollouts::act(state, state.existing_service(id)?, action, context.now)?;
            Ok((Admitted(batch), Vec::new()))
        }
    }
}

/// A node stays active while its data is moved away, so setting it to active would change nothing,
/// and the drain would follow.
fn refuse_during_drain(state: &State, id: model::NodeId, spec: &NodeSpec) -> Result<(), Refusal> {
    let is_unchanged = state.node(id).is_some_and(|it| it.spec == *spec);
    let drain = state.all_operations().find(|it| {
        it.step.phase == OperationPhase::Moving
            && matches!(&it.spec.kind, OperationKind::Drain { nodes } if nodes.contains(&id))
    });
    match drain
        .filter(|_| is_unchanged && spec.availability != Availability::Drain)
        .map(|it| it.number)
    {
        Some(id) => Err(Refusal::Invalid(format!(
            "operation {id} moves this node's data, and will then drain it; wait for that, or run \
             `swarmctl volume cancel {id}`"
        ))),
        None => Ok(()),
    }
}

/// Where a spec comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// A request about one object, often an edit of the stored spec.
    Client(UpdateOptions),
    /// The files of a stack, which know nothing of the stored spec.
    Stack,
    /// A backup. Its specs are complete, and were in force together in another cluster.
    Backup,
}

/// What admission found out about a command that it accepts.
#[derive(Default)]
struct Notes {
    warnings: Vec<String>,
    /// The fields of a service that a stack or a backup changes.
    fields: Vec<String>,
    /// The service already matches the stack or the backup; the command must be dropped.
    is_unchanged: bool,
}

/// Validates a command and completes it in place.
fn admit_command(
    state: &State,
    command: &mut Command,
    source: Source,
    context: Context,
) -> Result<Notes, Refusal> {
    state.require_for(command)?;
    let mut notes = Notes::default();
    match command {
        Command::CreateService { spec, .. } => notes = service::create(state, spec, source)?,
        Command::UpdateService { id, version, change, registry_auth } => {
            let old = state.existing_service(*id)?;
            one_off::check_ordinary(old)?;
            crate::automation::rebase(old, *version, change.spec_mut())?;
            *version = old.meta.version;
            notes = service::update(state, old, change, registry_auth, source, context.now)?;
        }
        Command::CreateNetwork { spec } => notes.warnings = network(state, spec, source)?,
        Command::CreateSecret { spec } => {
            let certificate = (context.invalid_certificate)(spec);
            notes.warnings = files::create(state, &**spec, certificate, source)?;
        }
        Command::CreateConfig { spec } => {
            notes.warnings = files::create(state, &**spec, None, source)?;
        }
        Command::UpdateSecret { id, version, spec } => {
            let old = found(ObjectKind::Secret, *id, state.secret(*id))?;
            files::update(state, &old.into(), *version, &mut **spec, source)?;
        }
        Command::UpdateConfig { id, version, spec } => {
            let old = found(ObjectKind::Config, *id, state.config(*id))?;
            files::update(state, &old.into(), *version, &mut **spec, source)?;
        }
        Command::Notifications(change) => channels::check(state, change)?,
        Command::Volumes(change) => crate::volumes::requests::check(state, change)?,
        Command::UseVolume { name, node } => {
            crate::volumes::generations::check_choice(state, name, *node)?;
        }
        Command::Access(change) => access_changes::check_change(state, change)?,
        Command::RemoveNode { id, force } => node_removal::check(state, *id, *force)?,
        Command::UpdateNode { id, version, spec } => {
            let old = found(ObjectKind::Node, *id, state.node(*id))?;
            fresh_enough(ObjectKind::Node, *version, old.meta.version)?;
            let mistake = check_node(&spec.labels);
            if let Some(error) =
                mistake.filter(|it| check_node(&old.spec.labels).as_ref() != Some(it))
            {
                return Err(Refusal::Invalid(error.to_string()));
            }
            if (old.spec.role, spec.role) == (Role::Worker, Role::Manager) {
                upgrade::check_manager(state, &old.description)?;
            }
        }
        Command::UpdateCluster { version, spec, .. } => cluster(state, *version, spec, source)?,
        // These put no client's spec into force.
        Command::RemoveService { .. }
        | Command::RemoveNetwork { .. }
        | Command::RemoveSecret { .. }
        | Command::RemoveConfig { .. }
        | Command::MoveTasks { .. }
        | Command::OneOff(_)
        | Command::Audit(_)
        | Command::RecordStack { .. }
        | Command::RecordStackData { .. }
        | Command::RecordServed { .. }
        | Command::RecordOutcome { .. }
        | Command::ForgetStack { .. }
        | Command::ForgetVolume { .. }
        | Command::ReleaseService { .. }
        | Command::RestoreRecords { .. }
        | Command::RestoreVolumes { .. }
        | Command::ReportVolumes { .. }
        | Command::ReserveAddress { .. }
        | Command::ReportAttachments { .. }
        | Command::StepService(_)
        | Command::RecordRuns { .. }
        | Command::RecordAnswers { .. }
        | Command::RecordRoutes { .. }
        | Command::RecordIncident { .. }
        | Command::Acme(_)
        | Command::RaiseLevel { .. }
        | Command::Bootstrap(_)
        | Command::JoinNode(_)
        | Command::DescribeNode { .. }
        | Command::NodeStatus { .. }
        | Command::BeginHistory { .. }
        | Command::ManagerTrust { .. }
        | Command::Report { .. }
        | Command::FinishRotation { .. }
        | Command::CreateTask(_)
        | Command::Assign { .. }
        | Command::SetDesired { .. }
        | Command::SetWaiting { .. }
        | Command::CheckDisruptionBudget { .. }
        | Command::Orphan { .. }
        | Command::DeleteTask { .. }
        | Command::ReleaseLease { .. }
        | Command::StepRollout { .. }
        | Command::RollBack { .. } => {}
    }
    Ok(notes)
}

fn network(state: &State, spec: &mut NetworkSpec, source: Source) -> Result<Vec<String>, Refusal> {
    // A spec from a backup describes a network that was already created.
    let new = if source == Source::Backup { spec.clone() } else { spec.clone().for_creation() };
    *spec = keep_clear(state, new);
    match check::network(state, spec) {
        Ok(checked) => Ok(checked.warnings),
        Err(error) if check::PREDEFINED_NETWORKS.contains(&spec.name.as_str()) => {
            Err(Refusal::Forbidden(error.to_string()))
        }
        Err(error) => Err(error.into()),
    }
}

fn cluster(
    state: &State,
    version: Version,
    spec: &ClusterSpec,
    source: Source,
) -> Result<(), CommandError> {
    let old = found(ObjectKind::Cluster, &spec.name, state.cluster())?;
    fresh_enough(ObjectKind::Cluster, version, old.meta.version)?;
    if spec.network_encryption.is_some() {
        state.require(Feature::Encryption)?;
    }
    let ingress = match source {
        Source::Backup => Ok(()),
        Source::Client(_) | Source::Stack => check::ingress_settings(state, spec),
    };
    both(ingress, check::cluster(spec, Some(&old.spec))).map(drop)
}
