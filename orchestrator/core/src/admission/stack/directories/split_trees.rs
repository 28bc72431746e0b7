//! Refuses a mount of a directory whose data has come to lie in several checkouts.

use std::collections::BTreeMap;
use std::path::Path;

use model::object::StackData;

use super::RelativeMount;
use crate::State;
use crate::volumes::stack_data::writes_directory;

/// `placed` has the node's path for each relative one. What a service has had before stays as it is.
pub(super) fn problems(
    state: &State,
    before: &StackData,
    mounts: &[RelativeMount<'_>],
    placed: &BTreeMap<String, String>,
) -> Vec<String> {
    let pairs = mounts.iter().flat_map(|outer| mounts.iter().map(move |inner| (outer, inner)));
    let found = pairs.filter(|it| writes_directory(it.1.mount)).filter_map(|(outer, inner)| {
        // The project's own directory holds more than data.
        Path::new(&outer.relative).file_name()?;
        let rest = Path::new(&inner.relative).strip_prefix(&outer.relative).ok()?;
        let (top, path) = (placed.get(&outer.relative)?, placed.get(&inner.relative)?);
        let (name, target) = (&outer.spec.name, Path::new(&outer.mount.target).join(rest));
        let is_seen = Path::new(top).join(rest) == Path::new(path)
            || outer.spec.task_template.mounts().any(|it| Path::new(&it.target) == target);
        let is_old = before.directories.contains_key(&inner.relative)
            && state
                .service_named(name)
                .is_some_and(|it| it.task().mounts().any(|it| it.source == *top));
        (!is_seen && !is_old).then(|| {
            format!(
                "service {name}: {} is {top}, and would lack {}, which another checkout has put at \
                 {path}. Mount that too: {1}:{}",
                outer.relative,
                inner.relative,
                target.display()
            )
        })
    });
    found.collect()
}
