//! Replies as redis-cli prints them, so that a script works with either client.

use tenure_resp::Value;

/// Formats a reply for people: with types, quotes and numbered elements. The result has only printable ASCII and line breaks.
#[allow(clippy::wildcard_enum_match_arm, reason = "RESP2 has no other types")]
pub(super) fn typed(reply: &Value) -> String {
    match reply {
        Value::Simple(text) => escaped(text, false),
        Value::Error(text) => format!("(error) {}", escaped(text, false)),
        Value::Integer(number) => format!("(integer) {number}"),
        Value::Bulk(bytes) => format!("\"{}\"", escaped(bytes, true)),
        Value::Array(all) if all.is_empty() => "(empty array)".to_owned(),
        Value::Array(all) => {
            let width = all.len().to_string().len();
            let indent = format!("\n{}", " ".repeat(width + 2));
            let line = |(element, number)| format!("{number:width$}) {}", typed(element).replace('\n', &indent));
            Vec::from_iter(all.iter().zip(1_usize..).map(line)).join("\n")
        }
        _ => "(nil)".to_owned(),
    }
}

/// Formats a reply for programs: its bytes, with a line for each element.
#[allow(clippy::wildcard_enum_match_arm, reason = "RESP2 has no other types")]
pub(super) fn raw(reply: &Value) -> Vec<u8> {
    match reply {
        Value::Simple(bytes) | Value::Bulk(bytes) => bytes.to_vec(),
        Value::Error(text) => [text, &b"\n"[..]].concat(),
        Value::Integer(number) => number.to_string().into(),
        Value::Array(all) => Vec::from_iter(all.iter().map(raw)).join(&b'\n'),
        _ => Vec::new(),
    }
}

fn escaped(bytes: &[u8], is_quoted: bool) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            b'\'' => text.push('\''),
            b'"' | b'\\' if !is_quoted => text.push(char::from(*byte)),
            7 => text += "\\a",
            8 => text += "\\b",
            _ => text.extend(byte.escape_ascii().map(char::from)),
        }
    }
    text
}
