//! Encoding of lengths and strings in payloads and RDB files.
//! A string that is an integer of 32 bits is written as one, as Redis does. Nothing is compressed.

use crate::number;
use crate::rdb::section;

/// Destination of a value. It keeps its errors until everything is written.
pub(crate) trait Output {
    /// Appends bytes.
    fn put(&mut self, bytes: &[u8]);
}

impl Output for Vec<u8> {
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

/// Writes a count or a length.
pub(crate) fn put_length(out: &mut impl Output, length: usize) {
    put_number(out, length as u64);
}

/// Writes a number in the encoding of lengths.
pub(crate) fn put_number(out: &mut impl Output, number: u64) {
    match (number, number.to_be_bytes()) {
        (0..0x40, [.., low]) => out.put(&[low]),
        (0x40..0x4000, [.., high, low]) => out.put(&[0x40 | high, low]),
        (0x4000..=0xffff_ffff, [_, _, _, _, low @ ..]) => {
            out.put(&[0x80]);
            out.put(&low);
        }
        (_, all) => {
            out.put(&[0x81]);
            out.put(&all);
        }
    }
}

/// Writes a fact of an RDB file.
pub(crate) fn put_fact(out: &mut impl Output, name: &[u8], value: &[u8]) {
    out.put(&[section::FACT]);
    put_string(out, name);
    put_string(out, value);
}

/// Writes a string.
pub(crate) fn put_string(out: &mut impl Output, bytes: &[u8]) {
    let number = number::parse_i64(bytes).and_then(|number| i32::try_from(number).ok());
    match number {
        Some(number) => put_integer(out, number),
        None => put_plain_string(out, bytes),
    }
}

/// Writes a string as its length and its bytes, even if it is a number.
pub(crate) fn put_plain_string(out: &mut impl Output, bytes: &[u8]) {
    put_length(out, bytes.len());
    out.put(bytes);
}

fn put_integer(out: &mut impl Output, number: i32) {
    if let Ok(number) = i8::try_from(number) {
        out.put(&[0xc0]);
        out.put(&number.to_le_bytes());
    } else if let Ok(number) = i16::try_from(number) {
        out.put(&[0xc1]);
        out.put(&number.to_le_bytes());
    } else {
        out.put(&[0xc2]);
        out.put(&number.to_le_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_takes_as_few_bytes_as_it_can() {
        let cases: [(usize, &[u8]); 7] = [
            (0, &[0]),
            (0x3f, &[0x3f]),
            (0x40, &[0x40, 0x40]),
            (0x3fff, &[0x7f, 0xff]),
            (0x4000, &[0x80, 0, 0, 0x40, 0]),
            (0xffff_ffff, &[0x80, 0xff, 0xff, 0xff, 0xff]),
            (0x1_0000_0000, &[0x81, 0, 0, 0, 1, 0, 0, 0, 0]),
        ];
        for (length, expected) in cases {
            let mut out = Vec::new();
            put_length(&mut out, length);
            assert_eq!(out, expected, "{length}");
        }
    }
}
