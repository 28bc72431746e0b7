//! Versions of secrets and configs: how changed files are deployed.
//!
//! The content of a secret or config never changes, because tasks run with it. So changed content
//! becomes a new object, `shop_site-2` beside `shop_site`, and the services of the stack are
//! updated to use that. The first object keeps the plain name, and records in a label which version
//! the name stands for. A client that requests the plain name, as docker's clients do, gets that
//! version.

use model::spec::{
    CURRENT_VERSION_LABEL, ConfigSpec, FileTarget, Labels, STACK_LABEL, SecretSpec, ServiceSpec,
    VERSION_OF_LABEL,
};

use super::files::{FileSpec, Stored};
use crate::State;
use crate::check::default_file;
use crate::command::ObjectKind;

/// The stack that an object belongs to, by its labels.
#[must_use]
pub fn stack_of(labels: &Labels) -> Option<&str> {
    labels.get(STACK_LABEL).map(String::as_str)
}

/// The name that an object is a version of: its own, when it is the first.
pub(super) fn plain_name(spec: &impl FileSpec) -> &str {
    spec.labels().get(VERSION_OF_LABEL).map_or(spec.name(), String::as_str)
}

/// The version that a plain name stands for, where it is not the first.
fn current<S: FileSpec>(state: &State, plain: &S) -> Option<Stored<S>> {
    let current = S::named(state, plain.labels().get(CURRENT_VERSION_LABEL)?)?;
    (plain_name(&*current.spec) == plain.name()).then_some(current)
}

/// The labels without the versioning labels.
pub(super) fn own_labels(spec: &impl FileSpec) -> Labels {
    let mut labels = spec.labels().clone();
    labels.remove(VERSION_OF_LABEL);
    labels.remove(CURRENT_VERSION_LABEL);
    labels
}

pub(super) fn same_content<S: FileSpec>(one: &S, other: &S) -> bool {
    one.data() == other.data() && one.templating() == other.templating()
}

/// Every version of a stack's secret or config, that in use first, then the newest.
pub(super) fn versions_of<S: FileSpec>(state: &State, stack: &str, name: &str) -> Vec<Stored<S>> {
    let is_one = |spec: &S| plain_name(spec) == name && stack_of(spec.labels()) == Some(stack);
    let mut found: Vec<Stored<S>> = S::all(state).filter(|old| is_one(&old.spec)).collect();
    let first = found.iter().find(|old| old.spec.name() == name);
    let used = first.map(|first| current(state, &*first.spec).map_or(first.id, |it| it.id));
    found.sort_by_key(|old| std::cmp::Reverse((used == Some(old.id), number(name, &*old.spec))));
    found
}

/// The version number.
pub(super) fn number(name: &str, spec: &impl FileSpec) -> u64 {
    let last = spec.name().rsplit_once('-').filter(|_| spec.name() != name);
    last.and_then(|(_, number)| number.parse().ok()).unwrap_or(1)
}

/// The id, the name and, if it has one, the mount path of a reference to a secret or config.
type Mention<'a> = (&'a mut String, &'a mut String, Option<&'a mut Option<FileTarget>>);

fn mentions<S: FileSpec>(spec: &mut ServiceSpec) -> Vec<Mention<'_>> {
    let Some(container) = &mut spec.task_template.container_spec else { return Vec::new() };
    let (secrets, configs) = (container.secrets.iter_mut(), container.configs.iter_mut());
    let secrets = secrets.map(|it| (&mut it.secret_id, &mut it.secret_name, Some(&mut it.file)));
    let configs = configs.map(|it| {
        (&mut it.config_id, &mut it.config_name, it.runtime.is_none().then_some(&mut it.file))
    });
    if S::KIND == ObjectKind::Secret { secrets.collect() } else { configs.collect() }
}

/// Points a service's references at other objects, keeping the mount paths. `other` receives the id
/// (possibly empty) and the name that the client sent; some clients send the name as the id.
pub(super) fn rename<S: FileSpec>(
    spec: &mut ServiceSpec,
    other: impl Fn(&str, &str) -> Option<String>,
) {
    for (id, name, file) in mentions::<S>(spec) {
        let called = if name.is_empty() { id.clone() } else { name.clone() };
        let Some(new) = other(id, &called) else { continue };
        if let Some(file @ None) = file {
            let path = if S::KIND == ObjectKind::Secret { called } else { format!("/{called}") };
            *file = Some(default_file(path));
        }
        id.clear();
        *name = new;
    }
}

/// Resolves a service's plain names to their current versions. References in its former spec are
/// kept: a client that sends the spec back intends no change.
pub(super) fn follow(state: &State, spec: &mut ServiceSpec, former: Option<&ServiceSpec>) {
    follow_kind::<SecretSpec>(state, spec, former);
    follow_kind::<ConfigSpec>(state, spec, former);
}

fn follow_kind<S: FileSpec>(state: &State, spec: &mut ServiceSpec, former: Option<&ServiceSpec>) {
    let mut former = former.cloned().unwrap_or_default();
    let used = Vec::from_iter(mentions::<S>(&mut former).into_iter().map(|(id, ..)| id.clone()));
    rename::<S>(spec, |id, name| {
        let requested = S::find(state, id).or_else(|| S::named(state, name))?;
        if used.contains(&requested.id.to_string()) {
            return None;
        }
        Some(current(state, &*requested.spec)?.spec.name().to_owned())
    });
}

/// The spec to store for an update through Docker's API. The content of a version is accepted under
/// the plain name, which stands for that version from then on: so `docker stack deploy` can
/// continue after `swarmctl deploy`.
pub(super) fn updated<S: FileSpec>(state: &State, old: &Stored<S>, spec: &S) -> S {
    let mut labels = spec.labels().clone();
    let mut keep = |label: &str| {
        if let Some(value) = old.spec.labels().get(label) {
            labels.entry(label.to_owned()).or_insert_with(|| value.clone());
        }
    };
    keep(VERSION_OF_LABEL);
    if spec.data().is_empty() {
        keep(CURRENT_VERSION_LABEL);
    }
    let stack = stack_of(old.spec.labels());
    let versions = stack.filter(|_| !spec.data().is_empty() && !same_content(&*old.spec, spec));
    let versions = versions.map(|stack| versions_of::<S>(state, stack, old.spec.name()));
    let version = versions.into_iter().flatten().find(|v| same_content(&*v.spec, spec));
    let Some(version) = version else { return spec.renamed(spec.name(), labels) };
    labels.insert(CURRENT_VERSION_LABEL.to_owned(), version.spec.name().to_owned());
    spec.only_labels().renamed(spec.name(), labels)
}
