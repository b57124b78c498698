//! Memory that a loaded image takes.

use super::{Limits, RdbError, Read, read, read_within, write};
use crate::{Effect, HashChange, Image, ImageOptions, ListChange, ListEnd, Random, Score, SetChange, SortedSetChange};

const fn memory(memory_bytes_max: usize) -> Limits {
    Limits {
        memory_bytes_max,
        ..Limits::NONE
    }
}

fn new_image() -> Image {
    Image::new(ImageOptions::unlimited(7, 8 << 20))
}

/// Fills an image by effects, writes it to a file, and loads the file into another image. Returns the bytes of memory of both.
fn bytes_written_and_loaded(keys: usize, elements: impl Fn(&mut Random) -> usize) -> [usize; 2] {
    let (mut image, mut random) = (new_image(), Random::new(1));
    for key in 0..keys {
        let key = format!("key:{key}");
        let key = key.as_bytes();
        let names: Vec<_> = (0..elements(&mut random)).map(|_| random.next().to_string()).collect();
        let names = names.iter().map(String::as_bytes);
        match random.below(5) {
            0 => {
                let value = &names.collect::<Vec<_>>().concat();
                image.write(Effect::set(key, value)).unwrap();
            }
            1 => {
                let pairs = names.map(|name| (name, b"value".as_slice())).collect();
                image.write(Effect::change(key, HashChange::Set { pairs })).unwrap();
            }
            2 => {
                let elements = names.map(|name| (Score::ONE, name)).collect();
                image
                    .write(Effect::change(key, SortedSetChange::Add { elements }))
                    .unwrap();
            }
            3 => {
                let (end, elements) = (ListEnd::Right, names.collect());
                image
                    .write(Effect::change(key, ListChange::Push { end, elements }))
                    .unwrap();
            }
            _ => {
                let members = names.collect();
                image.write(Effect::change(key, SetChange::Add { members })).unwrap();
            }
        }
    }
    let (mut file, mut loaded) = (Vec::new(), new_image());
    write(&image, &[], &mut file).unwrap();
    read(&file[..], &mut loaded, |_, _| true).unwrap();
    assert_eq!(loaded.keyspace().memory_bytes(), loaded.keyspace().recount());
    [&image, &loaded].map(|image| image.memory_bytes())
}

#[test]
fn loaded_keys_take_as_much_memory_as_written_ones() {
    for keys in [0, 1, 400, 5_000] {
        let [written, loaded] = bytes_written_and_loaded(keys, |random| 1 + random.below(128));
        assert_eq!(loaded, written, "{keys} keys");
    }
    // The fill level of a large value's nodes depends on the order in which it grew.
    let [written, loaded] = bytes_written_and_loaded(30, |random| 2_000 + random.below(20_000));
    println!("{written} {loaded}");
    assert!(loaded.abs_diff(written) < written / 8, "{loaded}, not {written}");
}

/// Strings of one repeated character take a hundredth of their length in a file.
#[test]
fn a_small_file_takes_no_more_memory_than_it_may() {
    let limit = 4 << 20;
    let long = vec![b'a'; 1 << 20];
    let names: Vec<_> = (0..130_000).map(|name| format!("name:{name}").into_bytes()).collect();
    let strings: Vec<_> = (0..8).map(|key| format!("key:{key}").into_bytes()).collect();
    let string = |key| Effect::set(key, &long);
    let fields = names.iter().map(|name| (&name[..], b"value".as_slice())).collect();
    let long_fields = strings.iter().map(|name| (&name[..], &long[..])).collect();
    let members = names.iter().map(|name| (Score::ONE, &name[..])).collect();
    let push = |elements| {
        Effect::change(
            b"list",
            ListChange::Push {
                end: ListEnd::Right,
                elements,
            },
        )
    };
    let cases = [
        strings.iter().map(|key| string(key)).collect(),
        vec![Effect::change(b"hash", HashChange::Set { pairs: fields })],
        vec![Effect::change(b"hash", HashChange::Set { pairs: long_fields })],
        vec![Effect::change(b"set", SortedSetChange::Add { elements: members })],
        vec![push(vec![&long[..100]; 60_000])],
        vec![push(vec![long.as_slice(); 8])],
        vec![Effect::change(
            b"set",
            SetChange::Add {
                members: names.iter().map(Vec::as_slice).collect(),
            },
        )],
    ];
    for effects in cases {
        let (mut image, mut file) = (new_image(), Vec::new());
        for effect in effects {
            image.write(effect).unwrap();
        }
        write(&image, &[], &mut file).unwrap();
        let whole = image.memory_bytes();
        assert!(whole > limit, "{whole}");

        let mut loaded = new_image();
        let error = read_within(memory(limit), &file[..], &mut loaded, |_, _| true).unwrap_err();
        assert!(matches!(error, RdbError::TooLarge { .. }), "{error}");
        assert!(loaded.memory_bytes() <= limit + (limit >> 1));
        read_within(memory(whole + (whole >> 2)), &file[..], &mut new_image(), |_, _| true).unwrap();
    }
}

/// Returns a string of this many `a` as a file contains it: the length and the bytes.
fn long_string(bytes: u32) -> [Vec<u8>; 2] {
    let length = [&[0x80][..], &bytes.to_be_bytes()].concat();
    [length, vec![b'a'; bytes.try_into().unwrap()]]
}

fn read_sections(limit: usize, sections: &[&[u8]]) -> Result<Read, RdbError> {
    let file = [b"REDIS0009", &sections.concat()[..]].concat();
    read_within(memory(limit), &file[..], &mut new_image(), |_, _| true)
}

#[test]
fn what_is_held_beside_the_image_counts_before_more_is_read() {
    let (limit, [length, string]) = (4 << 20, long_string(3 << 20));
    // The field of a hash, and the name of a fact. The file ends where the bytes of the next string would begin.
    for start in [&b"\x04\x01h\x01"[..], b"\xfa"] {
        let error = read_sections(limit, &[start, &length, &string, &length]).unwrap_err();
        assert!(matches!(error, RdbError::TooLarge { .. }), "{error}");
    }
    // A hash that is packed into one string, with one field.
    let value_length = [&[254][..], &(3_u32 << 20).to_le_bytes()].concat();
    let packed = [b"\x01\x01f", &value_length[..], b"\x00", &string, b"\xff"].concat();
    let packed_length = [&[0x80][..], &u32::try_from(packed.len()).unwrap().to_be_bytes()].concat();
    let end = b"\xff\0\0\0\0\0\0\0\0";
    let hash = [b"\x09\x01h", &packed_length[..], &packed, end];
    let error = read_sections(limit, &hash).unwrap_err();
    assert!(matches!(error, RdbError::TooLarge { .. }), "{error}");
    assert_eq!(read_sections(2 * limit, &hash).unwrap().keys, 1);
}

#[test]
fn a_long_field_counts_once_it_is_in_its_hash_no_more_than_there() {
    let [length, string] = long_string(3 << 20);
    let rest = b"\x00\x01f\x01v\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0";
    let sections: [&[u8]; 4] = [b"\x04\x01h\x02", &length, &string, rest];
    assert_eq!(read_sections(5 << 20, &sections).unwrap().keys, 2);
}
