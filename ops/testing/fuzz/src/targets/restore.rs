//! Payloads of RESTORE and FUNCTION RESTORE. An input is a payload without its checksum, which the target adds.
//! Checks that a refused payload changes nothing, and that a restored value survives commands, replication, DUMP and snapshots.

use std::collections::BTreeSet;

use crc::{CRC_64_REDIS, Crc};
use tenure_engine::testing::words;
use tenure_engine::{Libraries, rdb};
use tenure_types::WallTime;

use super::rdb::{assert_survives_snapshot, saved_by_servers};
use crate::Target;
use crate::shard::{Shard, image};

pub(crate) const TARGET: Target = Target {
    name: "restore",
    run,
    seeds,
    words: "\x09\0 \x0c\0 \x0e\0 \x0f\0 \x50\0 \x51\0 inf -inf nan -0 1e308 9223372036854775807 #!lua name=",
};

/// Commands for each type, separated by commas. Names of fields, groups and consumers are those of the seeds.
const COMMANDS: [(&str, &str); 6] = [
    (
        "string",
        "get k, getrange k 1 -2, bitcount k, pfcount k, pfadd k a, incr k, incrbyfloat k 1.5, append k a",
    ),
    (
        "list",
        "lrange k 0 -1, lpos k a, sort k alpha, linsert k before b c, lrem k -1 a, lset k -1 a, lpop k 2, rpush k a",
    ),
    (
        "set",
        "smembers k, sscan k 0, srandmember k -3, sort k, sadd k 1 a, srem k 2 b, spop k 2",
    ),
    (
        "hash",
        "hgetall k, hscan k 0, hrandfield k -3 withvalues, hpttl k fields 2 a f, hincrby k f 1, hexpire k 9 fields 1 f, \
         hpersist k fields 1 a, hset k n v, hdel k a b",
    ),
    (
        "zset",
        "zrange k 0 -1 withscores, zrangebyscore k (0 inf, zrangebylex k - +, zrank k a, zscan k 0, zrandmember k -3, \
         geosearch k fromlonlat 0 0 byradius 9999 km, zincrby k 1 a, zpopmin k 2, zremrangebyrank k 1 2",
    ),
    (
        "stream",
        "xrange k - +, xrevrange k + -, xinfo stream k full, xinfo groups k, xinfo consumers k g, xpending k g, \
         xpending k g - + 9, xreadgroup group g c streams k 0, xadd k * f v, xreadgroup group g d streams k >, \
         xclaim k g d 0 1-1, xautoclaim k g e 0 0, xack k g 2-1, xgroup delconsumer k g c, xdel k 1-1, xtrim k maxlen 1, \
         xinfo groups k",
    ),
];

fn run(input: &[u8]) -> bool {
    let (mut shard, payload) = (Shard::new(), sealed(input));
    if let Ok(libraries) = Libraries::of_dump(&payload) {
        assert_eq!(
            Libraries::of_dump(&libraries.dump()).unwrap().revision(),
            libraries.revision()
        );
        return true;
    }
    if !restore(&mut shard, &payload) {
        assert_eq!(shard.primary.digest(), image().digest());
        return false;
    }
    assert_survives_dump(&mut shard);
    let kind = shard.run("type k").unwrap();
    let commands = COMMANDS.iter().filter(|(name, _)| *name == kind);
    for line in commands.flat_map(|(_, lines)| lines.split(',')) {
        shard.run(line);
    }
    assert_survives_dump(&mut shard);
    // Fields expire.
    shard.now = WallTime::from_unix_millis(1 << 47);
    for line in ["hgetall k", "memory usage k", "object encoding k", "copy k c", "del k"] {
        shard.run(line);
    }
    true
}

fn sealed(input: &[u8]) -> Vec<u8> {
    const CRC: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);
    [input, &CRC.checksum(input).to_le_bytes()].concat()
}

fn restore(shard: &mut Shard, payload: &[u8]) -> bool {
    shard.call(&[b"restore".as_slice(), b"k", b"0", payload]).is_some()
}

fn assert_survives_dump(shard: &mut Shard) {
    let (dumped, mut other) = (shard.run("dump k").unwrap(), Shard::new());
    if dumped != "(nil)" {
        assert!(restore(&mut other, &unescaped(&dumped)));
    }
    assert_eq!(shard.primary.digest(), other.primary.digest());
    assert_survives_snapshot(&shard.primary);
}

/// Returns the bytes of a reply that is a string.
fn unescaped(reply: &str) -> Vec<u8> {
    let parts: Vec<_> = reply
        .split("\\\\")
        .map(|part| part.replace("\\r", "\r").replace("\\t", "\t"))
        .collect();
    words(&parts.join("\\\\")).remove(0)
}

/// Returns the values in the files of real servers, which have formats that we never write.
fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = BTreeSet::new();
    for file in saved_by_servers() {
        let version: u16 = str::from_utf8(&file[6..9]).unwrap().parse().unwrap();
        let add = |key: &[u8], _| {
            // A key with a short name is stored as format, length, name and value. Only RESTORE knows where that ends.
            let name = [&[u8::try_from(key.len()).unwrap_or(0)], key].concat();
            if let Some(at) = file.windows(name.len()).position(|bytes| bytes == name) {
                let (format, rest, mut shard) = (file[at - 1], &file[at + name.len()..], Shard::new());
                let mut inputs = (1..rest.len()).map(|end| [&[format], &rest[..end], &version.to_le_bytes()].concat());
                seeds.extend(inputs.find(|input| restore(&mut shard, &sealed(input))));
            }
            false
        };
        let mut image = image();
        rdb::read(file.as_slice(), &mut image, add).unwrap();
        seeds.insert(
            image
                .metadata()
                .libraries
                .dump()
                .split_last_chunk::<8>()
                .unwrap()
                .0
                .to_vec(),
        );
    }
    seeds.into_iter().collect()
}
