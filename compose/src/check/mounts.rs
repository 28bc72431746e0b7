//! Checks mounts: the required fields of each type, and conflicting targets.

use std::collections::BTreeMap;

use super::{Check, items, mappings};
use crate::path::{KeyPath, is_windows};
use crate::problem::Report;
use crate::source::Span;
use crate::yaml::Node;

/// Where each target was first used.
type Targets = BTreeMap<String, Span>;

impl Check<'_> {
    pub(super) fn mounts(&mut self, service: &Node, path: &KeyPath<'_>) {
        let mut taken = Targets::new();
        let key = path.key("volumes");
        for (index, mount) in mappings(service, "volumes") {
            let path = key.index(index);
            self.mount(mount, &path);
            if let Some((target, span)) = mount.located("target") {
                self.target(target, span, &path, &mut taken);
            }
        }
        let key = path.key("tmpfs");
        for (index, mount) in items(service, "tmpfs") {
            let target = mount.as_str().unwrap_or("").split(':').next().unwrap_or("");
            self.target(target, mount.span, &key.index(index), &mut taken);
        }
        for section in ["secrets", "configs"] {
            let mut taken = Targets::new();
            let key = path.key(section);
            for (index, usage) in items(service, section) {
                let target = usage.str("target").filter(|t| !t.is_empty());
                let Some(target) = target.or(usage.str("source")) else { continue };
                self.once(target, usage.span, &key.index(index), &mut taken);
            }
        }
    }

    fn target(&mut self, target: &str, span: Span, path: &KeyPath<'_>, taken: &mut Targets) {
        if target.is_empty() {
            self.warn(span, path, "the target is empty: the engine will refuse it");
        } else if !target.starts_with('/') && !is_windows(target) {
            self.refusal(span, path, format!("the target `{target}` is not absolute"))
                .help(format!("write `/{}`", target.trim().trim_start_matches('/')));
        } else if target == "/" {
            self.refusal(span, path, "nothing can be mounted on `/`");
        } else {
            self.once(target.trim_end_matches('/'), span, path, taken);
        }
    }

    fn once(&mut self, target: &str, span: Span, path: &KeyPath<'_>, taken: &mut Targets) {
        if let Some(&first) = taken.get(target) {
            let message = format!("something is mounted at `{target}` already");
            self.refusal(span, path, message).related(first, "first here");
        } else {
            taken.insert(target.to_owned(), span);
        }
    }

    fn mount(&mut self, mount: &Node, path: &KeyPath<'_>) {
        let Some(kind) = mount.str("type") else { return };
        let source = mount.str("source").unwrap_or("");
        let span = mount.span;
        let needs = matches!(kind, "bind" | "image" | "npipe" | "cluster");
        if needs && source.is_empty() {
            self.refusal(span, path, format!("a mount of type {kind} needs a `source`"));
        }
        if kind != "bind" && mount.flag("x-copy") {
            self.error(span, path, format!("`x-copy` is for bind mounts, not for the type {kind}"));
        }
        if kind == "tmpfs" && !source.is_empty() {
            self.refusal(span, path, "a mount of type tmpfs has no `source`");
        }
        if mount.as_map().is_some_and(|m| !m.contains_key("target")) {
            self.refusal(span, path, "the mount has no `target`");
        }
        for options in ["bind", "volume", "tmpfs", "image", "cluster"] {
            let own = options == kind
                || (options == "bind" && kind == "npipe")
                || (kind.is_empty() && options == "volume");
            // `docker compose config` writes `data:/data:z` so: a label, which is left out.
            let is_label = |given: &&Node| {
                (kind, options) == ("volume", "bind")
                    && given.as_map().is_some_and(|bind| bind.keys().eq(["selinux"]))
            };
            if !own && let Some(given) = mount.get(options).filter(|given| !is_label(given)) {
                let message = format!("`{options}` options cannot be used with the type {kind}");
                self.error(given.span, path.key(options), message);
            }
        }
    }
}
