//! Faults: every kind of failure ends the call and is reported.

use std::num::NonZeroU32;
use std::sync::Arc;

use tenure_plugin_abi::{Compiler, Failure, Fault, Module, ShapeError};
use tenure_plugin_host::{CALL_BYTES_MAX, HOST_CALLS_MAX, Options, PluginHost};

use crate::fake_host::{FakeHost, MANIFEST, call, command, fault, import, instance, run, wasm_with};

const TIME_OUT: Fault = Fault::TimeOut { limit_millis: 5 };

fn misuse(function: &'static str) -> Fault {
    Fault::Misuse { function }
}

fn trap(trap: &str) -> Fault {
    Fault::Trap { trap: trap.to_owned() }
}

#[test]
fn an_endless_loop_is_stopped() {
    assert_eq!(fault(&command("", "(loop $again (br $again)) (unreachable)")), TIME_OUT);
}

#[test]
fn an_endless_loop_of_host_calls_is_stopped() {
    // Filling memory makes each iteration slow, so that the time limit is reached before the limit of host calls.
    let body = "(loop $again (drop (call $result_read (i32.const 0) (i32.const 0) (i32.const 0)))
        (memory.fill (i32.const 0) (i32.const 1) (i32.const 65536)) (br $again)) (unreachable)";
    let import = import("result_read", "(param i32 i32 i32) (result i32)");

    assert_eq!(fault(&command(&import, body)), TIME_OUT);
}

/// Such a guest has no loops or function calls of its own, where it would notice a tick.
#[test]
fn work_of_the_host_counts_towards_the_time_limit() {
    let wasi = r#"(import "wasi_snapshot_preview1""#;
    for (imports, first, again) in [
        (
            import("arg_read", "(param i32 i32 i32) (result i32)"),
            "",
            "(drop (call $arg_read (i32.const 1) (i32.const 0) (i32.const 0x800000)))",
        ),
        (
            import("get", "(param i32 i32) (result i32)") + &import("result_read", "(param i32 i32 i32) (result i32)"),
            "(drop (call $get (i32.const 0) (i32.const 1)))",
            "(drop (call $result_read (i32.const 0) (i32.const 0) (i32.const 0x400000)))",
        ),
        (
            format!(r#"{wasi} "random_get" (func $random_get (param i32 i32) (result i32)))"#),
            "",
            "(drop (call $random_get (i32.const 0) (i32.const 0x10000)))",
        ),
        (
            format!(r#"{wasi} "fd_write" (func $fd_write (param i32 i32 i32 i32) (result i32)))"#),
            "",
            "(drop (call $fd_write (i32.const 1) (i32.const 0) (i32.const 1024) (i32.const 0)))",
        ),
    ] {
        let fields = format!(
            r#"{imports} (memory (export "memory") 256)
            (func (export "tenure_command_1_0") (param i32) (result i32) {first} {} (i32.const 1))"#,
            again.repeat(2000)
        );
        let wasm = wasm_with(&MANIFEST.replace("131072", "16777216"), &fields);
        let mut host = FakeHost::with(["PLUG.DO"]).holding("\0", &"x".repeat(4 << 20));
        let mut expected = TIME_OUT;
        if again.contains("arg_read") {
            host.args.push(vec![b'x'; 8 << 20]);
            expected = Fault::TimeOut { limit_millis: 5 * 33 };
        }
        assert_eq!(run(&wasm, host).1, Err(expected.into()), "{again}");
    }
}

#[test]
fn endless_tail_calls_are_stopped() {
    let fields = "(func $even (return_call $odd)) (func $odd (return_call $even))";
    let outcome = fault(&command(fields, "(call $even) (i32.const 0)"));

    assert_eq!(outcome, TIME_OUT);
}

#[test]
fn time_of_one_call_does_not_count_in_the_next() {
    let body = "(local $left i32) (local.set $left (i32.const 100000))
        (loop $again
            (local.set $left (i32.sub (local.get $left) (i32.const 1)))
            (br_if $again (local.get $left)))
        (i32.const 1)";
    let mut instance = instance(&command("", body));
    for _ in 0..200 {
        let outcome = call(&mut *instance, 0, FakeHost::default()).1;
        assert!(matches!(outcome, Err(Failure::Refused { .. })), "{outcome:?}");
    }
}

#[test]
fn forbidden_operations_are_traps() {
    for (body, name) in [
        ("(unreachable)", "wasm `unreachable` instruction executed"),
        ("(i32.load (i32.const 65536))", "out of bounds memory access"),
        ("(i32.load (i32.const -1))", "out of bounds memory access"),
        (
            "(i32.div_u (i32.const 1) (local.get $command))",
            "integer divide by zero",
        ),
        (
            "(call_indirect (result i32) (i32.const 9))",
            "undefined element: out of bounds table access",
        ),
        ("(call_indirect (result i32) (i32.const 0))", "uninitialized element"),
        ("(i32.trunc_f64_s (f64.const nan))", "invalid conversion to integer"),
    ] {
        let fields = "(table 1 funcref)";
        assert_eq!(fault(&command(fields, body)), trap(name), "{body}");
    }
}

#[test]
fn deep_recursion_is_a_stack_overflow() {
    let fields = "(func $deeper (param i64) (result i64)
        (i64.add (call $deeper (i64.add (local.get 0) (i64.const 1))) (i64.const 1)))";
    let wasm = command(fields, "(drop (call $deeper (i64.const 0))) (i32.const 0)");

    assert_eq!(fault(&wasm), Fault::StackOverflow);
    // The same on a thread with the default stack size, the smallest on which guests run.
    let thread = std::thread::Builder::new().stack_size(2 << 20);
    let outcome = thread.spawn(move || fault(&wasm)).unwrap().join().unwrap();
    assert_eq!(outcome, Fault::StackOverflow);
}

const TAKE_ALL: &str = "(loop $again (br_if $again (i32.ne (memory.grow (i32.const 1)) (i32.const -1))))";

#[test]
fn a_trap_after_a_refused_request_for_memory_is_reported_as_lack_of_memory() {
    let out_of_memory = Fault::Memory { limit_bytes: 131_072 };

    assert_eq!(fault(&command("", &format!("{TAKE_ALL} (unreachable)"))), out_of_memory);
    assert_eq!(
        fault(&command("", &format!("{TAKE_ALL} (i32.load (i32.const 131072))"))),
        out_of_memory
    );
}

#[test]
fn a_refused_request_for_memory_alone_is_no_fault() {
    let import = import("reply_null", "");
    let wasm = command(&import, &format!("{TAKE_ALL} (call $reply_null) (i32.const 0)"));
    let mut instance = instance(&wasm);

    assert_eq!(call(&mut *instance, 0, FakeHost::default()).1, Ok(()));
    assert_eq!(instance.memory_bytes(), 131_072);
}

#[test]
fn lack_of_memory_in_one_call_does_not_affect_the_next() {
    let body = format!("(if (local.get $command) (then (unreachable))) {TAKE_ALL} (i32.const 1)");
    let mut instance = instance(&command("", &body));
    call(&mut *instance, 0, FakeHost::default()).1.unwrap_err();

    let outcome = call(&mut *instance, 1, FakeHost::default()).1;

    assert_eq!(outcome, Err(trap("wasm `unreachable` instruction executed").into()));
}

#[test]
fn a_table_does_not_grow_beyond_its_limit() {
    let body = "(if (result i32) (i32.eq (table.grow (ref.null func) (i32.const 20000)) (i32.const -1))
        (then (i32.const 1)) (else (unreachable)))";
    let (_, outcome) = run(&command("(table 1 funcref)", body), FakeHost::default());
    assert!(matches!(outcome, Err(Failure::Refused { .. })), "{outcome:?}");
}

#[test]
fn invalid_arguments_are_a_misuse_of_the_called_function() {
    let two = "(param i32 i32)";
    for (name, ty, call) in [
        (
            "arg_read",
            "(param i32 i32 i32) (result i32)",
            "(drop (call $arg_read (i32.const 0) (i32.const 65530) (i32.const 7)))",
        ),
        (
            "call",
            "(param i32 i32) (result i32)",
            "(drop (call $call (i32.const 65529) (i32.const 1)))",
        ),
        (
            "call",
            "(param i32 i32) (result i32)",
            "(drop (call $call (i32.const 0) (i32.const 0)))",
        ),
        (
            "call",
            "(param i32 i32) (result i32)",
            "(drop (call $call (i32.const 0) (i32.const 4097)))",
        ),
        (
            "call",
            "(param i32 i32) (result i32)",
            "(drop (call $call (i32.const 0) (i32.const -1)))",
        ),
        (
            "get",
            "(param i32 i32) (result i32)",
            "(drop (call $get (i32.const -1) (i32.const -1)))",
        ),
        (
            "set",
            "(param i32 i32 i32 i32 i64) (result i32)",
            "(drop (call $set (i32.const 0) (i32.const 1) (i32.const 65536) (i32.const 1) (i64.const 0)))",
        ),
        (
            "set",
            "(param i32 i32 i32 i32 i64) (result i32)",
            "(drop (call $set (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 1) (i64.const -1)))",
        ),
        (
            "result_read",
            "(param i32 i32 i32) (result i32)",
            "(drop (call $result_read (i32.const 0) (i32.const 1) (i32.const 65536)))",
        ),
        (
            "reply_simple",
            two,
            "(call $reply_simple (i32.const 65535) (i32.const 2))",
        ),
        (
            "reply_error",
            two,
            "(call $reply_error (i32.const 65535) (i32.const 2))",
        ),
        ("reply_bulk", two, "(call $reply_bulk (i32.const -16) (i32.const 32))"),
        ("reply_array", "(param i32)", "(call $reply_array (i32.const -1))"),
        ("reply_map", "(param i32)", "(call $reply_map (i32.const -1))"),
        ("reply_set", "(param i32)", "(call $reply_set (i32.const -1))"),
        (
            "reply_verbatim",
            "(param i32 i32 i32 i32)",
            "(call $reply_verbatim (i32.const 0) (i32.const 2) (i32.const 0) (i32.const 1))",
        ),
        ("fail", two, "(call $fail (i32.const 1) (i32.const 65536))"),
        (
            "log",
            "(param i32 i32 i32)",
            "(call $log (i32.const 1) (i32.const 65536) (i32.const 1))",
        ),
        (
            "log",
            "(param i32 i32 i32)",
            "(call $log (i32.const 4) (i32.const 0) (i32.const 1))",
        ),
    ] {
        let wasm = command(&import(name, ty), &format!("{call} (i32.const 0)"));
        assert_eq!(fault(&wasm), misuse(name), "{call}");
    }
}

#[test]
fn invalid_text_is_a_misuse() {
    for (name, bytes) in [
        ("reply_simple", "\\ff"),
        ("reply_simple", "a\\0a"),
        ("reply_simple", "a\\0d"),
        ("reply_error", "\\0a "),
    ] {
        let fields = format!(r#"{} (data (i32.const 0) "{bytes}")"#, import(name, "(param i32 i32)"));
        let len = if bytes.len() == 3 { 1 } else { 2 };
        let body = format!("(call ${name} (i32.const 0) (i32.const {len})) (i32.const 0)");
        assert_eq!(fault(&command(&fields, &body)), misuse(name), "{bytes}");
    }
}

#[test]
fn an_incomplete_or_malformed_reply_is_a_fault() {
    let imports =
        import("reply_null", "") + &import("reply_array", "(param i32)") + &import("reply_map", "(param i32)");
    let nested = "(call $reply_array (i32.const 1))".repeat(33);
    for (body, error) in [
        ("", ShapeError::Unfinished),
        (
            "(call $reply_array (i32.const 2)) (call $reply_null)",
            ShapeError::Unfinished,
        ),
        ("(call $reply_null) (call $reply_null)", ShapeError::PastEnd),
        (nested.as_str(), ShapeError::TooDeep),
    ] {
        let wasm = command(&imports, &format!("{body} (i32.const 0)"));
        assert_eq!(fault(&wasm), Fault::Reply(error), "{body}");
    }
}

#[test]
fn host_calls_are_limited() {
    let body = "(loop $again (drop (call $result_len)) (br $again)) (unreachable)";
    let wasm = command(&import("result_len", "(result i32)"), body);
    // An unoptimised build may reach the time limit first.
    let fault = fault(&wasm);
    let too_many = Fault::TooMuch {
        what: "host calls",
        max: HOST_CALLS_MAX,
    };
    assert!(fault == too_many || fault == TIME_OUT, "{fault}");
}

#[test]
fn bytes_exchanged_with_the_host_are_limited() {
    let too_much = Fault::TooMuch {
        what: "bytes exchanged with its host",
        max: CALL_BYTES_MAX,
    };
    // A reply that contains the same 64 KiB again and again.
    let body = "(call $reply_array (i32.const 1000000))
        (loop $again (call $reply_bulk (i32.const 0) (i32.const 65536)) (br $again)) (unreachable)";
    let imports = import("reply_bulk", "(param i32 i32)") + &import("reply_array", "(param i32)");
    assert_eq!(fault(&command(&imports, body)), too_much);
    // A native command whose arguments all refer to the same 64 KiB.
    let body = "(local $at i32)
        (loop $again
            (i32.store offset=4 (local.get $at) (i32.const 65536))
            (local.set $at (i32.add (local.get $at) (i32.const 8)))
            (br_if $again (i32.lt_u (local.get $at) (i32.const 32768))))
        (call $call (i32.const 0) (i32.const 4096))";
    assert_eq!(
        fault(&command(&import("call", "(param i32 i32) (result i32)"), body)),
        too_much
    );
}

#[test]
fn each_call_has_the_whole_byte_limit() {
    let imports = import("reply_bulk", "(param i32 i32)") + &import("reply_array", "(param i32)");
    let body = "(local $left i32) (local.set $left (i32.const 100))
        (call $reply_array (i32.const 100))
        (loop $again
            (call $reply_bulk (i32.const 0) (i32.const 65536))
            (local.set $left (i32.sub (local.get $left) (i32.const 1)))
            (br_if $again (local.get $left)))
        (i32.const 0)";
    let wasm = command(&imports, body);
    let mut instance = instance(&wasm);
    for _ in 0..3 {
        assert_eq!(call(&mut *instance, 0, FakeHost::default()).1, Ok(()));
    }
}

#[test]
fn a_fault_returns_the_host_and_disables_the_instance() {
    let body = "(drop (call $set (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 1) (i64.const 0))) (unreachable)";
    let mut instance = instance(&command(
        &import("set", "(param i32 i32 i32 i32 i64) (result i32)"),
        body,
    ));

    let (host, outcome) = call(&mut *instance, 0, FakeHost::with(["PLUG.DO"]));
    assert!(matches!(outcome, Err(Failure::Fault(_))));
    assert_eq!(host.set.len(), 1);
    assert_eq!(host.args, FakeHost::with(["PLUG.DO"]).args);

    let (host, outcome) = call(&mut *instance, 0, FakeHost::with(["PLUG.DO"]));
    assert!(host.set.is_empty());
    assert_eq!(outcome, Err(trap("it failed in an earlier call").into()));
}

#[test]
fn the_instances_of_a_host_are_limited() {
    let module = module_of_host_with(2);
    let mut failed = module.instantiate().unwrap();
    let _second = module.instantiate().unwrap();
    let no_share = Some(Fault::NoShare { instances_max: 2 });
    assert_eq!(module.instantiate().err(), no_share);
    assert!(module_of_host_with(1).instantiate().is_ok());

    // A failed instance counts until it is dropped.
    call(&mut *failed, 0, FakeHost::default()).1.unwrap_err();
    assert_eq!(module.instantiate().err(), no_share);
    drop(failed);

    assert!(module.instantiate().is_ok());
}

fn module_of_host_with(instances_max: u32) -> Arc<dyn Module> {
    let instances_max = NonZeroU32::new(instances_max).unwrap();
    let host = PluginHost::new(Options { instances_max }).unwrap();
    host.compile(&command("", "(unreachable)")).unwrap()
}
