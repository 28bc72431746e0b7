//! `extends`: a service inherits the definition of another.

use crate::nearest::did_you_mean;
use crate::path::{KeyPath, parent};
use crate::problem::Report;
use crate::schema::service::SERVICE;
use crate::yaml::Node;

use super::{FileContext, Loader};

/// Services that extend one another, one after the other.
const MAX_DEPTH: usize = 64;

impl Loader<'_> {
    /// Resolves `extends` of every service of `tree`, which is the file at `path`.
    pub(super) fn extend_services(&mut self, tree: &mut Node, path: &str, place: &FileContext) {
        let heirs = tree.entries("services").filter(|(_, it)| it.node.get("extends").is_some());
        for name in Vec::from_iter(heirs.map(|(name, _)| name.clone())) {
            self.extend_one(tree, path, &name, place, &mut Vec::new());
        }
    }

    fn extend_one(
        &mut self,
        tree: &mut Node,
        file: &str,
        name: &str,
        place: &FileContext,
        trail: &mut Vec<(String, String)>,
    ) {
        let Some(service) = service_mut(tree, name) else { return };
        let Some(extends) = service.remove("extends") else { return };
        let services = KeyPath::Root.key("services");
        let own = services.key(name);
        let own = own.key("extends");
        let span = extends.node.span;
        let Some(other) = extends.node.str("service").map(str::to_owned) else { return };
        trail.push((file.to_owned(), name.to_owned()));
        if trail.len() > MAX_DEPTH {
            let message = format!("`extends` is nested more than {MAX_DEPTH} levels deep");
            self.problems.error(span, own, message);
            return;
        }
        let from = extends.node.str("file").unwrap_or(file);
        if trail.contains(&(from.to_owned(), other.clone())) {
            let cycle: Vec<&str> = trail.iter().map(|(_, name)| name.as_str()).collect();
            let message = format!("`extends` cycle: {} -> {other}", cycle.join(" -> "));
            self.problems.error(span, own, message);
            return;
        }
        let mut foreign;
        let home = if from == file {
            self.extend_one(tree, file, &other, place, trail);
            &*tree
        } else {
            let there =
                FileContext { dir: parent(from).to_owned(), is_foreign: true, ..place.clone() };
            foreign = self.foreign(from, &extends.node, &own, &there);
            let Some(foreign) = &mut foreign else { return };
            self.extend_one(foreign, from, &other, &there, trail);
            foreign
        };
        let Some(base) = find(home, &other).cloned() else {
            let mut names = Vec::from_iter(home.entries("services").map(|(name, _)| name.as_str()));
            names.retain(|it| from != file || *it != name);
            names.sort_unstable();
            let problem = self.problems.error(span, own, format!("undefined service `{other}`"));
            problem
                .allowed(names.join(", "))
                .help(did_you_mean(&other, names).unwrap_or_else(|| {
                format!(
                    "if another file has it, name that: `extends: {{file: FILE, service: {other}}}`"
                )
            }));
            return;
        };
        let Some(service) = service_mut(tree, name) else { return };
        let over = std::mem::replace(service, base);
        self.merger.inherit(service, over, &SERVICE);
    }

    /// The tree of another file, in its one form.
    fn foreign(
        &mut self,
        path: &str,
        extends: &Node,
        key: &KeyPath<'_>,
        place: &FileContext,
    ) -> Option<Node> {
        if let Some(tree) = self.trees.get(path) {
            return Some(tree.clone());
        }
        let span = extends.get("file").map_or(extends.span, |n| n.span);
        let bytes = self.named_file(path, span, key)?;
        let mut tree = self.tree(path, &bytes, place)?;
        self.form(&mut tree, place);
        self.trees.insert(path.to_owned(), tree.clone());
        Some(tree)
    }
}

fn service_mut<'n>(tree: &'n mut Node, name: &str) -> Option<&'n mut Node> {
    tree.get_mut("services")?.get_mut(name)
}

fn find<'n>(tree: &'n Node, name: &str) -> Option<&'n Node> {
    tree.get("services")?.as_map()?.get(name).map(|e| &e.node)
}
