//! Scripts have the results that they have in redis-server: generated programs, and each function of the libraries with odd arguments.
//! `TENURE_SEED=7 cargo test -p tenure --test all lua::` repeats some. See [`seeds`] for longer runs.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use redis::aio::MultiplexedConnection;
use redis::cmd;
use tenure_compat::seeds;

use crate::support::redis_server::RedisServer;
use crate::support::shard::Shards;

const SHOW: &str = include_str!("lua/show.lua");

/// Connections to Tenure and to redis-server.
struct Servers {
    connections: [MultiplexedConnection; 2],
    _running: (Shards, RedisServer),
}

impl Servers {
    async fn start() -> Self {
        let (shards, redis) = tokio::join!(Shards::start(1), RedisServer::empty());
        Self {
            connections: [shards.connection_to(0).await, redis.connection().await],
            _running: (shards, redis),
        }
    }

    /// Runs a script that returns a list of strings. Returns those of Tenure, and those of Redis.
    async fn run(&mut self, script: &str, args: &[&str]) -> [Vec<String>; 2] {
        let request = cmd("EVAL").arg(format!("{SHOW}{script}")).arg(0).arg(args).to_owned();
        let [ours, theirs] = &mut self.connections;
        let replies = tokio::join!(request.query_async(ours), request.query_async(theirs));
        <[_; 2]>::from(replies).map(|reply| {
            let lines: Vec<Vec<u8>> = reply.unwrap_or_else(|error| panic!("{error}: {args:?}\n{script}"));
            lines.iter().map(|line| line.escape_ascii().to_string()).collect()
        })
    }

    /// Returns the first line that differs.
    async fn difference(&mut self, script: &str, args: &[&str]) -> Option<String> {
        let [ours, theirs] = self.run(script, args).await;
        let index = (0..ours.len().max(theirs.len())).find(|index| ours.get(*index) != theirs.get(*index))?;
        let [ours, theirs] = [&ours, &theirs].map(|lines| lines.get(index).map_or("nothing", String::as_str));
        Some(format!("line {index}\n  Tenure: {ours}\n  Redis:  {theirs}"))
    }
}

/// Returns the names of all functions, such as `string.sub` or `_G.type`.
const NAMES: &str = "local names = {}
    for library, functions in pairs(_G) do
        for name, value in pairs(type(functions) == 'table' and library ~= 'redis' and library ~= 'server' and functions or {}) do
            names[#names + 1] = type(value) == 'function' and library .. '.' .. name or nil
        end
    end
    table.sort(names)
    return names";

/// Functions whose results depend on the server, that change it, or that are missing.
const NOT_COMPARED: [&str; 7] = [
    "cjson.new",
    "_G.gcinfo",
    "_G.__",
    "os.clock",
    "cjson.decode_",
    "cjson.encode_",
    "string.dump",
];

#[tokio::test]
#[cfg_attr(
    not(target_arch = "x86_64"),
    ignore = "Redis converts huge numbers as its processor does"
)]
async fn each_function_of_the_libraries_returns_what_it_returns_in_redis() {
    let mut servers = Servers::start().await;
    let [mut ours, mut theirs] = servers.run(NAMES, &[]).await;
    for names in [&mut ours, &mut theirs] {
        names.retain(|name| !NOT_COMPARED.iter().any(|start| name.starts_with(start)));
    }
    assert_eq!(ours, theirs);
    let mut differences = Vec::new();
    for seed in seeds(1).unwrap() {
        for name in &ours {
            let args = [name, &seed.to_string(), "600"];
            let difference = servers.difference(include_str!("lua/library.lua"), &args).await;
            differences.extend(difference.map(|difference| format!("seed {seed}, {name}, {difference}")));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Start of a generated program. `object` logs the calls of its metamethods.
const PRELUDE: &str = "local lines = {}
    local function log(...) lines[#lines + 1] = show(...) return ... end
    local function try(line, body, ...)
        local succeeded, problem = pcall(body, ...)
        log(line, succeeded, type(problem) == 'string' and (problem:match('^.*: own.*') or problem:match('^user_script:%d+')) or nil)
    end
    local a, b, n, s, t, events = 1, 'two', 0.1, 'abc', {1, 2, x = {y = 3}}, {}
    local function read() return a, b end
    for event in ('add sub mul div mod pow unm lt le call EVENTS'):gmatch('%a+') do
        events['__' .. event] = function(_, other) log(event, event ~= 'unm' and other) return 4 end
    end
    events.__newindex = function(_, key, value) log('newindex', key, value) end
    events.__index = function(self, key) log('index', key) return self end
    local object, twin = setmetatable({}, events), setmetatable({}, events)
";

/// Rules of a grammar. `$X` stands for a rule of `X`: a statement, or any expression, number, string, condition or pattern. `«…»` is repeated,
/// up to a few hundred times. The first [`SIMPLE`] rules of each kind don't nest.
const GRAMMAR: [(char, &str); 6] = [
    (
        'S',
        "log(a, b) ¦ n = n + 0.7 ¦ a, b = b, a ¦ log(n, s) ¦ log($E) ¦ log($E, $E) ¦ log($T) ¦ log($N) ¦ a = $E ¦ n = $N ¦ s = ($T):sub(-20) ¦ \
        a, b = $E, $E ¦ a, b = $E, read() ¦ b, t.z, a = $E ¦ t.x.y, t[1] = $N, $T ¦ local a, b = $E $S ¦ local arg = $E $S ¦ $S $S ¦ \
        if $C then $S elseif $E then $S else $S end ¦ if $C then $S« elseif log(n) == s then $S» elseif $C then $S else $S end ¦ \
        for i = 1, 2.5, 0.75 do log(i .. '') $S end ¦ for i = '2', 1, -1 do $S if $C then break end end ¦ \
        for i, v in ipairs{$N, $T} do log(i, v) $S end ¦ for k in $E do log(k) break end ¦ \
        local i = 0 repeat local j = i i = i + 1 $S until j > 0 or $C ¦ \
        do local function f(...) $S return $E end log(f($E, $E)) end ¦ log((function(x, ...) return x, arg, $E end)($E, nil, $E)) ¦ \
        log((function(...) return (function() return arg and arg.n end)() end)($E)) ¦ object«.k».k[ $E ]($E) ¦ \
        object«.k».z = $E ¦ error('own ' .. $N) ¦ log(pcall(error, $N)) ¦ assert($C, 'own') ¦ \
        log(coroutine.wrap(function(...) log(coroutine.yield($E)) end)($E)) ¦ log(($T .. '(a b)g.'):find('$P', -9)) ¦ \
        log(($T .. '(a b)g.'):gsub('$P', '<%0%1%%>')) ¦ for one, other in ($T .. 'a\\0g'):gmatch('$P') do log(one, other) end ¦ \
        do local list, i = {}, 0 «i = i + 1 list[i] = {i, i * 7 % 5} » table.sort(list, function(x, y) return x[2] < y[2] end) log(list) end ¦ \
        do local list = {$N, $N, 3, $N, 3, n, $N} table.sort(list, function(x, y) log(x, y) return x <= y end) log(list) end",
    ),
    (
        'E',
        "a ¦ b ¦ nil ¦ object ¦ $N ¦ $T ¦ $C ¦ ... ¦ (...) ¦ arg ¦ read() ¦ log($E) ¦ ($E) ¦ {$E, k = $E} ¦ {$N, ...} ¦ $E and $E ¦ \
        $E or $E ¦ $E and $E or $E ¦ $E .. $E ¦ $E + $E ¦ - $E ¦ #object ¦ object .. $N ¦ $N .. object .. $T ¦ $N ^ object ¦ \
        object«[1]».k($E) ¦ t.x.y ¦ t[ $E ] ¦ select('#', ...) ¦ select(-1, $E, $E) ¦ type($E) ¦ «false or »$E ¦ «log(n) and »$E or $E",
    ),
    (
        'N',
        "n ¦ 3 ¦ 16.1 ¦ 1e15 ¦ 1000 ¦ 0x10 ¦ 123456789012345678 ¦ 1e-5 ¦ $N + $N ¦ $N - $N ¦ $N * $N ¦ $N / 7 ¦ $N % 7 ¦ n ^ -2 ¦ - $N ¦ \
        ($N) ¦ #($T) ¦ '1.5' * $N ¦ math.floor($N) ¦ tonumber($N .. '') ¦ $N« + n * 3 - 1» ¦ $N« * 1.01» + $N ¦ n« - select('#', ...)»",
    ),
    (
        'T',
        "s ¦ 'x' ¦ '\\0\\x41\\255' ¦ [[\\n]] ¦ $T .. $T ¦ $T .. $N ¦ $N .. $T .. $N ¦ tostring($N) ¦ ($T):upper() ¦ ($T):rep(2) ¦ \
        ($T):sub($N) ¦ ('%s:%.3f'):format($N, $N) ¦ table.concat({$N, $T}, $N) ¦ (($T):gsub('%d', $N, 2)) ¦ ($T)«:lower():reverse()» ¦ \
        cjson.encode{$N} ¦ redis.sha1hex($N)",
    ),
    (
        'C',
        "true ¦ false ¦ n > 1 ¦ a == b ¦ $N < $N ¦ $N >= $N ¦ $T == $T ¦ $E ~= $E ¦ $E <= $E ¦ not $C ¦ $C and $C ¦ $C or $C ¦ ($C) ¦ \
        object == twin ¦ object ~= object ¦ object > twin ¦ «s == 'y' or n < 1 and s == 'z' or »$C ¦ $C« == true»",
    ),
    (
        'P',
        "a ¦ . ¦ %d ¦ %a ¦ %g ¦ %S ¦ %z ¦ \\0 ¦ %. ¦ [^%a.] ¦ [a-g%]] ¦ [%G ¦ %b() ¦ %f[%w] ¦ () ¦ %1 ¦ % ¦ ^$P ¦ ($P) ¦ $P* ¦ $P+ ¦ $P- ¦ $P? ¦ \
        $P$P ¦ $P$P$P ¦ ($P)$P",
    ),
];
const SIMPLE: usize = 4;

/// Writes code for a rule.
fn expand(rule: &str, depth: usize, random: &mut StdRng, code: &mut String) {
    let mut rest = rule;
    while let Some(at) = rest.find(['$', '«']) {
        code.push_str(&rest[..at]);
        if let Some((repeated, after)) = rest[at..].strip_prefix('«').and_then(|rest| rest.split_once('»')) {
            for _ in 0..*[0, 1, 15, 16, 31, 32, 33, 64, 300].choose(random).unwrap() {
                expand(repeated, 0, random, code);
            }
            rest = after;
            continue;
        }
        let (_, rules) = GRAMMAR
            .iter()
            .find(|(kind, _)| rest[at + 1..].starts_with(*kind))
            .unwrap();
        let rules: Vec<_> = rules.split(" ¦ ").collect();
        let rule = rules[random.random_range(0..if depth == 0 { SIMPLE } else { rules.len() })];
        expand(rule, depth.saturating_sub(1), random, code);
        rest = &rest[at + 2..];
    }
    code.push_str(rest);
}

fn random_program(random: &mut StdRng) -> String {
    // Code that names these is translated in another way.
    let mut code = PRELUDE.replace("EVENTS", ["", "__len __eq __concat"].choose(random).unwrap());
    for line in 0..30 {
        code.push_str(&format!("try({line}, function(...) "));
        expand("$S", 4, random, &mut code);
        code.push_str(" end, 5, 'six')\n");
    }
    code + "return lines"
}

#[tokio::test]
async fn generated_programs_do_what_they_do_in_redis() {
    let mut servers = Servers::start().await;
    for seed in seeds(100).unwrap() {
        let program = random_program(&mut StdRng::seed_from_u64(seed));
        if let Some(difference) = servers.difference(&program, &[]).await {
            panic!("{program}\nseed {seed}, {difference}");
        }
    }
}

/// Statements that programs have tripped over, and errors whose words they read.
const STATEMENTS: [&str; 25] = [
    "math.randomseed(1700000000123) log(math.random(1e9), math.random(), math.random(-5, 5))",
    "math.randomseed('4000000000') for _ = 1, 1000 do math.random() end log(math.random(1e9))",
    "local function f(first, ...) return arg.n, unpack(arg) end log(f(1, 2, nil, 4))",
    "local t = {} function t:f(...) return #arg end log(t:f(), t:f(1, 2))",
    "log(tostring(16.1 * 1000), '' .. (0.1 + 0.2), 1e14 .. '', 2^53 .. '', 99999999999999 .. '', 1e100 .. '')",
    "log(#'a\0b', 'a\0b', [[a\0b]]) --\0",
    "log(string.sub('hello', 2, 2^53), ('hello'):byte(-2^40, 2^40))",
    "log(rawget(_G, 'redis') == redis, rawget(_G, 'missing'), _G._G == _G, _VERSION)",
    "log(tostring(cjson.null), struct.pack('s', 1 / 3), cjson.decode('[0x1f, -0X10]'))",
    "local t = {1, 2} table.insert(t, 0, 'x') log(t)",
    "local t = {} for i = 1, 300 do t[i] = {math.min(i, 300 - i), i} end table.sort(t, function(x, y) return x[1] < y[1] end) log(t)",
    "local t = {3, 1, 2, 4} table.sort(t, function(x, y) t.x, t.y = 1, 1 return x < y end) log(t)",
    "local x, y = 1, 2 local function old() return x end x, y = 5, old() log(x, y)",
    "log(getmetatable('').__index == string, ('x').len == string.len)",
    "local function check(level) error('own', level) end\nlog(pcall(function()\ncheck(2)\nend))",
    "log(pcall(function()\nlocal n = tonumber('x') > 1\nend))",
    "log(pcall(function() return {} < {} end))",
    "log(pcall(function() for i = 1, nil do end end))",
    "log(pcall(function()\nfor _ in ipairs(nil) do end end))",
    "log(pcall(function()\nreturn string.sub(nil, 1)\nend))",
    "log(pcall(function()\nreturn cjson.decode('{')\nend))",
    "log(pcall(cjson.decode, '{'))",
    "log(pcall(error, \"a:1: invalid argument #1 to 'f'\"))",
    "log(pcall(loadstring('\\nerror(\"own\")')))",
    "log(xpcall(function(...) error({...}) end, function(problem) return problem end, 1))",
];

#[tokio::test]
async fn what_programs_rely_on_is_as_in_redis() {
    let mut servers = Servers::start().await;
    let long = |start: &str, link: &str, end: &str| format!("{start}{}{end}", link.repeat(5_000));
    let chains = [
        long("log(", "s == 'x' or ", "s == 'abc')"),
        long("log(", "s ~= 'x' and n < 1 and ", "s)"),
        long("log(n", " + n * 2", ")"),
        long("log(object", ".k", "())"),
        long("log(s", ":upper()", ")"),
        format!("log({}n{})", "(".repeat(100), " .. n)".repeat(100)),
        long("if not s then", " elseif s == 'x' then log(1)", " else log(2) end"),
    ];
    for statement in STATEMENTS.into_iter().chain(chains.iter().map(String::as_str)) {
        let script = format!("{PRELUDE}{statement}\nreturn lines");
        if let Some(difference) = servers.difference(&script, &[]).await {
            panic!("{statement:.200}: {difference}");
        }
    }
}
