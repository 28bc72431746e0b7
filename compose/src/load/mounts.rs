//! Checks relative mount sources on this machine: content must not become an empty directory on a node.

use crate::input::FileReader;
use crate::problem::{Problem, Report};
use crate::spec::is_implied;
use crate::yaml::{Node, Value};

/// Disables creation of a missing source if it has content here, and reports what nodes need
/// instead. Sources are already absolute.
pub(super) fn settle(tree: &mut Node, reader: &dyn FileReader, problems: &mut Vec<Problem>) {
    let Some(services) = tree.map_mut("services") else { return };
    for (name, entry) in services.iter_mut() {
        let volumes = entry.node.get_mut("volumes");
        let Some(Value::List(items)) = volumes.map(|it| &mut it.value) else { continue };
        for (index, mount) in items.iter_mut().enumerate() {
            let source = mount.str("source").unwrap_or_default().to_owned();
            let span = mount.span;
            let Some(options) = mount.map_mut("bind") else { continue };
            if !is_implied(options) || !reader.has_content(&source) {
                continue;
            }
            options.shift_remove(CREATE);
            if options.is_empty() {
                mount.remove("bind");
            }
            let message =
                "this has content, so a node must have it at the same path, or get a copy";
            problems.note(span, format!("services.{name}.volumes[{index}]"), message);
        }
    }
}

const CREATE: &str = "create_host_path";
