//! Reads and changes the host's iptables rules with the standard tools.

use std::io;

use super::KernelError;
use super::program::{printed, run};

/// One of the two sets of rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IptablesFamily {
    V4,
    V6,
}

/// The `filter` table as `iptables-save` prints it; `None` when iptables is not installed.
///
/// # Errors
/// The program failed; includes its output.
pub fn saved(family: IptablesFamily) -> Result<Option<String>, KernelError> {
    match ask(family, "-save", &["-t", "filter"], "") {
        Err(KernelError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Changes rules, all or none; everything that is not named stays.
///
/// # Errors
/// The program failed; includes its output. The old rules stay in effect.
pub fn change(family: IptablesFamily, script: &str) -> Result<(), KernelError> {
    ask(family, "-restore", &["-w", "--noflush"], script).map(drop)
}

/// Sets the `FORWARD` policy to drop.
///
/// # Errors
/// iptables is not installed, or failed.
pub fn close_forward(family: IptablesFamily) -> Result<(), KernelError> {
    ask(family, "", &["-w", "-P", "FORWARD", "DROP"], "").map(drop)
}

fn ask(
    family: IptablesFamily,
    what: &str,
    arguments: &[&str],
    input: &str,
) -> Result<String, KernelError> {
    let program = match family {
        IptablesFamily::V4 => format!("iptables{what}"),
        IptablesFamily::V6 => format!("ip6tables{what}"),
    };
    printed(&program, run(&program, arguments, input))
}
