//! Keeps a database from starting empty because its new image names another data directory.
//!
//! The managers judge what a spec says, but do not see an image's variables. So the host notes the
//! directory with which each slot last started.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::exclusive::known_directories;
use model::spec::ContainerSpec;
use model::wire::orders::{Orders, TaskOrder};
use model::wire::volumes::JobError;
use serde_json::Value;

use super::engine::Engine;
use super::error::blocking;
use crate::disk::{self, Care};
use crate::engine::Docker;

/// In the agent's data directory, with a file for each slot.
pub(crate) const NOTES: &str = "database-directories";

/// For a container that is about to start. Below feature level 4 its directory is only noted.
pub(crate) async fn check(
    engine: &Arc<Docker>,
    orders: &Orders,
    order: &TaskOrder,
    container: &str,
    notes: &Path,
) -> Result<(), JobError> {
    let spec = order.spec.container_spec.as_ref().filter(|_| order.keeps_volumes);
    let Some((spec, (slot, _))) = spec.zip(order.name.rsplit_once('.')) else { return Ok(()) };
    let inspected = Engine(engine.clone()).inspect(container).await.map_err(|it| it.0)?;
    let (spec, note) = (ContainerSpec::clone(spec), notes.join(slot));
    let may_refuse = orders.cluster.records_anonymous_volumes;
    let found = blocking(move || Ok(refuse_or_note(spec, &inspected, &note, may_refuse))).await;
    found.map_err(|it| it.0)?.map_or(Ok(()), |why| Err(JobError::permanent(why)))
}

fn refuse_or_note(
    mut spec: ContainerSpec,
    container: &Value,
    note: &Path,
    may_refuse: bool,
) -> Option<String> {
    let of_spec = known_directories(&spec).into_iter().next();
    let is_judged = of_spec.is_some();
    spec.env = serde_json::from_value(container["Config"]["Env"].clone()).unwrap_or_default();
    let new = of_spec.or_else(|| known_directories(&spec).into_iter().next())?;
    let old = std::fs::read_to_string(note).ok().map(PathBuf::from);
    if old.as_ref() == Some(&new) {
        return None;
    }
    if let Some(old) = old.filter(|it| may_refuse && !is_judged && has_files(container, it))
        && !has_files(container, &new)
    {
        let (old, new) = (old.display(), new.display());
        return Some(format!(
            "its data is in {old}, but this image would start empty in {new}. Go back to the previous \
             image, or choose the directory with a variable of the service, such as PGDATA={old}, and \
             --accept-data-loss"
        ));
    }
    // A full disk must not keep it from starting.
    if let Err(error) = disk::write(note, new.as_os_str().as_encoded_bytes(), Care::Durable) {
        tracing::warn!(%error, "cannot note a database's directory");
    }
    None
}

/// Whether a mount has something at this path of the container.
fn has_files(container: &Value, path: &Path) -> bool {
    let places = container["Mounts"].as_array().into_iter().flatten().filter_map(|mount| {
        let target = mount["Destination"].as_str()?;
        let source = mount["Source"].as_str().filter(|it| !it.is_empty())?;
        Some((target.len(), Path::new(source).join(path.strip_prefix(target).ok()?)))
    });
    places.max().is_some_and(|it| it.1.read_dir().is_ok_and(|mut all| all.next().is_some()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn image_does_not_move_the_data_directory_to_an_empty_place() -> std::io::Result<()> {
        let home = tempfile::tempdir()?;
        for file in ["one/base", "upgraded/base"] {
            disk::write(&home.path().join(file), b"", Care::Quick)?;
        }
        for (directory, is_in_spec, starts) in [
            ("/pg/one", false, true),
            ("/pg/two", false, false),
            ("/pg/two", false, false),
            ("/unmounted", false, false),
            ("/pg/one", false, true),
            ("/pg/upgraded", false, true),
            ("/pg/two", true, true),
        ] {
            let variable = format!("PGDATA={directory}");
            let mounts = json!([{"Source": home.path(), "Destination": "/pg"}]);
            let container = json!({"Config": {"Env": [variable]}, "Mounts": mounts});
            let env = Vec::from_iter(is_in_spec.then_some(variable));
            let spec = ContainerSpec { env, ..ContainerSpec::default() };
            let refusal = refuse_or_note(spec, &container, &home.path().join("notes/db.1"), true);
            assert_eq!(refusal.is_none(), starts, "{directory}: {refusal:?}");
        }
        Ok(())
    }
}
