//! Plans writes of many objects: the deploy, rollback and removal of a stack, and a restore.
//!
//! A stack consists of the objects with its label, as the docker CLI sets it; the cluster keeps no
//! stack object, so stacks deployed by either are the same. A deploy is one atomic batch: networks,
//! secrets and configs, services, then the stack's next revision. Each command is admitted and
//! tried on a copy of the state first, so a dry run, a rejection and a deployment come from the
//! same code, and nothing is written unless all of it can be.

mod compose_project;
mod copies;
mod directories;
mod dry_run;
mod ended;
mod engine_networks;
mod files;
mod found_directories;
mod kept_data;
mod kept_files;
mod moved_tags;
mod networks;
mod one_shots;
mod orphans;
mod permissions;
mod ports;
mod restore;
pub mod revisions;
mod route_changes;
mod seeds;
mod sharing;
mod source;
mod split_data;
mod unmet_needs;
mod unsent_files;
mod unused;
mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Millis;
use model::api::{StackAction, StackChange, StackRequest};
use model::object::{Service, StackRevision};
use model::spec::{Labels, Project, STACK_LABEL};
use model::storage::VolumeName;

pub use super::versions::stack_of;
pub use compose_project::{ComposeContainer, ComposeContainers, new_plain_services};
pub(crate) use directories::may_be_replaced;
pub use directories::{PathComparisons, paths_to_compare};
pub use engine_networks::{EngineNetworks, new_subnets};
pub use restore::{Jobs, RestoreMode, RestorePlan, restore};
pub use unmet_needs::absent_volumes;
pub use versions::ChangedFiles;

use super::{Admitted, Context, Logins, Refusal, Source, label_routes};
use crate::command::{Batch, Command, CommandResult, Response};
use crate::refusal::refuse_any;
use crate::released::level2;
use crate::volumes::stack_data;
use crate::{State, outcomes};
use dry_run::DryRun;
pub use moved_tags::{TaggedImage, TaggedImages, containers_with_tag, unpinned_tags};

/// Which objects of a stack are removed if the request lacks them.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Prune {
    #[default]
    Nothing,
    /// The services, except those of the project's inactive profiles.
    Orphans,
    Services,
    /// Also the secrets, configs and networks that nothing needs.
    All,
}

impl Prune {
    /// Whether it removes this service of the stack.
    fn removes(self, request: &StackRequest, service: &str) -> bool {
        let is_inactive = request.project.iter().any(|it| it.inactive_services.contains(service));
        self != Prune::Nothing
            && !(self == Prune::Orphans && is_inactive)
            && request.services.iter().all(|it| it.name != service)
    }
}

/// How a stack is deployed.
#[derive(Default)]
pub struct DeployOptions {
    pub prune: Prune,
    pub changed_files: ChangedFiles,
    pub logins: Logins,
    pub comparisons: PathComparisons,
    /// Of the nodes that have answered. They are asked only for [`new_plain_services`].
    pub compose_containers: ComposeContainers,
    /// They are asked only for [`new_subnets`].
    pub engine_networks: EngineNetworks,
    /// They are asked only for [`unpinned_tags`].
    pub tagged_images: TaggedImages,
    pub accepts_data_loss: bool,
    /// Only the plan is wanted, so a Compose project that still runs is a warning.
    pub is_dry_run: bool,
    /// Delivered files that the request lacks are deleted from writable mounts.
    pub prunes_files: bool,
}

/// What a request does to a stack.
#[derive(Debug)]
pub struct StackPlan {
    pub changes: Vec<StackChange>,
    pub warnings: Vec<String>,
    /// By relative path: the hosts' paths that are mounted instead of the request's.
    pub kept_paths: BTreeMap<String, String>,
    /// The directories that the nodes have found at this checkout's paths.
    pub followed: Vec<VolumeName>,
    /// The stack's newest revision afterwards.
    pub revision: Option<u64>,
    /// The atomic batch to propose; `None` if there is nothing to do.
    pub batch: Option<Admitted>,
    /// If not, the batch only releases ports that services swap: plan again once it is applied.
    pub is_final: bool,
    /// The state once all changes are written.
    pub after: State,
}

impl StackPlan {
    /// Stores with the new revision for how long its client watches the tasks.
    #[must_use]
    pub fn verified_after(mut self, span: Option<Millis>) -> StackPlan {
        for command in self.batch.iter_mut().flat_map(|it| &mut it.0.commands) {
            if let Command::RecordStack { terms: Some(terms), .. } = command {
                terms.verify = span;
            }
        }
        self
    }
}

/// Plans a deploy.
///
/// # Errors
/// The problems of all objects, one a line.
pub fn deploy(
    state: &State,
    name: &str,
    request: &StackRequest,
    options: &DeployOptions,
    context: Context,
) -> Result<StackPlan, Refusal> {
    check_name(name)?;
    let project = stack_data::project_of(request);
    let (before, ambiguous) = found_directories::record(state, name, &project, request);
    let sources = &request.bind_sources;
    let (written, mut request) = (sharing::written_paths(&project, request), request.clone());
    label(&mut request, name);
    let mut run = DryRun::new(state, Source::Stack, context);
    run.limit_source(&mut request);
    run.fill_kept(name, &mut request);
    run.follow_tags(&mut request, &options.tagged_images);
    run.problems.extend(ambiguous.into_iter().filter(|_| !options.accepts_data_loss));
    refuse_any(&run.problems)?;
    run.check_unsent_files(&before, &project, &request, &options.comparisons);
    let seeds = run.choose_seeds(&before, &project, &mut request, &options.comparisons);
    let mut data = run.place_directories(&before, &project, &mut request, &seeds, options);
    let taken = run.claim_directories((&before, &mut data), &project, &written);
    run.claim_volumes(&mut data, &project, &request);
    data.spelled_out = sharing::spelled_out(&data, &project, &request);
    kept_files::leave_out_data(&mut request.bind_sources, &seeds, &data);
    run.keep_files(&data, &mut request.bind_sources, &seeds, options.prunes_files);
    let copies = run.copy_mounts(name, &project, &mut request, &seeds);
    run.set_permissions(&mut request.services, sources, &seeds, &options.comparisons);
    let deployed = run.deploy(name, &request, options);
    run.note_copies(copies, &seeds);
    // A service that was refused defines nothing, which would add false problems.
    if run.problems.is_empty() {
        let routers = label_routes::of_stack(state, &run.state);
        let changes = route_changes::of_deploy(state, &run.state, name, &request);
        let split = split_data::problems((state, &run.state), &request, &options.comparisons);
        // Data that has to move first is also why a service finds no room.
        let unmet = split
            .is_empty()
            .then(|| unmet_needs::problems(state, &run.state, &request, context.now));
        run.problems = [routers.problems, changes.problems, unmet.unwrap_or(split)].concat();
        run.warnings.extend([routers.warnings, changes.warnings].concat());
        run.check_orphans(state, name, &request);
        run.warnings.extend(source::former_rules(state, name, &request));
    }
    run.refuse_withdrawn(state, name, &deployed);
    run.succeed_project(state, name, &request, options);
    run.problems.extend(engine_networks::too_small(state, &request));
    run.problems.extend(engine_networks::overlaps(state, &request, &options.engine_networks));
    if !options.accepts_data_loss {
        run.keep_data(state, name, &deployed, &project);
        let states = (state, &run.state);
        run.problems.extend(split_data::left_behind(
            states,
            name,
            &options.comparisons,
            context.now,
        ));
    }
    run.record_data(data, taken);
    run.record(name, &deployed, None);
    finish(state, name, run)
}

/// Plans the return to a revision. Services that it lacks are removed, except those of inactive profiles.
///
/// # Errors
/// As [`deploy`], or when the revision needs a secret that is gone.
pub fn roll_back(
    state: &State,
    name: &str,
    target: &StackRevision,
    logins: Logins,
    accepts_data_loss: bool,
    context: Context,
) -> Result<StackPlan, Refusal> {
    let secrets = target.request.secrets.iter().map(|secret| secret.name.as_str());
    let gone: Vec<&str> = secrets.filter(|name| state.secret_named(name).is_none()).collect();
    if !gone.is_empty() {
        return Err(Refusal::Invalid(format!(
            "revision {} needs secrets that are gone, and revisions do not hold the values of \
             secrets: {} (create them first, or deploy from files)",
            target.number,
            gone.join(", ")
        )));
    }
    let logins = logins.with_stored(services_of(state, name));
    let options = DeployOptions { prune: Prune::Orphans, logins, ..DeployOptions::default() };
    let mut run = DryRun::new(state, Source::Stack, context);
    let mut request = ended::rollback_request(state, name, target);
    let mut endings = BTreeMap::new();
    if !level2::omits_outcomes(state) {
        run.is_rollback = true;
        run.spared = one_shots::spared(state, name, &request, context.now);
        endings = ended::of(state, name, target, context.now);
        run.spare_ended(name, &request, &endings);
    }
    run.follow_moves(name, &mut request);
    let deployed = run.deploy(name, &request, &options);
    if !accepts_data_loss {
        run.keep_data(state, name, &deployed, &Project::default());
        run.refuse_reruns(state, &endings);
    }
    run.record(name, &deployed, Some(target.number));
    finish(state, name, run)
}

/// Plans the removal of everything with the stack's label.
///
/// # Errors
/// When a service outside the stack uses one of its objects.
pub fn remove(state: &State, name: &str, context: Context) -> Result<StackPlan, Refusal> {
    let mut run = DryRun::new(state, Source::Stack, context);
    run.record_data(stack_data::of(state, name), Vec::new());
    let left = services_of(state, name).into_iter();
    run.warnings
        .extend(left.filter_map(|it| crate::volumes::image_volumes::left_by_removal(state, it)));
    run.remove(name);
    finish(state, name, run)
}

fn finish(state: &State, name: &str, run: DryRun) -> Result<StackPlan, Refusal> {
    refuse_any(&run.problems)?;
    let (revision, is_final) = (run.revision(name), run.first.is_empty());
    let mut commands = if is_final { run.commands } else { run.first };
    outcomes::add_terms(state, &run.state, &mut commands, run.context.now);
    ended::add_records(state, &run.scripts, &run.inactive, &mut commands, run.context.now);
    outcomes::add_verdict(state, name, &mut commands, run.context.now);
    outcomes::add_failures(state, &mut commands, run.context.now);
    commands.extend(run.amendment.into_iter().chain(run.data_records).filter(|_| is_final));
    // A batch with a base is atomic.
    let base = Some(state.revision());
    let batch = (!commands.is_empty()).then_some(Admitted(Batch { commands, base }));
    Ok(StackPlan {
        changes: run.changes,
        warnings: run.warnings,
        kept_paths: run.kept_paths,
        followed: run.followed.into_keys().map(VolumeName).collect(),
        revision,
        batch,
        is_final,
        after: run.state,
    })
}

/// Writes the ids of what was created into the changes that the responses belong to.
pub fn write_ids(changes: &mut [StackChange], responses: &[CommandResult]) {
    let done = changes.iter_mut().filter(|change| change.action != StackAction::Keep);
    for (change, response) in done.zip(responses) {
        if let Ok(Response::Created { id, .. }) = response {
            change.id = id.to_string();
        }
    }
}

/// The services with the stack's label.
#[must_use]
pub fn services_of<'a>(state: &'a State, stack: &str) -> Vec<&'a Arc<Service>> {
    state.live_services().filter(|it| it.spec.stack() == Some(stack)).collect()
}

/// The refusal of a request about a stack that does not exist.
#[must_use]
pub fn no_such_stack(name: &str) -> Refusal {
    Refusal::NotFound(format!("stack {name} not found"))
}

/// As in the docker CLI, the stack's name prefixes every object's name.
fn check_name(name: &str) -> Result<(), Refusal> {
    let legal = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(legal) {
        return Ok(());
    }
    Err(Refusal::Invalid(format!(
        "invalid stack name {name:?}: letters, digits, '-' and '_' only, and a letter or digit first"
    )))
}

/// Puts the stack's label on everything that lacks it, on the containers too.
fn label(request: &mut StackRequest, name: &str) {
    let put = |labels: &mut Labels| {
        labels.insert(STACK_LABEL.to_owned(), name.to_owned());
    };
    request.networks.iter_mut().for_each(|n| put(&mut n.labels));
    request.secrets.iter_mut().for_each(|s| put(&mut s.labels));
    request.configs.iter_mut().for_each(|c| put(&mut c.labels));
    for service in &mut request.services {
        put(&mut service.labels);
        if let Some(container) = &mut service.task_template.container_spec {
            put(&mut container.labels);
        }
    }
}
