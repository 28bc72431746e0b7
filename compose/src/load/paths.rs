//! Makes the paths of one file absolute while its base directory is known.

use crate::document::is_external;
use crate::path::{absolute, is_remote_context, is_windows};
use crate::source::{Sources, Span};
use crate::yaml::{MapEntry, Node, Value};

/// Resolves every path below `tree` that names something on this machine or on the nodes.
pub(super) fn resolve(tree: &mut Node, dir: &str, home: Option<&str>) {
    let resolve = |node: &mut Node| one(node, dir, home);
    for section in ["secrets", "configs"] {
        let own = things(tree, section).filter(|thing| !is_external(thing));
        own.filter_map(|thing| thing.get_mut("file")).for_each(resolve);
    }
    let local =
        things(tree, "volumes").filter(|it| matches!(it.str("driver"), None | Some("local")));
    let options = local.filter_map(|it| it.get_mut("driver_opts"));
    let binds = options.filter(|it| it.str("o") == Some("bind"));
    binds.filter_map(|it| it.get_mut("device")).for_each(resolve);
    for service in things(tree, "services") {
        let binds = items(service, "volumes").filter(|item| item.str("type") == Some("bind"));
        binds.filter_map(|bind| bind.get_mut("source")).for_each(resolve);
        items(service, "env_file").filter_map(|item| item.get_mut("path")).for_each(resolve);
        items(service, "label_file").for_each(resolve);
        items(service, "security_opt").for_each(|item| profile(item, dir, home));
        service.get_mut("extends").and_then(|it| it.get_mut("file")).into_iter().for_each(resolve);
    }
    for item in items(tree, "include") {
        items(item, "path").for_each(resolve);
        items(item, "env_file").for_each(resolve);
        item.get_mut("project_directory").into_iter().for_each(resolve);
    }
}

/// Resolves the paths of builds. Those of the project's own files stay as they are written.
pub(super) fn resolve_builds(tree: &mut Node, dir: &str, home: Option<&str>) {
    let resolve = |node: &mut Node| {
        if !node.as_str().is_some_and(is_remote_context) {
            one(node, dir, home);
        }
    };
    for build in things(tree, "services").filter_map(|it| it.get_mut("build")) {
        build.get_mut("context").into_iter().for_each(resolve);
        things(build, "additional_contexts").for_each(resolve);
        things(build, "ssh").for_each(resolve);
    }
}

/// Gives `dir` to the builds that name no context.
pub(super) fn default_build_contexts(tree: &mut Node, dir: &str) {
    for build in things(tree, "services").filter_map(|it| it.get_mut("build")) {
        let context = MapEntry::text(dir, build.span);
        if let Some(build) = build.as_map_mut() {
            build.entry("context".into()).or_insert(context);
        }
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

fn items<'n>(node: &'n mut Node, key: &str) -> impl Iterator<Item = &'n mut Node> {
    node.get_mut(key).into_iter().flat_map(Node::items_mut)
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
