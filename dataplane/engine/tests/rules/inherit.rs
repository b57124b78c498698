//! Data that new shards inherit from earlier ones, and the seal.

use proptest::collection::vec;
use proptest::prelude::*;
use tenure_engine::slices::seal_in;
use tenure_engine::{
    DatabaseNumber, Effect, Image, InheritError, ListChange, ListEnd, MetadataChange, Operation, Parent, SetChange,
    Slots, rdb,
};
use tenure_types::{Epoch, WallTime};

use crate::harness::options;

const NOW: WallTime = WallTime::from_unix_millis(1000);

/// Keys in the slots 3300, 7365, 11298 and 15495: two in each quarter.
const KEYS: [&[u8]; 8] = [b"b", b"{b}2", b"c", b"{c}2", b"d", b"{d}2", b"a", b"{a}2"];

fn encoded(effects: &[Effect<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    effects.iter().for_each(|effect| effect.encode(&mut bytes));
    bytes
}

fn replayed(records: &[Vec<u8>]) -> Image {
    let mut image = Image::new(options());
    records.iter().for_each(|record| image.replay(NOW, record).unwrap());
    image
}

fn follow(child: &mut Image, parent: &mut Parent, record: &[u8]) -> Result<(), InheritError> {
    child.replay_inherited(parent, Epoch::new(1), NOW, record)
}

/// Returns a record with an effect of this kind on two keys, in one of two databases.
fn record(kind: u8, from: &[u8], to: &[u8]) -> Vec<u8> {
    let database = DatabaseNumber::new((kind / 16).into()).unwrap();
    let (taken, put, members) = (ListEnd::Left, ListEnd::Right, vec![to]);
    let library = [b"#!lua name=one\n", from].concat();
    let effect = match kind % 16 {
        0 | 1 => Effect::set(from, to),
        2 | 3 => Effect::change(
            from,
            ListChange::Push {
                end: put,
                elements: members,
            },
        ),
        4 | 5 => Effect::change(from, SetChange::Add { members }),
        6 => Effect::Remove { key: from },
        7 => Effect::Rename { from, to },
        8 => Effect::MoveElement { from, to, taken, put },
        9 => Effect::StoreSets {
            to,
            operation: Operation::Union,
            sources: vec![from, to],
        },
        10 => Effect::Move {
            key: from,
            database: DatabaseNumber::FIRST,
        },
        11 => Effect::CopyTo {
            from,
            to,
            database: DatabaseNumber::FIRST,
        },
        12 => Effect::Metadata(MetadataChange::SetLibrary {
            name: b"one",
            code: &library,
        }),
        13 => Effect::ClearDatabase,
        14 => Effect::Clear,
        _ => Effect::SwapDatabases {
            one: database,
            other: DatabaseNumber::FIRST,
        },
    };
    encoded(&[Effect::Select { database }, effect])
}

proptest! {
    /// The parents have a half each, and the child the middle of both. Like a data node, it starts again from newer snapshots after an error.
    #[test]
    fn following_some_slots_gives_the_same_data_as_replaying_all_and_dropping_the_others(
        steps in vec((0..2_usize, 0..32_u8, 0..4_usize, 0..4_usize), 0..60),
    ) {
        let slots = [Slots::of([4096..=8191]), Slots::of([8192..=12287])];
        let mut records = [Vec::new(), Vec::new()];
        let load = |records: &[Vec<Vec<u8>>; 2]| {
            let mut child = Image::new(options());
            let parents = [0, 1].map(|at| child.inherit(replayed(&records[at]), slots[at].clone()));
            (child, parents)
        };
        let (mut child, mut parents) = load(&records);
        for (at, kind, from, to) in steps {
            let record = record(kind, KEYS[4 * at + from], KEYS[4 * at + to]);
            let followed = follow(&mut child, &mut parents[at], &record);
            records[at].push(record);
            if followed.is_err() {
                prop_assert!(from / 2 != to / 2 || kind % 16 == 15, "keys of one slot never cross");
                (child, parents) = load(&records);
            }
        }
        let [followed, loaded] = [(child, parents), load(&records)].map(|(mut child, parents)| {
            parents.into_iter().for_each(|parent| child.join(parent));
            child
        });
        prop_assert_eq!(followed.digest(), loaded.digest());
        for database in followed.keyspace().databases() {
            prop_assert!([0, 1, 6, 7].iter().all(|other| database.get(KEYS[*other]).is_none()));
        }
    }
}

#[test]
fn a_merge_joins_libraries_and_scripts_and_the_first_parent_wins() {
    let library = |name, code| Effect::Metadata(MetadataChange::SetLibrary { name, code });
    let script = Effect::Metadata(MetadataChange::StoreScript {
        name: b"abc",
        code: b"return 1",
        bytes_max: 1000,
    });
    let first = encoded(&[library(b"both", b"#!lua name=both\n1")]);
    let second = encoded(&[
        library(b"both", b"#!lua name=both\n2"),
        library(b"own", b"#!lua name=own\n"),
        script,
    ]);
    let mut child = Image::new(options());
    let [mut one, mut two] = [0..=99, 100..=199].map(|slots| child.inherit(Image::new(options()), Slots::of([slots])));
    follow(&mut child, &mut one, &first).unwrap();
    follow(&mut child, &mut two, &second).unwrap();
    child.join(one);
    child.join(two);
    assert_eq!(
        child.metadata().libraries.get(b"both"),
        Some(&b"#!lua name=both\n1"[..])
    );
    assert!(child.metadata().libraries.get(b"own").is_some() && child.metadata().scripts.get(b"abc").is_some());
}

#[test]
fn the_libraries_of_a_parent_count_as_memory_of_the_child_before_the_join() {
    let record = encoded(&[Effect::Metadata(MetadataChange::SetLibrary {
        name: b"own",
        code: b"#!lua name=own\n",
    })]);
    let expected = replayed(std::slice::from_ref(&record)).memory_bytes();
    for is_in_snapshot in [true, false] {
        let mut child = Image::new(options());
        let earlier = Vec::from_iter(is_in_snapshot.then(|| record.clone()));
        let mut parent = child.inherit(replayed(&earlier), Slots::all());
        if !is_in_snapshot {
            follow(&mut child, &mut parent, &record).unwrap();
        }
        assert_eq!(child.memory_bytes(), expected);
        child.join(parent);
        assert_eq!(child.memory_bytes(), expected);
    }
}

#[test]
fn a_seal_is_the_last_effect_and_is_kept_by_snapshots_but_not_by_children() {
    let mut parent = replayed(&[encoded(&[Effect::set(b"a", b"1")])]);
    parent.select(DatabaseNumber::new(3).unwrap());
    parent.write_seal(7);
    assert_eq!(seal_in(&parent.take_effects()), Some(7));
    parent.tick();
    assert!(parent.take_effects().is_empty());
    assert_eq!(seal_in(&encoded(&[Effect::set(&[92, 7], &[92, 7])])), None);

    let (mut file, mut loaded) = (Vec::new(), Image::new(options()));
    rdb::write(&parent, &[], &mut file).unwrap();
    rdb::read(&file[..], &mut loaded, |_, _| true).unwrap();
    assert_eq!((loaded.metadata().seal, loaded.digest()), (Some(7), parent.digest()));

    let mut child = Image::new(options());
    let inherited = child.inherit(loaded, Slots::all());
    assert_eq!(inherited.seal(), Some(7));
    child.join(inherited);
    assert_eq!((child.metadata().seal, child.keyspace().len()), (None, 1));
}
