//! Replies as redis-cli prints them, so that a script works with either client.

use tenure_resp::Value;

/// Formats a reply for people: with types, quotes and numbered elements. The result has only printable ASCII and line breaks.
pub(super) fn typed(reply: &Value) -> String {
    let numbered = |mark: char, empty: &str, elements: Vec<String>| {
        let width = elements.len().to_string().len();
        let indent = format!("\n{}", " ".repeat(width + 2));
        let line =
            |(at, element): (usize, &String)| format!("{:width$}{mark} {}", at + 1, element.replace('\n', &indent));
        let lines = Vec::from_iter(elements.iter().enumerate().map(line));
        if lines.is_empty() {
            format!("(empty {empty})")
        } else {
            lines.join("\n")
        }
    };
    match reply {
        Value::Simple(text) => escaped(text, false),
        Value::Error(text) => format!("(error) {}", escaped(text, false)),
        Value::Integer(number) => format!("(integer) {number}"),
        Value::Double(number) => format!("(double) {number}"),
        Value::BigNumber(digits) => format!("(big number) {}", escaped(digits, false)),
        Value::Boolean(value) => format!("({value})"),
        Value::Bulk(bytes) | Value::Verbatim(bytes) => format!("\"{}\"", escaped(bytes, true)),
        Value::Null => "(nil)".to_owned(),
        Value::Array(all) | Value::Push(all) => numbered(')', "array", all.iter().map(typed).collect()),
        Value::Set(all) => numbered('~', "set", all.iter().map(typed).collect()),
        Value::Map(pairs) => {
            let pair = |(key, value): &(Value, Value)| format!("{} => {}", typed(key), typed(value));
            numbered('#', "hash", pairs.iter().map(pair).collect())
        }
    }
}

/// Formats a reply for programs: its bytes, with a line for each element.
pub(super) fn raw(reply: &Value) -> Vec<u8> {
    match reply {
        Value::Simple(bytes) | Value::Bulk(bytes) | Value::Verbatim(bytes) | Value::BigNumber(bytes) => bytes.to_vec(),
        Value::Error(text) => [text, &b"\n"[..]].concat(),
        Value::Integer(number) => number.to_string().into(),
        Value::Double(number) => number.to_string().into(),
        Value::Boolean(_) => typed(reply).into(),
        Value::Null => Vec::new(),
        Value::Array(all) | Value::Push(all) | Value::Set(all) => Vec::from_iter(all.iter().map(raw)).join(&b'\n'),
        Value::Map(pairs) => {
            let pairs = pairs.iter().map(|(key, value)| [raw(key), raw(value)].join(&b' '));
            Vec::from_iter(pairs).join(&b'\n')
        }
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
