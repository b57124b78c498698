//! Comparison of lists with a `Vec` under random changes. A failure prints the seed.

use super::*;
use crate::Random;

type Model = Vec<Vec<u8>>;

/// Returns an element: mostly short, some of them equal, and rarely one that is too long to share a chunk.
fn element(random: &mut Random) -> Vec<u8> {
    let below = [2, 4, 20, 20, 20, 130, 300, 3_000][random.below(8)];
    let len = if random.below(300) == 0 { 20_000 } else { 0 };
    vec![b'a' + random.next().to_le_bytes()[0] % 3; len + random.below(below)]
}

fn some_end(random: &mut Random) -> ListEnd {
    [ListEnd::Left, ListEnd::Right][random.below(2)]
}

fn some_places(random: &mut Random, len: usize) -> Range<usize> {
    let start = random.below(len + 1);
    let count = [1, 5, len / 3 + 1][random.below(3)];
    start..(start + count).min(len)
}

fn check(list: &List, model: &[Vec<u8>], random: &mut Random) {
    assert_eq!(list.len(), model.len());
    assert_eq!(list.memory_bytes(), list.recount());
    assert!(list.iter().eq(model.iter().map(Vec::as_slice)));
    let bytes: usize = model.iter().map(|element| element.len() + 2).sum();
    assert!(
        list.is_small() || bytes > 7_000,
        "{bytes} bytes are stored as a large list"
    );
    let places = some_places(random, model.len());
    let backwards = model[places.clone()].iter().rev().map(Vec::as_slice);
    assert!(list.range(places).rev().eq(backwards));
    for _ in 0..20.min(model.len()) {
        let place = random.below(model.len());
        assert_eq!(list.get(place), Some(model[place].as_slice()));
    }
    assert_eq!(list.get(model.len()), None);
}

/// Simple implementation of [`List::remove_equal`].
fn remove_equal(model: &mut Model, element: &[u8], from: ListEnd, max: usize) -> usize {
    let equal = (0..model.len()).filter(|place| model[*place] == element);
    let equal: Vec<_> = equal.collect();
    let gone = &equal[from.places(max, equal.len())];
    gone.iter().rev().for_each(|place| drop(model.remove(*place)));
    gone.len()
}

fn change(list: &mut List, model: &mut Model, grows: bool, random: &mut Random) {
    let element = element(random);
    match random.below(if grows { 12 } else { 24 }) {
        0..4 => {
            let end = some_end(random);
            list.push(end, &element);
            model.insert(end.places(0, model.len()).start, element);
        }
        4..12 => {
            let place = random.below(model.len() + 1);
            list.insert(place, &element);
            model.insert(place, element);
        }
        12..18 => {
            let places = some_places(random, model.len());
            list.remove(places.clone());
            model.drain(places);
        }
        18..22 => {
            // Moves elements to another index.
            let places = some_places(random, model.len());
            let taken = list.take(places.clone());
            let gone: Model = model.drain(places).collect();
            assert!(taken.iter().eq(gone.iter().map(Vec::as_slice)));
            assert_eq!(taken.memory_bytes(), taken.recount());
            let place = random.below(model.len() + 1);
            list.put(place, taken);
            model.splice(place..place, gone);
        }
        _ => {
            let (end, max) = (some_end(random), [1, 30, usize::MAX][random.below(3)]);
            let expected = remove_equal(model, &element, end, max);
            assert_eq!(list.remove_equal(&element, end, max), expected);
        }
    }
}

/// The list grows and shrinks alternately, so that it changes between small and large, and chunks are split and joined.
#[test]
fn a_list_holds_what_a_vec_holds() {
    for seed in 0..8 {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let (mut list, mut model) = (List::default(), Model::new());
        for round in 0..20 {
            for _ in 0..[10, 100, 600][random.below(3)] {
                change(&mut list, &mut model, round % 4 != 3, &mut random);
            }
            check(&list, &model, &mut random);
            check(&list.clone(), &model, &mut random);
        }
        list.remove(0..usize::MAX);
        check(&list, &[], &mut random);
    }
}

/// Each element fills a chunk, so a few thousand fill several groups.
#[test]
fn groups_that_fill_and_empty_leave_the_order_as_it_was() {
    let element = |number: u32| {
        let mut element = vec![0; 8_200];
        element[..4].copy_from_slice(&number.to_le_bytes());
        element
    };
    for end in [ListEnd::Left, ListEnd::Right] {
        let mut random = Random::new(7);
        let (mut list, mut model) = (List::default(), Model::new());
        for number in 0..1_500 {
            let place = match number {
                0..1_000 => end.places(0, model.len()).start,
                _ => random.below(model.len()),
            };
            list.insert(place, &element(number));
            model.insert(place, element(number));
        }
        check(&list, &model, &mut random);
        while model.len() > 100 {
            let places = some_places(&mut random, model.len());
            list.remove(places.clone());
            model.drain(places);
        }
        check(&list, &model, &mut random);
    }
}

#[test]
fn which_of_both_a_list_is_follows_from_its_elements() {
    let mut list = List::default();
    // Each element takes ten bytes.
    for _ in 0..819 {
        list.push(ListEnd::Right, b"elements");
    }
    assert_eq!(list.encoding(), "listpack");
    list.push(ListEnd::Left, b"elements");
    assert_eq!(list.encoding(), "quicklist");
    list.remove(400..401);
    assert_eq!(list.encoding(), "listpack");
    list.remove(0..818);
    list.push(ListEnd::Left, &[b'x'; 9_000]);
    assert_eq!(list.encoding(), "quicklist");
    assert_eq!(list.remove_equal(&[b'x'; 9_000], ListEnd::Left, 1), 1);
    assert_eq!((list.encoding(), list.len()), ("listpack", 1));
}

#[test]
fn memory_is_given_back_when_elements_go() {
    let mut list = List::default();
    for number in 0..50_000 {
        list.push(ListEnd::Right, format!("element {number}").as_bytes());
    }
    let full = list.memory_bytes();
    // Every tenth element stays, so that no chunk becomes empty at once.
    for place in 0..5_000 {
        list.remove(place + 1..place + 10);
    }
    assert_eq!((list.len(), list.memory_bytes()), (5_000, list.recount()));
    assert!(
        list.memory_bytes() < full / 4,
        "{} of {full} are left",
        list.memory_bytes()
    );
}

/// At first each short element is in a chunk of its own, which takes many times its size.
#[test]
fn short_elements_come_together_once_the_long_ones_between_them_are_gone() {
    let (mut list, long) = (List::default(), [b'x'; 9_000]);
    for number in 0..2_000_u32 {
        list.push(ListEnd::Right, &number.to_le_bytes());
        list.push(ListEnd::Right, &long);
    }
    assert_eq!(list.remove_equal(&long, ListEnd::Right, 1_000), 1_000);
    assert_eq!(list.remove_equal(&long, ListEnd::Left, 1_000), 1_000);
    let expected: Vec<_> = (0..2_000_u32).map(u32::to_le_bytes).collect();
    assert!(list.iter().eq(expected.iter().map(<[u8; 4]>::as_slice)));
    assert_eq!(list.memory_bytes(), list.recount());
    assert!(list.memory_bytes() < 30_000, "{}", list.memory_bytes());
}

/// Measured by `INFO memory` of redis 7.0.15: 100,000 elements of 16 bytes in one list take 18.9 bytes each.
#[test]
fn it_takes_no_more_memory_than_in_redis() {
    let mut list = List::default();
    for number in 0..100_000 {
        list.push(ListEnd::Right, format!("member:{number:09}").as_bytes());
    }
    println!("{} bytes", list.memory_bytes());
    assert!(list.memory_bytes() <= 1_890_000, "{}", list.memory_bytes());
}
