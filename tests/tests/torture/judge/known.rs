//! Faults of the product that are known and not yet repaired, by cause. They fail no run.

use super::{Finding, Rule};

type Cause = (&'static str, fn(&Finding) -> bool);

const CAUSES: &[Cause] = &[("a deploy ends before the requests to its tasks time out", |it| {
    it.rule == Rule::ExitCodes
        && it.error.to_string().ends_with("exited with 0")
        && it.error.to_string().contains("BEHAVIOUR=hang")
})];

pub fn cause(finding: &Finding) -> Option<&'static str> {
    CAUSES.iter().find(|(_, explains)| explains(finding)).map(|(cause, _)| *cause)
}
