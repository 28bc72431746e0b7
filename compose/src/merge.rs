//! Merges one tree into another: several files, an extended service, an included file.
//!
//! Both trees are in canonical form already (see [`crate::canon`]), so that ports meet ports and
//! mounts meet mounts. The docker CLI and Compose differ in a few rules, above all in whether an
//! empty value overrides another. `!reset` and `!override` work with both.

use std::collections::{BTreeMap, BTreeSet};

use crate::path::absolute;
use crate::schema::{ANY, Bare, Merge, Short, ValueKind};
use crate::yaml::{Map, MapEntry, Mark, Node, Value};

/// Merges by the rules of one of the two programs.
#[derive(Default)]
pub struct Merger {
    pub as_compose: bool,
    /// The other program's rules might have given another result.
    pub is_ambiguous: bool,
}

impl Merger {
    /// Merges `over` into `base`, both of type `kind`.
    pub fn merge(&mut self, base: &mut Node, over: Node, kind: &'static ValueKind) {
        match (&mut base.value, over.value) {
            _ if over.mark == Mark::Reset => base.value = Value::Null,
            (_, value) if over.mark == Mark::Override => *base = Node::new(value, over.span),
            (Value::Map(under), Value::Map(above)) => self.maps(under, above, kind),
            (Value::List(under), Value::List(above)) => match kind {
                ValueKind::Set(_) | ValueKind::OneOrMore(_) => {
                    let mut there: BTreeSet<String> = under.iter().map(as_key).collect();
                    under.extend(above.into_iter().filter(|item| there.insert(as_key(item))));
                }
                _ => under.extend(above),
            },
            (_, value) => {
                let over = Node { value, span: over.span, mark: over.mark };
                if !over.is_empty() || over.as_str().is_some() && self.clears(base) {
                    *base = over;
                }
            }
        }
    }

    /// Merges a part of a file into what it extends or includes. Its `!reset` and `!override` stay,
    /// because they apply to earlier files too.
    pub fn inherit(&mut self, base: &mut Node, mut over: Node, kind: &'static ValueKind) {
        unmark(base);
        let marked = over.clone();
        over.mark = Mark::None;
        self.merge(base, over, kind);
        copy_marks(marked, base);
    }

    /// To be asked only where the rules differ.
    pub fn follows_compose(&mut self) -> bool {
        self.is_ambiguous = true;
        self.as_compose
    }

    /// Whether an empty value replaces this one.
    fn clears(&mut self, base: &Node) -> bool {
        !base.is_empty() && self.follows_compose()
    }

    fn maps(&mut self, under: &mut Map, above: Map, kind: &'static ValueKind) {
        for (key, entry) in above {
            let (inner, rule) = inside(kind, &key);
            if entry.node.mark == Mark::Reset {
                under.shift_remove(&key);
                continue;
            }
            match under.get_mut(&key) {
                None => {
                    let node = Node { mark: Mark::None, ..entry.node };
                    under.insert(key, MapEntry { key: entry.key, node });
                }
                Some(there) => {
                    self.one(&mut there.node, entry.node, inner, rule);
                    there.key = entry.key;
                }
            }
        }
    }

    fn one(&mut self, base: &mut Node, over: Node, kind: &'static ValueKind, rule: Merge) {
        match rule {
            _ if over.mark == Mark::Override => self.merge(base, over, kind),
            Merge::Replace if matches!(kind, ValueKind::Set(_)) && self.follows_compose() => {
                self.merge(base, over, kind);
            }
            // What `A: ""` means is settled after the merge, as for a single file.
            Merge::Variable if over.as_str() == Some("") => {}
            Merge::Replace | Merge::Variable if over.is_empty() && !self.clears(base) => {}
            Merge::Replace | Merge::Variable | Merge::Later => *base = over,
            Merge::Logging
                if base
                    .str("driver")
                    .zip(over.str("driver"))
                    .is_some_and(|(old, new)| old != new) =>
            {
                *base = over
            }
            Merge::Ports => self.ports(base, over),
            Merge::Mounts => {
                let target = |n: &Node| n.str("target").map(str::to_owned);
                keyed(base, over, |n| Some(absolute("/", n.str("target")?)), target);
            }
            Merge::ByPath(part) => {
                let path =
                    |n: &Node| Some(absolute("/", n.as_str()?.split(':').take(part + 1).last()?));
                keyed(base, over, path, |_| ());
            }
            Merge::FileUses => file_uses(base, over, !self.follows_compose()),
            Merge::Health
                if over.get("test").is_some()
                    && base.flag("disable")
                    && !self.follows_compose() =>
            {
                base.remove("disable");
                self.merge(base, over, kind);
            }
            Merge::Health if over.get("test").is_none() && over.flag("disable") => *base = over,
            Merge::Definition
                if base.flag("external") != over.flag("external") && !over.is_empty() =>
            {
                self.definition(base, over, kind);
            }
            Merge::Deep | Merge::Logging | Merge::Health | Merge::Definition => {
                self.merge(base, over, kind);
            }
        }
    }

    /// Compose keeps a port open on each of its addresses. Beside one for all addresses it could not.
    fn ports(&mut self, base: &mut Node, over: Node) {
        let address = |it: &Node| {
            it.str("host_ip").filter(|it| !matches!(*it, "" | "0.0.0.0")).map(str::to_owned)
        };
        let all = || base.items().iter().chain(over.items());
        let open = BTreeSet::from_iter(all().filter(|it| address(it).is_none()).map(port_key));
        let by_address = all().any(|it| address(it).is_some()) && self.follows_compose();
        let key = |it: &Node| {
            let key = port_key(it);
            let address = address(it).filter(|_| by_address && !open.contains(&key));
            Some(key? + &address.unwrap_or_default())
        };
        keyed(base, over, key, |it| it.get("published").and_then(Node::as_int));
    }

    /// One of the two is external. Compose changes only what the later one sets.
    fn definition(&mut self, base: &mut Node, over: Node, kind: &'static ValueKind) {
        if !self.follows_compose() {
            *base = over;
            return;
        }
        if over.flag("external") {
            base.as_map_mut().into_iter().for_each(|it| it.retain(|key, _| key == "name"));
        }
        self.merge(base, over, kind);
    }
}

fn copy_marks(from: Node, to: &mut Node) {
    to.mark = from.mark;
    let (Value::Map(from), Value::Map(to)) = (from.value, &mut to.value) else { return };
    for (key, entry) in from {
        match to.get_mut(&key) {
            Some(there) => copy_marks(entry.node, &mut there.node),
            None if entry.node.mark == Mark::Reset => drop(to.insert(key, entry)),
            None => {}
        }
    }
}

/// Takes off marks that found nothing to reset or override.
pub fn unmark(node: &mut Node) {
    if node.mark == Mark::Reset {
        node.value = Value::Null;
    }
    node.mark = Mark::None;
    match &mut node.value {
        Value::List(items) => {
            items.retain(|n| n.mark != Mark::Reset);
            items.iter_mut().for_each(unmark);
        }
        Value::Map(map) => {
            if map.values().any(|e| e.node.mark == Mark::Reset) {
                map.retain(|_, e| e.node.mark != Mark::Reset);
            }
            map.values_mut().for_each(|e| unmark(&mut e.node));
        }
        _ => {}
    }
}

/// The identity of a list item.
fn as_key(item: &Node) -> String {
    item.to_json().to_string()
}

/// The identity of a port: the later one replaces the earlier. The address is not part of it, so
/// that a later file can restrict a port to an address.
fn port_key(node: &Node) -> Option<String> {
    let published = node.get("published").and_then(Node::as_int).unwrap_or(0);
    let target = node.get("target").and_then(Node::as_int).unwrap_or(0);
    let protocol = node.str("protocol").unwrap_or("tcp");
    Some(if published == 0 {
        format!("{target}/{protocol}")
    } else {
        format!("{published}:/{protocol}")
    })
}

/// Items of `over` replace those of `base` with the same key; the result is sorted by `order`.
fn keyed<O: Ord>(
    base: &mut Node,
    over: Node,
    key: impl Fn(&Node) -> Option<String>,
    order: impl Fn(&Node) -> O,
) {
    let (Value::List(items), Value::List(more)) = (&mut base.value, over.value) else { return };
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    for (at, item) in items.iter().enumerate() {
        if let Some(key) = key(item) {
            places.entry(key).or_insert(at);
        }
    }
    for item in more {
        let at = key(&item).map(|key| *places.entry(key).or_insert(items.len()));
        match at.and_then(|at| items.get_mut(at)) {
            Some(old) => *old = item,
            None => items.push(item),
        }
    }
    items.sort_by_key(|n| order(n));
}

/// A use replaces one with the same target. `by_source`, it replaces one of the same source too,
/// where both files use that source once.
fn file_uses(base: &mut Node, over: Node, by_source: bool) {
    let target = |n: &Node| n.str("target").or(n.str("source")).map(str::to_owned);
    let source = |n: &Node| n.str("source").map(str::to_owned);
    let (Value::List(items), Value::List(more)) = (&mut base.value, over.value) else { return };
    let uses = |list: &[Node]| {
        let mut uses: BTreeMap<Option<String>, usize> = BTreeMap::new();
        list.iter().for_each(|n| *uses.entry(source(n)).or_default() += 1);
        uses
    };
    let (before, after) = (uses(items), uses(&more));
    // The first index of each target and source; a replacement may move them.
    let mut targets: BTreeMap<Option<String>, usize> = BTreeMap::new();
    let mut sources: BTreeMap<Option<String>, usize> = BTreeMap::new();
    for (at, item) in items.iter().enumerate() {
        targets.entry(target(item)).or_insert(at);
        sources.entry(source(item)).or_insert(at);
    }
    for item in more {
        let name = source(&item);
        let only = by_source && before.get(&name) == Some(&1) && after.get(&name) == Some(&1);
        let place = targets.get(&target(&item)).or(sources.get(&name).filter(|_| only)).copied();
        let at = place.unwrap_or(items.len());
        targets.entry(target(&item)).or_insert(at);
        sources.entry(name).or_insert(at);
        match items.get_mut(at) {
            Some(old) => *old = item,
            None => items.push(item),
        }
    }
    items.sort_by_key(source);
}

/// The type and merge rule of the value under `key`.
fn inside(kind: &'static ValueKind, key: &str) -> (&'static ValueKind, Merge) {
    match kind {
        ValueKind::Object(shape) => {
            shape.field(key).map_or((&ANY, Merge::Deep), |field| (field.kind, field.merge))
        }
        ValueKind::Nullable(inner) | ValueKind::Short(_, inner) => inside(inner, key),
        ValueKind::Map(item) | ValueKind::Named(item) => (item, rule_of_item(item)),
        // In the docker CLI an empty variable leaves the earlier one, and an empty label does not.
        ValueKind::Pairs(Bare::Null) => (&ANY, Merge::Variable),
        ValueKind::Pairs(Bare::Empty) => (&ANY, Merge::Later),
        _ => (&ANY, Merge::Deep),
    }
}

/// A limit of one name is replaced as a whole.
fn rule_of_item(kind: &'static ValueKind) -> Merge {
    match kind {
        ValueKind::Short(Short::Ulimit, _) => Merge::Replace,
        ValueKind::WordOrEmpty => Merge::Later,
        ValueKind::Object(shape) | ValueKind::Nullable(ValueKind::Object(shape))
            if shape.field("external").is_some() =>
        {
            Merge::Definition
        }
        _ => Merge::Deep,
    }
}

#[cfg(test)]
mod tests;
