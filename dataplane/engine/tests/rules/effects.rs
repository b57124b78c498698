//! Encoding and application of effects.

use proptest::collection::vec;
use proptest::prelude::*;
use tenure_engine::slices::Slicing;
use tenure_engine::{
    Aggregate, BitOperation, Change, Combination, DatabaseNumber, Effect, EffectError, Effects, EventClasses, Hash,
    HashChange, Image, ListChange, ListEnd, MetadataChange, Mode, Operation, References, Register, Score, SetChange,
    SortedSetChange, StreamChange, StreamEntryId, StringChange,
};
use tenure_types::{Epoch, WallTime};

use crate::harness::{change, dump, options, primary};

fn at(millis: u64) -> WallTime {
    WallTime::from_unix_millis(millis)
}

fn encoded(effect: &Effect<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    effect.encode(&mut bytes);
    bytes
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Bytes as existing logs contain them: a change here makes these logs unreadable.
#[test]
fn stored_bytes_of_every_effect_stay() {
    let (key, to) = (b"k".as_slice(), b"to".as_slice());
    let (f, v) = (b"f".as_slice(), b"v".as_slice());
    let classes = EventClasses::default();
    let changes = [
        (Change::String(StringChange::Append { suffix: v }), "41016b01010176"),
        (
            Change::String(StringChange::SetRange { offset: 300, bytes: v }),
            "41016b0102ac020176",
        ),
        (
            Change::Hash(HashChange::Set {
                pairs: vec![(f, v), (to, b"")],
            }),
            "41016b0201020166017602746f00",
        ),
        (
            Change::Hash(HashChange::Remove { fields: vec![f, to] }),
            "41016b020202016602746f",
        ),
        (
            Change::Hash(HashChange::SetExpiring {
                pairs: vec![(f, v)],
                at: at(300),
            }),
            "41016b02030101660176ac02",
        ),
        (
            Change::Hash(HashChange::SetKeepingExpiries { pairs: vec![(f, v)] }),
            "41016b02040101660176",
        ),
        (
            Change::Hash(HashChange::SetExpiry {
                fields: vec![f],
                at: None,
            }),
            "41016b020501016600",
        ),
        (
            Change::SortedSet(SortedSetChange::Add {
                elements: vec![(score(1.0), f), (score(-0.5), to)],
            }),
            "41016b0501020a016602bfe002746f",
        ),
        (
            Change::SortedSet(SortedSetChange::Remove { members: vec![f, to] }),
            "41016b050202016602746f",
        ),
        (
            Change::SortedSet(SortedSetChange::RemoveRange { ranks: 1..301 }),
            "41016b050301ac02",
        ),
        (
            Change::List(ListChange::Push {
                end: ListEnd::Right,
                elements: vec![f, to],
            }),
            "41016b03010102016602746f",
        ),
        (
            Change::List(ListChange::Pop {
                end: ListEnd::Left,
                count: 300,
            }),
            "41016b030200ac02",
        ),
        (
            Change::List(ListChange::Insert { index: 300, element: v }),
            "41016b0303ac020176",
        ),
        (
            Change::List(ListChange::Set { index: 0, element: v }),
            "41016b0304000176",
        ),
        (
            Change::List(ListChange::RemoveEqual {
                from: ListEnd::Right,
                count: 2,
                element: v,
            }),
            "41016b030501020176",
        ),
        (
            Change::Set(SetChange::Add { members: vec![f, to] }),
            "41016b040102016602746f",
        ),
        (
            Change::Set(SetChange::Remove { members: vec![f, to] }),
            "41016b040202016602746f",
        ),
        (
            Change::Set(SetChange::RemoveRandom {
                count: 300,
                seed: 1 << 14,
            }),
            "41016b0403ac02808001",
        ),
        (
            Change::String(StringChange::SetRanges { ranges: vec![(300, v)] }),
            "41016b010301ac020176",
        ),
        (
            Change::String(StringChange::RaiseRegisters {
                registers: vec![Register::of(b"a")],
            }),
            "41016b010401c2d331",
        ),
        (
            Change::Stream(StreamChange::TrimThrough {
                last: StreamEntryId::default(),
                references: References::Acknowledged,
            }),
            "41016b060b000002",
        ),
        (
            Change::Stream(StreamChange::AcknowledgeInAll {
                ids: vec![StreamEntryId::default()],
            }),
            "41016b060a010000",
        ),
    ];
    let changes = changes.map(|(change, bytes)| (Effect::Change { key, change }, bytes));
    let others = [
        (Effect::set(key, v), "40016b017600"),
        (
            Effect::Set {
                key,
                value: v,
                expires_at: Some(at(300)),
            },
            "40016b0176ac02",
        ),
        (Effect::Remove { key }, "42016b"),
        (Effect::ExpireAt { key, at: at(300) }, "43016bac02"),
        (Effect::Persist { key }, "44016b"),
        (Effect::Rename { from: key, to }, "45016b02746f"),
        (Effect::Copy { from: key, to }, "46016b02746f"),
        (
            Effect::StoreSortedSetRange {
                from: key,
                to,
                ranks: 0..2,
            },
            "4c016b02746f0002",
        ),
        (
            Effect::StoreSortedSets {
                to,
                combination: Combination {
                    operation: Operation::Difference,
                    aggregate: Aggregate::Min,
                },
                sources: vec![(score(f64::INFINITY), key), (score(0.0), f)],
            },
            "4b02746f020102027ff0016b090166",
        ),
        (
            Effect::MoveElement {
                from: key,
                to,
                taken: ListEnd::Left,
                put: ListEnd::Right,
            },
            "48016b02746f0001",
        ),
        (
            Effect::MoveMember {
                from: key,
                to,
                member: f,
            },
            "49016b02746f0166",
        ),
        (
            Effect::StoreSets {
                to,
                operation: Operation::Difference,
                sources: vec![key, f],
            },
            "4a02746f0202016b0166",
        ),
        (
            Effect::Restore {
                key,
                payload: v,
                expires_at: None,
            },
            "47016b017600",
        ),
        (
            Effect::StoreBits {
                to,
                operation: BitOperation::One,
                sources: vec![key],
            },
            "5702746f0701016b",
        ),
        (
            Effect::Replace {
                key,
                change: SetChange::Add { members: vec![f] }.into(),
            },
            "58016b0401010166",
        ),
        (
            Effect::MoveElements {
                from: key,
                to,
                taken: ListEnd::Left,
                put: ListEnd::Right,
                count: 3,
                is_reversed: true,
            },
            "59016b02746f00010301",
        ),
        (Effect::Clear, "4d"),
        (Effect::Tick, "4e"),
        (Effect::Select { database: database(3) }, "4f03"),
        (
            Effect::Move {
                key,
                database: database(15),
            },
            "50016b0f",
        ),
        (
            Effect::CopyTo {
                from: key,
                to,
                database: database(1),
            },
            "51016b02746f01",
        ),
        (Effect::ClearDatabase, "52"),
        (
            Effect::SwapDatabases {
                one: database(0),
                other: database(2),
            },
            "530002",
        ),
        (
            Effect::Metadata(MetadataChange::SetLibrary { name: to, code: v }),
            "5402746f0176",
        ),
        (Effect::Metadata(MetadataChange::RemoveLibrary { name: to }), "5502746f"),
        (
            Effect::Metadata(MetadataChange::StoreScript {
                name: to,
                code: v,
                bytes_max: 3,
            }),
            "5a02746f017603",
        ),
        (Effect::Metadata(MetadataChange::ClearScripts), "5b"),
        (Effect::Metadata(MetadataChange::Notify { classes }), "5600"),
        (Effect::Metadata(MetadataChange::Seal { plan: 300 }), "5cac02"),
    ];
    for (effect, bytes) in changes.into_iter().chain(others) {
        assert_eq!(hex(&encoded(&effect)), bytes, "{effect:?}");
    }
}

type Parts = (u8, Vec<u8>, Vec<u8>, u64, Vec<Vec<u8>>);

fn effect((tag, key, bytes, number, more): &Parts) -> Effect<'_> {
    let all: Vec<&[u8]> = more.iter().map(Vec::as_slice).collect();
    match tag {
        ..15 => Effect::change(key, some_change(*tag, bytes, *number, all)),
        15 => Effect::Set {
            key,
            value: bytes,
            expires_at: Some(at(*number)).filter(|at| *at > WallTime::from_unix_millis(0)),
        },
        16 => Effect::Remove { key },
        17 => Effect::ExpireAt { key, at: at(*number) },
        18 => Effect::Persist { key },
        19 => Effect::Rename { from: key, to: bytes },
        20 => Effect::Copy { from: key, to: bytes },
        21 => Effect::Clear,
        22 => Effect::StoreSortedSetRange {
            from: key,
            to: bytes,
            ranks: ranks(*number),
        },
        23 => Effect::StoreSortedSets {
            to: key,
            combination: Combination {
                operation: [Operation::Union, Operation::Intersection, Operation::Difference][all.len() % 3],
                aggregate: [Aggregate::Sum, Aggregate::Min, Aggregate::Max][bytes.len() % 3],
            },
            sources: scored(*number, &all),
        },
        24 => Effect::MoveElement {
            from: key,
            to: bytes,
            taken: end(*number),
            put: end(number / 2),
        },
        25 => Effect::MoveMember {
            from: key,
            to: all.first().copied().unwrap_or_default(),
            member: bytes,
        },
        26 => Effect::StoreSets {
            to: key,
            operation: [Operation::Union, Operation::Intersection, Operation::Difference][bytes.len() % 3],
            sources: all,
        },
        27 => Effect::Select {
            database: database(*number),
        },
        28 => Effect::Move {
            key,
            database: database(*number),
        },
        29 => Effect::CopyTo {
            from: key,
            to: bytes,
            database: database(*number),
        },
        30 => Effect::ClearDatabase,
        31 => Effect::SwapDatabases {
            one: database(*number),
            other: database(number / 2),
        },
        32 => Effect::Metadata(MetadataChange::SetLibrary { name: key, code: bytes }),
        33 => Effect::Metadata(MetadataChange::RemoveLibrary { name: key }),
        34 => Effect::Metadata(MetadataChange::StoreScript {
            name: key,
            code: bytes,
            bytes_max: *number,
        }),
        35 => Effect::Metadata(MetadataChange::ClearScripts),
        _ => Effect::Tick,
    }
}

fn some_change<'a>(tag: u8, bytes: &'a [u8], number: u64, all: Vec<&'a [u8]>) -> Change<'a> {
    match tag {
        0 => Change::String(StringChange::Append { suffix: bytes }),
        1 => Change::String(StringChange::SetRange { offset: number, bytes }),
        2 => Change::Hash(HashChange::Set {
            pairs: all.as_chunks().0.iter().map(|&[field, value]| (field, value)).collect(),
        }),
        3 => Change::Hash(HashChange::Remove { fields: all }),
        4 => Change::SortedSet(SortedSetChange::Add {
            elements: scored(number, &all),
        }),
        5 => Change::SortedSet(SortedSetChange::Remove { members: all }),
        6 => Change::SortedSet(SortedSetChange::RemoveRange { ranks: ranks(number) }),
        7 => Change::List(ListChange::Push {
            end: end(number),
            elements: all,
        }),
        8 => Change::List(ListChange::Pop {
            end: end(number),
            count: number / 2,
        }),
        9 => Change::List(ListChange::Insert {
            index: number,
            element: bytes,
        }),
        10 => Change::List(ListChange::Set {
            index: number,
            element: bytes,
        }),
        11 => Change::List(ListChange::RemoveEqual {
            from: end(number),
            count: number / 2,
            element: bytes,
        }),
        12 => Change::Set(SetChange::Add { members: all }),
        13 => Change::Set(SetChange::Remove { members: all }),
        _ => Change::Set(SetChange::RemoveRandom {
            count: number % 5,
            seed: number,
        }),
    }
}

fn database(number: u64) -> DatabaseNumber {
    DatabaseNumber::new(number % 16).unwrap()
}

fn end(number: u64) -> ListEnd {
    if number.is_multiple_of(2) {
        ListEnd::Left
    } else {
        ListEnd::Right
    }
}

fn score(number: f64) -> Score {
    Score::new(number).unwrap()
}

/// Returns scores of all kinds, which depend on the number.
fn scored<'a>(number: u64, all: &[&'a [u8]]) -> Vec<(Score, &'a [u8])> {
    let scores = (0..).map(|place| Score::new(f64::from_bits(number.rotate_left(place * 16))).unwrap_or(Score::ONE));
    scores.zip(all.iter().copied()).collect()
}

/// Returns ranges of ranks that exist, and of ranks that don't.
fn ranks(number: u64) -> std::ops::Range<u64> {
    let start = number % 7;
    start..start.saturating_add(number / 7)
}

fn parts() -> impl Strategy<Value = Parts> {
    let bytes = || vec(any::<u8>(), 0..200);
    let number = prop_oneof![0..300_u64, any::<u64>()];
    (0..37_u8, vec(0..4_u8, 0..2), bytes(), number, vec(bytes(), 0..6))
}

proptest! {
    #[test]
    fn every_effect_is_read_back_as_it_was(all in vec(parts(), 0..20)) {
        let effects: Vec<_> = all.iter().map(effect).collect();
        let mut bytes = Vec::new();
        effects.iter().for_each(|effect| effect.encode(&mut bytes));
        let read: Result<Vec<_>, _> = Effects::of(&bytes).collect();
        prop_assert_eq!(read, Ok(effects));
    }

    #[test]
    fn an_effect_that_was_cut_off_is_an_error(parts in parts(), at in any::<prop::sample::Index>()) {
        let bytes = encoded(&effect(&parts));
        let cut = &bytes[..at.index(bytes.len())];
        let outcomes: Vec<_> = Effects::of(cut).collect();
        if cut.is_empty() {
            prop_assert!(outcomes.is_empty());
        } else {
            prop_assert!(matches!(outcomes.as_slice(), [Err(EffectError::Truncated { .. })]), "{:?}", outcomes);
        }
    }

    #[test]
    fn garbage_ends_with_an_error_at_the_latest(bytes in vec(any::<u8>(), 0..300)) {
        let outcomes: Vec<_> = Effects::of(&bytes).collect();
        let errors = outcomes.iter().filter(|outcome| outcome.is_err()).count();
        prop_assert!(errors == 0 || (errors == 1 && outcomes.last().is_some_and(Result::is_err)));
        prop_assert!(outcomes.len() <= bytes.len());
    }

    /// The same records produce the same data, whatever a log contains, and memory is counted correctly.
    #[test]
    fn any_effects_do_the_same_wherever_they_are_applied(all in vec(parts(), 0..120)) {
        let mut primary = primary();
        for parts in &all {
            primary.write(effect(parts)).unwrap();
        }
        let effects = primary.take_effects();
        let mut replica = Image::new(options());
        replica.replay(at(5), &effects).unwrap();
        prop_assert_eq!(dump(&primary), dump(&replica));
        prop_assert_eq!(primary.memory_bytes(), replica.memory_bytes());
        prop_assert_eq!(primary.keyspace().volatile(), replica.keyspace().volatile());
        replica.begin_turn(at(6), Mode::Primary);
        replica.write(Effect::Clear).unwrap();
        replica.write_metadata(MetadataChange::ClearScripts).unwrap();
        let libraries_bytes = replica.metadata().libraries.memory_bytes();
        prop_assert_eq!(replica.memory_bytes(), Image::new(options()).memory_bytes() + libraries_bytes);
    }
}

#[test]
fn nothing_of_a_turn_shows_before_its_last_slice() {
    let mut primary = primary();
    for (key, value) in [(b"a", vec![b'v']), (b"b", vec![b'v'; 100])] {
        primary.write(Effect::set(key, &value)).unwrap();
    }
    let mut slicing = Slicing::of(primary.take_effects(), 50);
    let (mut replica, mut is_whole) = (Image::new(options()), false);
    while let Some(payload) = slicing.next_payload() {
        assert!(!is_whole && replica.keyspace().is_empty());
        is_whole = replica.replay_record(Epoch::new(1), at(5), &payload).unwrap();
        assert_eq!(replica.open_turn_bytes() == 0, is_whole);
    }
    assert_eq!(dump(&primary), dump(&replica));
}

#[test]
fn errors_say_what_is_wrong_and_where() {
    let cases: [(&[u8], EffectError); 11] = [
        (&[64, 5, b'k'], EffectError::Truncated { at: 3 }),
        (&[78, 0], EffectError::UnknownTag { tag: 0, at: 1 }),
        (&[79, 16], EffectError::UnknownTag { tag: 16, at: 1 }),
        (&[65, 1, b'k', 99], EffectError::UnknownTag { tag: 99, at: 3 }),
        (&[65, 1, b'k', 2, 99], EffectError::UnknownTag { tag: 99, at: 4 }),
        (
            &[66, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2],
            EffectError::NumberTooLong { at: 1 },
        ),
        (
            &[65, 1, b'k', 5, 1, 1, 2, 0x7f, 0xf8, 1, b'm'],
            EffectError::InvalidScore { at: 6 },
        ),
        (&[65, 1, b'k', 5, 1, 1, 2, 0x7f], EffectError::Truncated { at: 8 }),
        (&[75, 1, b'k', 3, 0, 0], EffectError::UnknownTag { tag: 3, at: 3 }),
        (&[75, 1, b'k', 0, 4, 0], EffectError::UnknownTag { tag: 4, at: 4 }),
        (&[65, 1, b'k', 3, 2, 2, 1], EffectError::UnknownTag { tag: 2, at: 5 }),
    ];
    for (bytes, error) in cases {
        assert_eq!(Effects::of(bytes).find_map(Result::err), Some(error), "{bytes:?}");
    }
}

#[test]
fn what_writes_to_another_type_begins_anew_and_what_removes_does_nothing() {
    let set = |image: &mut Image| {
        image.write(Effect::Set {
            key: b"k",
            value: b"v",
            expires_at: Some(at(u64::MAX)),
        })
    };
    let mut image = primary();
    set(&mut image).unwrap();
    change(&mut image, b"k", HashChange::Remove { fields: vec![b"f"] });
    assert_eq!(image.string(b"k"), Ok(Some(b"v".as_slice())));
    let applied = change(
        &mut image,
        b"k",
        HashChange::Set {
            pairs: vec![(b"f", b"v")],
        },
    );
    assert_eq!(applied.added, 1);
    assert_eq!(
        image
            .get::<&Hash>(b"k")
            .unwrap()
            .unwrap()
            .get(b"f")
            .map(|field| field.value),
        Some(b"v".as_slice())
    );
    assert_eq!(image.keyspace().volatile(), 0, "the expiry was removed with the string");
    change(&mut image, b"k", StringChange::Append { suffix: b"new" });
    assert_eq!(image.string(b"k"), Ok(Some(b"new".as_slice())));
}

#[test]
fn no_record_makes_a_string_longer_than_one_may_be() {
    let mut image = primary();
    for offset in [512 << 20, u64::MAX] {
        change(&mut image, b"k", StringChange::SetRange { offset, bytes: b"v" });
        assert_eq!(image.peek(b"k").unwrap().map(|entry| entry.key().len()), None);
    }
}

#[test]
fn an_expiry_that_cannot_be_stored_is_none_on_the_primary_either() {
    let mut image = primary();
    image
        .write(Effect::Set {
            key: b"k",
            value: b"v",
            expires_at: Some(at(0)),
        })
        .unwrap();
    assert_eq!(image.string(b"k"), Ok(Some(b"v".as_slice())));
}

#[test]
fn renaming_or_copying_a_key_to_itself_changes_nothing() {
    let mut image = primary();
    change(
        &mut image,
        b"k",
        HashChange::Set {
            pairs: vec![(b"f", b"v")],
        },
    );
    let before = dump(&image);
    image.write(Effect::Rename { from: b"k", to: b"k" }).unwrap();
    image.write(Effect::Copy { from: b"k", to: b"k" }).unwrap();
    assert_eq!(dump(&image), before);
}

#[test]
fn what_takes_long_to_free_is_given_away_and_the_rest_is_not() {
    use std::cell::Cell;
    thread_local!(static DISCARDED: Cell<usize> = const { Cell::new(0) });
    let mut image = Image::new(options());
    image.discard_by(|_| DISCARDED.set(DISCARDED.get() + 1));
    let (large, small) = (vec![b'x'; 2 << 20], b"x");
    let set = |image: &mut Image, key, value| {
        image.write(Effect::set(key, value)).unwrap();
    };
    set(&mut image, b"large", &large);
    set(&mut image, b"small", small);
    image.write(Effect::Remove { key: b"small" }).unwrap();
    assert_eq!(DISCARDED.get(), 0);
    image.write(Effect::Remove { key: b"large" }).unwrap();
    assert_eq!(DISCARDED.get(), 1);
    set(&mut image, b"large", &large);
    image.write(Effect::Clear).unwrap();
    assert_eq!(DISCARDED.get(), 2);
    // The value is kept until the changes are settled.
    set(&mut image, b"large", &large);
    image.begin_undoable(usize::MAX);
    image.write(Effect::Remove { key: b"large" }).unwrap();
    assert_eq!(DISCARDED.get(), 2);
    image.settle();
    assert_eq!(DISCARDED.get(), 3);
}
