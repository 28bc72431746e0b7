//! Checks `x-probes` by the rules of the labels that it becomes.

use super::Check;
use crate::path::KeyPath;
use crate::problem::Report;
use crate::schema::probes::PROBES;
use crate::spec::probes::labels_of;
use crate::yaml::Node;

impl Check<'_> {
    pub(super) fn probes(&mut self, service: &Node, path: &KeyPath<'_>) {
        // As an unknown extension it would be ignored without a word.
        if let Some((_, entry)) = service.entries("deploy").find(|(key, _)| *key == "x-probes")
            && PROBES.shares_key_with(&entry.node)
        {
            let message = "`x-probes` does not belong under `deploy`";
            self.error(entry.key, path.key("deploy").key("x-probes"), message)
                .help("did you mean `x-probes` beside `image`?");
        }
        for (kind, entry) in service.entries("x-probes") {
            self.probe(kind, &entry.node, &path.key("x-probes").key(kind));
        }
    }

    fn probe(&mut self, kind: &str, probe: &Node, path: &KeyPath<'_>) {
        // A key or a value that was refused is missing here, which is not a second mistake.
        let place = path.to_string();
        if self.problems.iter().any(|problem| problem.path.starts_with(&place)) {
            return;
        }
        let labels = labels_of(kind, probe);
        if labels.is_empty() {
            self.error(probe.span, path, format!("the {kind} probe has nothing to check"))
                .help("add `http`, `tcp` or `grpc` with a port");
        } else if let Err(error) = model::probe::parse(&labels) {
            let key = error.key.split_once('.').map_or("", |(_, key)| key);
            let span = probe.get(key).map_or(probe.span, |node| node.span);
            self.error(span, path.key(key), error.message).help(error.help);
        }
    }
}
