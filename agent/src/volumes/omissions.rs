//! Finds what a dump leaves out of its volume, such as the uploads beside a database. A restore would
//! take those away.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use model::Timestamp;
use model::storage::{SQLITE_JOURNALS, is_content};
use model::wire::volumes::VerifyJob;
use rustix::fs::{XattrFlags, getxattr, setxattr};
use walkdir::WalkDir;

use super::Context;
use super::error::{Result, blocking};
use super::retention::MIN_LOSS;
use crate::sqlite_files::is_database;

/// On a volume: the names at its top for which the last verified dump stood, separated by `/`.
const ATTRIBUTE: &str = "trusted.swarmctl.dumped";
/// For each entry at the top of a volume.
const MAX_MEASURED: usize = 10_000;

type Names = BTreeSet<String>;

/// Says what the dump that was restored into `loaded` lacks. If nothing, the volume records that.
pub(super) async fn find(
    context: &Context,
    job: &VerifyJob,
    loaded: PathBuf,
) -> Result<Option<String>> {
    let Some((name, began)) = job.original.clone() else { return Ok(None) };
    let original = context.engine.existing(&name).await?.path;
    let (may_omit, omitted) = (job.may_omit, job.omitted.clone());
    let missing = blocking(move || {
        let covered = names(&loaded)?;
        if may_omit && !is_misplaced(&original, &covered)? {
            return Ok(Vec::new());
        }
        let missing = left_out(&original, &covered, &omitted, began)?;
        if missing.is_empty() {
            record(&original, covered);
        }
        Ok::<_, io::Error>(missing)
    });
    let missing = missing.await?;
    let Some(first) = missing.first() else { return Ok(None) };
    let more =
        if missing.len() > 1 { format!(" and {} more", missing.len() - 1) } else { String::new() };
    Ok(Some(format!(
        "the dump leaves out {first}{more} of {name}; correct its commands, use `mode: stop`, or name what you can do without in `dump_omits`"
    )))
}

/// Whether the volume has got files since the last verified dump, which this one may lack.
pub(super) async fn has_new_files(context: &Context, job: &VerifyJob) -> Result<bool> {
    let Some((name, began)) = job.original.clone() else { return Ok(false) };
    let original = context.engine.existing(&name).await?.path;
    let omitted = job.omitted.clone();
    let missing = blocking(move || left_out(&original, &recorded(&original), &omitted, began));
    Ok(!missing.await?.is_empty())
}

/// Without a record, the next dump is verified again.
fn record(original: &Path, covered: Names) {
    let text = Vec::from_iter(covered).join("/");
    let _ = setxattr(original, ATTRIBUTE, text.as_bytes(), XattrFlags::empty());
}

fn recorded(original: &Path) -> Names {
    let mut buffer = vec![0; 1 << 16];
    let length = getxattr(original, ATTRIBUTE, &mut buffer[..]).unwrap_or(0);
    String::from_utf8_lossy(&buffer[..length]).split('/').map(str::to_owned).collect()
}

fn names(directory: &Path) -> io::Result<Names> {
    let all = fs::read_dir(directory)?.flatten().map(|it| it.file_name());
    Ok(all.map(|it| it.to_string_lossy().into_owned()).filter(|it| is_content(it)).collect())
}

fn is_append_only_file(name: &str) -> bool {
    name == "appendonlydir" || Path::new(name).extension().is_some_and(|it| it == "aof")
}

fn is_redis_file(name: &str) -> bool {
    is_append_only_file(name) || Path::new(name).extension().is_some_and(|it| it == "rdb")
}

/// Whether nothing has come back in its place, as from an archive that is unpacked a level too deep.
fn is_misplaced(original: &Path, covered: &Names) -> io::Result<bool> {
    Ok(names(original)?.is_disjoint(covered))
}

/// The entries at the top of `original` that are neither `covered` nor `omitted`, if they had enough
/// content `before`.
fn left_out(
    original: &Path,
    covered: &Names,
    omitted: &[String],
    before: Timestamp,
) -> io::Result<Vec<String>> {
    let mut all = names(original)?;
    all.retain(|it| !omitted.contains(it));
    // Of its files Redis loads one, and its configuration is unknown here.
    let is_redis = covered.iter().any(|it| is_redis_file(it));
    if is_redis {
        let mut own = Names::from_iter(all.extract_if(.., |it| is_redis_file(it)));
        own.retain(|it| !it.starts_with("temp-"));
        if own.iter().any(|it| is_append_only_file(it)) {
            own.retain(|it| is_append_only_file(it));
        }
        // Redis 7 moves a single append-only file into its directory.
        let is_converted =
            own.contains("appendonlydir") && covered.iter().any(|it| is_append_only_file(it));
        if !own.is_empty() && own.is_disjoint(covered) && !is_converted {
            return Ok(Vec::from_iter(own));
        }
    }
    let (mut missing, mut total, mut has_database) = (Vec::from_iter(&all - covered), 0, false);
    missing.retain(|name| {
        if SQLITE_JOURNALS.iter().any(|it| name.ends_with(it)) {
            return false;
        }
        let below =
            WalkDir::new(original.join(name)).follow_root_links(false).same_file_system(true);
        let earlier = total;
        for entry in below.into_iter().take(MAX_MEASURED).flatten() {
            let Ok(found) = entry.metadata() else { continue };
            let mut times = [found.created(), found.modified()].into_iter().flatten();
            if found.is_file() && times.any(|it| Timestamp::from(it) < before) {
                total += found.len();
                has_database |= total < MIN_LOSS && is_database(entry.path());
            }
        }
        total > earlier
    });
    let matters =
        total >= MIN_LOSS || has_database || !is_redis && is_misplaced(original, covered)?;
    Ok(if matters { missing } else { Vec::new() })
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;

    #[test]
    fn dump_must_bring_back_the_files_beside_its_database() -> io::Result<()> {
        let (original, loaded) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let (original, loaded) = (original.path(), loaded.path());
        let write = |name, bytes| fs::write(original.join(name), vec![0; bytes]);
        let found = |before| left_out(original, &names(loaded)?, &[], Timestamp(before));
        fs::create_dir(original.join("uploads"))?;
        for (name, bytes) in [("app.db", 1 << 20), ("app.db-wal", 1 << 20), ("app.pid", 5)] {
            write(name, bytes)?;
        }
        assert_eq!(found(u64::MAX)?, ["app.db", "app.pid"]);
        fs::write(loaded.join("app.db"), "")?;
        assert!(found(u64::MAX)?.is_empty(), "a journal, and a few bytes");
        write("uploads/photo", 1 << 20)?;
        assert_eq!(found(u64::MAX)?, ["app.pid", "uploads"]);
        let omitted = ["uploads".to_owned()];
        assert!(left_out(original, &names(loaded)?, &omitted, Timestamp(u64::MAX))?.is_empty());
        assert!(found(0)?.is_empty(), "created since");
        let tomorrow = SystemTime::now() + Duration::from_secs(86_400);
        fs::File::open(original.join("uploads/photo"))?.set_modified(tomorrow)?;
        assert_eq!(found(Timestamp::from(tomorrow).0)?, ["app.pid", "uploads"], "in use");
        Ok(())
    }

    #[test]
    fn sqlite_file_must_come_back_under_its_name_however_small() -> io::Result<()> {
        for (live, missing) in [("app.db", ""), ("db.sqlite3", "db.sqlite3"), ("a/app.db", "a")] {
            let (original, loaded) = (tempfile::tempdir()?, tempfile::tempdir()?);
            let (original, loaded) = (original.path(), loaded.path());
            fs::create_dir(original.join("a"))?;
            for file in [original.join(live), original.join("app.db"), loaded.join("app.db")] {
                fs::write(file, "SQLite format 3\0\x10\0\x01")?;
            }
            let found = left_out(original, &names(loaded)?, &[], Timestamp(u64::MAX))?;
            assert_eq!(found.join(" "), missing);
        }
        Ok(())
    }

    #[test]
    fn archive_must_be_unpacked_at_the_right_level() -> io::Result<()> {
        let (original, loaded) = (tempfile::tempdir()?, tempfile::tempdir()?);
        fs::write(original.path().join("users.json"), "[]")?;
        fs::create_dir(loaded.path().join("data"))?;
        fs::write(loaded.path().join("data/users.json"), "[]")?;
        let found = left_out(original.path(), &names(loaded.path())?, &[], Timestamp(u64::MAX))?;
        assert_eq!(found, ["users.json"]);
        Ok(())
    }

    #[test]
    fn dump_of_redis_must_bring_back_the_file_that_it_loads() -> io::Result<()> {
        for (live, restored, missing) in [
            ("dump.rdb temp-7.rdb", "dump.rdb", ""),
            ("dump.rdb appendonlydir", "appendonlydir", ""),
            ("dump.rdb appendonlydir", "appendonly.aof", ""),
            ("", "dump.rdb", ""),
            ("redis.log", "dump.rdb", ""),
            ("redis.log appendonlydir", "appendonly.aof", ""),
            ("dump.rdb photo", "dump.rdb", "photo"),
            ("sessions.rdb", "dump.rdb appendonlydir", "sessions.rdb"),
            ("dump.rdb appendonlydir", "dump.rdb", "appendonlydir"),
        ] {
            let (original, loaded) = (tempfile::tempdir()?, tempfile::tempdir()?);
            let (original, loaded) = (original.path(), loaded.path());
            for (directory, names) in [(original, live), (loaded, restored)] {
                for name in names.split_whitespace() {
                    let bytes = if name == "redis.log" { 100 } else { 1 << 16 };
                    fs::write(directory.join(name), vec![0; bytes])?;
                }
            }
            let found = left_out(original, &names(loaded)?, &[], Timestamp(u64::MAX))?;
            assert_eq!(found.join(" "), missing, "{live}");
        }
        Ok(())
    }
}
