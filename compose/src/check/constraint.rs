//! Constraints on nodes: `node.labels.zone == a`.

use crate::nearest::did_you_mean;

/// Why a constraint is invalid.
pub(super) struct ConstraintError {
    pub message: String,
    pub allowed: Option<String>,
    pub help: Option<String>,
}

const FIELDS: [&str; 6] =
    ["node.id", "node.hostname", "node.role", "node.platform.os", "node.platform.arch", "node.ip"];

const ALLOWED: &str = "node.id, node.hostname, node.role, node.ip, node.platform.os, \
                       node.platform.arch, node.labels.NAME, engine.labels.NAME";

/// Checks one constraint.
pub(super) fn check(text: &str) -> Result<(), ConstraintError> {
    let refuse = |message, allowed: Option<&str>, help| {
        Err(ConstraintError { message, allowed: allowed.map(str::to_owned), help })
    };
    let Some(at) = ["==", "!="].into_iter().filter_map(|operator| text.find(operator)).min() else {
        let help = text.split_once('=').map(|(field, value)| {
            format!("write `{} == {}`", field.trim_end_matches(['~', '<', '>', ' ']), value.trim())
        });
        let allowed = "`FIELD == VALUE` or `FIELD != VALUE`";
        return refuse(format!("`{text}` has no comparison operator"), Some(allowed), help);
    };
    let (field, value) = (text[..at].trim(), text[at + 2..].trim());
    if !is_property(field) && !FIELDS.contains(&field.to_ascii_lowercase().as_str()) {
        let help =
            did_you_mean(field, FIELDS).or_else(|| match field.strip_prefix("node.label.") {
                Some(name) => Some(format!("write `node.labels.{name}`")),
                None => {
                    (!field.contains('.')).then(|| format!("a label? Write `node.labels.{field}`"))
                }
            });
        return refuse(format!("`{field}` is not a property of nodes"), Some(ALLOWED), help);
    }
    if value.is_empty() {
        return refuse(format!("`{text}` has no value to compare with"), None, None);
    }
    if field.eq_ignore_ascii_case("node.role") && !matches!(value, "manager" | "worker") {
        let help = did_you_mean(value, ["manager", "worker"]);
        return refuse(format!("no node has the role `{value}`"), Some("manager, worker"), help);
    }
    Ok(())
}

/// True for labels, which can have any name.
pub(super) fn is_property(field: &str) -> bool {
    let lower = field.to_ascii_lowercase();
    ["node.labels.", "engine.labels."].iter().any(|p| lower.len() > p.len() && lower.starts_with(p))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constraints_compare_known_properties() {
        for good in [
            "node.role == manager",
            "node.role==worker",
            "node.labels.a.b != x y",
            "engine.labels.os == linux",
            "node.Labels.x == y",
            "node.platform.arch==amd64",
        ] {
            assert!(check(good).is_ok(), "{good}");
        }
        for bad in [
            "node.role = manager",
            "node.role =~ manager",
            "node.rle == manager",
            "node.role == boss",
            "zone == a",
            "node.labels. == a",
            "node.id ==",
        ] {
            assert!(check(bad).is_err(), "{bad}");
        }
    }
}
