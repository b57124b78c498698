//! Scores of sorted sets: 64-bit floating-point numbers, including infinity but not NaN.
//! Texts are read and written as by Redis. A stored score is read back bit by bit.
//! Difference from Redis: hexadecimal numbers are not read.
//!
//! ```text
//!   stored = one byte: from 9 on an integer, counted from 0; below 9 the number of high bytes of the bits that follow,
//!            the other bytes of which are zero
//! ```

use std::cmp::Ordering;

use crate::EffectError;
use crate::effect::{Decoder, Encoded};

/// First of the bytes that stand for an integer. The bytes below it are numbers of bytes.
const WHOLE: u8 = 9;

/// Score, or the weight by which scores are multiplied. As in Redis, 0 and -0 are equal.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Score(f64);

impl Eq for Score {}

impl Ord for Score {
    fn cmp(&self, other: &Self) -> Ordering {
        // Only NaN has no order, and a score is never NaN.
        self.0.partial_cmp(&other.0).unwrap_or(Ordering::Equal)
    }
}

impl PartialOrd for Score {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Score {
    /// The score 0.
    pub const ZERO: Self = Self(0.0);
    /// The score 1, and the weight that leaves scores unchanged.
    pub const ONE: Self = Self(1.0);

    /// Creates a score. Returns `None` for NaN.
    pub fn new(number: f64) -> Option<Self> {
        (!number.is_nan()).then_some(Self(number))
    }

    /// Returns the number.
    pub const fn get(self) -> f64 {
        self.0
    }

    /// Returns the sum, or `None` for infinity minus infinity.
    pub(crate) fn plus(self, other: Self) -> Option<Self> {
        Self::new(self.0 + other.0)
    }

    /// Returns the product. Zero times infinity is zero.
    pub(crate) fn times(self, weight: Self) -> Self {
        Self::new(self.0 * weight.0).unwrap_or(Self::ZERO)
    }

    /// Returns 0 for -0, and any other score unchanged.
    pub(crate) fn without_sign_of_zero(self) -> Self {
        Self(self.0 + 0.0)
    }

    /// Parses an argument: decimal digits, with or without a decimal point and an exponent, or `inf`. Refuses digits that are too large for
    /// a finite number, or too small for a number other than zero.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let number: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
        let is_exact_zero = || {
            let mut digits = text.iter().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
            !digits.any(|byte| matches!(byte, b'1'..=b'9'))
        };
        let is_written_infinite = || !text.iter().any(u8::is_ascii_digit);
        let in_range = match number {
            0.0 => is_exact_zero(),
            number if number.is_infinite() => is_written_infinite(),
            _ => true,
        };
        Self::new(number).filter(|_| in_range)
    }

    /// Appends the stored form.
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        let bits = self.0.to_bits();
        // The cast changes every number that is not a small integer, so that its bits differ.
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "what does not fit differs below"
        )]
        let whole = self.0 as u8;
        if whole <= u8::MAX - WHOLE && f64::from(whole).to_bits() == bits {
            out.push(WHOLE + whole);
            return;
        }
        let bytes = bits.to_be_bytes();
        let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        out.push(used.to_le_bytes()[0]);
        out.extend_from_slice(&bytes[..used]);
    }

    /// Returns the length of a stored score that begins with this byte.
    pub(crate) fn stored_bytes(first: u8) -> usize {
        if first < WHOLE { 1 + usize::from(first) } else { 1 }
    }

    /// Reads a stored score. Returns `None` unless these bytes are exactly one score.
    pub(crate) fn read(stored: &[u8]) -> Option<Self> {
        let (first, behind) = stored.split_first()?;
        if let Some(whole) = first.checked_sub(WHOLE) {
            return behind.is_empty().then_some(Self(f64::from(whole)));
        }
        let mut bytes = [0; 8];
        bytes.get_mut(..behind.len())?.copy_from_slice(behind);
        Self::new(f64::from_bits(u64::from_be_bytes(bytes))).filter(|_| behind.len() == usize::from(*first))
    }
}

impl Encoded<'_> for Score {
    fn encode(&self, out: &mut Vec<u8>) {
        self.put(out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, EffectError> {
        let at = input.position();
        let length = input.rest().first().map_or(1, |first| Self::stored_bytes(*first));
        Self::read(input.take(length)?).ok_or(EffectError::InvalidScore { at })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `ZADD` and `ZSCORE` of Redis 7.4.7 give the same results.
    #[test]
    fn texts_are_read_and_written_as_redis_does() {
        let cases = [
            ("0", Some("0")),
            ("-0", Some("-0")),
            ("+1", Some("1")),
            ("1.", Some("1")),
            (".5", Some("0.5")),
            ("0.1", Some("0.1")),
            ("-3.14", Some("-3.14")),
            ("0.0001", Some("0.0001")),
            ("0.00001", Some("0.00001")),
            ("0.0000001", Some("1e-7")),
            ("0.0012345678", Some("0.0012345678")),
            ("0.00012345678", Some("1.2345678e-4")),
            ("1766966400.123456", Some("1766966400.123456")),
            ("12345.1234567", Some("1.23451234567e+4")),
            ("12345678901234567", Some("12345678901234568")),
            ("1e16", Some("10000000000000000")),
            ("1e17", Some("100000000000000000")),
            ("4611686018427387904", Some("4611686018427387904")),
            ("5e18", Some("5e+18")),
            ("1E100", Some("1e+100")),
            ("123456789012345678901", Some("123456789012345680000")),
            ("1.7976931348623157e308", Some("1.7976931348623157e+308")),
            ("4.9e-324", Some("5e-324")),
            ("Inf", Some("inf")),
            ("-infinity", Some("-inf")),
            ("1e309", None),
            ("1e-400", None),
            ("0e-400", Some("0")),
            ("nan", None),
            ("", None),
            (" 1", None),
            ("1 ", None),
            (".", None),
            ("1e", None),
            ("abc", None),
        ];
        for (text, written) in cases {
            let score = Score::parse(text.as_bytes());
            assert_eq!(
                score.map(|score| crate::shortest(score.get())).as_deref(),
                written,
                "{text:?}"
            );
        }
    }

    #[test]
    fn a_stored_score_is_read_back_bit_by_bit_and_is_small_where_it_can_be() {
        let cases = [
            (0.0, 1),
            (1.0, 1),
            (246.0, 1),
            (247.0, 4),
            (-0.0, 2),
            (-1.0, 3),
            (0.5, 3),
            (0.1, 9),
            (f64::INFINITY, 3),
            (f64::NEG_INFINITY, 3),
            (f64::MAX, 9),
            (5e-324, 9),
        ];
        for (number, bytes) in cases {
            let mut stored = Vec::new();
            Score(number).put(&mut stored);
            assert_eq!(stored.len(), bytes, "{number}");
            assert_eq!(Score::stored_bytes(stored[0]), bytes, "{number}");
            assert_eq!(Score::read(&stored).unwrap().get().to_bits(), number.to_bits());
        }
        assert_eq!(Score::read(&[2, 0x7f, 0xf8]), None, "NaN");
        assert_eq!(Score::read(&[2, 0x7f]), None, "cut");
        assert_eq!(Score::read(&[]), None);
    }
}
