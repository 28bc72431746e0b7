//! Checks the names that services and networks get in the cluster: each is one label of DNS names.

use std::collections::BTreeMap;

use crate::problem::{Problem, Report};
use crate::source::Span;
use crate::spec::{is_external, network, service_name};
use crate::yaml::Node;

/// The longest label of a DNS name, in bytes (RFC 1035).
const MAX_LABEL_BYTES: usize = 63;

/// Checks the full names. A file that is only shown may have no `stack`.
pub fn check_names(stack: &str, file: &Node, problems: &mut Vec<Problem>) {
    // A wrong name of the stack is reported once, elsewhere. Only its length counts here.
    let prefix = "s".repeat(stack.len().max(1));
    let mut services = BTreeMap::new();
    for (key, entry) in file.entries("services") {
        let (name, path) = (service_name(&prefix, key), format!("services.{key}"));
        label(&name, entry.key, &path, problems);
        if let Some(other) = services.insert(name, entry.key) {
            collision(entry.key, other, &path, problems);
        }
    }
    let used = network::used(file);
    let mut networks = BTreeMap::new();
    for (key, entry) in file.entries("networks") {
        if !used.contains(key.as_str()) || is_external(&entry.node) {
            continue;
        }
        let name = network::name_of(&prefix, key, Some(&entry.node));
        let (written, span) = entry.node.filled("name").unwrap_or((key.as_str(), entry.key));
        let path = format!("networks.{key}");
        if matches!(name.as_str(), "host" | "bridge" | "none") {
            problems
                .error(span, &path, format!("every engine has a network `{name}`"))
                .help("add `external: true` to use it, or choose another name");
        }
        label(&name, span, &path, problems);
        if let Some((other, there)) = networks.insert(name, (written, span))
            && other != written
        {
            collision(span, there, &path, problems);
        }
    }
}

fn label(name: &str, span: Span, path: &str, problems: &mut Vec<Problem>) {
    let is_end = |c: char| c.is_ascii_alphanumeric();
    if name.len() > MAX_LABEL_BYTES {
        problems.error(span, path, format!("the full name has {} characters", name.len())).allowed(
            format!("{MAX_LABEL_BYTES}, with the stack's name: it is a label of DNS names"),
        );
    } else if !name.starts_with(is_end)
        || !name.ends_with(is_end)
        || !name.chars().all(|c| is_end(c) || c == '-' || c == '_')
    {
        problems
            .error(span, path, "the name has characters that DNS does not allow there")
            .allowed("letters and digits, with `.`, `_` and `-` between them");
    }
}

fn collision(span: Span, other: Span, path: &str, problems: &mut Vec<Problem>) {
    problems
        .error(span, path, "the name is taken: in the cluster, its dots become `-`")
        .related(other, "by this one")
        .help("rename one of them");
}
