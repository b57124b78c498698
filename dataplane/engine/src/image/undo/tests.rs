//! Random changes of random data, rolled back or kept.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::types::Value;
use crate::{
    Aggregate, Applied, Combination, Effect, HashChange, ImageOptions, List, ListChange, ListEnd, MetadataChange, Mode,
    Operation, Random, Score, SetChange, SortedSetChange, StringChange,
};

const KEYS: usize = 8;

/// Returns the name of a key. Some are so long that a value that is inline under a short key is not inline under them.
fn key(number: usize) -> Vec<u8> {
    let length = if number.is_multiple_of(3) { 900 } else { 3 };
    format!("{}{number}", "k".repeat(length)).into_bytes()
}

fn database(number: usize) -> DatabaseNumber {
    DatabaseNumber::new(number as u64).unwrap()
}

/// Source of the choices of one change.
struct Dice(Random);

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        self.0.below(end)
    }

    fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    /// Returns a value that is mostly small, and sometimes about as long as the largest small one.
    fn value(&mut self) -> Vec<u8> {
        let length = match self.below(5) {
            0 => 900 + self.below(200),
            _ => self.below(20),
        };
        vec![self.one_of(b"abcdefghijklmnop"); length]
    }

    /// Returns names of fields or members that follow each other: one, a few, or enough for a large value.
    fn names(&mut self) -> Vec<[u8; 2]> {
        let (first, count) = (self.below(256), self.one_of(&[1, 3, 200, 255]));
        Vec::from_iter((first..first + count).map(|number| [b'f', number.to_le_bytes()[0]]))
    }
}

/// Makes the change that a seed stands for.
fn write(image: &mut Image, seed: u64) -> Applied {
    let mut dice = Dice(Random::new(seed));
    // The commands refuse to copy a key onto itself.
    let (first, further) = (dice.below(KEYS), 1 + dice.below(KEYS - 1));
    let (key, other, any) = (&key(first), &key((first + further) % KEYS), &key(dice.below(KEYS)));
    let (from, to, value, names) = (key, other, &dice.value(), dice.names());
    let names = Vec::from_iter(names.iter().map(|name| &name[..]));
    let at = WallTime::from_unix_millis(1_000 + dice.below(2_000) as u64);
    let (expires_at, count) = (dice.one_of(&[None, Some(at)]), dice.one_of(&[1, 20, 255]));
    let (name, code) = (&[dice.one_of(b"abc")], value);
    let (offset, score) = (dice.below(1_200) as u64, Score::new(dice.below(256) as f64).unwrap());
    let (operation, aggregate) = (Operation::Union, Aggregate::Sum);
    let effect = match dice.below(90) {
        0..4 => Effect::Set { key, value, expires_at },
        4..7 => Effect::change(key, StringChange::Append { suffix: value }),
        7..10 => Effect::change(key, StringChange::SetRange { offset, bytes: value }),
        10..12 => Effect::Remove { key },
        12..14 => Effect::ExpireAt { key, at },
        14 => Effect::Persist { key },
        15..18 => Effect::Rename { from, to },
        18..20 => Effect::Copy { from, to },
        20..26 => {
            let pairs = names.iter().map(|field| (*field, &value[..])).collect();
            Effect::change(key, HashChange::Set { pairs })
        }
        26..30 => Effect::change(key, HashChange::Remove { fields: names }),
        30..34 => {
            let (fields, at) = (names, expires_at);
            Effect::change(key, HashChange::SetExpiry { fields, at })
        }
        34..40 => {
            let elements = names.iter().map(|member| (score, *member)).collect();
            Effect::change(key, SortedSetChange::Add { elements })
        }
        40..43 => Effect::change(key, SortedSetChange::Remove { members: names }),
        43..46 => {
            let ranks = offset % 10..count;
            Effect::change(key, SortedSetChange::RemoveRange { ranks })
        }
        46..48 => {
            let (to, ranks) = (any, 0..offset % 256);
            Effect::StoreSortedSetRange { from, to, ranks }
        }
        48..50 => Effect::StoreSortedSets {
            to: any,
            combination: Combination { operation, aggregate },
            sources: vec![(score, key), (score, other)],
        },
        50..56 => Effect::change(key, SetChange::Add { members: names }),
        56..59 => Effect::change(key, SetChange::Remove { members: names }),
        59..62 => Effect::change(key, SetChange::RemoveRandom { count, seed }),
        62..65 => {
            let member = names[0];
            Effect::MoveMember { from, to, member }
        }
        65..67 => {
            let (to, sources) = (any, vec![&key[..], other]);
            Effect::StoreSets { to, operation, sources }
        }
        67 => Effect::Clear,
        68..70 => Effect::Metadata(MetadataChange::SetLibrary { name, code }),
        70 => Effect::Metadata(MetadataChange::RemoveLibrary { name }),
        71 => {
            let bytes_max = 1_500;
            Effect::Metadata(MetadataChange::StoreScript { name, code, bytes_max })
        }
        72..78 => return write_database(image, &mut dice),
        _ => return write_list(image, &mut dice),
    };
    image.write(effect).unwrap()
}

/// Makes a change of databases. Most keys are in the first one.
fn write_database(image: &mut Image, dice: &mut Dice) -> Applied {
    let (from, to, number) = (&key(dice.below(KEYS)), &key(dice.below(KEYS)), dice.below(3));
    let (one, other) = (database(number), database((number + 1 + dice.below(2)) % 3));
    let effect = match dice.below(17) {
        0..5 => {
            image.select(dice.one_of(&[DatabaseNumber::FIRST, one]));
            Effect::Tick
        }
        5..8 => Effect::Move {
            key: from,
            database: database(3 + dice.below(2)),
        },
        8..11 => {
            let database = database((usize::from(image.selected().get()) + 1 + dice.below(3)) % 4);
            Effect::CopyTo { from, to, database }
        }
        11 => {
            // Makes the database large, so that FLUSHDB removes all its keys at once.
            for number in 0..1_000_u32 {
                image.write(Effect::set(&number.to_le_bytes(), &[b'v'; 200])).unwrap();
            }
            Effect::Tick
        }
        12..14 => Effect::ClearDatabase,
        _ => Effect::SwapDatabases { one, other },
    };
    image.write(effect).unwrap()
}

/// Makes a change of a list. It affects few keys, so that lists become large, and small again.
fn write_list(image: &mut Image, dice: &mut Dice) -> Applied {
    let (key, to) = (&key(dice.below(3)), &key(dice.below(3)));
    let [end, put] = [(); 2].map(|()| dice.one_of(&[ListEnd::Left, ListEnd::Right]));
    let element = &vec![dice.one_of(b"aab"); dice.one_of(&[0, 5, 900, 9_000])][..];
    let (index, count) = (dice.below(20) as u64, dice.one_of(&[1, 3, 20]));
    let change = match dice.below(12) {
        0..4 => {
            let elements = (0..count).map(|_| element).collect();
            ListChange::Push { end, elements }
        }
        4..7 => ListChange::Pop { end, count },
        7 => ListChange::Insert { index, element },
        8 => ListChange::Set { index, element },
        9 => {
            let (from, count) = (end, index % 3);
            ListChange::RemoveEqual { from, count, element }
        }
        _ => {
            let (from, taken) = (key, end);
            return image.write(Effect::MoveElement { from, to, taken, put }).unwrap();
        }
    };
    image.write(Effect::change(key, change)).unwrap()
}

fn image() -> Image {
    let mut image = Image::new(ImageOptions::unlimited(7, 8 << 20));
    image.begin_turn(WallTime::from_unix_millis(500), Mode::Primary);
    image
}

/// Returns an image whose key `list` has these elements.
fn with_list(elements: Vec<&[u8]>) -> Image {
    let (mut image, end) = (image(), ListEnd::Right);
    let push = ListChange::Push { end, elements };
    image.write(Effect::change(b"list", push)).unwrap();
    image
}

/// Describes all keys in order: their values and encodings. The fields of a large hash are sorted, because their order is not fixed.
fn content(keyspace: &Keyspace) -> Vec<String> {
    let mut content = Vec::new();
    let mut see = |entry: &Entry| {
        let value = match entry.value() {
            ValueRef::String(bytes) => format!("{} {} {}", entry.is_small(), entry.string_capacity(), digest(bytes)),
            ValueRef::Hash(hash) => {
                let mut fields: Vec<_> = hash
                    .fields()
                    .map(|field| (field.name.to_vec(), digest(field.value), field.expires_at))
                    .collect();
                if !hash.is_small() {
                    fields.sort();
                }
                format!("{} {}", hash.encoding(), digest(format!("{fields:?}").as_bytes()))
            }
            ValueRef::SortedSet(set) => {
                let elements: Vec<_> = set.iter().collect();
                format!("{} {}", set.encoding(), digest(format!("{elements:?}").as_bytes()))
            }
            ValueRef::Stream(stream) => stream.digest().to_string(),
            ValueRef::List(list) => {
                let elements: Vec<_> = list.iter().map(digest).collect();
                format!("{} {}", list.encoding(), digest(format!("{elements:?}").as_bytes()))
            }
            ValueRef::Set(set) => {
                let members: Vec<_> = set.iter().collect();
                format!("{} {}", set.encoding(), digest(format!("{members:?}").as_bytes()))
            }
        };
        content.push(format!("{} {:?} {value}", digest(entry.key()), entry.expires_at()));
    };
    for database in keyspace.databases() {
        assert_eq!(database.scan(crate::Cursor::START, usize::MAX, &mut see), None);
    }
    assert_eq!(content.len(), keyspace.len());
    content.push(format!("{}", keyspace.digest()));
    assert_eq!(keyspace.memory_bytes(), keyspace.recount());
    content
}

fn digest(bytes: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(bytes)
}

/// State that a rollback must restore.
#[derive(Debug, PartialEq)]
struct Seen {
    content: Vec<String>,
    volatile: usize,
    metadata: (u64, usize),
    effects: u64,
    effects_database: DatabaseNumber,
    written: String,
}

fn seen(image: &Image) -> Seen {
    Seen {
        content: content(&image.keyspace),
        volatile: image.keyspace.volatile(),
        metadata: (image.metadata.digest(), image.metadata.memory_bytes()),
        effects: digest(&image.effects),
        effects_database: image.effects_database,
        written: format!("{:?}", image.written()),
    }
}

fn write_all(image: &mut Image, seeds: &[u64]) -> Vec<Applied> {
    seeds.iter().map(|seed| write(image, *seed)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn what_is_taken_back_leaves_no_trace(before in vec(any::<u64>(), 0..40), within in vec(any::<u64>(), 0..40), after in vec(any::<u64>(), 0..10)) {
        let mut image = image();
        write_all(&mut image, &before);
        let (expected, selected) = (seen(&image), image.selected());
        image.begin_undoable(usize::MAX);
        write_all(&mut image, &within);
        image.roll_back();
        image.select(selected);
        prop_assert_eq!(seen(&image), expected);
        // From here on the image behaves like one that was never changed.
        let mut twin = self::image();
        write_all(&mut twin, &before);
        prop_assert_eq!(write_all(&mut image, &after), write_all(&mut twin, &after));
        prop_assert_eq!(seen(&image), seen(&twin));
        prop_assert_eq!(image.next_expiry().is_some(), twin.next_expiry().is_some());
    }

    #[test]
    fn inner_changes_are_taken_back_alone_or_with_the_outer_ones(
        before in vec(any::<u64>(), 0..30),
        steps in vec((vec(any::<u64>(), 0..4), vec(any::<u64>(), 0..4), any::<bool>()), 1..12),
    ) {
        let mut image = image();
        write_all(&mut image, &before);
        let (expected, selected) = (seen(&image), image.selected());
        image.begin_undoable(usize::MAX);
        for (outer, inner, is_kept) in &steps {
            write_all(&mut image, outer);
            let (expected, selected) = (seen(&image), image.selected());
            image.begin_undoable(usize::MAX);
            write_all(&mut image, inner);
            if *is_kept {
                image.settle();
            } else {
                image.roll_back();
                image.select(selected);
                prop_assert_eq!(seen(&image), expected);
            }
        }
        image.roll_back();
        image.select(selected);
        prop_assert_eq!(seen(&image), expected);
    }

    #[test]
    fn what_is_kept_is_as_if_it_could_not_be_taken_back(before in vec(any::<u64>(), 0..40), within in vec(any::<u64>(), 0..40)) {
        let (mut image, mut twin) = (image(), image());
        write_all(&mut image, &before);
        write_all(&mut twin, &before);
        image.begin_undoable(usize::MAX);
        prop_assert_eq!(write_all(&mut image, &within), write_all(&mut twin, &within));
        image.settle();
        prop_assert_eq!(seen(&image).effects, seen(&twin).effects);
        let values = |image: &Image| content(&image.keyspace).iter().map(|line| without_capacity(line)).collect::<Vec<_>>();
        prop_assert_eq!(values(&image), values(&twin));
        image.roll_back();
        prop_assert_eq!(values(&image), values(&twin), "settled changes are not rolled back");
    }
}

/// Removes the capacity of a string from a description. A string that grew may have more than one that was just created.
fn without_capacity(line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let (key, value) = (words.first(), words.last());
    format!("{key:?} {value:?}")
}

#[test]
fn what_was_looked_up_stays_noted() {
    let mut image = image();
    image.forget_lookups();
    image.begin_undoable(usize::MAX);
    image.peek(b"a").unwrap();
    image.write(Effect::Remove { key: b"a" }).unwrap();
    image.roll_back();
    assert_eq!((image.lookups().keys.len(), image.written().keys.len()), (1, 0));
}

#[test]
fn a_large_value_is_moved_into_the_notes_and_never_copied() {
    let mut image = image();
    let large = vec![b'x'; 1 << 20];
    let pairs: Vec<Vec<u8>> = (0..2000_u32).map(|number| number.to_be_bytes().to_vec()).collect();
    let pairs = pairs.iter().map(|field| (&field[..], &field[..])).collect();
    image.write(Effect::set(b"string", &large)).unwrap();
    image.write(Effect::change(b"hash", HashChange::Set { pairs })).unwrap();
    let at = WallTime::from_unix_millis(800);
    image.write(Effect::ExpireAt { key: b"hash", at }).unwrap();
    let before = seen(&image);
    image.begin_undoable(usize::MAX);
    let (to, at) = (b"other", WallTime::from_unix_millis(900));
    for key in [b"string".as_slice(), b"hash"] {
        let effects = [
            Effect::ExpireAt { key, at },
            Effect::Rename { from: key, to },
            Effect::change(b"string", StringChange::Append { suffix: b"abc" }),
            Effect::set(to, b"small"),
            Effect::Remove { key },
        ];
        image.write_all(effects.into_iter()).unwrap();
    }
    assert!(image.undo_bytes() < 4096, "{}", image.undo_bytes());
    image.roll_back();
    assert_eq!(seen(&image), before);
}

#[test]
fn what_goes_of_a_large_list_is_moved_into_the_notes_and_counted() {
    let (mut image, key, end) = (with_list(vec![&vec![b'x'; 100_000]; 400]), b"list", ListEnd::Right);
    let before = seen(&image);
    image.begin_undoable(usize::MAX);
    let pop = |count| Effect::change(key, ListChange::Pop { end, count });
    image.write(pop(300)).unwrap();
    assert!(image.undo_bytes() > 30_000_000, "{}", image.undo_bytes());
    image.write(pop(100)).unwrap();
    image.roll_back();
    assert_eq!(seen(&image), before);
}

#[test]
fn notes_may_take_as_much_memory_as_the_data_had_and_the_excess() {
    let (mut image, key, end) = (with_list(vec![&vec![b'x'; 100_000]; 40]), b"list", ListEnd::Right);
    let bytes_max = image.memory_bytes() + 1_000_000;
    let admit = |image: &Image, count| image.admit_undo(key, |_: &List| std::iter::repeat_n(100_000, count));
    image.begin_undoable(1_000_000);
    assert_eq!(admit(&image, 40), Ok(()));
    image
        .write(Effect::change(key, ListChange::Pop { end, count: 30 }))
        .unwrap();
    assert_eq!(admit(&image, 40), Err(CommandError::UndoTooLarge { bytes_max }));
    assert_eq!(image.check_undo(), Ok(()));
}

/// Scripts of job queues remove single jobs from lists of millions.
#[test]
fn a_removal_of_equal_elements_copies_only_those_between_the_first_and_the_last() {
    let numbers: Vec<_> = (0..50_000_u32).map(|number| (number / 3).to_be_bytes()).collect();
    let mut image = with_list(numbers.iter().map(|number| &number[..]).collect());
    let (key, end) = (b"list", ListEnd::Right);
    let before = seen(&image);
    image.begin_undoable(0);
    for (index, from, count) in [
        (0, end, 0),
        (900, end, 2),
        (9_000, ListEnd::Left, 1),
        (49_999, ListEnd::Left, 5),
    ] {
        let element = &numbers[index];
        let change = ListChange::RemoveEqual { from, count, element };
        image.write(Effect::change(key, change)).unwrap();
    }
    assert!(image.undo_bytes() < 1024, "{}", image.undo_bytes());
    image.roll_back();
    assert_eq!(seen(&image), before);
}

#[test]
fn many_changes_of_one_small_value_are_noted_once() {
    let set = |image: &mut Image, value: &[u8]| {
        let pairs = vec![(b"f".as_slice(), value)];
        image.write(Effect::change(b"hash", HashChange::Set { pairs })).unwrap();
    };
    let mut image = image();
    set(&mut image, b"v");
    image.begin_undoable(usize::MAX);
    (0..10_000_u32).for_each(|number| set(&mut image, &number.to_be_bytes()));
    assert!(image.undo_bytes() < 1024, "{}", image.undo_bytes());
}

#[test]
fn notes_of_inner_changes_are_applied_to_the_state_that_they_have_left() {
    let (mut image, from, to) = (image(), b"from", b"to");
    image.write(Effect::set(from, &vec![0; 1 << 20])).unwrap();
    let expected = seen(&image);
    image.begin_undoable(usize::MAX);
    image.write(Effect::set(to, b"small")).unwrap();
    image.begin_undoable(usize::MAX);
    image.write(Effect::Rename { from, to }).unwrap();
    image.settle();
    // An outer note restores this key, but now it has the value of the other one.
    image.write(Effect::Remove { key: to }).unwrap();
    image.roll_back();
    assert_eq!(seen(&image), expected);
}
