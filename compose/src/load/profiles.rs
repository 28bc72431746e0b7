//! Profiles: selects the enabled services.

use std::collections::{BTreeMap, BTreeSet};

use crate::input::Input;
use crate::path::KeyPath;
use crate::problem::{Problem, Report};
use crate::yaml::{Node, Text};

/// The active profiles: the caller's and those of `COMPOSE_PROFILES`.
pub(super) fn active(input: &Input<'_>, variables: &BTreeMap<String, String>) -> BTreeSet<String> {
    let listed = variables.get("COMPOSE_PROFILES").map_or("", String::as_str);
    let listed = listed.split(',').map(str::trim).filter(|p| !p.is_empty()).map(str::to_owned);
    input.profiles.iter().cloned().chain(listed).collect()
}

/// Leaves out the services of other profiles, with a note; and the dependencies on them. Returns
/// their keys.
pub(super) fn filter(
    tree: &mut Node,
    active: &BTreeSet<String>,
    problems: &mut Vec<Problem>,
) -> BTreeSet<Text> {
    let Some(services) = tree.map_mut("services") else { return BTreeSet::new() };
    let path = KeyPath::Root.key("services");
    let mut left_out = BTreeSet::new();
    services.retain(|name, entry| {
        let profiles = entry.node.strings("profiles");
        let takes_part = profiles.is_empty()
            || active.contains("*")
            || profiles.iter().any(|p| active.contains(p) || p.is_empty() && active.is_empty());
        if !takes_part {
            let profiles = profiles.join(" or ");
            let message = format!("`{name}` is left out: the profile {profiles} is not active");
            problems.note(entry.key, path.key(name), message).about(name.as_str());
            left_out.insert(name.clone());
        }
        takes_part
    });
    for (name, entry) in services.iter_mut() {
        entry.node.remove("profiles");
        let Some(dependencies) = entry.node.map_mut("depends_on") else { continue };
        dependencies.retain(|other, dependency| {
            let gone = left_out.contains(other);
            if gone && dependency.node.get("required").and_then(Node::as_bool) != Some(false) {
                let message = format!("`{other}` is left out by its profile; it is not waited for");
                problems.warn(dependency.key, path.key(name).key("depends_on"), message);
            }
            !gone
        });
    }
    left_out
}
