//! Results, errors and limits of scripts, with a host that has no data.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tenure_engine::testing::TextReply;
use tenure_engine::{Args, OwnedArgs, Protocol, Reply};

use crate::{
    CompileError, CompileInProcess, Compiler, Host, Interpreter, Options, Progress, ScriptError, Slice, Stopped,
};

/// Host that answers every command with its arguments.
#[derive(Default)]
struct Echo {
    calls: usize,
}

impl Host for Echo {
    fn request_bytes_max(&self) -> usize {
        1 << 20
    }

    fn call(&mut self, args: Args<'_>, reply: &mut dyn Reply) -> Result<(), String> {
        self.calls += 1;
        match args.get(0) {
            Some(b"fail") => return Err("OOPS it failed".to_owned()),
            Some(b"repeat") => {
                reply.array(100);
                (0..100).for_each(|_| reply.bulk(args.get(1).unwrap()));
            }
            Some(b"map") => {
                reply.map(1);
                reply.bulk(b"key");
                reply.double(1.5);
            }
            _ => {
                reply.array(args.len());
                args.iter().for_each(|arg| reply.bulk(arg));
            }
        }
        Ok(())
    }

    fn may_call(&mut self, args: Args<'_>) -> Option<bool> {
        (args.get(0) != Some(b"nosuch")).then_some(true)
    }

    fn log(&mut self, _: i64, _: &[u8]) {}
}

/// Compiler that fails for code that contains `fail`.
#[derive(Debug)]
struct Failing(CompileError);

impl Compiler for Failing {
    fn compile(&self, code: &[u8], deadline: Instant) -> Result<Vec<u8>, CompileError> {
        match String::from_utf8_lossy(code).contains("fail") {
            true => Err(self.0.clone()),
            false => CompileInProcess.compile(code, deadline),
        }
    }
}

fn interpreter() -> Interpreter {
    interpreter_with(Arc::new(CompileInProcess))
}

fn interpreter_with(compiler: Arc<dyn Compiler>) -> Interpreter {
    let options = Options {
        memory_bytes_max: 32 << 20,
        shared_memory: None,
        version: "7.2.4",
        compiler: &compiler,
    };
    Interpreter::new(options).unwrap()
}

const PAUSING: Slice = Slice {
    pause_after: Some(Duration::from_millis(1)),
    busy_for: Duration::ZERO,
};

/// Runs a script to its end. Returns its reply and the number of pauses.
fn run(interpreter: &Interpreter, code: &str) -> (Result<String, ScriptError>, usize) {
    run_in(PAUSING, interpreter, code)
}

fn run_in(slice: Slice, interpreter: &Interpreter, code: &str) -> (Result<String, ScriptError>, usize) {
    interpreter.collect_garbage();
    let script = match interpreter.compile("name", code.as_bytes()) {
        Ok(script) => script,
        Err(error) => return (Err(error), 0),
    };
    let (keys, args): (OwnedArgs, OwnedArgs) = (["k1", "k2"].iter().collect(), ["a1"].iter().collect());
    let mut execution = interpreter.begin(&script, keys.as_args(), args.as_args()).unwrap();
    let (mut host, mut pauses) = (Echo::default(), 0);
    loop {
        match interpreter.resume(&mut execution, &mut host, slice) {
            Progress::Paused => pauses += 1,
            Progress::Ended(Err(error)) => return (Err(error), pauses),
            Progress::Ended(Ok(answer)) => {
                let mut reply = TextReply::new(Protocol::Resp2);
                let written = answer.write(&mut reply).map(|()| reply.finish());
                return (written.map_err(ScriptError::from), pauses);
            }
        }
    }
}

/// Returns the reply of a script, or its error.
fn reply(interpreter: &Interpreter, code: &str) -> String {
    run(interpreter, code)
        .0
        .unwrap_or_else(|error| format!("(error) {error}"))
}

/// With a third argument, the functions in Rust compute the result.
#[test]
fn bit_has_the_same_results_with_and_without_its_shortcut() {
    let code = "
        local numbers = {0, 1, 0.5, 1.5, 2.5, 31, 33, 2^31, 2^32 - 0.5, 2^49 + 7, 2^50, 2^51 + 1, 2^53 + 8, 1e300, 1/0, 0/0}
        for index = 1, #numbers do table.insert(numbers, -numbers[index]) end
        for name, neutral in pairs({band = -1, bor = 0, bxor = 0, lshift = 0, rshift = 0}) do
            for _, one in ipairs(numbers) do
                for _, other in ipairs(numbers) do
                    if bit[name](one, other) ~= bit[name](one, other, neutral) then return name .. ' ' .. one .. ' ' .. other end
                end
            end
        end";
    assert_eq!(reply(&interpreter(), code), "(nil)");
}

#[test]
fn results_become_the_replies_of_redis() {
    let interpreter = interpreter();
    for (code, expected) in [
        ("return 3.99", "(integer) 3"),
        ("return -3.99", "(integer) -3"),
        ("return 1e20", "(integer) -9223372036854775808"),
        ("return 0/0", "(integer) -9223372036854775808"),
        ("return true", "(integer) 1"),
        ("return false", "(nil)"),
        ("return nil", "(nil)"),
        ("return", "(nil)"),
        ("return 'a', 'b'", "\"a\""),
        (
            "return print == nil",
            "(error) ERR user_script:1: Script attempted to access nonexistent global variable 'print' script: name, on @user_script:1.",
        ),
        ("return {1, 2, nil, 3}", "[(integer) 1 (integer) 2]"),
        (
            "return {1, {2, 'x', {ok = 'a'}}, false}",
            "[(integer) 1 [(integer) 2 \"x\" a] (nil)]",
        ),
        ("return {err = 'X y'}", "(error) X y"),
        ("return redis.error_reply('-X y')", "(error) X y"),
        (
            "return redis.error_reply(1)",
            "(error) ERR wrong number or type of arguments",
        ),
        ("return redis.status_reply('fine')", "fine"),
        ("return {double = 1.5}", "(double) 1.5"),
        ("return {map = {a = 1}}", "[\"a\" (integer) 1]"),
        ("return {set = {a = true}}", "[\"a\"]"),
        (
            "return {big_number = '12345678901234567890'}",
            "\"12345678901234567890\"",
        ),
        ("return {verbatim_string = {format = 'txt', string = 'x'}}", "x"),
        (
            "return {KEYS[1], KEYS[2], #KEYS, ARGV[1]}",
            "[\"k1\" \"k2\" (integer) 2 \"a1\"]",
        ),
        (
            "return redis.call('x', 1, 2.0, 0.1, 1e17, math.ceil(-0.5))",
            "[\"x\" \"1\" \"2\" \"0.1\" \"100000000000000000\" \"0\"]",
        ),
        ("return redis.call('map')", "[\"key\" \"1.5\"]"),
        (
            "redis.setresp(3) return redis.call('map').map.key.double * 2",
            "(integer) 3",
        ),
        (
            "return redis.sha1hex('')",
            "\"da39a3ee5e6b4b0d3255bfef95601890afd80709\"",
        ),
        ("return redis.REDIS_VERSION_NUM", "(integer) 459268"),
        ("return loadstring('return 7')()", "(integer) 7"),
        ("return string.format('%d', 3.7)", "\"3\""),
        ("return getmetatable('').__index == string", "(integer) 1"),
        ("return redis.acl_check_cmd('get', 'x')", "(integer) 1"),
    ] {
        assert_eq!(reply(&interpreter, code), expected, "{code}");
    }
}

#[test]
fn errors_have_the_text_of_redis_and_name_the_place() {
    let interpreter = interpreter();
    for (code, text, line) in [
        ("\nerror('x')", "ERR user_script:2: x", 2),
        (
            "\nstring.find('a', '%')",
            "ERR user_script:2: malformed pattern (ends with '%')",
            2,
        ),
        (
            "\ntable.sort({{}, {}})",
            "ERR user_script:2: attempt to compare two table values",
            2,
        ),
        ("error()", "ERR nil", 1),
        ("error({err = 'My thing'})", "My thing", 1),
        ("error({a = 1})", "ERR unknown error", 1),
        ("return redis.call('fail')", "OOPS it failed", 1),
        (
            "return redis.call()",
            "ERR Please specify at least one argument for this redis lib call",
            1,
        ),
        (
            "return redis.call({})",
            "ERR Lua redis lib command arguments must be strings or integers",
            1,
        ),
        ("return redis.sha1hex()", "ERR wrong number of arguments", 1),
        ("return redis.setresp(4)", "ERR RESP version must be 2 or 3.", 1),
        (
            "return redis.set_repl(99)",
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
            1,
        ),
        (
            "return redis.acl_check_cmd('nosuch')",
            "ERR Invalid command passed to redis.acl_check_cmd()",
            1,
        ),
        (
            "return foo",
            "ERR user_script:1: Script attempted to access nonexistent global variable 'foo'",
            1,
        ),
    ] {
        let expected = format!("(error) {text} script: name, on @user_script:{line}.");
        assert_eq!(reply(&interpreter, code), expected, "{code}");
    }
    assert_eq!(
        reply(&interpreter, "return redis.pcall('fail').err"),
        "\"OOPS it failed\""
    );
    assert_eq!(
        reply(&interpreter, "return {pcall(redis.call, 'fail')}"),
        "[(nil) \"OOPS it failed\"]"
    );
    let (error, _) = run(&interpreter, "return {1, 2");
    assert!(matches!(error, Err(ScriptError::Compile { .. })), "{error:?}");
}

#[test]
fn a_script_changes_nothing_that_others_see_and_reaches_only_its_host() {
    let interpreter = interpreter();
    for code in [
        "foo = 1",
        "_G.x = 1",
        "rawset(_G, 'x', 1)",
        "setmetatable(_G, {})",
        "string.foo = 1",
        "redis.call = nil",
        "cjson.decode = nil",
        "getmetatable('').__index = {}",
        "getmetatable(_G).__index = {}",
        "server.call = nil",
        "coroutine.wrap = nil",
        "os.clock = nil",
        "table.insert(math, 0, 1)",
    ] {
        let error = reply(&interpreter, code);
        assert!(error.contains("Attempt to modify a readonly table"), "{code}: {error}");
    }
    for name in [
        "require", "io", "debug", "dofile", "loadfile", "getfenv", "setfenv", "print", "newproxy", "package",
    ] {
        let error = reply(&interpreter, &format!("return {name}"));
        assert!(error.contains("nonexistent global variable"), "{name}: {error}");
    }
    assert_eq!(reply(&interpreter, "return {os.execute, os.getenv, os.exit}"), "[]");
    // Compiled code could do anything.
    assert_eq!(reply(&interpreter, "return loadstring('\\27Lua')"), "(nil)");
}

#[test]
fn a_long_script_pauses_and_notices_nothing() {
    let interpreter = interpreter();
    let (result, pauses) = run(
        &interpreter,
        "local sum = 0
         local ok, made = pcall(function()
             for i = 1, 3000000 do sum = sum + i end
             return redis.call('x')
         end)
         return {sum, made[1]}",
    );
    assert_eq!(result.unwrap(), "[(integer) 4500001500000 \"x\"]");
    assert!(pauses > 1);
    let (result, pauses) = run(&interpreter, "for i = 1, 100000 do redis.call('x') end return 'done'");
    assert_eq!(result.unwrap(), "\"done\"");
    assert!(pauses > 1);
    // A pause would end the coroutine's first step. A sort can pause.
    let (result, _) = run(
        &interpreter,
        "local step = coroutine.wrap(function()
             for i = 1, 1000000 do end
             return 'whole'
         end)
         local numbers = {}
         for i = 1, 20000 do numbers[i] = i * 7919 % 20011 end
         table.sort(numbers, function(a, b) return a < b end)
         return {step(), numbers[1]}",
    );
    assert_eq!(result.unwrap(), "[\"whole\" (integer) 1]");
}

#[test]
fn a_script_that_exceeds_a_limit_ends_with_an_error_and_others_run_on() {
    let interpreter = interpreter();
    let bytes_max = 32 << 20;
    let (result, _) = run(
        &interpreter,
        "local t = {} while true do t[#t + 1] = ('x'):rep(100000) .. #t end",
    );
    assert_eq!(result, Err(ScriptError::Stopped(Stopped::Memory { bytes_max })));
    for (code, expected) in [
        ("local function f() return 1 + f() end return f()", "stack overflow"),
        (
            "return string.find(('a'):rep(2^20), ('.?'):rep(2^20))",
            "pattern too complex",
        ),
        ("return string.rep('x', 2^31 - 1)", "too large"),
        ("return unpack({}, 1, 2^31 - 1)", "too many results to unpack"),
        ("local t = {} t[1] = t return t", "reached lua stack limit"),
        ("return string.format('%99999d', 1)", "invalid"),
    ] {
        let error = reply(&interpreter, code);
        assert!(error.contains(expected), "{code}: {error}");
    }
    assert_eq!(
        interpreter
            .load_library(b"#!lua name=x\nwhile true do end", Instant::now())
            .unwrap_err(),
        ScriptError::Stopped(Stopped::LoadTimeout)
    );
    assert_eq!(reply(&interpreter, "return 1"), "(integer) 1");
}

/// Dramatiq finds the size of its batches like this.
#[test]
fn functions_accept_as_many_values_as_others_return() {
    let code = "
        local list, text = {}, ('a'):rep(2^16)
        for index = 1, #text do list[index] = 97 end
        for _, values in ipairs({
            function(count) return unpack(list, 1, count) end,
            function(count) return text:byte(-count, -1) end,
        }) do
            local most = #text
            while not pcall(values, most) do most = most / 2 end
            assert(not pcall(values, most + 1))
            redis.call('x', 'key', 'option', values(most))
            assert(string.char(cmsgpack.unpack(cmsgpack.pack(values(most)))) == text:sub(1, most))
            local format = ('b'):rep(most)
            assert(select('#', struct.unpack(format, struct.pack(format, values(most)))) == most + 1)
        end
        return select(2, pcall(unpack, list))";
    let reply = reply(&interpreter(), code);
    assert!(
        !reply.starts_with("(error)") && reply.contains("too many results to unpack"),
        "{reply}"
    );
}

#[test]
fn a_script_can_not_fill_memory_outside_of_the_interpreter() {
    let interpreter = interpreter();
    let many = "local s, t = ('x'):rep(2^19), {} for i = 1, 30000 do t[i] = s end";
    for call in ["redis.call('x', unpack(t))", "pcall(redis.log, 1, unpack(t))"] {
        let (result, _) = run(&interpreter, &format!("{many} {call} return 'went on'"));
        assert_eq!(result, Err(Stopped::Arguments { bytes_max: 1 << 20 }.into()), "{call}");
    }
    let (result, _) = run(&interpreter, &" ".repeat(9 << 20));
    assert_eq!(result, Err(ScriptError::TooLong { bytes: 9 << 20 }));
    let more = "1, ".repeat(200);
    let too_many = format!("return (function(...) return cmsgpack.pack({more}...) end)({more}unpack({{}}, 1, 32768))");
    for (code, expected) in [
        ("return select(2, loadstring((' '):rep(2^23 + 1)))", "code is longer"),
        (&too_many, "too many arguments"),
        // An error of Rust would contain a traceback of any length.
        (
            "return type(select(2, coroutine.resume(coroutine.create(cjson.new().decode), '')))",
            "string",
        ),
        // With this option the compiler would not notice that `vector` is missing.
        (
            "--!optimize 2\nreturn vector.create(1, 2, 3)",
            "nonexistent global variable",
        ),
    ] {
        let reply = reply(&interpreter, code);
        assert!(reply.contains(expected), "{code}: {reply}");
    }
    interpreter.limit_memory(0);
    let (result, _) = run(&interpreter, &format!("return '{}'", "x".repeat(100_000)));
    assert_eq!(result, Err(Stopped::Memory { bytes_max: 0 }.into()));
}

#[test]
fn a_long_loop_runs_where_a_pause_is_due_but_not_possible() {
    let slice = Slice {
        pause_after: Some(Duration::ZERO),
        ..PAUSING
    };
    let code = "string.gsub('x', 'x', function() local type = type for i = 1, 1.1e6 do type(i) end end) return 1";
    // A busy machine may not finish it in time. The fault was an overflow of the stack.
    match run_in(slice, &interpreter(), code).0 {
        Ok(reply) => assert_eq!(reply, "(integer) 1"),
        Err(error) => assert_eq!(error, Stopped::Stuck.into()),
    }
}

#[test]
fn garbage_does_not_count_as_memory_of_a_script() {
    let interpreter = interpreter();
    interpreter.limit_memory(8 << 20);
    for code in [
        "local s, part = '', ('x'):rep(50000) for i = 1, 60 do s = s .. part end",
        // Each string is reachable while garbage is collected, and is garbage when the next one is made.
        "local function make(i) local s = (i .. ''):rep(7e6) type(s) end for i = 1, 9 do make(i) end",
        "local kept = ('x'):rep(7e6) for i = 1, 200 do local garbage = (i .. ''):rep(1e5) end",
        "coroutine.wrap(function() local s = '' for i = 1, 60 do s = s .. ('x'):rep(50000) end end)()",
        "local s = '' string.gsub(('x'):rep(60), '.', function(x) s = s .. x:rep(50000) end)",
    ] {
        let reply = reply(&interpreter, &format!("{code} return 'done'"));
        assert!(reply.contains("done"), "{code}: {reply}");
        interpreter.collect_garbage();
    }
    let (result, _) = run(
        &interpreter,
        "local t = {} for i = 1, 12 do t[i] = (i .. ''):rep(1e6) end",
    );
    assert_eq!(result, Err(Stopped::Memory { bytes_max: 8 << 20 }.into()));
}

#[test]
fn a_script_can_not_catch_the_lack_of_memory() {
    // Little, so that a busy machine fills it long before the script has run for too long.
    let (interpreter, bytes_max) = (interpreter(), 1 << 20);
    interpreter.limit_memory(bytes_max);
    for code in [
        "pcall(fill)",
        "xpcall(fill, type)",
        "coroutine.wrap(fill)()",
        "coroutine.resume(coroutine.create(fill))",
        "pcall(cjson.encode, ('\\0'):rep(2^18))",
        // Packing fails when its buffer in Rust exceeds the script's memory.
        "local s = (' '):rep(2^18) pcall(cmsgpack.pack, {s, s, s, s, s})",
        "local s = (' '):rep(2^18) pcall(struct.pack, 'sssss', s, s, s, s, s)",
    ] {
        let (result, _) = run(
            &interpreter,
            &format!("local function fill() return ('x'):rep(2^27) end {code} return 'went on'"),
        );
        assert_eq!(result, Err(Stopped::Memory { bytes_max }.into()), "{code}");
    }
}

#[test]
fn scripts_libraries_and_strings_are_lua_5_1() {
    let (interpreter, code) = (interpreter(), "local a: number = 1");
    let library = format!("#!lua name=x\n{code}");
    let loaded = interpreter.load_library(library.as_bytes(), Instant::now());
    for (error, expected) in [
        (reply(&interpreter, code), "(new function): user_script:1"),
        (loaded.unwrap_err().to_string(), "function: user_function:2"),
        (
            reply(&interpreter, &format!("return select(2, loadstring('{code}', '=x'))")),
            "x:1",
        ),
    ] {
        assert!(error.contains(&format!("{expected}: unexpected symbol")), "{error}");
    }
}

#[test]
fn a_script_is_stopped_if_the_compiler_gives_no_verdict() {
    // The script doesn't contain the word.
    let catching = "redis.call('x') pcall(loadstring, 'fai' .. 'l()') redis.call('x') return 'went on'";
    for (error, of_script, of_string) in [
        (CompileError::Unavailable, Stopped::NoCompiler, Stopped::NoCompiler),
        (CompileError::Timeout, Stopped::CompileTimeout, Stopped::Stuck),
    ] {
        let interpreter = interpreter_with(Arc::new(Failing(error)));
        assert_eq!(run(&interpreter, "fail()").0, Err(of_script.into()));
        assert_eq!(run(&interpreter, catching).0, Err(of_string.into()));
        // Otherwise a stored library would be taken for invalid, and its functions would be missing.
        let loaded = interpreter.load_library(b"#!lua name=x\nfail()", Instant::now());
        assert_eq!(loaded.unwrap_err(), of_script.into());
        assert_eq!(reply(&interpreter, "return 1"), "(integer) 1");
    }
}

#[test]
fn each_closure_is_a_new_value() {
    // Luau's optimizer would share one.
    let code = "local function new() return function() end end return tostring(new() == new())";
    assert_eq!(reply(&interpreter(), code), "\"false\"");
}

#[test]
fn a_request_that_has_loaded_libraries_for_long_loads_no_more() {
    let begun = Instant::now() - crate::limits::UNPAUSED_MAX;
    let loaded = interpreter().load_library(b"#!lua name=x\nredis.register_function('f', type)", begun);
    assert_eq!(loaded.unwrap_err(), Stopped::LoadTimeout.into());
}

#[test]
fn a_script_that_can_not_pause_is_stopped_whatever_it_catches() {
    let interpreter = interpreter();
    let nearly_over = Slice {
        busy_for: crate::limits::UNPAUSED_MAX - Duration::from_millis(20),
        ..PAUSING
    };
    let tree = "local tree = {} for _ = 1, 60 do tree = {tree, tree} end";
    for code in [
        "table.foreach({1}, function() while true do pcall(function() while true do end end) end end)",
        "coroutine.wrap(function() while true do xpcall(error, function() while true do end end) end end)()",
        "return string.find(('a'):rep(60), ('a?'):rep(60) .. ('a'):rep(60))",
        &format!("{tree} return pcall(cjson.encode, tree)"),
        &format!("{tree} return tree"),
        "local t = {} t.map = {a = t, b = t} return t",
    ] {
        assert_eq!(
            run_in(nearly_over, &interpreter, code).0,
            Err(Stopped::Stuck.into()),
            "{code}"
        );
    }
    assert_eq!(reply(&interpreter, "return 1"), "(integer) 1");
}

/// Slice that ends soon after it has begun.
const NEARLY_OVER: Slice = Slice {
    pause_after: None,
    busy_for: crate::limits::UNPAUSED_MAX.saturating_sub(Duration::from_millis(50)),
};

/// Each of these calls would take minutes or hours in some function. The test fails by its timeout.
#[test]
fn no_function_of_a_library_runs_for_long_without_an_interrupt() {
    let interpreter = interpreter();
    let names = "local names = {}
        for _, library in ipairs{'bit', 'cjson', 'cmsgpack', 'math', 'string', 'struct', 'table'} do
            for name, value in pairs(_G[library]) do
                if type(value) == 'function' then names[#names + 1] = library .. '.' .. name end
            end
        end
        return table.concat(names, ' ')";
    let names = reply(&interpreter, names);
    assert!(names.contains("string.find") && names.contains("table.sort"), "{names}");
    // The library keeps the arguments, so that the time of a call isn't spent on making them.
    let library = "#!lua name=x
        local calls
        redis.register_function('prepare', function()
            local spaces = (' '):rep(2^22)
            local one, two, needle = spaces .. 1, spaces .. 2, spaces:sub(2^21) .. 'x'
            local set, many = '[' .. ('a'):rep(2^20) .. ' ]*x', {}
            for i = 1, 30000 do many[i] = i % 3 == 0 and one or two end
            calls = {
                {spaces, needle}, {spaces, needle, 1, true}, {spaces, set, ''}, many, {many}, {many, math.max},
                {('%d'):rep(29999), unpack(many, 2)}, {('i'):rep(29999), unpack(many, 2)},
            }
        end)
        redis.register_function('call', function(_, args)
            local library, name = args[1]:match('(.*)%.(.*)')
            local result = _G[library][name](unpack(calls[tonumber(args[2])]))
            return type(result) == 'function' and result()
        end)";
    let functions = interpreter.load_library(library.as_bytes(), Instant::now()).unwrap();
    let call = |function, args: &[&str], busy_for| {
        interpreter.collect_garbage();
        let (keys, args): (_, OwnedArgs) = (OwnedArgs::default(), args.iter().collect());
        let mut execution = interpreter.begin(function, keys.as_args(), args.as_args()).unwrap();
        let slice = Slice {
            busy_for,
            ..NEARLY_OVER
        };
        interpreter.resume(&mut execution, &mut Echo::default(), slice)
    };
    let prepared = call(&functions[0], &[], Duration::ZERO);
    assert!(matches!(prepared, Progress::Ended(Ok(_))), "{prepared:?}");
    for name in names.trim_matches('"').split(' ') {
        for number in 1..=8 {
            call(&functions[1], &[name, &number.to_string()], NEARLY_OVER.busy_for);
        }
    }
}

#[test]
fn code_without_calls_and_loops_is_stopped_on_any_path() {
    let interpreter = interpreter();
    let setup = "local s = ('0'):rep(2^20) local x = 0";
    for code in [
        "x = s + 1 ".repeat(1000),
        format!("x = {{{}}}", "s + 1, ".repeat(1000)),
        format!("x = {} x", "x < 0 and type() or s + 1 < 0 or ".repeat(200)),
        "x = s + 1 > 0 or type() ".repeat(1000),
        "x = s + 1 if x < 0 then type() end ".repeat(1000),
        "if s + 1 > 0 then elseif type() then end ".repeat(1000),
        "while true do x = s + 1 if x > 0 then break end type() end ".repeat(1000),
    ] {
        // Without time, a script is stopped at its ninth interrupt. The setup and the end have fewer.
        let over = Slice {
            busy_for: crate::limits::UNPAUSED_MAX,
            ..NEARLY_OVER
        };
        let (result, _) = run_in(over, &interpreter, &format!("{setup} {code}"));
        assert_eq!(result, Err(Stopped::Stuck.into()), "{}", &code[..80]);
        assert_eq!(run_in(over, &interpreter, setup).0.unwrap(), "(nil)");
    }
}

#[test]
fn added_calls_change_no_result() {
    let interpreter = interpreter();
    // One of these lengths puts a call around each operand.
    for accesses in 0..40 {
        let before = format!("local a, t = 2, {{}} t = {{{}}}", "a, ".repeat(accesses));
        let code = "local function f(...) t = {a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a, a}
                return {-a ^ a, a and nil or a, #{a, ...}, #{(...)}}
            end
            local b = a, a, a, a, 1
            (f)(1)
            local results = f(1, 2, 3)
            results[5] = select(2, pcall(function() return a,
                t.x.y end)):match('^%S+')
            return results";
        let expected = "[(integer) -4 (integer) 2 (integer) 4 (integer) 1 \"user_script:8:\"]";
        let code = code.replace("t = {a, ", &format!("t = {{{}", "a, ".repeat(accesses)));
        assert_eq!(reply(&interpreter, &format!("{before} {code}")), expected, "{accesses}");
    }
}

#[test]
fn a_search_in_a_long_text_finds_the_same() {
    let interpreter = interpreter();
    let setup = "local needle = ('n'):rep(100) local text = ('x'):rep(2^20) .. needle .. '.' .. needle";
    for (call, expected) in [
        ("text:find(needle)", "1048577 1048676"),
        ("text:find('.' .. needle, 1, true)", "1048677 1048777"),
        ("text:find('.' .. needle)", "1048576 1048676"),
        ("text:find(needle, 1048578)", "1048678 1048777"),
        ("text:find(needle, -100)", "1048678 1048777"),
        ("text:find(needle, -2^30)", "1048577 1048676"),
        ("text:find(needle, -99)", ""),
        ("text:find(needle, 2^30)", ""),
        ("#text:match('^[' .. needle .. 'x]+')", "1048676"),
    ] {
        let code = format!("{setup} return table.concat({{{call}}}, ' ')");
        assert_eq!(reply(&interpreter, &code), format!("\"{expected}\""), "{call}");
    }
    let error = reply(
        &interpreter,
        &format!("{setup} text:find('%b[x[]' .. needle:rep(20) .. ']*')"),
    );
    assert!(
        error.contains("user_script:1: pattern too complex: a set of 2003 bytes"),
        "{error}"
    );
}

#[test]
fn a_library_registers_its_functions() {
    let interpreter = interpreter();
    let library = b"#!lua name=mylib
        local count = 0
        redis.log(redis.LOG_NOTICE, 'loading')
        redis.register_function('one', function(keys, args) count = count + 1 return {keys[1], args[1], count} end)
        redis.register_function{function_name = 'two', callback = function() return redis.call('x') end,
            flags = {'no-writes'}, description = 'reads'}";
    let functions = interpreter.load_library(library, Instant::now()).unwrap();
    let names: Vec<_> = functions
        .iter()
        .map(|function| (&*function.name, function.flags.no_writes))
        .collect();
    assert_eq!(names, [("one", false), ("two", true)]);
    assert_eq!(functions[1].text(), Some(b"reads".to_vec()));
    let (keys, args): (OwnedArgs, OwnedArgs) = (["k"].iter().collect(), ["a"].iter().collect());
    for count in 1..=2 {
        let mut execution = interpreter
            .begin(&functions[0], keys.as_args(), args.as_args())
            .unwrap();
        let Progress::Ended(Ok(answer)) = interpreter.resume(
            &mut execution,
            &mut Echo::default(),
            Slice {
                pause_after: None,
                ..PAUSING
            },
        ) else {
            panic!("it failed");
        };
        let mut reply = TextReply::new(Protocol::Resp2);
        answer.write(&mut reply).unwrap();
        assert_eq!(reply.finish(), format!("[\"k\" \"a\" (integer) {count}]"));
    }
    for (code, expected) in [
        (
            "redis.register_function('a b', function() end)",
            "can only contain letters",
        ),
        (
            "redis.register_function('a', 1)",
            "second argument to redis.register_function must be a function",
        ),
        ("redis.call('x')", "nonexistent global variable 'call'"),
        ("x = 1", "readonly table"),
        ("return KEYS", "nonexistent global variable 'KEYS'"),
    ] {
        let error = interpreter
            .load_library(format!("#!lua name=x\n{code}").as_bytes(), Instant::now())
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{code}: {error}");
    }
}

#[test]
fn equal_strings_in_the_reply_of_a_command_count_each_time() {
    let interpreter = interpreter();
    let repeat = |bytes: usize| {
        run(
            &interpreter,
            &format!("return #redis.call('repeat', string.rep('x', {bytes}))"),
        )
        .0
    };
    assert!(repeat(300_000).is_ok());
    assert_eq!(repeat(400_000), Err(Stopped::Memory { bytes_max: 32 << 20 }.into()));
}

#[test]
fn no_setting_or_seed_outlives_its_script() {
    let interpreter = interpreter();
    let result = |code: &str| run(&interpreter, code).0.unwrap();
    let (encode, draw) = (
        "return cjson.encode(1.23456)",
        "return math.random(2^30) .. ' ' .. math.random(2^30)",
    );
    let (encoded, seeded) = (result(encode), result(&format!("math.randomseed(7) {draw}")));
    let change = "cjson.encode_number_precision(2) math.randomseed(7)";
    assert_ne!(result(&format!("{change} {encode}")), encoded);
    for end in ["return 1", "error('failed')"] {
        for (later, is_same_as, reply) in [(encode, true, &encoded), (draw, false, &seeded)] {
            drop(run(&interpreter, &format!("{change} {end}")));
            assert_eq!(result(later) == *reply, is_same_as, "{later} after {end}");
        }
    }
    let library = "#!lua name=l\nlocal n = cjson.encode(1.23456) redis.register_function('f' .. #n, function() end)";
    result(change);
    let functions = interpreter.load_library(library.as_bytes(), Instant::now()).unwrap();
    assert_eq!(&*functions[0].name, "f7");
}
