//! Percent-encoding of request paths and queries.
//! Guarantees that every segment and every value stays intact, whatever characters it contains.

use std::fmt::Write;

/// Path of a request, optionally followed by a query.
#[derive(Debug)]
pub(super) struct Target {
    text: String,
    has_query: bool,
}

impl Target {
    /// Creates the path `/v1` with these segments.
    pub(super) fn path(segments: &[&str]) -> Self {
        let mut text = "/v1".to_owned();
        for segment in segments {
            text.push('/');
            text += &percent_encoded(segment);
        }
        Self { text, has_query: false }
    }

    /// Adds a query parameter.
    pub(super) fn with(mut self, name: &str, value: &str) -> Self {
        self.text.push(if self.has_query { '&' } else { '?' });
        self.has_query = true;
        self.text += &format!("{}={}", percent_encoded(name), percent_encoded(value));
        self
    }

    /// Adds a query parameter if there is a value.
    pub(super) fn with_some(self, name: &str, value: Option<&str>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    /// Adds a query parameter with the value `true`, if the flag is set.
    pub(super) fn with_flag(self, name: &str, is_set: bool) -> Self {
        self.with_some(name, is_set.then_some("true"))
    }

    pub(super) fn into_text(self) -> String {
        self.text
    }
}

/// Percent-encodes everything but the unreserved characters of RFC 3986. The segments `.` and `..` are encoded too, because they would
/// change the path.
#[must_use]
pub fn percent_encoded(raw: &str) -> String {
    let mut into = String::new();
    let is_dot_segment = matches!(raw, "." | "..");
    for byte in raw.bytes() {
        let is_plain =
            byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'~') || (byte == b'.' && !is_dot_segment);
        if is_plain {
            into.push(char::from(byte));
        } else {
            // Writing to a string cannot fail.
            let _ = write!(into, "%{byte:02X}");
        }
    }
    into
}
