//! Checks the programs that move and back up volumes or order certificates, and that SELinux lets the agent run them.

use std::process::Command;
use std::time::Duration;

use model::api::ClusterInfo;
use model::routing::INGRESS_PREFIX;

use super::{Check, Topic};
use crate::client::Client;

const TIMEOUT: Duration = Duration::from_secs(3);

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

/// Only a manager of a cluster with a DNS provider needs it.
pub(super) async fn lego(client: &Client) -> Option<Check> {
    let cluster =
        tokio::time::timeout(TIMEOUT, client.get::<ClusterInfo>("/swarm")).await.ok()?.ok()?;
    let provider = cluster.spec.labels.get(&[INGRESS_PREFIX, "acme_dns_provider"].concat())?;
    let output = Command::new("lego").arg("--version").output().map(|it| it.stdout);
    Some(judge_lego(&String::from_utf8_lossy(&output.unwrap_or_default()), provider))
}

fn judge_lego(output: &str, provider: &str) -> Check {
    let (topic, cure) = (Topic("lego"), "install a release of version 4 or 5 from its makers");
    match version(output) {
        Some((major @ (4 | 5), minor)) => topic.ok(format!("version {major}.{minor}")),
        None if output.contains("version dev") => topic.warning(
            format!("this build is a distribution's, which may lack the DNS provider {provider}"),
            cure,
        ),
        _ => topic.problem(format!("certificates through {provider} need lego 4 or 5"), cure),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lego_must_be_a_known_release() {
        for (output, is_wrong) in [
            ("lego version 4.27.0 linux/amd64", false),
            ("lego version v5.0.1 linux/amd64", false),
            ("lego version dev linux/amd64", true),
            ("lego version 3.2.0 linux/amd64", true),
            ("", true),
        ] {
            assert_eq!(judge_lego(output, "cloudflare").is_wrong(), is_wrong, "{output}");
        }
    }
}
