//! Portions of a parent in a resharding: their sizes, and their limits.

use tenure_engine::{CommandError, Image, Random, Slots};

use crate::harness::Shard;

/// Hash tags of the lower and the upper half of the slots.
const LOW: &str = "{b}";
const HIGH: &str = "{a}";

fn halves() -> Vec<Slots> {
    vec![Slots::of([0..=8191]), Slots::of([8192..=16_383])]
}

fn measured(image: &mut Image) -> Vec<u64> {
    while image.count_portions(100) {}
    image.portions().iter().map(|portion| portion.bytes).collect()
}

/// Returns a shard with a megabyte in the lower half, whose halves may each grow by 100,000 bytes.
fn limited() -> Shard {
    let mut shard = Shard::new();
    shard.run_alone(&format!("SETRANGE {LOW} 1000000 x")).unwrap();
    shard.primary.set_portions(halves(), Vec::new());
    let limits = measured(&mut shard.primary)
        .iter()
        .map(|bytes| bytes + 100_000)
        .collect();
    shard.primary.set_portions(halves(), limits);
    shard
}

#[test]
fn the_sizes_are_exact_whatever_happens_while_the_keys_are_counted() {
    for seed in 0..50 {
        let (mut random, mut shard) = (Random::new(seed), Shard::new());
        let mut change = |shard: &mut Shard| {
            let (key, size) = (random.below(300), random.below(2000));
            let line = match random.below(200) {
                0 => "FLUSHALL".to_owned(),
                1 => "FLUSHDB".to_owned(),
                2 => "SWAPDB 0 1".to_owned(),
                3..10 => return drop(shard.run(&format!("SELECT {}", size % 2))),
                10..30 => format!("DEL {key}"),
                30..40 => format!("MOVE {key} 1"),
                40..70 => format!("RPUSH l{key} {size}"),
                _ => format!("SETRANGE {key} {size} x"),
            };
            let _ = shard.run_alone(&line);
        };
        (0..300).for_each(|_| change(&mut shard));
        shard.primary.set_portions(halves(), Vec::new());
        for step in 0..60 {
            shard.primary.begin_undoable(usize::MAX);
            change(&mut shard);
            shard.primary.count_portions(3);
            change(&mut shard);
            match step % 3 {
                0 => shard.primary.roll_back(),
                _ => shard.primary.settle(),
            }
        }
        let (image, kept) = (&mut shard.primary, &mut Vec::new());
        kept.extend(measured(image));
        image.set_portions(Vec::new(), Vec::new());
        image.set_portions(halves(), Vec::new());
        assert_eq!(*kept, measured(image), "seed {seed}");
        let sum = usize::try_from(kept.iter().sum::<u64>()).unwrap();
        assert!(sum.abs_diff(image.memory_bytes()) < 2000, "seed {seed}: {sum}");
    }
}

#[test]
fn a_portion_gets_no_room_from_what_is_deleted_in_another() {
    let mut shard = limited();
    shard.run_alone(&format!("DEL {LOW}")).unwrap();
    shard.run_alone(&format!("SETRANGE {HIGH}1 50000 x")).unwrap();
    let refused = shard.run_alone(&format!("SETRANGE {HIGH}2 60000 x"));
    assert_eq!(refused, Err(CommandError::OutOfMemory));
    shard.run_alone("FLUSHALL").unwrap();
    shard.run_alone(&format!("SETRANGE {HIGH}2 60000 x")).unwrap();
    shard.primary.set_portions(Vec::new(), Vec::new());
    shard.run_alone(&format!("SETRANGE {HIGH}3 900000 x")).unwrap();
}

#[test]
fn nothing_grows_before_the_keys_are_counted() {
    let mut shard = Shard::new();
    shard.run_alone("SET old 1").unwrap();
    shard.primary.set_portions(halves(), vec![1 << 20; 2]);
    assert_eq!(shard.primary.portions(), []);
    assert_eq!(shard.run_alone("SET new 1"), Err(CommandError::OutOfMemory));
    measured(&mut shard.primary);
    shard.run_alone("SET new 1").unwrap();
}

#[test]
fn what_an_undo_would_bring_back_still_counts() {
    let mut shard = limited();
    shard.primary.begin_undoable(usize::MAX);
    shard.run_alone(&format!("DEL {LOW}")).unwrap();
    assert!(measured(&mut shard.primary)[0] > 1_000_000 && shard.primary.lasting_bytes() > 1_000_000);
    shard.primary.settle();
    assert!(measured(&mut shard.primary)[0] < 1000 && shard.primary.lasting_bytes() < 10_000);
}

#[test]
fn a_limit_that_comes_during_a_script_holds_only_once_that_has_ended() {
    let mut shard = limited();
    let before = shard.primary.portions();
    shard.primary.set_portions(halves(), Vec::new());
    shard.primary.begin_undoable(usize::MAX);
    shard.run_alone(&format!("SETRANGE {HIGH} 900000 x")).unwrap();
    let limits = before.iter().filter_map(|portion| portion.bytes_max).collect();
    shard.primary.set_portions(halves(), limits);
    let high = shard.primary.portions()[1];
    assert_eq!((high.bytes, high.bytes_max), (before[1].bytes, None));
    shard.primary.roll_back();
    assert_eq!(shard.primary.portions()[1].bytes_max, before[1].bytes_max);
}
