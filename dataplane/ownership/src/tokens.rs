//! Fencing tokens: numbers that a shard gives to its clients, each larger than all before it.
//! Guarantees that across owners, whatever their clocks say, if the record of each token has at least the time that [`Tokens::take`]
//! returns. The time of records never goes back in a stream, and snapshots keep it, so tokens need no state of their own in the log.
//!
//! A token is a hybrid logical clock (Kulkarni et al., OPODIS 2014) in microseconds since 1970. So it also grows from one stream to a later
//! one, as far as clocks agree, and fits into the 53 bits of JavaScript and Lua until the year 2255.

use tenure_types::WallTime;

/// Number of tokens in a millisecond. With more, the time of records runs ahead of the clock.
const PER_MILLI: u64 = 1000;

/// Tokens of one epoch.
#[derive(Debug, Default)]
pub struct Tokens {
    last: Option<u64>,
}

impl Tokens {
    /// Returns the next token, without taking it. `written_at`: the time of the newest record of the stream.
    pub fn next(&self, now: WallTime, written_at: WallTime) -> u64 {
        let first_of = |time: WallTime| time.as_unix_millis().saturating_mul(PER_MILLI);
        // An earlier owner may have taken any token of that record's millisecond.
        let last = self.last.unwrap_or(first_of(written_at).saturating_add(PER_MILLI - 1));
        first_of(now).max(last.saturating_add(1))
    }

    /// Takes the token that [`Tokens::next`] has returned. No client may see it before the log has a record with at least the returned time.
    #[must_use]
    pub fn take(&mut self, token: u64) -> WallTime {
        self.last = Some(token);
        WallTime::from_unix_millis(token / PER_MILLI)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_grow_across_owners_whatever_their_clocks_say() {
        // The clock of an owner in milliseconds, and the number of its tokens.
        let owners = [4, 5, 6, 9]
            .map(|now| [0, 1, 1000, 1001].map(|count| (now, count)))
            .concat();
        for run in 0..owners.len().pow(3) {
            let (mut written_at, mut last) = (WallTime::from_unix_millis(0), 0);
            for turn in 0..3 {
                let (now, count) = owners[run / owners.len().pow(turn) % owners.len()];
                let (now, mut tokens) = (WallTime::from_unix_millis(now), Tokens::default());
                for _ in 0..count {
                    let token = tokens.next(now, written_at);
                    assert!(token > last, "run {run}: {token} after {last}");
                    (written_at, last) = (written_at.max(tokens.take(token)), token);
                }
            }
        }
    }

    #[test]
    fn a_token_follows_the_clock() {
        let (mut tokens, at) = (Tokens::default(), WallTime::from_unix_millis);
        assert_eq!(tokens.next(at(7), at(2)), 7000);
        assert_eq!(tokens.take(7000), at(7));
        assert_eq!([7, 9].map(|now| tokens.next(at(now), at(7))), [7001, 9000]);
    }
}
