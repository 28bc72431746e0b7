//! The entries of a mapping, in source order and indexed by key.

use std::ops::Index;

use indexmap::{IndexMap, map};

use super::{MapEntry, Text};

/// A mapping with string keys. Equal when the same keys have the same entries, in whatever order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Map(IndexMap<Text, MapEntry>);

impl Map {
    #[must_use]
    pub fn new() -> Map {
        Map::default()
    }

    #[must_use]
    pub fn with_capacity(entries: usize) -> Map {
        Map(IndexMap::with_capacity(entries))
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[must_use]
    pub fn contains_key(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    #[must_use]
    pub fn get(&self, key: &str) -> Option<&MapEntry> {
        self.0.get(key)
    }

    pub fn get_mut(&mut self, key: &str) -> Option<&mut MapEntry> {
        self.0.get_mut(key)
    }

    #[must_use]
    pub fn first(&self) -> Option<(&Text, &MapEntry)> {
        self.0.first()
    }

    /// Inserts an entry. An existing one is replaced in place and returned.
    pub fn insert(&mut self, key: impl Into<Text>, entry: MapEntry) -> Option<MapEntry> {
        self.0.insert(key.into(), entry)
    }

    pub fn get_or_insert_with(
        &mut self,
        key: &str,
        make: impl FnOnce() -> MapEntry,
    ) -> &mut MapEntry {
        self.0.entry(key.into()).or_insert_with(make)
    }

    /// Takes an entry out; those behind it move up.
    pub fn shift_remove(&mut self, key: &str) -> Option<MapEntry> {
        self.0.shift_remove(key)
    }

    pub fn retain(&mut self, keep: impl FnMut(&Text, &mut MapEntry) -> bool) {
        self.0.retain(keep);
    }

    pub fn sort_keys(&mut self) {
        self.0.sort_keys();
    }

    #[must_use]
    pub fn iter(&self) -> map::Iter<'_, Text, MapEntry> {
        self.0.iter()
    }

    pub fn iter_mut(&mut self) -> map::IterMut<'_, Text, MapEntry> {
        self.0.iter_mut()
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(Text::as_str)
    }

    pub fn values(&self) -> impl Iterator<Item = &MapEntry> {
        self.0.values()
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut MapEntry> {
        self.0.values_mut()
    }
}

impl Index<&str> for Map {
    type Output = MapEntry;

    /// # Panics
    /// It does not exist.
    fn index(&self, key: &str) -> &MapEntry {
        &self.0[key]
    }
}

impl<K: Into<Text>> FromIterator<(K, MapEntry)> for Map {
    fn from_iter<I: IntoIterator<Item = (K, MapEntry)>>(entries: I) -> Map {
        Map(entries.into_iter().map(|(key, entry)| (key.into(), entry)).collect())
    }
}

impl<K: Into<Text>> Extend<(K, MapEntry)> for Map {
    fn extend<I: IntoIterator<Item = (K, MapEntry)>>(&mut self, entries: I) {
        self.0.extend(entries.into_iter().map(|(key, entry)| (key.into(), entry)));
    }
}

impl IntoIterator for Map {
    type Item = (Text, MapEntry);
    type IntoIter = map::IntoIter<Text, MapEntry>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'m> IntoIterator for &'m Map {
    type Item = (&'m Text, &'m MapEntry);
    type IntoIter = map::Iter<'m, Text, MapEntry>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<'m> IntoIterator for &'m mut Map {
    type Item = (&'m Text, &'m mut MapEntry);
    type IntoIter = map::IterMut<'m, Text, MapEntry>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter_mut()
    }
}
