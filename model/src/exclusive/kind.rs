//! Tells which databases can open each other's files.

use super::image_name;
use crate::spec::{ContainerSpec, Mount};

/// A database together with its forks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseKind {
    Postgres,
    MySql,
    Mongo,
    Redis,
}

/// The words by which an image, a path or a command shows each kind.
const WORDS: [(DatabaseKind, &[&str]); 4] = [
    (DatabaseKind::Postgres, &["postg", "pgdata", "pgsql", "pgvector", "timescale"]),
    (DatabaseKind::MySql, &["mysql", "mariadb"]),
    (DatabaseKind::Mongo, &["mongo", "/data/db"]),
    (DatabaseKind::Redis, &["redis", "valkey", "keydb"]),
];

impl DatabaseKind {
    /// That of the database which keeps its data in `mount`.
    #[must_use]
    pub fn of(container: &ContainerSpec, mount: &Mount) -> Option<DatabaseKind> {
        let command = container.command.iter().chain(&container.args).map(String::as_str);
        let mut texts = [image_name(container), mount.target.as_str()].into_iter().chain(command);
        texts.find_map(|text| {
            let found = WORDS.iter().find(|(_, words)| words.iter().any(|it| text.contains(it)));
            found.map(|(kind, _)| *kind)
        })
    }
}
