//! Random changes of random data, rolled back or kept.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proptest::collection::vec;
use proptest::prelude::*;
use tenure_types::EvictionPolicy;

use super::*;
use crate::types::Value;
use crate::{
    Aggregate, Applied, Combination, Effect, HashChange, ImageOptions, List, ListChange, ListEnd, MetadataChange, Mode,
    Operation, Score, SetChange, SortedSetChange, StringChange,
};

/// Change with owned data.
#[derive(Debug, Clone)]
enum Change {
    Set(u8, usize, Option<u64>),
    Append(u8, usize),
    SetRange(u8, u64, usize),
    Remove(u8),
    ExpireAt(u8, u64),
    Persist(u8),
    Rename(u8, u8),
    Copy(u8, u8),
    HashSet(u8, u8, u8, usize),
    HashRemove(u8, u8, u8),
    HashExpire(u8, u8, u8, Option<u64>),
    MembersAdd(u8, u8, u8, i8),
    MembersRemove(u8, u8, u8),
    RanksRemove(u8, u8, u8),
    RanksStore(u8, u8, u8),
    Combine(u8, [u8; 2]),
    ListPush(u8, ListEnd, u8, usize),
    ListPop(u8, ListEnd, u8),
    ListMove(u8, u8, [ListEnd; 2]),
    ListInsert(u8, u8, usize),
    ListSet(u8, u8, usize),
    ListRemove(u8, ListEnd, u8, usize),
    SetJoin(u8, u8, u8),
    SetLeave(u8, u8, u8),
    SetDraw(u8, u8),
    SetMove(u8, u8, u8),
    SetCombine(u8, [u8; 2]),
    Select(u8),
    Move(u8, u8),
    CopyTo(u8, u8, u8),
    /// Adds keys until FLUSHDB doesn't remove them one by one.
    Fill,
    ClearDatabase,
    Swap(u8, u8),
    Clear,
    SetLibrary(u8, usize),
    RemoveLibrary(u8),
}

const KEYS: u8 = 8;

fn key(number: u8) -> Vec<u8> {
    // Some keys are so long that a value that is inline under a short key is not inline under them.
    let length = if number.is_multiple_of(3) { 900 } else { 3 };
    let mut key = vec![b'k'; length];
    key.push(number);
    key
}

fn value(length: usize, salt: usize) -> Vec<u8> {
    let salt = u8::try_from(salt % 251).unwrap();
    vec![salt; length]
}

fn change() -> impl Strategy<Value = Change> {
    let key = || 0..KEYS;
    // Different keys: the commands refuse to copy a key onto itself.
    let two_keys = || (0..KEYS, 1..KEYS).prop_map(|(from, further)| (from, (from + further) % KEYS));
    let length = || prop_oneof![4 => 0..20_usize, 1 => 900..1100_usize];
    let at = || 1_000..3_000_u64;
    prop_oneof![
        4 => (key(), length(), proptest::option::of(at())).prop_map(|(key, length, at)| Change::Set(key, length, at)),
        3 => (key(), length()).prop_map(|(key, length)| Change::Append(key, length)),
        3 => (key(), 0..1200_u64, length()).prop_map(|(key, offset, length)| Change::SetRange(key, offset, length)),
        2 => key().prop_map(Change::Remove),
        2 => (key(), at()).prop_map(|(key, at)| Change::ExpireAt(key, at)),
        1 => key().prop_map(Change::Persist),
        3 => two_keys().prop_map(|(from, to)| Change::Rename(from, to)),
        2 => two_keys().prop_map(|(from, to)| Change::Copy(from, to)),
        6 => (key(), any::<u8>(), prop_oneof![Just(1_u8), Just(3), Just(200)], length())
            .prop_map(|(key, first, count, length)| Change::HashSet(key, first, count, length)),
        4 => (key(), any::<u8>(), prop_oneof![Just(1_u8), Just(3), Just(255)])
            .prop_map(|(key, first, count)| Change::HashRemove(key, first, count)),
        4 => (key(), any::<u8>(), prop_oneof![Just(3_u8), Just(255)], proptest::option::of(at()))
            .prop_map(|(key, first, count, at)| Change::HashExpire(key, first, count, at)),
        6 => (key(), any::<u8>(), prop_oneof![Just(1_u8), Just(3), Just(200)], any::<i8>())
            .prop_map(|(key, first, count, score)| Change::MembersAdd(key, first, count, score)),
        3 => (key(), any::<u8>(), prop_oneof![Just(1_u8), Just(3), Just(255)])
            .prop_map(|(key, first, count)| Change::MembersRemove(key, first, count)),
        3 => (key(), 0..10_u8, prop_oneof![Just(1_u8), Just(20), Just(255)])
            .prop_map(|(key, start, end)| Change::RanksRemove(key, start, end)),
        2 => (key(), key(), any::<u8>()).prop_map(|(from, to, end)| Change::RanksStore(from, to, end)),
        2 => (key(), [key(), key()]).prop_map(|(to, sources)| Change::Combine(to, sources)),
        12 => list_change(),
        6 => (key(), any::<u8>(), prop_oneof![Just(1_u8), Just(3), Just(200)])
            .prop_map(|(key, first, count)| Change::SetJoin(key, first, count)),
        3 => (key(), any::<u8>(), prop_oneof![Just(1_u8), Just(3), Just(255)])
            .prop_map(|(key, first, count)| Change::SetLeave(key, first, count)),
        3 => (key(), prop_oneof![Just(1_u8), Just(20), Just(255)]).prop_map(|(key, count)| Change::SetDraw(key, count)),
        3 => (two_keys(), any::<u8>()).prop_map(|((from, to), member)| Change::SetMove(from, to, member)),
        2 => (key(), [key(), key()]).prop_map(|(to, sources)| Change::SetCombine(to, sources)),
        6 => database_change(),
        1 => Just(Change::Clear),
        2 => (0..3_u8, length()).prop_map(|(name, length)| Change::SetLibrary(name, length)),
        1 => (0..3_u8).prop_map(Change::RemoveLibrary),
    ]
}

/// Changes of databases. Most keys are in the first one.
fn database_change() -> impl Strategy<Value = Change> {
    let (key, database) = (|| 0..KEYS, || 0..3_u8);
    let two_databases = || (database(), 1..3_u8).prop_map(|(one, further)| (one, (one + further) % 3));
    prop_oneof![
        2 => Just(Change::Select(0)),
        3 => database().prop_map(Change::Select),
        3 => (key(), 3..5_u8).prop_map(|(key, database)| Change::Move(key, database)),
        3 => (key(), key(), database()).prop_map(|(from, to, database)| Change::CopyTo(from, to, database + 1)),
        1 => Just(Change::Fill),
        2 => Just(Change::ClearDatabase),
        3 => two_databases().prop_map(|(one, other)| Change::Swap(one, other)),
    ]
}

/// Changes of lists. They affect few keys, so that lists become large, and small again.
fn list_change() -> impl Strategy<Value = Change> {
    let key = || 0..3_u8;
    let end = || prop_oneof![Just(ListEnd::Left), Just(ListEnd::Right)];
    let length = || prop_oneof![Just(0_usize), Just(5), Just(900), Just(9_000)];
    let count = || prop_oneof![Just(1_u8), Just(3), Just(20)];
    prop_oneof![
        4 => (key(), end(), count(), length())
            .prop_map(|(key, end, count, length)| Change::ListPush(key, end, count, length)),
        3 => (key(), end(), count()).prop_map(|(key, end, count)| Change::ListPop(key, end, count)),
        2 => (key(), key(), [end(), end()]).prop_map(|(from, to, ends)| Change::ListMove(from, to, ends)),
        1 => (key(), 0..20_u8, length()).prop_map(|(key, place, length)| Change::ListInsert(key, place, length)),
        1 => (key(), 0..20_u8, length()).prop_map(|(key, place, length)| Change::ListSet(key, place, length)),
        1 => (key(), end(), 0..3_u8, length())
            .prop_map(|(key, from, count, length)| Change::ListRemove(key, from, count, length)),
    ]
}

fn fields(first: u8, count: u8) -> Vec<Vec<u8>> {
    (0..count).map(|more| vec![b'f', first.wrapping_add(more)]).collect()
}

fn write(image: &mut Image, change: &Change, salt: usize) -> Applied {
    let at = WallTime::from_unix_millis;
    match change {
        Change::Set(number, length, expires_at) => image.write(Effect::Set {
            key: &key(*number),
            value: &value(*length, salt),
            expires_at: expires_at.map(at),
        }),
        Change::Append(number, length) => image.write(Effect::change(
            &key(*number),
            StringChange::Append {
                suffix: &value(*length, salt),
            },
        )),
        Change::SetRange(number, offset, length) => image.write(Effect::change(
            &key(*number),
            StringChange::SetRange {
                offset: *offset,
                bytes: &value(*length, salt),
            },
        )),
        Change::Remove(number) => image.write(Effect::Remove { key: &key(*number) }),
        Change::ExpireAt(number, millis) => image.write(Effect::ExpireAt {
            key: &key(*number),
            at: at(*millis),
        }),
        Change::Persist(number) => image.write(Effect::Persist { key: &key(*number) }),
        Change::Rename(from, to) => image.write(Effect::Rename {
            from: &key(*from),
            to: &key(*to),
        }),
        Change::Copy(from, to) => image.write(Effect::Copy {
            from: &key(*from),
            to: &key(*to),
        }),
        Change::HashSet(number, first, count, length) => {
            let (fields, value) = (fields(*first, *count), value(*length, salt));
            let pairs = fields.iter().map(|field| (&field[..], &value[..])).collect();
            image.write(Effect::change(&key(*number), HashChange::Set { pairs }))
        }
        Change::HashRemove(number, first, count) => {
            let fields = fields(*first, *count);
            image.write(Effect::change(
                &key(*number),
                HashChange::Remove {
                    fields: fields.iter().map(Vec::as_slice).collect(),
                },
            ))
        }
        Change::HashExpire(number, first, count, at) => {
            let (names, at) = (fields(*first, *count), at.map(WallTime::from_unix_millis));
            let fields = names.iter().map(Vec::as_slice).collect();
            image.write(Effect::change(&key(*number), HashChange::SetExpiry { fields, at }))
        }
        Change::MembersAdd(number, first, count, score) => {
            let members = fields(*first, *count);
            let score = Score::new(f64::from(*score)).unwrap();
            image.write(Effect::change(
                &key(*number),
                SortedSetChange::Add {
                    elements: members.iter().map(|member| (score, member.as_slice())).collect(),
                },
            ))
        }
        Change::MembersRemove(number, first, count) => {
            let members = fields(*first, *count);
            image.write(Effect::change(
                &key(*number),
                SortedSetChange::Remove {
                    members: members.iter().map(Vec::as_slice).collect(),
                },
            ))
        }
        Change::RanksRemove(number, start, end) => image.write(Effect::change(
            &key(*number),
            SortedSetChange::RemoveRange {
                ranks: u64::from(*start)..u64::from(*end),
            },
        )),
        Change::RanksStore(from, to, end) => image.write(Effect::StoreSortedSetRange {
            from: &key(*from),
            to: &key(*to),
            ranks: 0..u64::from(*end),
        }),
        Change::Combine(to, sources) => {
            let (sources, weight) = (sources.map(key), Score::new(2.0).unwrap());
            image.write(Effect::StoreSortedSets {
                to: &key(*to),
                combination: Combination {
                    operation: Operation::Union,
                    aggregate: Aggregate::Sum,
                },
                sources: sources.iter().map(|source| (weight, source.as_slice())).collect(),
            })
        }
        Change::ListPush(number, end, count, length) => {
            let element = value(*length, *length);
            image.write(Effect::change(
                &key(*number),
                ListChange::Push {
                    end: *end,
                    elements: vec![element.as_slice(); usize::from(*count)],
                },
            ))
        }
        Change::ListPop(number, end, count) => image.write(Effect::change(
            &key(*number),
            ListChange::Pop {
                end: *end,
                count: u64::from(*count),
            },
        )),
        Change::ListMove(from, to, [taken, put]) => image.write(Effect::MoveElement {
            from: &key(*from),
            to: &key(*to),
            taken: *taken,
            put: *put,
        }),
        Change::ListInsert(number, place, length) => image.write(Effect::change(
            &key(*number),
            ListChange::Insert {
                index: u64::from(*place),
                element: &value(*length, salt),
            },
        )),
        Change::ListSet(number, place, length) => image.write(Effect::change(
            &key(*number),
            ListChange::Set {
                index: u64::from(*place),
                element: &value(*length, salt),
            },
        )),
        // Removes elements that were pushed with this length.
        Change::ListRemove(number, from, count, length) => image.write(Effect::change(
            &key(*number),
            ListChange::RemoveEqual {
                from: *from,
                count: u64::from(*count),
                element: &value(*length, *length),
            },
        )),
        Change::SetJoin(number, first, count) => {
            let members = fields(*first, *count);
            image.write(Effect::change(
                &key(*number),
                SetChange::Add {
                    members: members.iter().map(Vec::as_slice).collect(),
                },
            ))
        }
        Change::SetLeave(number, first, count) => {
            let members = fields(*first, *count);
            image.write(Effect::change(
                &key(*number),
                SetChange::Remove {
                    members: members.iter().map(Vec::as_slice).collect(),
                },
            ))
        }
        Change::SetDraw(number, count) => image.write(Effect::change(
            &key(*number),
            SetChange::RemoveRandom {
                count: u64::from(*count),
                seed: salt as u64,
            },
        )),
        Change::SetMove(from, to, member) => image.write(Effect::MoveMember {
            from: &key(*from),
            to: &key(*to),
            member: &fields(*member, 1).concat(),
        }),
        Change::SetCombine(to, sources) => {
            let sources = sources.map(key);
            image.write(Effect::StoreSets {
                to: &key(*to),
                operation: Operation::Union,
                sources: sources.iter().map(Vec::as_slice).collect(),
            })
        }
        Change::Select(number) => {
            image.select(database(*number));
            Ok(Applied::default())
        }
        Change::Move(number, to) => image.write(Effect::Move {
            key: &key(*number),
            database: database(*to),
        }),
        Change::CopyTo(from, to, other) if database(*other) != image.selected() => image.write(Effect::CopyTo {
            from: &key(*from),
            to: &key(*to),
            database: database(*other),
        }),
        Change::CopyTo(..) => Ok(Applied::default()),
        Change::Fill => {
            for number in 0..1_000_u32 {
                image.write(Effect::set(&number.to_le_bytes(), &[b'v'; 200])).unwrap();
            }
            Ok(Applied::default())
        }
        Change::ClearDatabase => image.write(Effect::ClearDatabase),
        Change::Swap(one, other) => image.write(Effect::SwapDatabases {
            one: database(*one),
            other: database(*other),
        }),
        Change::Clear => image.write(Effect::Clear),
        Change::SetLibrary(name, length) => image.write_metadata(MetadataChange::SetLibrary {
            name: &[*name],
            code: &value(*length, salt),
        }),
        Change::RemoveLibrary(name) => image.write_metadata(MetadataChange::RemoveLibrary { name: &[*name] }),
    }
    .unwrap()
}

fn database(number: u8) -> DatabaseNumber {
    DatabaseNumber::new(number.into()).unwrap()
}

fn image() -> Image {
    let mut image = Image::new(ImageOptions {
        seed: 7,
        memory_bytes_max: None,
        policy: EvictionPolicy::NoEviction,
        request_bytes_max: 8 << 20,
    });
    image.begin_turn(WallTime::from_unix_millis(500), Mode::Primary);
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

fn write_all(image: &mut Image, changes: &[Change], salt: usize) -> Vec<Applied> {
    let numbered = changes.iter().enumerate();
    numbered
        .map(|(number, change)| write(image, change, number + salt))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn what_is_taken_back_leaves_no_trace(before in vec(change(), 0..40), within in vec(change(), 0..40), after in vec(change(), 0..10)) {
        let mut image = image();
        write_all(&mut image, &before, 0);
        let (expected, selected) = (seen(&image), image.selected());
        image.begin_undoable(usize::MAX);
        write_all(&mut image, &within, 100);
        image.roll_back();
        image.select(selected);
        prop_assert_eq!(seen(&image), expected);
        // From here on the image behaves like one that was never changed.
        let mut twin = self::image();
        write_all(&mut twin, &before, 0);
        prop_assert_eq!(write_all(&mut image, &after, 200), write_all(&mut twin, &after, 200));
        prop_assert_eq!(seen(&image), seen(&twin));
        prop_assert_eq!(image.next_expiry().is_some(), twin.next_expiry().is_some());
    }

    #[test]
    fn inner_changes_are_taken_back_alone_or_with_the_outer_ones(
        before in vec(change(), 0..30),
        steps in vec((vec(change(), 0..4), vec(change(), 0..4), any::<bool>()), 1..12),
    ) {
        let mut image = image();
        write_all(&mut image, &before, 0);
        let (expected, selected) = (seen(&image), image.selected());
        image.begin_undoable(usize::MAX);
        for (outer, inner, is_kept) in &steps {
            write_all(&mut image, outer, 100);
            let (expected, selected) = (seen(&image), image.selected());
            image.begin_undoable(usize::MAX);
            write_all(&mut image, inner, 200);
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
    fn what_is_kept_is_as_if_it_could_not_be_taken_back(before in vec(change(), 0..40), within in vec(change(), 0..40)) {
        let (mut image, mut twin) = (image(), image());
        write_all(&mut image, &before, 0);
        write_all(&mut twin, &before, 0);
        image.begin_undoable(usize::MAX);
        prop_assert_eq!(write_all(&mut image, &within, 100), write_all(&mut twin, &within, 100));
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
    let before = seen(&image);
    image.begin_undoable(usize::MAX);
    for key in [b"string".as_slice(), b"hash"] {
        image
            .write(Effect::ExpireAt {
                key,
                at: WallTime::from_unix_millis(900),
            })
            .unwrap();
        image
            .write(Effect::Rename {
                from: key,
                to: b"other",
            })
            .unwrap();
        image
            .write(Effect::change(b"string", StringChange::Append { suffix: b"abc" }))
            .unwrap();
        image.write(Effect::set(b"other", b"small")).unwrap();
        image.write(Effect::Remove { key }).unwrap();
    }
    assert!(image.undo_bytes() < 4096, "{}", image.undo_bytes());
    image.roll_back();
    assert_eq!(seen(&image), before);
}

#[test]
fn what_goes_of_a_large_list_is_moved_into_the_notes_and_counted() {
    let mut image = image();
    let (element, key) = (vec![b'x'; 100_000], b"list".as_slice());
    let end = ListEnd::Right;
    image
        .write(Effect::change(
            key,
            ListChange::Push {
                end,
                elements: vec![element.as_slice(); 400],
            },
        ))
        .unwrap();
    let before = seen(&image);
    image.begin_undoable(usize::MAX);
    image
        .write(Effect::change(key, ListChange::Pop { end, count: 300 }))
        .unwrap();
    assert!(image.undo_bytes() > 30_000_000, "{}", image.undo_bytes());
    image
        .write(Effect::change(key, ListChange::Pop { end, count: 100 }))
        .unwrap();
    image.roll_back();
    assert_eq!(seen(&image), before);
}

#[test]
fn notes_may_take_as_much_memory_as_the_data_had_and_the_excess() {
    let (mut image, key, element) = (image(), b"list".as_slice(), vec![b'x'; 100_000]);
    let (end, elements) = (ListEnd::Right, vec![element.as_slice(); 40]);
    image
        .write(Effect::change(key, ListChange::Push { end, elements }))
        .unwrap();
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
    let (mut image, key) = (image(), b"list".as_slice());
    let numbers: Vec<_> = (0..50_000_u32).map(|number| (number / 3).to_be_bytes()).collect();
    let (end, elements) = (ListEnd::Right, numbers.iter().map(|number| &number[..]).collect());
    image
        .write(Effect::change(key, ListChange::Push { end, elements }))
        .unwrap();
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
    let mut image = image();
    image
        .write(Effect::change(
            b"hash",
            HashChange::Set {
                pairs: vec![(b"f", b"v")],
            },
        ))
        .unwrap();
    image.begin_undoable(usize::MAX);
    for number in 0..10_000_u32 {
        image
            .write(Effect::change(
                b"hash",
                HashChange::Set {
                    pairs: vec![(b"f", &number.to_be_bytes())],
                },
            ))
            .unwrap();
    }
    assert!(image.undo_bytes() < 1024, "{}", image.undo_bytes());
}

#[test]
fn notes_of_inner_changes_are_applied_to_the_state_that_they_have_left() {
    let mut image = image();
    write(&mut image, &Change::Set(1, 1 << 20, None), 0);
    let expected = seen(&image);
    image.begin_undoable(usize::MAX);
    write(&mut image, &Change::Set(2, 1, None), 1);
    image.begin_undoable(usize::MAX);
    write(&mut image, &Change::Rename(1, 2), 2);
    image.settle();
    // An outer note restores this key, but now it has the value of the other one.
    write(&mut image, &Change::Remove(2), 3);
    image.roll_back();
    assert_eq!(seen(&image), expected);
}
