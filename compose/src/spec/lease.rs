//! Converts `deploy.x-at-most-one` to a container label.

use crate::yaml::Node;

pub(crate) const KEY: &str = "x-at-most-one";

pub(super) fn label(service: &Node) -> Option<(String, String)> {
    let value = value(service.get("deploy")?.get(KEY)?)?;
    (value != "false").then(|| (model::lease::LABEL.to_owned(), value))
}

/// The label's value; `None` unless the option is a scalar or `{lease: …}`.
pub(crate) fn value(option: &Node) -> Option<String> {
    match option.as_map() {
        Some(map) if map.keys().count() == 1 => option.get("lease")?.scalar_text(),
        Some(_) | None => option.scalar_text(),
    }
}
