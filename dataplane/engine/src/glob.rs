//! Glob patterns of keys and channels, as in KEYS, SCAN and PSUBSCRIBE: `*`, `?`, `[a-z]`, `[^x]`, and a backslash before a literal
//! character.
//! Guarantees that matching takes at most some 20 ms per command more than reading the texts, whatever the pattern, and allocates no
//! memory.
//!
//! Every pattern is valid. As in Redis, a class that is not closed ends with the pattern, `[]` matches nothing, `[^]` any single byte,
//! `[z-a]` is `[a-z]`, and a backslash at the end is literal. Unlike in Redis, `**` matches the empty text just as `*` does.

use std::cell::Cell;

use crate::CommandError;

/// Maximum bytes of a pattern. Patterns written by hand are shorter, and a pattern may be read again for each byte of a text.
pub const PATTERN_BYTES_MAX: usize = 1 << 10;

/// Steps added for each byte of a text: enough for any pattern that is not made to be slow.
const STEPS_PER_BYTE: usize = 16;

/// Steps that a command may take beyond those: some 20 ms of a thread that other clients wait for.
const STEPS_MAX: usize = 8 << 20;

/// Pattern of one command, and the steps that it may still take.
#[derive(Debug)]
pub struct Pattern<'p> {
    bytes: &'p [u8],
    steps_left: Cell<usize>,
}

impl Default for Pattern<'_> {
    /// Creates the empty pattern.
    fn default() -> Self {
        let steps_left = Cell::new(STEPS_MAX);
        Self { bytes: b"", steps_left }
    }
}

impl<'p> Pattern<'p> {
    /// Creates a pattern. Fails if it is too long.
    pub fn new(bytes: &'p [u8]) -> Result<Self, CommandError> {
        if bytes.len() > PATTERN_BYTES_MAX {
            return Err(CommandError::PatternTooLong {
                bytes: bytes.len(),
                bytes_max: PATTERN_BYTES_MAX,
            });
        }
        Ok(Self {
            bytes,
            ..Self::default()
        })
    }

    /// Whether the whole text matches the pattern. The result is meaningless if [`Pattern::check`] fails afterwards.
    pub fn matches(&self, text: &[u8]) -> bool {
        let left = self.steps_left.get();
        let mut steps = text.len().saturating_mul(STEPS_PER_BYTE).saturating_add(left);
        let matched = matches_within(self.bytes, text, &mut steps);
        // Steps that a text leaves unused are not available to the next one.
        self.steps_left.set(matched.map_or(0, |_| steps.min(left)));
        matched.unwrap_or(false)
    }

    /// Replaces the pattern, and keeps the steps that are left. So a text can be matched against many patterns within one limit.
    pub fn replace(&mut self, bytes: &'p [u8]) {
        self.bytes = bytes;
    }

    /// Fails if the steps were used up since the last call. Resets the steps.
    pub fn check(&self) -> Result<(), CommandError> {
        if self.steps_left.replace(STEPS_MAX) == 0 {
            Err(CommandError::PatternTooSlow)
        } else {
            Ok(())
        }
    }
}

/// Whether a short text, such as the name of a command, matches a pattern. A pattern that is too long matches nothing.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    Pattern::new(pattern).is_ok_and(|pattern| pattern.matches(text))
}

/// Matches a text. Returns `None` if the steps are used up. A step reads one byte of the pattern.
pub fn matches_within(pattern: &[u8], text: &[u8], steps: &mut usize) -> Option<bool> {
    let (mut pattern, mut text) = (pattern, text);
    // Position after the last star: the rest of the pattern, and the rest of the text if the star takes the fewest bytes not tried yet. An
    // earlier star never has to take more, because the last star can take those bytes itself.
    let mut retry: Option<(&[u8], &[u8])> = None;
    loop {
        if let [b'*', behind @ ..] = pattern {
            *steps = steps.checked_sub(1)?;
            if behind.is_empty() {
                return Some(true);
            }
            pattern = behind;
            retry = Some((behind, text));
            continue;
        }
        if let Some((byte, rest)) = text.split_first() {
            let (matched, behind) = match_one(pattern, *byte);
            *steps = steps.checked_sub(pattern.len() - behind.len())?;
            if matched {
                (pattern, text) = (behind, rest);
                continue;
            }
        } else if pattern.is_empty() {
            return Some(true);
        }
        // The star takes one more byte, and the rest of the text is tried again.
        let Some((behind, [_, rest @ ..])) = retry else {
            return Some(false);
        };
        (pattern, text) = (behind, rest);
        retry = Some((behind, rest));
    }
}

/// Matches a byte against the first element of the pattern, which is no star. Returns whether it matches, and the rest of the pattern.
fn match_one(pattern: &[u8], byte: u8) -> (bool, &[u8]) {
    match pattern {
        [] => (false, pattern),
        [b'?', behind @ ..] => (true, behind),
        [b'[', b'^', class @ ..] => {
            let (found, behind) = find_in_class(class, byte);
            (!found, behind)
        }
        [b'[', class @ ..] => find_in_class(class, byte),
        [b'\\', literal, behind @ ..] | [literal, behind @ ..] => (*literal == byte, behind),
    }
}

/// Searches a class for a byte. Returns whether it is found, and the pattern after the class.
fn find_in_class(mut class: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut found = false;
    loop {
        class = match class {
            [] => return (found, class),
            [b'\\', literal, rest @ ..] => {
                found |= *literal == byte;
                rest
            }
            [b']', behind @ ..] => return (found, behind),
            [one, b'-', other, rest @ ..] => {
                found |= (*one.min(other)..=*one.max(other)).contains(&byte);
                rest
            }
            [literal, rest @ ..] => {
                found |= *literal == byte;
                rest
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `KEYS` of redis 7.0.15 gives the same results for keys with these names.
    #[test]
    fn patterns_mean_what_they_mean_to_redis() {
        let cases: [(&str, &str, bool); 42] = [
            ("*", "", true),
            ("*", "anything", true),
            ("", "", true),
            ("", "a", false),
            ("a", "", false),
            ("a", "a", true),
            ("a", "ab", false),
            ("?", "", false),
            ("?", "a", true),
            ("?", "ab", false),
            ("h?llo", "hello", true),
            ("h*llo", "hllo", true),
            ("h*llo", "heeeello", true),
            ("h*llo", "hell", false),
            ("*a*b*", "xxaxxbxx", true),
            ("*a*b*", "xxbxxaxx", false),
            ("a***", "a", true),
            ("***b", "ab", true),
            ("*ab", "aab", true),
            ("*ab", "aba", false),
            ("[ab]c", "bc", true),
            ("[ab]c", "cc", false),
            ("[^ab]c", "cc", true),
            ("[^ab]c", "ac", false),
            ("[b-d]", "c", true),
            ("[b-d]", "e", false),
            ("[d-b]", "c", true),
            ("[]", "]", false),
            ("[]", "", false),
            ("[^]", "a", true),
            ("[", "[", false),
            ("[ab", "b", true),
            ("[^", "a", true),
            ("[a-]", "-", false),
            ("[a-]", "_", true),
            ("[-a]", "-", true),
            ("[\\]]", "]", true),
            ("[\\", "\\", true),
            ("\\*", "*", true),
            ("\\*", "a", false),
            ("\\", "\\", true),
            ("a\\", "a\\", true),
        ];
        for (pattern, text, expected) in cases {
            let matched = matches(pattern.as_bytes(), text.as_bytes());
            assert_eq!(matched, expected, "{pattern} against {text}");
        }
    }

    /// Trying every way to divide the text among the stars would take longer than a lifetime.
    #[test]
    fn many_stars_are_no_more_work_than_pattern_times_text() {
        let (pattern, text) = (b"a*".repeat(50), b"a".repeat(5_000));
        assert!(matches(&pattern, &text));
        assert!(!matches(&[&pattern[..], b"b"].concat(), &text));
    }

    #[test]
    fn a_pattern_that_would_take_too_long_is_given_up() {
        let text = vec![b'a'; 1 << 20];
        let slow = [b"*".as_slice(), &[b'a'; 1000], b"b"].concat();
        let slow = Pattern::new(&slow).unwrap();
        assert!(!slow.matches(&text));
        assert_eq!(slow.check(), Err(CommandError::PatternTooSlow));
        assert_eq!(slow.check(), Ok(()), "the steps are reset");
        let too_long = Pattern::new(&text[..=PATTERN_BYTES_MAX]).map(|_| ());
        let (bytes, bytes_max) = (PATTERN_BYTES_MAX + 1, PATTERN_BYTES_MAX);
        assert_eq!(too_long, Err(CommandError::PatternTooLong { bytes, bytes_max }));
    }

    #[test]
    fn many_texts_are_no_reason_to_give_up_a_pattern() {
        let usual = Pattern::new(b"*:[0-9a-f]?:*x").unwrap();
        for _ in 0..100_000 {
            assert!(!usual.matches(b"session:1a:user:aaaa:2b:3"));
        }
        assert_eq!(usual.check(), Ok(()));
        assert_eq!(usual.steps_left.get(), STEPS_MAX);
    }
}
