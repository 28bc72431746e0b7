//! Chooses the snapshot of a restore.

use std::sync::Arc;

use model::api::BackupSnapshot;
use model::object::{BackupSubject, Replica, Volume};
use model::storage::VolumeName;

use crate::State;
use crate::english::{few, size};
use crate::refusal::Refusal;

/// Whether `name`, a service, `SERVICE.SLOT` or a volume, stands for the snapshot.
#[must_use]
pub fn is_named(snapshot: &BackupSnapshot, name: &str) -> bool {
    replica_of(snapshot).is_some_and(|it| {
        it.service == name || snapshot.subject == name || snapshot.volumes.contains_key(name)
    })
}

pub(crate) fn replica_of(snapshot: &BackupSnapshot) -> Option<Replica> {
    let (service, slot) = snapshot.subject.rsplit_once('.')?;
    Some(Replica { service: service.to_owned(), slot: slot.parse().ok()? })
}

/// The replica that `name` stands for among the snapshots. Its service may be gone.
///
/// # Errors
/// Unless there is exactly one.
pub fn subject_named<'a>(
    all: impl IntoIterator<Item = &'a BackupSnapshot>,
    name: &str,
) -> Result<&'a str, Refusal> {
    let named = all.into_iter().filter(|it| is_named(it, name));
    let mut found = Vec::from_iter(named.map(|it| it.subject.as_str()));
    found.sort_unstable();
    found.dedup();
    match found[..] {
        [subject] => Ok(subject),
        [] => Err(Refusal::NotFound(format!(
            "there is no snapshot of {name}; `swarmctl repository snapshots` lists all"
        ))),
        _ => Err(Refusal::Invalid(format!(
            "{name} has several backups; name one of {}",
            few(&found)
        ))),
    }
}

/// The snapshot whose id begins with `id`, or else the newest, preferably of `cluster`.
///
/// # Errors
/// Unless exactly one matches. Only a person can tell whether a newest one that does not count as
/// good is better than an older one, or which of several clusters has the right data.
pub fn choose_snapshot<'a>(
    all: impl IntoIterator<Item = &'a BackupSnapshot>,
    subject: &str,
    id: &str,
    cluster: &str,
) -> Result<&'a BackupSnapshot, Refusal> {
    let all = Vec::from_iter(all);
    let chosen = choose(all.iter().copied(), subject, id, cluster, "")?;
    let rivals = all.iter().filter(|it| ["", "latest"].contains(&id) && goes_on_beside(it, chosen));
    match rivals.max_by_key(|it| it.time.0) {
        Some(rival) => {
            let why = format!("another cluster has a newer snapshot of the data of {subject}");
            Err(ask_for_choice(&why, vec![rival, chosen], ""))
        }
        None => Ok(chosen),
    }
}

/// Whether `other` is a later state of the same data, as on the cluster that this one is to replace.
/// A drill's has begun from ours, and so is only a copy.
fn goes_on_beside(other: &BackupSnapshot, own: &BackupSnapshot) -> bool {
    let mut pairs =
        own.generations.iter().filter_map(|(name, it)| Some(it).zip(other.generations.get(name)));
    other.subject == own.subject
        && other.time.0 > own.time.0
        && other.state.is_good()
        && pairs.any(|(own, other)| {
            own.data == other.data && !other.ancestors.iter().any(|it| it.id == own.timeline.id)
        })
}

/// Keeps a restore of "the newest" from passing over a repository that the service has used before.
/// Each snapshot comes with its repository's name.
///
/// # Errors
/// If the newest good one is among the `others`.
pub fn check_newest(
    own: &[(String, BackupSnapshot)],
    others: &[(String, BackupSnapshot)],
    subject: &str,
) -> Result<(), Refusal> {
    let [own, other] = [own, others].map(|all| {
        all.iter()
            .filter(|(_, it)| it.subject == subject && it.state.is_good())
            .max_by_key(|it| it.1.time.0)
    });
    if other.map(|it| it.1.time.0) <= own.map(|it| it.1.time.0) {
        return Ok(());
    }
    let choices = other.into_iter().chain(own).map(|(repository, it)| {
        format!(". For that of {} in {repository}: `--snapshot {:.8}`", it.time.for_people(), it.id)
    });
    Err(Refusal::Conflict(format!(
        "the newest snapshot of {subject} is in another repository, so choose one{}",
        String::from_iter(choices)
    )))
}

/// Keeps a restore of "the newest" from passing over a repository that cannot be read.
///
/// # Errors
/// Unless the cluster's records reach back to `chosen`, and show no later backup there.
pub fn check_unreadable(state: &State, name: &str, chosen: &BackupSnapshot) -> Result<(), Refusal> {
    // Under any of their names, the writers of that data may have saved it there.
    let mut copies: Vec<Arc<Volume>> = Vec::new();
    for (volume, saved) in &chosen.generations {
        let volume = VolumeName(volume.clone());
        let all = state.volumes_named(&volume);
        copies.extend(
            all.filter(|it| it.expected().is_some_and(|it| it.data == saved.data)).cloned(),
        );
    }
    let is_on_record = chosen.generations.values().any(|saved| {
        state.is_written_here(saved) && copies.iter().any(|it| it.is_owned_by(&saved.writer.owner))
    });
    let is_ruled_out =
        replica_of(chosen).zip(state.repository(name)).is_some_and(|(of, repository)| {
            let since = state.service_named(&of.service).map(|it| it.meta.created_at);
            let records = repository.records.iter().filter(|it| {
                let BackupSubject::Replica(writer) = &it.subject else { return false };
                *writer == of || copies.iter().any(|it| it.is_owned_by(writer))
            });
            let saved = records.filter_map(|it| it.last_success).max();
            (is_on_record || since.is_some_and(|at| at <= chosen.time.0))
                && saved.unwrap_or(repository.created_at) <= chosen.time.0
        });
    if is_ruled_out {
        return Ok(());
    }
    Err(Refusal::Conflict(format!(
        "repository {name} cannot be read, and may have a newer snapshot of {}; `swarmctl repository check {name}` says why. To go on with that of {}: `--snapshot {:.8}`",
        chosen.subject,
        chosen.time.for_people(),
        chosen.id
    )))
}

/// The newest for a recovery, whose own `--snapshot` means that of the cluster.
pub(crate) fn newest_snapshot<'a>(
    all: &'a [BackupSnapshot],
    replica: &Replica,
    cluster: &str,
) -> Result<&'a BackupSnapshot, Refusal> {
    choose(all, &replica.to_string(), "", cluster, &format!("swarmctl volume restore {replica} "))
}

/// The newest in any state, preferably of `cluster`. Copies are compared with it.
pub(crate) fn last_snapshot<'a>(
    all: &'a [BackupSnapshot],
    replica: &Replica,
    cluster: &str,
) -> Option<&'a BackupSnapshot> {
    let subject = replica.to_string();
    all.iter()
        .filter(|it| it.subject == subject)
        .max_by_key(|it| (it.cluster_id == cluster, it.time.0))
}

/// A refusal offers the choices after `command`.
fn choose<'a>(
    all: impl IntoIterator<Item = &'a BackupSnapshot>,
    subject: &str,
    id: &str,
    cluster: &str,
    command: &str,
) -> Result<&'a BackupSnapshot, Refusal> {
    let prefix = if id == "latest" { "" } else { id };
    let (mut found, others): (Vec<_>, Vec<_>) = all
        .into_iter()
        .filter(|it| it.id.starts_with(prefix))
        .partition(|it| it.subject == subject);
    found.sort_by_key(|it| (it.cluster_id == cluster, it.time.0));
    found.reverse();
    let Some(&newest) = found.first() else {
        let other = others.iter().find(|it| !prefix.is_empty() && replica_of(it).is_some());
        return Err(Refusal::NotFound(match other {
            Some(BackupSnapshot { subject: of, .. }) => format!(
                "snapshot {id} is of {of}, and not of {subject}; to use it all the same, add --from {of}"
            ),
            None => format!(
                "the repository has no {} of {subject}",
                format!("snapshot {prefix}").trim_end()
            ),
        }));
    };
    if !prefix.is_empty() {
        let is_unique = found.len() == 1;
        let ambiguous = || Refusal::Invalid(format!("snapshot {id} is ambiguous"));
        return is_unique.then_some(newest).ok_or_else(ambiguous);
    }
    let foreign = found.iter().find(|it| it.cluster_id != newest.cluster_id);
    let foreign = foreign.filter(|_| id.is_empty() && newest.cluster_id != cluster);
    let (why, other) = match foreign {
        _ if !newest.state.is_good() => (
            format!("the newest snapshot of {subject} is {}", newest.state.name()),
            found.iter().find(|it| it.state.is_good()),
        ),
        Some(_) => (format!("several other clusters have snapshots of {subject}"), foreign),
        None => return Ok(newest),
    };
    Err(ask_for_choice(&why, [newest].into_iter().chain(other.copied()).collect(), command))
}

fn ask_for_choice(why: &str, mut choices: Vec<&BackupSnapshot>, command: &str) -> Refusal {
    choices.sort_by_key(|it| !it.state.is_good());
    let choices = choices.into_iter().map(|it| {
        let (id, time, state) = (&it.id, it.time.for_people(), it.state.name());
        format!(
            " For that of {time} ({state}, {}, cluster {:.8}): `{command}--snapshot {id:.8}`.",
            size(it.bytes),
            it.cluster_id
        )
    });
    let choices = String::from_iter(choices);
    Refusal::Conflict(format!("{why}, so choose one.{}", choices.trim_end_matches('.')))
}
