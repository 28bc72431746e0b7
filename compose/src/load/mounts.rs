//! Checks relative mount sources on this machine: content must not become an empty directory on a node.

use crate::input::FileReader;
use crate::path::KeyPath;
use crate::problem::{Problem, Severity};
use crate::spec::is_implied;
use crate::yaml::{Node, Value};

/// Disables creation of a missing source if it has content here, and reports what nodes need
/// instead. Sources are already absolute.
pub(super) fn settle(tree: &mut Node, reader: &dyn FileReader, problems: &mut Vec<Problem>) {
    let services = tree.as_map_mut().and_then(|file| file.get_mut("services"));
    let Some(services) = services.and_then(|e| e.node.as_map_mut()) else { return };
    for (name, entry) in services.iter_mut() {
        let volumes = entry.node.as_map_mut().and_then(|service| service.get_mut("volumes"));
        let Some(Value::List(items)) = volumes.map(|e| &mut e.node.value) else { continue };
        for (index, mount) in items.iter_mut().enumerate() {
            let source = mount.str("source").unwrap_or_default().to_owned();
            let span = mount.span;
            let bind = mount.as_map_mut().and_then(|m| m.get_mut("bind"));
            let Some(options) = bind.and_then(|e| e.node.as_map_mut()) else { continue };
            if !is_implied(options) || !reader.has_content(&source) {
                continue;
            }
            options.shift_remove(CREATE);
            if options.is_empty() {
                mount.as_map_mut().and_then(|m| m.shift_remove("bind"));
            }
            let path = KeyPath::ROOT;
            let path = path.key("services");
            let path = path.key(name);
            let path = path.key("volumes");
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
            let path = path.index(index).to_string();
            problems.push(Problem::new(Severity::Note, span, path, message).help(help));
        }
    }
}

const CREATE: &str = "create_host_path";
const COPY: &str = "nodes get a copy if it is in the project and only mounted with `:ro`, or if the \
                    mount has `x-copy: true`";
