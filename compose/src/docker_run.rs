//! Converts a `docker run` command or existing containers to a Compose file.
//!
//! Input: the arguments, or the output of `docker inspect` ([`inspected`], [`project`]). Output: a
//! document, and the options that it cannot express. Deliberately absent: running anything, or
//! asking an engine about the image.

mod flags;
mod inspect;
mod project;

pub use inspect::inspected;
pub use project::{Project, project};

use crate::quantity::split_optional;
use crate::source::Span;
use crate::yaml::emit::emit;
use crate::yaml::{Map, MapEntry, Node, Value, map_of};
use flags::{ComposeTarget, Flag};

/// A Compose file converted from a command line.
#[derive(Clone, Debug, PartialEq)]
pub struct Converted {
    pub yaml: String,
    /// Options that have no place in the file, and why.
    pub notes: Vec<String>,
}

/// Why a line could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConvertError {
    #[error("unknown option `{option}`{}", near.as_ref().map(|n| format!("; did you mean `{n}`?")).unwrap_or_default())]
    Unknown { option: String, near: Option<String> },
    #[error("the option `{0}` needs a value")]
    NoValue(String),
    #[error("the line has no image")]
    NoImage,
    #[error("the line is not `docker run …` or `docker create …`")]
    NotRun,
    #[error("invalid command line: {0}")]
    Words(String),
    #[error("this is not the output of `docker inspect` for one container")]
    NotContainer,
}

/// Converts the arguments of a `docker run` command to a Compose file; `docker run` itself is optional.
///
/// # Errors
/// The arguments are not a valid `docker run` command.
pub fn convert(words: &[String]) -> Result<Converted, ConvertError> {
    let mut words = words.iter().map(String::as_str).peekable();
    let is_verb = |word: &&str| matches!(*word, "run" | "create");
    if words.next_if(|word| matches!(*word, "docker" | "podman")).is_some() {
        words.next_if_eq(&"container");
        words.next_if(is_verb).ok_or(ConvertError::NotRun)?;
    } else {
        words.next_if(is_verb);
    }
    let mut made = Draft::default();
    while let Some(word) = words.next_if(|word| word.starts_with('-') && *word != "-") {
        if word == "--" {
            break;
        }
        if let Some(long) = word.strip_prefix("--") {
            let (name, value) = split_optional(long, '=');
            let flag = flags::long(name).ok_or_else(|| ConvertError::Unknown {
                option: format!("--{name}"),
                near: flags::near(name),
            })?;
            let value =
                value.or_else(|| if flag.takes_value { words.next() } else { Some("true") });
            made.option(flag, value.ok_or_else(|| ConvertError::NoValue(format!("--{name}")))?);
        } else {
            let mut rest = &word[1..];
            while let Some(letter) = rest.chars().next() {
                rest = &rest[letter.len_utf8()..];
                let flag = flags::short(letter).ok_or_else(|| ConvertError::Unknown {
                    option: format!("-{letter}"),
                    near: None,
                })?;
                if !flag.takes_value {
                    made.option(flag, "true");
                    continue;
                }
                let value = if rest.is_empty() {
                    words.next().ok_or_else(|| ConvertError::NoValue(format!("-{letter}")))?
                } else {
                    rest.trim_start_matches('=')
                };
                made.option(flag, value);
                break;
            }
        }
    }
    let image = words.next().ok_or(ConvertError::NoImage)?;
    made.set("image", text(image));
    let command: Vec<Value> = words.map(text).collect();
    if !command.is_empty() {
        made.set("command", list(command));
    }
    Ok(made.finish(image))
}

#[derive(Default)]
struct Draft {
    service: Map,
    name: Option<String>,
    volumes: Vec<String>,
    /// The volumes are not named after the stack, so that the container's data is reused.
    keeps_volume_names: bool,
    networks: Vec<String>,
    aliases: Vec<String>,
    notes: Vec<String>,
}

impl Draft {
    fn option(&mut self, flag: &Flag, value: &str) {
        match flag.to {
            ComposeTarget::Text(key) => self.set(key, text(value)),
            ComposeTarget::Bool(key) => self.set(key, Value::Bool(value != "false")),
            // `docker run` takes the values literally.
            ComposeTarget::Item(key @ "env_file") => {
                self.push(key, map([("path", text(value)), ("format", text("raw"))]));
            }
            ComposeTarget::Item(key) => self.push(key, text(value)),
            ComposeTarget::Under(outer, inner) => self.set_under(outer, inner, text(value)),
            ComposeTarget::Nothing(reason) => {
                self.notes.push(format!("--{} is left out: {reason}", flag.name));
            }
            ComposeTarget::Name => self.name = Some(value.to_owned()),
            ComposeTarget::Volume => self.volume(value),
            ComposeTarget::Mount => self.mount(value),
            ComposeTarget::Network => self.network(value),
            ComposeTarget::Alias => self.aliases.push(value.to_owned()),
            ComposeTarget::Seconds(key) => self.set(key, text(&format!("{value}s"))),
            ComposeTarget::Retries => self.set_under("healthcheck", "retries", number(value)),
            ComposeTarget::NoHealth => self.set_under("healthcheck", "disable", Value::Bool(true)),
            ComposeTarget::Ulimit => self.ulimit(value),
            ComposeTarget::Int(key) => self.set(key, number(value)),
            ComposeTarget::Gpus if value == "all" => self.set("gpus", text(value)),
            ComposeTarget::Gpus => self.set("gpus", list(vec![Value::Map(gpu_request(value))])),
            ComposeTarget::LogOption => {
                let (key, value) = value.split_once('=').unwrap_or((value, ""));
                let options = under(under(&mut self.service, "logging"), "options");
                options.insert(key.into(), entry(text(value)));
            }
        }
    }

    fn set(&mut self, key: &str, value: Value) {
        self.service.insert(key.into(), entry(value));
    }

    fn set_under(&mut self, outer: &str, key: &str, value: Value) {
        under(&mut self.service, outer).insert(key.into(), entry(value));
    }

    fn push(&mut self, key: &str, value: Value) {
        push(&mut self.service, key, value);
    }

    fn volume(&mut self, value: &str) {
        if let Ok(parts) = crate::quantity::volume::parse(value)
            && !parts.source.is_empty()
            && !crate::quantity::volume::is_path(&parts.source)
        {
            self.volumes.push(parts.source);
        }
        self.push("volumes", text(value));
    }

    /// `type=volume,source=x,target=/y,readonly`
    fn mount(&mut self, value: &str) {
        let mut long = Map::new();
        long.insert("type".into(), entry(text("volume")));
        for part in value.split(',') {
            let (key, given) = part.split_once('=').unwrap_or((part, "true"));
            let (outer, key, value) = match key {
                "type" => (None, "type", text(given)),
                "source" | "src" => (None, "source", text(given)),
                "target" | "dst" | "destination" => (None, "target", text(given)),
                "readonly" | "ro" => {
                    (None, "read_only", Value::Bool(given != "false" && given != "0"))
                }
                "bind-propagation" => (Some("bind"), "propagation", text(given)),
                "volume-nocopy" => (Some("volume"), "nocopy", Value::Bool(given != "false")),
                "volume-subpath" => (Some("volume"), "subpath", text(given)),
                "tmpfs-size" => (Some("tmpfs"), "size", text(given)),
                "tmpfs-mode" => (Some("tmpfs"), "mode", text(given)),
                _ => {
                    self.notes.push(format!("`{part}` of --mount is left out"));
                    continue;
                }
            };
            let place = if let Some(outer) = outer { under(&mut long, outer) } else { &mut long };
            place.insert(key.into(), entry(value));
        }
        let get = |key: &str| long.get(key).and_then(|e| e.node.as_str()).unwrap_or("");
        if get("type") == "volume" && !get("source").is_empty() {
            self.volumes.push(get("source").to_owned());
        }
        self.push("volumes", Value::Map(long));
    }

    fn network(&mut self, value: &str) {
        match value.split(',').find_map(|part| part.strip_prefix("name=")).unwrap_or(value) {
            name @ ("host" | "none") => self.set("network_mode", text(name)),
            "bridge" | "default" => {}
            name => self.networks.push(name.to_owned()),
        }
    }

    fn ulimit(&mut self, value: &str) {
        let Some((name, limits)) = value.split_once('=') else { return };
        let value = match limits.split_once(':') {
            Some((soft, hard)) => map([("soft", number(soft)), ("hard", number(hard))]),
            None => number(limits),
        };
        self.set_under("ulimits", name, value);
    }

    fn finish(mut self, image: &str) -> Converted {
        let aliases = map([("aliases", list(self.aliases.iter().map(|a| text(a)).collect()))]);
        let usage = if self.aliases.is_empty() { Value::Null } else { aliases };
        section(&mut self.service, "networks", &self.networks, |_| usage.clone());
        let mut file = Map::new();
        let name = name_of(self.name.as_deref().unwrap_or(image));
        under(&mut file, "services").insert(name.into(), entry(Value::Map(self.service)));
        section(&mut file, "networks", &self.networks, |_| map([("external", Value::Bool(true))]));
        section(&mut file, "volumes", &self.volumes, |name| {
            if self.keeps_volume_names { map([("name", text(name))]) } else { map([]) }
        });
        Converted { yaml: to_yaml(file), notes: self.notes }
    }
}

fn section(parent: &mut Map, name: &str, keys: &[String], value: impl Fn(&str) -> Value) {
    for key in keys {
        under(parent, name).insert(key.into(), entry(value(key)));
    }
}

/// The mapping under this key, which is added if it is missing.
fn under<'m>(parent: &'m mut Map, key: &str) -> &'m mut Map {
    let slot = parent.entry(key.into()).or_insert_with(|| entry(map([])));
    slot.node.as_map_mut().expect("no option gives this key a value of another type")
}

fn push(parent: &mut Map, key: &str, value: Value) {
    let slot = parent.entry(key.into()).or_insert_with(|| entry(list(Vec::new())));
    if let Value::List(items) = &mut slot.node.value {
        items.push(node(value));
    }
}

fn to_yaml(file: Map) -> String {
    // The values are literal and must not be interpolated.
    let mut root = node(Value::Map(file));
    crate::document::escape(&mut root);
    emit(&root)
}

/// `2`, `count=2`, `"device=0,1"`, `driver=nvidia,capabilities=utility`.
fn gpu_request(value: &str) -> Map {
    let mut request = Map::new();
    let mut key = "count";
    for part in value.trim_matches(['"', '\'']).split(',') {
        let (name, value) = part.split_once('=').unzip();
        key = match name {
            Some("device") => "device_ids",
            Some(name @ ("capabilities" | "driver")) => name,
            Some(_) => "count",
            // A further value of the same key.
            None => key,
        };
        let value = value.unwrap_or(part);
        if key == "count" || key == "driver" {
            request.insert(key.into(), entry(text(value)));
        } else {
            push(&mut request, key, text(value));
        }
    }
    request
}

/// The last part of an image's name, as the name of a service.
fn name_of(image: &str) -> String {
    let last = image.rsplit('/').next().unwrap_or(image);
    let name = last.split([':', '@']).next().unwrap_or("");
    let fine = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let name: String = name.chars().filter(|&c| fine(c)).collect();
    if name.is_empty() { "app".to_owned() } else { name }
}

fn text(value: &str) -> Value {
    Value::Str(value.into())
}

fn number(value: &str) -> Value {
    value.parse().map_or_else(|_| text(value), Value::Int)
}

fn map<const N: usize>(entries: [(&str, Value); N]) -> Value {
    map_of(entries, Span::default())
}

fn list(values: Vec<Value>) -> Value {
    Value::List(values.into_iter().map(node).collect())
}

fn node(value: Value) -> Node {
    Node::new(value, Span::default())
}

fn entry(value: Value) -> MapEntry {
    MapEntry { key: Span::default(), node: node(value) }
}

#[cfg(test)]
mod tests;
