//! All kinds of parameters, replies and failures that the SDK has. Its tests are those of the SDK on a real shard.
#![forbid(unsafe_code)]

#[macro_use]
extern crate tenure_sdk;

use std::collections::BTreeMap;
use std::sync::OnceLock;

use tenure_sdk::{FromArg, Key, Result, Value, call};

/// Adds to "several" counters at once.
///
/// If one fails, none is changed.
#[command(write)]
fn add(counters: Vec<(Key, i64)>) -> Result<Vec<i64>> {
    counters.iter().map(|(key, by)| call(("INCRBY", key, by))).collect()
}

/// Copies a string.
#[command(write, allow_oom)]
fn copy(#[read] from: Key, to: Key) -> Result {
    to.set(from.get::<Vec<u8>>()?.ok_or("NOSOURCE there is nothing to copy")?)
}

/// Order of a list.
enum Order {
    Ascending,
    Descending,
}

impl FromArg<'_> for Order {
    fn from_arg(arg: &[u8]) -> Result<Self> {
        match arg.to_ascii_uppercase().as_slice() {
            b"ASC" => Ok(Self::Ascending),
            b"DESC" => Ok(Self::Descending),
            _ => Err("order must be ASC or DESC".into()),
        }
    }
}

/// Sorts numbers.
#[command]
fn sort(order: Order, no_repeats: bool, #[named] limit: Option<usize>, #[named] mut items: Vec<i64>) -> Vec<i64> {
    items.sort_unstable();
    if no_repeats {
        items.dedup();
    }
    if matches!(order, Order::Descending) {
        items.reverse();
    }
    items.truncate(limit.unwrap_or(usize::MAX));
    items
}

/// Counts words.
#[command]
fn count(words: Option<Vec<&str>>) -> BTreeMap<&str, u64> {
    let mut counts = BTreeMap::new();
    for word in words.unwrap_or_default() {
        *counts.entry(word).or_default() += 1;
    }
    counts
}

/// Returns a logarithm, by default the natural one.
#[command]
fn log(number: f64, base: Option<f64>) -> f64 {
    base.map_or_else(|| number.ln(), |base| number.log(base))
}

/// Prime numbers below 1000. Work like this belongs to the start, which has more time than a command.
static PRIMES: OnceLock<Vec<u32>> = OnceLock::new();

#[start]
fn find_primes() {
    PRIMES.get_or_init(|| {
        (2..1000)
            .filter(|number| (2..*number).all(|by| number % by != 0))
            .collect()
    });
}

/// Returns a prime number by its index.
#[command]
fn prime(index: usize) -> Option<u32> {
    PRIMES.get()?.get(index).copied()
}

/// Returns how many of five keys exist.
#[command]
fn exist(a: Key, b: Key, c: Key, d: Key, e: Key) -> Result<u64> {
    call(("EXISTS", a, b, c, d, e))
}

/// Runs any command on a key.
#[command(write)]
fn run(_key: Key, words: Vec<&[u8]>) -> Result<Value> {
    call(words)
}

/// Divides a counter, after it has added 1.
#[command(write)]
fn divide(key: Key, by: i64) -> Result {
    let number: i64 = call(("INCR", key))?;
    eprintln!("dividing {key} by {by}");
    key.set(number / by)
}

/// Allocates memory.
#[command]
fn allocate(bytes: usize) -> usize {
    std::hint::black_box(Vec::<u8>::with_capacity(bytes)).capacity()
}

/// Never ends.
#[command]
fn spin() {
    loop {
        std::hint::black_box(());
    }
}

#[cfg(test)]
mod tests {
    use tenure_sdk::testing::Shard;

    use super::*;

    /// Runs each command, and compares its reply as text.
    #[track_caller]
    fn check(shard: &Shard, cases: &[(&str, &str)]) {
        for (command, reply) in cases {
            let got = format!("{:?}", shard.run(command));
            assert!(got.contains(reply), "{command}: {got}");
        }
    }

    #[test]
    fn arguments_become_parameters_and_wrong_ones_get_the_errors_of_redis() {
        let cases = [
            ("TOUR.ADD a 1 b -2", "[1, -2]"),
            ("TOUR.ADD a", "ERR wrong number of arguments for 'tour.add' command"),
            ("TOUR.ADD a 1 b", "ERR wrong number of arguments for 'tour.add' command"),
            ("TOUR.ADD a 1.5", "ERR value is not an integer or out of range"),
            ("TOUR.COPY a c", "OK"),
            ("TOUR.SORT desc NoRepeats LIMIT 2 ITEMS 1 3 3 2", "[3, 2]"),
            ("TOUR.SORT asc ITEMS 3 1 3", "[1, 3, 3]"),
            ("TOUR.SORT up ITEMS 1", "ERR order must be ASC or DESC"),
            ("TOUR.SORT asc LIMIT 1", "ERR syntax error"),
            ("TOUR.SORT asc NOREPEATS LIMIT", "ERR syntax error"),
            ("TOUR.SORT asc FAST ITEMS 1", "ERR syntax error"),
            ("TOUR.COUNT", "{}"),
            ("TOUR.COUNT b 'a a' b", r#"{"a a": 1, "b": 2}"#),
            ("TOUR.LOG 1", "0.0"),
            ("TOUR.LOG 8 2", "3.0"),
            ("TOUR.LOG 8 2 1", "ERR wrong number of arguments for 'tour.log' command"),
            ("TOUR.PRIME 5", "13"),
            ("TOUR.EXIST x y z b c", "2"),
            ("TOUR.RUN s SADD s x", "1"),
            ("TOUR.RUN s SMEMBERS s", r#"{"x"}"#),
            ("TOUR.RUN s GET a", "is not among the keys of the command"),
            ("COMMAND GETKEYS TOUR.ADD a 1 b 2", r#"["a", "b"]"#),
            ("COMMAND GETKEYSANDFLAGS TOUR.COPY a b", r#"["a", {Status("RO")"#),
            (
                "COMMAND INFO TOUR.ADD",
                r#""tour.add", -3, {Status("write"), Status("denyoom")"#,
            ),
            ("COMMAND INFO TOUR.COPY", r#""tour.copy", 3, {Status("write")}"#),
            (
                "COMMAND DOCS TOUR.ADD",
                r#""TOUR.ADD key value ...: Adds to \"several\" counters at once.""#,
            ),
            (
                "COMMAND DOCS TOUR.SORT",
                "TOUR.SORT order [NOREPEATS] [LIMIT limit] ITEMS items ...: Sorts",
            ),
        ];
        check(&Shard::new(), &cases);
    }

    #[test]
    fn a_command_that_fails_says_why_and_changes_nothing() {
        let shard = Shard::new();
        let cases = [
            ("SET text x", "OK"),
            ("TOUR.ADD a 1 text 1", "ERR value is not an integer or out of range"),
            ("TOUR.COPY none a", r#"Error("NOSOURCE there is nothing to copy")"#),
            ("TOUR.DIVIDE a 0", "attempt to divide by zero; nothing was changed"),
            ("TOUR.ALLOCATE 8000000", "8000000"),
            ("TOUR.ALLOCATE 20000000", "needs more than its 16777216 bytes of memory"),
            ("TOUR.SPIN", "ran for longer than its 10 ms"),
            ("EXISTS a", "0"),
        ];
        check(&shard, &cases);
        let log = shard.log();
        assert_eq!(log[0], "warn dividing a by 0");
        assert!(
            log[1].starts_with("fault tour.divide: panicked: src/lib.rs:"),
            "{log:?}"
        );
        let script = "redis.call('TOUR.ADD', 'a', 5) redis.pcall('TOUR.DIVIDE', 'a', 0) return redis.call('GET', 'a')";
        assert_eq!(shard.call(("EVAL", script, 0)), "5");
    }
}
