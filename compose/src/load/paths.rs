//! Makes the paths of one file absolute while its base directory is known.

use crate::document::is_external;
use crate::path::{absolute, is_windows};
use crate::source::{Sources, Span};
use crate::yaml::{Node, Value};

/// Resolves every path below `tree` that names something on this machine or on the nodes.
pub(super) fn resolve(tree: &mut Node, dir: &str, home: Option<&str>) {
    for section in ["secrets", "configs"] {
        for thing in things(tree, section) {
            if !is_external(thing) {
                set(thing, "file", dir, home);
            }
        }
    }
    for service in things(tree, "services") {
        for item in items(service, "volumes") {
            if item.str("type") == Some("bind") {
                set(item, "source", dir, home);
            }
        }
        for item in items(service, "env_file") {
            set(item, "path", dir, home);
        }
        for item in items(service, "label_file") {
            one(item, dir, home);
        }
        for item in items(service, "security_opt") {
            profile(item, dir, home);
        }
        if let Some(extends) = service.get_mut("extends") {
            set(extends, "file", dir, home);
        }
    }
    for item in items(tree, "include") {
        for key in ["path", "env_file"] {
            for path in items(item, key) {
                one(path, dir, home);
            }
        }
        set(item, "project_directory", dir, home);
    }
}

/// The sources of bind mounts that depend on the checkout: `./data`, and `$PWD/data` too.
pub(super) fn relative_sources(tree: &Node, sources: &Sources) -> Vec<Span> {
    let services = tree.entries("services");
    let mounts = services.filter_map(|(_, it)| it.node.get("volumes")).flat_map(Node::items);
    let binds = mounts.filter(|it| it.str("type") == Some("bind"));
    let is_relative = |node: &&Node| {
        let written = sources.text(node.span).trim_start_matches(['"', '\'']);
        node.as_str().is_some_and(|it| !it.starts_with(['/', '~']))
            || ["$PWD/", "$PWD:", "${PWD}", "${PWD:", "${PWD-"]
                .iter()
                .any(|it| written.starts_with(it))
    };
    binds.filter_map(|it| it.get("source")).filter(is_relative).map(|it| it.span).collect()
}

fn things<'n>(file: &'n mut Node, section: &str) -> impl Iterator<Item = &'n mut Node> {
    file.map_mut(section).into_iter().flatten().map(|(_, entry)| &mut entry.node)
}

fn items<'n>(node: &'n mut Node, key: &str) -> &'n mut [Node] {
    match node.get_mut(key).map(|it| &mut it.value) {
        Some(Value::List(items)) => items,
        _ => &mut [],
    }
}

fn set(node: &mut Node, key: &str, dir: &str, home: Option<&str>) {
    if let Some(path) = node.get_mut(key) {
        one(path, dir, home);
    }
}

/// `seccomp=FILE`: the file belongs to the project.
fn profile(node: &mut Node, dir: &str, home: Option<&str>) {
    let Some(file) = node.as_str().and_then(crate::spec::seccomp_file) else { return };
    let mut path = Node::text(file, node.span);
    one(&mut path, dir, home);
    if let Some(path) = path.as_str() {
        node.value = Value::Str(format!("seccomp={path}").into());
    }
}

fn one(node: &mut Node, dir: &str, home: Option<&str>) {
    let Value::Str(text) = &mut node.value else { return };
    if text.is_empty() || is_windows(text) {
        return;
    }
    if let (Some(rest), Some(home)) = (text.strip_prefix('~'), home)
        && (rest.is_empty() || rest.starts_with('/'))
    {
        *text = format!("{home}{rest}").into();
    }
    if !text.starts_with('/') {
        *text = absolute(dir, text).into();
    }
}
