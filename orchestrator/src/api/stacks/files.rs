//! Shared handling of secrets and configs, which differ only in the commands that write them.

use std::sync::Arc;

use data_encoding::BASE64_NOPAD;
use model::api::StackAction;
use model::object::{Config, Secret, Version};
use model::spec::{ConfigSpec, Driver, Labels, SecretSpec};
use orchestrator_core::command::{Command, ObjectKind, ObjectRef};
use orchestrator_core::state::State;

use super::plan::{Trial, fields};
use crate::api::error::ApiError;
use crate::api::ingress::invalid_certificate;

/// A secret or config as it is stored.
#[derive(Clone)]
pub(in crate::api) struct Stored<S> {
    pub(in crate::api) object: ObjectRef,
    pub(in crate::api) id: String,
    pub(in crate::api) version: Version,
    pub(in crate::api) spec: Arc<S>,
}

/// What a secret and a config have in common.
pub(in crate::api) trait FileSpec: Clone {
    const KIND: ObjectKind;

    fn name(&self) -> &str;
    fn labels(&self) -> &Labels;
    /// Base64; empty in a revision, which does not store secret values.
    fn data(&self) -> &str;
    fn templating(&self) -> Option<&Driver>;
    /// A copy under this name and with these labels.
    fn renamed(&self, name: &str, labels: Labels) -> Self;
    /// A copy without what must not change.
    fn only_labels(&self) -> Self;

    fn all(state: &State) -> impl Iterator<Item = Stored<Self>>;
    fn named(state: &State, name: &str) -> Option<Stored<Self>>;
    /// Finds one by id, name or id prefix.
    fn find(state: &State, text: &str) -> Option<Stored<Self>>;

    fn create(self) -> Command;
    fn update(self, old: &Stored<Self>) -> Option<Command>;
    fn remove(old: &Stored<Self>) -> Option<Command>;
}

macro_rules! file_spec {
    ($kind:ident, $spec:ident, [$all:ident, $named:ident, $find:ident], [$create:ident, $update:ident, $remove:ident]) => {
        impl From<&$kind> for Stored<$spec> {
            fn from(object: &$kind) -> Self {
                Stored {
                    object: ObjectRef::$kind(object.id),
                    id: object.id.to_string(),
                    version: object.meta.version,
                    spec: object.spec.clone(),
                }
            }
        }

        impl FileSpec for $spec {
            const KIND: ObjectKind = ObjectKind::$kind;

            fn name(&self) -> &str {
                &self.name
            }

            fn labels(&self) -> &Labels {
                &self.labels
            }

            fn data(&self) -> &str {
                &self.data
            }

            fn templating(&self) -> Option<&Driver> {
                self.templating.as_ref().filter(|driver| !driver.name.is_empty())
            }

            fn renamed(&self, name: &str, labels: Labels) -> Self {
                $spec { name: name.to_owned(), labels, ..self.clone() }
            }

            fn only_labels(&self) -> Self {
                $spec { data: String::new(), templating: None, ..self.clone() }
            }

            fn all(state: &State) -> impl Iterator<Item = Stored<Self>> {
                state.$all().map(|object| object.as_ref().into())
            }

            fn named(state: &State, name: &str) -> Option<Stored<Self>> {
                Some(state.$named(name)?.as_ref().into())
            }

            fn find(state: &State, text: &str) -> Option<Stored<Self>> {
                Some(state.$find(text).one()?.as_ref().into())
            }

            fn create(self) -> Command {
                Command::$create { spec: Box::new(self) }
            }

            fn update(self, old: &Stored<Self>) -> Option<Command> {
                let ObjectRef::$kind(id) = old.object else { return None };
                Some(Command::$update { id, version: old.version, spec: Box::new(self) })
            }

            fn remove(old: &Stored<Self>) -> Option<Command> {
                let ObjectRef::$kind(id) = old.object else { return None };
                Some(Command::$remove { id })
            }
        }
    };
}

file_spec!(
    Secret,
    SecretSpec,
    [secrets, secret_named, find_secret],
    [CreateSecret, UpdateSecret, RemoveSecret]
);
file_spec!(
    Config,
    ConfigSpec,
    [configs, config_named, find_config],
    [CreateConfig, UpdateConfig, RemoveConfig]
);

/// The template error, if the spec is an invalid template.
fn wrong_template(spec: &impl FileSpec) -> Option<templates::Error> {
    spec.templating()?;
    // Clients may send URL-safe or unpadded base64. Invalid base64 is rejected elsewhere.
    let digits = spec.data().trim_end_matches('=').replace('-', "+").replace('_', "/");
    templates::check(&BASE64_NOPAD.decode(digits.as_bytes()).ok()?).err()
}

fn invalid_content<S: FileSpec>(spec: &S) -> Option<String> {
    let certificate =
        invalid_certificate(spec.labels(), spec.data()).filter(|_| S::KIND == ObjectKind::Secret);
    certificate.or_else(|| Some(wrong_template(spec)?.to_string()))
}

/// Refuses a template or a certificate that could not be used.
///
/// # Errors
/// 400 with the line.
pub(in crate::api) fn check_content(spec: &impl FileSpec) -> Result<(), ApiError> {
    invalid_content(spec).map_or(Ok(()), |wrong| Err(ApiError::bad_request(wrong)))
}

impl Trial {
    /// Reconciles a secret or config with the spec, or records why it cannot.
    pub(in crate::api) fn file<S: FileSpec>(&mut self, spec: &S) {
        let Some(old) = S::named(self.state(), spec.name()) else {
            return self.create_file(spec);
        };
        let fields = fields(old.spec.labels(), spec.labels());
        if fields.is_empty() && (spec.data().is_empty() || spec.data() == old.spec.data()) {
            self.keep(S::KIND, spec.name(), &old.id);
            return;
        }
        self.update_file(spec, &old, fields);
    }

    pub(super) fn create_file<S: FileSpec>(&mut self, spec: &S) {
        if self.is_of_stack()
            && let Some(wrong) = invalid_content(spec)
        {
            self.problems.push(format!("{} {}: {wrong}", S::KIND, spec.name()));
            return;
        }
        self.try_one(StackAction::Create, S::KIND, spec.name(), spec.clone().create());
    }

    pub(super) fn update_file<S: FileSpec>(
        &mut self,
        spec: &S,
        old: &Stored<S>,
        fields: Vec<String>,
    ) {
        if let Some(command) = spec.clone().update(old) {
            self.try_one(StackAction::Update, S::KIND, spec.name(), command);
            self.identify(&old.id);
            self.changed("Labels", fields);
        }
    }

    pub(super) fn remove_file<S: FileSpec>(&mut self, old: &Stored<S>) {
        if let Some(command) = S::remove(old) {
            self.try_one(StackAction::Remove, S::KIND, old.spec.name(), command);
            self.identify(&old.id);
        }
    }

    /// Removes those that match `which`.
    pub(super) fn remove_files<S: FileSpec>(&mut self, which: impl Fn(&S) -> bool) {
        let found: Vec<Stored<S>> = S::all(self.state()).filter(|old| which(&old.spec)).collect();
        found.iter().for_each(|old| self.remove_file(old));
    }
}
