//! Eviction of keys when memory is full.

use tenure_engine::{CommandError, Effect, Effects, Image, ImageOptions, Mode, Random};
use tenure_types::{EvictionPolicy, WallTime};

use crate::harness::{START_MILLIS, Shard, options};

const KEYS: u64 = 2_000;

fn at(seconds: u64) -> WallTime {
    WallTime::from_unix_millis(START_MILLIS + seconds * 1_000)
}

/// Creates an image whose nth key was written in the nth second. Every second key has an expiry: the later a key was written, the earlier
/// it expires.
fn with_policy(policy: EvictionPolicy) -> Image {
    let mut image = Image::new(options());
    image.set_limits(None, policy);
    for number in 0..KEYS {
        image.begin_turn(at(number), Mode::Primary);
        image
            .write(Effect::Set {
                key: key(number).as_bytes(),
                value: &[b'v'; 100],
                expires_at: (number % 2 == 0).then(|| at(1_000_000 - number)),
            })
            .unwrap();
    }
    image.take_effects();
    image.forget_stats();
    image
}

fn key(number: u64) -> String {
    format!("key {number}")
}

/// Halves the memory limit. Returns the keys that are left.
fn halve(image: &mut Image) -> Vec<u64> {
    let max = image.memory_bytes() / 2;
    let policy = image.options().policy;
    image.set_limits(Some(max), policy);
    let mut random = Random::new(1);
    while image.is_over_limit() {
        image.make_room(&mut random, 7, None).unwrap();
        assert!(Effects::of(&image.take_effects()).count() <= 7);
    }
    left(image)
}

fn left(image: &mut Image) -> Vec<u64> {
    (0..KEYS)
        .filter(|number| image.peek(key(*number).as_bytes()).unwrap().is_some())
        .collect()
}

fn mean(numbers: &[u64]) -> u64 {
    numbers.iter().sum::<u64>() / u64::try_from(numbers.len()).unwrap()
}

#[test]
fn without_eviction_a_full_shard_refuses_and_keeps_everything() {
    let mut image = with_policy(EvictionPolicy::NoEviction);
    image.set_limits(Some(1_000), EvictionPolicy::NoEviction);
    let refused = image.make_room(&mut Random::new(1), 10, None);
    assert_eq!(refused, Err(CommandError::OutOfMemory));
    assert_eq!(left(&mut image).len(), 2_000);
    image.set_limits(None, EvictionPolicy::NoEviction);
    assert_eq!(image.make_room(&mut Random::new(1), 10, None), Ok(()));
}

/// As within a transaction, nothing is evicted before the commands.
#[test]
fn no_command_takes_far_more_than_the_shard_may_have() {
    let oom = "(error) OOM command not allowed when used memory > 'maxmemory'.";
    for policy in [EvictionPolicy::NoEviction, EvictionPolicy::AllKeysLru] {
        let mut shard = Shard::with(ImageOptions {
            memory_bytes_max: Some(1 << 20),
            policy,
            ..options()
        });
        shard.check(&[
            ("SETRANGE big 536870911 x", oom),
            ("SETRANGE big 300000 x", "(integer) 300001"),
        ]);
        let copied = (0..100).take_while(|number| shard.run(&format!("COPY big {number}")) == "(integer) 1");
        assert!((2..7).contains(&copied.count()), "{policy}");
        let suffix = "x".repeat(400_000);
        let appended = (0..100).take_while(|_| shard.run(&format!("APPEND big {suffix}")) != oom);
        assert!(appended.count() < 3, "{policy}");
        assert!(shard.primary.memory_bytes() <= 5 << 19, "{policy}");
    }
}

/// A few members may take as much memory as all others.
#[test]
fn sets_are_put_together_only_where_there_is_room_for_what_comes() {
    let oom = "(error) OOM command not allowed when used memory > 'maxmemory'.";
    let mut shard = Shard::with(ImageOptions {
        memory_bytes_max: Some(1 << 20),
        ..options()
    });
    let long = "x".repeat(900_000);
    shard.run(&format!("SADD s {long} a"));
    shard.run("SADD few a b");
    shard.check(&[
        ("SUNIONSTORE one s few", "(integer) 3"),
        ("SUNIONSTORE other s few", oom),
        ("SDIFFSTORE other s few", oom),
        ("ZUNIONSTORE other 2 s few", oom),
        ("SINTERSTORE other s few", "(integer) 1"),
    ]);
}

#[test]
fn each_eviction_is_logged_and_counted() {
    let mut image = with_policy(EvictionPolicy::AllKeysLru);
    image.set_limits(Some(1_000), EvictionPolicy::AllKeysLru);
    image.make_room(&mut Random::new(1), 10, None).unwrap();
    assert_eq!(Effects::of(&image.take_effects()).count(), 10);
    assert_eq!(image.stats().evicted, 10);
    assert_eq!(image.keyspace().len(), 1_990);
}

#[test]
fn only_a_primary_evicts() {
    let mut image = with_policy(EvictionPolicy::AllKeysLru);
    image.set_limits(Some(1_000), EvictionPolicy::AllKeysLru);
    image.begin_turn(at(KEYS), Mode::Replica);
    assert_eq!(image.make_room(&mut Random::new(1), 10, None), Ok(()));
    image.begin_turn(at(KEYS), Mode::Starved);
    assert_eq!(
        image.make_room(&mut Random::new(1), 10, None),
        Err(CommandError::OutOfMemory)
    );
    assert_eq!(image.keyspace().len(), 2_000);
}

#[test]
fn the_keys_that_were_not_used_for_the_longest_time_go() {
    let mut image = with_policy(EvictionPolicy::AllKeysLru);
    for number in 0..200 {
        assert!(image.string(key(number).as_bytes()).unwrap().is_some());
    }
    // A lookup by `peek` is not an access.
    for number in 200..400 {
        assert!(image.peek(key(number).as_bytes()).unwrap().is_some());
    }
    let left = halve(&mut image);
    let count = |range: std::ops::Range<u64>| left.iter().filter(|number| range.contains(number)).count();
    assert!(count(0..200) >= 190, "{}", count(0..200));
    assert!(count(200..400) <= 20, "{}", count(200..400));
    assert!(count(1_800..2_000) >= 190, "{}", count(1_800..2_000));
}

#[test]
fn the_keys_that_are_used_least_often_go() {
    let mut image = with_policy(EvictionPolicy::AllKeysLfu);
    for round in 0..50 {
        image.begin_turn(at(KEYS + round), Mode::Primary);
        for number in 0..200 {
            assert!(image.string(key(number).as_bytes()).unwrap().is_some());
        }
    }
    let frequency = image.frequency(key(1).as_bytes());
    assert!(frequency >= 5, "{frequency}");
    let left = halve(&mut image);
    let of_the_used = left.iter().filter(|number| **number < 200).count();
    assert!(of_the_used >= 190, "{of_the_used}");
}

#[test]
fn keys_without_expiry_are_spared_if_the_policy_says_so() {
    for policy in EvictionPolicy::ALL.into_iter().filter(|policy| policy.is_volatile()) {
        let mut image = with_policy(policy);
        image.set_limits(Some(1_000), policy);
        let mut random = Random::new(1);
        while image.make_room(&mut random, 50, None) == Ok(()) {}
        let left = left(&mut image);
        assert_eq!(left.len(), 1_000, "{policy}");
        assert!(left.iter().all(|number| number % 2 == 1), "{policy}");
        assert_eq!(image.keyspace().volatile(), 0);
    }
}

#[test]
fn of_the_keys_with_expiry_those_that_expire_soonest_go() {
    let mut image = with_policy(EvictionPolicy::VolatileTtl);
    let max = image.memory_bytes() / 4 * 3;
    image.set_limits(Some(max), EvictionPolicy::VolatileTtl);
    let mut random = Random::new(1);
    while image.is_over_limit() {
        image.make_room(&mut random, 10, None).unwrap();
    }
    let volatile: Vec<_> = left(&mut image).into_iter().filter(|number| number % 2 == 0).collect();
    // The later a key was written, the sooner it expires.
    assert!(mean(&volatile) < 600, "{}", mean(&volatile));
}

#[test]
fn queue_policies_spare_the_keys_that_are_used() {
    for policy in [EvictionPolicy::AllKeysSieve, EvictionPolicy::AllKeysS3Fifo] {
        let mut image = with_policy(policy);
        for _ in 0..3 {
            for number in 0..200 {
                image.forget_lookups();
                assert!(image.string(key(number).as_bytes()).unwrap().is_some());
            }
        }
        let left = halve(&mut image);
        assert_eq!(left.iter().filter(|number| **number < 200).count(), 200, "{policy}");
        // The others are evicted in the order in which they were written.
        assert!(mean(&left[200..]) > 1_200, "{policy}: {}", mean(&left[200..]));
    }
}

#[test]
fn the_size_aware_policy_evicts_what_takes_much_memory_for_few_uses() {
    let mut image = with_policy(EvictionPolicy::AllKeysGdsf);
    let large = |number: u64| format!("large {number}");
    for number in 0..100 {
        image
            .write(Effect::set(large(number).as_bytes(), &[b'v'; 2_000]))
            .unwrap();
    }
    let max = image.memory_bytes() - 150_000;
    image.set_limits(Some(max), EvictionPolicy::AllKeysGdsf);
    while image.is_over_limit() {
        image
            .make_room(&mut Random::new(image.stats().evicted), 1, None)
            .unwrap();
    }
    let left = (0..100).filter(|number| image.peek(large(*number).as_bytes()).unwrap().is_some());
    assert!(left.count() < 50);
    assert!(image.stats().evicted < 150, "{}", image.stats().evicted);
}

#[test]
fn a_policy_can_change_while_keys_are_evicted() {
    let mut image = with_policy(EvictionPolicy::AllKeysLru);
    let max = image.memory_bytes();
    let mut random = Random::new(1);
    for (round, policy) in EvictionPolicy::ALL.into_iter().cycle().skip(1).take(30).enumerate() {
        if policy == EvictionPolicy::NoEviction {
            continue;
        }
        image.set_limits(Some(max - 5_000 * round), policy);
        while image.is_over_limit() {
            image.make_room(&mut random, 1, None).unwrap();
        }
    }
    assert!(image.keyspace().len() < 1_200);
}

#[test]
fn keys_in_use_stay_while_the_queues_of_a_new_policy_fill() {
    for policy in [
        EvictionPolicy::AllKeysSieve,
        EvictionPolicy::AllKeysS3Fifo,
        EvictionPolicy::AllKeysGdsf,
    ] {
        let mut image = with_policy(EvictionPolicy::AllKeysLru);
        image.set_limits(Some(1), policy);
        let mut random = Random::new(1);
        for turn in 0..3 {
            image.begin_turn(at(KEYS + turn), Mode::Primary);
            (1_900..KEYS).for_each(|number| _ = image.entry(key(number).as_bytes()).unwrap());
            image.make_room(&mut random, 400, None).unwrap();
        }
        let in_use = left(&mut image).into_iter().filter(|number| *number >= 1_900).count();
        assert!(in_use >= 80, "{policy}: {in_use}");
    }
}

#[test]
fn chance_takes_all_alike() {
    let mut image = with_policy(EvictionPolicy::AllKeysRandom);
    let left = halve(&mut image);
    assert!((930..=1_070).contains(&mean(&left)), "{}", mean(&left));
}

#[test]
fn idle_time_is_that_since_the_last_access() {
    let mut image = with_policy(EvictionPolicy::AllKeysLru);
    image.begin_turn(at(KEYS + 10), Mode::Primary);
    assert_eq!(image.idle(key(7).as_bytes()).as_secs(), KEYS + 3);
    image.entry(key(7).as_bytes()).unwrap();
    assert_eq!(image.idle(key(7).as_bytes()).as_secs(), 0);
}
