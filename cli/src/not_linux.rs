//! Stubs of the Linux-only commands for other systems: each fails and suggests an alternative.

use std::process::ExitCode;

use crate::UsageError;
use crate::client::Client;
use crate::endpoint::EndpointArgs;

/// Whatever the command takes on Linux.
#[derive(Debug, clap::Args)]
pub struct AnyArgs {
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<String>,
}

fn refuse(command: &str, remedy: &str) -> anyhow::Result<ExitCode> {
    Err(UsageError(format!("`swarmctl {command}` needs Linux; {remedy}")).into())
}

/// The advice for using a remote cluster instead.
const ELSEWHERE: &str = "run it on a Linux machine, and use that cluster from here with \
                         -H tcp://HOST:2376 or a context (`swarmctl context create`)";

/// `swarmctl lab`
pub mod lab {
    pub use super::AnyArgs as LabArgs;

    /// Reports that the command needs Linux.
    ///
    /// # Errors
    /// Always.
    pub fn run(_: LabArgs) -> anyhow::Result<super::ExitCode> {
        super::refuse("lab", super::ELSEWHERE)
    }
}

/// `swarmctl dev`
pub mod dev {
    pub use super::AnyArgs as DevArgs;

    /// Reports that the command needs Linux.
    ///
    /// # Errors
    /// Always.
    pub fn run(_: &DevArgs) -> anyhow::Result<super::ExitCode> {
        super::refuse("dev", super::ELSEWHERE)
    }
}

/// `swarmctl takeover`
pub mod takeover {
    #[must_use]
    pub fn unfinished(_: &crate::client::Client) -> Option<model::api::ClusterProblem> {
        None
    }

    pub use super::AnyArgs as TakeoverArgs;

    /// Reports that the command needs Linux.
    ///
    /// # Errors
    /// Always.
    pub fn run(_: &super::EndpointArgs, _: &TakeoverArgs) -> anyhow::Result<super::ExitCode> {
        super::refuse("takeover", "run it on a manager of the Swarm")
    }
}

/// `swarmctl doctor`
pub mod doctor {
    pub use super::AnyArgs as DoctorArgs;

    /// Reports that the command needs Linux.
    ///
    /// # Errors
    /// Always.
    pub fn run(_: &super::EndpointArgs, _: &DoctorArgs) -> anyhow::Result<super::ExitCode> {
        super::refuse("doctor", "it checks the host that it runs on: run it on the node itself")
    }

    /// Does nothing: the new node is a remote host.
    pub fn warn_of_host(_: &super::Client) {}
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    enum Cli {
        Lab(lab::LabArgs),
        Dev(dev::DevArgs),
        Doctor(doctor::DoctorArgs),
    }

    fn refusal(line: &str) -> String {
        let words = std::iter::once("swarmctl").chain(line.split(' '));
        let outcome = match Cli::try_parse_from(words).expect("any words are taken") {
            Cli::Lab(args) => lab::run(args),
            Cli::Dev(args) => dev::run(&args),
            Cli::Doctor(args) => doctor::run(&EndpointArgs::default(), &args),
        };
        let error = outcome.expect_err("refused");
        assert!(error.is::<UsageError>(), "the exit code is that of wrong usage");
        error.to_string()
    }

    #[test]
    fn a_command_that_needs_linux_says_so_whatever_its_flags_and_shows_the_way_out() {
        for line in ["lab", "lab up --managers 3", "dev", "dev --keep --socket /x"] {
            let text = refusal(line);
            assert!(text.contains("needs Linux") && text.contains("-H tcp://"), "{line}: {text}");
        }
        let text = refusal("doctor 192.0.2.10 --format json");
        assert!(text.contains("run it on the node itself"), "{text}");
    }
}
