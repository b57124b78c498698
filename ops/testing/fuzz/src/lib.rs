//! Targets of coverage-guided fuzzing: everything that reads a stranger's bytes. Each is a file in `targets`, and panics if a rule is broken.
//! Guarantees that all targets compile and accept their seeds, because the usual checks cover this library.
//! Leaves to `cargo xtask fuzz` the instrumented build, and the limits on time and memory.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a target reports a finding by panicking"
)]

// The file needs nothing else of its package, whose client of S3 would double the time of the instrumented build.
#[path = "../../../../dataplane/snapshots/src/compression.rs"]
#[allow(unreachable_pub, reason = "it is public in its own package")]
mod compression;
mod shard;
mod targets {
    pub(crate) mod preface;
    pub(crate) mod rdb;
    pub(crate) mod resp;
    pub(crate) mod restore;
    pub(crate) mod script;
}

use targets::{preface, rdb, resp, restore, script};

/// All targets.
pub const TARGETS: [Target; 5] = [
    preface::TARGET,
    rdb::TARGET,
    resp::TARGET,
    restore::TARGET,
    script::TARGET,
];

/// Code under test, with the inputs from which the fuzzer starts.
#[derive(Debug)]
pub struct Target {
    /// Name of its file in `targets`.
    pub name: &'static str,
    /// Runs one input, and returns whether the code has accepted it.
    run: fn(&[u8]) -> bool,
    /// Returns valid inputs.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Words that the fuzzer inserts, separated by blanks.
    words: &'static str,
}

impl Target {
    /// Runs one input. Panics if a rule is broken.
    pub fn check(&self, input: &[u8]) {
        (self.run)(input);
    }

    /// Returns the words in the format of libFuzzer.
    pub fn dictionary(&self) -> String {
        let escaped = |word: &str| word.bytes().map(|byte| format!("\\x{byte:02x}")).collect::<String>();
        let words = self.words.split(' ').filter(|word| !word.is_empty());
        // libFuzzer refuses an empty file.
        words.fold("# words\n".to_owned(), |all, word| {
            format!("{all}\"{}\"\n", escaped(word))
        })
    }
}

/// Splits an input into pieces of 1 to 16 bytes, as a network might. The length of the input chooses theirs.
fn pieces(input: &[u8]) -> std::slice::Chunks<'_, u8> {
    input.chunks(input.len() % 16 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A target that refuses its seeds, for example because of a checksum, would only fuzz the refusal.
    #[test]
    fn every_target_accepts_its_seeds() {
        for target in TARGETS {
            let seeds = (target.seeds)();
            assert!(!seeds.is_empty(), "{}", target.name);
            for seed in seeds {
                assert!((target.run)(&seed), "{}: {}", target.name, seed.escape_ascii());
            }
        }
    }
}
