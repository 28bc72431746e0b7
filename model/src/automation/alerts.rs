//! From when a service's failed requests and crashes are a problem.

use super::canary::fraction;
use super::labels::{Errors, LabelGroup};
use crate::Millis;
use crate::spec::ServiceSpec;

/// The labels that change or silence a service's checks.
pub const ALERTS: LabelGroup = LabelGroup("swarmctl.alerts.");

const KEYS: &[&str] = &["error_rate", "error_duration", "crashes"];
/// The leader keeps samples for this long.
const MAX_DURATION: Millis = Millis::from_secs(3_600);

/// The limits of one service. `None` silences a check.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct AlertLimits {
    /// The share of failed requests; 0.1 is 10%.
    pub error_rate: Option<f64>,
    /// How long requests must have been failing.
    pub error_duration: Millis,
    /// Within an hour.
    pub crashes: Option<usize>,
}

impl AlertLimits {
    /// An invalid label leaves its default in force.
    #[must_use]
    pub fn of(spec: &ServiceSpec) -> AlertLimits {
        AlertLimits::parse(spec, &mut Errors::new())
    }

    pub(super) fn parse(spec: &ServiceSpec, errors: &mut Errors) -> AlertLimits {
        let mut labels = ALERTS.reader(&spec.labels, errors).only(KEYS);
        let error_rate = labels.value("error_rate", "a percentage such as 5%, or off", |text| {
            or_off(text, fraction(text).filter(|it| text.ends_with('%') && *it > 0.0 && *it <= 1.0))
        });
        let crashes = labels.value("crashes", "a number from 1 to 100, or off", |text| {
            or_off(text, text.parse::<usize>().ok().filter(|it| (1..=100).contains(it)))
        });
        let duration = labels.duration("error_duration").unwrap_or(Millis::from_secs(30));
        if duration > MAX_DURATION {
            labels.refuse("error_duration", "expected at most 1h");
        }
        AlertLimits {
            error_rate: error_rate.unwrap_or(Some(0.1)),
            error_duration: duration.min(MAX_DURATION),
            crashes: crashes.unwrap_or(Some(3)),
        }
    }
}

/// Tools that read YAML 1.1 turn `off` into `false`.
fn or_off<T>(text: &str, value: Option<T>) -> Option<Option<T>> {
    if matches!(text, "off" | "false") { Some(None) } else { value.map(Some) }
}
