//! A file or directory tree as bytes: the content of a copied bind mount, stored as a secret.
//!
//! The bytes depend only on names, content and modes, so equal trees are equal archives. After
//! `MAGIC` come the entries, sorted by path: kind (1 byte), mode (2), then path and content, each
//! behind its length (4). Numbers are big-endian.

use std::collections::BTreeMap;

use crate::spec::SecretSpec;

/// The template driver of a secret that is an archive. It cannot be changed, and programs that do
/// not know it refuse the secret instead of mounting its raw bytes.
pub const DRIVER: &str = "archive";

/// The limit of one archive, and of those of one deploy: in base64 they fit into one log entry.
pub const MAX_BYTES: usize = 4 << 20;

/// Each file takes at least a page of a node's memory.
pub const MAX_ENTRIES: usize = 5_000;

const MAGIC: &[u8] = b"swarmctl-archive-1\n";
const ENTRY_OVERHEAD: usize = 11;

/// Write access for others depends on the umask of a checkout, and means nothing in a read-only mount.
const MODE_MASK: u16 = 0o755;

/// The type of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    File = 0,
    Directory = 1,
    Symlink = 2,
}

/// A file, directory or symbolic link.
pub struct Entry {
    pub kind: Kind,
    pub mode: u16,
    /// The bytes of a file, or the target of a link.
    pub content: Vec<u8>,
}

/// Why a tree cannot be archived.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    #[error("it is larger than {} MiB", MAX_BYTES >> 20)]
    TooLarge,
    #[error("it has more than {} files and directories", MAX_ENTRIES)]
    TooManyEntries,
    #[error("the archive has an invalid path: {0:?}")]
    InvalidPath(String),
    #[error("the data is not an archive of swarmctl deploy")]
    Malformed,
}

/// Entries by relative path; that of the root is empty. Every other entry is in a directory of the
/// archive, so unpacking never follows a link or leaves the root.
#[derive(Default)]
pub struct Archive {
    entries: BTreeMap<String, Entry>,
    bytes: usize,
}

impl Archive {
    /// Adds an entry, after its parent.
    ///
    /// # Errors
    /// When a limit is exceeded, or the path is not a new name in a directory of the archive.
    pub fn add(
        &mut self,
        path: &str,
        kind: Kind,
        mode: u16,
        content: Vec<u8>,
    ) -> Result<(), ArchiveError> {
        let is_valid = if path.is_empty() {
            kind != Kind::Symlink
        } else {
            let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
            path.split('/').all(|name| !matches!(name, "" | "." | "..") && !name.contains('\0'))
                && self.kind(parent) == Some(Kind::Directory)
        };
        if !is_valid || self.entries.contains_key(path) {
            return Err(ArchiveError::InvalidPath(path.to_owned()));
        }
        let bytes = self.bytes + ENTRY_OVERHEAD + path.len() + content.len();
        if MAGIC.len() + bytes > MAX_BYTES {
            return Err(ArchiveError::TooLarge);
        }
        if self.entries.len() >= MAX_ENTRIES {
            return Err(ArchiveError::TooManyEntries);
        }
        self.bytes = bytes;
        let mode = if kind == Kind::Symlink { MODE_MASK } else { mode & MODE_MASK };
        self.entries.insert(path.to_owned(), Entry { kind, mode, content });
        Ok(())
    }

    /// Adds an entry and its missing parents, with the modes that they would have in a Git checkout.
    ///
    /// # Errors
    /// As [`Archive::add`].
    pub fn add_with_parents(
        &mut self,
        path: &str,
        kind: Kind,
        content: Vec<u8>,
    ) -> Result<(), ArchiveError> {
        let ends = std::iter::once(0).chain(path.match_indices('/').map(|(at, _)| at));
        for parent in ends.map(|end| &path[..end]) {
            if parent != path && self.kind(parent).is_none() {
                self.add(parent, Kind::Directory, MODE_MASK, Vec::new())?;
            }
        }
        self.add(path, kind, default_mode(kind, &content), content)
    }

    /// The type of the entry at a path.
    #[must_use]
    pub fn kind(&self, path: &str) -> Option<Kind> {
        self.entries.get(path).map(|entry| entry.kind)
    }

    /// Parents come before their children.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &Entry)> {
        self.entries.iter().map(|(path, entry)| (path.as_str(), entry))
    }

    /// The stored form.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        for (path, entry) in self.entries() {
            out.push(entry.kind as u8);
            out.extend(entry.mode.to_be_bytes());
            for field in [path.as_bytes(), entry.content.as_slice()] {
                out.extend(u32::try_from(field.len()).unwrap_or(u32::MAX).to_be_bytes());
                out.extend_from_slice(field);
            }
        }
        out
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// When it is malformed, or as [`Archive::add`].
    pub fn decode(bytes: &[u8]) -> Result<Archive, ArchiveError> {
        let mut rest = bytes.strip_prefix(MAGIC).ok_or(ArchiveError::Malformed)?;
        let mut archive = Archive::default();
        while archive.entries.is_empty() || !rest.is_empty() {
            let (path, entry, after) = split_entry(rest).ok_or(ArchiveError::Malformed)?;
            archive.add(path, entry.kind, entry.mode, entry.content)?;
            rest = after;
        }
        Ok(archive)
    }
}

fn split_entry(bytes: &[u8]) -> Option<(&str, Entry, &[u8])> {
    let (&[kind, high, low], rest) = bytes.split_first_chunk::<3>()?;
    let kind = *[Kind::File, Kind::Directory, Kind::Symlink].get(usize::from(kind))?;
    let (path, rest) = split_field(rest)?;
    let (content, rest) = split_field(rest)?;
    let entry = Entry { kind, mode: u16::from_be_bytes([high, low]), content: content.to_vec() };
    Some((std::str::from_utf8(path).ok()?, entry, rest))
}

fn split_field(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)
}

/// The mode of an entry whose source has none: scripts and programs are executable.
#[must_use]
pub fn default_mode(kind: Kind, content: &[u8]) -> u16 {
    let is_program = content.starts_with(b"#!") || content.starts_with(b"\x7fELF");
    if kind == Kind::File && !is_program { 0o644 } else { 0o755 }
}

/// The user and group that own the unpacked files in a container with this `User`. `None` unless it
/// is a number: only the image knows names.
#[must_use]
pub fn owner(user: &str) -> Option<(u32, u32)> {
    let (user, group) = user.split_once(':').unwrap_or((user, ""));
    Some((user.parse().ok()?, group.parse().unwrap_or(0)))
}

impl SecretSpec {
    /// Whether nodes unpack it.
    #[must_use]
    pub fn is_archive(&self) -> bool {
        self.templating.as_ref().is_some_and(|driver| driver.name == DRIVER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(names: [&str; 2], mode: u16) -> Archive {
        let mut archive = Archive::default();
        archive.add_with_parents("link", Kind::Symlink, b"a".to_vec()).expect("valid");
        for name in names {
            archive.add(name, Kind::File, mode, name.into()).expect("valid");
        }
        archive
    }

    #[test]
    fn encoding_ignores_order_and_umask() {
        let bytes = tree(["a", "b"], 0o644).encode();
        assert_eq!(bytes, tree(["b", "a"], 0o664).encode());
        assert_ne!(bytes, tree(["a", "b"], 0o755).encode());
        assert_eq!(Archive::decode(&bytes).expect("valid").encode(), bytes);
        assert!(Archive::decode(&bytes[..bytes.len() - 1]).is_err());
        assert!(Archive::decode(MAGIC).is_err());
    }

    #[test]
    fn path_outside_a_directory_is_refused() {
        for path in ["", "a", "..", "../x", "/x", "link/x", "a/x", "missing/x"] {
            let result = tree(["a", "b"], 0o644).add(path, Kind::File, 0o644, Vec::new());
            assert_eq!(result, Err(ArchiveError::InvalidPath(path.to_owned())));
        }
    }

    #[test]
    fn limit_counts_the_encoded_bytes() {
        let most = MAX_BYTES - MAGIC.len() - ENTRY_OVERHEAD;
        let mut archive = Archive::default();
        assert_eq!(archive.add("", Kind::File, 0, vec![0; most + 1]), Err(ArchiveError::TooLarge));
        archive.add("", Kind::File, 0, vec![0; most]).expect("it fits");
        assert_eq!(archive.encode().len(), MAX_BYTES);
    }
}
