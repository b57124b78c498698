//! Keys that each command changes: transactions that watch them don't run. And a command whose reply is too long must not remove the data
//! that it could not return, and at the ceiling of the memory a command is refused if and only if it needs more.

use std::collections::BTreeSet;

use tenure_engine::command::{Call, Flags};
use tenure_engine::{CommandError, Effect, Effects, EventClasses, MetadataChange, Mode, OwnedArgs, Protocol, Reply};
use tenure_types::{EvictionPolicy, WallTime};

use crate::harness::{START_MILLIS, Shard, find, words};

const KEYS: [&str; 14] = [
    "s", "s2", "i", "e", "h", "z", "z2", "l", "l2", "l1", "t", "t2", "x", "n",
];

/// Initial data. `n` is missing, and `e` is the only key with an expiry.
pub(crate) const DATA: [&str; 17] = [
    "SET s v",
    "SET s2 w",
    "SET i 5",
    "SET e v EX 1000",
    "HSET h f v i 5",
    "HEXPIRE h 1000 FIELDS 1 i",
    "ZADD z 1 a 2 b",
    "ZADD z2 1 a",
    "RPUSH l a b",
    "RPUSH l2 a",
    "RPUSH l1 a",
    "SADD t a b",
    "SADD t2 b",
    "XADD x 1 f v",
    "XADD x 2 f v",
    "XGROUP CREATE x g 0",
    "XREADGROUP GROUP g c COUNT 1 STREAMS x >",
];

/// Commands and the keys that they change. Most lines were run on redis 7.0.15; where that reports other
/// keys, a comment says so.
pub(crate) const CASES: &[(&str, &str)] = &[
    ("APPEND s \"\"", ""), // redis: s
    ("APPEND n \"\"", "n"),
    ("GETDEL n", ""),
    ("GETEX s", ""),
    ("GETEX s PERSIST", ""),
    ("GETEX e PERSIST", "e"),
    ("GETEX s EX 100", "s"),
    ("GETSET s v", "s"),
    ("INCR i", "i"),
    ("DECR i", "i"),
    ("INCRBY i 0", "i"),
    ("INCRBYFLOAT i 0", "i"),
    ("DECRBY i 0", "i"),
    ("MSET s v s2 v", "s s2"),
    ("MSETNX n v s v", ""),
    ("SET s v", "s"),
    ("SET n v XX", ""),
    ("SET s v NX", ""),
    ("SET s v KEEPTTL", "s"),
    ("SETNX s x", ""),
    ("SETEX s 9 v", "s"),
    ("PSETEX s 9 v", "s"),
    ("DELIFEQ s v", "s"),
    ("DELIFEQ s x", ""),
    ("DELEX s IFNE v", ""),
    ("DELEX l", "l"),
    ("INCREX i UBOUND 5", ""),
    ("INCREX i UBOUND 6", "i"),
    ("MSETEX 2 n v s v NX", ""),
    ("MSETEX 2 n v s v EX 9", "n s"),
    ("SETBIT s 0 0", ""),
    ("SETBIT s 8 0", "s"),
    ("BITFIELD s SET u8 0 118 GET u8 800", ""),
    ("BITFIELD s INCRBY u8 0 1", "s"),
    ("BITOP NOT n n", ""),
    ("BITOP OR s n", "s"),
    ("BITOP OR n s", "n"),
    ("PFADD n", "n"),
    ("PFMERGE n", "n"),
    ("PFMERGE n s", ""),
    ("GEOADD z NX 1 1 a", ""),
    ("GEOADD n 1 1 a", "n"),
    ("GEORADIUS z 0 0 1 m STORE n", ""),
    ("GEORADIUSBYMEMBER z a 1 km STORE n", "n"),
    ("GEOSEARCHSTORE s z FROMLONLAT 0 0 BYRADIUS 1 m", "s"),
    ("SORT l ALPHA", ""),
    ("SORT l ALPHA STORE l", "l"),
    ("SORT n STORE n", ""),
    ("LMOVEM l l LEFT RIGHT COUNT 9 OBO", ""),
    ("LMOVEM l l2 LEFT LEFT COUNT 9 OBO", "l l2"),
    ("BLMOVEM l l2 LEFT LEFT 0 EXACTLY 3 BULK", ""),
    ("XDELEX x ACKED IDS 2 1 2", ""),
    ("XDELEX x DELREF IDS 1 1", "x"),
    ("XACKDEL x g IDS 1 2", ""),
    ("XACKDEL x g IDS 1 1", "x"),
    ("XTRIM x MAXLEN 0 ACKED", ""),
    ("SETRANGE s 0 v", "s"),
    ("SETRANGE s 0 \"\"", ""),
    ("SETRANGE n 5 \"\"", ""),
    ("COPY s s2", ""),
    ("COPY s n", "n"),
    ("COPY n s", ""),
    ("COPY s s2 REPLACE", "s2"),
    ("DEL n s", "s"),
    ("UNLINK n", ""),
    ("EXPIRE n 100", ""),
    ("EXPIRE s 100", "s"),
    ("EXPIRE e 1000", "e"),
    ("EXPIRE e 5 GT", ""),
    ("EXPIRE s 5 XX", ""),
    ("EXPIRE s -1", "s"),
    ("PEXPIRE s 9", "s"),
    ("PEXPIREAT n 9", ""),
    ("MOVE s 1", "s"),
    ("MOVE n 1", ""),
    ("COPY s s DB 1", ""),
    ("SWAPDB 0 1", "s s2 i e h z z2 l l2 l1 t t2 x n"), // redis: all but n
    ("SWAPDB 1 1", ""),
    ("FLUSHALL", "s s2 i e h z z2 l l2 l1 t t2 x n"), // redis: all but n
    ("FLUSHDB", "s s2 i e h z z2 l l2 l1 t t2 x"),
    ("EXPIREAT s 100", "s"),
    ("PERSIST s", ""),
    ("PERSIST e", "e"),
    ("RENAME s s", ""),
    ("RENAME s s2", "s s2"),
    ("RENAMENX s s2", ""),
    ("RENAMENX s s", ""),
    ("RENAMENX s n", "s n"),
    ("TOUCH s", ""),
    ("HDEL h x", ""),
    ("HDEL h f", "h"),
    ("HGETDEL h FIELDS 1 f", "h"),
    ("HGETDEL h FIELDS 1 x", ""),
    ("HEXPIRE h 100 FIELDS 1 f", "h"),
    ("HEXPIRE h 100 XX FIELDS 2 f x", ""),
    ("HPEXPIRE h 0 FIELDS 1 f", "h"),
    ("HEXPIREAT n 100 FIELDS 1 f", ""),
    ("HPEXPIREAT h 1 FIELDS 1 x", ""),
    ("HPERSIST h FIELDS 1 f", ""),
    ("HPERSIST h FIELDS 1 i", "h"),
    ("HGETEX h FIELDS 1 i", ""),
    ("HGETEX h PERSIST FIELDS 1 f", ""),
    ("HGETEX h EX 100 FIELDS 1 f", "h"),
    ("HSETEX h FNX EX 100 FIELDS 1 f v", ""),
    ("HSETEX n EX 100 FIELDS 1 f v", "n"),
    ("HSET h f v", "h"),
    ("HMSET h f v", "h"),
    ("HSETNX h f w", ""),
    ("HINCRBY h i 0", "h"),
    ("HINCRBYFLOAT h i 0", "h"),
    ("ZADD z 1 a", ""),
    ("ZADD z XX 1 x", ""),
    ("ZADD z GT 0 a", ""),
    ("ZADD z NX 5 a", ""),
    ("ZADD z CH 1 a", ""),
    ("ZADD z INCR 0 a", ""),
    ("ZINCRBY z 0 a", ""),
    ("ZADD n XX 1 a", ""),
    ("ZREM z x", ""),
    ("ZREM z a", "z"),
    ("ZREMRANGEBYRANK z 5 9", ""),
    ("ZREMRANGEBYSCORE z 50 90", ""),
    ("ZREMRANGEBYLEX z [x [y", ""),
    ("ZPOPMIN z 0", ""),
    ("ZPOPMIN z", "z"),
    ("ZPOPMAX n", ""),
    ("ZMPOP 2 n z MIN", "z"),
    ("BZPOPMIN n z 0", "z"),
    ("BZPOPMAX n 0", ""),
    ("BZMPOP 0 2 n z MIN", "z"),
    ("ZMPOP 2 z z2 MIN", "z"),
    ("ZDIFFSTORE n 2 z z", ""),
    ("ZDIFFSTORE z2 2 z z", "z2"),
    ("ZDIFFSTORE s 2 z z", "s"),
    ("ZUNIONSTORE z 1 z", "z"),
    ("ZUNIONSTORE n 1 z", "n"),
    ("ZINTERSTORE z2 2 z n", "z2"),
    ("ZINTERSTORE n 2 z n", ""),
    ("ZRANGESTORE n z 0 -1", "n"),
    ("ZRANGESTORE z2 z 5 9", "z2"),
    ("ZRANGESTORE n z 5 9", ""),
    ("LINSERT l BEFORE x y", ""),
    ("LINSERT l BEFORE a y", "l"),
    ("LINSERT n BEFORE a y", ""),
    ("LPOP l 0", ""),
    ("LPOP n", ""),
    ("RPOP l", "l"),
    ("LPUSH l x", "l"),
    ("LPUSHX n x", ""),
    ("RPUSH n x", "n"),
    ("RPUSHX l x", "l"),
    ("LREM l 0 x", ""),
    ("LREM l 0 a", "l"),
    ("LSET l 0 a", "l"),
    ("LTRIM l 0 -1", ""), // redis: l
    ("LTRIM n 0 -1", ""),
    ("LTRIM l 5 9", "l"),
    ("RPOPLPUSH n l", ""),
    ("RPOPLPUSH l l2", "l l2"),
    ("RPOPLPUSH l l", "l"),
    ("RPOPLPUSH l1 l1", ""),     // redis: l1
    ("LMOVE l l LEFT LEFT", ""), // redis: l
    ("LMOVE l l2 LEFT LEFT", "l l2"),
    ("LMOVE n l LEFT LEFT", ""),
    ("LMPOP 2 n l LEFT", "l"),
    ("BLPOP n l 0", "l"),
    ("BRPOP n 0", ""),
    ("BLMPOP 0 2 n l LEFT", "l"),
    ("BLMOVE l l2 LEFT LEFT 0", "l l2"),
    ("BRPOPLPUSH n l 0", ""),
    ("LMPOP 2 l l2 LEFT", "l"),
    ("SADD t a", ""),
    ("SADD t x", "t"),
    ("SREM t x", ""),
    ("SREM t a", "t"),
    ("SMOVE t t2 x", ""),
    ("SMOVE t t2 a", "t t2"),
    ("SMOVE t t2 b", "t"),
    ("SMOVE t t a", ""),
    ("SMOVE t n a", "t n"),
    ("SMOVE n t a", ""),
    ("SPOP t 0", ""),
    ("SPOP t", "t"),
    ("SPOP n", ""),
    ("SPOP t 99", "t"),
    ("SDIFFSTORE n t t", ""),
    ("SDIFFSTORE t2 t t", "t2"),
    ("SUNIONSTORE t2 t2", "t2"),
    ("SINTERSTORE t2 t n", "t2"),
    ("SINTERSTORE n t n", ""),
    ("SINTERSTORE s t n", "s"),
    ("XADD x 3 f v", "x"),
    ("XADD x 1 f v", ""),
    ("XADD n NOMKSTREAM * f v", ""),
    ("XDEL x 1", "x"),
    ("XDEL x 9", ""),
    ("XTRIM x MAXLEN 1", "x"),
    ("XTRIM x MAXLEN ~ 1", ""),
    ("XGROUP CREATE n g $ MKSTREAM", "n"),
    ("XGROUP CREATECONSUMER x g c", ""),
    ("XACK x g 2", ""),
    ("XCLAIM x g c 9 1", ""),
    // Redis reports no key for these changes.
    ("XSETID x 9", "x"),
    ("XGROUP DESTROY x g", "x"),
    ("XREADGROUP GROUP g c STREAMS x >", "x"),
    ("XREADGROUP GROUP g c STREAMS x 0", "x"),
    ("XACK x g 1", "x"),
    ("XCLAIM x g d 0 1 JUSTID", "x"),
    ("XAUTOCLAIM x g d 0 0", "x"),
    ("RESTORE s 0 \"\\x00\\xc0\\x01\\x06\\x00\\xb0\\x95\\x8f6$T-o\"", ""),
    (
        "RESTORE s 0 \"\\x00\\xc0\\x01\\x06\\x00\\xb0\\x95\\x8f6$T-o\" REPLACE",
        "s",
    ),
    (
        "RESTORE n 1 \"\\x00\\xc0\\x01\\x06\\x00\\xb0\\x95\\x8f6$T-o\" ABSTTL",
        "",
    ),
    (
        "RESTORE s 1 \"\\x00\\xc0\\x01\\x06\\x00\\xb0\\x95\\x8f6$T-o\" ABSTTL REPLACE",
        "s",
    ),
];

#[test]
fn a_command_touches_the_keys_that_it_changes_and_no_other() {
    let mut wrong = Vec::new();
    for (line, expected) in CASES {
        let mut shard = Shard::new();
        DATA.iter().for_each(|line| drop(shard.run(line)));
        shard.run(line);
        let written = shard.primary.written();
        let is_touched = |key: &&str| {
            written.all
                || written
                    .keys
                    .contains(&shard.primary.keyspace().position(key.as_bytes()))
        };
        let touched: BTreeSet<_> = KEYS.into_iter().filter(is_touched).collect();
        if touched != expected.split_whitespace().collect() {
            wrong.push(format!("{line}: {touched:?} instead of {expected:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn above_the_ceiling_a_command_is_refused_if_and_only_if_it_grows_and_changes_nothing_then() {
    let (long, mut refused) = (vec![b'n'; 4 << 10], 0);
    let shard = || {
        let mut shard = Shard::new();
        DATA.iter().for_each(|line| drop(shard.run_alone(line)));
        let classes = EventClasses::parse(b"KEA").unwrap();
        shard
            .primary
            .write_metadata(MetadataChange::Notify { classes })
            .unwrap();
        shard.primary.take_effects();
        shard.primary
    };
    for (line, _) in CASES {
        // The line itself, and the line with each of its words made long.
        for at in 0..words(line).len() {
            let mut words = words(line);
            if at > 0 {
                words[at].clone_from(&long);
            }
            let [mut free, mut full] = [shard(), shard()].map(|primary| Shard {
                primary,
                ..Shard::new()
            });
            full.primary.set_limits(Some(1), EvictionPolicy::NoEviction);
            let (bytes, digest) = (free.primary.memory_bytes(), free.primary.digest());
            let [expected, outcome] = [&mut free, &mut full].map(|shard| shard.run_args_alone(&words));
            let effects = free.primary.take_effects();
            let is_expiry = |effect| matches!(effect, Ok(Effect::ExpireAt { .. } | Effect::SwapDatabases { .. }));
            let must_refuse = free.primary.memory_bytes() > bytes && !Effects::of(&effects).all(is_expiry);
            let found = (outcome, full.primary.digest(), full.primary.take_effects());
            if must_refuse {
                assert_eq!(
                    found,
                    (Err(CommandError::OutOfMemory), digest, Vec::new()),
                    "{line}, word {at}"
                );
                assert_eq!(full.primary.messages_bytes(), 0, "{line}, word {at}");
                refused += 1;
            } else {
                assert_eq!(found, (expected, free.primary.digest(), effects), "{line}, word {at}");
            }
        }
    }
    assert!(refused > CASES.len() / 2, "{refused}");
}

/// Reply to a client that can't be sent anything more.
#[derive(Default)]
struct Full {
    /// Number of strings that were written.
    strings: usize,
}

impl Reply for Full {
    fn protocol(&self) -> Protocol {
        Protocol::Resp3
    }
    fn check_length(&self) -> Result<(), CommandError> {
        Err(CommandError::ReplyTooLong { bytes_max: 0 })
    }
    fn bulk(&mut self, _: &[u8]) {
        self.strings += 1;
    }
    fn simple(&mut self, _: &[u8]) {}
    fn error(&mut self, _: &[u8]) {}
    fn integer(&mut self, _: i64) {}
    fn null(&mut self) {}
    fn null_array(&mut self) {}
    fn array(&mut self, _: usize) {}
    fn map(&mut self, _: usize) {}
    fn set(&mut self, _: usize) {}
    fn double(&mut self, _: f64) {}
    fn boolean(&mut self, _: bool) {}
    fn verbatim(&mut self, _: &str, _: &[u8]) {}
}

#[test]
fn a_command_that_cannot_tell_what_it_takes_takes_nothing() {
    let mut tried = BTreeSet::new();
    for (line, _) in CASES {
        let mut shard = Shard::new();
        DATA.iter().for_each(|line| drop(shard.run(line)));
        let words = words(line);
        let (command, args) = (find(&words).unwrap(), words.iter().collect::<OwnedArgs>());
        let mut reply = Full::default();
        shard
            .primary
            .begin_turn(WallTime::from_unix_millis(START_MILLIS), Mode::Primary);
        let mut call = Call::new(args.as_args(), &mut shard.primary, &mut shard.random, &mut reply);
        let outcome = (command.run)(&mut call);
        // XADD takes nothing, and replies with an ID.
        let is_short = command.spec.flags.has(Flags::WRITES_DIGITS) || command.spec.name == "xadd";
        let may_change = reply.strings == 0 || is_short;
        assert!(may_change || shard.primary.effects_bytes() == 0, "{line}: {outcome:?}");
        tried.insert(command.spec.name);
    }
    let all = tenure_engine::commands::all().filter(|command| command.spec.flags.has(Flags::WRITE));
    let missing: Vec<_> = all
        .map(|command| command.spec.name)
        .filter(|name| !tried.contains(name))
        .collect();
    assert!(missing.is_empty(), "{missing:?} are not among the cases");
}
