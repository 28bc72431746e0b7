//! The version that the running program reports.

use std::sync::OnceLock;

static VERSION: OnceLock<&str> = OnceLock::new();

/// Called once by `main`. Libraries get the commit at run time, so that a new one does not
/// recompile them.
pub fn set_version(version: &'static str) {
    VERSION.get_or_init(|| version);
}

/// The version with its commit if that is known, such as `0.2.0+1a2b3c4`.
#[must_use]
pub fn version() -> &'static str {
    VERSION.get().copied().unwrap_or(env!("CARGO_PKG_VERSION"))
}
