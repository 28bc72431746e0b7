//! Admits secrets and configs, which differ only in the commands that write them.

use std::sync::Arc;

use data_encoding::BASE64_NOPAD;
use model::archive::{self, Archive};
use model::object::{Config, Secret, Version};
use model::spec::{ConfigSpec, Driver, Labels, SecretSpec};
use model::{ConfigId, Id, SecretId};

use super::{Refusal, Source, versions};
use crate::check::{self, Checked};
use crate::command::{Command, CommandError, ObjectKind, ObjectRef};
use crate::state::{State, fresh_enough};

/// A secret or config as it is stored.
#[derive(Clone)]
pub struct Stored<S> {
    pub object: ObjectRef,
    pub id: Id,
    pub version: Version,
    pub spec: Arc<S>,
}

/// What a secret and a config have in common.
pub trait FileSpec: Clone {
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
    fn update(self, id: Id, version: Version) -> Command;
    fn remove(id: Id) -> Command;

    /// Validates a new one.
    ///
    /// # Errors
    /// Those of [`check::secret`] or [`check::config`].
    fn check(&self, state: &State) -> Result<Checked<Self>, CommandError>;
}

macro_rules! file_spec {
    ($kind:ident, $id:ident, $spec:ident, $check:ident, [$all:ident, $named:ident, $find:ident], [$create:ident, $update:ident, $remove:ident]) => {
        impl From<&$kind> for Stored<$spec> {
            fn from(object: &$kind) -> Self {
                Stored {
                    object: ObjectRef::$kind(object.id),
                    id: object.id.0,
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

            fn update(self, id: Id, version: Version) -> Command {
                Command::$update { id: $id(id), version, spec: Box::new(self) }
            }

            fn remove(id: Id) -> Command {
                Command::$remove { id: $id(id) }
            }

            fn check(&self, state: &State) -> Result<Checked<Self>, CommandError> {
                check::$check(state, self)
            }
        }
    };
}

file_spec!(
    Secret,
    SecretId,
    SecretSpec,
    secret,
    [secrets, secret_named, find_secret],
    [CreateSecret, UpdateSecret, RemoveSecret]
);
file_spec!(
    Config,
    ConfigId,
    ConfigSpec,
    config,
    [configs, config_named, find_config],
    [CreateConfig, UpdateConfig, RemoveConfig]
);

/// The error, if the spec is an invalid template or archive.
fn wrong_template(spec: &impl FileSpec) -> Option<String> {
    let driver = spec.templating()?;
    // Clients may send URL-safe or unpadded base64. Invalid base64 is rejected elsewhere.
    let digits = spec.data().trim_end_matches('=').replace('-', "+").replace('_', "/");
    let bytes = BASE64_NOPAD.decode(digits.as_bytes()).ok()?;
    if driver.name == archive::DRIVER {
        return Archive::decode(&bytes).err().map(|error| error.to_string());
    }
    templates::check(&bytes).err().map(|error| error.to_string())
}

/// Admits a new secret or config. Returns warnings.
pub(super) fn create(
    state: &State,
    spec: &impl FileSpec,
    invalid_certificate: Option<String>,
    source: Source,
) -> Result<Vec<String>, Refusal> {
    let content = invalid_certificate.or_else(|| wrong_template(spec));
    // A backup may be the only copy, and the first release accepted any content.
    match (content.filter(|_| source != Source::Backup), spec.check(state)) {
        (None, checked) => Ok(checked?.warnings),
        (Some(wrong), Err(more @ CommandError::Invalid { .. })) => {
            Err(Refusal::Invalid(format!("{wrong}; {more}")))
        }
        (Some(wrong), _) => Err(Refusal::Invalid(wrong)),
    }
}

/// Only labels may change. The content must be unchanged, match another version, or be absent.
pub(super) fn update<S: FileSpec>(
    state: &State,
    old: &Stored<S>,
    version: Version,
    spec: &mut S,
    source: Source,
) -> Result<(), CommandError> {
    fresh_enough(S::KIND, version, old.version)?;
    let mut remedy = "";
    if let Source::Client(_) = source {
        *spec = versions::updated(state, old, spec);
        remedy = ": swarmctl deploy makes a new version of changed content, or create it under a new name";
    }
    let is_kept = ["", old.spec.name()].contains(&spec.name())
        && ["", old.spec.data()].contains(&spec.data())
        && [None, old.spec.templating()].contains(&spec.templating());
    if is_kept {
        return Ok(());
    }
    Err(CommandError::invalid(format!("only updates to Labels are allowed{remedy}")))
}
