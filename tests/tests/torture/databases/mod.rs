//! PostgreSQL, Redis and etcd of `specs/databases.yml` under single faults, with stricter checks
//! than hold for any sequence: no needless restart, one server for each directory, etcd's quorum.

mod faults;
mod run;
mod stack;
mod starts;

use cluster_tests::lab::make_images;

use self::run::Run;
use self::stack::Stack;
use crate::protocols::Protocol;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Database {
    Postgres,
    Redis,
    Etcd,
}

impl Database {
    pub const ALL: [Self; 3] = [Self::Postgres, Self::Redis, Self::Etcd];

    /// The name of its service, and the prefix of its volumes' names.
    pub fn service(self) -> &'static str {
        match self {
            Self::Postgres => "db_postgres",
            Self::Redis => "db_redis",
            Self::Etcd => "db_etcd",
        }
    }

    pub fn protocol(self) -> Protocol {
        match self {
            Self::Postgres => Protocol::Postgres,
            Self::Redis => Protocol::Redis,
            Self::Etcd => Protocol::Etcd,
        }
    }

    pub fn port(self) -> u16 {
        match self {
            Self::Postgres => 5432,
            Self::Redis => 6379,
            Self::Etcd => 2379,
        }
    }
}

/// Applies `count` random faults, or else each kind once.
pub fn run(seed: u64, count: Option<u64>) {
    let faults = match count {
        Some(count) => faults::random(seed, count),
        None => faults::each_once(seed),
    };
    let images = tempfile::tempdir().expect("a directory");
    if let Some(missing) = make_images(images.path(), &["databases"]) {
        assert!(count.is_none(), "{missing}");
        return test_kit::skip(&missing);
    }

    println!("seed {seed}, {} faults", faults.len());
    let stack = Stack::up(images.path());
    drop(images);
    if let Err(error) = Run::start(&stack).and_then(|run| run.apply_all(&faults)) {
        stack.print_evidence();
        panic!("seed {seed}: {error:#}");
    }
}
