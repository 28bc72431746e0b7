//! Admits the creation, update and rollback of a service.

use model::Timestamp;
use model::object::{DeployOutcome, Service, status_label};
use model::spec::ServiceSpec;

use super::compare::fields;
use super::logins::{self, AuthFrom};
use super::{Notes, Source, addresses, kept, label_routes, takeover, versions};
use crate::automation::{self, AdmittedStatus, rollouts};
use crate::check::{self, Checked};
use crate::command::{Command, CommandError, RegistryAuth, ServiceChange};
use crate::diagnosis::describe::complete;
use crate::refusal::{Refusal, both, refuse_any};
use crate::released::level1;
use crate::upgrade::Feature;
use crate::volumes::{data_loss, former, image_volumes, shared_writers};
use crate::{State, outcomes, port_addresses};

/// What the update of a service may cost, and where it takes what the client has left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UpdateOptions {
    pub auth_from: AuthFrom,
    pub host_ip_from: HostIpFrom,
    pub accepts_data_loss: bool,
}

/// Which address a published port without one gets: `hostIPFrom`. The same goes for the other fields
/// that Docker's clients drop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HostIpFrom {
    /// The stored one, because the client may not know the field.
    #[default]
    Service,
    /// None: the client has left it out on purpose.
    Spec,
}

pub(super) fn create(
    state: &State,
    spec: &mut ServiceSpec,
    source: Source,
) -> Result<Notes, Refusal> {
    let (checked, of_labels) = validate(state, spec, None, source)?;
    Ok(Notes { warnings: [checked.warnings, of_labels.warnings].concat(), ..Notes::default() })
}

pub(super) fn update(
    state: &State,
    old: &Service,
    change: &mut ServiceChange,
    login: &mut RegistryAuth,
    source: Source,
    now: Timestamp,
) -> Result<Notes, Refusal> {
    let rollback =
        if let ServiceChange::Judged { rollback, .. } = change { *rollback } else { None };
    let Some(spec) = change.spec_mut() else {
        // The stored login includes that of the previous image.
        *login = RegistryAuth::Keep;
        return roll_back(state, old, change, now);
    };
    let (checked, of_labels) = validate(state, spec, Some(old), source)?;
    let sent = if let RegistryAuth::Set(sent) = &*login { Some(sent.as_str()) } else { None };
    let from =
        if let Source::Client(options) = source { options.auth_from } else { AuthFrom::Spec };
    if from == AuthFrom::PreviousSpec && sent.is_none() && old.previous_spec.is_none() {
        return Err(Refusal::Invalid("service does not have a previous spec".to_owned()));
    }
    *login = logins::after(old, spec, sent, from);
    let mut notes = Notes::default();
    if matches!(source, Source::Stack | Source::Backup) {
        // Compared as it would be shown, so that an unchanged file changes nothing, even after a
        // client has written the shown defaults back.
        let shown = status_label::with(&checked.spec, of_labels.status.as_ref());
        notes.fields = fields(&*complete(&old.shown_spec()), &*complete(&shown));
        if source == Source::Stack
            && super::dependencies::needs_retry(state, old, &notes.fields, rollback.is_some())
        {
            spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1);
            notes.fields.push("TaskTemplate.ForceUpdate".to_owned());
        }
        if notes.fields.is_empty() && *login == RegistryAuth::Keep {
            return Ok(Notes { warnings: of_labels.warnings, is_unchanged: true, ..notes });
        }
    }
    let status = match rollback {
        Some(_) => rollouts::skip_trial(state, spec, of_labels.status, old, now),
        None => rollouts::admit_update(state, spec, of_labels.status, old, now)?,
    };
    let admitted = automation::service_change(old, std::mem::take(spec), status);
    *change = outcomes::judged(state, old, admitted, rollback, now);
    Ok(Notes { warnings: [checked.warnings, of_labels.warnings].concat(), ..notes })
}

/// Refuses an admitted change that would part the service from its data.
pub(super) fn keep_data(
    state: &State,
    old: &Service,
    change: &mut ServiceChange,
    options: UpdateOptions,
    is_rollback: bool,
) -> Result<(), Refusal> {
    // `--mount-rm` drops a mount on purpose. A rollback does not, and neither does a file that
    // `docker stack deploy` sends as a plain update. Nor does an update that ends a takeover's volume.
    let may_drop =
        !is_rollback && (old.spec.stack().is_none() || options.host_ip_from == HostIpFrom::Spec);
    let new = change.spec_mut().map(|it| &*it).or(old.rollback_spec().map(|it| &**it));
    let mut losses =
        new.map(|new| data_loss::find((state, state), old, new, &|_, _| false)).unwrap_or_default();
    losses.retain(|it| !(it.is_dropped && may_drop) || model::takeover::was_anonymous(&it.mount));
    refuse_any(&Vec::from_iter(new.and_then(|new| image_volumes::lost_by_stop(state, old, new))))?;
    refuse_any(&data_loss::describe(&[(old.spec.name.clone(), losses)]))
}

/// The same for a service that `docker stack deploy` creates again. Outside of stacks, a name may be
/// reused for anything but the same database.
pub(super) fn keep_former_data(state: &State, command: &Command) -> Result<(), Refusal> {
    let Command::CreateService { spec, .. } = command else { return Ok(()) };
    let removed = match spec.stack() {
        Some(stack) => former::of_stack(state, stack),
        None => {
            let claims = state.claims_of(&spec.name, 1);
            let all = claims.iter().filter_map(|it| it.1.former.clone());
            all.filter(|it| {
                it.spec.stack().is_none()
                    && data_loss::is_same_program(&it.spec.task_template, &spec.task_template)
            })
            .collect()
        }
    };
    let old =
        removed.iter().find(|it| it.spec.name == spec.name).map(|it| former::revived(state, it));
    let losses = old.map(|old| data_loss::find((state, state), &old, spec, &|_, _| false));
    refuse_any(&data_loss::describe(&[(spec.name.clone(), losses.unwrap_or_default())]))
}

fn roll_back(
    state: &State,
    old: &Service,
    change: &mut ServiceChange,
    now: Timestamp,
) -> Result<Notes, Refusal> {
    let Some(previous) = old.rollback_spec() else {
        let why = match old.outcomes.previous {
            Some(DeployOutcome::Failed | DeployOutcome::RolledBack) => {
                " that has served; update it to the version that you want"
            }
            Some(_) | None => "",
        };
        let message = format!("service {} does not have a previous spec{why}", old.id);
        return Err(Refusal::Invalid(message));
    };
    *change = rollouts::rollback(state, old, now)?;
    let spec: &ServiceSpec = if let Some(spec) = change.spec_mut() { spec } else { previous };
    // It may refer to an object that has been removed.
    let mut warnings = check::service(state, spec, Some(old))?.warnings;
    warnings.extend(ended_backups(old, spec));
    Ok(Notes { warnings, ..Notes::default() })
}

/// Completes a spec and runs every check. Returns it as it would be stored, and what follows from
/// its labels. `spec` keeps its references by name: what a deploy creates has no id yet.
fn validate(
    state: &State,
    spec: &mut ServiceSpec,
    old: Option<&Service>,
    source: Source,
) -> Result<(Checked<ServiceSpec>, AdmittedStatus), CommandError> {
    fill_in(state, spec, old, source);
    let of_addresses = addresses(state, spec, old, source)?;
    takeover::map_node_ids(state, spec);
    if let Some(old) = old.filter(|_| source != Source::Backup) {
        takeover::keep_tasks(state, old, spec);
        takeover::keep_databases(&old.spec, spec);
    }
    let dropped = drop_invalid_labels(state, spec, source);
    super::cronjob::keep_replicas(state, spec, old, source);
    let automation = automation::admit(state, spec, old);
    let routes = match source {
        // Halfway through a restore, routes would conflict with what is about to be replaced.
        Source::Backup => Ok(Vec::new()),
        Source::Client(_) | Source::Stack => routes(state, spec, old, source),
    };
    let of_container =
        both(check::probes(spec), both(check::lease(spec, old), check::exclusive(spec))).map(drop);
    let backups = if source == Source::Backup { Ok(()) } else { backups(state, spec) };
    let of_container = both(of_container, backups).map(drop);
    let labels = both(of_container, both(automation, routes));
    let (((), (mut automation, routes)), checked) = both(labels, check::service(state, spec, old))?;
    automation.warnings.extend(addresses::check(state, &checked.spec, old, source)?);
    if source != Source::Backup {
        check::exclusive_canary(&checked.spec, old)?;
        automation.warnings.extend(shared_writers::warnings(state, spec));
        automation.warnings.extend(old.and_then(|old| ended_backups(old, spec)));
        automation
            .warnings
            .extend(old.and_then(|old| super::dependencies::moved_port(state, old, spec)));
    }
    automation.warnings.extend(routes.into_iter().chain(dropped).chain(of_addresses));
    Ok((checked, automation))
}

/// Settles the addresses of published ports. Returns warnings.
fn addresses(
    state: &State,
    spec: &mut ServiceSpec,
    old: Option<&Service>,
    source: Source,
) -> Result<Vec<String>, CommandError> {
    if source == Source::Backup {
        return Ok(Vec::new());
    }
    if let Some(text) = port_addresses::invalid(spec, old) {
        return Err(CommandError::invalid(format!("HostIP {text} is not an IP address")));
    }
    let open = old
        .filter(|_| source == Source::Stack)
        .and_then(|it| port_addresses::keep(state, it, spec));
    let found = open.into_iter().chain(port_addresses::missing(state, spec));
    Ok(found.map(|(summary, remedy)| format!("{summary}. {remedy}")).collect())
}

/// What `x-backup` needs of the cluster. A backup brings its repositories along.
fn backups(state: &State, spec: &ServiceSpec) -> Result<(), CommandError> {
    let name = spec.labels.get(&model::automation::BACKUP.label("repository")).map(|it| it.trim());
    let policy = model::automation::AutomationSettings::of(spec).backup;
    if policy.is_some_and(|it| it.mounts.is_empty())
        && let Some(steps) = state.steps_to(Feature::AnonymousVolumes)
    {
        let problem = format!("x-backup: nothing to back up: mount a named volume, or {steps}");
        return Err(CommandError::invalid(problem));
    }
    let Some(name) = name.filter(|it| state.repository(it).is_none()) else { return Ok(()) };
    Err(CommandError::invalid(format!(
        "x-backup: there is no repository {name}; `swarmctl repository add {name} URL` creates it"
    )))
}

/// A warning, because an older checkout or a rollback drops `x-backup` unnoticed.
fn ended_backups(old: &Service, spec: &ServiceSpec) -> Option<String> {
    let repository = &old.settings.backup.as_ref()?.repository;
    model::automation::AutomationSettings::of(spec).backup.is_none().then(|| {
        format!(
            "this version has no x-backup, so its backups to {repository} end; the snapshots stay. To go on with them, deploy it with x-backup"
        )
    })
}

/// Returns warnings. The routers of a stack are judged when all its services are known.
fn routes(
    state: &State,
    spec: &ServiceSpec,
    old: Option<&Service>,
    source: Source,
) -> Result<Vec<String>, CommandError> {
    let mut warnings = check::routes(state, spec, old)?;
    warnings.extend(label_routes::ineffective(state, spec));
    if source != Source::Stack {
        let found = label_routes::of_service(state, spec, old);
        if !found.problems.is_empty() {
            return Err(CommandError::Invalid { problems: found.problems });
        }
        warnings.extend(found.warnings);
    }
    Ok(warnings)
}

/// A backup from level 1 may have them. They never had an effect, and must not prevent its restore.
fn drop_invalid_labels(state: &State, spec: &mut ServiceSpec, source: Source) -> Vec<String> {
    if source != Source::Backup {
        return Vec::new();
    }
    let dropped =
        check::invalid_labels(state.level(), spec).into_iter().map(|(label, expected)| {
            spec.labels.remove(label);
            format!("label {label} is left out: expected {expected}")
        });
    dropped.collect()
}

/// Adds what the source of a spec cannot know.
fn fill_in(state: &State, spec: &mut ServiceSpec, old: Option<&Service>, source: Source) {
    let old = old.map(|old| &*old.spec);
    if let Some(old) = old {
        kept::mount_order(old, spec);
    }
    if let Source::Client(options) = source {
        if let (Some(old), HostIpFrom::Service) = (old, options.host_ip_from) {
            kept::addresses(old, spec);
            kept::extensions(old, spec);
            kept::permissions(old, spec);
        }
        return versions::follow(state, spec, old);
    }
    if source == Source::Stack {
        versions::follow(state, spec, None);
    }
    kept::mounts(state, spec);
    if let Some(old) = old {
        kept::job_mounts(old, spec);
    }
    // That of a backup is out of date.
    if !level1::ignores_automation(state) {
        status_label::take(spec);
    }
    // Incremented by `service update --force`; files do not set it.
    if let (Some(old), 0) = (old, spec.task_template.force_update) {
        spec.task_template.force_update = old.task_template.force_update;
    }
}
