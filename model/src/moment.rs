//! Points in time as text: RFC 3339 in UTC, with as many decimals as are needed.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_with::{DeserializeFromStr, SerializeDisplay};

use crate::time::Timestamp;

/// A point in time, written as `2026-11-21T09:41:14.574Z`.
///
/// Parses any RFC 3339 string, truncating to milliseconds. It is never written as an empty string,
/// which breaks clients; the field is omitted instead.
#[derive(
    Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, SerializeDisplay, DeserializeFromStr,
)]
pub struct Moment(pub Timestamp);

/// A string that is not a time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a time of the form 2026-11-21T09:41:14.574Z")]
pub struct ParseMomentError(pub String);

impl From<Timestamp> for Moment {
    fn from(at: Timestamp) -> Self {
        Moment(at)
    }
}

/// Days in 400 years, after which the Gregorian calendar repeats.
const DAYS_OF_ERA: i64 = 146_097;
/// From 0000-03-01 to 1970-01-01.
const DAYS_TO_1970: i64 = 719_468;

/// Year, month, day of a day counted from 1970-01-01 (Howard Hinnant, "chrono-compatible low-level
/// date algorithms": the year begins in March, so that the leap day is its last).
fn civil_of(days: i64) -> (i64, i64, i64) {
    let days = days + DAYS_TO_1970;
    let era = days.div_euclid(DAYS_OF_ERA);
    let day_of_era = days.rem_euclid(DAYS_OF_ERA);
    let year_of_era =
        (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month + 2) / 5 + 1;
    let month = if month < 10 { month + 3 } else { month - 9 };
    (year_of_era + era * 400 + i64::from(month <= 2), month, day)
}

/// The inverse of [`civil_of`].
fn days_of(year: i64, month: i64, day: i64) -> i64 {
    let year = year - i64::from(month <= 2);
    let era = year.div_euclid(400);
    let year_of_era = year.rem_euclid(400);
    let day_of_year = (153 * (if month > 2 { month - 3 } else { month + 9 }) + 2) / 5 + day - 1;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    era * DAYS_OF_ERA + day_of_era - DAYS_TO_1970
}

impl Moment {
    /// To the second, for sentences: `2026-11-21 09:41:14 UTC`.
    #[must_use]
    pub fn for_people(self) -> String {
        let text = self.to_string();
        format!("{} UTC", text.split(['.', 'Z']).next().unwrap_or("").replace('T', " "))
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = i64::try_from(self.0.0).unwrap_or(i64::MAX);
        let (secs, ms) = (ms / 1_000, ms % 1_000);
        let (year, month, day) = civil_of(secs / 86_400);
        let (hour, minute, second) = (secs / 3_600 % 24, secs / 60 % 60, secs % 60);
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}")?;
        if ms != 0 {
            let decimals = format!("{ms:03}");
            write!(f, ".{}", decimals.trim_end_matches('0'))?;
        }
        f.write_str("Z")
    }
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Moment {
    type Err = ParseMomentError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text).map(|ms| Moment(Timestamp(ms))).ok_or_else(|| ParseMomentError(text.to_owned()))
    }
}

/// Milliseconds since 1970; a time before that is 1970.
fn parse(text: &str) -> Option<u64> {
    let number = |s: &str| -> Option<i64> {
        (!s.is_empty() && s.bytes().all(|b| b.is_ascii_digit())).then(|| s.parse().ok())?
    };
    let (date, rest) = text.split_once(['T', 't', ' '])?;
    let mut date = date.splitn(3, '-');
    let (year, month, day) = (number(date.next()?)?, number(date.next()?)?, number(date.next()?)?);
    let zone_at = rest.find(['Z', 'z', '+', '-'])?;
    let (clock, zone) = rest.split_at(zone_at);
    let (clock, decimals) = clock.split_once('.').unwrap_or((clock, "0"));
    let mut clock = clock.splitn(3, ':');
    let (hour, minute, second) =
        (number(clock.next()?)?, number(clock.next()?)?, number(clock.next()?)?);
    let in_range = (1..=12).contains(&month)
        && (1..=31).contains(&day)
        && hour < 24
        && minute < 60
        && second <= 60
        && year <= 9_999;
    if !in_range {
        return None;
    }
    number(decimals.get(..decimals.len().min(9))?)?;
    let ms = number(format!("{decimals:0<3}").get(..3)?)?;
    let offset_minutes = match zone {
        "Z" | "z" => 0,
        _ => {
            let (sign, zone) = zone.split_at(1);
            let (hours, minutes) = zone.split_once(':')?;
            let minutes = number(hours).filter(|it| *it < 100)? * 60
                + number(minutes).filter(|it| *it < 100)?;
            if sign == "-" { -minutes } else { minutes }
        }
    };
    let secs = days_of(year, month, day) * 86_400 + hour * 3_600 + minute * 60 + second
        - offset_minutes * 60;
    Some(u64::try_from(secs * 1_000 + ms).unwrap_or(0))
}

impl JsonSchema for Moment {
    fn schema_name() -> Cow<'static, str> {
        Cow::Borrowed("Moment")
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string", "format": "date-time"})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_written_as_docker_writes_it() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400_000, "2000-02-29T00:00:00Z"),
            (1_795_254_074_574, "2026-11-21T09:41:14.574Z"),
            (1_795_254_074_500, "2026-11-21T09:41:14.5Z"),
            (4_107_542_399_999, "2100-02-28T23:59:59.999Z"),
        ] {
            assert_eq!(Moment(Timestamp(ms)).to_string(), text);
            assert_eq!(text.parse(), Ok(Moment(Timestamp(ms))));
        }
    }

    #[test]
    fn nanoseconds_and_offsets_are_read() {
        let at = Moment(Timestamp(1_795_254_074_574));
        for text in [
            "2026-11-21T09:41:14.574573899Z",
            "2026-11-21T10:41:14.574+01:00",
            "2026-11-21t08:11:14.5749-01:30",
        ] {
            assert_eq!(text.parse(), Ok(at), "{text}");
        }
        assert_eq!("0001-01-01T00:00:00Z".parse(), Ok(Moment(Timestamp(0))), "Go's zero time");
    }

    #[test]
    fn other_texts_are_refused() {
        for text in ["", "now", "2026-11-21", "2026-13-01T00:00:00Z", "2026-11-21T09:41:14"] {
            assert!(text.parse::<Moment>().is_err(), "{text}");
        }
    }

    #[test]
    fn every_day_of_four_centuries_reads_back() {
        for days in 0..DAYS_OF_ERA {
            let (year, month, day) = civil_of(days);
            assert_eq!(days_of(year, month, day), days);
        }
    }
}
