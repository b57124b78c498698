//! Values of arguments, as words of a script. The pools are small, so that commands meet each other's keys and members.
//! An argument gets its pool by its name and type in `COMMAND DOCS`. Unknown names get the pool of their type.

use rand::RngExt;

use super::table::Command;
use super::{Draw, LEX_KEY, MIXED_TYPES, PLACES_KEY, Purpose, Slot, TYPES, Type, has_token, key_count};

/// Databases that get keys.
pub(super) const DATABASES: [&str; 2] = ["0", "1"];
/// Number of repetitions in a long command: more than the compact encodings of values hold.
pub(super) const MANY: usize = 150;
/// Replacements for any argument. None is a short expiry or a long timeout. The last three are huge.
pub(super) const WRONG: [&str; 9] = [
    "\"\"",
    "nosuch",
    "-1",
    "\" 1\"",
    "1x",
    "nan",
    "9223372036854775807",
    "-9223372036854775808",
    "9223372036854775808",
];

/// Script that runs its arguments as a command.
pub(super) const CALL: &str = r#""return redis.call(unpack(ARGV))""#;
/// SHA-1 of [`CALL`].
pub(super) const CALL_SHA: &str = "3c44b7a40779a5c68a6e3920550ff76660a813aa";
/// Library whose functions `write` and `read` run their arguments as a command.
pub(super) const LIBRARY: &str = "\"#!lua name=calls\\nlocal function call(_, args) return redis.call(unpack(args)) end \
    redis.register_function('write', call) \
    redis.register_function{function_name = 'read', callback = call, flags = {'no-writes'}}\"";
/// Line that reads the expiry of `key`: an absolute one exactly, a relative one in the units of [`Draw::expiry`].
pub(super) const READ_EXPIRY: &str = "EVAL \"local at = redis.call('pexpiretime', KEYS[1]) \
    return (at < 0 or at > 5e12) and at % 1e15 or (redis.call('ttl', KEYS[1]) + 500) / 1000\" 1 key";
/// Line that reads the expiries of all fields of the hash at `key`, in the same way.
pub(super) const READ_FIELD_EXPIRIES: &str = "EVAL \"local k = KEYS[1] local all = redis.pcall('hkeys', k) table.sort(all) \
    for i, f in ipairs(all) do local at = redis.call('hpexpiretime', k, 'fields', 1, f)[1] \
    all[i] = (at < 0 or at > 5e12) and at % 1e15 or (redis.call('httl', k, 'fields', 1, f)[1] + 500) / 1000 end return all\" 1 key";
/// Line that reads the stream at `key` with its counters, groups and pending entries. Leaves out times and what differs between servers.
pub(super) const READ_STREAM: &str = "EVAL \"local k = KEYS[1] local s = redis.pcall('xinfo', 'stream', k, 'full', 'count', 0) \
    if s.err then return s end local function at(t, name) for i = 1, #t, 2 do if t[i] == name then return t[i + 1] end end end \
    local all = {s[2], s[8], s[10], s[12], s[14], at(s, 'entries')} for _, g in ipairs(at(s, 'groups')) do \
    local ps, cs = at(g, 'pending'), at(g, 'consumers') for _, p in ipairs(ps) do p[3] = 0 end \
    for i, c in ipairs(cs) do cs[i] = c[2] end all[#all + 1] = {g[2], g[4], ps, cs} end return all\" 1 key";
/// Line that reads the stored result of a search.
pub(super) const READ_PLACES: &str = "ZRANGE places 0 -1 WITHSCORES";

const STRINGS: &str = r#"a b b c ab 2 -7 0 007 1.5 1e3 "" "a\x00\xff\r\n" 9223372036854775807 -9223372036854775808"#;
const INTEGERS: &str = "0 0 1 1 1 2 2 3 5 -1 -1 -2 -3 100 -100";
/// Without -0: whether Redis keeps its sign depends on the moment at which a sorted set became large.
const FLOATS: &str = "0 1 1 2 3 -1 1.5 -2.25 0.1 1e3 +5 .5 3. 1e-7 1e17 1e308 inf -inf 9007199254740993";
const SCORE_BOUNDS: &str = "-inf -inf +inf +inf 0 1 2 -1 -1 3 (1 (0 (2 1.5 (inf";
const LEX_BOUNDS: &str = "- - + + [a (a [b (b [ab [ ( [1 [z";
const PATTERNS: &str = r"* * ?1 s* *2 [hl]? [^a-h]* a* \a ??? [";

impl Draw<'_> {
    /// Returns the word for one of the slots of a command.
    pub(super) fn word(&mut self, command: &Command, slots: &[Slot<'_>], at: usize) -> String {
        let is_replay = self.generator.purpose == Purpose::Replay;
        let has = |token| has_token(slots, token);
        let argument = match slots[at] {
            // The clock, and the sizes of nodes, differ between servers.
            Slot::Token("*") if !is_replay => return self.next_id(),
            Slot::Token("~") if !is_replay => return "=".to_owned(),
            // Redis compares texts only up to a zero byte unless it stores them, and leaves the order of equal weights undefined.
            Slot::Token("ALPHA") if !is_replay && (has("BY") || !has("STORE")) => return "ASC".to_owned(),
            Slot::Token(token) if self.one_in(10) => return token.to_lowercase(),
            Slot::Token(token) => return token.to_owned(),
            Slot::Value(argument) => argument,
        };
        let is_lex = command.name.contains("lex") || has("BYLEX");
        let pool = match (argument.kind.as_str(), argument.name.as_str()) {
            ("key", _) if is_lex => LEX_KEY,
            ("key", name) if command.has_category("@geo") && (name == "destination" || at > 1) => PLACES_KEY,
            ("key", _) => return self.key(command),
            (_, "numids" | "vertices") => {
                let counted = slots
                    .iter()
                    .filter(|slot| slot.is_named("id") || slot.is_named("latitude"));
                return counted.count().to_string();
            }
            // Valkey misses places in a polygon whose centroid is beyond the edge of the map.
            (_, "latitude") if has("BYPOLYGON") && !is_replay => {
                return self.random.random_range(38.0..40.0_f64).to_string();
            }
            (_, "longitude" | "latitude") => return self.degrees(argument.name == "latitude"),
            (_, "radius" | "width" | "height") if self.one_in(6) => "0 3000 20000 9000000 -1",
            (_, "radius" | "width" | "height") if has("KM") || has("MI") => "30 60 100 150",
            (_, "radius" | "width" | "height") => "50000 100000 300000",
            (_, "member" | "member1" | "member2") if command.has_category("@geo") && slots.len() < MANY => "a b c d 1",
            (_, "operation") => "AND OR XOR NOT",
            (_, "encoding") => "u1 u2 i1 i5 u8 i8 u13 i33 u63 i64 i64",
            (_, "offset") if command.has_category("@bitmap") => "0 0 1 5 7 8 13 61 64 100 300 9000 #0 #1",
            (_, "value") if command.name == "setbit" => "0 1 1",
            (_, "bit") => "0 1",
            (_, "value" | "increment") if command.name == "bitfield" => {
                "0 1 -1 3 127 -128 255 70000 9223372036854775807"
            }
            // Digests of the strings `a` and `1`.
            (_, "digest") => "e6c632b61e964e1f 65CD25028F98F158",
            ("pattern", _) if command.name.starts_with("sort") => match slots[at - 1] {
                Slot::Token("BY") if !is_replay => "h*->a h*->1 nosuch*",
                Slot::Token(_) | Slot::Value(_) => "# s* s* h*->a h*->1 h*-> nosort",
            },
            (_, name) if command.has_category("@stream") && !["field", "value"].contains(&name) => {
                return self.stream_word(command, name, slots);
            }
            (_, "numkeys") => return key_count(slots).to_string(),
            (_, "numfields") => return slots.iter().filter(|slot| slot.is_named("field")).count().to_string(),
            (_, "seconds" | "unix-time-seconds") => return self.expiry(argument.kind == "unix-time", 1),
            (_, "milliseconds" | "unix-time-milliseconds" | "ttl") => {
                return self.expiry(argument.kind == "unix-time" || has("ABSTTL"), 1000);
            }
            (_, "timeout") if is_replay => "0.01 0.1 0.5",
            (_, "timeout") => "0.001",
            (_, "db" | "destination-db" | "index1" | "index2") => "0 0 1 1 16",
            // In Redis, no star matches an empty name.
            (_, "channel") => "news a",
            (_, "cursor") => "0",
            (_, "type") => "string hash list set zset stream",
            (_, "script") => return CALL.to_owned(),
            (_, "sha1") => CALL_SHA,
            (_, "function") => "write read a",
            (_, "library-name") => "calls a a b",
            (_, "function-code") if self.one_in(2) => return LIBRARY.to_owned(),
            (_, "function-code") => r##""#!lua\x20name=b\nredis.register_function('a',function()end)""##,
            (_, "serialized-value") if command.name == "function|restore" => &self.generator.libraries,
            (_, "serialized-value") => self.pick(&self.generator.dumps),
            (_, "min" | "max" | "start" | "stop") if is_lex => LEX_BOUNDS,
            (_, "min" | "max" | "start" | "stop") if argument.kind == "double" || has("BYSCORE") => SCORE_BOUNDS,
            (_, "min" | "max" | "start" | "stop") => INTEGERS,
            // The documentation calls these integers.
            (_, "weight" | "increment") if command.name.starts_with('z') => FLOATS,
            ("integer", _) => INTEGERS,
            ("double", _) => FLOATS,
            ("pattern", _) => PATTERNS,
            _ if slots.len() >= MANY => return self.random.random_range(0..1000).to_string(),
            // Longer than the compact encodings of hashes and sets allow, and than a node of a list.
            _ if self.one_in(30) => return "long".repeat(*self.pick(&[20, 20, 20, 2100])),
            // Many commands need equal elements to show what they do.
            _ if self.one_in(2) => "a 1",
            _ => STRINGS,
        };
        self.pick(&pool.split(' ').collect::<Vec<_>>()).to_string()
    }

    /// Returns a coordinate near one of a few places, among them the edges of the map. No two are equal.
    pub(super) fn degrees(&mut self, is_latitude: bool) -> String {
        let places = if is_latitude {
            [38.0, 38.0, 38.0, -83.0]
        } else {
            [13.0, 13.0, 177.9, -180.0]
        };
        (self.pick(&places) + self.random.random_range(0.0..2.0_f64)).to_string()
    }

    /// Returns an argument of a command on streams.
    fn stream_word(&mut self, command: &Command, name: &str, slots: &[Slot<'_>]) -> String {
        let is_replay = self.generator.purpose == Purpose::Replay;
        let pool = match (command.name.as_str(), name) {
            (_, "group" | "groupname") => "g g g h",
            (_, "consumer" | "consumername") => "c d",
            (_, "milliseconds") if is_replay => "10 100 500",
            (_, "milliseconds") => "1",
            (_, "min-idle-time") if is_replay => "0 0 10 100",
            // Idle times are about 0, or after IDLE and TIME far above the second value.
            (_, "min-idle-time") => "0 0 0 1000000",
            (_, "ms" | "unix-time-milliseconds") => "-1 0 9000000",
            (_, "threshold") if has_token(slots, "MAXLEN") => "0 1 2 3 5 100",
            (_, "count" | "entries_read" | "entries_added") => INTEGERS,
            ("xadd", "id") if !self.one_in(4) => return self.next_id(),
            ("xreadgroup", _) if !self.one_in(3) => ">",
            ("xread", _) if self.one_in(3) && is_replay => "$ +",
            ("xread", _) if self.one_in(3) => "$",
            (_, "start") if !self.one_in(3) => "- 0 (1",
            (_, "end") if !self.one_in(3) => "+ + (3-1",
            _ => {
                let number = self.random.random_range(0..=self.entries + 1);
                return self.id(number, "");
            }
        };
        self.pick(&pool.split(' ').collect::<Vec<_>>()).to_string()
    }

    /// Returns an ID above the previous one.
    pub(super) fn next_id(&mut self) -> String {
        self.entries += 1;
        self.id(self.entries, "-*")
    }

    /// Returns the ID with this number. Sometimes it has `otherwise` instead of its sequence number.
    fn id(&mut self, number: u64, otherwise: &str) -> String {
        match self.one_in(5) {
            true => format!("{}{otherwise}", number / 2),
            false => format!("{}-{}", number / 2, number % 2),
        }
    }

    /// Returns a key. Most are those of the command's type.
    fn key(&mut self, command: &Command) -> String {
        let is_own = |kind: &&Type| {
            command.has_category(kind.category) || kind.category == "@string" && command.has_category("@bitmap")
        };
        let own: Vec<_> = TYPES.iter().filter(is_own).collect();
        let mixed = if self.generator.purpose == Purpose::Replay {
            &TYPES
        } else {
            &TYPES[..MIXED_TYPES]
        };
        let may_mix = own.is_empty() || (mixed.iter().any(|kind| is_own(&kind)) && self.one_in(12));
        let kind = if may_mix { self.pick(mixed) } else { *self.pick(&own) };
        self.pick(&kind.keys).to_string()
    }

    /// Returns an expiry in seconds or milliseconds.
    fn expiry(&mut self, is_absolute: bool, units_per_second: u64) -> String {
        if self.one_in(8) {
            return "0".to_owned();
        }
        self.expiries += 1;
        let units = match self.generator.purpose {
            // The clock of the replay test starts at 0 and runs for a few seconds.
            Purpose::Replay if is_absolute => self.random.random_range(1..=3 * units_per_second),
            Purpose::Replay => self.random.random_range(1..=units_per_second.div_ceil(4)),
            // Long ago, or after the year 2200.
            Purpose::Redis | Purpose::Valkey if is_absolute => {
                *self.pick(&[1, 8_000_000_000, 8_000_000_001, 9_000_000_000]) * units_per_second
            }
            // All differ by multiples of 1000 s, so that GT, LT and the final comparison don't depend on the clocks of the servers.
            Purpose::Redis | Purpose::Valkey => {
                (self.random.random_range(0..100) * 1000 + self.expiries) * 1000 * units_per_second
            }
        };
        units.to_string()
    }
}
