//! `include`: other files that belong to the stack, each read relative to its own directory.

use crate::input::InputFile;
use crate::merge::unmark;
use crate::path::{KeyPath, absolute, parent};
use crate::problem::Report;
use crate::schema::top::FILE;
use crate::variables::layered;
use crate::yaml::{Map, MapEntry, Node, Value};

use super::{FileContext, Loader, PROJECT_NAME, empty_map, paths};

/// The sections whose entries may not be given by two included files differently.
const SECTIONS: [&str; 5] = ["services", "networks", "volumes", "secrets", "configs"];

impl Loader<'_> {
    /// `tree`, the file that was opened last, with the files that it includes.
    pub(super) fn with_included(&mut self, mut tree: Node, place: &FileContext) -> Node {
        let Some(include) = tree.remove("include") else { return tree };
        let key = KeyPath::Root.key("include");
        let mut whole = empty_map(include.node.span);
        for (index, item) in include.node.items().iter().enumerate() {
            // It has variables of its own, also for the files that it extends.
            let trees = std::mem::take(&mut self.trees);
            if let Some(other) = self.included(item, &key.index(index), place) {
                self.join(&mut whole, other);
            }
            self.trees = trees;
        }
        // The including file overrides the included ones.
        self.merger.inherit(&mut whole, tree, &FILE);
        whole
    }

    fn included(&mut self, item: &Node, key: &KeyPath<'_>, place: &FileContext) -> Option<Node> {
        let names = item.strings("path");
        let dir = item.str("project_directory").unwrap_or(parent(names.first()?)).to_owned();
        let (env_files, default) = (item.strings("env_file"), absolute(&dir, ".env"));
        let mut files = Vec::from_iter(env_files.iter().filter_map(|name| {
            Some(InputFile { name: name.clone(), bytes: self.named_file(name, item.span, key)? })
        }));
        if env_files.is_empty()
            && let Ok(bytes) = self.reader.read(&default)
        {
            files.push(InputFile { name: default, bytes });
        }
        // Those of the including file win, and so does its project's name.
        let mut variables =
            layered(&files, &place.variables, &mut |file, known| self.dotenv(file, known));
        if !place.variables.contains_key(PROJECT_NAME)
            && variables.contains_key(PROJECT_NAME)
            && self.merger.follows_compose()
        {
            variables.remove(PROJECT_NAME);
        }
        let place = FileContext { variables, dir, is_foreign: true, ..place.clone() };
        let mut whole: Option<Node> = None;
        for path in &names {
            if self.open.contains(path) {
                self.problems.error(item.span, key, format!("`{path}` includes itself"));
                return None;
            }
            let bytes = self.named_file(path, item.span, key)?;
            let tree = self.file(path, path, &bytes, &place)?;
            match &mut whole {
                Some(base) => self.merger.merge(base, tree, &FILE),
                None => whole = Some(tree),
            }
            whole.iter_mut().for_each(unmark);
        }
        paths::default_build_contexts(whole.as_mut()?, &place.dir);
        whole
    }

    /// Merges in another included file.
    fn join(&mut self, tree: &mut Node, mut other: Node) {
        let Some(map) = tree.as_map_mut() else { return };
        for section in SECTIONS {
            let Some(theirs) = other.remove(section) else { continue };
            match map.get_mut(section) {
                None => drop(map.insert(section.into(), theirs)),
                Some(ours) => self.join_section(section, ours, theirs),
            }
        }
    }

    fn join_section(&mut self, section: &str, ours: &mut MapEntry, theirs: MapEntry) {
        let Value::Map(theirs) = theirs.node.value else { return };
        if ours.node.value == Value::Null {
            ours.node.value = Value::Map(Map::new());
        }
        let Some(map) = ours.node.as_map_mut() else { return };
        for (name, entry) in theirs {
            let Some(own) = map.get(&name) else {
                map.insert(name, entry);
                continue;
            };
            if own.node.to_json() == entry.node.to_json()
                || own.node.is_empty() && entry.node.is_empty()
            {
                continue;
            }
            let path = KeyPath::Root.key(section);
            let message = format!("two included files define `{name}` differently");
            self.problems
                .error(own.key, path.key(&name), message)
                .related(entry.key, "the other one")
                .help(
                    "make them equal, rename one, or include both files as one: `include: [{path: [a.yml, b.yml]}]`",
                );
        }
    }
}
