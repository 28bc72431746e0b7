//! Seeded commands and faults on real hosts, and a judge of what comes of them: `docs/internals/torture.md`.
//!
//! The `generator` makes a `script` of a seed. `run` types its lines into a `shell` while `clients`
//! write and a `monitor` listens, and each `check` takes the outcome to the `judge`.

mod advice;
mod check;
mod clients;
mod coverage;
mod databases;
mod generator;
mod judge;
mod monitor;
mod protocols;
mod registry;
mod report;
mod run;
mod script;
mod services;
mod shell;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::lab::{built_directory, make_images};

use crate::run::Run;
use crate::script::Script;

/// Sequences that once lost data. `make test` runs them.
const REGRESSIONS: &str = include_str!("regressions.txt");
const DEFAULT_STEPS: u64 = 40;

fn number_from_env(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {text:?}")))
}

fn path_from_env(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from)
}

/// The script that `scripts/torture.sh` asks for, with its title.
fn requested_script() -> Result<Option<(String, Script)>> {
    if let Some(file) = path_from_env("SWARMCTL_REPLAY") {
        let script =
            fs::read_to_string(&file).map_err(Into::into).and_then(|it| Script::parse(&it));
        return Ok(Some(("replay".into(), script.with_context(|| file.display().to_string())?)));
    }
    let steps = number_from_env("SWARMCTL_STEPS").unwrap_or(DEFAULT_STEPS);
    let seed = number_from_env("SWARMCTL_SEED");
    Ok(seed.map(|seed| (format!("seed {seed}"), generator::generate(seed, steps))))
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn commands_and_faults_break_no_rule() -> Result<()> {
        // Hosts have their own /tmp and /var.
        let shared = shell::temporary_directory("/opt")?;
        let requested = requested_script()?;
        if let Some(missing) = make_images(shared.path(), &["python", "databases"]) {
            ensure!(requested.is_none(), "{missing}");
            test_kit::skip(&missing);
            return Ok(());
        }
        let (title, script) = match requested {
            Some(requested) => requested,
            None => ("regressions".into(), Script::parse(REGRESSIONS)?),
        };
        // Every blank host loads all that remain.
        for name in ["etcd", "postgres", "redis"] {
            if !script.services.iter().any(|it| it.image().contains(name)) {
                fs::remove_file(shared.path().join(format!("swarm-demo-{name}-1.tar")))?;
            }
        }
        let bins = path_from_env("SWARMCTL_BINS").unwrap_or_else(built_directory);
        let out =
            path_from_env("SWARMCTL_REPORT").unwrap_or_else(|| built_directory().join("torture"));
        fs::create_dir_all(&out)?;
        fs::write(out.join("script.txt"), script.to_string())?;

        let mut run = Run::start(&script, &bins, shared.path())?;
        run.execute(&script.steps);
        let (verdict, has_passed) = report::write(&run, script, &title, &out)?;
        println!("\n{verdict}");
        ensure!(has_passed, "{verdict}{} has the script and the timeline", out.display());
        Ok(())
    }

    /// `SWARMCTL_FAULTS` asks for that many random faults: see `make test-databases`.
    #[test]
    fn databases_survive_faults() {
        databases::run(
            number_from_env("SWARMCTL_SEED").unwrap_or(1),
            number_from_env("SWARMCTL_FAULTS"),
        );
    }
}
