//! Tests the loader against real files and the docker CLI's output for them.
//!
//! Every test runs on each corpus; see `tests/fixtures/README.md`.

#![expect(clippy::disallowed_methods, reason = "it reads the corpus")]

mod broken;
mod conformance;
mod decisions;
mod deploy;
mod micro;
mod oracle;
mod place;
mod report;
