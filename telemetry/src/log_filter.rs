//! Adapts a log filter to the levels that are compiled in.

/// Lowers the level `trace` to `debug`. Release builds have no events below that, and the
/// subscriber would answer such a filter with advice for programmers.
#[must_use]
pub fn without_trace_level(filter: &str) -> String {
    let lower = |directive: &str| {
        let (target, level) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
        let is_trace = level.trim().eq_ignore_ascii_case("trace");
        format!("{target}{}", if is_trace { "debug" } else { level })
    };
    filter.split(',').map(lower).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_levels_are_lowered() {
        assert_eq!(without_trace_level("TRACE"), "debug");
        assert_eq!(without_trace_level("info,agent::traces=trace"), "info,agent::traces=debug");
        assert_eq!(without_trace_level("agent::traces,"), "agent::traces,");
    }
}
