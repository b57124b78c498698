//! Advice from samples of the real engine, compared with full simulations and with known answers.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;

use tenure_engine::command::{Call, Flags};
use tenure_engine::testing::TextReply;
use tenure_engine::{Image, ImageOptions, Mode, OwnedArgs, Protocol, Random, commands};
use tenure_simulator::{Advice, Format, Policy, Question, Request, Sample, Trace, simulate};
use tenure_types::{EvictionPolicy, WallTime};

/// Shard whose commands are sampled.
struct Shard {
    image: Image,
    random: Random,
    millis: u64,
    sample: Option<Sample>,
}

impl Shard {
    fn new(policy: EvictionPolicy, memory_bytes: usize, seed: u64) -> Self {
        Self {
            image: Image::new(ImageOptions {
                seed,
                memory_bytes_max: Some(memory_bytes),
                policy,
                request_bytes_max: 8 << 20,
            }),
            random: Random::new(1),
            millis: 1_700_000_000_000,
            sample: None,
        }
    }

    fn begin_sample(&mut self, accesses_max: usize) {
        self.sample = Some(Sample::new(accesses_max));
        while self.take_batch() {}
    }

    /// Returns whether the scan of the stored keys continues.
    fn take_batch(&mut self) -> bool {
        let Some(sample) = &mut self.sample else { return false };
        let batch = self.image.take_sample(sample.rate(), true);
        let is_scanning = batch.is_scanning;
        sample.add(batch);
        is_scanning
    }

    /// Runs a command that takes two milliseconds. Returns whether it has missed a key.
    fn run(&mut self, words: &[&str]) -> bool {
        self.millis += 2;
        if self.millis.is_multiple_of(200) {
            self.take_batch();
        }
        let Self { image, random, .. } = self;
        let command = commands::all().find(|command| command.spec.name == words[0]).unwrap();
        image.begin_turn(WallTime::from_unix_millis(self.millis), Mode::Primary);
        image.forget_lookups();
        image.forget_stats();
        let args: OwnedArgs = words.iter().map(|word| word.as_bytes()).collect();
        if command.spec.flags.has(Flags::DENYOOM) && image.make_room(random, usize::MAX, None).is_err() {
            image.sample_refused(&command.spec, args.as_args());
            return false;
        }
        let mut reply = TextReply::new(Protocol::Resp2);
        (command.run)(&mut Call::new(args.as_args(), image, random, &mut reply)).unwrap();
        image.sample_command(&command.spec, args.as_args());
        image.take_effects();
        image.stats().misses > 0
    }

    /// Reads a key, and writes it back after a miss, with these options of SET.
    fn read(&mut self, key: &str, bytes: usize, options: &[&str]) {
        if self.run(&["strlen", key]) {
            self.run(&[&["set", key, &"v".repeat(bytes.saturating_sub(key.len()))], options].concat());
        }
    }

    fn replay(&mut self, requests: &[Request]) {
        for request in requests {
            self.read(&request.object.to_string(), request.bytes as usize, &[]);
        }
    }

    fn advise(mut self, other_memory_bytes: &[u64]) -> Advice {
        self.take_batch();
        let ImageOptions {
            policy,
            memory_bytes_max,
            ..
        } = *self.image.options();
        let question = Question {
            memory_bytes: memory_bytes_max.unwrap() as u64,
            policy: Policy::built_in(policy),
            other_policies: &Vec::from_iter(Policy::all_built_in(policy.is_volatile())),
            other_memory_bytes,
            has_worked: &|_| true,
        };
        Advice::of(&[self.sample.unwrap()], &question, |_, _| ())
    }
}

fn web_shop() -> Trace {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/traces/cache2k_web12.trace.zst");
    Trace::read(&path, Some(Format::Keys32)).unwrap()
}

/// Returns the largest difference to the full simulation of the trace's last requests, in points.
fn error_points(advice: &Advice, trace: &Trace, seconds: u64) -> f64 {
    let mut trace = trace.clone().stored();
    trace.micros_per_request = seconds * 1_000_000 / trace.requests.len() as u64;
    let full = |trace: &Trace| simulate(trace, &advice.report.cache_bytes, None, |_, _| ());
    let mut all = full(&trace);
    trace
        .requests
        .truncate((all.requests - advice.report.requests).try_into().unwrap());
    for (row, before) in all.rows.iter_mut().zip(full(&trace).rows) {
        row.misses
            .iter_mut()
            .zip(before.misses)
            .for_each(|(all, before)| *all -= before);
    }
    all.requests = advice.report.requests;
    let mut largest: f64 = 0.0;
    for row in &advice.report.rows {
        let expected = all.rows.iter().find(|other| other.policy == row.policy).unwrap();
        let (advised, expected) = (advice.report.miss_percents(row), all.miss_percents(expected));
        println!("{} {advised:.1?} instead of {expected:.1?}", row.policy);
        largest = advised
            .iter()
            .zip(expected)
            .fold(largest, |largest, (one, other)| largest.max((one - other).abs()));
    }
    largest
}

#[test]
fn a_sample_of_a_quarter_is_within_two_points_of_the_full_simulation() {
    let trace = web_shop();
    let mut shard = Shard::new(EvictionPolicy::AllKeysLru, 3 << 20, 1);
    shard.begin_sample(50_000);
    shard.replay(&trace.requests);
    let advice = shard.advise(&[1 << 20, 8 << 20]);
    assert_eq!(
        (advice.weight, advice.report.requests),
        (4, trace.requests.len() as u64)
    );
    assert!(error_points(&advice, &trace, 240) < 2.0);
}

#[test]
fn a_sample_of_a_full_shard_begins_with_its_keys() {
    let trace = web_shop();
    let (before, after) = trace.requests.split_at(trace.requests.len() - 20_000);
    let mut shard = Shard::new(EvictionPolicy::AllKeysLru, 6 << 20, 1);
    shard.replay(before);
    shard.begin_sample(100_000);
    shard.replay(after);
    let mut advice = shard.advise(&[2 << 20]);
    // The other policies would have kept other keys before the sample.
    advice.report.rows.truncate(1);
    assert!(error_points(&advice, &trace, 240) < 0.5);
}

#[test]
fn a_policy_that_resists_a_crawler_is_advised_with_less_memory() {
    let mut shard = Shard::new(EvictionPolicy::AllKeysLru, 10 << 20, 1);
    shard.begin_sample(100_000);
    let mut random = Random::new(1);
    for crawled in 0..10_000 {
        shard.read(&format!("page:{}", random.below(500)), 10_000, &[]);
        shard.read(&format!("crawled:{crawled}"), 10_000, &[]);
    }
    let advice = shard.advise(&[10 << 20]);
    assert!(
        advice.is_gain && advice.misses(advice.row) < advice.misses(0) * 90 / 100,
        "{advice:?}"
    );
    assert!(
        (5 << 20..=7 << 20).contains(&advice.enough_memory_bytes.unwrap()),
        "{advice:?}"
    );
}

#[test]
fn more_memory_is_not_advised_for_keys_that_expire_or_are_deleted_before_their_next_read() {
    for removal in ["expiry", "del", "flushall"] {
        let mut shard = Shard::new(EvictionPolicy::AllKeysLru, 100 << 10, 1);
        shard.begin_sample(100_000);
        for _ in 0..3 {
            let keys = || (0..500).map(|key: u32| key.to_string());
            let options: &[&str] = if removal == "expiry" { &["px", "1500"] } else { &[] };
            keys().for_each(|key| shard.read(&key, 1_000, options));
            if removal == "del" {
                let keys = Vec::from_iter(keys());
                shard.run(&Vec::from_iter(
                    ["del"].into_iter().chain(keys.iter().map(String::as_str)),
                ));
            } else if removal == "flushall" {
                shard.run(&["flushall"]);
            }
        }
        let advice = shard.advise(&[10 << 20]);
        assert_eq!(advice.report.rows[0].misses, [1_500, 1_500], "{removal}");
    }
}

#[test]
fn keys_without_an_expiry_stay_under_a_volatile_policy() {
    let mut shard = Shard::new(EvictionPolicy::VolatileLru, 8 << 20, 1);
    (0..500).for_each(|key| shard.read(&format!("kept:{key}"), 8_000, &[]));
    shard.begin_sample(100_000);
    (0..4_000).for_each(|key| shard.read(&format!("once:{key}"), 8_000, &["ex", "1000"]));
    (0..500).for_each(|key| shard.read(&format!("kept:{key}"), 8_000, &[]));
    let advice = shard.advise(&[]);
    assert_eq!(advice.report.cache_bytes[0], 6 << 20, "less would refuse writes");
    assert!(advice.enough_memory_bytes.unwrap() > 500 * 8_000);
    for row in &advice.report.rows {
        assert!(row.policy.starts_with("volatile-"));
        assert!(
            row.misses.iter().all(|misses| *misses == advice.measured_misses),
            "{row:?}"
        );
    }
}

#[test]
fn a_hot_key_that_never_exists_counts_the_same_whether_it_is_sampled_or_not() {
    for seed in 0..4 {
        let mut shard = Shard::new(EvictionPolicy::AllKeysLru, 10 << 20, seed);
        shard.begin_sample(3_000);
        for key in 0..2_000 {
            shard.run(&["strlen", "maintenance"]);
            shard.read(&(key % 1_000).to_string(), 100, &[]);
        }
        let advice = shard.advise(&[10 << 20]);
        assert!(advice.weight > 1);
        assert_eq!(advice.misses(0), 3_000);
    }
}

/// Reads 2,000 keys, some far more often than others, and writes each back by these commands. `$` stands for the key.
fn cache_aside(policy: EvictionPolicy, memory_bytes: usize, refill: &[&[&str]]) -> Advice {
    let (mut shard, mut random) = (Shard::new(policy, memory_bytes, 1), Random::new(1));
    shard.begin_sample(200_000);
    for _ in 0..10_000 {
        let keys = 1 << (4 + random.below(8));
        let key = random.below(keys).to_string();
        if shard.run(&["hget", &key, "a"]) {
            for words in refill {
                shard.run(&Vec::from_iter(
                    words.iter().map(|word| if *word == "$" { &key } else { *word }),
                ));
            }
        }
    }
    shard.advise(&[4 << 20])
}

#[test]
fn advice_comes_true_if_a_refill_takes_several_commands() {
    use EvictionPolicy as P;
    let value = &"v".repeat(4_000);
    let refill: [&[&str]; 4] = [
        &["del", "$"],
        &["hset", "$", "a", value],
        &["hset", "$", "b", "1"],
        &["expire", "$", "1000"],
    ];
    for (present, other) in [(P::VolatileLru, P::VolatileSieve), (P::AllKeysLru, P::AllKeysS3Fifo)] {
        let advice = cache_aside(present, 1 << 20, &refill);
        let row = advice.report.rows.iter().position(|row| row.policy == other.name());
        let (advised, real) = (
            advice.misses(row.unwrap()),
            cache_aside(other, 1 << 20, &refill).measured_misses,
        );
        assert!(advised.abs_diff(real) < 100, "{other}: {advised} instead of {real}");
    }
}

#[test]
fn a_full_shard_that_evicts_nothing_is_shown_the_gain_of_more_memory_and_never_advised_less() {
    let value = &"v".repeat(4_000);
    let refill: [&[&str]; 1] = [&["hset", "$", "a", value]];
    let advice = cache_aside(EvictionPolicy::NoEviction, 1 << 20, &refill);
    let real = cache_aside(EvictionPolicy::NoEviction, 4 << 20, &refill).measured_misses;
    let advised = advice.report.rows[0].misses[1];
    assert!(
        advice.is_full && advised.abs_diff(real) < 100,
        "{advised} instead of {real}"
    );
    assert_eq!(
        cache_aside(EvictionPolicy::NoEviction, 64 << 20, &refill).enough_memory_bytes,
        None
    );
}
