//! Tells our `x-` keys from a user's own extensions of the same name.

use super::Canon;
use crate::path::KeyPath;
use crate::problem::{Problem, Severity};
use crate::schema::Field;
use crate::yaml::MapEntry;

impl Canon<'_> {
    /// Checks one of our `x-` keys. Returns false, with a warning in place of the errors, if the
    /// value is invalid and has none of our keys: any file may use any `x-` name for itself.
    pub(super) fn extension(
        &mut self,
        entry: &mut MapEntry,
        field: &Field,
        path: &KeyPath<'_>,
    ) -> bool {
        let is_ours = field.kind.shares_key_with(&entry.node);
        let before = self.problems.len();
        self.node(&mut entry.node, field.kind, path);
        let error = self.problems[before..].iter().find(|p| p.severity == Severity::Error);
        let Some(error) = error.filter(|_| !is_ours) else { return true };
        let message = format!(
            "`{}` is not in swarmctl's format and is ignored: {}",
            field.name, error.message
        );
        let mut warning = Problem::new(Severity::Warning, entry.key, path.to_string(), message);
        warning.allowed.clone_from(&error.allowed);
        self.problems.truncate(before);
        self.problems
            .push(warning.help("if it is your own extension, rename it to avoid this warning"));
        false
    }
}
