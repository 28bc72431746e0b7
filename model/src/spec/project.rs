//! Which names of data a stack's files have left to the checkout or to the stack's name. Ours.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Mount, ServiceSpec};

/// What the specs of a request no longer show, because their paths and names are complete.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Project {
    /// Where relative paths started.
    pub directory: String,
    /// By service: the targets of the bind mounts whose source was relative.
    pub relative_mounts: BTreeMap<String, BTreeSet<String>>,
    /// The volumes that have a `name:`.
    pub named_volumes: BTreeSet<String>,
    /// Relative paths that are in this directory from now on, wherever the stack has had them.
    pub relocated: BTreeSet<String>,
    /// The services of inactive profiles. `prune=orphans` spares them.
    pub inactive_services: BTreeSet<String>,
}

impl Project {
    /// The path as `./data` or `../data`, which is the same in every checkout.
    #[must_use]
    pub fn relative(&self, path: &str) -> String {
        let path = self.absolute(path);
        let mut above = Path::new(&self.directory).ancestors().enumerate();
        let found =
            above.find_map(|(up, base)| Some((up, Path::new(&path).strip_prefix(base).ok()?)));
        let Some((up, rest)) = found else { return path };
        let mut parts = if up == 0 { vec!["."] } else { vec![".."; up] };
        parts.extend(rest.iter().filter_map(|it| it.to_str()));
        parts.join("/")
    }

    /// The path in this checkout.
    #[must_use]
    pub fn absolute(&self, path: &str) -> String {
        let joined = super::resolve_dots(&Path::new(&self.directory).join(path));
        joined.to_string_lossy().replace(std::path::MAIN_SEPARATOR, "/")
    }

    /// The mount's source as a relative path, if the files have it so.
    #[must_use]
    pub fn relative_source(&self, service: &str, mount: &Mount) -> Option<String> {
        let is_relative = self.relative_mounts.get(service)?.contains(&mount.target);
        (is_relative && mount.r#type == "bind").then(|| self.relative(&mount.source))
    }

    /// The mounts with a relative source, each with that source.
    pub fn mounts_of<'a>(
        &'a self,
        services: &'a mut [ServiceSpec],
    ) -> impl Iterator<Item = (String, &'a mut Mount)> {
        services.iter_mut().flat_map(move |ServiceSpec { name, task_template, .. }| {
            let mounts = task_template.container_spec.iter_mut().flat_map(|it| &mut it.mounts);
            mounts.filter_map(move |mount| Some((self.relative_source(name, mount)?, mount)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_has_one_relative_path() {
        let project = Project { directory: "/srv/shop".to_owned(), ..Project::default() };
        for (path, relative) in [
            ("data/", "./data"),
            ("/srv/shop/a/../data", "./data"),
            ("/srv/shop", "."),
            ("/srv/shop2", "../shop2"),
            ("/data", "../../data"),
        ] {
            assert_eq!(project.relative(path), relative);
            assert_eq!(project.absolute(relative), project.absolute(path));
        }
    }
}
