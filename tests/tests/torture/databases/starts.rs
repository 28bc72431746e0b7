//! Reads and checks the starts that the images' entrypoint records in each data directory.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};

use super::Database;

/// A volume on one host in which a server has started.
#[derive(Debug)]
pub struct Directory {
    pub host: &'static str,
    pub volume: String,
    /// The lines of `starts.log`: see `sample-services/databases/entrypoint.sh`.
    pub starts: Vec<String>,
}

impl Directory {
    pub fn belongs_to(&self, database: Database) -> bool {
        self.volume.starts_with(database.service())
    }

    /// Its starts in a later reading that it does not have yet.
    pub fn new_starts<'a>(&self, later: &'a [Directory]) -> Result<&'a [String]> {
        let same = later.iter().find(|it| it.host == self.host && it.volume == self.volume);
        same.and_then(|it| it.starts.strip_prefix(self.starts.as_slice()))
            .with_context(|| format!("{} on {} was deleted", self.volume, self.host))
    }
}

/// Reads a host's disk directly, so that it works while the host is frozen or off.
pub fn read(host: &'static str, disk: &Path) -> Result<Vec<Directory>> {
    let mut directories = Vec::new();
    for entry in fs::read_dir(disk.join("var/lib/docker/volumes"))? {
        let entry = entry?;
        let text = match fs::read_to_string(entry.path().join("_data/starts.log")) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                continue;
            }
            text => text?,
        };
        let lines = text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        let volume = entry.file_name().to_string_lossy().into_owned();
        directories.push(Directory { host, volume, starts: lines.map(str::to_owned).collect() });
    }
    Ok(directories)
}

/// No directory had two servers, and no volume was initialised twice.
pub fn check(directories: &[Directory]) -> Result<()> {
    let mut hosts = BTreeMap::new();
    for Directory { host, volume, starts } in directories {
        if let Some(other) = hosts.insert(volume, host) {
            bail!("{volume} was initialised on both {other} and {host}");
        }
        for (index, start) in starts.iter().enumerate() {
            ensure!(start.ends_with(" alone"), "{volume} on {host} had two servers: {start}");
            ensure!(
                index == 0 || start.contains(" existing "),
                "{volume} on {host} was initialised again: {start}"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory(host: &'static str, starts: &[&str]) -> Directory {
        let starts = starts.iter().map(|start| format!("time name {start}")).collect();
        Directory { host, volume: "db_redis".to_owned(), starts }
    }

    #[test]
    fn check_accepts_only_lone_restarts_on_existing_data() {
        let first = "empty alone";
        assert!(check(&[directory("w1", &[first, "existing alone"])]).is_ok());
        assert!(check(&[directory("w1", &[first, "existing shared"])]).is_err());
        assert!(check(&[directory("w1", &[first, first])]).is_err());
        assert!(check(&[directory("w1", &[first]), directory("w2", &[first])]).is_err());
    }

    #[test]
    fn new_starts_of_recreated_volume_is_an_error() {
        let before = directory("w1", &["empty alone", "existing alone"]);
        assert!(before.new_starts(&[directory("w1", &["empty alone"])]).is_err());
    }
}
