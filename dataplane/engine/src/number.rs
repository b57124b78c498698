//! Numbers in the format of Redis.
//! Integers are read only in their canonical form, as by Redis: no sign except a minus, no leading zeros.

mod big;
mod float;

use crate::CommandError;

pub(crate) use float::Float;

/// Largest floating-point number that Redis writes as an integer: 2^62.
const WHOLE_MAX: f64 = 4_611_686_018_427_387_904.0;

/// Parses a 64-bit integer in its canonical form.
pub(crate) fn parse_i64(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    if digits.is_empty() || digits.len() > 19 || (digits[0] == b'0' && text.len() > 1) {
        return None;
    }
    let mut value: i128 = 0;
    for digit in digits {
        if !digit.is_ascii_digit() {
            return None;
        }
        value = value * 10 + i128::from(digit - b'0');
    }
    i64::try_from(if negative { -value } else { value }).ok()
}

/// Parses an integer that is not negative.
pub(crate) fn natural(text: &[u8]) -> Option<usize> {
    parse_i64(text).and_then(|number| usize::try_from(number).ok())
}

/// Parses an argument that must be a 64-bit integer in its canonical form: without plus sign or leading zeros.
pub fn integer(text: &[u8]) -> Result<i64, CommandError> {
    parse_i64(text).ok_or(CommandError::NotAnInteger)
}

/// Returns the decimal digits of a number.
pub(crate) fn write_i64(number: i64) -> Vec<u8> {
    number.to_string().into_bytes()
}

/// Formats a number as Redis does since 7.2: with the fewest digits that read back as the same number. An integer up to 2^62 has all its digits.
///
/// Redis uses Grisu2, which gives about one number in a thousand another last digit, or one digit more. Both texts are the same number.
pub fn shortest(number: f64) -> String {
    if number.abs() <= WHOLE_MAX && number.fract() == 0.0 {
        #[allow(clippy::cast_possible_truncation, reason = "it is an integer that fits")]
        let whole = number as i64;
        return if whole == 0 {
            number.to_string()
        } else {
            whole.to_string()
        };
    }
    let scientific = format!("{number:e}");
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific.to_lowercase(); // inf or nan
    };
    let exponent: isize = exponent.parse().unwrap_or(0);
    let digits = mantissa.bytes().filter(u8::is_ascii_digit).count().cast_signed();
    // Number of digits after the decimal point. Negative for zeros before it.
    let places = digits - 1 - exponent;
    if (-7..=6).contains(&places) || (places > 0 && exponent.abs() < 4) {
        number.to_string()
    } else {
        format!("{mantissa}e{exponent:+}")
    }
}

/// Formats a number with up to this many significant digits, which must not be zero, as `%g` of C's `printf` does.
pub fn significant(number: f64, digits: usize) -> String {
    // Up to 15 digits, a shorter text that reads back as the same number is also the correctly rounded one. It is much faster to find.
    if (1e-4..1e15).contains(&number.abs()) && digits <= 15 {
        let text = number.to_string();
        if text.bytes().filter(u8::is_ascii_digit).count() <= digits {
            return text;
        }
    }
    let scientific = format!("{number:.*e}", digits - 1);
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific.to_lowercase(); // inf or nan
    };
    let exponent: isize = exponent.parse().unwrap_or(0);
    let without_zeros = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    match (digits - 1).checked_add_signed(-exponent) {
        Some(places) if exponent >= -4 => without_zeros(&format!("{number:.places$}")),
        _ => format!("{}e{exponent:+03}", without_zeros(mantissa)),
    }
}

/// Parses an argument or a value that must be a number, with or without a fraction.
pub(crate) fn float(text: &[u8]) -> Result<Float, CommandError> {
    Float::parse(text).ok_or(CommandError::NotAFloat)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_integers_are_read() {
        let cases: [(&[u8], Option<i64>); 14] = [
            (b"0", Some(0)),
            (b"-1", Some(-1)),
            (b"9223372036854775807", Some(i64::MAX)),
            (b"-9223372036854775808", Some(i64::MIN)),
            (b"9223372036854775808", None),
            (b"-9223372036854775809", None),
            (b"99999999999999999999", None),
            (b"", None),
            (b"-", None),
            (b"-0", None),
            (b"01", None),
            (b"+1", None),
            (b" 1", None),
            (b"1.0", None),
        ];
        for (text, number) in cases {
            assert_eq!(parse_i64(text), number, "{}", String::from_utf8_lossy(text));
        }
    }
}
