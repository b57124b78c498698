//! Common parts of listpacks and ziplists: both are a string of entries between a header and a last byte 0xff.
//! Guarantees that nothing is read past the end, whatever the bytes are.

use std::borrow::Cow;

use super::DumpError;
use crate::number::write_i64;

/// Byte after the last entry.
pub(super) const END: u8 = 0xff;

/// Returns the bytes of all entries, between header and end.
pub(super) fn body(packed: &[u8], header_bytes: usize) -> Result<&[u8], DumpError> {
    match packed.get(header_bytes..) {
        Some([body @ .., END]) => Ok(body),
        _ => Err(DumpError::BadFormat),
    }
}

/// Entry of a packed value; a number as its decimal digits.
pub(crate) type PackedEntry<'a> = Result<Cow<'a, [u8]>, DumpError>;

/// Reads entries by `read`, which removes one from the front, until no bytes are left or one is malformed.
pub(super) fn each<'a>(
    mut rest: &'a [u8],
    mut read: impl FnMut(&mut &'a [u8]) -> PackedEntry<'a>,
) -> impl Iterator<Item = PackedEntry<'a>> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let entry = read(&mut rest);
        if entry.is_err() {
            rest = &[];
        }
        Some(entry)
    })
}

/// Count in the header if the number of entries doesn't fit.
pub(super) const COUNT_UNKNOWN: u16 = u16::MAX;

/// Removes `length` bytes from the front and returns them.
pub(super) fn take<'a>(rest: &mut &'a [u8], length: usize) -> Result<&'a [u8], DumpError> {
    let (taken, behind) = rest.split_at_checked(length).ok_or(DumpError::BadFormat)?;
    *rest = behind;
    Ok(taken)
}

/// Returns the decimal digits of a number.
pub(super) fn digits<'a>(number: impl Into<i64>) -> Cow<'a, [u8]> {
    Cow::Owned(write_i64(number.into()))
}

/// Removes an array from the front and returns it.
pub(super) fn take_array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], DumpError> {
    let (taken, behind) = rest.split_first_chunk().ok_or(DumpError::BadFormat)?;
    *rest = behind;
    Ok(*taken)
}

/// Removes a number of `N` bytes (at most 8) from the front and returns its digits. The number is little endian, negative in two's
/// complement.
pub(super) fn take_integer<'a, const N: usize>(rest: &mut &'a [u8]) -> PackedEntry<'a> {
    let bytes: [u8; N] = take_array(rest)?;
    let negative = bytes.last().is_some_and(|high| *high >= 0x80);
    let mut wide = if negative { [0xff; 8] } else { [0; 8] };
    for (to, from) in wide.iter_mut().zip(bytes) {
        *to = from;
    }
    Ok(digits(i64::from_le_bytes(wide)))
}
