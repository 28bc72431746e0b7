//! Checks the programs that move and back up volumes, and that SELinux lets the agent run them.

use std::process::Command;

use super::{Check, Topic};

/// Each with the argument that prints its version, the oldest that works, and what needs it.
const NEEDED: [(&str, &str, (u32, u32), &str); 2] =
    [("rsync", "--version", (3, 2), "moves"), ("restic", "version", (0, 14), "backups")];

pub(super) fn check() -> Vec<Check> {
    let one = |(name, argument, (major, minor), purpose)| {
        let output =
            Command::new(name).arg(argument).output().map(|it| it.stdout).unwrap_or_default();
        match version(&String::from_utf8_lossy(&output)) {
            Some(found) if found >= (major, minor) => {
                Topic(name).ok(format!("version {}.{}", found.0, found.1))
            }
            _ => Topic(name).warning(
                format!("{purpose} of volumes need {name} {major}.{minor} or later"),
                format!(
                    "apt install {name}; if that one is too old, install a release from its makers"
                ),
            ),
        }
    };
    NEEDED.into_iter().map(one).chain(selinux()).collect()
}

/// systemd leaves a program that is labelled as a library in its own, confined domain.
fn selinux() -> Option<Check> {
    std::fs::read("/sys/fs/selinux/enforce").ok().filter(|it| it.starts_with(b"1"))?;
    let label =
        Command::new("stat").args(["--format=%C", "/usr/lib/swarmctl/agent"]).output().ok()?;
    String::from_utf8_lossy(&label.stdout).contains(":lib_t:").then(|| {
        Topic("selinux").problem(
            "the agent is labelled lib_t, so it may neither set firewall rules nor use HTTPS",
            "semanage fcontext -a -t bin_t '/usr/lib/swarmctl(/.*)?' && restorecon -R /usr/lib/swarmctl",
        )
    })
}

fn version(output: &str) -> Option<(u32, u32)> {
    output.split_whitespace().find_map(|word| {
        let mut numbers = word.trim_start_matches('v').split('.').map(|it| it.parse().ok());
        numbers.next()?.zip(numbers.next()?)
    })
}
