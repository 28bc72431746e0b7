//! Faults of the product that are known and not yet repaired, by cause. They fail no run.

use super::Finding;

type Cause = (&'static str, fn(&Finding) -> bool);

const CAUSES: &[Cause] = &[];

pub fn cause(finding: &Finding) -> Option<&'static str> {
    CAUSES.iter().find(|(_, explains)| explains(finding)).map(|(cause, _)| *cause)
}
