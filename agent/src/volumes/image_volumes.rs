//! Finds out whether a container or its predecessors have written to its anonymous volumes.

use std::io;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use model::anonymous::of_container;
use serde_json::{Value, json};
use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;

use super::engine::Engine;
use super::error::{Result, blocking};

/// Their paths in the container.
pub(super) async fn written(engine: &Engine, container: &str) -> Result<Vec<String>> {
    let inspected = engine.inspect(container).await?;
    blocking(move || written_by(&inspected)).await
}

/// Beside a volume's files, if they came from an earlier container. It has their [`first_use`].
pub(super) fn first_use_file(directory: &str) -> PathBuf {
    Path::new(directory).with_file_name("swarmctl-first-use")
}

/// When the first container with the files in `directory` was created and started.
pub(super) fn first_use(container: &Value, directory: &str) -> Value {
    match std::fs::read(first_use_file(directory)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            json!([container["Created"], container["State"]["StartedAt"]])
        }
        // Without the times, every file counts.
        read => read.ok().and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default(),
    }
}

/// The engine copies the image's files with their times before it starts the container. The next
/// container gets those again, so they do not count.
pub(super) fn written_by(container: &Value) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    for volume in of_container(container) {
        let times = first_use(container, &volume.directory);
        let [created, started] =
            [0, 1].map(|at| times[at].as_str().and_then(|it| it.parse::<Timestamp>().ok()));
        let is_written = |file: &walkdir::Metadata| {
            let at = |seconds, nanos: i64| Timestamp::new(seconds, nanos as i32).ok();
            at(file.mtime(), file.mtime_nsec()) >= created
                || at(file.ctime(), file.ctime_nsec()) > started
        };
        let root = Path::new(&volume.directory);
        // A crash may have left a volume without its directory, or it goes with its container just now.
        let is_gone = || {
            matches!(root.try_exists(), Ok(false))
                && root.ancestors().nth(2).is_some_and(Path::is_dir)
        };
        match has_file(root, is_written) {
            Ok(true) => found.push(volume.path),
            Err(error) if !is_gone() => return Err(error),
            Ok(false) | Err(_) => {}
        }
    }
    Ok(found)
}

/// Whether a regular file below `root` counts. Directories alone are no data: a mount makes some.
pub(super) fn has_file(
    root: &Path,
    counts: impl Fn(&walkdir::Metadata) -> bool,
) -> io::Result<bool> {
    for entry in WalkDir::new(root) {
        match entry.and_then(|it| it.metadata()) {
            Ok(file) if file.is_file() && counts(&file) => return Ok(true),
            Ok(_) => {}
            // The container is running.
            Err(error)
                if error.depth() > 0
                    && error.io_error().is_some_and(|it| it.kind() == io::ErrorKind::NotFound) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_volume_has_no_data_but_an_unseen_one_may() {
        let volumes = tempfile::tempdir().expect("a directory");
        for (path, is_known) in [("removed/_data", true), ("unmounted/volume/_data", false)] {
            let source = volumes.path().join(path);
            let mount = json!({"Name": "0".repeat(64), "Driver": "local", "Source": source, "Destination": "/d"});
            assert_eq!(written_by(&json!({"Mounts": [mount]})).is_ok(), is_known, "{path}");
        }
    }

    #[test]
    fn only_new_files_in_unmounted_volumes_count() {
        let home = tempfile::tempdir().expect("a directory");
        let mounts = ["empty", "full", "declared"].map(|name| {
            let source = home.path().join(name);
            std::fs::create_dir_all(source.join("below")).expect("created");
            if name != "empty" {
                std::fs::write(source.join("below/file"), "x").expect("written");
            }
            json!({"Name": "0".repeat(64), "Driver": "local", "Source": source, "Destination": format!("/{name}")})
        });
        let (past, future) = ("2000-01-01T00:00:00Z", "2999-01-01T00:00:00Z");
        for (created, started, count) in [(past, future, 1), (future, past, 1), (future, future, 0)]
        {
            let container = json!({
                "Created": created, "State": {"StartedAt": started}, "Mounts": mounts,
                "HostConfig": {"Mounts": [{"Source": "0".repeat(64), "Target": "/declared/"}]},
            });
            assert_eq!(written_by(&container).expect("readable"), ["/full"][..count]);
        }
    }
}
