//! `--watch`: repeats a command that prints a list, until Ctrl-C.

use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use serde::Serialize;

use crate::backoff::BACKOFF;
use crate::client::is_transient;
use crate::output::print;
use crate::screen::{self, AlternateScreen};

/// As watch(1) has it.
const INTERVAL: Duration = Duration::from_secs(2);

/// The flag's id, by which `main` finds it in any command.
pub const FLAG: &str = "watch";

/// The flag, and the output of a command that has it.
#[derive(Debug, clap::Args)]
pub struct WatchArgs {
    /// Refresh every 2 seconds until Ctrl-C; in a pipe, print again after each change
    #[arg(short, long)]
    watch: bool,
    /// The objects that were printed last, as JSON. The text would differ in its ages.
    #[arg(skip)]
    printed: Mutex<String>,
}

impl WatchArgs {
    /// Prints `text`, which shows `objects`.
    pub(super) fn print(&self, objects: &impl Serialize, text: &str) -> anyhow::Result<()> {
        if !self.watch {
            return print(text);
        }
        if screen::is_terminal() {
            screen::draw(text);
            return Ok(());
        }
        let current = serde_json::to_string(objects)?;
        let mut printed = self.printed.lock().unwrap_or_else(PoisonError::into_inner);
        if *printed != current {
            *printed = current;
            print(text)?;
        }
        Ok(())
    }
}

/// Runs a command again and again.
///
/// # Errors
/// Any error of the first run; after that, those that waiting does not cure.
pub async fn repeat(
    command: impl AsyncFn() -> anyhow::Result<ExitCode>,
) -> anyhow::Result<ExitCode> {
    let _screen = AlternateScreen::enter();
    let runs = async {
        // A problem is what one watches for, so its exit code ends nothing.
        let _ = command().await?;
        let mut backoff = BACKOFF;
        loop {
            tokio::time::sleep(INTERVAL).await;
            match command().await {
                Ok(_) => backoff = BACKOFF,
                Err(error) if is_transient(&error) => {
                    screen::draw("");
                    eprintln!("swarmctl: {error}\nretrying");
                    backoff.pause().await;
                }
                Err(error) => return Err(error),
            }
        }
    };
    tokio::select! {
        outcome = runs => outcome,
        _ = tokio::signal::ctrl_c() => Ok(ExitCode::SUCCESS),
    }
}
