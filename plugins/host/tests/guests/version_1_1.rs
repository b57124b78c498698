//! Additions of version 1.1, as well-behaved and as hostile modules use them.

use tenure_plugin_abi::{Failure, Fault, LogLevel, ManifestError, Unfit};
use tenure_plugin_host::{MESSAGE_BYTES_MAX, inspect, with_manifest};
use tenure_types::{EvictionRound, JudgedKey};

use crate::fake_host::{FakeHost, MANIFEST, call, command, compile, fault, instance, run, wasm_with};

const PANIC: &str = r#"(import "tenure_command_1_1" "panic" (func $panic (param i32 i32)))"#;
const TOKEN: &str = r#"(import "tenure_command_1_1" "fencing_token" (func $token (result i64)))"#;
const PROTOCOL: &str = r#"(import "tenure_command_1_1" "protocol" (func $protocol (result i32)))"#;
const POLICY: &str = r#"{"name":"plug","version":"1.0.0","kind":"evict","policy":"scorer"}"#;

/// Returns a part of a manifest with one command.
fn part(word: &str) -> String {
    MANIFEST.replace("PLUG.DO", &format!("PLUG.{word}"))
}

/// Returns a module with the commands A and B, and a function that replies with its position for each of these exports.
fn with_exports(exports: &[&str]) -> Vec<u8> {
    let function = |(at, name)| {
        format!(r#"(func (export "{name}") (param i32) (result i32) (call $reply (i64.const {at})) (i32.const 0))"#)
    };
    let functions: String = exports.iter().enumerate().map(function).collect();
    let import = r#"(import "tenure_command_1_1" "reply_integer" (func $reply (param i64)))"#;
    wasm_with(
        &(part("A") + &part("B")),
        &format!(r#"{import} (memory (export "memory") 1) {functions}"#),
    )
}

#[test]
fn each_command_can_be_exported_under_its_name() {
    let mut instance = instance(&with_exports(&["PLUG.B", "PLUG.A"]));
    let replies = [0, 1].map(|command| call(&mut *instance, command, FakeHost::with(["X"])).0.reply);
    assert_eq!(replies, [[":1"], [":0"]]);
    let unknown = call(&mut *instance, 2, FakeHost::with(["X"])).1;
    assert!(matches!(unknown, Err(Failure::Fault(_))), "{unknown:?}");
}

#[test]
fn a_command_without_a_fitting_export_is_refused() {
    let lacking = compile(&with_exports(&["PLUG.A"])).unwrap_err();
    assert!(
        matches!(&lacking, Unfit::Export { name, .. } if name == "PLUG.B"),
        "{lacking}"
    );
    let global = wasm_with(
        MANIFEST,
        r#"(memory (export "memory") 1) (global (export "PLUG.DO") i32 (i32.const 0))"#,
    );
    assert!(matches!(compile(&global), Err(Unfit::Export { .. })));
}

#[test]
fn the_parts_of_a_manifest_obey_the_rules_together() {
    let error = |manifest: String| match inspect(&wasm_with(&manifest, "")) {
        Err(Unfit::Manifest(error)) => error,
        other => panic!("{other:?}"),
    };
    for (from, to) in [("plug", "other"), ("1.0.0", "1.0.1"), ("131072", "262144")] {
        assert_eq!(error(part("A") + &part("B").replace(from, to)), ManifestError::Parts);
    }
    assert_eq!(error(POLICY.repeat(2)), ManifestError::Parts);
    assert_eq!(error(part("A") + POLICY), ManifestError::Parts);
    assert!(matches!(error(part("A") + &part("a")), ManifestError::Twice { .. }));
    assert!(matches!(error(part("A") + "{"), ManifestError::Syntax { .. }));
    let many = (0..65).map(|number| part(&format!("C{number}"))).collect();
    assert_eq!(error(many), ManifestError::Commands { commands: 65 });
}

#[test]
fn a_panic_is_a_fault_with_one_short_line() {
    let panics = |at: u32, len: u32| {
        let imports = format!(r#"{PANIC} (data (i32.const 0) "a\r\n+OK\ff")"#);
        fault(&command(
            &imports,
            &format!("(call $panic (i32.const {at}) (i32.const {len})) (i32.const 0)"),
        ))
    };
    assert_eq!(panics(0, 7).to_string(), "panicked: a  +OK\u{fffd}");
    assert!(matches!(panics(0, 65_536), Fault::Panic { text } if text.len() <= MESSAGE_BYTES_MAX));
    for (at, len) in [(65_536, 1), (1, u32::MAX), (u32::MAX, u32::MAX)] {
        assert_eq!(panics(at, len), Fault::Misuse { function: "panic" });
    }
}

#[test]
fn version_1_0_has_no_functions_of_1_1() {
    for import in [PANIC, TOKEN, PROTOCOL] {
        let unfit = compile(&command(&import.replace("1_1", "1_0"), "(i32.const 1)"));
        assert!(matches!(unfit, Err(Unfit::UnknownImport { .. })), "{import}");
    }
}

#[test]
fn a_guest_gets_the_token_and_the_protocol_of_its_call() {
    let imports =
        format!(r#"{TOKEN} {PROTOCOL} (import "tenure_command_1_1" "reply_integer" (func $reply (param i64)))"#);
    let sum = "(call $reply (i64.add (call $token) (i64.extend_i32_u (call $protocol)))) (i32.const 0)";
    for (token, is_resp3, reply) in [(None, false, ":2"), (Some(70), true, ":73")] {
        let host = FakeHost {
            token,
            is_resp3,
            ..FakeHost::default()
        };
        assert_eq!(run(&command(&imports, sum), host).0.reply, [reply]);
    }
}

#[test]
fn endless_calls_for_tokens_or_the_protocol_end_at_a_limit() {
    for (import, function) in [(TOKEN, "$token"), (PROTOCOL, "$protocol")] {
        let body = format!("(loop $again (drop (call {function})) (br $again)) (i32.const 0)");
        let fault = fault(&command(import, &body));
        assert!(
            matches!(fault, Fault::TooMuch { .. } | Fault::TimeOut { .. }),
            "{fault}"
        );
    }
}

#[test]
fn a_large_request_extends_the_time_of_a_call_up_to_a_limit() {
    let endless = command("", "(loop $again (br $again)) (i32.const 0)");
    for (arguments, bytes, limit_millis) in [(99, 1, 5), (100, 1, 10), (2, 256 << 10, 15), (1_000_000, 1, 250)] {
        let host = FakeHost {
            args: vec![vec![0; bytes]; arguments],
            ..FakeHost::default()
        };
        assert_eq!(run(&endless, host).1, Err(Fault::TimeOut { limit_millis }.into()));
    }
}

#[test]
fn a_command_can_have_any_prefix_but_never_the_name_of_a_native_one() {
    let check = |name: &str| inspect(&wasm_with(&MANIFEST.replace("PLUG.DO", name), "")).map(|_| ());
    assert_eq!(check("BF.ADD"), Ok(()));
    for name in ["GET", ".GET", "GET.", "A.B.C", "CONFIG|X.SET", "A B.C", "@ALL.X"] {
        let command = name.to_owned();
        assert_eq!(check(name), Err(ManifestError::CommandName { command }.into()));
    }
}

#[test]
fn an_eviction_policy_can_print_and_panic() {
    let fields = format!(
        r#"{PANIC} (import "tenure_command_1_1" "log" (func $log (param i32 i32 i32)))
        (memory (export "memory") 1) (data (i32.const 8000) "why")
        (func (export "init") (result i32) (i32.const 0))
        (func (export "tenure_evict_1_0") (param i32) (result i32)
          (call $log (i32.const 1) (i32.const 8000) (i32.const 1)) (call $panic (i32.const 8000) (i32.const 3)) (i32.const 0))"#
    );
    let mut policy = instance(&wasm_with(POLICY, &fields));
    let mut round = EvictionRound {
        keys: vec![JudgedKey::default()],
        ..EvictionRound::default()
    };
    assert_eq!(policy.evict(&mut round), Err(Fault::Panic { text: "why".to_owned() }));
    assert_eq!(policy.take_log(), [(LogLevel::Info, "w".to_owned())]);
}

#[test]
fn a_manifest_is_added_or_replaced_and_the_code_stays() {
    let longer = part("A").replace(r#""kind""#, &format!(r#""description":"{}","kind""#, "d".repeat(200)));
    let module = with_manifest(&with_exports(&["PLUG.B", "PLUG.A"]), longer.as_bytes()).unwrap();
    assert_eq!(inspect(&module).unwrap().description.len(), 200);
    assert_eq!(call(&mut *instance(&module), 0, FakeHost::with(["X"])).0.reply, [":1"]);
    let bare = with_manifest(&wat::parse_str("(module)").unwrap(), POLICY.as_bytes()).unwrap();
    assert_eq!(inspect(&bare).unwrap().name, "plug");
}
