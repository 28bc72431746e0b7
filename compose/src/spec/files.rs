//! Secrets and configs: their content, and their uses by a service.

use model::spec::{
    ConfigReference, ConfigSpec, Driver, Empty, FileTarget, SecretReference, SecretSpec,
};

use super::{MAX_CONTENT, SpecSource, Specs, is_external, is_plain, string, text_map};
use crate::input::ReadError;
use crate::path::KeyPath;
use crate::problem::{Problem, Report};
use crate::yaml::{Node, Text};

/// The most that a secret or config may hold, in bytes: Docker's limits.
const MAX_SECRET_BYTES: usize = 500 * 1024;
const MAX_CONFIG_BYTES: usize = 1000 * 1024;

/// Requests for the stack's own secrets.
pub(super) fn secrets(source: &SpecSource<'_>, out: &mut Specs, problems: &mut Vec<Problem>) {
    for (key, entry) in own(source, "secrets") {
        let name = source.full_name("secrets", key);
        let driver = entry.str("driver").filter(|d| !d.is_empty()).map(|driver| Driver {
            name: driver.to_owned(),
            options: text_map(entry, "driver_opts"),
        });
        let data = if driver.is_some() {
            String::new()
        } else {
            content(source, "secrets", key, entry, MAX_SECRET_BYTES, problems)
        };
        let mut labels = source.labels(Some(entry));
        if entry.flag("x-certificate") {
            labels.insert(model::routing::CERTIFICATE_LABEL.to_owned(), "true".to_owned());
        }
        out.secrets.push(SecretSpec {
            name,
            labels,
            data,
            driver,
            templating: templating(entry),
            ..SecretSpec::default()
        });
    }
    out.secrets.sort_by(|a, b| a.name.cmp(&b.name));
}

/// Requests for the stack's own configs.
pub(super) fn configs(source: &SpecSource<'_>, out: &mut Specs, problems: &mut Vec<Problem>) {
    for (key, entry) in own(source, "configs") {
        let name = source.full_name("configs", key);
        out.configs.push(ConfigSpec {
            name,
            labels: source.labels(Some(entry)),
            data: content(source, "configs", key, entry, MAX_CONFIG_BYTES, problems),
            templating: templating(entry),
            ..ConfigSpec::default()
        });
    }
    out.configs.sort_by(|a, b| a.name.cmp(&b.name));
}

/// The definitions of a section that the stack creates itself, in the order of their keys.
fn own<'a>(source: &'a SpecSource<'_>, section: &str) -> Vec<(&'a Text, &'a Node)> {
    let all = source.file.entries(section).map(|(key, entry)| (key, &entry.node));
    let mut all = Vec::from_iter(all.filter(|(_, it)| it.as_map().is_some() && !is_external(it)));
    all.retain(|(key, it)| !is_dispensable(source, section, key, it));
    all.sort_by_key(|(key, _)| *key);
    all
}

/// Compose does not look for the content of one that no service uses, as in an inactive profile.
fn is_dispensable(source: &SpecSource<'_>, section: &str, key: &str, node: &Node) -> bool {
    let is_missing = || match (node.filled("file"), node.filled("environment")) {
        (Some((name, _)), _) => matches!(source.reader.read(name), Err(ReadError::NotFound)),
        (None, variable) => variable.is_some_and(|it| (source.environment)(it.0).is_none()),
    };
    let mut uses = source.file.entries("services").flat_map(|it| it.1.node.mappings(section));
    uses.all(|it| it.str("source") != Some(key))
        && !node.flag("x-certificate")
        && is_plain(source.file)
        && is_missing()
}

fn templating(node: &Node) -> Option<Driver> {
    Some(Driver { name: node.filled("template_driver")?.0.to_owned(), ..Driver::default() })
}

/// The content in base64, from a file, a variable or the document itself.
fn content(
    source: &SpecSource<'_>,
    section: &str,
    key: &str,
    node: &Node,
    max: usize,
    problems: &mut Vec<Problem>,
) -> String {
    let path = KeyPath::Root.key(section);
    let path = path.key(key);
    let data = if let Some((name, span)) = node.filled("file") {
        source.reader.read(name).unwrap_or_else(|error| {
            let message = format!("`{name}` cannot be read: {error}");
            problems.error(span, path.key("file"), message).help(match error {
                ReadError::NotFound => "the path starts at the project's directory",
                ReadError::Other(_) => "it must be a file that can be read; mount a directory under `volumes`, with `:ro`",
            });
            Vec::new()
        })
    } else if let Some((name, span)) = node.filled("environment") {
        (source.environment)(name).map(String::into_bytes).unwrap_or_else(|| {
            let message = format!("the variable `{name}` is not set");
            let help = format!("set {name}; its value becomes the content");
            problems.error(span, path.key("environment"), message).help(help);
            Vec::new()
        })
    } else {
        string(node, "content").into_bytes()
    };
    let Some(left) = source.room.get().checked_sub(data.len()) else {
        let message = format!("more than {MAX_CONTENT} bytes of content in all");
        problems.error(node.span, path, message);
        return String::new();
    };
    source.room.set(left);
    if data.len() > max {
        problems
            .error(node.span, path, format!("{} bytes of content", data.len()))
            .allowed(format!("{max} bytes"));
    }
    data_encoding::BASE64.encode(&data)
}

/// The secrets that a service uses, by name.
pub(super) fn secret_references(source: &SpecSource<'_>, service: &Node) -> Vec<SecretReference> {
    let mut out = Vec::from_iter(service.mappings("secrets").map(|node| SecretReference {
        file: Some(target(node)),
        secret_id: String::new(),
        secret_name: source.full_name("secrets", node.str("source").unwrap_or("")),
    }));
    out.sort_by(|a, b| a.secret_name.cmp(&b.secret_name));
    out
}

/// The configs that a service uses, by name; one for its credential spec among them.
pub(super) fn config_references(source: &SpecSource<'_>, service: &Node) -> Vec<ConfigReference> {
    let mut out = Vec::from_iter(service.mappings("configs").map(|node| ConfigReference {
        file: Some(target(node)),
        config_name: source.full_name("configs", node.str("source").unwrap_or("")),
        ..ConfigReference::default()
    }));
    if let Some(config) = service.get("credential_spec").and_then(|c| c.str("config")) {
        out.push(ConfigReference {
            runtime: Some(Empty {}),
            config_name: source.full_name("configs", config),
            ..ConfigReference::default()
        });
    }
    out.sort_by(|a, b| a.config_name.cmp(&b.config_name));
    out
}

fn target(node: &Node) -> FileTarget {
    let text = |key, default| node.filled(key).map_or(default, |(text, _)| text).to_owned();
    let name = text("target", node.str("source").unwrap_or(""));
    let mode = node.get("mode").and_then(Node::as_int).and_then(|m| u32::try_from(m).ok());
    FileTarget { name, uid: text("uid", "0"), gid: text("gid", "0"), mode: mode.unwrap_or(0o444) }
}
