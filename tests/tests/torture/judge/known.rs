//! Faults of the product that are known and not yet repaired, by cause. They fail no run.

use super::{Finding, Rule};

type Cause = (&'static str, fn(&Finding) -> bool);

const CAUSES: &[Cause] = &[
    ("a deploy ends before the requests to its tasks time out", |it| {
        it.rule == Rule::ExitCodes
            && it.error.to_string().ends_with("exited with 0")
            && it.error.to_string().contains("BEHAVIOUR=hang")
    }),
    ("no probe takes the path inside WireGuard", |it| {
        it.rule == Rule::Status && it.is_encrypted && is_step(it, &["firewall", "closed-port"])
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
