//! The disk of this host's manager as an archive, taken while everything runs.
//!
//! It holds what a host needs to resume as the same node: certificate, orders, log and snapshots,
//! in a crash-consistent state. The other files are read before the log, so that none is ahead of
//! it. Files of running tasks and pid files are excluded, being useless later.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::State as Shared;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use flate2::Compression;
use flate2::write::GzEncoder;
use model::api::{DISK_PATH, LOG_INDEX_HEADER};
use model::wire::start::{CERTIFICATES, LEDGER_FOLDER, MANAGER_FOLDER};
use orchestrator_core::State;
use tokio::sync::watch;
use transport::image_archive::streamed;

use crate::backend::error_response;
use crate::host::clock;
use crate::log::time::blocking;
use crate::log::{Log, SNAPSHOTS};
use crate::transport::Identity;

/// The sources of the archive.
#[derive(Clone)]
pub struct Disk {
    pub log: Log<State>,
    pub data_dir: PathBuf,
    pub identity: watch::Receiver<Arc<Identity>>,
}

/// A file of the archive.
struct Entry {
    /// Relative to the data directory.
    path: String,
    content: Content,
}

enum Content {
    Text(Vec<u8>),
    File(File),
}

/// Serves the archive. It holds the authority's key and every secret: only for API clients with
/// full access.
pub fn routes(disk: Disk) -> Router {
    Router::new().route(DISK_PATH, get(archive)).with_state(disk)
}

async fn archive(Shared(disk): Shared<Disk>) -> Response {
    let name = disk.data_dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
    // Before anything is read, so that it is not too high.
    let index = disk.log.extent().applied;
    let entries = match blocking(move || disk.entries()).await.and_then(|entries| entries) {
        Ok(entries) => entries,
        Err(error) => {
            let message = format!("this manager's disk cannot be saved: {error}");
            return error_response(StatusCode::INTERNAL_SERVER_ERROR, message);
        }
    };
    let body = streamed(move |out| write(&name, entries, out));
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static("application/gzip")),
        // It contains secrets, so it must not be cached.
        (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
        (HeaderName::from_static(LOG_INDEX_HEADER), HeaderValue::from(index)),
    ];
    (headers, Body::new(body)).into_response()
}

impl Disk {
    /// Everything that belongs to the archive, as it is now.
    fn entries(&self) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        // The files may be in the middle of a renewal; the identity in use is consistent.
        let identity = self.identity.borrow().clone();
        for (path, text) in identity.files() {
            let content = Content::Text(text.into());
            entries.push(Entry { path: path.to_owned(), content });
        }
        for folder in [LEDGER_FOLDER, MANAGER_FOLDER] {
            entries.extend(small_files(&self.data_dir, folder)?);
        }
        for (name, file) in self.log.copy(&self.data_dir.join(MANAGER_FOLDER))? {
            let path = format!("{MANAGER_FOLDER}/{name}");
            entries.push(Entry { path, content: Content::File(file) });
        }
        Ok(entries)
    }
}

/// A directory's atomically replaced files, excluding the log's.
fn small_files(data_dir: &Path, folder: &str) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    let files = match fs::read_dir(data_dir.join(folder)) {
        // A manager that runs without an agent.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(entries),
        files => files?,
    };
    for file in files {
        let file = file?;
        let name = file.file_name().to_string_lossy().into_owned();
        // Skip files that are still being written.
        let is_complete = !name.ends_with(".new") && !name.ends_with(".next");
        if !file.file_type()?.is_file() || !is_complete || name.starts_with("log.") {
            continue;
        }
        // The marker file of an operation that has just finished.
        let Some(text) = transport::disk::read(&file.path())? else { continue };
        entries.push(Entry { path: format!("{folder}/{name}"), content: Content::Text(text) });
    }
    Ok(entries)
}

/// Writes a compressed tar archive of the directory `name` with these files.
fn write(name: &str, entries: Vec<Entry>, to: impl Write) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(to, Compression::fast()));
    let now = clock().0 / 1000;
    let header = |kind, mode, size| {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(size);
        header.set_mtime(now);
        header
    };
    let snapshots = format!("{MANAGER_FOLDER}/{SNAPSHOTS}");
    for folder in ["", CERTIFICATES, LEDGER_FOLDER, MANAGER_FOLDER, &snapshots] {
        let path = format!("{name}/{folder}");
        let mut header = header(tar::EntryType::Directory, 0o700, 0);
        archive.append_data(&mut header, path, io::empty())?;
    }
    for Entry { path, content } in entries {
        let (size, content): (u64, Box<dyn Read>) = match content {
            Content::Text(text) => (text.len() as u64, Box::new(io::Cursor::new(text))),
            Content::File(file) => (file.metadata()?.len(), Box::new(file)),
        };
        let mut header = header(tar::EntryType::Regular, 0o600, size);
        archive.append_data(&mut header, format!("{name}/{path}"), content)?;
    }
    archive.into_inner()?.finish()?.flush()
}
