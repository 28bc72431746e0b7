//! Parses the times of `logs --since` and `--until`.

use jiff::{SignedDuration, Span, Timestamp, ZonedDateTime, civil};

use crate::UsageError;

/// The first and the last time that the flags select.
pub fn range(
    since: Option<&str>,
    until: Option<&str>,
    now: &ZonedDateTime,
) -> Result<(Option<Timestamp>, Option<Timestamp>), UsageError> {
    let read = |flag: &str, text: &str, after: Option<Timestamp>| {
        parse(text, now, after).ok_or_else(|| {
            UsageError(format!(
                "{flag} {text} is neither a time such as 20:26, '2026-01-31 20:26' or \
                 2026-01-31T20:26:00Z nor a duration such as 10m or 1d"
            ))
        })
    };
    let since = since.map(|text| read("--since", text, None)).transpose()?;
    let until = until.map(|text| read("--until", text, since)).transpose()?;
    if since.zip(until).is_some_and(|(since, until)| until < since) {
        return Err(UsageError("--until is earlier than --since".to_owned()));
    }
    Ok((since, until))
}

/// A time of day is the first one from `after` on, or else the last one before now.
fn parse(text: &str, now: &ZonedDateTime, after: Option<Timestamp>) -> Option<Timestamp> {
    let zone = now.time_zone();
    if let Ok(seconds) = text.parse::<f64>() {
        return now.timestamp().checked_sub(SignedDuration::try_from_secs_f64(seconds).ok()?).ok();
    }
    if let Ok(nanos) = model::duration::parse(text) {
        return now.timestamp().checked_sub(SignedDuration::from_nanos(nanos)).ok();
    }
    if let Ok(time) = text.parse::<Timestamp>() {
        return Some(time);
    }
    if let Ok(time) = text.parse::<civil::DateTime>() {
        return zone.to_timestamp(time).ok();
    }
    if let Ok(time) = text.parse::<civil::Time>() {
        let from = after.unwrap_or(now.yesterday().ok()?.timestamp());
        let day = zone.to_datetime(from).date();
        return [day, day.tomorrow().ok()?]
            .into_iter()
            .filter_map(|day| zone.to_timestamp(day.to_datetime(time)).ok())
            .find(|time| *time >= from);
    }
    Some(now.checked_sub(text.parse::<Span>().ok()?.abs()).ok()?.timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_local_times_are_understood() {
        let now: ZonedDateTime = "2026-03-10T12:00+01:00[+01:00]".parse().expect("a time");
        let utc = |time: &str| format!("2026-03-{time}Z").parse::<Timestamp>().ok();
        for (text, time) in [
            ("60", "10T10:59"),
            ("1.5h", "10T09:30"),
            ("1d", "09T11:00"),
            ("1w2h", "03T09:00"),
            ("09:30", "10T08:30"),
            ("20:26", "09T19:26"),
            ("2026-03-05 20:26", "05T19:26"),
            ("2026-03-05T20:26:00Z", "05T20:26"),
        ] {
            assert_eq!(range(Some(text), None, &now).expect(text).0, utc(time), "{text}");
        }
        assert_eq!(range(Some("11:00"), Some("13:00"), &now).expect("valid").1, utc("10T12:00"));
        assert!(range(Some("1h"), Some("2h"), &now).is_err());
        assert!(range(Some("soon"), None, &now).is_err());
    }
}
