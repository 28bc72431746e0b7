//! Keeps the journal of an SQLite database that is mounted as a single file.
//!
//! SQLite puts it beside the database, which is then in the container's own layer. It has committed
//! writes, or what undoes half a transaction. So it waits beside the host's file for the next
//! container, under a name that SQLite on the host ignores.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::Method;
use jiff::Timestamp;
use model::wire::orders::TaskOrder;
use model::wire::volumes::JobError;
use serde_json::{Value, json};
use transport::client::{encoded, full};

use super::engine::Engine;
use super::error::{Result, permanent, transient};
use super::relay::{body_of, reader_of};
use crate::disk;
use crate::engine::{Docker, labels};

const MAGIC: &[u8; 16] = b"SQLite format 3\0";
const SUFFIXES: [&str; 2] = ["-wal", "-journal"];
/// An archive of an empty file has a header and two closing blocks.
const EMPTY_ARCHIVE: u64 = 3 * 512;

/// Gives a container that is about to start the journals of its databases.
pub(crate) async fn pass_on(
    engine: &Arc<Docker>,
    order: &TaskOrder,
    id: &str,
) -> std::result::Result<(), JobError> {
    if !mounts_database(order) {
        return Ok(());
    }
    fill(&Engine(engine.clone()), id).await.map_err(|it| it.0)
}

/// Saves those that would be removed with the container.
pub(crate) async fn keep(
    engine: &Arc<Docker>,
    order: Option<&TaskOrder>,
    id: &str,
) -> std::result::Result<(), JobError> {
    if !order.is_none_or(mounts_database) {
        return Ok(());
    }
    let engine = Engine(engine.clone());
    for (file, _) in databases(&engine.inspect(id).await.map_err(|it| it.0)?) {
        save(&engine, &file).await.map_err(|it| it.0)?;
    }
    Ok(())
}

/// Fails unless the file can be copied by itself.
pub(super) async fn check_complete(engine: &Engine, file: &Path) -> Result<()> {
    if !is_database(file) {
        return Ok(());
    }
    save(engine, file).await?;
    if archives(file)?.is_empty() {
        return Ok(());
    }
    Err(permanent(format!(
        "{} lacks what is in its SQLite journal, because its program did not close it. Let that end cleanly, or run `PRAGMA wal_checkpoint(TRUNCATE)` in its container",
        file.display()
    )))
}

async fn fill(engine: &Engine, id: &str) -> Result<()> {
    let container = engine.inspect(id).await?;
    let all =
        databases(&container).into_iter().filter(|_| container["State"]["Status"] == "created");
    for (file, target) in all {
        // A journal belongs to one process, which may still be running.
        if !save(engine, &file).await? {
            continue;
        }
        let directory = target.rsplit_once('/').map_or("", |it| it.0);
        let path = format!("/containers/{}/archive?path={}/", encoded(id), encoded(directory));
        for archive in archives(&file)? {
            engine.open(Method::PUT, &path, body_of(tokio::fs::File::open(archive).await?)).await?;
        }
    }
    Ok(())
}

/// Updates the archives from the last container that has had the file. False if that still runs.
async fn save(engine: &Engine, file: &Path) -> Result<bool> {
    let Some((container, target)) = last_user(engine, file).await? else { return Ok(true) };
    if container["State"]["Running"] == true {
        return Ok(false);
    }
    // A journal would corrupt a database that was replaced or written to since.
    let is_current = time(&container, "FinishedAt")
        .is_none_or(|end| changed(file).is_ok_and(|it| it <= end))
        && fs::metadata(file)?.created().ok().and_then(|it| it.try_into().ok())
            <= time(&container, "StartedAt");
    let id = container["Id"].as_str().unwrap_or_default();
    for suffix in SUFFIXES.into_iter().filter(|_| is_current) {
        let path = format!("/containers/{id}/archive?path={}{suffix}", encoded(&target));
        let archive = archive_of(file, suffix);
        // It is this container's, or that of a later one which has been removed.
        if changed(&archive).ok() > time(&container, "StartedAt") {
            continue;
        }
        match engine.open(Method::GET, &path, full("")).await {
            Ok(response) => {
                let new = tempfile::NamedTempFile::new_in(file.parent().unwrap_or(file))?;
                let mut writer = tokio::fs::File::from_std(new.reopen()?);
                let mut reader = reader_of(response.into_body());
                tokio::io::copy_buf(&mut reader, &mut writer).await.map_err(transient)?;
                writer.sync_all().await?;
                new.persist(&archive).map_err(permanent)?;
            }
            Err(error) if error.is_not_found() => disk::remove(&archive)?,
            Err(error) => return Err(error.into()),
        }
        File::open(file.parent().unwrap_or(file))?.sync_all()?;
    }
    Ok(true)
}

/// The task's container that was the last to start on the file, and where it has it.
async fn last_user(engine: &Engine, file: &Path) -> Result<Option<(Value, String)>> {
    let filters = json!({"label": [labels::TASK], "volume": [file]}).to_string();
    let listed =
        engine.get(&format!("/containers/json?all=1&filters={}", encoded(&filters))).await?;
    let mut users = Vec::new();
    for id in listed.as_array().into_iter().flatten().filter_map(|it| it["Id"].as_str()) {
        let container = engine.inspect(id).await?;
        let found = databases(&container).into_iter().find(|it| it.0 == file);
        users.extend(
            found.filter(|_| time(&container, "StartedAt").is_some()).map(|it| (container, it.1)),
        );
    }
    Ok(users
        .into_iter()
        .max_by_key(|it| (it.0["State"]["Running"] == true, time(&it.0, "StartedAt"))))
}

/// The saved journals that have content, and that fit the file as it is.
fn archives(file: &Path) -> io::Result<Vec<PathBuf>> {
    let since = changed(file)?;
    let all = SUFFIXES.into_iter().map(|it| archive_of(file, it));
    let fits = |it: &PathBuf| {
        fs::metadata(it).is_ok_and(|it| it.len() > EMPTY_ARCHIVE)
            && changed(it).is_ok_and(|it| it >= since)
    };
    Ok(all.filter(fits).collect())
}

fn archive_of(file: &Path, suffix: &str) -> PathBuf {
    format!("{}{suffix}.swarmctl.tar", file.display()).into()
}

/// The host's files, each with its path in the container, whose directory there ends with it.
fn databases(container: &Value) -> Vec<(PathBuf, String)> {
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

fn mounts_database(order: &TaskOrder) -> bool {
    order.spec.mounts().filter_map(|it| it.host_path()).any(|it| is_database(it.as_ref()))
}

fn is_database(file: &Path) -> bool {
    let mut start = [0; MAGIC.len()];
    file.is_file()
        && File::open(file).and_then(|mut it| it.read_exact(&mut start)).is_ok()
        && start == *MAGIC
}

/// Unlike the time of modification, `cp -p` cannot set it back.
fn changed(file: &Path) -> io::Result<Timestamp> {
    let found = fs::metadata(file)?;
    Timestamp::new(found.ctime(), found.ctime_nsec() as i32).map_err(io::Error::other)
}

/// `None` if that has not happened, or a power loss left no record.
fn time(container: &Value, key: &str) -> Option<Timestamp> {
    let time: Timestamp = container["State"][key].as_str()?.parse().ok()?;
    (time > Timestamp::UNIX_EPOCH).then_some(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_writable_database_without_its_directory_needs_its_journal_kept() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let [database, text] = ["app.db", "notes"].map(|it| home.path().join(it));
        fs::write(&database, MAGIC)?;
        fs::write(&text, "SQLite format 3 is described elsewhere")?;
        let bind = |source: &Path, target: &str, writes: bool| json!({"Type": "bind", "Source": source, "Destination": target, "RW": writes});
        let mounts = [
            bind(&database, "/alone/app.db", true),
            bind(&database, "/read/app.db", false),
            bind(&text, "/alone/notes", true),
            bind(home.path(), "/whole", true),
            bind(&database, "/whole/app.db", true),
        ];
        assert_eq!(databases(&json!({"Mounts": mounts})), [(database, "/alone/app.db".into())]);
        Ok(())
    }
}
