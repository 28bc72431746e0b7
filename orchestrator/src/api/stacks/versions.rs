//! Versions of secrets and configs: how changed files are deployed.
//!
//! The content of a secret or config never changes, because tasks run with it. So changed content
//! becomes a new object, `shop_site-2` beside `shop_site`, and the services of the stack are
//! updated to use that. The first object keeps the plain name, and records in a label which version
//! the name stands for. A client that requests the plain name, as docker's clients do, gets that
//! version.

use std::collections::BTreeMap;

use model::api::StackRequest;
use model::spec::{
    CURRENT_VERSION_LABEL, ConfigSpec, FileTarget, Labels, SecretSpec, ServiceSpec,
    VERSION_OF_LABEL,
};
use orchestrator_core::state::State;

use super::files::{FileSpec, Stored};
use super::plan::{Trial, fields};
use super::stack_of;
use crate::api::error::ApiError;

/// How to handle secrets and configs whose content has changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::api) enum ChangedFiles {
    NewVersion,
    Refuse,
}

/// The longest name of a secret or config.
const MAX_NAME_LENGTH: usize = 64;

/// Maps requested names to the names of their versions.
type Names = BTreeMap<String, String>;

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
fn own_labels(spec: &impl FileSpec) -> Labels {
    let mut labels = spec.labels().clone();
    labels.remove(VERSION_OF_LABEL);
    labels.remove(CURRENT_VERSION_LABEL);
    labels
}

fn same_content<S: FileSpec>(one: &S, other: &S) -> bool {
    one.data() == other.data() && one.templating() == other.templating()
}

/// Every version of a stack's secret or config, that in use first, then the newest.
pub(super) fn versions_of<S: FileSpec>(state: &State, stack: &str, name: &str) -> Vec<Stored<S>> {
    let is_one = |spec: &S| plain_name(spec) == name && stack_of(spec.labels()) == Some(stack);
    let mut found: Vec<Stored<S>> = S::all(state).filter(|old| is_one(&old.spec)).collect();
    let first = found.iter().find(|old| old.spec.name() == name);
    let used = first.map(|first| {
        current(state, &*first.spec).map_or_else(|| name.to_owned(), |c| c.spec.name().to_owned())
    });
    found.sort_by_key(|old| {
        let is_used = used.as_deref() == Some(old.spec.name());
        std::cmp::Reverse((is_used, number(name, &*old.spec)))
    });
    found
}

/// The version number.
fn number(name: &str, spec: &impl FileSpec) -> u64 {
    let last = spec.name().rsplit_once('-').filter(|_| spec.name() != name);
    last.and_then(|(_, number)| number.parse().ok()).unwrap_or(1)
}

impl Trial {
    /// Reconciles the secrets and configs of a stack with the request. Returns the request with the
    /// names of the versions that it uses.
    pub(super) fn files(
        &mut self,
        stack: &str,
        request: &StackRequest,
        changed: ChangedFiles,
    ) -> StackRequest {
        let mut request = request.clone();
        let secrets = self.versions(stack, &mut request.secrets, changed);
        let configs = self.versions(stack, &mut request.configs, changed);
        for service in &mut request.services {
            rename::<SecretSpec>(service, |_, name| secrets.get(name).cloned());
            rename::<ConfigSpec>(service, |_, name| configs.get(name).cloned());
        }
        request
    }

    fn versions<S: FileSpec>(
        &mut self,
        stack: &str,
        specs: &mut [S],
        changed: ChangedFiles,
    ) -> Names {
        let mut names = Names::new();
        for spec in specs {
            let used = self.version(stack, spec, changed);
            if used.name() != spec.name() {
                names.insert(spec.name().to_owned(), used.name().to_owned());
            }
            *spec = used;
        }
        names
    }

    /// Finds or creates the version that has the content of `spec`.
    fn version<S: FileSpec>(&mut self, stack: &str, spec: &S, changed: ChangedFiles) -> S {
        let name = plain_name(spec).to_owned();
        let named = S::named(self.state(), &name);
        // `site-2` of the files may have the name of a version of `site`.
        let is_taken = named.as_ref().is_some_and(|named| plain_name(&*named.spec) != name);
        let first = named.filter(|_| !is_taken);
        let versions = versions_of::<S>(self.state(), stack, &name);
        let is_foreign =
            first.as_ref().is_some_and(|first| stack_of(first.spec.labels()) != Some(stack));
        if is_foreign || (versions.is_empty() && !is_taken) {
            let wanted = spec.renamed(&name, own_labels(spec));
            self.file(&wanted);
            return wanted;
        }
        let has_it = |old: &&Stored<S>| {
            // A revision stores the version's name, not the secret's value.
            if spec.data().is_empty() {
                old.spec.name() == spec.name()
            } else {
                same_content(&*old.spec, spec)
            }
        };
        let mut labels = own_labels(spec);
        let used = if let Some(old) = versions.iter().find(has_it) {
            if old.spec.name() != name {
                labels.insert(VERSION_OF_LABEL.to_owned(), name.clone());
            }
            let used = spec.renamed(old.spec.name(), labels);
            self.use_version(old, &used);
            used
        } else if changed == ChangedFiles::Refuse || spec.data().is_empty() {
            self.problems.push(format!(
                "{kind} {name}: its content is not what the stack has; deploy without \
                 --no-new-versions to make a new version of it, or give the {kind} a new name",
                kind = S::KIND
            ));
            return spec.clone();
        } else {
            let next = self.next_name(stack, &name, &versions);
            labels.insert(VERSION_OF_LABEL.to_owned(), name.clone());
            let used = spec.renamed(&next, labels);
            self.create_file(&used);
            used
        };
        if used.name() != name {
            self.note_version_of(&name);
            let stands_for = |first: &Stored<S>| {
                first.spec.labels().get(CURRENT_VERSION_LABEL).map(String::as_str)
                    == Some(used.name())
            };
            if let Some(first) = first.filter(|first| !stands_for(first)) {
                let mut labels = first.spec.labels().clone();
                labels.insert(CURRENT_VERSION_LABEL.to_owned(), used.name().to_owned());
                self.relabel(&first, labels);
            }
        }
        used
    }

    fn use_version<S: FileSpec>(&mut self, old: &Stored<S>, used: &S) {
        let mut before = old.spec.labels().clone();
        let stood_for_another = before.remove(CURRENT_VERSION_LABEL).is_some();
        let fields = fields(&before, used.labels());
        if !fields.is_empty() {
            return self.update_file(&used.only_labels(), old, fields);
        }
        self.keep(S::KIND, used.name(), &old.id);
        if stood_for_another {
            self.relabel(old, before);
        }
    }

    /// Changes internal labels, which does not count as a change to the stack.
    fn relabel<S: FileSpec>(&mut self, old: &Stored<S>, labels: Labels) {
        let spec = old.spec.only_labels().renamed(old.spec.name(), labels);
        if let Some(command) = spec.update(old) {
            self.try_silently(command);
        }
    }

    /// A name that is not used by any version or referenced by any revision.
    fn next_name<S: FileSpec>(&self, stack: &str, name: &str, versions: &[Stored<S>]) -> String {
        let known = versions.iter().map(|old| number(name, &*old.spec)).max().unwrap_or(1);
        let history = self.state().stack(stack);
        let revisions = history.into_iter().flat_map(|history| &history.revisions);
        let named = revisions.flat_map(|revision| {
            let request = &revision.request;
            let secrets = request.secrets.iter().map(|s| (plain_name(s), number(name, s)));
            secrets.chain(request.configs.iter().map(|c| (plain_name(c), number(name, c))))
        });
        let named = named.filter(|(plain, _)| *plain == name).map(|(_, number)| number);
        let mut next = named.max().unwrap_or(1).max(known);
        loop {
            next += 1;
            let end = format!("-{next}");
            let candidate = format!("{}{end}", shortened(name, MAX_NAME_LENGTH - end.len()));
            if S::named(self.state(), &candidate).is_none() {
                return candidate;
            }
        }
    }
}

fn shortened(name: &str, max: usize) -> &str {
    let end = name.char_indices().map(|(at, _)| at).take_while(|at| *at <= max).last();
    if name.len() <= max { name } else { &name[..end.unwrap_or(0)] }
}

/// Access to a service's references to secrets or configs.
pub(in crate::api) trait Mentioned: FileSpec {
    /// Calls `change` with each reference's id, name and mount path.
    fn mentions(
        spec: &mut ServiceSpec,
        change: impl FnMut(&mut String, &mut String, Option<&mut Option<FileTarget>>),
    );
    /// The default mount path.
    fn path(name: &str) -> String;
}

impl Mentioned for SecretSpec {
    fn mentions(
        spec: &mut ServiceSpec,
        mut change: impl FnMut(&mut String, &mut String, Option<&mut Option<FileTarget>>),
    ) {
        for it in spec.task_template.container_spec.iter_mut().flat_map(|c| &mut c.secrets) {
            change(&mut it.secret_id, &mut it.secret_name, Some(&mut it.file));
        }
    }

    fn path(name: &str) -> String {
        name.to_owned()
    }
}

impl Mentioned for ConfigSpec {
    fn mentions(
        spec: &mut ServiceSpec,
        mut change: impl FnMut(&mut String, &mut String, Option<&mut Option<FileTarget>>),
    ) {
        for it in spec.task_template.container_spec.iter_mut().flat_map(|c| &mut c.configs) {
            let file = it.runtime.is_none().then_some(&mut it.file);
            change(&mut it.config_id, &mut it.config_name, file);
        }
    }

    fn path(name: &str) -> String {
        format!("/{name}")
    }
}

/// Points a service's references at other objects, keeping the mount paths. `other` receives the id
/// (possibly empty) and the name that the client sent; some clients send the name as the id.
fn rename<S: Mentioned>(spec: &mut ServiceSpec, other: impl Fn(&str, &str) -> Option<String>) {
    S::mentions(spec, |id, name, file| {
        let called = if name.is_empty() { id.clone() } else { name.clone() };
        let Some(new) = other(id, &called) else { return };
        if let Some(file @ None) = file {
            let (uid, gid) = ("0".to_owned(), "0".to_owned());
            *file = Some(FileTarget { name: S::path(&called), uid, gid, mode: 0o444 });
        }
        id.clear();
        *name = new;
    });
}

/// Whether a service uses secrets or configs.
pub(in crate::api) fn has_files(spec: &ServiceSpec) -> bool {
    let container = spec.task_template.container_spec.as_ref();
    container.is_some_and(|c| !c.secrets.is_empty() || !c.configs.is_empty())
}

/// Resolves a service's plain names to their current versions. References in its former spec are
/// kept: a client that sends the spec back intends no change.
pub(in crate::api) fn follow(state: &State, spec: &mut ServiceSpec, former: Option<&ServiceSpec>) {
    follow_kind::<SecretSpec>(state, spec, former);
    follow_kind::<ConfigSpec>(state, spec, former);
}

fn follow_kind<S: Mentioned>(state: &State, spec: &mut ServiceSpec, former: Option<&ServiceSpec>) {
    let mut used = Vec::new();
    if let Some(former) = former {
        S::mentions(&mut former.clone(), |id, _, _| used.push(id.clone()));
    }
    rename::<S>(spec, |id, name| {
        let requested = S::find(state, id).or_else(|| S::named(state, name))?;
        if used.contains(&requested.id) {
            return None;
        }
        Some(current(state, &*requested.spec)?.spec.name().to_owned())
    });
}

/// The spec to store for an update through Docker's API. The content of a version is accepted under
/// the plain name, which stands for that version from then on: so `docker stack deploy` can
/// continue after `swarmctl deploy`.
pub(in crate::api) fn updated<S: FileSpec>(state: &State, old: &Stored<S>, spec: S) -> S {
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
    let versions = stack.filter(|_| !spec.data().is_empty() && !same_content(&*old.spec, &spec));
    let versions = versions.map(|stack| versions_of::<S>(state, stack, old.spec.name()));
    let version = versions.into_iter().flatten().find(|v| same_content(&*v.spec, &spec));
    match version {
        Some(version) => {
            labels.insert(CURRENT_VERSION_LABEL.to_owned(), version.spec.name().to_owned());
            let name = spec.name().to_owned();
            spec.only_labels().renamed(&name, labels)
        }
        None => {
            let name = spec.name().to_owned();
            spec.renamed(&name, labels)
        }
    }
}

/// Adds a remedy to Docker's error for changed content.
pub(in crate::api) fn with_remedy(mut refusal: ApiError) -> ApiError {
    if refusal.message.ends_with("only updates to Labels are allowed") {
        refusal.message.push_str(
            ": swarmctl deploy makes a new version of changed content, or create it under a new name",
        );
    }
    refusal
}
