//! Snapshot files: written atomically, encrypted and verified.
//!
//! A file is one line of JSON (format, position, members) and then sealed pieces of up to 1 MiB,
//! each `length (u32, big endian) | sealed piece`. A piece's associated data is the digest of the
//! header, its number, and whether it is the last; so a file that is torn, cut, reordered or given
//! another header does not open. Files are written under a temporary name, synced and renamed; the
//! two newest are kept, and a damaged one is set aside at start.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, BufWriter, Cursor, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{RwLock, RwLockReadGuard};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::seal::Seal;
use super::types::{SnapshotMeta, TypeConfig};

/// Plain bytes of one piece.
const PIECE_BYTES: usize = 1 << 20;

/// What a snapshot leaves free at least.
const SPARE_BYTES: u64 = 16 << 20;

/// The format that this version writes and reads.
const VERSION: u32 = 1;

/// How many snapshots are kept. The log keeps what the older one needs, so that a damaged newest
/// costs nothing but a longer start.
const RETAINED_SNAPSHOTS: usize = 2;

/// The folder of snapshots.
pub(crate) struct Snapshots {
    folder: PathBuf,
    seal: Arc<Seal>,
    /// Numbers the files that are being written.
    next: AtomicU64,
    /// Whether the directory has been closed. Held during every change to it.
    closed: RwLock<bool>,
}

/// A snapshot as Raft passes it around.
pub(crate) type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// One snapshot on disk. One that was never [`Snapshots::keep`]ed is removed when it is dropped.
#[derive(Debug)]
pub(crate) struct SnapshotFile {
    pub(crate) path: PathBuf,
    temporary: bool,
}

impl Drop for SnapshotFile {
    fn drop(&mut self) {
        if self.temporary {
            // Leftovers are removed at the next start.
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Header {
    format: String,
    version: u32,
    meta: SnapshotMeta,
}

/// The header fields common to all versions.
#[derive(Deserialize)]
struct VersionHeader {
    format: String,
    version: u32,
}

const FORMAT: &str = "swarmctl snapshot";

impl Snapshots {
    /// Opens the folder; removes leavings, sets damaged snapshots aside.
    pub(crate) fn open(folder: &Path, seal: Arc<Seal>) -> io::Result<Snapshots> {
        fs::create_dir_all(folder)?;
        let snapshots = Snapshots {
            folder: folder.to_owned(),
            seal,
            next: AtomicU64::new(0),
            closed: RwLock::new(false),
        };
        snapshots.files("part")?.into_iter().try_for_each(fs::remove_file)?;
        for path in snapshots.files("snapshot")? {
            match snapshots.verify(&path) {
                Ok(()) => break,
                // Intact, but written by another version: falling back to an older snapshot would
                // lose later writes.
                Err(error) if error.kind() == io::ErrorKind::Unsupported => return Err(error),
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "a snapshot is damaged; set aside");
                    fs::rename(&path, path.with_extension("damaged"))?;
                }
            }
        }
        Ok(snapshots)
    }

    /// Keeps the folder open until the returned guard is dropped. An error once it is closed.
    pub(crate) fn hold(&self) -> io::Result<RwLockReadGuard<'_, bool>> {
        let closed = self.closed.read();
        if *closed {
            return Err(io::Error::other("the folder of snapshots has been closed"));
        }
        Ok(closed)
    }

    /// Waits for a snapshot in progress and prevents new ones: Raft does not stop the writing
    /// thread, and the next user of the directory needs exclusive access.
    pub(crate) fn close(&self) {
        *self.closed.write() = true;
    }

    /// Whether the disk has room for another one, with some to spare.
    pub(crate) fn has_room(&self) -> bool {
        let newest = self.files("snapshot").unwrap_or_default().into_iter().next();
        let size = newest.and_then(|it| fs::metadata(it).ok()).map_or(0, |it| it.len());
        let free = rustix::fs::statvfs(&self.folder).map(|it| it.f_bavail * it.f_frsize);
        free.ok().is_none_or(|free| free > 2 * size + SPARE_BYTES)
    }

    /// Writes a snapshot of `meta`, whose content `save` produces. Not yet the current one.
    pub(crate) fn write(
        &self,
        meta: &SnapshotMeta,
        save: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<SnapshotFile> {
        let mut pieces = self.begin(meta)?;
        save(&mut pieces)?;
        pieces.finish()
    }

    /// Begins a snapshot of `meta`, piece by piece.
    pub(crate) fn begin(&self, meta: &SnapshotMeta) -> io::Result<PieceWriter> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let path = self.folder.join(format!("{number}.part"));
        let out =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(&path)?;
        let mut out = BufWriter::new(out);
        let header = Header { format: FORMAT.to_owned(), version: VERSION, meta: meta.clone() };
        let header = serde_json::to_vec(&header)?;
        out.write_all(&header)?;
        out.write_all(b"\n")?;
        Ok(PieceWriter {
            out,
            file: SnapshotFile { path, temporary: true },
            seal: self.seal.clone(),
            digest: Sha256::digest(&header).into(),
            number: 0,
            piece: Vec::with_capacity(PIECE_BYTES),
        })
    }

    /// Makes `file` the current snapshot, durably, and drops all but the newest two.
    pub(crate) fn keep(&self, meta: &SnapshotMeta, mut file: SnapshotFile) -> io::Result<()> {
        let index = meta.last_log_id.map_or(0, |id| id.index);
        let term = meta.last_log_id.map_or(0, |id| id.leader_id.term);
        // Padded, so that the order of names is the order of positions.
        let path = self.folder.join(format!("{index:020}-{term:020}.snapshot"));
        if file.path != path {
            if file.temporary {
                fs::rename(&file.path, &path)?;
            } else {
                fs::copy(&file.path, &path)?;
                File::open(&path)?.sync_all()?;
            }
            file.temporary = false;
            file.path = path;
            File::open(&self.folder)?.sync_all()?;
        }
        for old in self.files("snapshot")?.into_iter().skip(RETAINED_SNAPSHOTS) {
            fs::remove_file(old)?;
        }
        Ok(())
    }

    /// The newest snapshot.
    pub(crate) fn current(&self) -> io::Result<Option<(SnapshotMeta, SnapshotFile)>> {
        let Some(path) = self.files("snapshot")?.into_iter().next() else { return Ok(None) };
        let meta = self.reader(&path)?.meta;
        Ok(Some((meta, SnapshotFile { path, temporary: false })))
    }

    /// The kept snapshots, newest first, with their names and last entries. An open file stays
    /// readable when it is removed.
    pub(crate) fn open_files(&self) -> io::Result<Vec<(String, SnapshotMeta, File)>> {
        let open = |path: PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            Ok((name, self.reader(&path)?.meta, File::open(&path)?))
        };
        self.files("snapshot")?.into_iter().map(open).collect()
    }

    /// Reads a snapshot's content, every piece verified before it is handed out.
    pub(crate) fn reader(&self, path: &Path) -> io::Result<PieceReader> {
        let mut input = BufReader::new(File::open(path)?);
        let mut line = Vec::new();
        input.read_until(b'\n', &mut line)?;
        if line.pop() != Some(b'\n') {
            return Err(damaged("its header is cut off"));
        }
        let VersionHeader { format, version } = serde_json::from_slice(&line)?;
        if format != FORMAT {
            return Err(damaged("it is none"));
        }
        if version != VERSION {
            let why = format!(
                "{} has format {version}, this program reads {VERSION}: start the version that wrote it",
                path.display()
            );
            return Err(io::Error::new(io::ErrorKind::Unsupported, why));
        }
        let header: Header = serde_json::from_slice(&line)?;
        Ok(PieceReader {
            input,
            seal: self.seal.clone(),
            digest: Sha256::digest(&line).into(),
            meta: header.meta,
            number: 0,
            piece: Cursor::default(),
            ended: false,
        })
    }

    fn verify(&self, path: &Path) -> io::Result<()> {
        io::copy(&mut self.reader(path)?, &mut io::sink()).map(|_| ())
    }

    /// The files of one kind; of kept snapshots, the newest is first.
    fn files(&self, extension: &str) -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let path = entry?.path();
            if path.extension().is_some_and(|e| e == extension) {
                files.push(path);
            }
        }
        files.sort_unstable_by(|a, b| b.cmp(a));
        Ok(files)
    }
}

/// Writes the content of one snapshot.
pub(crate) struct PieceWriter {
    out: BufWriter<File>,
    file: SnapshotFile,
    seal: Arc<Seal>,
    digest: [u8; 32],
    number: u64,
    piece: Vec<u8>,
}

impl PieceWriter {
    /// Seals the last piece and makes the file durable.
    pub(crate) fn finish(mut self) -> io::Result<SnapshotFile> {
        self.put(true)?;
        self.out.flush()?;
        self.out.get_ref().sync_all()?;
        Ok(self.file)
    }

    fn put(&mut self, last: bool) -> io::Result<()> {
        let sealed = self.seal.seal(&place(&self.digest, self.number, last), &self.piece);
        let length = u32::try_from(sealed.len()).map_err(io::Error::other)?;
        self.out.write_all(&length.to_be_bytes())?;
        self.out.write_all(&[u8::from(last)])?;
        self.out.write_all(&sealed)?;
        self.piece.clear();
        self.number += 1;
        Ok(())
    }
}

impl Write for PieceWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.piece.len() == PIECE_BYTES {
            self.put(false)?;
        }
        let taken = bytes.len().min(PIECE_BYTES - self.piece.len());
        self.piece.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads the content of one snapshot. Ends with an error where the file does.
pub(crate) struct PieceReader {
    input: BufReader<File>,
    seal: Arc<Seal>,
    digest: [u8; 32],
    pub(crate) meta: SnapshotMeta,
    number: u64,
    piece: Cursor<Vec<u8>>,
    ended: bool,
}

impl PieceReader {
    fn next_piece(&mut self) -> io::Result<()> {
        let mut head = [0; 5];
        self.input.read_exact(&mut head)?;
        let [a, b, c, d, last] = head;
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        if length > PIECE_BYTES + 64 || last > 1 {
            return Err(damaged("a piece has an impossible length"));
        }
        let mut sealed = vec![0; length];
        self.input.read_exact(&mut sealed)?;
        let piece = self.seal.unseal(&place(&self.digest, self.number, last == 1), &sealed);
        self.piece = Cursor::new(piece.map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?);
        self.number += 1;
        self.ended = last == 1;
        Ok(())
    }
}

impl Read for PieceReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.ended && self.piece.fill_buf()?.is_empty() {
            self.next_piece()?;
        }
        self.piece.read(buffer)
    }
}

fn place(digest: &[u8; 32], number: u64, last: bool) -> Vec<u8> {
    [&digest[..], &number.to_be_bytes(), &[u8::from(last)]].concat()
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the snapshot is damaged: {what}"))
}

#[cfg(test)]
mod tests;
