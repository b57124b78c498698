//! Hashes: encodings, memory, and guarantees of scans.

use std::collections::{BTreeMap, BTreeSet};

use tenure_engine::{Cursor, Hash, HashChange, HashField, Image, Random};

use crate::harness::{change, primary};

fn set(image: &mut Image, field: &[u8], value: &[u8]) -> usize {
    let pairs = vec![(field, value)];
    change(image, b"h", HashChange::Set { pairs }).added
}

fn remove(image: &mut Image, field: &[u8]) -> usize {
    let fields = vec![field];
    change(image, b"h", HashChange::Remove { fields }).removed
}

fn hash(image: &mut Image) -> &Hash {
    image.get(b"h").unwrap().unwrap()
}

fn encoding(image: &mut Image) -> &'static str {
    image.peek(b"h").unwrap().unwrap().value().encoding()
}

fn memory_bytes(image: &mut Image) -> usize {
    image.peek(b"h").unwrap().unwrap().memory_bytes()
}

/// Encodings of redis 7.0.15 with its default options.
#[test]
fn a_hash_is_packed_until_it_has_too_many_fields_or_too_long_ones() {
    let cases = [
        (128, 64, 64, "listpack"),
        (129, 1, 1, "hashtable"),
        (1, 65, 1, "hashtable"),
        (1, 1, 65, "hashtable"),
        (1, 20_000, 20_000, "hashtable"),
    ];
    for (fields, field_len, value_len, encoding) in cases {
        let mut image = primary();
        for number in 0..fields {
            let field = format!("{number:0>field_len$}");
            set(&mut image, field.as_bytes(), &vec![b'v'; value_len]);
        }
        assert_eq!(self::encoding(&mut image), encoding);
        let hash = hash(&mut image);
        assert_eq!(hash.len(), fields);
        assert_eq!(hash.fields().count(), fields);
    }
}

#[test]
fn once_a_table_a_hash_stays_one() {
    let mut image = primary();
    set(&mut image, b"f", &[b'v'; 65]);
    set(&mut image, b"f", b"short");
    assert_eq!(encoding(&mut image), "hashtable");
    assert_eq!(hash(&mut image).get(b"f").unwrap().value, b"short");
}

#[test]
fn a_packed_hash_keeps_its_fields_in_the_order_they_came() {
    let mut image = primary();
    for field in ["b", "a", "c"] {
        assert_eq!(set(&mut image, field.as_bytes(), b"1"), 1);
    }
    assert_eq!(set(&mut image, b"a", b"longer"), 0);
    assert_eq!(remove(&mut image, b"b"), 1);
    let fields: Vec<_> = hash(&mut image).fields().map(|field| field.name.to_vec()).collect();
    assert_eq!(fields, [b"a".to_vec(), b"c".to_vec()]);
}

#[test]
fn a_packed_hash_gives_memory_back_as_its_fields_go() {
    let mut image = primary();
    for number in 0..100 {
        set(&mut image, format!("{number}").as_bytes(), &[b'v'; 60]);
    }
    let before = memory_bytes(&mut image);
    for number in 1..100 {
        remove(&mut image, format!("{number}").as_bytes());
    }
    let after = memory_bytes(&mut image);
    assert!(after * 20 < before, "{before} {after}");
}

#[test]
fn a_hash_without_fields_is_gone() {
    let mut image = primary();
    set(&mut image, b"", b"");
    assert_eq!(hash(&mut image).get(b"").unwrap().value, b"");
    assert_eq!(remove(&mut image, b"none"), 0);
    assert_eq!(remove(&mut image, b""), 1);
    assert!(image.get::<&Hash>(b"h").unwrap().is_none());
    assert!(image.keyspace().is_empty());
}

#[test]
fn a_hash_holds_what_a_map_would() {
    for seed in 0..3 {
        println!("seed {seed}");
        let (mut image, mut model, mut random) = (primary(), BTreeMap::new(), Random::new(seed));
        for step in 0..6_000 {
            let field = random.below(40 + step / 4).to_string().into_bytes();
            let value = vec![b'v'; random.below(9)];
            if random.below(3) == 0 {
                assert_eq!(remove(&mut image, &field), usize::from(model.remove(&field).is_some()));
            } else {
                assert_eq!(
                    set(&mut image, &field, &value),
                    usize::from(model.insert(field, value).is_none())
                );
            }
        }
        assert_eq!(encoding(&mut image), "hashtable");
        let hash = hash(&mut image);
        let fields: BTreeMap<_, _> = hash.fields().map(|f| (f.name.to_vec(), f.value.to_vec())).collect();
        assert_eq!(fields, model);
        assert!(model.iter().all(|(f, v)| hash.get(f).unwrap().value == v));
        for _ in 0..100 {
            let HashField { name: field, value, .. } = hash.random(&mut random).unwrap();
            assert_eq!(model.get(field).map(Vec::as_slice), Some(value));
        }
    }
}

#[test]
fn a_scan_sees_fields_that_stay_exactly_once_even_if_the_hash_grows_meanwhile() {
    for start in [5, 100, 128, 129, 3_000] {
        let mut image = primary();
        for number in 0..start {
            set(&mut image, format!("stays {number}").as_bytes(), b"v");
        }
        let (mut seen, mut next, mut others) = (Vec::new(), Some(Cursor::START), 0);
        while let Some(cursor) = next {
            next = hash(&mut image).scan(cursor, 10, |field| seen.push(field.name.to_vec()));
            for _ in 0..30 {
                set(&mut image, format!("other {others}").as_bytes(), b"v");
                others += 1;
                if others % 3 == 0 {
                    remove(&mut image, format!("other {}", others / 3).as_bytes());
                }
            }
        }
        let staying: Vec<_> = seen.iter().filter(|field| field.starts_with(b"stays")).collect();
        assert_eq!(staying.len(), start);
        assert_eq!(staying.into_iter().collect::<BTreeSet<_>>().len(), start);
    }
}
