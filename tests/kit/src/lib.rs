//! Reports skipped tests and finds test data, for the tests of every crate.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use serde_json::Value;

/// Reports that this machine cannot run the current test, or the rest of it. `scripts/test.sh`
/// counts the test as skipped, which fails CI.
pub fn skip(reason: &str) {
    let thread = std::thread::current();
    let line = format!("\nskipped: {}: {reason}\n", thread.name().unwrap_or("a test"));
    // The harness would hide `eprintln!` of a test that does not fail.
    std::io::stderr().write_all(line.as_bytes()).expect("standard error is open");
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the workspace")
}

/// A larger data set: where `variable` says, or beside the repository.
fn external(variable: &str, name: &str) -> Option<PathBuf> {
    let beside = root().join("../shared").join(name);
    std::env::var_os(variable).map(PathBuf::from).or(beside.is_dir().then_some(beside))
}

/// The folders of Compose files with the docker CLI's results: ours, and a larger one if present.
pub fn corpora() -> impl Iterator<Item = PathBuf> {
    std::iter::once(root().join("tests/fixtures/corpus"))
        .chain(external("SWARMCTL_CORPUS", "corpus"))
}

/// Docker commands against one real engine, in order, each with its name.
pub type Recordings = Vec<(String, Value)>;

/// The sets of recordings: ours, and a larger one if present.
#[must_use]
pub fn recordings() -> Vec<Recordings> {
    let own = read(&root().join("tests/fixtures/docker-api.jsonl"));
    let own = own.lines().map(|line| serde_json::from_str(line).expect("a named recording"));
    let larger = external("SWARMCTL_DOCKER_API", "docker-api");
    std::iter::once(own.collect()).chain(larger.as_deref().map(transcripts)).collect()
}

fn transcripts(folder: &Path) -> Recordings {
    let mut all = Recordings::new();
    for file in fs::read_dir(folder.join("transcripts")).expect("a folder of transcripts") {
        let file = file.expect("a readable folder");
        let name = file.file_name().to_string_lossy().into_owned();
        if name.ends_with(".json") && name != "INDEX.json" {
            all.push((name, serde_json::from_str(&read(&file.path())).expect("a recording")));
        }
    }
    all.sort_by(|a, b| a.0.cmp(&b.0));
    all
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}
