//! Faults of the product that are known and not yet repaired, by cause. They fail no run.

use super::{Finding, Rule};
use crate::services::Storage;

type Cause = (&'static str, fn(&Finding) -> bool);

const CAUSES: &[Cause] = &[
    ("data in an image's VOLUME ends with its task", |it| {
        let is_guarded = is_step(it, REFUSE_IMAGE_VOLUMES) && !it.step.contains("during");
        let is_in_image = it.service.as_ref().is_some_and(|it| it.storage == Storage::Image);
        it.rule == Rule::Writes && is_in_image && !is_guarded
    }),
    ("a deploy is not judged by the answers of its tasks", |it| {
        it.rule == Rule::ExitCodes
            && ["BEHAVIOUR=errors", "BEHAVIOUR=hang"]
                .iter()
                .any(|text| it.error.to_string().contains(text))
    }),
    ("status does not look at failed requests", |it| {
        it.rule == Rule::Status && is_step(it, &["release-that-fails-requests"])
    }),
    ("no probe takes the path inside WireGuard", |it| {
        it.rule == Rule::Status && is_step(it, &["firewall", "closed-port"])
    }),
    ("a problem that keeps returning is not announced", |it| {
        it.rule == Rule::Status && is_step(it, &["flapping-link"])
    }),
];

/// The steps whose command must refuse to stop a task that has data in its image's `VOLUME`.
const REFUSE_IMAGE_VOLUMES: &[&str] = &[
    "first-backups",
    "backup",
    "scheduled-backup",
    "move",
    "cancel",
    "restore",
    "restore-elsewhere",
    "drain-with-data",
    "rebalance",
    "rebalance-all",
];

fn is_step(finding: &Finding, names: &[&str]) -> bool {
    finding.step.split(',').next().is_some_and(|name| names.contains(&name))
}

pub fn cause(finding: &Finding) -> Option<&'static str> {
    CAUSES.iter().find(|(_, explains)| explains(finding)).map(|(cause, _)| *cause)
}
