//! RDB files in the formats of other servers, made by hand: supported and unsupported content, and damage.

use tenure_engine::rdb::{self, Limits, RdbError, Read};
use tenure_engine::{
    Effect, HashChange, Image, ListChange, ListEnd, MetadataChange, Score, SetChange, SortedSetChange,
};
use tenure_types::WallTime;

use crate::harness::{self, change, dump, options};

const KEY: &[u8] = b"\x00\x01k\x01v";

fn read_into(image: &mut Image, file: &[u8]) -> Result<Read, RdbError> {
    rdb::read(file, image, |_, _| true)
}

/// Reads a file with these sections and without a checksum.
fn read(start: &str, sections: &[&[u8]]) -> Result<(Image, Read), RdbError> {
    let file = [start.as_bytes(), &sections.concat(), b"\xff\0\0\0\0\0\0\0\0"].concat();
    let mut image = Image::new(options());
    let read = read_into(&mut image, &file)?;
    Ok((image, read))
}

/// Returns the error for a file with these sections.
fn refusal(start: &str, sections: &[&[u8]]) -> String {
    read(start, sections).unwrap_err().to_string()
}

#[test]
fn what_may_stand_between_keys_is_skipped() {
    let sections: [&[u8]; 14] = [
        b"\xfa\x09redis-ver\x057.2.4",
        b"\xf7\x81\x01\x02\x03\x04\x05\x06\x07\x08\x02\x01\x01\x05\x02\x06\x03abcd\x04abcdefgh\x05\x03abc\x00",
        b"\xf5\x13#!lua name=a\nreturn",
        b"\xfe\x00\xfb\x02\x01",
        b"\xf4\x01\x02\x03",
        b"\xf9\x07",
        b"\xf8\x40\xff",
        KEY,
        // Expiries in milliseconds, in seconds, and before 1970.
        b"\xfc\x00\x01\x00\x00\x00\x00\x00\x00\x00\x02ms\x01v",
        b"\xfd\x01\x00\x00\x00\x00\x01s\x01v",
        b"\xfd\xff\xff\xff\xff\x00\x03old\x01v",
        // Empty values.
        b"\x04\x01h\x00",
        b"\x05\x01z\x00",
        b"\x0e\x01l\x00",
    ];
    let (image, read) = read("REDIS0011", &sections).unwrap();
    assert_eq!((read.keys, read.skipped, image.metadata().libraries.len()), (4, 3, 1));
    assert_eq!(read.facts, [("redis-ver".to_owned(), "7.2.4".to_owned())]);
    let expires = |key: &[u8]| {
        let entry = image.keyspace().get(image.keyspace().position(key), key).unwrap();
        entry.expires_at().map(WallTime::as_unix_millis)
    };
    assert_eq!(
        [&b"k"[..], b"ms", b"s", b"old"].map(expires),
        [None, Some(256), Some(1_000), Some(1)]
    );
}

#[test]
fn metadata_of_a_key_is_skipped_and_the_key_keeps_its_expiry() {
    let expiry = b"\xfc\x00\x01\x00\x00\x00\x00\x00\x00";
    let (no_eviction, of_modules) = (b"\xf1", b"\xf3\x02ABCD\x02\x07\x05\x01x\x00EFGH\x00");
    let (image, _) = read(
        "REDIS0017",
        &[b"\x79\x05", expiry, b"\x6b\x41\x00", no_eviction, of_modules, KEY],
    )
    .unwrap();
    assert_eq!(dump(&image), dump(&read("REDIS0009", &[expiry, KEY]).unwrap().0));
}

/// Template number 5, with the names `a` and `b`.
const TEMPLATE: &[u8] = b"\xf2\x05\x02\x01a\x01b";
/// Listpack of that number, and of the values 1 and 2.
const VALUES: &[u8] = b"\x0d\x0d\0\0\0\x03\0\x05\x01\x01\x01\x02\x01\xff";

#[test]
fn hashes_with_templates_are_read_as_plain_hashes() {
    let names = b"\x00\x0d\x0d\0\0\0\x02\0\x81a\x02\x81b\x02\xff";
    let expected = dump(&read("REDIS0009", &[b"\x04\x01h\x02\x01a\x011\x01b\x012"]).unwrap().0);
    let hashes: [&[&[u8]]; 5] = [
        &[b"\x1d\x01h", names, VALUES],
        &[b"\x1e\x01h", VALUES],
        &[b"\x1f\x01h", names, b"\xc0\x01\xc0\x02"],
        &[b"\x1f\x01h\x01\x02\x01a\x01b\xc0\x01\xc0\x02"],
        &[b"\x20\x01h\x05\xc0\x01\xc0\x02"],
    ];
    for hash in hashes.map(<[_]>::concat) {
        assert_eq!(dump(&read("REDIS0015", &[TEMPLATE, &hash]).unwrap().0), expected);
        let file = [b"REDIS0015", TEMPLATE, &hash, KEY, b"\xff\0\0\0\0\0\0\0\0"].concat();
        let read = rdb::read(&file[..], &mut Image::new(options()), |key, _| key == b"k").unwrap();
        assert_eq!((read.keys, read.skipped), (1, 1));
    }
}

#[test]
fn a_hash_must_match_its_template_and_templates_count_as_memory() {
    let cases: [(&[u8], &str); 5] = [
        (b"\xf2\x04\x02\x01a\x01b", "the template of a hash is missing"),
        (b"\xf2\x05\x01\x01a", "a hash doesn't match its template"),
        (b"\xf2\x05\x03\x01a\x01b\x01c", "a hash doesn't match its template"),
        (b"\xf2\x05\x02\x01a\x01a", "a value has a field or a member twice"),
        (&TEMPLATE.repeat(2), "two templates of hashes have the same number"),
    ];
    for (templates, expected) in cases {
        let error = refusal("REDIS0015", &[templates, b"\x1e\x01h", VALUES]);
        assert!(error.ends_with(expected), "{error}");
    }
    let empty = (0..10_000_u32).flat_map(|number| [&b"\xf2\x80"[..], &number.to_be_bytes(), b"\0"].concat());
    let file: Vec<u8> = b"REDIS0015".iter().copied().chain(empty).collect();
    let limits = Limits {
        memory_bytes_max: 1 << 20,
        ..Limits::NONE
    };
    let read = rdb::read_within(limits, &file[..], &mut Image::new(options()), |_, _| true);
    assert!(matches!(read, Err(RdbError::TooLarge { .. })), "{read:?}");
}

#[test]
fn skipped_and_decompressed_bytes_count_for_the_limit_of_the_length() {
    // The second key has 265 bytes, compressed into 5.
    for (key, keys) in [(KEY, 30_000), (b"\x00\xc3\x05\x41\x09\x00a\xe0\xff\x00\x01v", 500)] {
        let file = [b"REDIS0009".as_slice(), &key.repeat(keys), b"\xff\0\0\0\0\0\0\0\0"].concat();
        let read = |bytes_max| {
            let limits = Limits {
                bytes_max,
                ..Limits::NONE
            };
            rdb::read_within(limits, &file[..], &mut Image::new(options()), |_, _| false)
        };
        assert!(read(200_000).is_ok());
        assert!(matches!(read(100_000), Err(RdbError::TooLong { .. })));
    }
}

/// Facts take memory even if they are empty.
#[test]
fn few_facts_are_kept_of_very_many() {
    let facts = b"\xfa\x00\x00".repeat(100_000);
    let (_, read) = read("REDIS0011", &[&facts, KEY]).unwrap();
    assert!(read.facts.len() < 2_000, "{}", read.facts.len());
    assert_eq!(read.keys, 1);
}

#[test]
fn old_and_packed_values_are_read_as_their_plain_forms() {
    let scores = b"\x03\x01z\x03\x01a\xff\x01b\x031.5\x01c\xfe";
    let packed_scores =
        b"\x11\x01z\x20\x20\0\0\0\x06\0\x81a\x02\x84-inf\x05\x81b\x02\x831.5\x04\x81c\x02\x83inf\x04\xff";
    let zipmap = b"\x09\x01h\x10\x02\x01f\x01\x02vxx\x01g\x03\x00100\xff";
    let packed = b"\x10\x01h\x12\x12\0\0\0\x04\0\x81f\x02\x81v\x02\x81g\x02\x64\x01\xff";
    let mut expected = Image::new(options());
    let score = |score| Score::new(score).unwrap();
    let elements = vec![
        (score(f64::NEG_INFINITY), &b"a"[..]),
        (score(1.5), b"b"),
        (score(f64::INFINITY), b"c"),
    ];
    change(&mut expected, b"z", SortedSetChange::Add { elements });
    let pairs = vec![(&b"f"[..], &b"v"[..]), (b"g", b"100")];
    expected.write(Effect::change(b"h", HashChange::Set { pairs })).unwrap();
    // Before version 5 there is no checksum, not even an empty one.
    let old = [b"REDIS0001".as_slice(), scores, zipmap, b"\xff"].concat();
    let mut image = Image::new(options());
    read_into(&mut image, &old).unwrap();
    assert_eq!(dump(&image), dump(&expected));
    let (image, _) = read("VALKEY080", &[packed_scores, packed]).unwrap();
    assert_eq!(dump(&image), dump(&expected));
}

/// Redis 7.0.15 restores the same list from each of these.
#[test]
fn lists_are_read_in_every_way_in_which_they_were_written() {
    let written: [&[u8]; 4] = [
        // Elements; one ziplist; several ziplists, of which one is empty; an element and a listpack.
        b"\x01\x01l\x04\x01a\xc0\x02\x00\xc1\xd4\xfe",
        b"\x0a\x01l\x16\x16\0\0\0\x11\0\0\0\x04\0\0\x01a\x03\xf3\x02\x00\x02\xc0\xd4\xfe\xff",
        b"\x0e\x01l\x03\x10\x10\0\0\0\x0d\0\0\0\x02\0\0\x01a\x03\xf3\xff\
          \x0b\x0b\0\0\0\x0a\0\0\0\0\0\xff\x11\x11\0\0\0\x0c\0\0\0\x02\0\0\x00\x02\xc0\xd4\xfe\xff",
        b"\x12\x01l\x02\x01\x01a\x02\x0e\x0e\0\0\0\x03\0\x02\x01\x80\x01\xde\xd4\x02\xff",
    ];
    let mut expected = Image::new(options());
    change(
        &mut expected,
        b"l",
        ListChange::Push {
            end: ListEnd::Right,
            elements: vec![b"a", b"2", b"", b"-300"],
        },
    );
    for section in written {
        let (image, _) = read("REDIS0010", &[section]).unwrap();
        assert_eq!(dump(&image), dump(&expected), "{}", section.escape_ascii());
        // The value ends where the next key begins.
        let file = [b"REDIS0010".as_slice(), section, KEY, b"\xff\0\0\0\0\0\0\0\0"].concat();
        let read = rdb::read(&file[..], &mut Image::new(options()), |key, _| key == b"k").unwrap();
        assert_eq!((read.keys, read.skipped), (1, 1));
    }
    let error = refusal("REDIS0010", &[b"\x12\x01l\x01\x03\x01a"]);
    assert!(error.ends_with("a node of a list is of an unknown kind"), "{error}");
}

#[test]
fn sets_are_read_in_each_form_that_a_server_gives_them() {
    let intset = b"\x0b\x01n\x0e\x02\0\0\0\x03\0\0\0\xfe\xff\x01\0\x2c\x01";
    let listpack = b"\x14\x01s\x0c\x0c\0\0\0\x02\0\x81a\x02\x0c\x01\xff";
    let (numbers, strings) = (b"\x02\x01n\x03\xc0\x01\x03300\xc0\xfe", b"\x02\x01s\x02\x01a\xc0\x0c");
    let expected = [
        "\"n\" = intset [\"-2\", \"1\", \"300\"] until None",
        "\"s\" = listpack [\"a\", \"12\"] until None",
    ];
    let sections: [[&[u8]; 2]; 2] = [[intset, listpack], [numbers, strings]];
    for sections in sections {
        let (image, read) = read("REDIS0012", &sections).unwrap();
        assert_eq!(dump(&image), expected);
        assert_eq!(read.keys, 2);
        // Keys that are not wanted are skipped.
        let file = [b"REDIS0012".as_slice(), &sections.concat(), b"\xff\0\0\0\0\0\0\0\0"].concat();
        let read = rdb::read(&file[..], &mut Image::new(options()), |_, _| false).unwrap();
        assert_eq!((read.keys, read.skipped), (0, 2));
    }
    let empty = read("REDIS0012", &[b"\x02\x01s\x00"]).unwrap().1;
    assert_eq!((empty.keys, empty.skipped), (0, 1));
    let twice = refusal("REDIS0012", &[b"\x02\x01s\x02\x01a\x01a"]);
    assert!(twice.ends_with("a value has a field or a member twice"), "{twice}");
    for width in [0, 1, 3, 16] {
        let misshapen = [&b"\x0b\x01n\x08"[..], &[width], b"\0\0\0\0\0\0\0"].concat();
        let error = refusal("REDIS0012", &[&misshapen]);
        assert!(error.ends_with("a packed value is malformed"), "{error}");
    }
}

#[test]
fn only_wanted_keys_are_taken_and_expired_ones_can_be_told() {
    let kinds: [&[u8]; 5] = [
        KEY,
        b"\x04\x01h\x01\x01f\xc0\x05",
        b"\x05\x01z\x01\x01m\0\0\0\0\0\0\xf0\x3f",
        b"\xfd\x01\x00\x00\x00\x00\x03old\xc3\x05\x0a\x00a\xe0\x00\x00",
        b"\x00\x04last\x01v",
    ];
    let file = [b"REDIS0009".as_slice(), &kinds.concat(), b"\xff\0\0\0\0\0\0\0\0"].concat();
    let mut image = Image::new(options());
    let mut asked = Vec::new();
    let read = rdb::read(&file[..], &mut image, |key, expires_at| {
        asked.push((String::from_utf8_lossy(key).into_owned(), expires_at.is_some()));
        key == b"last"
    });
    let read = read.unwrap();
    assert_eq!((read.keys, read.skipped, read.bytes), (1, 4, file.len() as u64));
    let expected = [("k", false), ("h", false), ("z", false), ("old", true), ("last", false)];
    assert_eq!(asked, expected.map(|(key, expires)| (key.to_owned(), expires)));
}

#[test]
fn keys_of_slots_on_their_way_to_the_writer_are_left_to_the_shard_that_has_them_all() {
    // The slot of `foo` is 12182.
    let arriving = b"\xf3\x04name\x01\x6f\x96\x6f\x96";
    let (_, read) = read("VALKEY080", &[arriving, KEY, b"\x00\x03foo\x01v"]).unwrap();
    assert_eq!((read.keys, read.skipped), (1, 1));

    let (all, too_many) = (
        b"\xf3\x04name\x01\x00\x7f\xff",
        b"\xf3\x04name\x01\x00\x80\x00\x00\x40\x00",
    );
    assert_eq!(read_slots(all).unwrap(), (0, 1));
    let error = read_slots(too_many).unwrap_err().to_string();
    assert!(error.ends_with("it names slots that don't exist"), "{error}");
}

/// Returns the number of keys that are read and skipped after this section.
fn read_slots(section: &[u8]) -> Result<(u64, u64), RdbError> {
    let (_, read) = read("VALKEY080", &[section, KEY])?;
    Ok((read.keys, read.skipped))
}

/// A data node could not log the deletion of such a key when it expires.
#[test]
fn a_key_that_no_client_could_write_is_refused_with_its_place() {
    let read_key = |bytes: usize| {
        let length = u32::try_from(bytes).unwrap().to_be_bytes();
        read("REDIS0009", &[KEY, b"\x00\x80", &length, &b"n".repeat(bytes), b"\x01v"])
    };
    let longest = Read::KEY_BYTES_MAX;
    assert_eq!(read_key(longest).unwrap().1.keys, 2);
    let expected = format!(
        "the key \"{}…\" at byte 14 of the RDB file has 1048577 bytes; the limit is 1048576",
        "n".repeat(128)
    );
    assert_eq!(read_key(longest + 1).unwrap_err().to_string(), expected);
}

#[test]
fn invalid_expiries_of_fields_are_damage() {
    let (valid, invalid) = (5_i64.to_le_bytes(), (-2_i64).to_le_bytes());
    let of_valkey = |expiry: &[u8]| [b"\x16\x01k\x01\x01f\x01v", expiry].concat();
    let of_redis = |earliest: &[u8]| [b"\x18\x01k", earliest, b"\x01\x01\x01f\x01v"].concat();
    for (header, with_valid, with_invalid) in [
        ("VALKEY080", of_valkey(&valid), of_valkey(&invalid)),
        ("REDIS0012", of_redis(&valid), of_redis(&invalid)),
    ] {
        assert!(read(header, &[&with_valid]).is_ok(), "{header}");
        let error = refusal(header, &[&with_invalid]);
        assert!(error.contains("the expiry of a field is invalid"), "{error}");
    }

    // A name of 1 MiB and one byte. Its deletion would have to name it in the log.
    let name = [b"\x80\x00\x10\x00\x01".as_slice(), &vec![b'n'; (1 << 20) + 1]].concat();
    let error = refusal("VALKEY080", &[b"\x16\x01k\x01", &name, b"\x01v", &valid]);
    assert!(error.contains("a name of more than 1 MiB"), "{error}");
}

#[test]
fn what_cannot_be_held_is_refused_by_name() {
    let in_other = "the key \"k\" at byte 11 of the RDB file is in database 16; a cluster has databases 0 to 15";
    // A value of the type `ReJSON-RL`, version 3.
    let module = b"\x07\x01k\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03";
    for section in [b"\x16\x01k", b"\x17\x01k"] {
        let expected = "the key \"k\" at byte 9 of the RDB file holds a hash of a release candidate of Redis 7.4, which is not supported";
        assert_eq!(refusal("REDIS0012", &[section]), expected);
    }
    for (header, section, kind) in [
        ("VALKEY081", b"\x17\x01k", "a path hash"),
        ("VALKEY081", b"\x18\x01k", "a value of a later version of Valkey"),
        ("REDIS0017", b"\x21\x01k", "a compressed bitmap"),
        ("REDIS0017", b"\x23\x01k", "a set whose members expire"),
    ] {
        assert!(refusal(header, &[section]).contains(kind), "{kind}");
    }
    assert_eq!(refusal("REDIS0012", &[b"\xfe\x10", KEY]), in_other);
    assert!(read("REDIS0012", &[b"\xfe\x10\xfe\x0f", KEY]).is_ok());
    assert_eq!(
        refusal("REDIS0012", &[module]),
        "the key \"k\" at byte 9 of the RDB file holds a value of the module \"ReJSON-RL\", which is not supported"
    );
    assert_eq!(
        refusal("REDIS0012", &[KEY, KEY]),
        "the key \"k\" at byte 14 of the RDB file exists already"
    );
}

#[test]
fn other_files_and_newer_versions_are_refused() {
    let known = "versions 1 to 17 of Redis and 80 to 81 of Valkey can be read";
    for (start, expected) in [
        ("REDIS0018", format!("the RDB file has version 0018; {known}")),
        ("REDIS0080", format!("the RDB file has version 0080; {known}")),
        ("VALKEY082", format!("the RDB file has version 082; {known}")),
        ("REDIS0000", format!("the RDB file has version 0000; {known}")),
        ("REDIS+011", format!("the RDB file has version +011; {known}")),
        ("VALKEY011", format!("the RDB file has version 011; {known}")),
        (
            "*1\r\n$4\r\nP",
            "this is not an RDB file: it begins with \"*1\\r\\n$4\\r\\nP\"".to_owned(),
        ),
    ] {
        assert_eq!(refusal(start, &[]), expected);
    }
    // An append-only file may begin with an RDB file.
    let file = [b"REDIS0009".as_slice(), KEY, b"\xff\0\0\0\0\0\0\0\0*1\r\n"].concat();
    let error = read_into(&mut Image::new(options()), &file).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the RDB file is damaged before byte 23: there is data after its end"
    );
}

/// Returns a file with all kinds of content that are written here.
fn whole() -> Vec<u8> {
    let mut image = Image::new(options());
    let expires_at = Some(WallTime::from_unix_millis(harness::START_MILLIS));
    let value = b"v";
    image
        .write(Effect::Set {
            key: b"s",
            value,
            expires_at,
        })
        .unwrap();
    let pairs = vec![(&b"f"[..], &b"1"[..]), (b"g", b"70000")];
    image.write(Effect::change(b"h", HashChange::Set { pairs })).unwrap();
    let elements = vec![(Score::ONE, &b"m"[..])];
    change(&mut image, b"z", SortedSetChange::Add { elements });
    let (end, elements) = (ListEnd::Right, vec![&b"e"[..], b"12"]);
    change(&mut image, b"l", ListChange::Push { end, elements });
    let members = vec![&b"m"[..], b"5"];
    image.write(Effect::change(b"u", SetChange::Add { members })).unwrap();
    let (name, code) = (b"a", b"#!lua name=a\n");
    image.write_metadata(MetadataChange::SetLibrary { name, code }).unwrap();
    let mut file = Vec::new();
    rdb::write(&image, &[("a", "b")], &mut file).unwrap();
    file
}

#[test]
fn a_cut_file_is_an_error_that_says_where() {
    let file = whole();
    for length in 0..file.len() {
        let error = read_into(&mut Image::new(options()), &file[..length]).unwrap_err();
        let expected = format!("the RDB file is cut off after {length} bytes");
        assert_eq!(error.to_string(), expected);
    }
}

#[test]
fn any_changed_byte_is_an_error() {
    let file = whole();
    for at in 0..file.len() {
        for change in 1..=u8::MAX {
            let mut changed = file.clone();
            changed[at] ^= change;
            let read = read_into(&mut Image::new(options()), &changed);
            assert!(read.is_err(), "byte {at} changed by {change:#x}");
        }
    }
}

/// Reader that returns single bytes, is interrupted between them, and may fail at the end.
struct Slow<'a> {
    rest: &'a [u8],
    interrupted: bool,
    fails: bool,
}

impl std::io::Read for Slow<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        self.interrupted = !self.interrupted;
        if self.interrupted {
            return Err(std::io::ErrorKind::Interrupted.into());
        }
        if self.rest.is_empty() && self.fails {
            return Err(std::io::Error::other("broken"));
        }
        let step = self.rest.len().min(1);
        buffer[..step].copy_from_slice(&self.rest[..step]);
        self.rest = &self.rest[step..];
        Ok(step)
    }
}

#[test]
fn it_does_not_matter_in_which_parts_the_bytes_come() {
    let file = whole();
    let slow = |fails, rest| Slow {
        rest,
        interrupted: false,
        fails,
    };
    let (mut image, mut expected) = (Image::new(options()), Image::new(options()));
    rdb::read(slow(false, &file), &mut image, |_, _| true).unwrap();
    read_into(&mut expected, &file).unwrap();
    assert_eq!(dump(&image), dump(&expected));
    let error = rdb::read(slow(true, &file[..20]), &mut Image::new(options()), |_, _| true).unwrap_err();
    assert_eq!(error.to_string(), "cannot read the RDB file from byte 20 on");
}
