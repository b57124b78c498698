//! Scripts and libraries, through compiler and interpreter. An input is code, `ARGV[1]` and `ARGV[2]`, separated by zero bytes.
//! Checks the limit of memory, that a reply is complete, and that the next script finds its global variables unchanged.
//! Inputs share an interpreter, as the scripts of a shard do: a new one takes longer than a hundred scripts.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tenure_engine::testing::TextReply;
use tenure_engine::{Args, OwnedArgs, Protocol, Reply};
use tenure_scripts::{
    CompileError, CompileInProcess, Compiler, Host, Interpreter, Options, Progress, Script, Slice, UNPAUSED_MAX,
};

use crate::Target;

pub(crate) const TARGET: Target = Target {
    name: "script",
    run,
    seeds,
    words: "and break do else elseif end false for function if in local nil not or repeat return then true until while \
        .. ... == ~= <= [[ ]] --[=[ ]=] 0/0 1/0 -1 2^31 2^53 2^63 1e308 0x7fffffff {} ARGV[1] _G \
        assert collectgarbage error gcinfo getmetatable ipairs loadstring load next pairs pcall rawequal rawget rawset \
        select setmetatable tonumber tostring type unpack xpcall \
        __add __call __concat __eq __gc __index __iter __le __len __lt __metatable __mode __newindex __tostring \
        string. byte char find format gmatch gsub len lower match rep reverse sub upper :rep(1e5) \
        table. concat foreach foreachi getn insert maxn remove sort math. floor fmod frexp ldexp random randomseed \
        coroutine. create resume running status wrap yield os.clock \
        bit. arshift band bnot bor bswap bxor lshift rol ror rshift tobit tohex \
        cjson. decode encode null new encode_max_depth decode_max_depth encode_sparse_array encode_number_precision \
        cmsgpack. struct. pack size unpack_one unpack_limit \
        redis. call error_reply status_reply sha1hex log setresp acl_check_cmd register_function \
        err ok double map set big_number verbatim_string %b() %f[%w] %1 (.-) [^%s] %q %99.99f \\u{ \\ud83d",
};

/// Memory of the interpreter with its garbage.
const MEMORY_BYTES_MAX: usize = 8 << 20;

/// Maximum length of code. Longer code can overflow the stack of the compiler, which has its own process in a data node.
const CODE_BYTES_MAX: usize = 2 << 10;

/// Short slices, so that scripts pause often, and endless ones take little time.
const SLICE: Slice = Slice {
    pause_after: Some(Duration::from_micros(500)),
    busy_for: UNPAUSED_MAX.saturating_sub(Duration::from_millis(20)),
};
const SLICES_MAX: usize = 10;

/// Slice of the script that must not be stopped, even on a busy machine.
const UNPAUSED: Slice = Slice {
    pause_after: None,
    busy_for: Duration::ZERO,
};

const PROBE: &str = "return {('a'):upper(), redis.call('x')[1], rawget(_G, 'a') or bit.band(1, 2)}";

thread_local! {
    static INTERPRETER: (Interpreter, Script) = {
        let options = Options {
            memory_bytes_max: MEMORY_BYTES_MAX / 2,
            shared_memory: None,
            version: "7.2.4",
            compiler: &(Arc::new(ShortCodeOnly) as Arc<dyn Compiler>),
        };
        let interpreter = Interpreter::new(options).unwrap();
        let probe = interpreter.compile("probe", PROBE.as_bytes()).unwrap();
        (interpreter, probe)
    };
}

fn run(input: &[u8]) -> bool {
    let mut parts = input.splitn(3, |byte| *byte == 0);
    let (code, args): (_, OwnedArgs) = (parts.next().unwrap_or_default(), parts.collect());
    INTERPRETER.with(|(interpreter, probe)| {
        let scripts = match code.starts_with(b"#!lua name=") {
            true => interpreter.load_library(code, Instant::now()),
            false => interpreter.compile("name", code).map(|script| vec![script]),
        };
        let scripts = scripts.unwrap_or_default().into_iter().take(2);
        let replies = scripts
            .filter_map(|script| reply(interpreter, &script, &args, SLICE))
            .count();
        assert!(interpreter.memory_bytes() <= MEMORY_BYTES_MAX);

        interpreter.collect_garbage();
        assert_eq!(
            reply(interpreter, probe, &args, UNPAUSED).unwrap(),
            r#"["A" "x" (integer) 0]"#
        );
        replies > 0
    })
}

/// Returns the reply of a script, unless it fails or takes too long.
fn reply(interpreter: &Interpreter, script: &Script, args: &OwnedArgs, slice: Slice) -> Option<String> {
    // Tests must not depend on the speed of the machine.
    let slice = if cfg!(test) { UNPAUSED } else { slice };
    let mut execution = interpreter.begin(script, args.as_args(), args.as_args()).ok()?;
    let answer = (0..SLICES_MAX).find_map(|_| match interpreter.resume(&mut execution, &mut Echo, slice) {
        Progress::Paused => None,
        Progress::Ended(answer) => Some(answer),
    });
    let mut reply = TextReply::new(Protocol::Resp3);
    answer?.ok()?.write(&mut reply).ok()?;
    Some(reply.finish())
}

#[derive(Debug)]
struct ShortCodeOnly;

impl Compiler for ShortCodeOnly {
    fn compile(&self, code: &[u8], deadline: Instant) -> Result<Vec<u8>, CompileError> {
        match code.len() <= CODE_BYTES_MAX {
            true => CompileInProcess.compile(code, deadline),
            false => Err(CompileError::TooComplex),
        }
    }
}

/// Host that answers a command with its arguments.
struct Echo;

impl Host for Echo {
    fn request_bytes_max(&self) -> usize {
        1 << 20
    }

    fn call(&mut self, args: Args<'_>, reply: &mut dyn Reply) -> Result<(), String> {
        match args.get(0) {
            Some(b"fail") => return Err("ERR it failed".to_owned()),
            Some(b"map") => {
                reply.map(1);
                reply.double(1.5);
                reply.null();
            }
            _ => {
                reply.array(args.len());
                args.iter().for_each(|arg| reply.bulk(arg));
            }
        }
        Ok(())
    }

    fn may_call(&mut self, args: Args<'_>) -> Option<bool> {
        (args.len() > 1).then_some(true)
    }

    fn log(&mut self, _: i64, _: &[u8]) {}
}

fn seeds() -> Vec<Vec<u8>> {
    let seeds: &[&[u8]] = &[
        b"#!lua flags=no-writes\nredis.setresp(3) redis.log(1, 'a') return {redis.call('map'), redis.pcall('fail', 1.5)}",
        b"#!lua name=l\nredis.register_function{function_name='f', callback=function(k, a) return a end, flags={'no-writes'}}",
        b"return {{map={a=1}}, {set={a=true}}, {double=1}, {ok='a'}, {verbatim_string={format='txt', string=redis.sha1hex('')}}}",
        b"local a = 0 for i = 1, 9, 2 do if i % 3 == 0 then break else a = a + i ^ 2 end end repeat a = a - 1 until a < 0 return a",
        b"local function f(n, ...) if n > 0 then return f(n - 1, n, ...) end return select('#', ...) .. [[a]] .. '\\65' end return f(5)",
        b"local t = setmetatable({}, {__index = function(t, k) return k end, __call = rawequal, __mode = 'k'}) return {t.a, t(t)}",
        b"local c = coroutine.wrap(function(a) while true do a = coroutine.yield(a + 1) end end) return {c(1), c(2)}",
        b"return {xpcall(function() error({err = 'a'}, 2) end, function(e) return e end), pcall(loadstring(ARGV[1]))}\0return 1",
        b"local t = {3, 1, 2} table.sort(t, function(a, b) return a > b end) table.insert(t, 2, 5) return {table.concat(t, ','), unpack(t)}",
        b"local t = {a = 1, 2} for k, v in pairs(t) do t[k] = nil end collectgarbage() return tostring(tonumber('z', 36) + math.random(5))",
        b"return {ARGV[2]:find(ARGV[1]), ARGV[2]:find(ARGV[1], 2, true), ARGV[2]:match(ARGV[1])}\0^(%a+)%s*(%b())[^x-z]-%1$\0ab (c) ab",
        b"for w in ARGV[2]:gmatch(ARGV[1]) do return {ARGV[2]:gsub(ARGV[1], '%1%0'), w:rep(3):gsub('.', string.upper)} end\0%f[%w](%w+)\0a bc",
        b"return string.format(ARGV[1], 1, 2.5, 'a', ARGV[2], 65)\0%5d %.3f %-4s %q %c\0b",
        b"return cjson.encode(cjson.decode(ARGV[1]))\0{\"a\": [1, -2.5e3, null, true], \"b\": \"\\u00e9\\ud83d\\ude00\\n\"}",
        b"return cmsgpack.pack(cmsgpack.unpack(ARGV[1]))\0\x82\xa1a\x93\x01\xcd\x01\x02\xc0\xa1b\xca\x3f\xc1\x01\x01",
        b"return {cmsgpack.unpack_limit(ARGV[1], 2, 1)}\0\x01\xd0\xff\xc3\xd9\x01a",
        b"return struct.pack(ARGV[1], struct.unpack(ARGV[1], ARGV[2], 1))\0>!4bHi3<c2sd\0aabbcccdddeee\0ffffffffffffffff",
        b"return {struct.size(ARGV[1]), bit.tohex(bit.bxor(bit.rol(1, 33), bit.arshift(-8, 1)), -4)}\0i4xl",
    ];
    seeds.iter().map(|seed| seed.to_vec()).collect()
}
