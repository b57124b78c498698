//! Eviction policies: results of the samples, and all kinds of faults.

use tenure_plugin_abi::{EVICT_MILLIS_MAX, Fault, Instance, ManifestError, Unfit};
use tenure_types::{EvictionRound, JudgedKey, Verdict};

use crate::fake_host::{compile, wasm_with};

/// Address of the rounds in the guests of these tests.
const AT: u32 = 1024;

/// Assembles a policy whose `init` and judging function have these bodies.
fn policy(kind: &str, init: &str, judge: &str) -> Vec<u8> {
    let manifest = format!(r#"{{"name":"plug","version":"1.0.0","kind":"evict","policy":"{kind}"}}"#);
    wasm_with(
        &manifest,
        &format!(
            r#"(memory (export "memory") 1)
            (func (export "init") (result i32) {init})
            (func (export "tenure_evict_1_0") (param i32) (result i32) {judge})"#
        ),
    )
}

fn start(wasm: &[u8]) -> Box<dyn Instance> {
    compile(wasm).unwrap().instantiate().unwrap()
}

/// Returns a round of keys. Each key has been idle for longer than the one before.
fn round(keys: u32) -> EvictionRound {
    let key = |number| JudgedKey {
        bytes: 100,
        idle_millis: number,
        age_millis: 1_000,
        is_new: true,
        ..JudgedKey::default()
    };
    EvictionRound {
        now_millis: 1_700_000_000_000,
        queue_bytes: [100 * u64::from(keys), 0, 0, 0, 0, 0, 0, 0],
        queue: 0,
        keys: (0..keys).map(key).collect(),
    }
}

fn fault(judge: &str) -> Fault {
    let wasm = policy("queue", &format!("(i32.const {AT})"), judge);
    let mut instance = start(&wasm);
    let fault = instance.evict(&mut round(3)).unwrap_err();
    assert!(
        instance.evict(&mut round(3)).is_err(),
        "an instance runs no calls after a fault"
    );
    fault
}

#[test]
fn the_sample_policies_follow_their_algorithms() {
    for (name, wasm) in tenure_plugin_examples::eviction_policies() {
        let mut instance = start(&wasm);
        let mut round = round(8);
        (round.keys[2].bytes, round.keys[3].hits, round.keys[3].uses) = (10_000, 3, 3);
        (round.keys[0].hits, round.keys[0].uses) = (1, 1);
        instance.evict(&mut round).unwrap();
        let lowest = (0..8).min_by(|one, other| round.keys[*one].score.total_cmp(&round.keys[*other].score));
        let verdicts: Vec<_> = round.keys.iter().map(|key| key.verdict).collect();
        match name {
            "lru" => assert_eq!(lowest, Some(7)),
            "hyperbolic" | "gdsf" => assert_eq!(lowest, Some(2), "{name}"),
            "sieve" => assert_eq!(
                verdicts[..3],
                [
                    Verdict::Keep { hits: 0 },
                    Verdict::Evict { remember: false },
                    Verdict::None
                ]
            ),
            "s3fifo" => assert_eq!(
                verdicts,
                (0..8)
                    .map(|at| Verdict::Move {
                        to: 1,
                        hits: [1, 0, 0, 3, 0, 0, 0, 0][at]
                    })
                    .collect::<Vec<_>>()
            ),
            _ => panic!("{name} is not tested"),
        }
    }
}

#[test]
fn an_endless_loop_is_stopped() {
    let limit_millis = EVICT_MILLIS_MAX;
    assert_eq!(
        fault("(loop $again (br $again)) (i32.const 0)"),
        Fault::TimeOut { limit_millis }
    );
}

#[test]
fn traps_lack_of_memory_and_invalid_results_are_faults() {
    let answer =
        |at: u32, answer: u32| format!("(i32.store (i32.const {}) (i32.const {answer})) (i32.const 0)", AT + at);
    let grow = "(loop $again (br_if $again (i32.ne (memory.grow (i32.const 1)) (i32.const -1)))) (unreachable)";
    let invalid = |what| Fault::Nonsense { what };
    assert!(matches!(fault("(unreachable)"), Fault::Trap { .. }));
    assert!(matches!(fault("(i32.load (i32.const -8))"), Fault::Trap { .. }));
    assert_eq!(fault(grow), Fault::Memory { limit_bytes: 1 << 20 });
    assert_eq!(fault("(i32.const 1)"), invalid("an error code"));
    assert_eq!(fault("(i32.const 0)"), invalid("no verdict"));
    assert_eq!(fault(&answer(72, 8)), invalid("a queue that does not exist"));
    assert_eq!(fault(&answer(80 + 40, 77)), invalid("a verdict that does not exist"));
}

#[test]
fn a_policy_that_cannot_start_is_refused() {
    for init in [
        "(unreachable)",
        "(loop $again (br $again)) (i32.const 0)",
        "(i32.const 65000)",
        "(i32.const -1)",
    ] {
        let module = compile(&policy("scorer", init, "(i32.const 0)")).unwrap();
        assert!(module.instantiate().is_err(), "{init}");
    }
}

#[test]
fn a_policy_must_declare_its_method_and_no_commands() {
    let module = |manifest: &str| wasm_with(manifest, "");
    let head = r#""name":"plug","version":"1.0.0""#;
    for rest in [
        r#""kind":"evict""#,
        r#""kind":"command","policy":"queue","commands":[]"#,
        r#""kind":"evict","policy":"queue","commands":[{"name":"PLUG.DO","arity":1,"flags":["readonly"],"keys":[]}]"#,
    ] {
        let refused = compile(&module(&format!("{{{head},{rest}}}"))).err();
        assert_eq!(refused, Some(Unfit::Manifest(ManifestError::Policy)), "{rest}");
    }
    let lacks = compile(&module(&format!(r#"{{{head},"kind":"evict","policy":"queue"}}"#))).err();
    assert!(matches!(lacks, Some(Unfit::Export { .. })), "{lacks:?}");
}
