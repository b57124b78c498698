//! Expiry of fields of hashes. The replies are those of Valkey 9.1.

use tenure_engine::command::Call;
use tenure_engine::{
    CommandError, Effect, Effects, EventClasses, Hash, Image, MetadataChange, Mode, OwnedArgs, Random,
};
use tenure_types::WallTime;

use crate::harness::{START_MILLIS, Shard, TextReply, after, find, run_any, words};

/// Numbers of fields of a packed hash, and of one whose table has many leaves.
const SIZES: [usize; 2] = [20, 5_000];

/// Returns a list of integers as a reply shows it.
fn integers(numbers: &[i64]) -> String {
    let shown: Vec<_> = numbers.iter().map(|number| format!("(integer) {number}")).collect();
    format!("[{}]", shown.join(" "))
}

/// Creates the hash `h` with this many fields `f0`, `f1`, … that have expired, and `stays`, which doesn't expire.
fn with_expired(count: usize) -> Shard {
    let pairs: String = (0..count).map(|number| format!(" f{number} 7")).collect();
    let mut shard = after(&[&format!("HSETEX h PX 10 FIELDS {count}{pairs}"), "HSET h stays v"]);
    shard.pass(10);
    shard
}

/// Runs a line on an image whose turn has begun.
fn run_on(image: &mut Image, line: &str) -> Result<String, CommandError> {
    let words = words(line);
    let args: OwnedArgs = words.iter().collect();
    let mut reply = TextReply::new(tenure_engine::Protocol::Resp2);
    let mut random = Random::new(1);
    (find(&words).unwrap().run)(&mut Call::new(args.as_args(), image, &mut random, &mut reply))?;
    Ok(reply.finish())
}

fn begin(shard: &mut Shard, mode: Mode) -> &mut Image {
    shard
        .primary
        .begin_turn(WallTime::from_unix_millis(shard.now_millis), mode);
    &mut shard.primary
}

fn stored_fields(image: &Image) -> usize {
    let entry = image.keyspace().selected().get(b"h");
    entry.map_or(0, |entry| <&Hash>::try_from(entry.value()).unwrap().len())
}

/// Deletes everything that has expired, as an owner does, and replays that.
fn expire_all(shard: &mut Shard) {
    let now = begin(shard, Mode::Primary).now();
    while shard.primary.next_expiry().is_some_and(|next| next <= now) {
        assert!(shard.primary.expire_some(8) < 400, "a call is bounded");
        shard.replica.replay(now, &shard.primary.take_effects()).unwrap();
    }
    assert_eq!(shard.primary.digest(), shard.replica.digest());
}

#[test]
fn expiries_are_set_under_conditions_shown_and_removed() {
    let at = START_MILLIS.cast_signed();
    after(&["HSET h a 1 b 2 c 3"]).check(&[
        ("HEXPIRE h 100 XX FIELDS 2 a x", &integers(&[0, -2])),
        ("HEXPIRE h 100 NX FIELDS 2 a a", &integers(&[1, 0])),
        ("HPEXPIRE h 200500 GT FIELDS 2 a b", &integers(&[1, 0])),
        ("HEXPIRE h 300 LT FIELDS 2 a b", &integers(&[0, 1])),
        ("HTTL h FIELDS 4 a b c x", &integers(&[201, 300, -1, -2])),
        ("HPTTL h FIELDS 1 a", &integers(&[200_500])),
        ("HEXPIRETIME h FIELDS 1 b", &integers(&[at / 1000 + 300])),
        ("HPEXPIRETIME h FIELDS 1 b", &integers(&[at + 300_000])),
        ("HPERSIST h FIELDS 4 a a c x", &integers(&[1, -1, -1, -2])),
        ("HEXPIREAT h 1 FIELDS 3 a b a", &integers(&[2, 2, -2])),
        ("HPEXPIREAT h 0 FIELDS 1 c", &integers(&[2])),
        ("EXISTS h", "(integer) 0"),
        ("HEXPIRE h 1 FIELDS 1 a", &integers(&[-2])),
        ("HTTL h FIELDS 1 a", &integers(&[-2])),
    ]);
}

#[test]
fn hsetex_sets_all_fields_or_none() {
    Shard::new().check(&[
        ("HSETEX h XX FIELDS 1 a 1", "(integer) 0"),
        ("HSETEX h FXX FIELDS 1 a 1", "(integer) 0"),
        ("HSETEX h NX FNX EX 100 FIELDS 2 a 1 b 2", "(integer) 1"),
        ("HSETEX h NX FIELDS 1 c 3", "(integer) 0"),
        ("HSETEX h FNX FIELDS 2 c 3 a 9", "(integer) 0"),
        ("HSETEX h FXX FIELDS 2 a 9 c 3", "(integer) 0"),
        ("HSETEX h KEEPTTL FIELDS 2 a 4 c 5", "(integer) 1"),
        ("HSETEX h FIELDS 1 b 6", "(integer) 1"),
        ("HTTL h FIELDS 3 a b c", &integers(&[100, -1, -1])),
        ("HSETEX h PXAT 1 FIELDS 2 b 7 d 8", "(integer) 1"),
        ("HGETALL h", r#"["a" "4" "c" "5"]"#),
        ("HSETEX fields EX 1 FIELDS 1 fields fields", "(integer) 1"),
    ]);
}

#[test]
fn hgetex_returns_values_and_changes_their_expiry() {
    after(&["HSET h a 1 b 2"]).check(&[
        ("HGETEX h EX 100 FIELDS 3 a x b", r#"["1" (nil) "2"]"#),
        ("HGETEX h PERSIST FIELDS 1 b", r#"["2"]"#),
        ("HGETEX h FIELDS 1 a", r#"["1"]"#),
        ("HTTL h FIELDS 2 a b", &integers(&[100, -1])),
        ("HGETEX h PX 0 FIELDS 3 a a b", r#"["1" (nil) "2"]"#),
        ("EXISTS h", "(integer) 0"),
    ]);
}

#[test]
fn wrong_arguments_change_nothing() {
    let mut shard = after(&["HSET h a 1"]);
    let long = "n".repeat(Hash::VOLATILE_NAME_BYTES_MAX + 1);
    shard.run(&format!("HSET h {long} 1"));
    for (line, error) in [
        ("HEXPIRE h 1 FIELDS 2 a", "numfields should be greater than 0"),
        ("HEXPIRE h 1 NX 1 a", "numfields should be greater than 0"),
        ("HEXPIRE h 1 NX XX FIELDS 1 a", "NX and XX, GT or LT options"),
        ("HEXPIRE h -1 FIELDS 1 a", "invalid expire time in 'hexpire' command"),
        ("HPEXPIRE h 9223372036854775807 FIELDS 1 a", "invalid expire time"),
        ("HTTL h FIELDS 2 a", "syntax error"),
        ("HGETEX h KEEPTTL FIELDS 1 a", "syntax error"),
        ("HSETEX h PERSIST FIELDS 1 a 1", "syntax error"),
        ("HSETEX h FNX FXX FIELDS 1 a 1", "syntax error"),
        ("HSETEX h EX 1 PX 1 FIELDS 1 a 1", "syntax error"),
        ("HSETEX h FIELDS 2 a 1", "numfields should be greater than 0"),
        (&format!("HEXPIRE h 1 FIELDS 2 a {long}"), "a field that expires may"),
        (&format!("HSETEX h EX 1 FIELDS 1 {long} 1"), "a field that expires may"),
    ] {
        let reply = shard.run(line);
        assert!(
            reply.starts_with(&format!("(error) ERR {error}")),
            "{line:.50}: {reply}"
        );
        assert_eq!(shard.effects_bytes, 0, "{line:.50}");
    }
}

#[test]
fn hset_removes_an_expiry_and_other_changes_keep_it() {
    for value in ["1".to_owned(), "long".repeat(20)] {
        after(&[
            &format!("HSETEX h EX 100 FIELDS 4 a 1 b 1 c 1 d {value}"),
            "HSET h a 2",
            "HINCRBY h b 1",
            "HINCRBYFLOAT h c 0.5",
            "COPY h copy",
            "RENAME copy new",
        ])
        .check(&[("HTTL new FIELDS 4 a b c d", &integers(&[-1, 100, 100, 100]))]);
    }
}

#[test]
fn reads_hide_expired_fields_and_delete_none() {
    for count in SIZES {
        let mut shard = with_expired(count);
        let image = begin(&mut shard, Mode::Primary);
        for (line, reply) in [
            ("HGETALL h", r#"["stays" "v"]"#),
            ("HMGET h f1 f2 f3", "[(nil) (nil) (nil)]"),
            ("HEXISTS h f4", "(integer) 0"),
            ("HSTRLEN h f5", "(integer) 0"),
            ("HPTTL h FIELDS 1 f6", "[(integer) -2]"),
            ("HKEYS h", r#"["stays"]"#),
            ("HVALS h", r#"["v"]"#),
            ("HSCAN h 0 COUNT 10000", r#"["0" ["stays" "v"]]"#),
            ("HRANDFIELD h", r#""stays""#),
            ("HRANDFIELD h 5", r#"["stays"]"#),
            ("HRANDFIELD h -2", r#"["stays" "stays"]"#),
        ] {
            assert_eq!(run_on(image, line).unwrap(), reply, "{line}, {count}");
        }
        assert!(image.take_effects().is_empty());
    }
}

#[test]
fn a_write_treats_an_expired_field_as_missing() {
    let mut shard = with_expired(SIZES[1]);
    shard.check(&[
        ("HSET h f0 v f1 v stays v", "(integer) 2"),
        ("HSETNX h f2 v", "(integer) 1"),
        ("HINCRBY h f3 1", "(integer) 1"),
        ("HSETEX h FNX KEEPTTL FIELDS 2 f4 v f5 v", "(integer) 1"),
        ("HDEL h f6", "(integer) 0"),
        ("HEXPIRE h 100 FIELDS 1 f7", &integers(&[-2])),
        ("HPERSIST h FIELDS 1 f8", &integers(&[-2])),
        ("HTTL h FIELDS 6 f0 f1 f2 f3 f4 f5", &integers(&[-1; 6])),
    ]);
}

#[test]
fn a_hash_is_gone_with_its_last_field() {
    let mut shard = after(&["HSETEX h PX 10 FIELDS 1 a 1", "HSETEX h PX 20 FIELDS 1 b 1"]);
    shard.pass(19);
    shard.check(&[("HLEN h", "(integer) 1")]);
    shard.pass(1);
    expire_all(&mut shard);
    shard.check(&[("DBSIZE", "(integer) 0")]);
    assert_eq!(shard.primary.stats().expired_fields, 2);
}

#[test]
fn expired_fields_are_deleted_without_being_accessed() {
    for count in SIZES {
        let mut shard = with_expired(count);
        let hashes = (0..600).map(|number| format!("HSETEX {number} PX 1 FIELDS 1 f v"));
        for line in hashes.chain(["HSETEX h PX 1000 FIELDS 1 later v".to_owned()]) {
            shard.run_alone(&line).unwrap();
        }
        shard.run("SET key v PX 1");
        shard.pass(1);
        expire_all(&mut shard);
        assert_eq!((shard.primary.keyspace().len(), stored_fields(&shard.primary)), (1, 2));
        shard.pass(1_000);
        expire_all(&mut shard);
        assert_eq!((shard.primary.next_expiry(), stored_fields(&shard.primary)), (None, 1));
    }
}

#[test]
fn fields_that_expire_dont_make_their_key_volatile() {
    let shard = after(&["HSETEX h EX 100 FIELDS 1 a 1"]);
    let database = shard.primary.keyspace().selected();
    assert_eq!((database.volatile(), database.with_volatile_fields()), (0, 1));
}

#[test]
fn a_field_that_was_hidden_does_not_come_back_on_an_owner_whose_clock_is_behind() {
    let mut shard = with_expired(1);
    let image = begin(&mut shard, Mode::Primary);
    run_on(image, "HGET h stays").unwrap();
    assert!(!image.log_time());
    for _ in 0..2 {
        assert_eq!(run_on(image, "HGET h f0").unwrap(), "(nil)");
        assert!(image.log_time());
    }
    let (now, effects) = (image.now(), image.take_effects());
    assert_eq!(Effects::of(&effects).collect::<Vec<_>>(), [Ok(Effect::Tick)]);
    shard.replica.replay(now, &effects).unwrap();
    shard
        .replica
        .begin_turn(WallTime::from_unix_millis(START_MILLIS), Mode::Primary);
    assert_eq!(run_on(&mut shard.replica, "HGET h f0").unwrap(), "(nil)");
}

#[test]
fn reads_work_and_log_nothing_while_the_log_is_full() {
    let mut shard = with_expired(1);
    let image = begin(&mut shard, Mode::Starved);
    assert_eq!(run_on(image, "HKEYS h").unwrap(), r#"["stays"]"#);
    assert_eq!(
        (image.log_time(), image.expire_some(8), image.effects_bytes()),
        (false, 0, 0)
    );
}

#[test]
fn fields_whose_expiry_was_postponed_stay() {
    let mut shard = with_expired(SIZES[1]);
    shard.now_millis = START_MILLIS;
    let names: String = (0..SIZES[1]).map(|number| format!(" f{number}")).collect();
    shard.run(&format!("HPEXPIRE h 20 FIELDS {}{names}", SIZES[1]));
    for (millis, left) in [(19, SIZES[1] + 1), (1, 1)] {
        shard.pass(millis);
        expire_all(&mut shard);
        assert_eq!(stored_fields(&shard.primary), left);
    }
}

#[test]
fn a_hash_with_many_expired_fields_does_not_hold_up_others() {
    let mut shard = with_expired(50_000);
    for number in 0..10 {
        shard.run_alone(&format!("HSETEX {number} PX 1 FIELDS 1 f v")).unwrap();
    }
    shard.pass(1);
    let image = begin(&mut shard, Mode::Primary);
    for _ in 0..50 {
        image.expire_some(8);
    }
    assert_eq!(image.keyspace().len(), 1);
    assert!(stored_fields(image) > 30_000);
}

#[test]
fn a_call_deletes_only_few_fields_with_long_names() {
    let mut shard = Shard::new();
    for number in 0..16 {
        let line = format!("HSETEX {} PX 1 FIELDS 1 {number}{} v", number % 8, "n".repeat(40 << 10));
        shard.logged_bytes(&line);
    }
    shard.pass(1);
    let image = begin(&mut shard, Mode::Primary);
    image.expire_some(8);
    assert_eq!(image.stats().expired_fields, 1);
}

#[test]
fn the_expiry_of_fields_is_an_event_of_hashes_and_of_expired_keys() {
    for (classes, expected) in [("Ehg", "hexpired del"), ("Ex", "hexpired"), ("El", "")] {
        let mut shard = after(&["HSETEX h PX 10 FIELDS 2 a 1 b 2"]);
        let classes = EventClasses::parse(classes.as_bytes()).unwrap();
        shard
            .primary
            .write_metadata(MetadataChange::Notify { classes })
            .unwrap();
        shard.pass(10);
        expire_all(&mut shard);
        let messages = shard.primary.take_messages().unwrap_or_default();
        let channels = messages.iter().map(|message| String::from_utf8_lossy(message.channel));
        let events: Vec<_> = channels.map(|name| name.replace("__keyevent@0__:", "")).collect();
        assert_eq!(events.join(" "), expected);
    }
}

#[test]
fn a_replica_has_the_same_fields_in_the_same_memory() {
    run_any(|random| {
        let [field, time] = [200, 5].map(|count| random.below(count));
        match random.below(6) {
            0 => format!("HSET h f{field} v"),
            1 | 2 => format!(
                "HSETEX h EX {time} FIELDS 2 f{field} v f{time} {}",
                "v".repeat(field % 66)
            ),
            3 => format!("HEXPIRE h {time} FIELDS 2 f{field} f{time}"),
            4 => format!("HPERSIST h FIELDS 2 f{field} f{time}"),
            _ => format!("HDEL h f{time}"),
        }
    });
}
