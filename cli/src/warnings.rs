//! Prints warnings, those with the same text as one.

use std::collections::BTreeMap;
use std::fmt::Display;

/// Prints on standard error. `SUBJECT: TEXT` is printed once for all subjects with that text.
pub fn print(warnings: impl IntoIterator<Item = impl Display>) {
    let warnings: Vec<String> = warnings.into_iter().map(|warning| warning.to_string()).collect();
    for warning in grouped(&warnings) {
        eprintln!("warning: {warning}");
    }
}

fn grouped(warnings: &[String]) -> Vec<String> {
    let mut firsts = Vec::new();
    let mut subjects = BTreeMap::<&str, Vec<&str>>::new();
    for warning in warnings {
        // A subject is a name, perhaps after its kind.
        let colon = warning.find(": ").filter(|at| warning[..*at].split(' ').count() <= 2);
        let (subject, text) = warning.split_at(colon.unwrap_or(0));
        let known = subjects.entry(text).or_default();
        if known.is_empty() {
            firsts.push((warning, text));
        }
        if !known.contains(&subject) {
            known.push(subject);
        }
    }
    let lines = firsts.into_iter().map(|(warning, text)| match &subjects[text][1..] {
        [] => warning.clone(),
        others => format!("{warning}\n  the same for {}", others.join(", ")),
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_with_the_same_text_are_one() {
        let warnings = ["service a: slow", "full", "service b: slow", "full", "c: down"];
        assert_eq!(
            grouped(&warnings.map(str::to_owned)),
            ["service a: slow\n  the same for service b", "full", "c: down"]
        );
    }
}
