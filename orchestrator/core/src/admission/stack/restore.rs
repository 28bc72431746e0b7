//! Plans the restore of a backup: like a deploy, but of the whole cluster.

use std::collections::BTreeMap;

use model::access::{GrantsUpdate, StackGrants};
use model::api::{BACKUP_FORMAT, Backup, BackupService, StackAction, StackChange, StackRequest};
use model::automation::Schedule;
use model::spec::{Availability, ConfigSpec, Project, SecretSpec};

use super::dry_run::DryRun;
use crate::State;
use crate::admission::{Admitted, Context, Refusal, Source};
use crate::command::{
    AccessChange, AcmeChange, Batch, Command, NotificationChange, ObjectKind, VolumeChange,
};
use crate::english::counted;
use crate::refusal::refuse_any;
use crate::released::{acme_secrets, level2};
use crate::specs::is_job;
use crate::upgrade::Feature;
use crate::volumes::{data_loss, recovery};

/// The approximate size of the commands in one log entry: half of the limit.
const CHUNK_SIZE: usize = 4 << 20;

/// How a restore treats existing objects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RestoreMode {
    /// The cluster must be empty.
    Refuse,
    /// Objects are updated to match the backup; those not in it are removed.
    Replace,
    /// The same, but nothing is removed: for a recovery, which may have been interrupted.
    Resume,
}

/// Whether jobs without a schedule are restored, which runs them again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Jobs {
    Leave,
    Run,
}

/// What a restore does.
#[derive(Debug)]
pub struct RestorePlan {
    pub changes: Vec<StackChange>,
    pub warnings: Vec<String>,
    /// To be proposed in order. The restore is atomic if there is only one.
    pub batches: Vec<Admitted>,
    /// How many commands they have in all.
    pub commands: usize,
    /// How many of them come before that of the first change.
    pub preliminary: usize,
    left_behind: Vec<String>,
}

impl RestorePlan {
    /// A recovery does without this: its services wait for such data.
    ///
    /// # Errors
    /// When a service would start without data that it has got since the backup.
    pub fn keeping_data(self) -> Result<RestorePlan, Refusal> {
        refuse_any(&self.left_behind)?;
        Ok(self)
    }
}

/// Plans a restore.
///
/// # Errors
/// An unknown format, a cluster that is not empty, or the problems of all objects, one a line.
pub fn restore(
    state: &State,
    backup: &Backup,
    there: RestoreMode,
    jobs: Jobs,
    context: Context,
) -> Result<RestorePlan, Refusal> {
    if backup.format != BACKUP_FORMAT {
        return Err(Refusal::Invalid(format!(
            "unsupported backup format {}; this program reads {BACKUP_FORMAT}",
            backup.format
        )));
    }
    if let (RestoreMode::Refuse, Some(what)) = (there, content(state)) {
        let message = format!(
            "the cluster is not empty: it has {what}. Restore into a new cluster, or replace what is \
             there (swarmctl restore --replace): what is not in the backup is removed"
        );
        return Err(Refusal::Conflict(message));
    }
    let mut run = DryRun::new(state, Source::Backup, context);
    let removes = there == RestoreMode::Replace;
    run.remove_services(|old| removes && backup.services.iter().all(|s| s.spec.name != old.name));
    backup.networks.iter().for_each(|spec| run.network(spec));
    let accounts = secrets(&mut run, backup);
    backup.configs.iter().for_each(|spec| run.file(spec));
    // Static addresses are taken before any is allocated.
    let mut services = Vec::from_iter(&backup.services);
    services.sort_by_key(|saved| !saved.spec.has_static_address());
    services.into_iter().for_each(|saved| service(&mut run, saved, jobs));
    let left_behind = left_behind(&mut run, state, backup);
    if removes {
        run.remove_files(|old: &SecretSpec| backup.secrets.iter().all(|s| s.name != old.name));
        run.remove_files(|old: &ConfigSpec| backup.configs.iter().all(|c| c.name != old.name));
        run.remove_networks(|old| backup.networks.iter().all(|n| n.name != old.name));
    }
    match state.steps_to(Feature::ObjectRecords) {
        _ if backup.records.is_empty() => {}
        None => run.commands.push(Command::RestoreRecords { records: backup.records.clone() }),
        Some(steps) => run.warnings.push(format!(
            "the recorded owners of objects and the sidecars of databases are left out; to keep them, first {steps}"
        )),
    }
    hosts(&mut run, backup);
    settings(&mut run, backup);
    histories(&mut run, backup, there);
    stack_data(&mut run, state, backup);
    run.commands.extend(accounts);
    channels(&mut run, state, backup, there);
    repositories(&mut run, state, backup);
    access(&mut run, state, backup);
    let volumes = crate::volumes::imported::from_backup(&run.state, backup, &mut run.warnings);
    // First, so that no task is placed without them if the restore takes several entries. Again at the
    // end, which ties them to the restored services.
    let preliminary = volumes.len();
    run.commands.splice(0..0, volumes.clone());
    run.commands.extend(volumes);
    refuse_any(&run.problems)?;
    let commands = run.commands.len();
    let chunks = chunks(run.commands);
    let base = (chunks.len() == 1).then_some(state.revision());
    let batches = chunks.into_iter().map(|commands| Admitted(Batch { commands, base })).collect();
    let DryRun { changes, warnings, .. } = run;
    Ok(RestorePlan { changes, warnings, batches, commands, preliminary, left_behind })
}

/// The data that a service has got since the backup, in this cluster or the former, and would go without.
fn left_behind(run: &mut DryRun, before: &State, backup: &Backup) -> Vec<String> {
    let (mut stacks, mut found) = (BTreeMap::<&str, StackRequest>::new(), Vec::new());
    if !run.problems.is_empty() {
        return found;
    }
    for BackupService { spec, .. } in &backup.services {
        if let Some(stack) = spec.stack() {
            stacks.entry(stack).or_default().services.push(spec.clone());
        } else if let Some(old) = before.service_named(&spec.name) {
            let losses = data_loss::find((before, before), old, spec, &|_, _| false);
            found.extend(data_loss::describe(&[(spec.name.clone(), losses)]));
        }
    }
    let warnings = run.warnings.len();
    for (stack, request) in stacks {
        run.keep_data(before, stack, &request, &Project::default());
        found.append(&mut run.problems);
    }
    run.warnings.truncate(warnings);
    for copy in run.state.volumes() {
        let later = recovery::written_after(&run.state, backup.created_at.0, copy);
        let owner = later.and_then(|it| run.state.service_named(&it.writer.owner.service));
        found.extend(owner.map(|it| {
            format!(
                "{} would start without {} on {}, which it got after this backup. Restore with \
                 --accept-data-loss, and then deploy its current file. No file is deleted",
                it.spec.name, copy.name, copy.hostname
            )
        }));
    }
    found
}

/// Restores the secrets. Returns the commands for the ACME accounts among them.
fn secrets(run: &mut DryRun, backup: &Backup) -> Vec<Command> {
    let is_mounted = |name: &str| {
        let containers =
            backup.services.iter().flat_map(|saved| &saved.spec.task_template.container_spec);
        containers.flat_map(|container| &container.secrets).any(|secret| secret.secret_name == name)
    };
    let mut accounts = Vec::new();
    for spec in &backup.secrets {
        match acme_secrets::account_in(spec) {
            Some((digest, account))
                if !level2::has_only_plain_secrets(&run.state) && !is_mounted(&spec.name) =>
            {
                accounts.push(Command::Acme(Box::new(AcmeChange::AddAccount { digest, account })));
            }
            Some(_) | None => run.file(spec),
        }
    }
    accounts
}

/// A new cluster keeps the channels that it already has.
fn channels(run: &mut DryRun, state: &State, backup: &Backup, mode: RestoreMode) {
    let saved = &backup.notification_channels;
    let names = state.channels().map(|it| &it.spec.name).filter(|_| mode == RestoreMode::Replace);
    let surplus = names.filter(|name| saved.iter().all(|it| it.name != **name));
    let removals = surplus
        .map(|name| (StackAction::Remove, name, NotificationChange::RemoveChannel(name.clone())));
    let writes =
        saved.iter().filter(|spec| state.channels().all(|it| it.spec != **spec)).map(|spec| {
            let exists = state.channels().any(|it| it.spec.name == spec.name);
            let action = if exists { StackAction::Update } else { StackAction::Create };
            (action, &spec.name, NotificationChange::SetChannel(spec.clone()))
        });
    for (action, name, change) in removals.chain(writes) {
        let available = state.require(Feature::Notifications).map_err(Into::into);
        if let Err(error) =
            available.and_then(|()| crate::admission::channels::check(state, &change))
        {
            run.warnings.push(format!("notification channel {name} is left out: {error}"));
            continue;
        }
        run.commands.push(Command::Notifications(Box::new(change)));
        run.note(action, "channel", name);
    }
}

/// Nobody must regain access. The backup's own cluster has revoked what it lacks, and one that has
/// providers or grants keeps them. A new cluster cannot know, so it lists what is valid again.
fn access(run: &mut DryRun, state: &State, backup: &Backup) {
    let is_own = state.cluster().is_some_and(|it| it.id.to_string() == backup.cluster_id);
    let (mut changes, mut listed) = (Vec::new(), Vec::new());
    for provider in backup.identity_providers.iter().filter(|_| state.providers().next().is_none())
    {
        let name = &provider.spec.name;
        changes.push(("provider", name, AccessChange::SetProvider(provider.spec.clone())));
        for mapping in provider.mappings.iter().cloned() {
            let claims = mapping.claims.iter().map(|(name, value)| format!(" {name}={value}"));
            listed.push(format!("{name}{} as {}", String::from_iter(claims), mapping.binding));
            let change = AccessChange::AddMapping { provider: name.clone(), mapping };
            changes.push(("mapping", name, change));
        }
    }
    for StackGrants { stack, grants } in
        backup.grants.iter().filter(|_| state.grants().next().is_none())
    {
        listed.extend(grants.iter().map(|it| format!("{it} for stack {stack}")));
        let add = grants.iter().cloned().collect();
        let update = GrantsUpdate { stack: stack.clone(), add, remove: Vec::new() };
        changes.push(("grants", stack, AccessChange::UpdateGrants(update)));
    }
    if !listed.is_empty() {
        let what = if is_own {
            "left out, because this cluster may have revoked it (`swarmctl stack grant` and `swarmctl oidc` give it again)"
        } else {
            "valid again, even if it was revoked after the backup"
        };
        run.warnings.push(format!("this access is {what}: {}", listed.join("; ")));
    }
    for (kind, name, change) in changes.into_iter().filter(|_| !is_own) {
        let mut command = change.into();
        if let Err(error) = run.apply(&mut command, Source::Backup) {
            run.warnings.push(format!("left out {kind} {name}: {error}"));
            continue;
        }
        run.commands.push(command);
        run.note(StackAction::Create, kind, name);
    }
}

/// Those that the cluster has are kept: their credentials are newer.
fn repositories(run: &mut DryRun, state: &State, backup: &Backup) {
    for spec in backup.repositories.iter().filter(|it| state.repository(&it.name).is_none()) {
        let (name, change) = (spec.name.clone(), VolumeChange::SetRepository(spec.clone()));
        if let Err(error) = crate::volumes::requests::check(state, &change) {
            run.warnings.push(format!("repository {name} is left out: {error}"));
            continue;
        }
        run.commands.push(change.into());
        run.note(StackAction::Create, "repository", &name);
    }
}

fn service(run: &mut DryRun, saved: &BackupService, jobs: Jobs) {
    let mut spec = saved.spec.clone();
    if Schedule::is_set(&spec) {
        // The replicas of a swarm-cronjob service are those of its last run, and would start another.
        if Schedule::runs_to_completion(&spec)
            && let Some(mode) = &mut spec.mode.replicated
        {
            mode.replicas = Some(0);
        }
        // A higher count than the stored one would start a run.
        if let Some(old) = run.state.service_named(&spec.name) {
            spec.task_template.force_update = old.spec.task_template.force_update;
        }
    } else if is_job(&spec) && jobs == Jobs::Leave {
        return run.warnings.push(format!(
            "job {} is left out, because it would run again (swarmctl restore --jobs)",
            spec.name
        ));
    }
    run.service(&spec, saved.registry_auth.clone());
}

fn chunks(commands: Vec<Command>) -> Vec<Vec<Command>> {
    let mut chunks: Vec<Vec<Command>> = Vec::new();
    let mut bytes = CHUNK_SIZE;
    for command in commands {
        // The log rejects a command that cannot be serialized.
        let size = serde_json::to_vec(&command).map_or(0, |text| text.len());
        if bytes + size > CHUNK_SIZE {
            chunks.push(Vec::new());
            bytes = 0;
        }
        bytes += size;
        if let Some(last) = chunks.last_mut() {
            last.push(command);
        }
    }
    chunks
}

/// Summarizes the objects that clients have created; `None` if there are none.
fn content(state: &State) -> Option<String> {
    let networks = state.live_networks().filter(|n| !n.spec.ingress);
    let found: Vec<String> = [
        (state.live_services().count(), "service"),
        (networks.count(), "network"),
        (state.secrets().len(), "secret"),
        (state.configs().len(), "config"),
    ]
    .into_iter()
    .filter(|(number, _)| *number > 0)
    .map(|(number, word)| counted(number as u64, word))
    .collect();
    (!found.is_empty()).then(|| found.join(", "))
}

/// Hosts of the same name get their labels and availability back.
fn hosts(run: &mut DryRun, backup: &Backup) {
    for wanted in &backup.nodes {
        let found = run.state.find_node(&wanted.hostname).one().cloned();
        let Some(node) = found else {
            if !wanted.labels.is_empty() || wanted.availability != Availability::Active {
                let labels: Vec<String> =
                    wanted.labels.iter().map(|(k, v)| format!("{k}={v}")).collect();
                run.warnings.push(format!(
                    "host {} is not in this cluster: its labels ({}) and availability ({}) come back \
                     with swarmctl node update once it has joined",
                    wanted.hostname,
                    labels.join(", "),
                    wanted.availability.name()
                ));
            }
            continue;
        };
        let mut spec = node.spec.clone();
        spec.labels.extend(wanted.labels.clone());
        // A host that was drained, left and joined again is listed twice.
        let mut namesakes = backup.nodes.iter().filter(|it| it.hostname == wanted.hostname);
        let active = namesakes.find(|it| it.availability == Availability::Active);
        spec.availability = active.unwrap_or(wanted).availability;
        if spec != node.spec {
            let (id, version) = (node.id, node.meta.version);
            let command = Command::UpdateNode { id, version, spec: Box::new(spec) };
            run.try_one(StackAction::Update, ObjectKind::Node, &wanted.hostname, command);
        }
    }
}

fn settings(run: &mut DryRun, backup: &Backup) {
    let Some(cluster) = run.state.cluster().cloned() else { return };
    let mut spec = backup.spec.clone();
    // Enabling autolock generates a key, which an operator would have to receive.
    if spec.encryption_config.auto_lock_managers
        && !cluster.spec.encryption_config.auto_lock_managers
    {
        let how = "lock them with swarm update --autolock=true";
        run.warnings.push(format!("managers were locked by a key and no longer are: {how}"));
    }
    spec.encryption_config = cluster.spec.encryption_config.clone();
    // The other cluster's CA rotation counter does not apply to this one.
    spec.ca_config.force_rotate = cluster.spec.ca_config.force_rotate;
    if cluster.spec != spec {
        let command = Command::update_cluster(cluster.meta.version, spec);
        run.try_one(StackAction::Update, ObjectKind::Cluster, &backup.spec.name, command);
    }
}

/// The records must agree with the restored services, also if the backup is from before there were any.
fn stack_data(run: &mut DryRun, state: &State, backup: &Backup) {
    if !backup.stack_data.is_empty()
        && let Some(steps) = state.steps_to(Feature::StackData)
    {
        return run.warnings.push(format!(
            "the places of the stacks' relative paths are left out; to keep them, first {steps}"
        ));
    }
    let outdated = backup.stacks.iter().filter(|history| {
        state.stack_data(&history.name).is_some()
            && backup.stack_data.iter().all(|it| it.stack != history.name)
    });
    let all = backup
        .stack_data
        .iter()
        .cloned()
        .chain(outdated.map(crate::volumes::stack_data::of_revisions));
    for data in all.filter(|it| state.stack_data(&it.stack) != Some(it)) {
        run.commands.push(Command::RecordStackData { data: Box::new(data), taken: Vec::new() });
    }
}

fn histories(run: &mut DryRun, backup: &Backup, mode: RestoreMode) {
    for name in run.state.stacks().map(|s| s.name.clone()).collect::<Vec<_>>() {
        if mode != RestoreMode::Resume || backup.stacks.iter().any(|it| it.name == name) {
            run.commands.push(Command::ForgetStack { name });
        }
    }
    for stack in &backup.stacks {
        for revision in level2::restorable(&run.state, stack) {
            run.commands.push(Command::RecordStack {
                name: stack.name.clone(),
                number: revision.number,
                at: Some(revision.at),
                rollback_to: revision.rollback_to,
                author: revision.author.clone(),
                outcome: revision.outcome,
                terms: Some(Box::new(revision.terms.clone())),
                request: Box::new(revision.request.clone()),
            });
        }
    }
}
