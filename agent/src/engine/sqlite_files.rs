//! Finds the SQLite databases that a container has mounted as single files.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use serde_json::Value;

const MAGIC: &[u8; 16] = b"SQLite format 3\0";
/// The write version of a database with a write-ahead log.
pub(crate) const WAL: u8 = 2;

/// The host's files, each with its path in the container, whose directory there ends with it.
pub(crate) fn databases(container: &Value) -> Vec<(PathBuf, String)> {
    let mounts = || container["Mounts"].as_array().into_iter().flatten();
    let anonymous = model::anonymous::of_container(container);
    let lasts = |directory: &Path| {
        let mut points =
            mounts().filter(|it| it["Type"] != "tmpfs").filter_map(|it| it["Destination"].as_str());
        points.any(|point| {
            directory.starts_with(point) && anonymous.iter().all(|it| it.path != point)
        })
    };
    let found = mounts().filter(|it| it["Type"] == "bind" && it["RW"] == true).filter_map(|it| {
        let (file, target) = (Path::new(it["Source"].as_str()?), it["Destination"].as_str()?);
        (!lasts(Path::new(target).parent()?) && is_database(file))
            .then(|| (file.to_owned(), target.to_owned()))
    });
    found.collect()
}

pub(crate) fn is_database(file: &Path) -> bool {
    write_version(file).is_some()
}

/// From the header of a database.
pub(crate) fn write_version(file: &Path) -> Option<u8> {
    let mut start = [0; 19];
    file.is_file().then(|| File::open(file)?.read_exact(&mut start))?.ok()?;
    start.starts_with(MAGIC).then_some(start[18])
}
