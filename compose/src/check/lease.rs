//! Checks `deploy.x-at-most-one` by the rules of the label that it becomes.

use super::Check;
use crate::path::KeyPath;
use crate::problem::Report;
use crate::spec::lease::{KEY, value};
use crate::yaml::Node;

impl Check<'_> {
    pub(super) fn lease(&mut self, service: &Node, path: &KeyPath<'_>) {
        // As an unknown extension it would be ignored without a word.
        if let Some(option) = service.get(KEY) {
            self.error(option.span, path.key(KEY), format!("`{KEY}` belongs under `deploy`"))
                .help(format!("did you mean `deploy.{KEY}`?"));
        }
        let Some(option) = service.get("deploy").and_then(|deploy| deploy.get(KEY)) else { return };
        let message = match value(option).map(|value| model::lease::parse(&value)) {
            Some(Ok(_)) => return,
            Some(Err(error)) => error.to_string(),
            None => "expected true, false, or a mapping such as `{lease: 30s}`".to_owned(),
        };
        self.error(option.span, path.key("deploy").key(KEY), message);
    }
}
