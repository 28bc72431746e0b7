//! Creates, relabels and removes the secrets and configs of a stack or a backup.

use model::api::StackAction;

use super::dry_run::DryRun;
use crate::admission::compare::fields;
use crate::admission::files::{FileSpec, Stored};

impl DryRun {
    /// Reconciles a secret or config with the spec, or records why it cannot.
    pub(super) fn file<S: FileSpec>(&mut self, spec: &S) {
        let Some(old) = S::named(&self.state, spec.name()) else {
            return self.create_file(spec);
        };
        let fields = fields(old.spec.labels(), spec.labels());
        if fields.is_empty() && (spec.data().is_empty() || spec.data() == old.spec.data()) {
            self.keep(S::KIND, spec.name(), old.id);
            return;
        }
        self.update_file(spec, &old, fields);
    }

    pub(super) fn create_file<S: FileSpec>(&mut self, spec: &S) {
        self.try_one(StackAction::Create, S::KIND, spec.name(), spec.clone().create());
    }

    pub(super) fn update_file<S: FileSpec>(
        &mut self,
        spec: &S,
        old: &Stored<S>,
        fields: Vec<String>,
    ) {
        let command = spec.clone().update(old.id, old.version);
        self.try_one(StackAction::Update, S::KIND, spec.name(), command);
        self.identify(old.id);
        if let Some(change) = self.changes.last_mut() {
            change.fields = fields.iter().map(|field| format!("Labels.{field}")).collect();
        }
    }

    pub(super) fn remove_file<S: FileSpec>(&mut self, old: &Stored<S>) {
        self.try_one(StackAction::Remove, S::KIND, old.spec.name(), S::remove(old.id));
        self.identify(old.id);
    }

    /// Removes those that match `which`.
    pub(super) fn remove_files<S: FileSpec>(&mut self, which: impl Fn(&S) -> bool) {
        let found: Vec<Stored<S>> = S::all(&self.state).filter(|old| which(&old.spec)).collect();
        found.iter().for_each(|old| self.remove_file(old));
    }
}
