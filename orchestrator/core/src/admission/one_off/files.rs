//! Gives a one-off command the stack's present files, if deploys have passed its service by.
//!
//! A helper in a profile keeps the secrets, configs and copies of the last deploy with that profile,
//! and a script those of a revision that was rolled back.

use model::object::Service;
use model::spec::{ConfigSpec, SecretSpec, ServiceSpec};

use crate::State;
use crate::admission::files::FileSpec;
use crate::admission::versions::{plain_name, rename};

pub(super) fn renew(state: &State, service: &Service, job: &mut ServiceSpec) {
    let newest = service.spec.stack().and_then(|it| state.stack(it)?.newest());
    let Some(newest) = newest.filter(|it| {
        it.rollback_to.is_some()
            || it.request.services.iter().all(|it| it.name != service.spec.name)
    }) else {
        return;
    };
    let (secrets, configs) = (&newest.request.secrets, &newest.request.configs);
    if let Some(container) = &mut job.task_template.container_spec {
        // The stack's other services bring the present files to a writable path.
        let outdated = container.seeds().map(|it| it.1.clone());
        let outdated = Vec::from_iter(
            outdated.filter(|it| other_version(state, secrets, &it.secret_name).is_some()),
        );
        container.secrets.retain(|it| !outdated.contains(it));
    }
    rename::<SecretSpec>(job, |_, name| other_version(state, secrets, name));
    rename::<ConfigSpec>(job, |_, name| other_version(state, configs, name));
}

/// The name of the version of that object in `deployed`, unless it is the same.
fn other_version<S: FileSpec>(state: &State, deployed: &[S], name: &str) -> Option<String> {
    let own = S::named(state, name)?;
    let mut stored = deployed.iter().filter_map(|it| S::named(state, it.name()));
    let found = stored.find(|it| plain_name(&*it.spec) == plain_name(&*own.spec))?;
    (found.id != own.id).then(|| found.spec.name().to_owned())
}
