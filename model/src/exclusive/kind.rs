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
    /// Those that the database which keeps its data in `mount` may be. An image's name can have
    /// another's word, as `postgres-mysql-fdw` has.
    #[must_use]
    pub fn candidates(container: &ContainerSpec, mount: &Mount) -> Vec<DatabaseKind> {
        let command = container.command.iter().chain(&container.args).map(String::as_str);
        let texts = [image_name(container), mount.target.as_str()].into_iter().chain(command);
        let is_named = |word: &&str| texts.clone().any(|it| it.contains(word));
        WORDS.iter().filter(|(_, words)| words.iter().any(is_named)).map(|it| it.0).collect()
    }
}
