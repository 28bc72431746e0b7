//! Checks that each secret and config has one source.

use super::Check;
use crate::path::KeyPath;
use crate::problem::{Missing, Report};
use crate::spec::is_external;

impl Check<'_> {
    pub(super) fn files(&mut self, section: &str, path: &KeyPath<'_>) {
        const SOURCES: [&str; 4] = ["file", "environment", "content", "driver"];
        for (name, entry) in self.file.entries(section) {
            let path = path.key(name);
            let thing = &entry.node;
            let Some(map) = thing.as_map() else { continue };
            if is_external(thing) {
                self.external(thing, &[&SOURCES[..], &["labels", "x-certificate"]].concat(), &path);
                continue;
            }
            let is_given = |key: &&str| {
                map.get(*key).is_some_and(|it| *key == "content" || !it.node.is_empty())
            };
            let given = Vec::from_iter(SOURCES.into_iter().filter(is_given));
            let singular = section.trim_end_matches('s');
            match given.as_slice() {
                [] => {
                    let allowed = match section {
                        "configs" => "`file`, `content`, `environment` or `external: true`",
                        _ => "`file`, `environment`, `driver` or `external: true`",
                    };
                    let message = format!("the {singular} has no content");
                    self.error(entry.key, path, message).missing(Missing::Value).allowed(allowed);
                }
                [_] => {}
                [first, second, ..] => {
                    let span = map.get(*second).map_or(entry.key, |e| e.key);
                    let message = format!("`{first}` and `{second}` are both given");
                    self.error(span, path, message).help("keep one");
                }
            }
        }
    }
}
