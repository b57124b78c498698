//! Durations and points in time on the command line.

use std::time::Duration;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Maximum of a duration: 100 years. It can be added to any time.
const DURATION_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// Parses a duration such as `90s`, `1h30m` or `7d`.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    // `1M` could mean a minute or a month.
    let parsed = humantime::parse_duration(text).ok().filter(|_| !text.contains('M'));
    let bounded = parsed.filter(|duration| *duration <= DURATION_MAX);
    bounded.ok_or_else(|| "expected a duration, such as 90s, 5m, 1h30m or 7d".to_owned())
}

/// Parses a duration for the API, which takes whole seconds.
pub(super) fn seconds(text: &str) -> Result<u64, String> {
    let whole = Some(duration(text)?).filter(|duration| duration.subsec_nanos() == 0);
    whole
        .map(|duration| duration.as_secs())
        .ok_or_else(|| "expected whole seconds".to_owned())
}

/// Parses an expiry: `never`, RFC 3339, or a duration from now by the clock of this machine. Returns `never` or RFC 3339.
pub(super) fn expiry(text: &str) -> Result<String, String> {
    if text == "never" || OffsetDateTime::parse(text, &Rfc3339).is_ok() {
        return Ok(text.to_owned());
    }
    let at = duration(text)
        .ok()
        .and_then(|duration| (OffsetDateTime::now_utc() + duration).format(&Rfc3339).ok());
    at.ok_or_else(|| "use a duration such as 12h or 30d, a time such as 2027-01-31T12:00:00Z, or never".to_owned())
}

/// Parses a point in time: RFC 3339, or a duration before now by the clock of this machine, such as `5m ago`. Returns RFC 3339 in UTC.
pub(super) fn moment(text: &str) -> Result<String, String> {
    moment_at(text, OffsetDateTime::now_utc()).ok_or_else(|| {
        "expected a time such as \"5m ago\", or one with its zone: 2026-11-22T10:15:00Z, 2026-11-22T11:15:00+01:00"
            .to_owned()
    })
}

/// Parses a [`moment`], `now`, or a day such as `2026-11-01`, which stands for its beginning in UTC.
pub(super) fn day_or_moment(text: &str) -> Result<String, String> {
    let now = OffsetDateTime::now_utc();
    let spelled_out = if text == "now" {
        "0s ago".to_owned()
    } else {
        format!("{text}T00:00:00Z")
    };
    let at = moment_at(text, now).or_else(|| moment_at(&spelled_out, now));
    at.ok_or_else(|| {
        "expected a day such as 2026-11-01, \"7d ago\", now, or a time such as 2026-11-01T00:00:00+01:00".to_owned()
    })
}

fn moment_at(text: &str, now: OffsetDateTime) -> Option<String> {
    let at = match text.trim().strip_suffix("ago") {
        Some(before) => now - duration(before.trim()).ok()?,
        None => OffsetDateTime::parse(text.trim(), &Rfc3339).ok()?,
    };
    let at = at.checked_to_offset(time::UtcOffset::UTC)?;
    at.replace_millisecond(at.millisecond()).ok()?.format(&Rfc3339).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_needs_a_unit_and_has_a_bound() {
        for (text, expected) in [
            ("0s", 0),
            ("90s", 90),
            ("5m", 300),
            ("1h30m", 5400),
            ("7d", 604_800),
            ("5 minutes", 300),
        ] {
            assert_eq!(seconds(text), Ok(expected), "{text}");
        }
        for text in ["", "5", "s", "-1s", "5x", "1M", "500ms", "18446744073709551615s"] {
            assert!(seconds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_moment_is_relative_or_has_its_zone() {
        let now = OffsetDateTime::parse("2026-11-22T10:15:00.123456Z", &Rfc3339).unwrap();
        for (text, expected) in [
            ("5m ago", Some("2026-11-22T10:10:00.123Z")),
            ("1 day 2 hours ago", Some("2026-11-21T08:15:00.123Z")),
            ("2026-11-22T11:15:00+01:00", Some("2026-11-22T10:15:00Z")),
            ("2026-11-22 10:15:00Z", Some("2026-11-22T10:15:00Z")),
            ("2026-11-22T10:15:00", None),
            ("9999-12-31T23:59:59-05:00", None),
            ("5m", None),
            ("ago", None),
        ] {
            assert_eq!(moment_at(text, now).as_deref(), expected, "{text}");
        }
    }
}
