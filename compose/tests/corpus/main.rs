//! Tests the loader against real files and the docker CLI's output for them.
//!
//! The corpus is not part of the project: it is at `SWARMCTL_CORPUS`, else `../shared/corpus`
//! beside the repository. Without it every test here prints one line and passes.

#![expect(clippy::disallowed_methods, reason = "it reads the corpus")]

mod broken;
mod conformance;
mod decisions;
mod deploy;
mod micro;
mod oracle;
mod place;
mod report;
