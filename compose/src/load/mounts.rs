//! Checks relative mount sources on this machine: a local file must not become a directory on a node.

use crate::input::FileReader;
use crate::path::KeyPath;
use crate::problem::{Problem, Severity};
use crate::spec::is_implied;
use crate::yaml::{Node, Value};

/// Disables creation of a missing source if it is a local file, and reports what nodes need
/// instead. Sources are already absolute.
pub(super) fn settle(tree: &mut Node, reader: &dyn FileReader, problems: &mut Vec<Problem>) {
    let services = tree.as_map_mut().and_then(|file| file.get_mut("services"));
    let Some(services) = services.and_then(|e| e.node.as_map_mut()) else { return };
    for (name, entry) in services.iter_mut() {
        let volumes = entry.node.as_map_mut().and_then(|service| service.get_mut("volumes"));
        let Some(Value::List(items)) = volumes.map(|e| &mut e.node.value) else { continue };
        for (index, mount) in items.iter_mut().enumerate() {
            let is_file = mount.str("source").is_some_and(|source| reader.is_file(source));
            let span = mount.span;
            let bind = mount.as_map_mut().and_then(|m| m.get_mut("bind"));
            let Some(options) = bind.and_then(|e| e.node.as_map_mut()) else { continue };
            if !is_file || !is_implied(options) {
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
            let message =
                "this file has to be on every node that runs the service, at the same path";
            problems.push(
                Problem::new(Severity::Note, span, path.index(index).to_string(), message).help(
                    "a config reaches them by itself: `configs: [{source: NAME, target: PATH}]` in the service, \
                     and `configs: {NAME: {file: FILE}}` beside `services`",
                ),
            );
        }
    }
}

const CREATE: &str = "create_host_path";
