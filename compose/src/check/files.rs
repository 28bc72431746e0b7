//! Checks that each secret and config has one source.

use super::Check;
use crate::path::KeyPath;
use crate::problem::Missing;
use crate::spec::is_external;

impl Check<'_> {
    pub(super) fn files(&mut self, section: &str, path: &KeyPath<'_>) {
        const SOURCES: [&str; 4] = ["file", "environment", "content", "driver"];
        for (name, entry) in self.file.entries(section) {
            let path = path.key(name);
            let thing = &entry.node;
            let Some(map) = thing.as_map() else { continue };
            if is_external(thing) {
                self.external(
                    thing,
                    &["file", "environment", "content", "driver", "labels", "x-certificate"],
                    &path,
                );
                continue;
            }
            let given: Vec<&str> = SOURCES
                .into_iter()
                .filter(|s| match map.get(*s) {
                    Some(entry) => *s == "content" || !entry.node.is_empty(),
                    None => false,
                })
                .collect();
            let singular = section.trim_end_matches('s');
            match given.as_slice() {
                [] => {
                    let allowed = match section {
                        "configs" => "`file`, `content`, `environment` or `external: true`",
                        _ => "`file`, `environment`, `driver` or `external: true`",
                    };
                    let message = format!("the {singular} has no content");
                    let problem = self.error(entry.key, &path, message);
                    problem.missing = Some(Missing::Value);
                    problem.allowed = Some(allowed.to_owned());
                }
                [_] => {}
                [first, second, ..] => {
                    let span = map.get(*second).map_or(entry.key, |e| e.key);
                    let message = format!("`{first}` and `{second}` are both given");
                    self.error(span, &path, message).help = Some("keep one".to_owned());
                }
            }
        }
    }
}
