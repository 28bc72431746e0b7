//! Validates the container of a task.

use std::collections::BTreeMap;

use model::FeatureLevel;
use model::spec::{ContainerSpec, FileTarget, HealthConfig, Mount};

use super::Findings;
use crate::released::level1;

/// The smallest time a health check may name, nanoseconds.
const SHORTEST: i64 = 1_000_000;
/// Linux has no longer host names (`sethostname(2)`), DNS no longer labels.
const MAX_HOSTNAME: usize = 64;
const MAX_LABEL: usize = 63;

pub(super) fn container(level: FeatureLevel, found: &mut Findings, spec: &ContainerSpec) {
    image(found, &spec.image);
    found.unknown("ContainerSpec: ", &spec.extra);
    if let Some(engine) = &spec.engine {
        found.unknown("Engine: ", &engine.extra);
    }
    if let Some(privileges) = &spec.privileges {
        found.unknown("Privileges: ", &privileges.extra);
    }
    if !level1::check_hostname(level, found, &spec.hostname) {
        hostname(found, &spec.hostname);
    }
    if spec.stop_grace_period.is_some_and(|grace| grace < 0) {
        found.problem("ContainerSpec: stop-grace-period cannot be negative");
    }
    mounts(found, &spec.mounts);
    if let Some(check) = &spec.healthcheck {
        health(found, check);
    }
    let secrets: Vec<_> = spec.secrets.iter().map(|r| (&*r.secret_name, r.file.as_ref())).collect();
    let configs: Vec<_> = spec.configs.iter().map(|r| (&*r.config_name, r.file.as_ref())).collect();
    for (kind, targets) in [("secret", secrets), ("config", configs)] {
        modes(found, kind, &targets);
        conflicts(found, kind, &targets);
    }
}

/// Only the literal text counts; the expanded length is known only on the node.
fn hostname(found: &mut Findings, hostname: &str) {
    let mut rest = hostname;
    let mut fixed = String::new();
    while let Some((before, (_, after))) =
        rest.split_once("{{").and_then(|(before, after)| Some((before, after.split_once("}}")?)))
    {
        fixed.push_str(before);
        rest = after;
    }
    fixed.push_str(rest);
    if fixed.len() > MAX_HOSTNAME {
        found
            .problem(format!("ContainerSpec: hostname must be {MAX_HOSTNAME} characters or fewer"));
    } else if fixed.split('.').any(|label| label.len() > MAX_LABEL) {
        found.problem(format!(
            "ContainerSpec: hostname must have {MAX_LABEL} characters or fewer between dots"
        ));
    }
}

fn image(found: &mut Findings, image: &str) {
    if image.is_empty() {
        found.problem("ContainerSpec: image reference must be provided");
        return;
    }
    let (name, digest) = image.split_once('@').unwrap_or((image, "sha256:0"));
    let slash = name.rfind('/').map_or(0, |at| at + 1);
    let (path, tag) = match name[slash..].rfind(':') {
        Some(at) => (&name[..slash + at], &name[slash + at + 1..]),
        None => (name, "latest"),
    };
    let host_end = path.find('/').filter(|at| path[..*at].contains(['.', ':'])).unwrap_or(0);
    let lower = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_./".contains(c);
    let word = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let parts_filled = path.split('/').all(|part| !part.is_empty());
    let good = parts_filled
        && path[host_end..].chars().all(lower)
        && path[..host_end].chars().all(|c| word(c) || "[]:".contains(c))
        && !tag.is_empty()
        && tag.len() <= 128
        && tag.chars().all(word)
        && digest.contains(':');
    if !good {
        found.problem(format!("ContainerSpec: {image:?} is not a valid repository/tag"));
    }
}

fn mounts(found: &mut Findings, mounts: &[Mount]) {
    let mut targets = BTreeMap::new();
    for mount in mounts {
        found.unknown("mount: ", &mount.extra);
        if mount.target.is_empty() {
            found.problem("ContainerSpec: a mount needs a target");
        } else if targets.insert(mount.target.trim_end_matches('/'), ()).is_some() {
            found.problem(format!("ContainerSpec: duplicate mount point: {}", mount.target));
        }
        match mount.r#type.as_str() {
            "" | "volume" | "tmpfs" => {}
            "bind" | "image" if mount.source.is_empty() => {
                found.problem(format!(
                    "ContainerSpec: the mount at {} needs a source",
                    mount.target
                ));
            }
            "bind" if !mount.source.starts_with('/') => found.problem(format!(
                "invalid bind mount source, must be an absolute path: {}",
                mount.source
            )),
            "bind" | "image" => {}
            other => found.problem(format!("mount type {other} is not supported")),
        }
    }
}

fn health(found: &mut Findings, check: &HealthConfig) {
    for (name, value) in [
        ("Interval", check.interval),
        ("Timeout", check.timeout),
        ("StartPeriod", check.start_period),
        ("StartInterval", check.start_interval),
    ] {
        if value != 0 && value < SHORTEST {
            found.problem(format!("ContainerSpec: {name} in HealthConfig cannot be less than 1ms"));
        }
    }
    if check.retries < 0 {
        found.problem("ContainerSpec: Retries in HealthConfig cannot be negative");
    }
}

fn conflicts(found: &mut Findings, kind: &str, targets: &[(&str, Option<&FileTarget>)]) {
    let mut seen: BTreeMap<&str, &str> = BTreeMap::new();
    for (name, file) in targets {
        let Some(file) = file else { continue };
        if let Some(first) = seen.insert(&file.name, name) {
            found.problem(format!(
                "{kind} references '{first}' and '{name}' have a conflicting target: '{}'",
                file.name
            ));
        }
    }
}

/// Modes that files get. No mode of this list is another one's digits read as a decimal number.
const USUAL_MODES: [u32; 18] = [
    0o400, 0o440, 0o444, 0o500, 0o550, 0o555, 0o600, 0o640, 0o644, 0o660, 0o664, 0o666, 0o700,
    0o750, 0o755, 0o770, 0o775, 0o777,
];

/// Explains what `mode: 400` means: without a leading zero, Docker and YAML take it for a decimal number.
fn modes(found: &mut Findings, kind: &str, targets: &[(&str, Option<&FileTarget>)]) {
    for (name, file) in targets {
        let Some(mode) = file.map(|file| file.mode) else { continue };
        let meant = u32::from_str_radix(&mode.to_string(), 8).ok();
        if meant.is_some_and(|meant| USUAL_MODES.contains(&meant)) {
            found.warn(format!(
                "{kind} {name}: mode {mode} is a decimal number, the file gets {mode:04o}; write 0{mode} if \
                 you mean that",
            ));
        }
    }
}
