//! Ranges of HTTP status codes, as people write them.

use std::ops::RangeInclusive;

/// Parses `404`, `5xx` or `400-403`.
#[must_use]
pub fn status_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (low, high) = text.split_once('-').unwrap_or((text, text));
    let code = |text: &str, last_digits: &str| {
        let digits = text.trim().to_ascii_lowercase().replace("xx", last_digits);
        digits.parse().ok().filter(|code: &u16| (100..1_000).contains(code))
    };
    Some(code(low, "00")?..=code(high, "99")?).filter(|range| !range.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_filter_takes_codes_classes_and_ranges() {
        let ranges = ["404", "5XX", "400-403"].map(status_range);
        assert_eq!(ranges, [404..=404, 500..=599, 400..=403].map(Some));
        assert!(["", "5", "xx", "500-400", "errors"].iter().all(|it| status_range(it).is_none()));
    }
}
