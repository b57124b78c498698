//! RDB files that are written here. `dataplane/compat` tests that other servers read them, and that their files are read here.

use tenure_engine::rdb::{self, Written};
use tenure_engine::{
    Effect, HashChange, Image, ListChange, ListEnd, MetadataChange, Random, Score, SetChange, SortedSetChange,
};
use tenure_types::WallTime;

use crate::harness::{self, Shard, after, change, dump, options, read_rdb};

fn written(image: &Image) -> Vec<u8> {
    let mut file = Vec::new();
    let written = rdb::write(image, &[("tenure-ver", "0.1.0")], &mut file).unwrap();
    let (keys, bytes) = (image.keyspace().len() as u64, file.len() as u64);
    assert_eq!(written, Written { keys, bytes });
    file
}

fn text(random: &mut Random) -> Vec<u8> {
    let longest = [1, 5, 5, 5, 20, 20, 20, 20, 20, 70][random.below(10)];
    match random.below(3) {
        0 => random.below(100_000_000).to_string().into(),
        1 => format!("-{}", random.below(70_000)).into(),
        _ => vec![random.next().to_le_bytes()[0]; random.below(longest)],
    }
}

/// Writes a key of any type, with values of any length. A key may be written again.
fn write_some(image: &mut Image, random: &mut Random) {
    let key = random.below(300).to_string();
    let key = key.as_bytes();
    let elements = [0, 1, 3, 10, 140, 600][random.below(6)];
    let texts: Vec<_> = (0..elements).map(|_| (text(random), text(random))).collect();
    match random.below(7) {
        6 => {
            let name = [b'a' + random.next().to_le_bytes()[0] % 26];
            let code = &[b"#!lua name=", &name[..], b"\n", &text(random)].concat();
            image
                .write_metadata(MetadataChange::SetLibrary { name: &name, code })
                .unwrap();
        }
        0 => {
            let longest = [1, 20, 70, 1_100, 200_000][random.below(5)];
            let (value, expires_at) = (&text(random).repeat(random.below(longest)), None);
            image.write(Effect::Set { key, value, expires_at }).unwrap();
        }
        1 => {
            image.write(Effect::Remove { key }).unwrap();
            let pairs = texts.iter().map(|(field, value)| (&field[..], &value[..])).collect();
            image.write(Effect::change(key, HashChange::Set { pairs })).unwrap();
        }
        2 => {
            image.write(Effect::Remove { key }).unwrap();
            let element = |(score, member): &'_ (Vec<u8>, Vec<u8>)| (score.len(), member.clone());
            let elements: Vec<_> = texts.iter().map(element).collect();
            let score = |length: usize| Score::new(length as f64 / -7.0).unwrap();
            let elements = elements.iter().map(|(length, member)| (score(*length), &member[..]));
            let elements = elements.collect();
            change(image, key, SortedSetChange::Add { elements });
        }
        3 => {
            image.write(Effect::Remove { key }).unwrap();
            let elements = texts.iter().flat_map(|(one, other)| [&one[..], other]).collect();
            let end = ListEnd::Left;
            change(image, key, ListChange::Push { end, elements });
        }
        4 => {
            image.write(Effect::Remove { key }).unwrap();
            let members = texts.iter().map(|(member, _)| &member[..]).collect();
            image.write(Effect::change(key, SetChange::Add { members })).unwrap();
        }
        _ => {
            // Some of these times are in the past.
            let at = WallTime::from_unix_millis(harness::START_MILLIS - 1_000 + random.next() % 2_000);
            image.write(Effect::ExpireAt { key, at }).unwrap();
        }
    }
}

#[test]
fn what_is_written_is_read_back() {
    for seed in 0..20 {
        println!("seed {seed}");
        let (mut image, mut random) = (Image::new(options()), Random::new(seed));
        for _ in 0..random.below(300) {
            write_some(&mut image, &mut random);
        }
        let file = written(&image);
        let (copy, read) = read_rdb(&file).unwrap();
        assert!(dump(&copy) == dump(&image));
        assert_eq!(copy.digest(), image.digest());
        assert_eq!((read.keys, read.skipped), (image.keyspace().len() as u64, 0));
        assert_eq!(read.bytes, file.len() as u64);
        assert_eq!(read.facts, [("tenure-ver".to_owned(), "0.1.0".to_owned())]);
    }
}

#[test]
fn stored_bytes_never_change() {
    let shard = after(&[
        "SET s hello PXAT 1700000060000",
        "SET i -129",
        "HSET h f v",
        "ZADD z 1.5 b -inf a",
    ]);
    let file = written(&shard.primary);
    let expected = b"REDIS0008\xfa\ntenure-ver\x050.1.0\xfe\x00\xfb\x04\x01\
        \xfc`R\xe6\xcf\x8b\x01\x00\x00\x00\x01s\x05hello\
        \x05\x01z\x02\x01b\x00\x00\x00\x00\x00\x00\xf8?\x01a\x00\x00\x00\x00\x00\x00\xf0\xff\
        \x04\x01h\x01\x01f\x01v\
        \x00\x01i\xc1\x7f\xff\
        \xff}\x08\xf8\xf4sp!,";
    assert_eq!(file.escape_ascii().to_string(), expected.escape_ascii().to_string());
}

/// Servers before Redis 7.0 refuse such a file because of its version.
#[test]
fn stored_bytes_of_libraries_never_change() {
    let mut image = Image::new(options());
    let code = b"#!lua name=a\n";
    image
        .write_metadata(MetadataChange::SetLibrary { name: b"a", code })
        .unwrap();
    image.write(Effect::set(b"k", b"v")).unwrap();
    let expected = b"REDIS0010\xfa\ntenure-ver\x050.1.0\xf5\r#!lua name=a\n\xfe\x00\xfb\x01\x00\x00\x01k\x01v\xff";
    let file = written(&image);
    let (found, _checksum) = file.split_at(file.len() - 8);
    assert_eq!(found.escape_ascii().to_string(), expected.escape_ascii().to_string());
}

#[test]
fn stored_bytes_of_lists_never_change() {
    let mut shard = Shard::new();
    shard.run("RPUSH l a \"\" 7");
    let expected = b"REDIS0008\xfa\ntenure-ver\x050.1.0\xfe\x00\xfb\x01\x00\
        \x01\x01l\x03\x01a\x00\xc0\x07\
        \xffsF&E\xbd\xb13\x93";
    let file = written(&shard.primary);
    assert_eq!(file.escape_ascii().to_string(), expected.escape_ascii().to_string());
}
