//! Faults of the product that are known and not yet repaired, by cause. They fail no run.

use super::data::OnAnotherHost;
use super::{Finding, Rule};

type Cause = (&'static str, fn(&Finding) -> bool);

const CAUSES: &[Cause] = &[
    ("older state of the managers starts a service on its copy from before a move", |it| {
        it.error.is::<OnAnotherHost>() && is_step(it, &["restore-disk", "recover"])
    }),
    ("any content under a volume's name passes for its data", |it| {
        it.rule == Rule::Writes && is_step(it, &["recover-after-false-start"])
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

fn is_step(finding: &Finding, names: &[&str]) -> bool {
    finding.step.split(',').next().is_some_and(|name| names.contains(&name))
}

pub fn cause(finding: &Finding) -> Option<&'static str> {
    CAUSES.iter().find(|(_, explains)| explains(finding)).map(|(cause, _)| *cause)
}
