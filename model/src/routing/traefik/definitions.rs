//! Finds the routers, services and middlewares that labels and imported files define, by their names.

use super::{TraefikSettings, is_enabled};
use crate::ServiceId;
use crate::routing::fields::{Fields, below};
use crate::routing::route::Route;
use crate::routing::table::RoutedService;
use crate::spec::Labels;

/// Where a definition stands. A name without `@` means one of the same provider.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Provider {
    Labels,
    File,
}

/// The labels of one service, or of an imported part, with their names in lower case.
pub(super) struct Source {
    pub owner: ServiceId,
    pub stack: Option<String>,
    pub provider: Provider,
    pub labels: Labels,
}

/// Everything that a router may refer to.
pub(super) struct Definitions<'a> {
    pub sources: Vec<Source>,
    pub services: &'a [RoutedService],
    pub imported: &'a TraefikSettings,
}

/// Why a name cannot be used.
pub(super) enum LookupError {
    Missing(String),
    Invalid(String),
}

impl<'a> Definitions<'a> {
    pub fn new(services: &'a [RoutedService], imported: &'a TraefikSettings) -> Definitions<'a> {
        let enabled = services.iter().filter(|service| is_enabled(&service.labels));
        let all =
            enabled.map(|it| (it.id, it.stack.clone(), Provider::Labels, &it.labels)).chain([
                (Route::IMPORTED, None, Provider::Labels, &imported.own_labels),
                (Route::IMPORTED, None, Provider::File, &imported.file_labels),
            ]);
        let sources = all.map(|(owner, stack, provider, labels)| Source {
            owner,
            stack,
            provider,
            labels: labels.iter().map(|(key, value)| (key.to_lowercase(), value.clone())).collect(),
        });
        Definitions { sources: sources.collect(), services, imported }
    }

    /// The definitions of a name as `from` sees it: its own first. Those of its stack hide others.
    pub fn all(&self, kind: &str, name: &str, from: &Source) -> (String, Vec<&Source>) {
        let (short, provider) = match name.split_once('@') {
            Some((short, "file")) => (short, Provider::File),
            Some((short, _)) => (short, Provider::Labels),
            None => (name, from.provider),
        };
        let prefix = format!("{kind}{}.", short.to_lowercase());
        let of = |provider: Provider| {
            let defines = |it: &&Source| below(&it.labels, &prefix).next().is_some();
            self.sources.iter().filter(|it| it.provider == provider).filter(defines).collect()
        };
        let mut found: Vec<&Source> = of(provider);
        // What a file defined can be defined by labels under the same name.
        if found.is_empty() && provider == Provider::File {
            found = of(Provider::Labels);
        }
        // Teams choose the same names.
        let is_near = |it: &&Source| it.owner != Route::IMPORTED && it.stack == from.stack;
        if from.owner != Route::IMPORTED && found.iter().any(is_near) {
            found.retain(is_near);
        }
        found.sort_by_key(|it| it.owner != from.owner);
        (prefix, found)
    }

    /// The definition of a name: the one of `from`, or else the one that all others agree on.
    pub fn find(
        &self,
        kind: &str,
        name: &str,
        from: &Source,
    ) -> Result<(&Source, Fields<'_>), LookupError> {
        let (prefix, found) = self.all(kind, name, from);
        let Some(first) = found.first() else {
            return Err(LookupError::Missing(format!(
                "{name} is not defined: no service has labels {prefix}*"
            )));
        };
        // Labels that were imported give way to those of a service, so that they can be replaced.
        let mut others = found.iter().filter(|it| it.owner != Route::IMPORTED);
        if first.owner != from.owner && others.any(|other| !other.agrees_with(first, &prefix)) {
            let message = format!("{name} is defined differently by several services");
            return Err(LookupError::Invalid(message));
        }
        Ok((first, Fields::of(&first.labels, &prefix)))
    }
}

impl Source {
    pub fn agrees_with(&self, other: &Source, prefix: &str) -> bool {
        below(&self.labels, prefix).eq(below(&other.labels, prefix))
    }
}

impl LookupError {
    /// Makes the route invalid.
    pub fn report(self, route: &mut Route, label: String) {
        route.has_missing_reference |= matches!(self, LookupError::Missing(_));
        let (LookupError::Missing(message) | LookupError::Invalid(message)) = self;
        route.errors.push(crate::automation::LabelError { label, message });
    }
}
