//! Keeps the journal of an SQLite database that is mounted as a single file.
//!
//! SQLite puts it beside the database, which is then in the container's own layer. It has committed
//! writes, or what undoes half a transaction. So between two containers it lies beside the host's
//! file, where backups and other programs expect it. It gets that file's time of modification,
//! because it would corrupt a database that was replaced meanwhile.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::Method;
use jiff::Timestamp;
use model::wire::orders::TaskOrder;
use model::wire::volumes::JobError;
use rustix::fs::{XattrFlags, getxattr, setxattr};
use rustix::io::Errno;
use serde_json::{Value, json};
use transport::client::{encoded, full};
use transport::image_archive::streamed;

use super::engine::Engine;
use super::error::{Result, blocking, permanent};
use super::relay::reader_of;
use super::sqlite_pairing;
use crate::disk;
use crate::engine::Docker;
use crate::sqlite_files::{SUFFIXES, WAL, digest, is_database, journal, kept, write_version};

/// The extended attribute of [`note_content`].
const CONTENT: &str = "trusted.swarmctl.content";

/// Journals that a container has got. The host's are out of date once it has started.
#[derive(Default)]
pub(crate) struct Given {
    journals: Vec<PathBuf>,
    databases: Vec<PathBuf>,
}

impl Given {
    pub(crate) fn remove_from_host(self) {
        self.databases.iter().for_each(|it| sqlite_pairing::forget(it));
        for path in &self.journals {
            if let Err(error) = disk::remove(path) {
                tracing::warn!(path = %path.display(), %error, "cannot remove an SQLite journal");
            }
        }
    }
}

/// Gives a container that is about to start the journals of its databases.
pub(crate) async fn give(
    engine: &Arc<Docker>,
    order: &TaskOrder,
    id: &str,
) -> std::result::Result<Given, JobError> {
    if order.spec.mounts().all(|it| it.read_only || it.host_path().is_none()) {
        return Ok(Given::default());
    }
    upload(&Engine(engine.clone()), id).await.map_err(|it| it.0)
}

/// Takes them from a container that has ended.
pub(crate) async fn keep(engine: &Arc<Docker>, id: &str) -> std::result::Result<(), JobError> {
    download(&Engine(engine.clone()), id).await.map_err(|it| it.0)
}

/// Fails if the file cannot be copied by itself.
pub(super) fn check_complete(file: &Path) -> Result<()> {
    if kept(file).next().is_none() {
        return Ok(());
    }
    Err(permanent(format!(
        "{} lacks what is in its SQLite journal, because its program did not close it. Mount its directory instead, and move that",
        file.display()
    )))
}

/// An SQLite file of the host that a container mounts writable.
struct Database {
    file: PathBuf,
    target: String,
    journal_place: JournalPlace,
}

/// What has the directory of a [`Database`] in its container.
#[derive(Clone, Debug, PartialEq, Eq)]
enum JournalPlace {
    /// Its own layer, or an anonymous volume.
    Container,
    /// A volume, or another directory than the file's own. With the host's path of the mount point.
    OtherMount(PathBuf),
    Tmpfs,
}

impl JournalPlace {
    fn mount_point(&self) -> Option<&Path> {
        if let JournalPlace::OtherMount(path) = self { Some(path) } else { None }
    }
}

/// The container and its [`databases`]. One that was removed has none.
async fn inspect(engine: &Engine, id: &str) -> Result<(Value, Vec<Database>)> {
    let container = engine.inspect(id).await?;
    // A mount may be on a file server that does not answer.
    blocking(move || {
        let found = databases(&container);
        Ok((container, found))
    })
    .await
}

/// Those whose journals do not lie beside the host's file while the container runs.
fn databases(container: &Value) -> Vec<Database> {
    // The engine lists those of Compose's `tmpfs` apart.
    let tmpfs = container["HostConfig"]["Tmpfs"].as_object().into_iter().flat_map(|it| it.keys());
    let tmpfs = Vec::from_iter(tmpfs.map(|it| json!({"Type": "tmpfs", "Destination": it})));
    let mounts = || container["Mounts"].as_array().into_iter().flatten().chain(&tmpfs);
    let anonymous = model::anonymous::of_container(container);
    let place = |file: &Path, target: &str| {
        let directory = Path::new(target).parent()?;
        let points = mounts().filter_map(|it| Some((it, it["Destination"].as_str()?)));
        let around = points.filter(|it| directory.starts_with(it.1)).max_by_key(|it| it.1.len());
        let Some((mount, point)) = around else { return Some(JournalPlace::Container) };
        let asked = container["HostConfig"]["Mounts"].as_array().into_iter().flatten();
        let subpath = asked.filter(|it| it["Target"] == point);
        let subpath = subpath.filter_map(|it| it["VolumeOptions"]["Subpath"].as_str()).next();
        let on_host = Path::new(mount["Source"].as_str().unwrap_or_default())
            .join(subpath.unwrap_or_default())
            .join(Path::new(target).strip_prefix(point).ok()?);
        match mount["Type"].as_str() {
            Some("tmpfs") => Some(JournalPlace::Tmpfs),
            _ if anonymous.iter().any(|it| it.path == point) => Some(JournalPlace::Container),
            _ => (on_host != file).then_some(JournalPlace::OtherMount(on_host)),
        }
    };
    let found = mounts().filter(|it| it["Type"] == "bind" && it["RW"] == true).filter_map(|it| {
        let (file, target) = (Path::new(it["Source"].as_str()?), it["Destination"].as_str()?);
        let journal_place = place(file, target).filter(|_| is_database(file))?;
        Some(Database { file: file.to_owned(), target: target.to_owned(), journal_place })
    });
    found.collect()
}

async fn upload(engine: &Engine, id: &str) -> Result<Given> {
    let ((container, found), mut given) = (inspect(engine, id).await?, Given::default());
    let is_new = container["State"]["Status"] == "created";
    for Database { file, target, journal_place } in found {
        let around = journal_place.mount_point();
        if is_new {
            let (database, mount_point) = (file.clone(), around.map(Path::to_owned));
            let paired = blocking(move || sqlite_pairing::check(&database, mount_point.as_deref()));
            // In this order, because a container that starts meanwhile changes the journal.
            let (paired, running) = (paired.await, engine.get("/containers/json").await?);
            if user_of(&file, &running, |_| true).is_none() {
                paired?;
            }
            if around.is_none() {
                check_journals_fit(&file)?;
                check_alone(&file, &running)?;
            }
        }
        given.databases.push(file.clone());
        if is_new && kept(&file).next().is_some() {
            if journal_place == JournalPlace::Tmpfs {
                return Err(permanent(format!(
                    "{} lacks what is in its SQLite journal, which the tmpfs around {target} would hide; mount the file's directory instead",
                    file.display()
                )));
            }
            around.map_or(Ok(()), |it| check_no_journal(&file, it))?;
            let file = file.clone();
            blocking(move || note_content(&file)).await?;
        }
        let (directory, name) = target.rsplit_once('/').unwrap_or_default();
        let path = format!("/containers/{id}/archive?path={}/", encoded(directory));
        for suffix in Vec::from_iter(kept(&file)) {
            given.journals.push(journal(&file, suffix));
            // An earlier start has gone unanswered.
            if !is_new {
                continue;
            }
            let (mut source, name) = (File::open(journal(&file, suffix))?, [name, suffix].concat());
            let body = streamed(move |out| {
                let mut archive = tar::Builder::new(out);
                archive.append_file(name, &mut source)?;
                archive.finish()
            });
            engine.open(Method::PUT, &path, body).await?;
            // The engine leaves it unsynced, and it is about to be the only copy.
            tokio::task::spawn_blocking(rustix::fs::sync).await.map_err(permanent)?;
        }
    }
    Ok(given)
}

/// Only a person knows whether such a journal has the last writes, or belongs to other data.
fn check_journals_fit(file: &Path) -> Result<()> {
    let others = SUFFIXES.into_iter().filter(|suffix| kept(file).all(|it| it != *suffix));
    let mut others = others.map(|it| journal(file, it));
    others.find(|it| fs::metadata(it).is_ok_and(|it| it.len() > 0)).map_or(Ok(()), |it| {
        let (file, journal) = (file.display(), it.display());
        Err(permanent(format!(
            "{file} was changed or copied apart from its SQLite journal. If it is another database, or anything has written to it without that journal, move {journal} away. Only if both were copied from one state, run `touch -r {file} {journal}`"
        )))
    })
}

/// The host's journal must not overwrite one that an earlier task has left in a volume.
fn check_no_journal(file: &Path, mount_point: &Path) -> Result<()> {
    kept(file).find(|it| journal(mount_point, it).exists()).map_or(Ok(()), |suffix| {
        Err(permanent(format!(
            "there are two SQLite journals, {} and {}; move one of them away",
            journal(file, suffix).display(),
            journal(mount_point, suffix).display()
        )))
    })
}

/// The name of a running container that has the file, with its journal in such a place.
fn user_of<'a>(
    file: &Path,
    running: &'a Value,
    is_place: fn(&JournalPlace) -> bool,
) -> Option<&'a str> {
    let uses = |it: &Database| it.file == file && is_place(&it.journal_place);
    let found = running.as_array()?.iter().find(|it| databases(it).iter().any(uses))?;
    Some(found["Names"][0].as_str().unwrap_or_default().trim_start_matches('/'))
}

/// Two containers would have a write-ahead log each, and overwrite each other's commits.
fn check_alone(file: &Path, running: &Value) -> Result<()> {
    let other = user_of(file, running, |it| it.mount_point().is_none());
    other.filter(|_| write_version(file) == Some(WAL)).map_or(Ok(()), |other| {
        Err(permanent(format!(
            "container {other} uses {}, an SQLite file in WAL mode that two containers cannot share; mount its directory instead",
            file.display()
        )))
    })
}

async fn download(engine: &Engine, id: &str) -> Result<()> {
    let (container, files) = inspect(engine, id).await?;
    for Database { file, target, journal_place } in files {
        match journal_place {
            JournalPlace::Container => {}
            // One that was rejected must not vouch for the journal that it has found.
            JournalPlace::OtherMount(mount_point) if time(&container, "StartedAt").is_some() => {
                let ended = time(&container, "FinishedAt");
                blocking(move || sqlite_pairing::note(&file, &mount_point, ended)).await?;
                continue;
            }
            JournalPlace::OtherMount(_) | JournalPlace::Tmpfs => continue,
        }
        let found = fs::metadata(&file)?;
        let at = |time: io::Result<_>| time.ok().and_then(|it| Timestamp::try_from(it).ok());
        if at(found.created()) > time(&container, "StartedAt")
            || time(&container, "FinishedAt").is_some_and(|end| at(found.modified()) > Some(end))
        {
            continue;
        }
        // A container that has written the file but not its journal has put another database there,
        // unless it has only run `touch`.
        let mut start = time(&container, "StartedAt").filter(|it| at(found.modified()) > Some(*it));
        if start.is_some() {
            let file = file.clone();
            let is_same = blocking(move || has_noted_content(&file)).await?;
            start = start.filter(|_| !is_same);
        }
        let since = start.map_or(0, |it| it.as_second().unsigned_abs());
        let path = |suffix| format!("/containers/{id}/archive?path={}{suffix}", encoded(&target));
        // The engine finds no file while the source of any mount is gone, as secrets are after a boot.
        let (paths, name) = match engine.open(Method::HEAD, &path(""), full("")).await {
            Ok(_) => (Vec::from(SUFFIXES.map(path)), target.rsplit('/').next().unwrap_or_default()),
            Err(_) => (vec![format!("/containers/{id}/export")], target.trim_start_matches('/')),
        };
        for path in paths {
            let response = match engine.open(Method::GET, &path, full("")).await {
                Err(error) if error.is_not_found() => continue,
                response => response?,
            };
            let ((mut archive, pipe), name, file) = (io::pipe()?, name.to_owned(), file.clone());
            let read = blocking(move || {
                unpack(&mut archive, &name, &file, since)?;
                io::copy(&mut archive, &mut io::sink())
            });
            let written = async move {
                let mut pipe = tokio::net::unix::pipe::Sender::from_owned_fd(pipe.into())?;
                tokio::io::copy_buf(&mut reader_of(response.into_body()), &mut pipe).await
            };
            let (read, written) = tokio::join!(read, written);
            read?;
            written?;
        }
    }
    Ok(())
}

/// Records on the file what it contains as a container gets its journal.
fn note_content(file: &Path) -> io::Result<()> {
    match setxattr(file, CONTENT, &digest(file)?, XattrFlags::empty()) {
        Ok(()) | Err(Errno::NOTSUP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn has_noted_content(file: &Path) -> io::Result<bool> {
    let mut noted = [0; 16];
    Ok(getxattr(file, CONTENT, &mut noted[..]).is_ok() && noted == digest(file)?)
}

/// Puts the journals of the archive's database `name` beside `file`, if they were written in the
/// second `since` or later.
fn unpack(archive: impl Read, name: &str, file: &Path, since: u64) -> io::Result<()> {
    let directory = file.parent().unwrap_or(file);
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry?;
        let header = entry.header().clone();
        let is_it = |suffix: &&str| *entry.path_bytes() == *[name, suffix].concat().as_bytes();
        let suffix = SUFFIXES.into_iter().find(is_it);
        let Some(suffix) = suffix.filter(|_| header.entry_type().is_file() && entry.size() > 0)
        else {
            continue;
        };
        if header.mtime()? < since {
            continue;
        }
        let mut new = tempfile::NamedTempFile::new_in(directory)?;
        if io::copy(&mut entry, &mut new)? < entry.size() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let (written, mut start) = (new.as_file(), [0]);
        written.read_exact_at(&mut start, 0)?;
        // `journal_mode=PERSIST` zeroes the header of one that is done with.
        if start == [0] {
            continue;
        }
        fchown(written, header.uid()?.try_into().ok(), header.gid()?.try_into().ok())?;
        written.set_permissions(Permissions::from_mode(header.mode()? & 0o666))?;
        written.set_modified(fs::metadata(file)?.modified()?)?;
        written.sync_all()?;
        let path = journal(file, suffix);
        if kept(file).all(|it| it != suffix) {
            disk::if_found(fs::rename(&path, journal(&path, ".old")))?;
        }
        new.persist(path)?;
        File::open(directory)?.sync_all()?;
    }
    Ok(())
}

/// `None` if that has not happened, or a power loss left no record.
fn time(container: &Value, key: &str) -> Option<Timestamp> {
    let time: Timestamp = container["State"][key].as_str()?.parse().ok()?;
    (time > Timestamp::UNIX_EPOCH).then_some(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "SQLite format 3\0\x10\0\x02";

    #[test]
    fn only_a_writable_database_without_its_directory_needs_its_journal_kept() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let [database, text] = ["app.db", "notes"].map(|it| home.path().join(it));
        fs::write(&database, HEADER)?;
        fs::write(&text, "SQLite format 3 is described elsewhere")?;
        let bind = |source: &Path, target: &str, writes: bool| json!({"Type": "bind", "Source": source, "Destination": target, "RW": writes});
        let mounts = [
            bind(&database, "/alone/app.db", true),
            bind(&database, "/read/app.db", false),
            bind(&text, "/alone/notes", true),
            bind(home.path(), "/whole", true),
            bind(&database, "/whole/app.db", true),
        ];
        let running = json!([{"Mounts": mounts}, {"Mounts": mounts[1..]}]);
        let found = Vec::from_iter(databases(&running[0]).into_iter().map(|it| it.target));
        assert_eq!(found, ["/alone/app.db"]);
        for (kind, place) in [
            ("volume", JournalPlace::OtherMount("/v/part/app.db".into())),
            ("tmpfs", JournalPlace::Tmpfs),
        ] {
            let around =
                json!({"Type": kind, "Name": "uploads", "Source": "/v", "Destination": "/alone"});
            let asked = json!({"Mounts": [{"Source": "uploads", "Target": "/alone", "VolumeOptions": {"Subpath": "part"}}]});
            let found = databases(&json!({"Mounts": [mounts[0], around], "HostConfig": asked}));
            assert_eq!(found[0].journal_place, place);
        }
        let short = json!({"Mounts": [mounts[0]], "HostConfig": {"Tmpfs": {"/alone": ""}}});
        assert_eq!(databases(&short)[0].journal_place, JournalPlace::Tmpfs);
        assert!(check_alone(&database, &running).is_err());
        assert!(check_alone(&database, &json!([running[1]])).is_ok());
        Ok(())
    }

    #[test]
    fn journal_is_kept_only_for_the_file_as_it_was() -> io::Result<()> {
        let home = tempfile::tempdir()?;
        let (file, wal) = (home.path().join("app.db"), home.path().join("app.db-wal"));
        let set_back = |path: &Path| File::open(path)?.set_modified(std::time::UNIX_EPOCH);
        fs::write(&file, HEADER)?;
        fs::write(&wal, "another program's")?;
        set_back(&wal)?;
        assert_eq!(kept(&file).count(), 0);
        let mut archive = tar::Builder::new(Vec::new());
        for (name, text) in [("d/main-wal", "rows"), ("d/main-journal", "\0"), ("e/main-wal", "no")]
        {
            let mut header = tar::Header::new_gnu();
            header.set_metadata(&fs::metadata(&file)?);
            header.set_size(text.len() as u64);
            archive.append_data(&mut header, name, text.as_bytes())?;
        }
        let archive = archive.into_inner()?;
        unpack(&archive[..], "d/main", &file, u64::MAX)?;
        assert_eq!(kept(&file).count(), 0);
        for _ in 0..2 {
            unpack(&archive[..], "d/main", &file, 0)?;
        }
        assert_eq!(fs::read_to_string(&wal)?, "rows");
        assert_eq!(fs::read_to_string(journal(&wal, ".old"))?, "another program's");
        fs::set_permissions(&file, Permissions::from_mode(0o600))?;
        assert_eq!(Vec::from_iter(kept(&file)), ["-wal"]);
        assert!(check_complete(&file).is_err() && check_journals_fit(&file).is_ok());
        let mount_point = home.path().join("around");
        assert!(check_no_journal(&file, &mount_point).is_ok());
        fs::write(journal(&mount_point, "-wal"), "later rows")?;
        assert!(check_no_journal(&file, &mount_point).is_err());
        set_back(&wal)?;
        assert!(check_journals_fit(&file).is_err());
        Ok(())
    }
}
