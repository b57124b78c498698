//! The sample plugins behave as documented.

use std::sync::{Arc, LazyLock};

use tenure_plugin_abi::{Compiler, Failure, Fault, Instance, Module, ShapeError};
use tenure_plugin_examples::{faulty, ratelimit, tally};

use crate::fake_host::{FakeHost, call, instance, plugin_host, refusal};

#[test]
fn every_sample_passes_the_check() {
    for (wasm, name, commands) in [
        (ratelimit(), "ratelimit", 2),
        (tally(), "tally", 1),
        (faulty(), "faulty", 17),
    ] {
        let manifest = plugin_host().check(&wasm).unwrap();
        assert_eq!((manifest.name.as_str(), manifest.commands.len()), (name, commands));
    }
}

const TAKE: usize = 0;
const PEEK: usize = 1;

fn ask(instance: &mut dyn Instance, command: usize, host: FakeHost) -> FakeHost {
    let (mut host, outcome) = call(instance, command, FakeHost { reply: vec![], ..host });
    assert_eq!(outcome, Ok(()));
    host.now_millis += 100;
    host
}

#[test]
fn ratelimit_takes_up_to_the_limit_in_each_window() {
    let mut ratelimit = instance(&ratelimit());
    let mut host = FakeHost::with(["RATELIMIT.TAKE", "k", "2", "1000"]);
    for reply in [
        ["*3", ":1", ":1", ":1000"],
        ["*3", ":1", ":0", ":900"],
        ["*3", ":0", ":0", ":800"],
        ["*3", ":0", ":0", ":700"],
    ] {
        host = ask(&mut *ratelimit, TAKE, host);
        assert_eq!(host.reply, reply);
    }
    // Refused calls changed nothing.
    let ends_at = 1_700_000_001_000;
    let taken = |count| (b"k".to_vec(), format!("{count} {ends_at}").into_bytes(), Some(ends_at));
    assert_eq!(host.set, [taken(1), taken(2)]);

    host.now_millis = ends_at;
    assert_eq!(ask(&mut *ratelimit, TAKE, host).reply, ["*3", ":1", ":1", ":1000"]);
}

#[test]
fn ratelimit_peeks_without_taking() {
    let mut ratelimit = instance(&ratelimit());
    let host = FakeHost::with(["RATELIMIT.PEEK", "k", "2", "1000"]).holding("k", "1 1700000000600");

    let host = ask(&mut *ratelimit, PEEK, host);

    assert_eq!(host.reply, ["*3", ":1", ":1", ":600"]);
    assert!(host.set.is_empty());
}

#[test]
fn ratelimit_refuses_invalid_arguments_and_values() {
    let mut ratelimit = instance(&ratelimit());
    let mut refused =
        |args: [&str; 4], value: &str| refusal(call(&mut *ratelimit, TAKE, FakeHost::with(args).holding("k", value)).1);
    let numbers = "ERR limit and window_millis must be whole numbers from 1 to 1000000000000";

    for (limit, window) in [
        ("0", "1"),
        ("1", "0"),
        ("-1", "1"),
        ("x", "1"),
        ("", "1"),
        ("1", "1000000000001"),
        ("1", "99999999999999999999"),
    ] {
        assert_eq!(
            refused(["RATELIMIT.TAKE", "k", limit, window], "1 1"),
            numbers,
            "{limit} {window}"
        );
    }
    for value in ["", "x", "1", "1 x", "1 2 3"] {
        let message = refused(["RATELIMIT.TAKE", "k", "1", "1"], value);
        assert_eq!(message, "ERR the key holds something else than a rate limit", "{value}");
    }
    let long = "k".repeat(1025);
    assert_eq!(
        refused(["RATELIMIT.TAKE", &long, "1", "1"], ""),
        "ERR the key is too long"
    );
    // Errors of the host are passed on to the client.
    assert_eq!(refused(["RATELIMIT.TAKE", "!", "1", "1"], ""), "ERR not yours");
}

#[test]
fn tally_adds_to_every_key_and_replies_with_the_sums() {
    let host = FakeHost::with(["TALLY.ADD", "5", "a", "bc"]).answering(":-12\r\n");

    let (host, outcome) = call(&mut *instance(&tally()), 0, host);

    assert_eq!(outcome, Ok(()));
    assert_eq!(host.reply, ["%2", "$a", ":-12", "$bc", ":-12"]);
    let incrby = |key: &[u8]| vec![b"INCRBY".to_vec(), key.to_vec(), b"5".to_vec()];
    assert_eq!(host.called, [incrby(b"a"), incrby(b"bc")]);
}

#[test]
fn tally_passes_errors_on_and_refuses_long_arguments() {
    let mut tally = instance(&tally());
    let mut refused = |host| refusal(call(&mut *tally, 0, host).1);

    let error = FakeHost::with(["TALLY.ADD", "5", "a"]).answering("-WRONGTYPE no number\r\n");
    assert_eq!(refused(error), "WRONGTYPE no number");
    let long = "1".repeat(33);
    let too_long = "ERR a key or the delta is too long";
    assert_eq!(
        refused(FakeHost::with(["TALLY.ADD", &long, "a"]).answering(":1\r\n")),
        too_long
    );
    let long = "1".repeat(1025);
    assert_eq!(
        refused(FakeHost::with(["TALLY.ADD", "1", &long]).answering(":1\r\n")),
        too_long
    );
}

static FAULTY: LazyLock<Arc<dyn Module>> = LazyLock::new(|| plugin_host().compile(&faulty()).unwrap());

fn faulty_call<const N: usize>(args: [&str; N]) -> (FakeHost, Result<(), Failure>) {
    let mut commands = FAULTY.manifest().commands.iter();
    let number = commands.position(|command| command.name == args[0]).unwrap();
    let host = FakeHost::with(args).holding("k", "value").answering("+native\r\n");
    call(&mut *FAULTY.instantiate().unwrap(), number, host)
}

#[test]
fn the_faulty_plugin_causes_each_fault() {
    let unreachable = Fault::Trap {
        trap: "wasm `unreachable` instruction executed".to_owned(),
    };
    let fault = |outcome| match outcome {
        Err(Failure::Fault(fault)) => fault,
        other => panic!("no fault: {other:?}"),
    };

    let time_out = Fault::TimeOut { limit_millis: 10 };
    assert_eq!(fault(faulty_call(["FAULTY.LOOP"]).1), time_out);
    let (host, outcome) = faulty_call(["FAULTY.TRAP", "k"]);
    assert_eq!((fault(outcome), host.set.len(), host.called.len()), (unreachable, 1, 1));
    let memory = Fault::Memory { limit_bytes: 1 << 20 };
    assert_eq!(fault(faulty_call(["FAULTY.MEMORY"]).1), memory);
    assert_eq!(
        fault(faulty_call(["FAULTY.HALF"]).1),
        Fault::Reply(ShapeError::Unfinished)
    );
    assert_eq!(fault(faulty_call(["FAULTY.STACK"]).1), Fault::StackOverflow);
    let misuse = Fault::Misuse { function: "reply_bulk" };
    assert_eq!(fault(faulty_call(["FAULTY.MISUSE"]).1), misuse);
    let endless = fault(faulty_call(["FAULTY.WRITES", "k"]).1);
    assert!(
        matches!(endless, Fault::TimeOut { .. } | Fault::TooMuch { .. }),
        "{endless}"
    );
}

#[test]
fn the_faulty_plugin_refuses_after_a_write() {
    let (host, outcome) = faulty_call(["FAULTY.REFUSE", "k"]);

    assert_eq!(refusal(outcome), "FAULTY as it was asked to");
    assert_eq!((host.set.len(), host.called.len()), (1, 1));
}

#[test]
fn other_commands_of_the_faulty_plugin_succeed() {
    let reply = |call: (FakeHost, Result<(), Failure>)| {
        assert_eq!(call.1, Ok(()));
        call.0.reply
    };

    let native = "$+native\r\n";
    assert_eq!(
        reply(faulty_call(["FAULTY.STEAL", "k", "other"])),
        ["*6", ":1", "$", ":0", "$", ":0", native]
    );
    assert_eq!(
        reply(faulty_call(["FAULTY.SNEAK", "k"])),
        ["*4", ":0", "$", ":0", native]
    );
    assert_eq!(reply(faulty_call(["FAULTY.NOP"])), ["_"]);
    assert_eq!(reply(faulty_call(["FAULTY.READ", "k"])), ["$value"]);
    assert_eq!(reply(faulty_call(["FAULTY.READ", "none"])), ["_"]);
    assert_eq!(reply(faulty_call(["FAULTY.COUNT"])), [":1"]);
    assert_eq!(reply(faulty_call(["FAULTY.LOG", "line"])), ["+OK"]);
    assert_eq!(reply(faulty_call(["FAULTY.NOW"])).len(), 5);
    let (host, outcome) = faulty_call(["FAULTY.CALL", "k", "APPEND", "k", "x"]);
    assert_eq!(outcome, Ok(()));
    assert_eq!(host.called, [[b"APPEND".to_vec(), b"k".to_vec(), b"x".to_vec()]]);
    let (host, outcome) = faulty_call(["FAULTY.SET", "k", "new"]);
    assert_eq!(outcome, Ok(()));
    assert_eq!(host.set, [(b"k".to_vec(), b"new".to_vec(), None)]);
}
