//! Listpacks, in which Redis since 7 and Valkey store small values.
//! Guarantees that every length of the listpack is checked, including those that serve only to read it backwards.
//!
//! ```text
//!   listpack = total bytes (4), number of entries (2), entries, 0xff           little endian
//!   entry    = a string or a number, then its length in bytes: 7 bits per byte, high bits first, the first byte below 128
//! ```

use std::borrow::Cow;

use super::packed::{COUNT_UNKNOWN, END, PackedEntry, body, digits, each, take, take_array, take_integer};
use super::{DumpError, Target};
use crate::number::parse_i64;

const HEADER_BYTES: usize = 4 + 2;

/// Writer of a listpack. Its entries must take less than 4 GiB.
#[derive(Debug)]
pub(crate) struct Writer {
    bytes: Vec<u8>,
    len: usize,
    has_short_lengths: bool,
}

impl Writer {
    pub(crate) fn new(target: Target) -> Self {
        Self {
            bytes: vec![0; HEADER_BYTES],
            len: 0,
            has_short_lengths: target.has_short_lengths,
        }
    }

    /// Number of entries.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Appends a string; as a number if it is one.
    pub(crate) fn string(&mut self, string: &[u8]) {
        let [a, b, c, d, ..] = string.len().to_le_bytes();
        match (parse_i64(string), string.len()) {
            (Some(number), _) => self.integer(number),
            (None, 0..0x40) => self.push(&[0x80 | a], string),
            (None, 0x40..0x1000) => self.push(&[0xe0 | b, a], string),
            (None, _) => self.push(&[0xf0, a, b, c, d], string),
        }
    }

    pub(crate) fn integer(&mut self, number: i64) {
        let bytes @ [low, high, ..] = number.to_le_bytes();
        match number {
            0..0x80 => self.push(&[low], &[]),
            -0x1000..0x1000 => self.push(&[0xc0 | high & 0x1f, low], &[]),
            -0x8000..0x8000 => self.push(&[0xf1], &bytes[..2]),
            -0x80_0000..0x80_0000 => self.push(&[0xf2], &bytes[..3]),
            -0x8000_0000..0x8000_0000 => self.push(&[0xf3], &bytes[..4]),
            _ => self.push(&[0xf4], &bytes),
        }
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.bytes.push(END);
        let [a, b, c, d, ..] = self.bytes.len().to_le_bytes();
        let [low, high] = u16::try_from(self.len).unwrap_or(COUNT_UNKNOWN).to_le_bytes();
        self.bytes[..HEADER_BYTES].copy_from_slice(&[a, b, c, d, low, high]);
        self.bytes
    }

    fn push(&mut self, head: &[u8], body: &[u8]) {
        let (backwards, used) = backwards_length(head.len() + body.len(), self.has_short_lengths);
        for part in [head, body, &backwards[..used]] {
            self.bytes.extend_from_slice(part);
        }
        self.len += 1;
    }
}

/// Returns the entries, numbers as decimal digits.
pub(crate) fn entries(packed: &[u8]) -> Result<impl Iterator<Item = PackedEntry<'_>>, DumpError> {
    let mut header = packed;
    let bytes = u32::from_le_bytes(take_array(&mut header)?);
    let count = u16::from_le_bytes(take_array(&mut header)?);
    if usize::try_from(bytes) != Ok(packed.len()) {
        return Err(DumpError::BadFormat);
    }
    let body = body(packed, HEADER_BYTES)?;
    // Checked before any entry is used.
    let counted = each(body, read).count();
    if count != COUNT_UNKNOWN && usize::from(count) != counted {
        return Err(DumpError::BadFormat);
    }
    Ok(each(body, read))
}

fn read<'a>(rest: &mut &'a [u8]) -> PackedEntry<'a> {
    let before = rest.len();
    let value = read_value(rest)?;
    // Only the long form begins with 0.
    let (backwards, bytes) = backwards_length(before - rest.len(), rest.first() != Some(&0));
    if take(rest, bytes)? != &backwards[..bytes] {
        return Err(DumpError::BadFormat);
    }
    Ok(value)
}

fn read_value<'a>(rest: &mut &'a [u8]) -> PackedEntry<'a> {
    let [first] = take_array(rest)?;
    let length = match first {
        0x00..=0x7f => return Ok(digits(first)),
        0x80..=0xbf => usize::from(first & 0x3f),
        0xc0..=0xdf => {
            let [low] = take_array(rest)?;
            // 13 bits, shifted left and back to extend the sign.
            let number = i16::from_be_bytes([first & 0x1f, low]) << 3 >> 3;
            return Ok(digits(number));
        }
        0xe0..=0xef => {
            let [low] = take_array(rest)?;
            usize::from(u16::from_be_bytes([first & 0x0f, low]))
        }
        0xf0 => usize::try_from(u32::from_le_bytes(take_array(rest)?)).map_err(|_| DumpError::BadFormat)?,
        0xf1 => return take_integer::<2>(rest),
        0xf2 => return take_integer::<3>(rest),
        0xf3 => return take_integer::<4>(rest),
        0xf4 => return take_integer::<8>(rest),
        0xf5..=0xff => return Err(DumpError::BadFormat),
    };
    Ok(Cow::Borrowed(take(rest, length)?))
}

/// Encodes the length that follows an entry. Returns an array and the number of its bytes that are used. For `is_short`, see
/// [`Target::has_short_lengths`].
fn backwards_length(length: usize, is_short: bool) -> ([u8; 5], usize) {
    let bytes: usize = match length + usize::from(!is_short) {
        _ if length < 0x80 => 1,
        ..0x4000 => 2,
        0x4000..0x20_0000 => 3,
        0x20_0000..0x1000_0000 => 4,
        _ => 5,
    };
    let mut backwards = [0; 5];
    let mut left = length as u64;
    for byte in backwards[..bytes].iter_mut().rev() {
        *byte = 0x80 | left.to_le_bytes()[0];
        left >>= 7;
    }
    backwards[0] &= 0x7f;
    (backwards, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_strings_and_numbers_are_read_back() {
        let edges = (0..63).flat_map(|bits| [1_i64 << bits, (1 << bits) - 1, -(1 << bits), -(1 << bits) - 1]);
        let numbers = edges.chain([i64::MIN, i64::MAX]).map(|number| number.to_string());
        let texts = [0, 63, 64, 4095, 4096, 20_000].map(|length| "x".repeat(length));
        let strings: Vec<_> = numbers.chain(texts).chain(["007".into(), "-0".into()]).collect();
        let mut writer = Writer::new(Target::default());
        strings.iter().for_each(|string| writer.string(string.as_bytes()));
        let packed = writer.finish();
        let read = entries(&packed).unwrap().map(|entry| entry.unwrap().into_owned());
        assert!(read.eq(strings.into_iter().map(String::into_bytes)));
    }

    /// The short forms are those of Redis 8.8.0 and Valkey 9.1.0, the long ones those of Redis 7.0.15.
    #[test]
    fn the_length_after_an_entry_is_written_and_read_in_both_forms() {
        let cases: [(usize, &[u8], &[u8]); 6] = [
            (127, &[127], &[127]),
            (128, &[1, 0x80], &[1, 0x80]),
            (16_382, &[0x7f, 0xfe], &[0x7f, 0xfe]),
            (16_383, &[0x7f, 0xff], &[0, 0xff, 0xff]),
            (16_384, &[1, 0x80, 0x80], &[1, 0x80, 0x80]),
            (2_097_151, &[0x7f, 0xff, 0xff], &[0, 0xff, 0xff, 0xff]),
        ];
        for (length, short, long) in cases {
            for (is_short, expected) in [(true, short), (false, long)] {
                let (backwards, bytes) = backwards_length(length, is_short);
                assert_eq!(&backwards[..bytes], expected, "{length}");
                let header = u32::try_from(length - 5).unwrap().to_le_bytes();
                let entry = [&[0xf0][..], &header, &vec![b'x'; length - 5], expected].concat();
                let mut rest = &entry[..];
                assert!(read(&mut rest).is_ok() && rest.is_empty(), "{expected:?}");
            }
        }
    }
}
