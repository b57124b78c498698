//! Inline requests: a line of words, as typed into telnet.
//! Splits a line as Redis does: words are separated by blanks, or quoted. Double quotes allow escapes; single quotes
//! allow only `\'`.

use std::ops::Range;

/// Splits a line into the arguments of a request, as redis-cli does. Returns `None` if its quotes are invalid.
#[must_use]
pub fn split_line(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (mut bytes, mut parts) = (Vec::new(), Vec::new());
    words(line, &mut bytes, &mut parts)?;
    parts
        .into_iter()
        .map(|part| bytes.get(part).map(<[u8]>::to_vec))
        .collect()
}

/// Splits a line into words. Appends their bytes to `out` and their ranges in it to `parts`. Returns `None` if a quote
/// is not closed, or if a closing quote is not at the end of a word.
pub(crate) fn words(line: &[u8], out: &mut Vec<u8>, parts: &mut Vec<Range<usize>>) -> Option<()> {
    let mut rest = line;
    loop {
        while let [first, behind @ ..] = rest
            && is_blank(*first)
        {
            rest = behind;
        }
        if rest.is_empty() {
            return Some(());
        }
        let start = out.len();
        rest = word(rest, out)?;
        parts.push(start..out.len());
    }
}

/// Appends one word to `out` and returns the rest of the line.
fn word<'l>(mut rest: &'l [u8], out: &mut Vec<u8>) -> Option<&'l [u8]> {
    loop {
        match rest {
            [] => return Some(rest),
            [first, ..] if is_blank(*first) => return Some(rest),
            [b'"', behind @ ..] => return closed(double_quoted(behind, out)?),
            [b'\'', behind @ ..] => return closed(single_quoted(behind, out)?),
            [byte, behind @ ..] => {
                out.push(*byte);
                rest = behind;
            }
        }
    }
}

/// Returns the rest of the line if the closing quote ends the word.
fn closed(rest: &[u8]) -> Option<&[u8]> {
    rest.first().is_none_or(|byte| is_blank(*byte)).then_some(rest)
}

fn double_quoted<'l>(mut rest: &'l [u8], out: &mut Vec<u8>) -> Option<&'l [u8]> {
    loop {
        match rest {
            [] => return None,
            [b'"', behind @ ..] => return Some(behind),
            [b'\\', b'x', high, low, behind @ ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                out.push(digit(*high) << 4 | digit(*low));
                rest = behind;
            }
            [b'\\', byte, behind @ ..] => {
                out.push(match byte {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 8,
                    b'a' => 7,
                    other => *other,
                });
                rest = behind;
            }
            [byte, behind @ ..] => {
                out.push(*byte);
                rest = behind;
            }
        }
    }
}

fn single_quoted<'l>(mut rest: &'l [u8], out: &mut Vec<u8>) -> Option<&'l [u8]> {
    loop {
        match rest {
            [] => return None,
            [b'\\', b'\'', behind @ ..] => {
                out.push(b'\'');
                rest = behind;
            }
            [b'\'', behind @ ..] => return Some(behind),
            [byte, behind @ ..] => {
                out.push(*byte);
                rest = behind;
            }
        }
    }
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c | 0)
}

fn digit(hex: u8) -> u8 {
    match hex {
        b'0'..=b'9' => hex - b'0',
        b'a'..=b'f' => hex - b'a' + 10,
        other => other.wrapping_sub(b'A').wrapping_add(10),
    }
}
