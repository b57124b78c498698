//! Comparison of sets with a `BTreeSet` under random changes, where a failure prints the seed; encodings, memory and draws.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::Operation;
use crate::collections::memory::class_bytes;

type Model = BTreeSet<Vec<u8>>;
type OfTwo = fn(&Model, &Model) -> Model;

fn set_of<M: AsRef<[u8]>>(members: impl IntoIterator<Item = M>) -> Set {
    let members = members.into_iter();
    members.map(|member| Cow::Owned(member.as_ref().to_vec())).collect()
}

fn numbers(count: i64) -> impl Iterator<Item = String> {
    (0..count).map(|number| number.to_string())
}

fn owned(members: Vec<Cow<'_, [u8]>>) -> Vec<Vec<u8>> {
    members.into_iter().map(Cow::into_owned).collect()
}

/// Returns a member: mostly integers of all sizes. One in `text` is not an integer, and rarely one is long.
fn member(random: &mut Random, members: usize, text: usize) -> Vec<u8> {
    let number = random.below(members) as i64 - 20;
    let number = number * [1, 1, 1, 300, 100_000, 10_000_000_000][random.below(6)];
    match random.below(text) {
        0 => format!("{number} ").into_bytes(),
        1 if random.below(300) == 0 => vec![b'x'; 65],
        _ => number.to_string().into_bytes(),
    }
}

fn check(set: &Set, model: &Model, random: &mut Random) {
    assert_eq!(set.len(), model.len());
    assert_eq!(set.memory_bytes(), set.recount());
    let order = owned(set.iter().collect());
    assert_eq!(order.len(), model.len());
    assert_eq!(&order.iter().cloned().collect::<Model>(), model);
    for _ in 0..20.min(order.len()) {
        let place = random.below(order.len());
        assert_eq!(set.at(place).as_deref(), Some(&order[place][..]));
        assert!(set.contains(&order[place]));
    }
    assert_eq!(set.at(order.len()), None);
    let (mut seen, mut next) = (Model::new(), Some(Cursor::START));
    while let Some(cursor) = next {
        next = set.scan(cursor, 10, |member| {
            assert!(seen.insert(member.to_vec()), "seen twice");
        });
    }
    assert_eq!(&seen, model);
}

/// The set grows and shrinks alternately, so that it changes from one form to the next.
#[test]
fn a_set_holds_what_a_btreeset_holds() {
    for seed in 0..12 {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let members = [20, 140, 600, 5_000][random.below(4)];
        let text = [2, 50, 1_000_000][random.below(3)];
        let (mut set, mut model) = (Set::default(), Model::new());
        for round in 0..12 {
            let grows = round % 3 != 2;
            for _ in 0..random.below(members) {
                let member = member(&mut random, members, text);
                if random.below(10) < if grows { 8 } else { 1 } {
                    assert_eq!(set.add(&member), model.insert(member));
                } else {
                    assert_eq!(set.remove(&member), model.remove(&member));
                }
            }
            let (count, seed) = (random.below(members / 4), random.next());
            let drawn = owned(set.drawn(count, seed));
            assert_eq!(drawn.len(), count.min(model.len()));
            assert_eq!(set.remove_drawn(count, seed), drawn.len());
            assert!(
                drawn.iter().all(|member| model.remove(member)),
                "each was a member, once"
            );
            check(&set, &model, &mut random);
            check(&set.clone(), &model, &mut random);
        }
        assert_eq!(set.remove_drawn(usize::MAX, 1), model.len());
        check(&set, &Model::new(), &mut random);
    }
}

/// Encodings of redis 7.2 with its default options.
#[test]
fn it_is_kept_as_numbers_or_packed_while_it_is_small() {
    let text = |len: usize| "x".repeat(len);
    let cases = [
        (set_of(numbers(512)), "intset"),
        (set_of(numbers(513)), "hashtable"),
        (set_of(["007"]), "listpack"),
        (set_of(["9223372036854775808"]), "listpack"),
        (set_of(numbers(127).chain([text(64)])), "listpack"),
        (set_of(numbers(128).chain([text(1)])), "hashtable"),
        (set_of(numbers(127).chain([text(65)])), "hashtable"),
        (set_of([text(1)].into_iter().chain(numbers(127))), "listpack"),
        (set_of([text(1)].into_iter().chain(numbers(128))), "hashtable"),
        (set_of([text(65)]), "hashtable"),
    ];
    for (number, (set, encoding)) in cases.into_iter().enumerate() {
        assert_eq!(set.encoding(), encoding, "case {number}");
    }
    let mut set = set_of([text(65)]);
    set.add(b"1");
    set.remove(text(65).as_bytes());
    assert_eq!(set.encoding(), "hashtable", "a large set stays large");
}

#[test]
fn numbers_come_from_the_least_on_and_others_as_they_came() {
    let shown = |members: &[&str]| owned(set_of(members).iter().collect()).concat();
    assert_eq!(shown(&["70000", "-3", "5", "-70000", "300"]), b"-70000-3530070000");
    assert_eq!(shown(&["c", "5", "a", "-3"]), b"c5a-3");
    assert_eq!(shown(&["5", "-3", "a", "1"]), b"-35a1");
}

/// An intset has 8 bytes before its numbers.
#[test]
fn numbers_take_no_more_bytes_than_in_an_intset() {
    for (largest, width) in [(1_000, 2), (32_768, 4), (-32_769, 4), (1 << 31, 8), (i64::MIN, 8)] {
        for count in [1, 10, 300_usize] {
            let members = numbers(count as i64 - 1).chain([largest.to_string()]);
            let (ours, theirs) = (set_of(members).memory_bytes(), class_bytes(8 + count * width));
            assert!(ours <= theirs, "{count} up to {largest}: {ours} bytes, not {theirs}");
        }
    }
}

/// Measured by `INFO memory` of redis 7.0.15: 100,000 members of 16 bytes.
#[test]
fn it_takes_no_more_memory_than_in_redis() {
    let set = set_of((0..100_000).map(|number| format!("member:{number:09}")));
    let per_member = set.memory_bytes() / 100_000;
    println!("{per_member} bytes for each member");
    assert!(per_member <= 80, "{per_member}");
}

/// A replica that has read the set from a snapshot may store it in another form than the primary.
#[test]
fn a_draw_takes_the_same_members_however_they_are_kept() {
    let words = numbers(100).map(|number| format!("word {number}"));
    for small in [set_of(numbers(300)), set_of(words)] {
        assert!(small.is_small());
        let mut large = Set::new_large();
        small.iter().for_each(|member| assert!(large.add(&member)));
        for number in 0..50_usize {
            let (count, seed) = (1 + number * 7 % 100, number as u64);
            assert_eq!(small.drawn(count, seed), large.drawn(count, seed));
            let (mut small, mut large) = (small.clone(), large.clone());
            assert_eq!(small.remove_drawn(count, seed), large.remove_drawn(count, seed));
            let left = [small, large].map(|set| owned(set.iter().collect()).into_iter().collect::<Model>());
            assert_eq!(left[0], left[1]);
        }
    }
}

/// The log contains such draws. If this test fails, reading it again removes other members.
#[test]
fn what_a_seed_draws_never_changes() {
    let drawn = |members: &[&str], count, seed| owned(set_of(members).drawn(count, seed)).concat();
    let digits = ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"];
    assert_eq!(drawn(&digits, 4, 42), b"0986");
    assert_eq!(drawn(&["a", "b", "c", "d", "e", "f"], 3, 7), b"fde");
    assert_eq!(ranks_drawn(1_000, 5, 7), [388, 16, 898, 582, 452]);
    assert_eq!(ranks_drawn(100, 8, 7), [1, 26, 31, 36, 43, 44, 71, 84]);
    // Results of the C library. The algorithm has a separate branch for each of these lengths, and an implementation for each kind of
    // processor.
    for (len, hash) in [
        (0, 0x2d06_8005_38d3_94c2),
        (3, 0x5f42_99fc_161c_9cbb),
        (8, 0x3a1c_2d7c_85af_88f8),
        (16, 0x8355_e3a6_f617_70db),
        (128, 0x85c6_174c_7ff4_c46b),
        (240, 0x375a_384d_957f_e865),
        (5_000, 0x1b74_bda2_c82a_8c7a),
    ] {
        let member: Vec<u8> = (0..len).map(|place: usize| place.to_le_bytes()[0]).collect();
        assert_eq!(hash_of(&member), hash, "{len} bytes");
    }
}

#[test]
fn a_draw_of_nearly_all_takes_each_once_and_leaves_the_others() {
    for (len, count) in [(1_000, 999), (1_000, 500), (1_000, 15), (1_000, 14), (1, 1), (16, 0)] {
        let mut ranks = ranks_drawn(len, count, 3);
        ranks.sort_unstable();
        ranks.dedup();
        assert_eq!(ranks.len(), count, "of {len}");
        assert!(ranks.iter().all(|rank| *rank < len));
    }
}

#[test]
fn each_member_is_drawn_as_often_as_any_other() {
    let (set, mut random) = (set_of(numbers(600)), Random::new(5));
    assert!(!set.is_small());
    let mut counts = BTreeMap::<_, usize>::new();
    for _ in 0..2_000 {
        for member in set.drawn(30, random.next()) {
            *counts.entry(member).or_default() += 1;
        }
    }
    // 100 are expected of each; their standard deviation is below 10.
    assert_eq!(counts.len(), 600);
    assert!(counts.values().all(|count| (50..150).contains(count)), "{counts:?}");
}

#[test]
fn sets_are_put_together_as_btreesets_are() {
    let mut random = Random::new(9);
    for _ in 0..200 {
        let sets: Vec<Option<Set>> = (0..1 + random.below(3))
            .map(|_| {
                let (len, text) = (random.below(200), [2, 50][random.below(2)]);
                let members: Vec<_> = (0..len).map(|_| member(&mut random, 150, text)).collect();
                Some(set_of(members)).filter(|set| !set.is_empty())
            })
            .collect();
        let models: Vec<Model> = sets
            .iter()
            .map(|set| set.iter().flat_map(Set::iter).map(Cow::into_owned).collect())
            .collect();
        let sets: Vec<Option<&Set>> = sets.iter().map(Option::as_ref).collect();
        let combined = |operation| owned(Set::combined(operation, &sets).collect());
        let expected: [(Operation, OfTwo); 3] = [
            (Operation::Union, |one, other| one | other),
            (Operation::Intersection, |one, other| one & other),
            (Operation::Difference, |one, other| one - other),
        ];
        for (operation, of_two) in expected {
            let expected = models.iter().cloned().reduce(|one, other| of_two(&one, &other));
            let (combined, expected) = (combined(operation), expected.unwrap());
            assert_eq!(combined.len(), expected.len(), "{operation:?}: each once");
            assert_eq!(combined.into_iter().collect::<Model>(), expected, "{operation:?}");
        }
    }
}
