//! Tells our `x-` keys from a user's own extensions.

use super::Canon;
use crate::nearest::nearest;
use crate::path::KeyPath;
use crate::problem::{Report, Severity};
use crate::schema::extensions::{EXTENSIONS, Extension};
use crate::schema::{Field, Shape, deploy, service, top};
use crate::yaml::MapEntry;

impl Canon<'_> {
    /// Warns of an unknown `x-` key that looks like one of ours, misspelt or misplaced. It is no
    /// error, because it may be the user's own.
    pub(super) fn stray_extension(
        &mut self,
        key: &str,
        entry: &MapEntry,
        shape: &Shape,
        path: &KeyPath<'_>,
    ) {
        // The top of a file is where anchors are kept.
        if shape.name == top::FILE_SHAPE.name {
            return;
        }
        let meant = EXTENSIONS.iter().find(|Extension { field, .. }| {
            // `x-domain` is near `x-drain`, and no slip.
            let lacks_letter = key.len() + 1 == field.name.len();
            (lacks_letter
                || key.get(..4) == field.name.get(..4)
                || field.kind.shares_key_with(&entry.node))
                && nearest(&key[2..], [&field.name[2..]]).is_some()
        });
        let Some(Extension { field, place, .. }) = meant else { return };
        // `check` refuses these.
        if key == "x-at-most-one" && shape.name == service::SERVICE_SHAPE.name
            || key == "x-probes"
                && shape.name == deploy::DEPLOY.name
                && field.kind.shares_key_with(&entry.node)
        {
            return;
        }
        let help = match shape.field(field.name) {
            Some(_) => format!("did you mean `{}`?", field.name),
            None => format!("did you mean `{}` {place}?", field.name),
        };
        self.warn(entry.key, path.key(key), format!("`{key}` has no effect here")).help(help);
    }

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
        let allowed = error.allowed.clone();
        self.problems.truncate(before);
        let help = "if it is your own extension, rename it to avoid this warning";
        self.warn(entry.key, path, message).help(help).allowed = allowed;
        false
    }
}
