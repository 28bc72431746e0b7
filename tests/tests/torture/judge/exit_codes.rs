//! Tells a refusal from a change that was sent and then failed. Both have exit code 1, and
//! `docs/reference/cli.md` promises that the message says which.

use cluster_tests::process::Exit;

/// Words by which a user learns that something was changed, or may have been.
const SENT: &[&str] = &[
    "converged",
    "Operation ",
    "rolled back",
    "paused",
    "created ",
    "updated ",
    "removed ",
    "is at revision",
    "draining",
    "scaled to",
];

pub fn is_refusal(exit: &Exit) -> bool {
    match exit.code {
        Some(1) => !SENT.iter().any(|words| exit.output.contains(words)),
        code => code == Some(2),
    }
}

/// A restore that fails before it replaces anything has given nothing up.
pub fn has_failed_harmlessly(exit: &Exit) -> bool {
    exit.output.lines().any(|it| it.starts_with("swarmctl: the restore") && it.contains(" failed:"))
        && !exit.output.contains("putting the data in place")
}
