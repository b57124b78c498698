//! LCS: longest common subsequence of two strings.
//! Time and memory are bounded by [`LCS_PAIRS_MAX`]. If there are several longest subsequences, the result is that of Redis.

use crate::command::{Call, Command, specs};
use crate::{Args, CommandError, Image, Reply, number};

/// Maximum product of the lengths of the strings, as in Redis: 8 KiB with 16 KiB, for example. LCS keeps a bit for each pair of bytes, so
/// 16 MiB.
const LCS_PAIRS_MAX: u64 = 1 << 27;

pub(super) const LCS: Command = Command::new(
    specs::LCS.doc(
        "Finds the longest common subsequence of two strings.",
        "O(N*M) for strings of N and M bytes",
    ),
    lcs,
);

fn lcs(call: &mut Call<'_>) -> Result<(), CommandError> {
    let (a, b) = (&call.args[1], &call.args[2]);
    let pairs = length(call.image, a)?.saturating_mul(length(call.image, b)?);
    let options = Options::read(call.args.from(3))?;
    if pairs > LCS_PAIRS_MAX {
        return Err(CommandError::LcsTooLong);
    }
    // An empty string has nothing in common with the other one, however long that is.
    let common = if pairs == 0 {
        Common::default()
    } else {
        let [a, b] = [a, b].map(|key| call.image.live::<&[u8]>(key).unwrap_or_default());
        Common::of(a, b)
    };
    options.answer(&common, call.reply);
    Ok(())
}

fn length(image: &mut Image, key: &[u8]) -> Result<u64, CommandError> {
    match image.string(key) {
        Err(CommandError::WrongType) => Err(CommandError::LcsNeedsStrings),
        string => Ok(string?.map_or(0, <[u8]>::len) as u64),
    }
}

/// Options of LCS.
struct Options {
    form: Form,
    /// MINMATCHLEN: minimum length of a run in the reply.
    run_bytes_min: i64,
    /// WITHMATCHLEN.
    with_run_length: bool,
}

enum Form {
    Text,
    /// LEN.
    Length,
    /// IDX.
    Runs,
}

impl Options {
    fn read(args: Args<'_>) -> Result<Self, CommandError> {
        let (mut length, mut runs) = (false, false);
        let mut options = Self {
            form: Form::Text,
            run_bytes_min: 0,
            with_run_length: false,
        };
        let mut args = args.iter();
        while let Some(option) = args.next() {
            let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
            if is(b"len") {
                length = true;
            } else if is(b"idx") {
                runs = true;
            } else if is(b"withmatchlen") {
                options.with_run_length = true;
            } else if is(b"minmatchlen") {
                options.run_bytes_min = number::integer(args.next().ok_or(CommandError::Syntax)?)?;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        options.form = match (length, runs) {
            (true, true) => return Err(CommandError::LcsLengthAndIndexes),
            (true, false) => Form::Length,
            (false, true) => Form::Runs,
            (false, false) => Form::Text,
        };
        Ok(options)
    }

    fn answer(&self, common: &Common, reply: &mut dyn Reply) {
        match self.form {
            Form::Text => reply.bulk(&common.text),
            Form::Length => reply.integer(common.text.len() as i64),
            Form::Runs => {
                reply.map(2);
                reply.bulk(b"matches");
                self.answer_runs(&common.runs, reply);
                reply.bulk(b"len");
                reply.integer(common.text.len() as i64);
            }
        }
    }

    fn answer_runs(&self, runs: &[Run], reply: &mut dyn Reply) {
        let long_enough = || runs.iter().filter(|run| run.length as i64 >= self.run_bytes_min);
        reply.array(long_enough().count());
        for run in long_enough() {
            reply.array(if self.with_run_length { 3 } else { 2 });
            for start in [run.a, run.b] {
                reply.array(2);
                reply.integer(start as i64);
                reply.integer((start + run.length) as i64 - 1);
            }
            if self.with_run_length {
                reply.integer(run.length as i64);
            }
        }
    }
}

/// Longest common subsequence of two strings.
#[derive(Debug, Default, PartialEq, Eq)]
struct Common {
    text: Vec<u8>,
    /// Runs, the last one first.
    runs: Vec<Run>,
}

/// Part of the subsequence that is contiguous in both strings.
#[derive(Debug, PartialEq, Eq)]
struct Run {
    /// Offset in the first string.
    a: usize,
    /// Offset in the second string.
    b: usize,
    length: usize,
}

impl Common {
    /// Finds the subsequence. Walks back from the ends of both strings, as the table directs.
    fn of(a: &[u8], b: &[u8]) -> Self {
        let ways = Ways::between(a, b);
        let mut common = Self::default();
        let (mut a_left, mut b_left) = (a.len(), b.len());
        while let (Some(a_last), Some(b_last)) = (a_left.checked_sub(1), b_left.checked_sub(1)) {
            if a[a_last] == b[b_last] {
                common.push(a_last, b_last, a[a_last]);
                (a_left, b_left) = (a_last, b_last);
            } else if ways.leave_out_of_a(a_last, b_last) {
                a_left = a_last;
            } else {
                b_left = b_last;
            }
        }
        common.text.reverse();
        common
    }

    /// Adds a byte of the subsequence, which precedes all bytes that were added before.
    fn push(&mut self, a: usize, b: usize, byte: u8) {
        self.text.push(byte);
        match self.runs.last_mut() {
            Some(run) if run.a == a + 1 && run.b == b + 1 => {
                (run.a, run.b) = (a, b);
                run.length += 1;
            }
            Some(_) | None => self.runs.push(Run { a, b, length: 1 }),
        }
    }
}

/// Directions for each pair of different bytes: whether the strings up to there have more in common without the byte of `a` than without that
/// of `b`. Takes a bit per pair.
struct Ways {
    /// For each block of 64 bytes of the longer string, a word for each byte of the shorter one.
    words: Vec<u64>,
    short_length: usize,
    is_a_long: bool,
}

impl Ways {
    /// Compares 64 pairs at once, as in Crochemore et al., "A fast and practical bit-vector algorithm for the longest common subsequence
    /// problem", 2001.
    fn between(a: &[u8], b: &[u8]) -> Self {
        let is_a_long = a.len() > b.len();
        let (long, short) = if is_a_long { (a, b) } else { (b, a) };
        let mut words = Vec::with_capacity(long.len().div_ceil(64) * short.len());
        let mut carries = vec![false; short.len()];
        for block in long.chunks(64) {
            let mut places = [0_u64; 256];
            for (at, byte) in block.iter().enumerate() {
                places[usize::from(*byte)] |= 1 << at;
            }
            // A bit is set if its byte of `long` doesn't make the subsequence longer.
            let mut flat = u64::MAX;
            for (byte, carry) in short.iter().zip(&mut carries) {
                let matches = flat & places[usize::from(*byte)];
                let sum;
                (sum, *carry) = flat.carrying_add(matches, *carry);
                // A bit has a carry if this byte of `short` makes the subsequence up to there longer.
                let carried = matches | flat & !sum;
                flat = sum | flat & !matches;
                // `a` has more in common with `b` without its own byte if the byte of `b` is needed.
                words.push(if is_a_long { carried } else { !flat });
            }
        }
        Self {
            words,
            short_length: short.len(),
            is_a_long,
        }
    }

    fn leave_out_of_a(&self, a: usize, b: usize) -> bool {
        let (long, short) = if self.is_a_long { (a, b) } else { (b, a) };
        self.words[long / 64 * self.short_length + short] >> (long % 64) & 1 == 1
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn directions_are_those_of_the_table_of_lengths(a in vec(0_u8..6, 1..200), b in vec(0_u8..6, 1..200)) {
            let ways = Ways::between(&a, &b);
            let mut lengths = vec![vec![0; b.len() + 1]; a.len() + 1];
            for (i, j) in (0..a.len()).flat_map(|i| (0..b.len()).map(move |j| (i, j))) {
                let (without_a, without_b) = (lengths[i][j + 1], lengths[i + 1][j]);
                lengths[i + 1][j + 1] = if a[i] == b[j] { lengths[i][j] + 1 } else { without_a.max(without_b) };
                prop_assert!(a[i] == b[j] || ways.leave_out_of_a(i, j) == (without_a > without_b));
            }
        }
    }
}
