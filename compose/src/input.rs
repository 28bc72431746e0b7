//! The input of [`crate::load`]: file contents, environment, and a reader for the project's files.

use std::collections::BTreeMap;

use model::archive::{Archive, Kind};
use model::spec::{ServiceSpec, StackSource};
use model::storage::is_content;

/// Everything that determines a stack. The same input always gives the same result.
#[derive(Clone)]
pub struct Input<'a> {
    /// The Compose files in order; later ones override earlier ones. At least one.
    pub files: Vec<InputFile>,
    /// Absolute path of the project: relative paths in the files start here.
    pub project_dir: String,
    /// The caller's environment variables. They win over those of files.
    pub environment: BTreeMap<String, String>,
    /// Files of variables; later ones win. None: the project's `.env`, if it has one.
    pub env_files: Vec<InputFile>,
    /// Without `env_files`: those of `COMPOSE_ENV_FILES`, or a `.env` outside the project. They win
    /// over the project's `.env`.
    pub outer_env_files: Vec<InputFile>,
    /// Reads env files, secrets, configs, included and extended files.
    pub reader: &'a dyn FileReader,
    /// The name of the stack. Empty: the file's `name`, else an error.
    pub stack: String,
    /// Active profiles, besides those of `COMPOSE_PROFILES`. `*` means all.
    pub profiles: Vec<String>,
}

/// An earlier deploy, which supplies what an [`Input`] lacks.
#[derive(Clone, Copy)]
pub struct Deployed<'a> {
    pub source: &'a StackSource,
    pub services: &'a [ServiceSpec],
}

/// One Compose file.
#[derive(Clone, Debug)]
pub struct InputFile {
    /// The name in messages; also the file's path if it is absolute or relative to the project.
    pub name: String,
    /// UTF-8, or UTF-16 with a byte-order mark.
    pub bytes: Vec<u8>,
}

/// Reads files for [`crate::load`]. Paths are absolute and without `.` and `..`.
pub trait FileReader {
    /// The content of `path`.
    ///
    /// # Errors
    /// [`ReadError::NotFound`] when nothing is there, [`ReadError::Other`] with a reason otherwise.
    fn read(&self, path: &str) -> Result<Vec<u8>, ReadError>;

    /// Whether something other than a directory is there.
    fn is_file(&self, path: &str) -> bool {
        self.read(path).is_ok()
    }

    /// Whether a file is there, or a directory with an entry that [`is_content`].
    fn has_content(&self, path: &str) -> bool {
        self.is_file(path)
    }

    /// The number of a path's inode, where there are such.
    fn inode(&self, _path: &str) -> Option<u64> {
        None
    }

    /// The user and group of a path, and its mode, where there are such.
    fn ownership(&self, _path: &str) -> Option<([u32; 2], u32)> {
        None
    }

    /// The file or directory at a path, with every entry that [`is_copied`].
    ///
    /// # Errors
    /// As [`FileReader::read`], and when it exceeds the limits of an archive.
    fn archive(&self, _path: &str) -> Result<Archive, ReadError> {
        Err(ReadError::Other("this client does not copy files".to_owned()))
    }
}

/// False for the names of entries that differ between checkouts of the same files.
#[must_use]
pub fn is_copied(name: &str) -> bool {
    !matches!(name, ".git" | ".DS_Store")
}

/// Why a file could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("no such file")]
    NotFound,
    #[error("{0}")]
    Other(String),
}

/// A [`FileReader`] over files in memory: for tests, and for requests that bring their files along.
#[derive(Clone, Debug, Default)]
pub struct MemoryReader(pub BTreeMap<String, Vec<u8>>);

impl MemoryReader {
    /// With a further file.
    #[must_use]
    pub fn with(mut self, path: impl Into<String>, content: impl Into<Vec<u8>>) -> MemoryReader {
        self.0.insert(path.into(), content.into());
        self
    }

    /// The files at and below `path`, by their relative paths.
    fn below<'a>(&'a self, path: &'a str) -> impl Iterator<Item = (&'a str, &'a Vec<u8>)> {
        self.0.iter().filter_map(move |(name, content)| {
            let rest = name.strip_prefix(path)?;
            Some((if rest.is_empty() { rest } else { rest.strip_prefix('/')? }, content))
        })
    }
}

impl FileReader for MemoryReader {
    fn read(&self, path: &str) -> Result<Vec<u8>, ReadError> {
        self.0.get(path).cloned().ok_or(ReadError::NotFound)
    }

    fn has_content(&self, path: &str) -> bool {
        self.below(path).any(|(name, _)| is_content(name))
    }

    fn archive(&self, path: &str) -> Result<Archive, ReadError> {
        let mut archive = Archive::default();
        for (name, content) in self.below(path).filter(|(name, _)| name.split('/').all(is_copied)) {
            let added = archive.add_with_parents(name, Kind::File, content.clone());
            added.map_err(|error| ReadError::Other(error.to_string()))?;
        }
        if archive.kind("").is_some() { Ok(archive) } else { Err(ReadError::NotFound) }
    }
}
