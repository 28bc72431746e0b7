//! Gives a one-off command the stack's present files, if deploys have passed its service by.
//!
//! A helper in a profile keeps the secrets, configs and copies of the last deploy with that profile,
//! and a script those of a revision that was rolled back.

use model::object::Service;
use model::spec::{ConfigSpec, SecretSpec, ServiceSpec};

use crate::admission::files::FileSpec;
use crate::admission::versions::{plain_name, rename};
use crate::refusal::Refusal;
use crate::{State, outcomes};

/// # Errors
/// If the command could put outdated files into a path that other services mount.
pub(super) fn renew(
    state: &State,
    service: &Service,
    job: &mut ServiceSpec,
) -> Result<(), Refusal> {
    let name = &service.spec.name;
    let Some(history) = service.spec.stack().and_then(|it| state.stack(it)) else { return Ok(()) };
    let own = history.revisions.iter().rfind(|revision| {
        revision.request.services.iter().any(|it| it.name == *name)
            && !(revision.rollback_to.is_some() && outcomes::is_spared(state, revision, service))
    });
    let Some(newest) = history.newest().filter(|it| own.is_none_or(|own| own.number < it.number))
    else {
        return Ok(());
    };
    let (secrets, configs) = (&newest.request.secrets, &newest.request.configs);
    // A node delivers each version of a service's seeds only once, so these stay the service's own.
    let seeds = job.task_template.container_spec.iter().flat_map(|it| it.seeds());
    let seeds = Vec::from_iter(seeds.map(|it| it.1.secret_name.clone()));
    let has_delivered = state
        .tasks_of(service.id)
        .any(|it| service.is_current(it.template) && it.status.container.is_some());
    let are_files_same = secrets
        .iter()
        .filter(|it| it.is_archive())
        .all(|new| own.is_some_and(|own| own.request.secrets.iter().any(|it| it.name == new.name)));
    if !seeds.is_empty() && !has_delivered && !are_files_same {
        return Err(Refusal::Conflict(format!(
            "the project's files have changed since {name} was last deployed, and the command could \
             put its older ones back. Deploy with its --profile first, or add --no-volumes"
        )));
    }
    rename::<SecretSpec>(job, |_, name| {
        other_version(state, secrets, name).filter(|_| seeds.iter().all(|it| it != name))
    });
    rename::<ConfigSpec>(job, |_, name| other_version(state, configs, name));
    Ok(())
}

/// The name of the version of that object in `deployed`, unless it is the same.
fn other_version<S: FileSpec>(state: &State, deployed: &[S], name: &str) -> Option<String> {
    let own = S::named(state, name)?;
    let mut stored = deployed.iter().filter_map(|it| S::named(state, it.name()));
    let found = stored.find(|it| plain_name(&*it.spec) == plain_name(&*own.spec))?;
    (found.id != own.id).then(|| found.spec.name().to_owned())
}
