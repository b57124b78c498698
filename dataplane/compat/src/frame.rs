//! Raw replies: finds where a reply ends, and compares two of them.
//! Two frames are equal if and only if their bytes are equal. Only lengths are interpreted, so even a reply that no
//! client would accept can be shown. The size of a reply is limited.
//! Depends on no other package of Tenure, so that a bug in our decoder cannot hide a bug in our writer.

use std::fmt;
use std::io::{BufRead, Error, ErrorKind, Read, Result};

use crate::script::Rule;

const LINE_BYTES_MAX: u64 = 1 << 20;
const BULK_BYTES_MAX: usize = 64 << 20;
const CHILDREN_MAX: usize = 1 << 20;
const DEPTH_MAX: usize = 16;

/// A complete reply.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Frame {
    /// First line, including the type byte, without the line end.
    head: Vec<u8>,
    /// Bytes of a bulk string.
    body: Option<Vec<u8>>,
    /// Nested replies: elements of an array, or keys and values of a map.
    children: Vec<Frame>,
}

impl Frame {
    /// Reads the next reply.
    pub(crate) fn read(from: &mut impl BufRead) -> Result<Self> {
        Self::read_at(from, 0)
    }

    fn read_at(from: &mut impl BufRead, depth: usize) -> Result<Self> {
        if depth > DEPTH_MAX {
            return Err(malformed("is nested too deep"));
        }
        let head = read_line(from)?;
        let (kind, rest) = head
            .split_first()
            .ok_or_else(|| malformed("begins with an empty line"))?;
        let (mut body, mut children) = (None, 0);
        match kind {
            b'$' | b'!' | b'=' => {
                body = length(rest, BULK_BYTES_MAX)?
                    .map(|length| read_body(from, length))
                    .transpose()?
            }
            b'*' | b'~' | b'>' => children = length(rest, CHILDREN_MAX)?.unwrap_or(0),
            b'%' => children = length(rest, CHILDREN_MAX)?.unwrap_or(0) * 2,
            // Attributes precede the reply that they describe.
            b'|' => children = length(rest, CHILDREN_MAX)?.unwrap_or(0) * 2 + 1,
            b'+' | b'-' | b':' | b'_' | b'#' | b',' | b'(' => {}
            _ => return Err(malformed("has an unknown type")),
        }
        let children = (0..children)
            .map(|_| Self::read_at(from, depth + 1))
            .collect::<Result<_>>()?;
        Ok(Self { head, body, children })
    }

    /// Whether two replies agree under the rule.
    pub(crate) fn agrees(&self, other: &Self, rule: Rule) -> bool {
        match rule {
            Rule::Exact => self.is_like(other),
            Rule::Unordered => self.sorted().is_like(&other.sorted()),
            Rule::SameType => self.kind() == other.kind(),
            Rule::SameErrorCode => self.error_code().is_some() && self.error_code() == other.error_code(),
            Rule::Silent => false,
        }
    }

    /// Whether two replies are equal, except for the last digits of a long number. Redis does not always find the shortest form of a score.
    fn is_like(&self, other: &Self) -> bool {
        let mut children = self.children.iter().zip(&other.children);
        (&self.head, &self.body) == (&other.head, &other.body) && children.all(|(own, other)| own.is_like(other))
            || self.long_float().is_some_and(|number| other.float() == Some(number))
            || other.long_float().is_some_and(|number| self.float() == Some(number))
    }

    /// Returns the type, the notation and the bits of a number that is not written as an integer.
    fn float(&self) -> Option<(u8, bool, u64)> {
        let text = Some(self.text()).filter(|text| text.contains(['.', 'e']))?;
        Some((self.kind()?, text.contains('e'), text.parse::<f64>().ok()?.to_bits()))
    }

    /// Returns the same if it has 16 or 17 significant digits. Two shorter ones never give the same double, and no score is longer.
    fn long_float(&self) -> Option<(u8, bool, u64)> {
        let digits = self.text().split('e').next()?.replace(['-', '.'], "");
        self.float()
            .filter(|_| (16..=17).contains(&digits.trim_matches('0').len()))
    }

    /// Whether the reply is an error.
    pub(crate) fn is_error(&self) -> bool {
        self.error_code().is_some()
    }

    /// Returns the nested replies.
    pub(crate) fn children(&self) -> &[Self] {
        &self.children
    }

    /// Returns the value with this name in a map, or in an array of names and values.
    pub(crate) fn field(&self, name: &str) -> Option<&Self> {
        let mut pairs = self.children.as_chunks::<2>().0.iter();
        pairs.find(|pair| pair[0].bytes() == name.as_bytes())?.last()
    }

    /// Returns the bytes of a bulk string, or else the first line without its type.
    pub(crate) fn bytes(&self) -> &[u8] {
        self.body.as_deref().unwrap_or(&self.head[1..])
    }

    /// Returns [`Frame::bytes`] as text.
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(self.bytes()).into_owned()
    }

    fn kind(&self) -> Option<u8> {
        self.head.first().copied()
    }

    fn error_code(&self) -> Option<&[u8]> {
        let text = match (self.kind(), &self.body) {
            (Some(b'-'), _) => self.head.get(1..)?,
            (Some(b'!'), Some(body)) => body,
            _ => return None,
        };
        text.split(|byte| *byte == b' ').next()
    }

    /// Returns a copy with the elements of all arrays, sets and maps sorted. Keys stay with their values.
    fn sorted(&self) -> Self {
        let mut sorted: Vec<_> = self.children.iter().map(Self::sorted).collect();
        match self.kind() {
            Some(b'*' | b'~') => sorted.sort(),
            Some(b'%') => {
                let mut pairs: Vec<_> = sorted.chunks(2).map(<[Self]>::to_vec).collect();
                pairs.sort();
                sorted = pairs.concat();
            }
            _ => {}
        }
        Self {
            head: self.head.clone(),
            body: self.body.clone(),
            children: sorted,
        }
    }
}

/// Shows first lines as they are and strings in quotes: `*2 $1 "a" $-1`. Different replies have different texts.
impl fmt::Display for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.head.escape_ascii())?;
        if let Some(body) = &self.body {
            write!(f, " \"{}\"", body.escape_ascii())?;
        }
        self.children.iter().try_for_each(|child| write!(f, " {child}"))
    }
}

/// Reads a line and removes its end.
fn read_line(from: &mut impl BufRead) -> Result<Vec<u8>> {
    let mut line = Vec::new();
    from.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    match line.strip_suffix(b"\r\n") {
        Some(line) => Ok(line.to_vec()),
        None if line.ends_with(b"\n") => Err(malformed("has a line that ends without a carriage return")),
        None => Err(Error::from(ErrorKind::UnexpectedEof)),
    }
}

fn read_body(from: &mut impl BufRead, length: usize) -> Result<Vec<u8>> {
    let mut body = vec![0; length];
    from.read_exact(&mut body)?;
    let mut end = [0; 2];
    from.read_exact(&mut end)?;
    if end == *b"\r\n" {
        Ok(body)
    } else {
        Err(malformed("has a string that is longer than its length"))
    }
}

/// Parses a length. `None` is the length of a null.
fn length(digits: &[u8], max: usize) -> Result<Option<usize>> {
    if digits == b"-1" {
        return Ok(None);
    }
    let length = std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
    match length {
        Some(length) if length <= max => Ok(Some(length)),
        Some(_) => Err(malformed("exceeds the size limit")),
        None => Err(malformed("has an invalid length")),
    }
}

fn malformed(problem: &'static str) -> Error {
    Error::new(ErrorKind::InvalidData, format!("the reply {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(bytes: &str) -> Frame {
        let mut rest = bytes.as_bytes();
        let frame = Frame::read(&mut rest).unwrap();
        assert!(rest.is_empty(), "{} is left of {bytes:?}", rest.escape_ascii());
        frame
    }

    #[test]
    fn a_reply_ends_where_its_lengths_say() {
        for bytes in [
            "+OK\r\n",
            "-ERR no\r\n",
            ":-1\r\n",
            "$-1\r\n",
            "*-1\r\n",
            "$0\r\n\r\n",
            "$4\r\n\r\n+a\r\n",
            "*2\r\n*1\r\n:1\r\n$1\r\na\r\n",
            "_\r\n",
            "#t\r\n",
            ",1.5\r\n",
            "(123\r\n",
            "=7\r\ntxt:abc\r\n",
            "!3\r\nERR\r\n",
            "%1\r\n+a\r\n*0\r\n",
            "~1\r\n:1\r\n",
            ">1\r\n:1\r\n",
            "|1\r\n+a\r\n+b\r\n:1\r\n",
        ] {
            frame(bytes);
        }
    }

    #[test]
    fn malformed_replies_are_refused() {
        for bytes in [
            "",
            "\r\n",
            "+OK",
            "+OK\n",
            "?\r\n",
            "$3\r\nab\r\n",
            "$1\r\nabc\r\n",
            "$x\r\n",
            "$-2\r\n",
            "*2\r\n:1\r\n",
            "*99999999999999999999\r\n",
            "$99999999999\r\n",
        ] {
            assert!(Frame::read(&mut bytes.as_bytes()).is_err(), "{bytes:?}");
        }
        let deep = "*1\r\n".repeat(100_000);
        assert!(Frame::read(&mut deep.as_bytes()).is_err());
    }

    #[test]
    fn each_rule_ignores_only_the_differences_that_it_names() {
        let cases = [
            ("$1\r\na\r\n", "+a\r\n", Rule::Exact, false),
            ("$-1\r\n", "*-1\r\n", Rule::Exact, false),
            ("*2\r\n:1\r\n:2\r\n", "*2\r\n:2\r\n:1\r\n", Rule::Exact, false),
            ("*2\r\n:1\r\n:2\r\n", "*2\r\n:2\r\n:1\r\n", Rule::Unordered, true),
            ("*2\r\n:1\r\n:1\r\n", "*2\r\n:1\r\n:2\r\n", Rule::Unordered, false),
            ("*2\r\n:1\r\n:2\r\n", "~2\r\n:2\r\n:1\r\n", Rule::Unordered, false),
            (
                "%2\r\n+a\r\n:1\r\n+b\r\n:2\r\n",
                "%2\r\n+b\r\n:2\r\n+a\r\n:1\r\n",
                Rule::Unordered,
                true,
            ),
            (
                "%2\r\n+a\r\n:1\r\n+b\r\n:2\r\n",
                "%2\r\n+b\r\n:1\r\n+a\r\n:2\r\n",
                Rule::Unordered,
                false,
            ),
            (":1\r\n", ":2\r\n", Rule::SameType, true),
            (":1\r\n", "+2\r\n", Rule::SameType, false),
            ("-ERR a\r\n", "-ERR b\r\n", Rule::SameErrorCode, true),
            ("-ERR a\r\n", "-OOM a\r\n", Rule::SameErrorCode, false),
            ("+ERR a\r\n", "+ERR a\r\n", Rule::SameErrorCode, false),
        ];
        for (one, other, rule, agree) in cases {
            assert_eq!(
                frame(one).agrees(&frame(other), rule),
                agree,
                "{one:?} {other:?} {rule:?}"
            );
        }
    }

    #[test]
    fn different_replies_have_different_texts() {
        assert_eq!(
            frame("*3\r\n$3\r\na\"b\r\n$-1\r\n_\r\n").to_string(),
            r#"*3 $3 "a\"b" $-1 _"#
        );
    }

    #[test]
    fn only_the_last_digits_of_a_long_score_may_differ() {
        for (one, other, agrees) in [
            ("83.77770643013869", "83.7777064301387", true),
            ("83.77770643013859", "83.7777064301387", false),
            ("1.5", "1.5000000000000000", false),
            ("9007199254740993", "9007199254740992", false),
        ] {
            let reply = |text: &str| frame(&format!("*2\r\n,{text}\r\n${}\r\n{text}\r\n", text.len()));
            assert_eq!(reply(one).agrees(&reply(other), Rule::Exact), agrees, "{one} {other}");
        }
    }
}
