//! PostgreSQL, Redis and etcd keep their data through seeded faults and operator commands.
//!
//! Each kind of fault runs once. `SWARMCTL_FAULTS` asks for that many random ones instead, and
//! `SWARMCTL_SEED` selects them: see `make test-databases`.

mod clients;
mod faults;
mod protocols;
mod run;
mod stack;
mod starts;

use std::process::Command;

use crate::run::Run;
use crate::stack::Stack;

const IMAGE_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/images-databases.sh");
/// The script's exit code when a package is missing.
const MISSING_PACKAGE: i32 = 75;

fn number_from_env(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {text:?}")))
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn databases_survive_faults() {
        let seed = number_from_env("SWARMCTL_SEED").unwrap_or(1);
        let count = number_from_env("SWARMCTL_FAULTS");
        let faults = match count {
            Some(count) => faults::random(seed, count),
            None => faults::each_once(seed),
        };

        let images = tempfile::tempdir().expect("a directory");
        let made = Command::new(IMAGE_SCRIPT).arg(images.path()).output().expect("it starts");
        let message = String::from_utf8_lossy(&made.stderr);
        if made.status.code() == Some(MISSING_PACKAGE) && count.is_none() {
            return test_kit::skip(message.trim());
        }
        assert!(made.status.success(), "{message}");

        println!("seed {seed}, {} faults", faults.len());
        let stack = Stack::up(images.path());
        drop(images);
        if let Err(error) = Run::start(&stack).and_then(|run| run.apply_all(&faults)) {
            stack.print_evidence();
            panic!("seed {seed}: {error:#}");
        }
    }
}
