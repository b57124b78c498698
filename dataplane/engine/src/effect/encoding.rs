//! Encoding of effects in the log.
//! Guarantees that encoded effects are read back as they were, and that damaged bytes are an error, never a panic.
//!
//! ```text
//!   enum    = tag of the variant (1 byte), its fields in their order
//!   number  = 7 bits per byte, low ones first, the high bit set in all bytes but the last (LEB128)
//!   bytes   = length (number), bytes            time   = milliseconds since 1970 (number); 0: none
//!   list    = number of elements, elements      range  = start, length
//!   score   = see `Score`                                               database = its number (1 byte)
//! ```

use std::ops::Range;

use tenure_types::WallTime;

use super::EffectError;
use crate::DatabaseNumber;

/// A part of an effect.
pub(crate) trait Encoded<'a>: Sized {
    /// Appends the encoded value.
    fn encode(&self, out: &mut Vec<u8>);

    /// Reads a value.
    fn decode(input: &mut Decoder<'a>) -> Result<Self, EffectError>;
}

/// Declares an enum together with its encoding. The number after a variant is its tag in the log, which must never change its meaning.
/// At least one variant has to borrow data. A last variant after `_ =>` contains another such enum, and stands for all other tags.
macro_rules! encoded {
    (
        $(#[$attribute:meta])*
        pub enum $Name:ident<'a> {
            $(
                $(#[$doc:meta])*
                $Variant:ident $({ $($(#[$field_doc:meta])* $field:ident: $Field:ty),* $(,)? })? = $tag:literal,
            )*
            $(_ => $(#[$other_doc:meta])* $Other:ident($Inner:ty),)?
        }
    ) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum $Name<'a> {
            $($(#[$doc])* $Variant $({ $($(#[$field_doc])* $field: $Field),* })?,)*
            $($(#[$other_doc])* $Other($Inner),)?
        }

        impl<'a> $crate::effect::Encoded<'a> for $Name<'a> {
            fn encode(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$Variant $({ $($field),* })? => {
                        out.push($tag);
                        $($($crate::effect::Encoded::encode($field, out);)*)?
                    })*
                    $(Self::$Other(inner) => inner.encode(out),)?
                }
            }

            fn decode(input: &mut $crate::effect::Decoder<'a>) -> Result<Self, $crate::EffectError> {
                let at = input.position();
                Ok(match input.byte()? {
                    $($tag => Self::$Variant $({ $($field: $crate::effect::Encoded::decode(input)?),* })?,)*
                    $(_ => Self::$Other(<$Inner>::decode(input.back_at(at))?),)?
                    #[allow(unreachable_patterns, reason = "the inner enum reports unknown tags")]
                    tag => return Err($crate::EffectError::UnknownTag { tag, at }),
                })
            }
        }
    };
}
pub(crate) use encoded;

/// Declares the encoding of an enum without fields.
macro_rules! encoded_choice {
    ($Type:ident { $($Variant:ident = $tag:literal),* $(,)? }) => {
        impl $crate::effect::Encoded<'_> for $Type {
            fn encode(&self, out: &mut Vec<u8>) {
                out.push(match self {
                    $(Self::$Variant => $tag),*
                });
            }

            fn decode(input: &mut $crate::effect::Decoder<'_>) -> Result<Self, $crate::EffectError> {
                let at = input.position();
                match input.byte()? {
                    $($tag => Ok(Self::$Variant),)*
                    tag => Err($crate::EffectError::UnknownTag { tag, at }),
                }
            }
        }
    };
}
pub(crate) use encoded_choice;

/// Declares a plain struct together with its encoding: its fields in their order.
macro_rules! encoded_struct {
    ($(#[$doc:meta])* pub struct $Name:ident { $($(#[$field_doc:meta])* $field:ident: $Field:ty),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
        pub struct $Name {
            $($(#[$field_doc])* pub $field: $Field),*
        }

        impl $crate::effect::Encoded<'_> for $Name {
            fn encode(&self, out: &mut Vec<u8>) {
                $($crate::effect::Encoded::encode(&self.$field, out);)*
            }

            fn decode(input: &mut $crate::effect::Decoder<'_>) -> Result<Self, $crate::EffectError> {
                Ok(Self { $($field: $crate::effect::Encoded::decode(input)?),* })
            }
        }
    };
}
pub(crate) use encoded_struct;

/// Reads encoded effects from their start to their end.
#[derive(Debug, Clone)]
pub(crate) struct Decoder<'a> {
    encoded: &'a [u8],
    position: usize,
}

impl<'a> Decoder<'a> {
    pub(crate) const fn new(encoded: &'a [u8]) -> Self {
        Self { encoded, position: 0 }
    }

    /// Offset of the next byte.
    pub(crate) const fn position(&self) -> usize {
        self.position
    }

    pub(crate) fn rest(&self) -> &'a [u8] {
        self.encoded.get(self.position..).unwrap_or_default()
    }

    /// Goes back to an offset.
    pub(crate) const fn back_at(&mut self, position: usize) -> &mut Self {
        self.position = position;
        self
    }

    /// Skips what is left.
    pub(crate) const fn finish(&mut self) {
        self.position = self.encoded.len();
    }

    pub(crate) fn byte(&mut self) -> Result<u8, EffectError> {
        self.take(1).map(|bytes| bytes[0])
    }

    /// Reads this many bytes.
    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8], EffectError> {
        let at = self.encoded.len();
        let taken = self.rest().get(..length).ok_or(EffectError::Truncated { at })?;
        self.position += length;
        Ok(taken)
    }

    /// Reads the length of something that takes at least a byte for each unit, so a wrong length never makes us allocate much.
    fn length(&mut self) -> Result<usize, EffectError> {
        let length = usize::try_from(u64::decode(self)?).ok();
        let length = length.filter(|length| *length <= self.rest().len());
        length.ok_or(EffectError::Truncated { at: self.encoded.len() })
    }
}

impl Encoded<'_> for u64 {
    fn encode(&self, out: &mut Vec<u8>) {
        let mut number = *self;
        while number >= 0x80 {
            out.push(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        out.push(number.to_le_bytes()[0]);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, EffectError> {
        let (at, mut number) = (input.position(), 0);
        for shift in (0..Self::BITS).step_by(7) {
            let byte = input.byte()?;
            let bits = Self::from(byte & 0x7f);
            if (bits << shift) >> shift != bits {
                break;
            }
            number |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Err(EffectError::NumberTooLong { at })
    }
}

impl Encoded<'_> for bool {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push((*self).into());
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, EffectError> {
        Ok(input.byte()? != 0)
    }
}

/// A number below `u64::MAX` plus 1, or 0 for none.
impl Encoded<'_> for Option<u64> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.map_or(0, |number| number.saturating_add(1)).encode(out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, EffectError> {
        Ok(u64::decode(input)?.checked_sub(1))
    }
}

impl<'a> Encoded<'a> for &'a [u8] {
    fn encode(&self, out: &mut Vec<u8>) {
        (self.len() as u64).encode(out);
        out.extend_from_slice(self);
    }

    fn decode(input: &mut Decoder<'a>) -> Result<Self, EffectError> {
        let length = input.length()?;
        input.take(length)
    }
}

impl<'a, T: Encoded<'a>> Encoded<'a> for Vec<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        (self.len() as u64).encode(out);
        self.iter().for_each(|element| element.encode(out));
    }

    fn decode(input: &mut Decoder<'a>) -> Result<Self, EffectError> {
        (0..input.length()?).map(|_| T::decode(input)).collect()
    }
}

impl<'a, A: Encoded<'a>, B: Encoded<'a>> Encoded<'a> for (A, B) {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
        self.1.encode(out);
    }

    fn decode(input: &mut Decoder<'a>) -> Result<Self, EffectError> {
        Ok((A::decode(input)?, B::decode(input)?))
    }
}

impl Encoded<'_> for Range<u64> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.start.encode(out);
        self.end.saturating_sub(self.start).encode(out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, EffectError> {
        let (start, length) = <(u64, u64)>::decode(input)?;
        Ok(start..start.saturating_add(length))
    }
}

impl Encoded<'_> for DatabaseNumber {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.get());
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, EffectError> {
        let at = input.position();
        let tag = input.byte()?;
        Self::new(tag.into()).ok_or(EffectError::UnknownTag { tag, at })
    }
}

impl Encoded<'_> for WallTime {
    fn encode(&self, out: &mut Vec<u8>) {
        self.as_unix_millis().encode(out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, EffectError> {
        u64::decode(input).map(Self::from_unix_millis)
    }
}

impl Encoded<'_> for Option<WallTime> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.map_or(0, WallTime::as_unix_millis).encode(out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, EffectError> {
        let millis = u64::decode(input)?;
        Ok((millis > 0).then(|| WallTime::from_unix_millis(millis)))
    }
}
