//! Scripts on a real platform: the processes that compile them, their syntax, and the operator's switch.

use std::fs;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use redis::aio::ConnectionLike;
use redis::{Value, cmd};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use tenure_compat::seeds;
use tenure_types::NodeId;

use crate::support::control_plane::{Plane, Shape, TENANT};
use crate::support::platform::{children, is_alive, kill};
use crate::support::redis_server::RedisServer;
use crate::support::shard::Shards;
use crate::support::wait::until_true;

const LIBRARY: &str = "#!lua name=shop\nredis.register_function('seven', function() return 7 end)";

/// Returns the reply to a command, or its error, as text.
async fn ask(client: &mut impl ConnectionLike, words: &[&str]) -> String {
    match cmd(words[0]).arg(&words[1..]).query_async(client).await {
        Ok(Value::Int(number)) => number.to_string(),
        Ok(Value::BulkString(bytes)) => bytes.escape_ascii().to_string(),
        Ok(other) => format!("{other:?}"),
        Err(error) => match error.code() {
            Some(code) => format!("{code} {}", error.detail().unwrap_or_default()),
            None => panic!("{}: {error}", words[0]),
        },
    }
}

/// Returns the process ids of the compilers of a data node.
fn compilers(plane: &Plane, node: NodeId) -> Vec<u32> {
    children(plane.data.process(node).unwrap().id(), "tenure-compiler")
}

#[tokio::test]
async fn code_that_ends_the_compiler_is_an_error_and_ends_no_node() {
    let shape = Shape::default().with_long_leases();
    let plane = Plane::start("hostile_code", shape).await;
    let cluster = plane.create("shop", 2);
    let (node, replica) = plane.primary("shop").await;
    let client = &mut cluster.connection_to(replica.address.parse().unwrap()).await.unwrap();
    // Valid code with the deepest syntax tree. No known code overflows the compiler's usual stack, so it inherits a smaller one.
    let chain = format!("{}{})", "''".repeat(31), " or a".repeat(31));
    let deep = format!("local a return {}a{}", "(".repeat(190), chain.repeat(190));
    let pid = Pid::from_raw(plane.data.process(node).unwrap().id().try_into().unwrap());
    let (current, maximum) = (Some(1 << 20), Some(1 << 20));
    prlimit(pid, Resource::Stack, Rlimit { current, maximum }).unwrap();
    for words in [
        &["EVAL", &deep, "0"][..],
        &["SCRIPT", "LOAD", &deep],
        &["FUNCTION", "LOAD", &format!("#!lua name=x\n{deep}")],
        &["EVAL", "return select(2, loadstring(ARGV[1]))", "0", &deep],
    ] {
        let reply = ask(client, words).await;
        assert!(reply.contains("too complex for the compiler"), "{}: {reply}", words[0]);
    }

    assert_eq!(ask(client, &["EVAL", "return 1", "0"]).await, "1");
    let [first] = compilers(&plane, node).try_into().unwrap();
    assert_eq!(ask(client, &["EVAL", "return 2", "0"]).await, "2");
    assert_eq!(compilers(&plane, node), [first], "the process is kept");
    let limits = fs::read_to_string(format!("/proc/{first}/limits")).unwrap();
    for name in [
        "stack size",
        "data size",
        "address space",
        "open files",
        "core file size",
    ] {
        let line = limits.lines().find(|line| line.contains(name)).unwrap();
        assert!(!line.contains("unlimited"), "{line}");
    }
    assert_eq!(
        fs::read(format!("/proc/{first}/environ")).unwrap(),
        b"_RJEM_MALLOC_CONF=dirty_decay_ms:1000,max_background_threads:1\0"
    );

    // `kill -9` of an idle process costs no script.
    kill(first);
    assert_eq!(ask(client, &["FUNCTION", "LOAD", LIBRARY]).await, "shop");
    let [second] = compilers(&plane, node).try_into().unwrap();

    plane.data.kill(node).await.unwrap();
    until_true("the compiler has ended with its node", async || !is_alive(second)).await;
    // The next primary has the library from the log.
    let (next, _) = plane.primary_after("shop", node).await;
    assert_eq!(ask(&mut cluster.client().await, &["FCALL", "seven", "0"]).await, "7");
    assert_eq!(compilers(&plane, next).len(), 1);
}

#[tokio::test]
async fn loaded_scripts_and_their_flush_survive_failovers_and_restarts() {
    let mut plane = Plane::start("loaded_scripts", Shape::default()).await;
    let cluster = plane.create("shop", 1);
    let connect = async |plane: &Plane| {
        let (_, replica) = plane.primary("shop").await;
        cluster.connection_to(replica.address.parse().unwrap()).await.unwrap()
    };
    let fail_over = async |plane: &Plane| {
        plane.fail_over("shop").await;
        connect(plane).await
    };
    let first = &mut connect(&plane).await;
    let flushed = ask(first, &["SCRIPT", "LOAD", "return 1"]).await;
    assert_eq!(ask(first, &["EVAL", "return 1", "0"]).await, "1");

    let second = &mut fail_over(&plane).await;
    assert_eq!(ask(second, &["EVALSHA", &flushed, "0"]).await, "1");
    assert_eq!(ask(second, &["SCRIPT", "FLUSH"]).await, "ok");
    let kept = ask(second, &["SCRIPT", "LOAD", "return 2"]).await;

    let first = &mut fail_over(&plane).await;
    assert!(ask(first, &["EVALSHA", &flushed, "0"]).await.starts_with("NOSCRIPT"));
    plane.crash_data().await;
    let client = &mut cluster.client().await;
    until_true("a restarted node runs the script", async || {
        cmd("EVALSHA")
            .arg(&[&kept, "1", "key"])
            .query_async(&mut client.clone())
            .await
            == Ok(2)
    })
    .await;
}

#[tokio::test]
async fn the_operator_turns_the_scripts_of_one_tenant_off_and_on() {
    let shape = Shape::default().with_data_nodes(1);
    let mut plane = Plane::start("scripts_off", shape).await;
    let cluster = plane.create("shop", 0);
    let client = &mut cluster.client().await;
    assert_eq!(ask(client, &["FUNCTION", "LOAD", LIBRARY]).await, "shop");
    plane.tenure("tenant create other");
    let other = plane.shell.create("shop", &["--replicas", "0", "--tenant", "other"]);
    let call = ["FCALL", "seven", "1", "key"];

    let shown = plane.shell.succeeds(&["tenant", "update", TENANT, "--scripts", "off"]);
    assert!(shown.contains(" off "), "{shown}");
    until_true("scripts are off", async || {
        ask(client, &call).await.starts_with("NOPERM")
    })
    .await;
    assert_eq!(ask(&mut other.client().await, &["EVAL", "return 1", "0"]).await, "1");

    // The node remembers it without the control plane.
    plane.kill_control().await;
    let node = plane.data.nodes()[0];
    plane.data.kill(node).await.unwrap();
    plane.data.restart(node).await.unwrap();
    let client = &mut cluster.client().await;
    assert!(ask(client, &call).await.starts_with("NOPERM"));

    plane.restart_control().await;
    plane.shell.succeeds(&["tenant", "update", TENANT, "--scripts", "on"]);
    until_true("scripts are on", async || ask(client, &call).await == "7").await;
}

/// Valid statements, with a space between any two tokens.
const STATEMENTS: [&str; 12] = [
    "local a , b = f ( ... ) , { 1 , x = 2 ; [ 3 ] = y , }",
    "a . b [ c ] , d = - # e ^ 2 .. 's' , not ( f ) == nil",
    "if a < b then f { } elseif a >= 1e3 or c then g \"s\" else return end",
    "while a ~= 0x1F and true do a = a % 2 ; break end",
    "repeat local a = .5 * 3. / b until a <= false",
    "for i = 1 , 2 , - 1 do ( f ) ( i ) : g ( ) end",
    "for k , v in next , t do do break end end",
    "function a . b : c ( d , ... ) return ... , d + 1 ; end",
    "local function f ( a ) return function ( ) return a > 1 end end",
    "continue = type [[s]] type ( export ) const ( )",
    "f { a ( b ) , c } -- comment \n",
    "--[==[ ]] ]==] a = [=[ ]] ]=]",
];

/// Further tokens, and parts of them.
const TOKENS: &str = "@ ` ~ ! & | ? $ \\ ' \" [[ ]] [= -- --[[ :: += // -> 0x 0b1 1_0 e goto \x01 \n \r";

/// Parts of numbers, and of strings.
const NUMBER_PARTS: &str = "0 1 9 .5 e E- e+ 0x 0X f p 00 ffffffffffffffff 123456789 _";
const STRING_PARTS: &str = "a \\ \\ x u z n 0 25 6 { } ' \" \n \r \0 ] = [";

/// Returns code that is valid or nearly so.
fn random_code(random: &mut StdRng) -> String {
    let statement = |random: &mut StdRng| STATEMENTS.choose(random).unwrap().split(' ');
    let mut tokens: Vec<_> = statement(random).chain(statement(random)).collect();
    let others: Vec<_> = TOKENS.split(' ').chain(statement(random)).collect();
    for _ in 0..random.random_range(0..3) {
        let at = random.random_range(0..tokens.len());
        let added = others.choose(random).copied().filter(|_| random.random_bool(0.7));
        tokens.splice(at..at + random.random_range(0..2), added);
    }
    let mut space = || match random.random_range(0..40) {
        0 => "",
        1 => "\n",
        _ => " ",
    };
    tokens.into_iter().flat_map(|token| [token, space()]).collect()
}

/// Returns a script that returns a number or a string, which may be malformed.
fn random_literal(random: &mut StdRng) -> String {
    let forms = [
        ("string.format('%.17g', 0+1", NUMBER_PARTS, ")"),
        ("string.format('%.17g', 0x", NUMBER_PARTS, ")"),
        ("'", STRING_PARTS, "'"),
        ("[[", STRING_PARTS, "]]"),
        ("[=[", STRING_PARTS, "]=]"),
    ];
    let (opener, parts, closer) = forms.choose(random).unwrap();
    let parts: Vec<_> = parts.split(' ').collect();
    let text: String = (0..random.random_range(0..6))
        .map(|_| *parts.choose(random).unwrap())
        .collect();
    format!("return {opener}{text}{closer}")
}

/// Removes from a reply what differs on purpose: Redis shows a string in an error without its escapes, and no zero byte. Its interpreter has
/// other words.
fn comparable(reply: &str) -> &str {
    let string = [" near ''", " near '\"", " near '[", " near 'char(0)"]
        .iter()
        .find_map(|text| reply.find(text));
    match reply.starts_with("ERR user_script") {
        true => "error of the interpreter",
        false => &reply[..string.unwrap_or(reply.len())],
    }
}

/// `TENURE_SEED=7 cargo test -p tenure --test all random_code` repeats some. See [`seeds`] for longer runs.
#[tokio::test]
async fn random_code_is_valid_or_has_the_same_error_as_in_redis() {
    let (shards, redis) = tokio::join!(Shards::start(1), RedisServer::empty());
    let (ours, theirs) = (&mut shards.connection_to(0).await, &mut redis.connection().await);
    for seed in seeds(20).unwrap() {
        let random = &mut StdRng::seed_from_u64(seed);
        for _ in 0..50 {
            let (code, literal) = (random_code(random), random_literal(random));
            for words in [["SCRIPT", "LOAD", &code], ["EVAL", &literal, "0"]] {
                let reply = ask(ours, &words).await;
                // Redis names the first byte of a character in such an error, and the byte of `\250`. Our client reads only UTF-8.
                if reply.ends_with(" near '\u{fffd}'") || reply.contains(" near '") && words[1].contains("\\25") {
                    continue;
                }
                let expected = ask(theirs, &words).await;
                assert_eq!(comparable(&reply), comparable(&expected), "seed {seed}: {words:?}");
            }
        }
        ask(ours, &["SCRIPT", "FLUSH"]).await;
        ask(theirs, &["SCRIPT", "FLUSH"]).await;
    }
}
