//! Mappings that may be written as lists: labels, variables, hosts.

use super::{Canon, Expected, Invalid, Outcome, scalars, wrong_type};
use crate::path::KeyPath;
use crate::problem::Report;
use crate::schema::{Bare, TEXT, WORD};
use crate::yaml::{Map, MapEntry, Mark, Node, Value};

impl Canon<'_> {
    pub(super) fn pairs(&mut self, node: &mut Node, bare: Bare, path: &KeyPath<'_>) -> Outcome {
        const ALLOWED: &str = "a mapping (`key: value`) or a list of `key=value`";
        match &mut node.value {
            Value::Map(map) => {
                for (key, entry) in map.iter_mut() {
                    if key.is_empty() {
                        self.error(entry.key, path, "a key is empty");
                    }
                    if let Err(invalid) = self.pair_value(&mut entry.node, bare, &path.key(key)) {
                        self.reject(&mut entry.node, invalid, &path.key(key));
                    }
                }
            }
            Value::List(items) => {
                let mut map = Map::with_capacity(items.len());
                for (index, item) in items.iter_mut().enumerate() {
                    if let Err(invalid) = self.pair_item(item, bare, &mut map, &path.index(index)) {
                        self.reject(item, invalid, &path.index(index));
                    }
                }
                node.value = Value::Map(map);
            }
            _ => return wrong_type(Expected::Pairs, ALLOWED),
        }
        Ok(())
    }

    fn pair_value(&mut self, node: &mut Node, bare: Bare, path: &KeyPath<'_>) -> Outcome {
        let stays_null = node.value == Value::Null && bare == Bare::Null;
        if node.mark == Mark::Reset || node.as_str().is_some() || stays_null {
            return Ok(());
        }
        let Some(mut text) = node.scalar_text() else {
            return wrong_type(Expected::Text, "a string, number, boolean or nothing");
        };
        let written = self.sources.text(node.span);
        let is_numeral = written.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c));
        match node.as_float() {
            Some(number) if !number.is_finite() => text = written.to_owned(),
            Some(_) if is_numeral && written != text => {
                let message = format!("`{written}` is a number in YAML and becomes `{text}`");
                self.warn(node.span, path, message)
                    .help(format!("to keep it, quote it: \"{written}\""));
            }
            _ => {}
        }
        node.value = Value::text(text);
        Ok(())
    }

    fn pair_item(&mut self, item: &Node, bare: Bare, map: &mut Map, path: &KeyPath<'_>) -> Outcome {
        let Node { span, mark, .. } = *item;
        if mark == Mark::Reset {
            return Ok(());
        }
        if let Value::Map(one) = &item.value {
            let help = one.first().map(|(key, entry)| {
                let value = entry.node.scalar_text().unwrap_or_default();
                format!("write `- {key}={value}`, or leave out the `-` of every entry")
            });
            return Err(Invalid::new("this is a mapping in a list", "`key=value`").help(help));
        }
        let text = scalars::text(item, "a string `key=value`")?;
        let (key, value) = match text.split_once('=') {
            Some((key, value)) => (key, Value::text(value)),
            None if bare == Bare::Null => (text, Value::Null),
            None => (text, Value::text("")),
        };
        let node = Node { value, span, mark };
        if key.is_empty() {
            // The remainder of `- ${LABEL}` when the variable is empty.
            let message = format!("`{text}` has no name and is left out");
            self.warn(span, path, message).allowed("`key=value`");
        } else if let Some(earlier) = map.insert(key.into(), MapEntry { key: span, node }) {
            let message = format!("`{key}` is given twice; this one counts");
            self.warn(span, path, message).related(earlier.key, "first here");
        }
        Ok(())
    }

    pub(super) fn hosts(&mut self, node: &mut Node, path: &KeyPath<'_>) -> Outcome {
        const ALLOWED: &str = "a mapping `name: address` or a list of `name:address`";
        let mut hosts = Vec::new();
        match &mut node.value {
            Value::Map(map) => {
                for (name, entry) in map.iter_mut() {
                    let path = path.key(name);
                    match &mut entry.node.value {
                        Value::Null => {}
                        Value::List(addresses) => {
                            for (index, address) in addresses.iter_mut().enumerate() {
                                self.form(address, &TEXT, &path.index(index));
                                hosts.extend(host(name, address));
                            }
                        }
                        _ => {
                            self.form(&mut entry.node, &WORD, &path);
                            hosts.extend(host(name, &entry.node));
                        }
                    }
                }
                hosts.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
            }
            Value::List(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    let path = path.index(index);
                    self.form(item, &TEXT, &path);
                    let Value::Str(text) = &item.value else { continue };
                    if let Some((name, address)) = text.split_once(['=', ':']) {
                        hosts.extend(host(name, &Node::text(address, item.span)));
                    } else {
                        self.error(item.span, path, format!("`{text}` has no address"))
                            .allowed("`name:address` or `name=address`");
                    }
                }
            }
            _ => return wrong_type(Expected::Other, ALLOWED),
        }
        node.value = Value::List(hosts);
        Ok(())
    }
}

/// `name:address`, IPv6 addresses without brackets.
fn host(name: &str, address: &Node) -> Option<Node> {
    let text = address.as_str()?;
    let bare = text.strip_prefix('[').and_then(|t| t.strip_suffix(']')).unwrap_or(text);
    Some(Node::text(format!("{name}:{bare}"), address.span))
}
