//! Finds or creates the versions of secrets and configs that a deploy needs.

use std::collections::BTreeMap;

use model::api::StackRequest;
use model::spec::{CURRENT_VERSION_LABEL, ConfigSpec, Labels, SecretSpec, VERSION_OF_LABEL};

use super::dry_run::DryRun;
use crate::admission::compare::fields;
use crate::admission::files::{FileSpec, Stored};
use crate::admission::versions::{
    number, own_labels, plain_name, rename, same_content, stack_of, versions_of,
};

/// How to handle secrets and configs whose content has changed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum ChangedFiles {
    #[default]
    NewVersion,
    Refuse,
}

/// The longest name of a secret or config.
const MAX_NAME_LENGTH: usize = 64;

/// Maps requested names to the names of their versions.
type Names = BTreeMap<String, String>;

impl DryRun {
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
        let named = S::named(&self.state, &name);
        // `site-2` of the files may have the name of a version of `site`.
        let is_taken = named.as_ref().is_some_and(|named| plain_name(&*named.spec) != name);
        let first = named.filter(|_| !is_taken);
        let versions = versions_of::<S>(&self.state, stack, &name);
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
        self.keep(S::KIND, used.name(), old.id);
        if stood_for_another {
            self.relabel(old, before);
        }
    }

    /// Changes internal labels, which does not count as a change to the stack.
    fn relabel<S: FileSpec>(&mut self, old: &Stored<S>, labels: Labels) {
        let spec = old.spec.only_labels().renamed(old.spec.name(), labels);
        self.try_silently(spec.update(old.id, old.version));
    }

    /// A name that is not used by any version or referenced by any revision.
    fn next_name<S: FileSpec>(&self, stack: &str, name: &str, versions: &[Stored<S>]) -> String {
        let known = versions.iter().map(|old| number(name, &*old.spec)).max().unwrap_or(1);
        let history = self.state.stack(stack);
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
            let stem = &name[..name.floor_char_boundary(MAX_NAME_LENGTH - end.len())];
            let candidate = format!("{stem}{end}");
            if S::named(&self.state, &candidate).is_none() {
                return candidate;
            }
        }
    }
}
