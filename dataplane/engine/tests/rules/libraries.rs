//! Libraries of functions: their first lines, changes, limits and payloads.

use tenure_engine::rdb::{self, RdbError};
use tenure_engine::{Effect, Image, Libraries, MetadataChange};
use tenure_types::WallTime;

use crate::harness::{Shard, dump, options};
use crate::payload::sealed;

/// Code of this length in a library.
fn code(name: &str, bytes: usize) -> Vec<u8> {
    let mut code = format!("#!lua name={name}\n").into_bytes();
    code.resize(bytes.max(code.len()), b' ');
    code
}

fn set(image: &mut Image, name: &str, code: &[u8]) {
    let name = name.as_bytes();
    image.write_metadata(MetadataChange::SetLibrary { name, code }).unwrap();
}

fn with(codes: &[(&str, usize)]) -> Image {
    let mut image = Image::new(options());
    for (name, bytes) in codes {
        set(&mut image, name, &code(name, *bytes));
    }
    image
}

/// Redis 7.0.15 returns the same names and errors.
#[test]
fn the_first_line_is_read_as_redis_reads_it() {
    let invalid_name =
        "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long";
    let cases: [(&[u8], Result<&str, &str>); 28] = [
        (b"", Err("Missing library metadata")),
        (b"#", Err("Missing library metadata")),
        (b"x\n", Err("Missing library metadata")),
        (b"\"#!lua\" name=b\n", Err("Missing library metadata")),
        (b"#!", Err("Invalid library metadata")),
        (b"#!lua name=a", Err("Invalid library metadata")),
        (b"#!lua name=a\0\n", Err("Invalid library metadata")),
        (b"#!\n", Err("Library name was not given")),
        (b"#!lua\n", Err("Library name was not given")),
        (b"#! lua name=a\n", Err("Invalid metadata value given: lua")),
        (b"#!lua name=a b=c\n", Err("Invalid metadata value given: b=c")),
        (b"#!lua foo=bar name=x\n", Err("Invalid metadata value given: foo=bar")),
        (
            b"#!lua name=a name=b\n",
            Err("Invalid metadata value, name argument was given multiple times"),
        ),
        (
            b"#!lua name=a-b name=c\n",
            Err("Invalid metadata value, name argument was given multiple times"),
        ),
        (b"#!lua name=\n", Err(invalid_name)),
        (b"#!lua name=a-b\n", Err(invalid_name)),
        (b"#!lua name=a=b\n", Err(invalid_name)),
        (b"#!js name=a-b\n", Err(invalid_name)),
        (b"#!lua name=a\n", Ok("lua a")),
        (b"#!lua name=\"a\"\n", Ok("lua a")),
        (b"#!lua name='a'\n", Ok("lua a")),
        (b"#!LUA name=a_2\n", Ok("LUA a_2")),
        (b"#!Lua NAME=A3\n", Ok("Lua A3")),
        (b"#!js name=a\n", Ok("js a")),
        (b"#!lua  name=a4  \nreturn", Ok("lua a4")),
        (b"#!lua\tname=a5\r\n", Ok("lua a5")),
        (b"#!lua name=a\nb=c\n", Ok("lua a")),
        (b"#!lua name=a\n\0", Ok("lua a")),
    ];
    for (code, expected) in cases {
        let found = Libraries::parse_header(code).map_err(|error| error.to_string());
        let found = found.map(|header| format!("{} {}", header.engine.escape_ascii(), header.name.escape_ascii()));
        let expected = expected.map(str::to_owned).map_err(str::to_owned);
        assert_eq!(found, expected, "{}", code.escape_ascii());
    }
}

#[test]
fn only_its_own_effects_change_a_library_and_replicas_repeat_them() {
    let mut shard = Shard::new();
    set(&mut shard.primary, "b", &code("b", 100));
    set(&mut shard.primary, "a", b"old");
    set(&mut shard.primary, "a", &code("a", 0));
    set(&mut shard.primary, "c", &code("c", 0));
    let applied = shard
        .primary
        .write_metadata(MetadataChange::RemoveLibrary { name: b"c" })
        .unwrap();
    assert_eq!((applied.added, applied.removed), (0, 1));
    let effects = shard.primary.take_effects();
    let now = WallTime::from_unix_millis(shard.now_millis);
    shard.replica.replay(now, &effects).unwrap();

    // Each command compares both images.
    for line in ["SET k v", "SWAPDB 0 1", "FLUSHDB", "FLUSHALL"] {
        assert_eq!(shard.run(line), "OK");
        for image in [&shard.primary, &shard.replica] {
            let names: Vec<_> = image.metadata().libraries.iter().map(|(name, _)| name).collect();
            assert_eq!(names, [b"a", b"b"], "after {line}");
            assert_eq!(image.metadata().libraries.get(b"a"), Some(&code("a", 0)[..]));
        }
    }
    assert_eq!(shard.primary.digest(), shard.replica.digest());
}

#[test]
fn a_reply_that_depends_on_libraries_waits_for_every_change_of_one() {
    for effect in [
        Effect::Metadata(MetadataChange::SetLibrary { name: b"a", code: b"" }),
        Effect::Metadata(MetadataChange::RemoveLibrary { name: b"b" }),
    ] {
        let mut image = Image::new(options());
        let _ = image.metadata().libraries.get(b"a");
        assert!(image.lookups().keys.is_empty());
        image.look_at_metadata();
        image.write(effect).unwrap();
        assert_eq!(image.lookups().keys.len(), 1);
        assert_eq!(image.lookups().keys, image.written().keys);
        assert!(!image.written().all);
    }
}

#[test]
fn the_revision_tells_whether_libraries_are_the_same() {
    let mut image = with(&[("a", 0)]);
    let mut revisions = vec![Libraries::default().revision(), image.metadata().libraries.revision()];
    for (name, code) in [("b", code("b", 0)), ("a", code("a", 50)), ("a", code("b", 0))] {
        set(&mut image, name, &code);
        revisions.push(image.metadata().libraries.revision());
    }
    let last = *revisions.last().unwrap();
    image.begin_undoable(usize::MAX);
    image
        .write_metadata(MetadataChange::RemoveLibrary { name: b"b" })
        .unwrap();
    revisions.push(image.metadata().libraries.revision());
    image.roll_back();
    assert_eq!(image.metadata().libraries.revision(), last);
    revisions.sort_unstable();
    revisions.dedup();
    assert_eq!(revisions.len(), 6);

    let (one, other) = (with(&[("a", 0), ("b", 9)]), with(&[("b", 50), ("a", 0), ("b", 9)]));
    assert_eq!(
        one.metadata().libraries.revision(),
        other.metadata().libraries.revision()
    );
}

#[test]
fn libraries_count_towards_the_memory_limit() {
    let mut image = with(&[]);
    let empty_bytes = image.memory_bytes();
    image.set_limits(Some(empty_bytes + 100_000), image.options().policy);
    set(&mut image, "a", &code("a", 50_000));
    assert!(image.memory_bytes() >= empty_bytes + 50_000 && !image.is_over_limit());
    set(&mut image, "b", &code("b", 60_000));
    assert!(image.is_over_limit());
    // Up to twice the limit may be taken, as by every command.
    let mut add = |bytes| {
        image.write_metadata(MetadataChange::SetLibrary {
            name: b"c",
            code: &code("c", bytes),
        })
    };
    assert!(add(50_000).is_ok());
    let error = add(150_000).unwrap_err();
    assert!(error.to_string().starts_with("OOM "), "{error}");
    for name in [b"a", b"b", b"c"] {
        image.write_metadata(MetadataChange::RemoveLibrary { name }).unwrap();
    }
    assert_eq!(image.memory_bytes(), empty_bytes);
}

#[test]
fn all_libraries_together_have_a_bounded_length() {
    let (max, half) = (Libraries::CODE_BYTES_MAX, Libraries::CODE_BYTES_MAX / 2);
    let image = with(&[("a", half), ("b", 100)]);
    let admits = |name: &str, bytes: usize| {
        image
            .metadata()
            .libraries
            .admit([(name.as_bytes(), &*code(name, bytes))].into_iter())
    };
    assert_eq!(admits("c", half - 100), Ok(()));
    let error = admits("c", half - 99).unwrap_err().to_string();
    assert_eq!(
        error,
        "the libraries of functions would have more than 16777216 bytes of code together"
    );
    // The code that is replaced doesn't count.
    assert_eq!(admits("a", max - 100), Ok(()));
    assert!(admits("a", max - 99).is_err());
    // Several are admitted together or not at all.
    let two = with(&[("c", half - 200), ("d", 101)]);
    assert!(
        image
            .metadata()
            .libraries
            .admit(two.metadata().libraries.iter())
            .is_err()
    );
    let two = with(&[("c", half - 200), ("d", 100)]);
    assert!(
        image
            .metadata()
            .libraries
            .admit(two.metadata().libraries.iter())
            .is_ok()
    );
}

#[test]
fn a_file_whose_libraries_cannot_be_stored_is_refused() {
    let large = code("c", Libraries::CODE_BYTES_MAX);
    let cases = [
        (vec![code("a", 0), b"return 1".to_vec()], "Missing library metadata"),
        (vec![code("a", 0), code("a", 50)], "Library 'a' already exists"),
        (
            vec![code("a", 0), large],
            "the libraries of functions would have more than 16777216 bytes of code together",
        ),
    ];
    for (codes, expected) in cases {
        let mut image = Image::new(options());
        for (number, code) in codes.iter().enumerate() {
            set(&mut image, &number.to_string(), code);
        }
        let mut file = Vec::new();
        rdb::write(&image, &[], &mut file).unwrap();
        let error = rdb::read(&file[..], &mut Image::new(options()), |_, _| true).unwrap_err();
        assert!(error.to_string().ends_with("cannot be loaded"), "{error}");
        assert!(
            matches!(&error, RdbError::Library { source, .. } if source.to_string() == expected),
            "{error:?}"
        );
        let error = Libraries::of_dump(&image.metadata().libraries.dump()).unwrap_err();
        assert_eq!(error.to_string(), format!("ERR {expected}"));
    }
}

#[test]
fn a_file_with_libraries_takes_no_more_memory_than_it_may() {
    let (image, mut file) = (with(&[("a", 1 << 20), ("b", 1 << 20)]), Vec::new());
    rdb::write(&image, &[], &mut file).unwrap();
    let read = |memory_bytes_max| {
        let limits = rdb::Limits {
            memory_bytes_max,
            ..rdb::Limits::NONE
        };
        rdb::read_within(limits, &file[..], &mut Image::new(options()), |_, _| true)
    };
    assert!(matches!(read(3 << 19), Err(RdbError::TooLarge { .. })));
    assert!(read(3 << 20).is_ok());
}

/// Payload of FUNCTION DUMP of Redis 7.0.15 with two libraries.
const OF_REDIS: &[u8] = b"\xf5@B#!lua name=a\nredis.register_function('g', function() return 1 end)\
    \xf5@B#!lua name=b\nredis.register_function('f', function() return 1 end)\n\x00v\xf7\xddkp\xaa\xdf\x81";

#[test]
fn payloads_are_those_of_redis() {
    let libraries = Libraries::of_dump(OF_REDIS).unwrap();
    let names: Vec<_> = libraries.iter().map(|(name, _)| name).collect();
    assert_eq!(names, [b"a", b"b"]);
    assert_eq!(
        libraries.dump().escape_ascii().to_string(),
        OF_REDIS.escape_ascii().to_string()
    );
    assert_eq!(Libraries::default().dump(), b"\n\x00]\x9b\\@\x0f\x7f\xa2\xda");
    assert_eq!(
        Libraries::of_dump(&Libraries::default().dump()),
        Ok(Libraries::default())
    );
}

#[test]
fn a_damaged_payload_is_an_error() {
    let refusal = |payload: &[u8]| Libraries::of_dump(payload).unwrap_err().to_string();
    for length in 0..OF_REDIS.len() {
        let error = refusal(&OF_REDIS[..length]);
        assert_eq!(error, "ERR DUMP payload version or checksum are wrong");
    }
    for at in 0..OF_REDIS.len() {
        let mut changed = OF_REDIS.to_vec();
        changed[at] ^= 1;
        assert_eq!(refusal(&changed), "ERR DUMP payload version or checksum are wrong");
    }
    assert_eq!(refusal(&sealed(b"\x00\x01v", 10)), "ERR given type is not a function");
    for cut in [&b"\xf5"[..], b"\xf5\x05ab", b"\xf5\x81\xff\xff\xff\xff\xff\xff\xff\xff"] {
        assert_eq!(refusal(&sealed(cut, 10)), "ERR Bad data format");
    }
}

#[test]
fn libraries_are_part_of_a_snapshot() {
    let (image, mut file) = (with(&[("b", 70_000), ("a", 0)]), Vec::new());
    rdb::write(&image, &[], &mut file).unwrap();
    let mut copy = Image::new(options());
    rdb::read(&file[..], &mut copy, |_, _| false).unwrap();
    assert_eq!(dump(&copy), dump(&image));
    assert_eq!(copy.metadata().libraries, image.metadata().libraries);
    assert_ne!(copy.digest(), Image::new(options()).digest());
}
