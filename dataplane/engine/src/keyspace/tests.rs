//! Comparison of the keyspace with a `BTreeMap` under random changes. A failure prints the seed.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::eviction::{Access, QueuePolicy, Tracking};
use crate::types::Value;
use crate::{Cursor, Hash, List, ListEnd, Score, Set, Slot, SortedSet, ValueRef, key_slot};

#[derive(Debug, Clone, PartialEq)]
enum Model {
    String(Vec<u8>),
    Hash(BTreeMap<Vec<u8>, Vec<u8>>),
    SortedSet(BTreeMap<Vec<u8>, Score>),
    List(Vec<Vec<u8>>),
    Set(BTreeSet<Vec<u8>>),
}

type Models = BTreeMap<Vec<u8>, (Model, Option<WallTime>)>;

fn access() -> Access {
    Access::first(Tracking::Recency, WallTime::from_unix_millis(0))
}

fn bytes(random: &mut Random) -> Vec<u8> {
    let below = [1, 20, 70, 300, 1_100, 3_000][random.below(6)];
    let byte = random.next().to_le_bytes()[0];
    vec![byte; random.below(below)]
}

fn key(random: &mut Random) -> Vec<u8> {
    let number = random.below(2_000);
    match random.below(10) {
        0 => format!("key:{number}"),
        1 => format!(
            "a long key of more than one size class, {}:{number}",
            "x".repeat(number % 1_200)
        ),
        _ => format!("{{tag}}{number}"),
    }
    .into_bytes()
}

fn time(random: &mut Random) -> Option<WallTime> {
    (random.below(3) == 0).then(|| WallTime::from_unix_millis(random.next() >> 30))
}

fn set_string(keyspace: &mut Keyspace, model: &mut Models, key: &[u8], random: &mut Random) {
    let (value, at) = (bytes(random), time(random));
    let position = keyspace.position(key);
    if keyspace
        .change(position, key, None, |entry| entry.set_string(&value, at))
        .is_none()
    {
        keyspace.insert(position, Entry::string(key, &value, at, access()));
    }
    model.insert(key.into(), (Model::String(value), at));
}

fn resize(keyspace: &mut Keyspace, model: &mut Models, key: &[u8], random: &mut Random) {
    let more = bytes(random);
    let grown = keyspace.change(keyspace.position(key), key, None, |entry| {
        let old = entry.as_string()?.len();
        entry.resize_string(old + more.len() + 3)?[old..old + more.len()].copy_from_slice(&more);
        Some(())
    });
    if let Some((Model::String(value), _)) = model.get_mut(key) {
        value.extend(more);
        value.extend([0; 3]);
        assert_eq!(grown, Some(Some(())));
    }
}

fn set_field(keyspace: &mut Keyspace, model: &mut Models, key: &[u8], random: &mut Random) {
    let position = keyspace.position(key);
    if !matches!(model.get(key), Some((Model::Hash(_), _))) {
        keyspace.remove(position, key);
        let at = time(random);
        keyspace.insert(position, Entry::new(key, Hash::default(), at, access()));
        model.insert(key.into(), (Model::Hash(BTreeMap::new()), at));
    }
    let Some((Model::Hash(fields), _)) = model.get_mut(key) else {
        return;
    };
    for _ in 0..random.below(60) {
        let (field, value) = (random.below(300).to_string().into_bytes(), bytes(random));
        let value = if random.below(30) == 0 {
            value
        } else {
            value[..value.len().min(9)].to_vec()
        };
        let removes = random.below(3) == 0;
        let changed = keyspace.change(position, key, None, |entry| {
            let hash = entry.get_mut::<Hash>().unwrap();
            if removes {
                hash.remove(&field)
            } else {
                let (name, value, expires_at) = (&field, &value, None);
                hash.set(
                    crate::HashField {
                        name,
                        value,
                        expires_at,
                    },
                    1,
                )
            }
        });
        let expected = if removes {
            fields.remove(&field).is_some()
        } else {
            fields.insert(field, value).is_none()
        };
        assert_eq!(changed, Some(expected));
    }
}

fn add_members(keyspace: &mut Keyspace, model: &mut Models, key: &[u8], random: &mut Random) {
    let position = keyspace.position(key);
    if !matches!(model.get(key), Some((Model::SortedSet(_), _))) {
        keyspace.remove(position, key);
        let at = time(random);
        keyspace.insert(position, Entry::new(key, SortedSet::default(), at, access()));
        model.insert(key.into(), (Model::SortedSet(BTreeMap::new()), at));
    }
    let Some((Model::SortedSet(scores), _)) = model.get_mut(key) else {
        return;
    };
    for _ in 0..random.below(30) {
        let mut member = random.below(300).to_string().into_bytes();
        if random.below(100) == 0 {
            member.resize(SortedSet::PACKED_BYTES_MAX + 1, b'x');
        }
        let score = Score::new(random.below(10) as f64).unwrap();
        keyspace.change(position, key, None, |entry| {
            entry.get_mut::<SortedSet>().unwrap().add(&member, score, 1)
        });
        scores.insert(member, score);
    }
}

fn push_elements(keyspace: &mut Keyspace, model: &mut Models, key: &[u8], random: &mut Random) {
    let position = keyspace.position(key);
    if !matches!(model.get(key), Some((Model::List(_), _))) {
        keyspace.remove(position, key);
        let at = time(random);
        keyspace.insert(position, Entry::new(key, List::default(), at, access()));
        model.insert(key.into(), (Model::List(Vec::new()), at));
    }
    let Some((Model::List(elements), _)) = model.get_mut(key) else {
        return;
    };
    for _ in 0..random.below(30) {
        let element = bytes(random);
        keyspace.change(position, key, None, |entry| {
            entry.get_mut::<List>().unwrap().push(ListEnd::Right, &element);
        });
        elements.push(element);
    }
}

fn join_set(keyspace: &mut Keyspace, model: &mut Models, key: &[u8], random: &mut Random) {
    let position = keyspace.position(key);
    if !matches!(model.get(key), Some((Model::Set(_), _))) {
        keyspace.remove(position, key);
        let at = time(random);
        keyspace.insert(position, Entry::new(key, Set::default(), at, access()));
        model.insert(key.into(), (Model::Set(BTreeSet::default()), at));
    }
    let Some((Model::Set(members), _)) = model.get_mut(key) else {
        return;
    };
    for _ in 0..random.below(60) {
        let mut member = random.below(300).to_string().into_bytes();
        if random.below(100) == 0 {
            member.resize(Set::PACKED_BYTES_MAX + 1, b'x');
        }
        let is_new = keyspace.change(position, key, None, |entry| {
            entry.get_mut::<Set>().unwrap().add(&member)
        });
        assert_eq!(is_new, Some(members.insert(member)));
    }
}

/// Compares the selected database with a map.
fn check(keyspace: &Keyspace, model: &Models) {
    let database = keyspace.selected();
    let mut seen = BTreeMap::new();
    database.scan(Cursor::START, usize::MAX, |entry| {
        let value = match entry.value() {
            ValueRef::String(bytes) => Model::String(bytes.to_vec()),
            ValueRef::Hash(hash) => {
                assert_eq!(hash.memory_bytes(), hash.recount());
                assert_eq!(hash.fields().count(), hash.len());
                Model::Hash(
                    hash.fields()
                        .map(|field| (field.name.to_vec(), field.value.to_vec()))
                        .collect(),
                )
            }
            ValueRef::SortedSet(set) => {
                assert_eq!(set.memory_bytes(), set.recount());
                Model::SortedSet(set.iter().map(|(score, member)| (member.to_vec(), score)).collect())
            }
            ValueRef::Stream(_) => unreachable!("the model has no streams"),
            ValueRef::List(list) => {
                assert_eq!(list.memory_bytes(), list.recount());
                Model::List(list.iter().map(<[u8]>::to_vec).collect())
            }
            ValueRef::Set(set) => {
                assert_eq!(set.memory_bytes(), set.recount());
                Model::Set(set.iter().map(|member| member.into_owned()).collect())
            }
        };
        seen.insert(entry.key().to_vec(), (value, entry.expires_at()));
    });
    assert!(seen == *model);
    let mut by_slot = BTreeMap::<_, BTreeSet<_>>::new();
    for key in model.keys() {
        by_slot.entry(key_slot(key)).or_default().insert(key.clone());
        let entry = keyspace.get(keyspace.position(key), key).unwrap();
        assert_eq!(entry.key(), key);
    }
    let others = (0..crate::SLOTS).step_by(997).filter_map(Slot::new);
    for slot in by_slot.keys().copied().chain(others).collect::<BTreeSet<_>>() {
        let expected = by_slot.remove(&slot).unwrap_or_default();
        assert_eq!(database.count_in_slot(slot), expected.len(), "{slot:?}");
        let mut keys = BTreeSet::default();
        database.scan_slot(slot, usize::MAX, |entry| assert!(keys.insert(entry.key().to_vec())));
        assert_eq!(keys, expected);
    }
}

#[test]
fn the_keyspace_holds_what_a_map_would() {
    (0..2).for_each(|seed| change_at_random(None, seed));
}

#[test]
fn queues_have_exactly_the_keys_that_can_be_evicted() {
    change_at_random(Some((QueuePolicy::Sieve, false)), 0);
    change_at_random(Some((QueuePolicy::S3Fifo, true)), 1);
}

/// Makes the same changes to a keyspace with three databases and to a map for each. The queues are added after some of the changes.
fn change_at_random(queues: Option<(QueuePolicy, bool)>, seed: u64) {
    let now = WallTime::from_unix_millis(0);
    println!("seed {seed}");
    let (mut keyspace, mut random) = (Keyspace::new(1), Random::new(seed));
    let mut models = [0, 1, 9].map(|number| (DatabaseNumber::new(number).unwrap(), Models::new()));
    for step in 1..=20_000 {
        if step == 7_000 {
            keyspace.set_queues(queues, now);
        }
        if random.below(2_000) == 0 {
            let one = random.below(3);
            let other = (one + 1 + random.below(2)) % 3;
            keyspace.swap(models[one].0, models[other].0);
            let swapped = std::mem::take(&mut models[one].1);
            models[one].1 = std::mem::replace(&mut models[other].1, swapped);
        }
        // Most keys are in the first database.
        let (selected, model) = &mut models[random.below(6).saturating_sub(3)];
        keyspace.select(*selected);
        let key = key(&mut random);
        match random.below(22) {
            0..8 => set_string(&mut keyspace, model, &key, &mut random),
            8..10 => resize(&mut keyspace, model, &key, &mut random),
            10 => set_field(&mut keyspace, model, &key, &mut random),
            11 => add_members(&mut keyspace, model, &key, &mut random),
            12 => push_elements(&mut keyspace, model, &key, &mut random),
            13 => join_set(&mut keyspace, model, &key, &mut random),
            14..16 => {
                let at = time(&mut random);
                keyspace.change(keyspace.position(&key), &key, None, |entry| entry.set_expires_at(at));
                model.entry(key).and_modify(|(_, old)| *old = at);
            }
            16..19 => {
                let removed = keyspace.remove(keyspace.position(&key), &key);
                assert_eq!(removed.is_some(), model.remove(&key).is_some());
            }
            19 => {
                keyspace.pass_time(now);
                if let Some((position, evicted)) = keyspace.next_of_queues(None, &mut random) {
                    assert!(keyspace.remove(position, &evicted).is_some());
                    let model = models.iter_mut().find(|(number, _)| *number == position.database());
                    assert!(model.unwrap().1.remove(&*evicted).is_some());
                }
            }
            _ => {
                let to = key.repeat(1 + random.below(3));
                if let Some(entry) = keyspace.remove(keyspace.position(&key), &key) {
                    keyspace.remove(keyspace.position(&to), &to);
                    keyspace.insert(keyspace.position(&to), entry.with_key(&to));
                    let moved = model.remove(&key).unwrap();
                    model.insert(to, moved);
                }
            }
        }
        if step % 5_000 == 0 {
            assert_eq!(keyspace.memory_bytes(), keyspace.recount());
            for (number, model) in &models {
                keyspace.select(*number);
                check(&keyspace, model);
            }
        }
    }
    for (number, model) in models {
        keyspace.select(number);
        for key in model.into_keys() {
            assert!(keyspace.remove(keyspace.position(&key), &key).is_some());
        }
    }
    assert_eq!(keyspace.recount(), keyspace.memory_bytes());
    keyspace.set_queues(None, now);
    assert_eq!(keyspace.memory_bytes(), Keyspace::new(1).memory_bytes());
}

#[test]
fn an_empty_keyspace_takes_less_than_a_kilobyte() {
    assert!(Keyspace::new(1).memory_bytes() + size_of::<Keyspace>() < 1_000);
}

#[test]
fn counting_a_slot_is_cheap_even_if_all_keys_lie_in_it() {
    let mut keyspace = Keyspace::new(1);
    for number in 0..5_000 {
        let key = format!("{{tag}}{number}").into_bytes();
        keyspace.insert(keyspace.position(&key), Entry::string(&key, b"", None, access()));
    }
    let slot = key_slot(b"tag");
    assert_eq!(keyspace.selected().count_in_slot(slot), 5_000);
    let mut shown = 0;
    keyspace.selected().scan_slot(slot, 10, |_| shown += 1);
    assert_eq!(shown, 10);
}

/// Bytes per key of Valkey 9.1.2 in cluster mode, measured with the same 400,000 keys of 16 bytes.
#[test]
fn strings_take_no_more_memory_than_in_valkey() {
    let cases = [
        (8, false, 58.5),
        (16, false, 66.3),
        (32, false, 82.3),
        (64, false, 114.3),
        (100, false, 170.3),
        (128, false, 218.3),
        (512, false, 698.3),
        (16, true, 92.6),
        (64, true, 148.6),
        (128, true, 244.6),
    ];
    for (bytes, with_expiry, theirs) in cases {
        let mut keyspace = Keyspace::new(1);
        let (value, at) = (vec![b'v'; bytes], with_expiry.then(|| WallTime::from_unix_millis(1)));
        for number in 0..400_000 {
            let key = format!("key:{number:012}").into_bytes();
            keyspace.insert(keyspace.position(&key), Entry::string(&key, &value, at, access()));
        }
        let ours = keyspace.memory_bytes() as f64 / 400_000.0;
        println!("{bytes} bytes, expiry {with_expiry}: {ours:.1}, Valkey {theirs}");
        assert!(
            ours <= theirs,
            "{bytes} bytes, expiry {with_expiry}: {ours:.1} > {theirs}"
        );
    }
}
