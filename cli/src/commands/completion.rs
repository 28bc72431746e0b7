//! `completion`: what a shell needs to complete commands, flags and live names.
//!
//! The script that is printed calls `swarmctl` back with the words of the line (clap's dynamic
//! engine, the environment variable `COMPLETE`), so it matches the version that is installed.

use clap::Args;
use clap_complete::env::Shells;

use crate::output::print_raw;

/// `swarmctl completion`
#[derive(Debug, Args)]
#[command(after_help = "To install it:\n  \
    swarmctl completion bash > /etc/bash_completion.d/swarmctl\n  \
    swarmctl completion zsh  > \"${fpath[1]}/_swarmctl\"\n  \
    swarmctl completion fish > ~/.config/fish/completions/swarmctl.fish\n\n\
    Or, for this shell only:\n  source <(swarmctl completion bash)")]
pub struct CompletionArgs {
    /// Shell to generate the script for
    #[arg(value_parser = ["bash", "zsh", "fish"])]
    shell: String,
}

/// Prints the script.
///
/// # Errors
/// When it cannot be written.
pub fn run(args: &CompletionArgs) -> anyhow::Result<()> {
    let shells = Shells::builtins();
    let shell = shells.completer(&args.shell).expect("clap knows these three");
    let mut script = Vec::new();
    shell.write_registration("COMPLETE", "swarmctl", "swarmctl", "swarmctl", &mut script)?;
    print_raw(&String::from_utf8_lossy(&script))
}
