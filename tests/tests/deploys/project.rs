//! A developer's copy of `specs/notes`, and the edits to it.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Result, ensure};
use cluster_tests::cluster::text_of;
use serde::Deserialize;
use tempfile::TempDir;

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../specs/notes");

/// No two copies have different code under one number.
static NEXT_VERSION: AtomicU32 = AtomicU32::new(2);

/// What a response reveals of the code, the configuration directory and `.env`.
#[derive(Clone, Debug, Deserialize, PartialEq)]
pub struct Release {
    pub version: u32,
    pub title: String,
    pub banner: String,
}

pub struct Project {
    directory: TempDir,
    pub release: Release,
}

impl Project {
    pub fn new() -> Result<Self> {
        let release = Release { version: 1, title: "Notes".into(), banner: "Welcome".into() };
        Self::copy_of(Path::new(SOURCE), release)
    }

    pub fn copy(&self) -> Result<Self> {
        Self::copy_of(self.path(), self.release.clone())
    }

    /// A copy with a new version number.
    pub fn branch(&self) -> Result<Self> {
        let mut branch = self.copy()?;
        branch.change_code()?;
        Ok(branch)
    }

    fn copy_of(source: &Path, release: Release) -> Result<Self> {
        // Lab hosts have their own /tmp, so files reach them only through a deploy.
        let directory = tempfile::tempdir_in("/tmp")?;
        let mut copy = Command::new("cp");
        copy.arg("-rT").arg(source).arg(directory.path());
        text_of(copy)?;
        Ok(Self { directory, release })
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    pub fn replace(&self, file: &str, old: &str, new: &str) -> Result<()> {
        let path = self.path().join(file);
        let text = fs::read_to_string(&path)?;
        ensure!(text.contains(old), "{file} does not contain {old:?}");
        Ok(fs::write(path, text.replacen(old, new, 1))?)
    }

    /// Sets keys of the service `web`, in place of those of the last call.
    pub fn override_web(&self, keys: &str) -> Result<()> {
        let text = format!("services:\n  web: {{{keys}}}\n");
        Ok(fs::write(self.path().join("compose.override.yml"), text)?)
    }

    pub fn change_code(&mut self) -> Result<()> {
        let new = NEXT_VERSION.fetch_add(1, Ordering::Relaxed);
        let old = std::mem::replace(&mut self.release.version, new);
        self.replace("notes/__init__.py", &format!("VERSION = {old}"), &format!("VERSION = {new}"))
    }

    pub fn change_config(&mut self) -> Result<()> {
        let old = std::mem::replace(&mut self.release.title, "Minutes".into());
        self.replace("config/site.toml", &old, &self.release.title)
    }

    pub fn change_env(&mut self) -> Result<()> {
        let old = std::mem::replace(&mut self.release.banner, "Hello".into());
        self.replace(".env", &old, &self.release.banner)
    }

    /// Adds a migration that runs `sql` and adds a column, and code that answers 500 without it.
    pub fn add_migration(&mut self, sql: &str) -> Result<()> {
        self.change_code()?;
        let version = self.release.version;
        fs::write(
            self.path().join(format!("migrations/{version:04}_column.sql")),
            format!("{sql}\nALTER TABLE notes ADD COLUMN extra{version} text;\n"),
        )?;
        self.replace("notes/web.py", " FROM notes", &format!(", extra{version} FROM notes"))
    }
}
