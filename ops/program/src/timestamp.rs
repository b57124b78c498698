//! Timestamps for people, and for files that people read: `2026-11-29T10:15:00Z`.

use tenure_types::WallTime;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Formats a time in RFC 3339, in UTC and whole seconds.
pub fn text(at: WallTime) -> String {
    let seconds = i64::try_from(at.as_unix_millis() / 1000).unwrap_or(i64::MAX);
    // Times after the year 9999 cannot be formatted, and no clock shows them.
    let at = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    at.format(&Rfc3339).unwrap_or_default()
}
