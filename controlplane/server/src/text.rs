//! Text formats of times, etags, node names and slots.

use tenure_control_model::{Revision, SlotRange};
use tenure_types::{NodeId, WallTime};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Formats a time as RFC 3339 in UTC with milliseconds.
pub(crate) fn time(at: WallTime) -> String {
    // The end of the year 9999. Later times have no such format, but a zone can reach them.
    const MILLIS_MAX: u64 = 253_402_300_799_999;
    let nanos = i128::from(at.as_unix_millis().min(MILLIS_MAX)) * 1_000_000;
    let at = OffsetDateTime::from_unix_timestamp_nanos(nanos).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z",
        at.year(),
        u8::from(at.month()),
        at.day(),
        at.hour(),
        at.minute(),
        at.second(),
        at.millisecond()
    )
}

/// Parses an RFC 3339 time, truncated to milliseconds. `None` if it is invalid or before 1970.
pub(crate) fn time_of(text: &str) -> Option<WallTime> {
    let at = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    let millis = u64::try_from(at.unix_timestamp_nanos().div_euclid(1_000_000)).ok()?;
    Some(WallTime::from_unix_millis(millis))
}

/// Returns the etag of a revision.
pub(crate) fn etag(revision: Revision) -> String {
    format!("\"{}\"", revision.get())
}

/// Returns the name of a data node.
pub(crate) fn data_node(id: NodeId) -> String {
    format!("data-{}", id.get())
}

/// Returns the data node with this name, written exactly as by [`data_node`].
pub(crate) fn data_node_of(name: &str) -> Option<NodeId> {
    let number = name.strip_prefix("data-").and_then(|digits| digits.parse().ok());
    number.map(NodeId::new).filter(|id| data_node(*id) == name)
}

/// Returns the name of a log node.
pub(crate) fn log_node(id: NodeId) -> String {
    format!("log-{}", id.get())
}

/// Formats a range of slots, such as `0-8191` or `7`.
pub(crate) fn slots(range: &SlotRange) -> String {
    if range.first == range.last {
        range.first.to_string()
    } else {
        format!("{}-{}", range.first, range.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_in_utc_with_milliseconds() {
        for (millis, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (1_700_000_000_007, "2023-11-14T22:13:20.007Z"),
            (253_402_387_139_000, "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(time(WallTime::from_unix_millis(millis)), text);
        }
    }

    #[test]
    fn times_are_read_in_every_spelling_of_rfc_3339() {
        let at = |millis| Some(WallTime::from_unix_millis(millis));
        for (text, read) in [
            ("2023-11-14T22:13:20.007Z", at(1_700_000_000_007)),
            ("2023-11-14T23:13:20.0079+01:00", at(1_700_000_000_007)),
            ("2023-11-14T22:13:20Z", at(1_700_000_000_000)),
            ("1969-12-31T23:59:59Z", None),
            ("2023-11-14", None),
            ("2023-11-14T22:13:20", None),
            ("now", None),
        ] {
            assert_eq!(time_of(text), read, "{text}");
        }
    }

    #[test]
    fn a_node_has_only_one_valid_name() {
        assert_eq!(data_node_of("data-2"), Some(NodeId::new(2)));
        for other in ["", "data-", "data-02", "data-+2", "log-2", "2", "data-2 "] {
            assert_eq!(data_node_of(other), None, "{other}");
        }
    }
}
