//! Lengths, numbers and strings in payloads and RDB files.
//! Leaves to the implementations: the source of the bytes, the limits, and the errors.

use std::borrow::Cow;
use std::rc::Rc;

use super::{Scores, Template};
use crate::Score;

/// First bytes of a string or a count.
pub(crate) enum Prefix {
    /// Length of the string that follows, or the count.
    Length(u64),
    /// The string consists of the digits of this number.
    Integer(i32),
    /// The compressed and the original length follow, then the string, compressed by LZF.
    Compressed,
}

/// Source of a value, read from its start to its end.
pub(crate) trait Input {
    /// Error of bytes that end too soon or are malformed.
    type Error;

    /// Whether a wrong count is repaired from the elements. Not in a payload: the log carries that to engines which would refuse it.
    const REPAIRS: bool = false;

    /// Reads the next bytes.
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Self::Error>;

    /// Reads the next string.
    fn string(&mut self) -> Result<Cow<'_, [u8]>, Self::Error>;

    /// Reads over the next string.
    fn skip_string(&mut self) -> Result<(), Self::Error>;

    /// Called for each string that was added to the value, which takes this many bytes of memory now. Fails if the value becomes too large.
    fn grow(&mut self, value_bytes: usize) -> Result<(), Self::Error>;

    /// Error for malformed bytes.
    fn damage(&self, what: &'static str) -> Self::Error;

    /// Returns a template that was listed before the value. Payloads have none.
    fn template(&self, _number: u64) -> Option<Rc<Template>> {
        None
    }

    /// Reads the next byte.
    fn byte(&mut self) -> Result<u8, Self::Error> {
        let [byte] = self.array()?;
        Ok(byte)
    }

    /// Reads the first bytes of a string or a count.
    fn prefix(&mut self) -> Result<Prefix, Self::Error> {
        let first = self.byte()?;
        let low = first & 0x3f;
        Ok(match (first >> 6, low) {
            (0, _) => Prefix::Length(u64::from(low)),
            (1, _) => Prefix::Length(u64::from(u16::from_be_bytes([low, self.byte()?]))),
            (2, 0) => Prefix::Length(u64::from(u32::from_be_bytes(self.array()?))),
            (2, 1) => Prefix::Length(u64::from_be_bytes(self.array()?)),
            (3, 0) => Prefix::Integer(i8::from_le_bytes(self.array()?).into()),
            (3, 1) => Prefix::Integer(i16::from_le_bytes(self.array()?).into()),
            (3, 2) => Prefix::Integer(i32::from_le_bytes(self.array()?)),
            (3, 3) => Prefix::Compressed,
            _ => return Err(self.damage("the first byte of a length is invalid")),
        })
    }

    /// Reads a count or a length. Memory must not be allocated for it before the bytes were read.
    fn length(&mut self) -> Result<u64, Self::Error> {
        match self.prefix()? {
            Prefix::Length(length) => Ok(length),
            Prefix::Integer(_) | Prefix::Compressed => Err(self.damage("there is a string instead of a length")),
        }
    }

    /// Reads over some lengths.
    fn skip_lengths(&mut self, count: usize) -> Result<(), Self::Error> {
        (0..count).try_for_each(|_| self.length().map(drop))
    }

    /// Reads a score.
    fn score(&mut self, scores: Scores) -> Result<Score, Self::Error> {
        let score = match scores {
            Scores::Bits => Score::new(f64::from_le_bytes(self.array()?)),
            Scores::Text => match self.byte()? {
                0xff => Score::new(f64::NEG_INFINITY),
                0xfe => Score::new(f64::INFINITY),
                0xfd => None,
                length => {
                    let mut text = Vec::with_capacity(length.into());
                    for _ in 0..length {
                        text.push(self.byte()?);
                    }
                    Score::parse(&text)
                }
            },
        };
        score.ok_or_else(|| self.damage("a score is not a number"))
    }
}
