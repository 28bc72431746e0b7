//! Reads Docker's `filters` parameter, and applies the filters of a prune. Pure.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp, ZonedDateTime, civil};
use serde::Deserialize;
use serde_json::Value;

use super::route;

#[derive(Deserialize)]
#[serde(untagged)]
enum FilterValues {
    Set(BTreeMap<String, bool>),
    List(Vec<String>),
}

pub(super) fn parse(path: &str) -> Result<BTreeMap<String, Vec<String>>, String> {
    let text = route::query(path, "filters").filter(|it| !it.is_empty());
    let filters: Option<BTreeMap<String, FilterValues>> =
        serde_json::from_str(text.as_deref().unwrap_or("{}"))
            .map_err(|_| r#"invalid filter; expected JSON such as {"label":["a=b"]}"#)?;
    let filters = filters.into_iter().flatten().map(|(key, values)| match values {
        FilterValues::Set(set) => (key, set.into_keys().collect()),
        FilterValues::List(list) => (key, list),
    });
    Ok(filters.collect())
}

/// Which containers, networks or volumes a prune asks for.
#[derive(Debug, Default)]
pub(super) struct PruneFilter {
    with_labels: Vec<String>,
    without_labels: Vec<String>,
    until: Option<Timestamp>,
}

impl PruneFilter {
    pub(super) fn parse(path: &str, now: &ZonedDateTime) -> Result<PruneFilter, String> {
        PruneFilter::of(parse(path)?, now)
    }

    pub(super) fn of(
        filters: BTreeMap<String, Vec<String>>,
        now: &ZonedDateTime,
    ) -> Result<PruneFilter, String> {
        let mut filter = PruneFilter::default();
        for (key, values) in filters {
            match (key.as_str(), &values[..]) {
                ("label", _) => filter.with_labels = values,
                ("label!", _) => filter.without_labels = values,
                ("until", [text]) => {
                    let invalid =
                        || format!("until={text} is neither a time nor a duration such as 24h");
                    filter.until = Some(time(text, now).ok_or_else(invalid)?);
                }
                ("until", _) => return Err("expected one until filter".to_owned()),
                _ => return Err(format!("invalid filter '{key}'; allowed: label, label!, until")),
            }
        }
        Ok(filter)
    }

    /// Any one `label!` spares an object. The engine wants all of them, and so removes more.
    pub(super) fn matches(&self, object: &Value) -> bool {
        let has = |label: &String| match label.split_once('=') {
            Some((name, value)) => object["Labels"][name] == value,
            None => object["Labels"][label].is_string(),
        };
        let created = match &object["Created"] {
            Value::String(text) => text.parse().ok(),
            // Rounded up, because the list of containers drops the fraction.
            seconds => seconds.as_i64().and_then(|it| Timestamp::new(it, 999_999_999).ok()),
        };
        self.with_labels.iter().all(has)
            && !self.without_labels.iter().any(has)
            && self.until.is_none_or(|until| created.is_some_and(|at| at <= until))
    }
}

fn time(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    if let Ok(seconds) = text.parse() {
        return Timestamp::from_duration(SignedDuration::try_from_secs_f64(seconds).ok()?).ok();
    }
    if let Ok(age) = text.parse::<SignedDuration>() {
        return now.timestamp().checked_sub(age).ok();
    }
    let local = || now.offset().to_timestamp(text.parse::<civil::DateTime>().ok()?).ok();
    text.parse().ok().or_else(local)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn prune_filter_matches_or_is_refused() {
        let now = Timestamp::constant(7200, 0).to_zoned_datetime(jiff::tz::TimeZone::UTC);
        for created in [json!(3600), json!("1970-01-01T01:00:00Z")] {
            let object = json!({"Created": created, "Labels": {"a": "1"}});
            for (filters, expected) in [
                ("", Some(true)),
                (r#"{"label":{"a=1":true},"label!":["b"]}"#, Some(true)),
                (r#"{"label":["a","b"]}"#, Some(false)),
                (r#"{"label!":["a","b"]}"#, Some(false)),
                (r#"{"until":["30m"]}"#, Some(true)),
                (r#"{"until":["1h30m"]}"#, Some(false)),
                (r#"{"until":["3599.5"]}"#, Some(false)),
                (r#"{"until":["1970-01-02"]}"#, Some(true)),
                (r#"{"until":["soon"]}"#, None),
                (r#"{"lable":["a"]}"#, None),
                (r#"{"label":"a"}"#, None),
            ] {
                let filter = PruneFilter::parse(&format!("/prune?filters={filters}"), &now);
                assert_eq!(filter.ok().map(|it| it.matches(&object)), expected, "{filters}");
            }
        }
    }
}
