//! The constraints with which a Traefik chooses its services by their labels.

use super::expression::{self, Expression};
use crate::routing::rule::Pattern;
use crate::spec::Labels;

/// A condition on a service's labels.
#[derive(Clone, Debug, PartialEq)]
pub enum Constraints {
    Label(String, String),
    LabelPattern(String, Pattern),
    Not(Box<Constraints>),
    All(Vec<Constraints>),
    Any(Vec<Constraints>),
}

impl Constraints {
    /// Reads `Label` and `LabelRegex`; `None` if there is anything else.
    #[must_use]
    pub fn parse(text: &str) -> Option<Constraints> {
        Constraints::of(expression::parse(text)?)
    }

    /// No service meets them.
    pub(super) fn nothing() -> Constraints {
        Constraints::Any(Vec::new())
    }

    fn of(expression: Expression) -> Option<Constraints> {
        let each = |all: Vec<_>| all.into_iter().map(Constraints::of).collect::<Option<_>>();
        match expression {
            Expression::Call(name, arguments) => {
                let [key, value] = arguments.try_into().ok()?;
                match name.as_str() {
                    "Label" => Some(Constraints::Label(key, value)),
                    "LabelRegex" => Some(Constraints::LabelPattern(key, Pattern::new(&value)?)),
                    _ => None,
                }
            }
            Expression::Not(inner) => Constraints::of(*inner).map(Box::new).map(Constraints::Not),
            Expression::All(all) => each(all).map(Constraints::All),
            Expression::Any(all) => each(all).map(Constraints::Any),
        }
    }

    pub(super) fn hold(&self, labels: &Labels) -> bool {
        let label = |key| labels.get(key).map_or("", String::as_str);
        match self {
            Constraints::Label(key, value) => label(key) == value,
            Constraints::LabelPattern(key, pattern) => pattern.0.is_match(label(key)),
            Constraints::Not(inner) => !inner.hold(labels),
            Constraints::All(all) => all.iter().all(|it| it.hold(labels)),
            Constraints::Any(all) => all.iter().any(|it| it.hold(labels)),
        }
    }
}
