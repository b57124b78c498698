//! Expired keys on a replica, and on a primary without credit.

use tenure_engine::command::Call;
use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_engine::{Effect, Mode, OwnedArgs, Reply};
use tenure_types::WallTime;

use crate::harness::{self, START_MILLIS, Shard, TextReply};

const NO_CREDIT: &str = "(error) TRYAGAIN the log grants no credit to delete an expired key";
const LATER: WallTime = WallTime::from_unix_millis(START_MILLIS + 10);

/// Creates a shard. Both images contain `goes`, which is expired at [`LATER`], and `stays`.
fn shard() -> Shard {
    let mut shard = Shard::new();
    shard.check(&[
        ("SET goes v", "OK"),
        ("PEXPIRE goes 10", "(integer) 1"),
        ("SET stays v", "OK"),
    ]);
    shard
}

/// Runs a line on the second image of the shard. Returns the reply and the effects.
fn run(shard: &mut Shard, mode: Mode, line: &str) -> (String, Vec<u8>) {
    let words = harness::words(line);
    let Some(command) = harness::find(&words) else {
        return (format!("{line} is no command"), vec![]);
    };
    let args: OwnedArgs = words.iter().collect();
    shard.replica.begin_turn(LATER, mode);
    let mut reply = TextReply::new(shard.protocol);
    let mut call = Call::new(args.as_args(), &mut shard.replica, &mut shard.random, &mut reply);
    if let Err(error) = (command.run)(&mut call) {
        reply = TextReply::new(shard.protocol);
        reply.error(error.to_string().as_bytes());
    }
    (reply.finish(), shard.replica.take_effects())
}

#[test]
fn a_replica_hides_expired_keys_and_deletes_none() {
    let mut shard = shard();
    for (line, expected) in [
        ("EXISTS goes stays", "(integer) 1"),
        ("TTL goes", "(integer) -2"),
        ("TYPE goes", "none"),
        ("KEYS *", "[\"stays\"]"),
        ("SCAN 0", "[\"0\" [\"stays\"]]"),
        ("RANDOMKEY", "\"stays\""),
        ("DUMP goes", "(nil)"),
        ("OBJECT ENCODING goes", "(nil)"),
        ("MEMORY USAGE goes", "(nil)"),
        ("DBSIZE", "(integer) 2"),
    ] {
        assert_eq!(
            run(&mut shard, Mode::Replica, line),
            (expected.to_owned(), vec![]),
            "{line}"
        );
    }
}

#[test]
fn without_credit_an_answer_that_needs_a_deletion_is_refused() {
    let mut shard = shard();
    let refused = (NO_CREDIT.to_owned(), vec![]);
    for line in [
        "EXISTS stays goes",
        "TTL goes",
        "KEYS *",
        "SCAN 0",
        "DUMP goes",
        "DEL stays goes",
    ] {
        assert_eq!(run(&mut shard, Mode::Starved, line), refused, "{line}");
    }
    let found = ("(integer) 1".to_owned(), vec![]);
    assert_eq!(run(&mut shard, Mode::Starved, "EXISTS stays"), found);
}

#[test]
fn with_credit_for_one_record_commands_on_all_keys_do_not_fail_and_leave_room_in_it() {
    for line in ["KEYS *", "SCAN 0 COUNT 100", "RANDOMKEY"] {
        let mut shard = Shard::new();
        for number in 0..20 {
            let key = format!("{number}{}", "x".repeat(SLICE_BYTES_MAX / 10));
            shard
                .replica
                .write(Effect::Set {
                    key: key.as_bytes(),
                    value: b"v",
                    expires_at: Some(LATER),
                })
                .unwrap();
        }
        shard.replica.take_effects();
        let (reply, effects) = run(&mut shard, Mode::Overdrawn, line);
        assert!(["[]", "[\"0\" []]", "(nil)"].contains(&reply.as_str()), "{line}");
        assert!(
            (1..SLICE_BYTES_MAX * 3 / 4).contains(&effects.len()),
            "{line}: {} bytes",
            effects.len()
        );
    }
}

#[test]
fn a_replica_where_all_keys_are_expired_names_none() {
    let mut shard = shard();
    shard.check(&[("PEXPIRE stays 10", "(integer) 1")]);
    assert_eq!(run(&mut shard, Mode::Replica, "RANDOMKEY").0, "(nil)");
}
