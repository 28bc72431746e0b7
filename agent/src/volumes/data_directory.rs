//! Keeps PostgreSQL from starting empty beside its data, because its image names another directory.
//!
//! The managers judge a directory that the spec names, but do not see an image's variables.

use std::path::Path;
use std::sync::Arc;

use model::exclusive::known_directories;
use model::spec::Mount;
use model::wire::orders::{Orders, TaskOrder};
use model::wire::volumes::JobError;
use serde_json::Value;
use walkdir::WalkDir;

use super::engine::Engine;
use super::error::blocking;
use crate::engine::Docker;

/// Bounds the search in each mount.
const MAX_ENTRIES: usize = 10_000;

/// For a container that is about to start, from feature level 4 on.
pub(crate) async fn check(
    engine: &Arc<Docker>,
    orders: &Orders,
    order: &TaskOrder,
    container: &str,
) -> Result<(), JobError> {
    let is_checked = orders.cluster.records_anonymous_volumes
        && order.keeps_volumes
        && order.spec.mounts().any(Mount::is_writable_data)
        && order.spec.container_spec.as_ref().is_some_and(|it| known_directories(it).is_empty());
    if !is_checked {
        return Ok(());
    }
    let inspected = Engine(engine.clone()).inspect(container).await.map_err(|it| it.0)?;
    let found = blocking(move || Ok(refusal(&inspected))).await;
    found.map_err(|it| it.0)?.map_or(Ok(()), |why| Err(JobError::permanent(why)))
}

fn refusal(container: &Value) -> Option<String> {
    let new = server_directory(&container["Config"])?;
    let all = container["Mounts"].as_array()?.iter().filter(|it| it["RW"] != false);
    let mut mounts = Vec::from_iter(all.filter_map(|it| {
        let source = it["Source"].as_str().filter(|it| !it.is_empty())?;
        Some((Path::new(it["Destination"].as_str()?), Path::new(source)))
    }));
    if let Some((target, source)) = mounts.iter().copied().filter(|it| new.starts_with(it.0)).max()
    {
        if source.join(new.strip_prefix(target).ok()?).join("PG_VERSION").exists() {
            return None;
        }
        // Beside a mount that the user has given it, others may hold backups or a former version.
        let anonymous = model::anonymous::of_container(container);
        if anonymous.iter().all(|it| Path::new(&it.path) != target) {
            mounts = vec![(target, source)];
        }
    }
    let old = mounts.into_iter().find_map(|(target, source)| {
        let mut entries = WalkDir::new(source).max_depth(3).into_iter().take(MAX_ENTRIES).flatten();
        let found = entries.find(|it| it.path().join("PG_VERSION").exists())?;
        Some(target.join(found.path().strip_prefix(source).ok()?))
    })?;
    let (old, new) = (old.components().as_path().display(), new.display());
    Some(format!(
        "its data is in {old}, but this image would start empty in {new}. Go back to the previous \
         image, or give the service the variable PGDATA={old}. To start empty, as for a new major \
         version, give it PGDATA={new}. Either variable may need --accept-data-loss"
    ))
}

/// Tools and Patroni inherit `PGDATA` without using it, and an argument or any entrypoint but the
/// official image's may override it.
fn server_directory(config: &Value) -> Option<&Path> {
    let [entrypoint, command, env] = ["Entrypoint", "Cmd", "Env"].map(|key| {
        Vec::from_iter(config[key].as_array().into_iter().flatten().filter_map(Value::as_str))
    });
    let runs = match (&entrypoint[..], &command[..]) {
        (["docker-entrypoint.sh"], [first, ..]) => *first == "postgres" || first.starts_with('-'),
        ([], [first, ..]) => Path::new(first).ends_with("postgres"),
        _ => false,
    };
    let is_overridden = command.iter().any(|it| {
        let option = it.replace('-', "_");
        it.starts_with("-D") || option.contains("data_directory") || option.contains("config_file")
    });
    let directory = env.into_iter().find_map(|it| it.strip_prefix("PGDATA=")).map(Path::new);
    directory.filter(|it| runs && !is_overridden && it.has_root())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::disk::{self, Care};

    #[test]
    fn server_does_not_start_empty_beside_its_data() -> std::io::Result<()> {
        let (full, empty) = (tempfile::tempdir()?, tempfile::tempdir()?);
        for file in ["one/PG_VERSION", "upgraded/PG_VERSION"] {
            disk::write(&full.path().join(file), b"", Care::Quick)?;
        }
        let mounts = json!([
            {"Source": full.path(), "Destination": "/pg"},
            {"Source": empty.path(), "Destination": "/new"},
        ]);
        for (directory, command, starts) in [
            ("/pg/one", "postgres", true),
            ("/pg/upgraded", "postgres", true),
            ("/new/data", "postgres", true),
            ("/pg/two", "postgres", false),
            ("/pg/one/pgdata", "-c fsync=on", false),
            ("/unmounted", "postgres", false),
            ("/pg/two", "postgres -D /pg/one", true),
            ("/pg/two", "patroni", true),
            ("/unmounted", "pg_dump -h postgres", true),
        ] {
            let (variable, words) =
                (format!("PGDATA={directory}"), Vec::from_iter(command.split(' ')));
            let config =
                json!({"Env": [variable], "Entrypoint": ["docker-entrypoint.sh"], "Cmd": words});
            let found = refusal(&json!({"Config": config, "Mounts": mounts}));
            assert_eq!(found.is_none(), starts, "{directory} {command}: {found:?}");
        }
        for (entrypoint, starts) in [(json!(null), false), (json!(["/own-entrypoint.sh"]), true)] {
            let config =
                json!({"Env": ["PGDATA=/pg/two"], "Entrypoint": entrypoint, "Cmd": ["postgres"]});
            assert_eq!(refusal(&json!({"Config": config, "Mounts": mounts})).is_none(), starts);
        }
        Ok(())
    }
}
