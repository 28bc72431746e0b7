//! The normalised document: canonical form, without empty values.

use std::sync::OnceLock;

use crate::schema::service::SERVICE_SHAPE;
use crate::schema::{Shape, ValueKind, top};
use crate::yaml::emit::emit;
use crate::yaml::{Map, MapEntry, Node, Value};

/// A Compose file that describes the stack; reads back to the same stack.
///
/// Normalised lazily, because most callers only deploy the stack.
#[derive(Clone, Debug)]
pub struct Document {
    merged: Node,
    name: String,
    root: OnceLock<Node>,
}

impl PartialEq for Document {
    fn eq(&self, other: &Document) -> bool {
        self.root() == other.root()
    }
}

impl Document {
    /// As YAML.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        emit(self.root())
    }

    /// As JSON.
    #[must_use]
    pub fn to_json(&self) -> serde_json::Value {
        self.root().to_json()
    }

    /// The tree.
    #[must_use]
    pub fn root(&self) -> &Node {
        self.root.get_or_init(|| normal(self.merged.clone(), &self.name))
    }
}

/// True when a network, volume, secret or config is not the stack's own.
#[must_use]
pub fn is_external(node: &Node) -> bool {
    node.flag("external")
}

/// The document of a merged tree.
pub(crate) fn document(merged: Node, name: &str) -> Document {
    Document { merged, name: name.to_owned(), root: OnceLock::new() }
}

/// Like [`document`], but normalises eagerly, which avoids a copy.
pub(crate) fn shown(merged: Node, name: &str) -> Document {
    let root = normal(merged, name);
    let merged = Node::new(Value::Null, root.span);
    Document { merged, name: name.to_owned(), root: OnceLock::from(root) }
}

/// Cleans the merged tree of a stack: sorted keys, `$` doubled, empty values left out.
fn normal(mut file: Node, name: &str) -> Node {
    for section in ["networks", "volumes", "secrets", "configs"] {
        name_external(&mut file, section);
    }
    tidy(&mut file, &top::FILE);
    if let Some(map) = file.as_map_mut() {
        map.sort_keys();
        let span = map.first().map(|(_, e)| e.key).unwrap_or_default();
        if map.contains_key("name") {
            map.insert("name".into(), MapEntry::text(name, span));
        }
    }
    file
}

/// Empty network and volume definitions become `{}`; external ones get an explicit name.
fn name_external(file: &mut Node, section: &str) {
    for (key, entry) in file.map_mut(section).into_iter().flatten() {
        if entry.node.value == Value::Null {
            entry.node.value = Value::Map(Map::new());
        }
        let lacks_name = is_external(&entry.node) && entry.node.filled("name").is_none();
        if lacks_name && let Some(thing) = entry.node.as_map_mut() {
            thing.insert("name".into(), MapEntry::text(key.clone(), entry.key));
        }
    }
}

fn tidy(node: &mut Node, kind: &'static ValueKind) {
    use ValueKind::{List, Named, Nullable, Object, OneOrMore, Pairs, Set, Short};
    match (kind, &mut node.value) {
        (Object(shape), Value::Map(map)) => object(map, shape),
        (Nullable(inner) | Short(_, inner), _) => tidy(node, inner),
        (List(item) | Set(item) | OneOrMore(item), Value::List(items)) => {
            items.iter_mut().for_each(|n| tidy(n, item));
        }
        (ValueKind::Map(item) | Named(item), Value::Map(map)) => {
            map.values_mut().for_each(|e| tidy(&mut e.node, item));
            map.sort_keys();
        }
        (Pairs(_), Value::Map(map)) => {
            map.sort_keys();
            escape(node);
        }
        _ => escape(node),
    }
}

fn object(map: &mut Map, shape: &'static Shape) {
    if let Some(entry) = map.get_mut("depends_on") {
        // Before it is sorted: the order is the user's.
        shorten(&mut entry.node);
    }
    for (key, entry) in map.iter_mut() {
        tidy(&mut entry.node, shape.field(key).map_or(&ValueKind::Any, |field| field.kind));
    }
    map.retain(|key, entry| {
        let needed = shape.required.contains(&key.as_str()) && entry.node.value != Value::Null;
        needed || is_significant(key, entry, shape)
    });
    map.sort_keys();
}

/// `depends_on` as the list that it was, where every condition is the usual one.
fn shorten(node: &mut Node) {
    let Some(map) = node.as_map() else { return };
    let usual = |n: &Node| {
        n.as_map().is_some_and(|m| m.len() == 1) && n.str("condition") == Some("service_started")
    };
    if map.values().all(|e| usual(&e.node)) {
        let names = map.iter().map(|(name, e)| Node::text(name.clone(), e.key)).collect();
        node.value = Value::List(names);
    }
}

fn is_significant(key: &str, entry: &MapEntry, shape: &'static Shape) -> bool {
    let Some(field) = shape.field(key) else { return true };
    match &entry.node.value {
        Value::Null => false,
        _ if field.keep_empty => true,
        Value::Bool(false) | Value::Int(0) => false,
        Value::Str(text) if text == "0s" => !matches!(field.kind, ValueKind::Duration),
        _ => !entry.node.is_empty(),
    }
}

/// Whether this key of a service is present and survives normalisation.
pub(crate) fn is_kept(service: &Node, key: &str) -> bool {
    let Some(entry) = service.as_map().and_then(|map| map.get(key)) else { return false };
    let mut entry = entry.clone();
    if let Some(field) = SERVICE_SHAPE.field(key) {
        tidy(&mut entry.node, field.kind);
    }
    is_significant(key, &entry, &SERVICE_SHAPE)
}

/// Doubles every `$`, so that reading the document fills in nothing.
pub(crate) fn escape(node: &mut Node) {
    match &mut node.value {
        Value::Str(text) if text.contains('$') => *text = text.replace('$', "$$").into(),
        Value::List(items) => items.iter_mut().for_each(escape),
        Value::Map(map) => map.values_mut().for_each(|e| escape(&mut e.node)),
        _ => {}
    }
}
