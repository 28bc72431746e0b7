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
            let (message, help) = if reader.is_file(&source) {
                (
                    "this file has to be on every node that runs the service, at the same path",
                    COPY.to_owned(),
                )
            } else {
                (
                    "this directory has content, so a new service runs only on nodes that have it at the same path",
                    format!("{COPY}. To start empty, use a volume or `bind: {{{CREATE}: true}}`"),
                )
            };
            let path = format!("services.{name}.volumes[{index}]");
            problems.note(span, path, message).help(help);
        }
    }
}

const CREATE: &str = "create_host_path";
const COPY: &str = "nodes get a copy of up to 4 MiB if it is in the project, or if a read-only mount \
                    has `x-copy: true`";
