//! Random commands from the whole command table, as lines of a script: alone, in transactions, in scripts and in functions.
//! Guarantees that a seed gives the same sequence as long as the table is the same. Leaves it to the caller to run them.

mod table;
mod values;

use anyhow::{Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::table::{Argument, Command, data_commands};
use self::values::{CALL, CALL_SHA, LIBRARY, WRONG};
use crate::client::Client;
use crate::frame::Frame;
use crate::reference::Reference;
use crate::report::Protocol;
use crate::script::Rule;

/// Number of random actions in a sequence.
const ACTIONS: usize = 150;

/// Types of values. A new type needs a row, so that its commands find keys and its data is compared.
const TYPES: [Type; 8] = [
    Type::new("@string", ["s1", "s2"], "append", "GET key"),
    Type::new("@hash", ["h1", "h2"], "hset", "#unordered\nHGETALL key"),
    Type::new("@list", ["l1", "l2"], "rpush", "LRANGE key 0 -1"),
    Type::new("@set", ["m1", "m2"], "sadd", "#unordered\nSMEMBERS key"),
    Type::new("@sortedset", ["z1", "z2"], "zadd", "ZRANGE key 0 -1 WITHSCORES"),
    Type::new("@stream", ["x1", "x2"], "xadd", values::READ_STREAM),
    // Redis caches the count in the string, and may divide its runs differently.
    Type::new("@hyperloglog", ["p1", "p2"], "pfadd", "PFCOUNT key key"),
    Type::new("@geo", ["g1", "g2"], "geoadd", "ZRANGE key 0 -1 WITHSCORES"),
];

/// Number of types whose keys are given to commands of other types in a comparison. Servers differ in what they make of a damaged
/// HyperLogLog, or of a score that is no geohash.
const MIXED_TYPES: usize = 6;

/// Key at which searches store places. It is not searched, because the order of places with equal distances is undefined.
const PLACES_KEY: &str = "places";

/// Sorted set whose members have the same score. Ranges of members are defined only for such a set.
const LEX_KEY: &str = "lex";

/// Beginnings of lines that run the rest of the line as a command.
const WRAPPERS: [&str; 7] = [
    r#"EVAL_RO "return redis.call(unpack(ARGV))" 0"#,
    r#"EVAL "return redis.pcall(unpack(ARGV))" 0"#,
    r#"EVAL "redis.setresp(3) return redis.call(unpack(ARGV))" 0"#,
    "EVALSHA sha 0",
    "EVALSHA_RO sha 0",
    "FCALL write 0",
    "FCALL_RO read 0",
];

/// Beginning of a line that runs several commands, each followed by `;`, and then fails.
const FAILING_SCRIPT: &str = "EVAL \"local c = {} for _, a in ipairs(ARGV) do \
    if a == ';' then redis.pcall(unpack(c)) c = {} else c[#c + 1] = a end end error('failed')\" 0";

/// Generator of random sequences.
#[derive(Debug)]
pub struct Generator {
    purpose: Purpose,
    commands: Vec<Command>,
    /// Replies of DUMP for each type, as words of a script.
    dumps: Vec<String>,
    /// Reply of FUNCTION DUMP, as a word of a script.
    libraries: String,
}

/// Use of the sequences.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Redis 8.8 must give the same replies. No key expires later, and no command blocks for more than a millisecond.
    Redis,
    /// The same for Valkey 9.1, without scripts.
    Valkey,
    /// One server runs them. Keys expire and commands block within a second, and writes may be random.
    Replay,
}

impl Generator {
    /// Creates a generator of sequences for one server, from its reply to `COMMAND` in RESP2. Runs redis-server for a moment.
    pub fn for_replay(mut table: &[u8]) -> Result<Self> {
        Self::new(Purpose::Replay, &Frame::read(&mut table)?)
    }

    pub(crate) fn new(purpose: Purpose, table: &Frame) -> Result<Self> {
        let redis = Reference::start()?;
        let mut reference = Client::connect(redis.target(), Protocol::Resp2)?;
        let mut commands = data_commands(table, Some(&reference.must(&["COMMAND", "DOCS"])?), purpose)?;
        commands.retain(|command| purpose == Purpose::Replay || command.rule.is_some());
        for Type { add, .. } in TYPES {
            ensure!(commands.iter().any(|command| command.name == add), "there is no {add}");
        }
        // Valkey has other texts for the errors of scripts. After a timeout, 9.1.0 may leave the rest of a long pipeline unanswered.
        let suits_valkey =
            |command: &Command| !command.has_category("@scripting") && !command.has_category("@blocking");
        commands.retain(|command| purpose != Purpose::Valkey || suits_valkey(command));
        let quoted = |reply: Frame| {
            reply
                .bytes()
                .iter()
                .map(|byte| format!("\\x{byte:02x}"))
                .collect::<String>()
        };
        let mut dumps = Vec::new();
        let writes = [
            "SET k 12",
            "HSET k a 1",
            "RPUSH k a 1",
            "SADD k 1 2",
            "ZADD k 1.5 a",
            "XADD k 1 a 1",
        ];
        for write in writes {
            reference.must(&write.split(' ').collect::<Vec<_>>())?;
            dumps.push(format!("\"{}\"", quoted(reference.must(&["DUMP", "k"])?)));
            reference.must(&["DEL", "k"])?;
        }
        reference.must(&[
            "FUNCTION",
            "LOAD",
            "#!lua name=a\nredis.register_function('a', function() end)",
        ])?;
        let libraries = format!("\"{}\"", quoted(reference.must(&["FUNCTION", "DUMP"])?));
        Ok(Self {
            purpose,
            commands,
            dumps,
            libraries,
        })
    }

    /// Returns the actions of a seed, for an empty server. An action is one or more lines of a script, and leaves no transaction open.
    pub fn sequence(&self, seed: u64) -> Vec<String> {
        let mut draw = Draw {
            generator: self,
            random: StdRng::seed_from_u64(seed),
            expiries: 0,
            entries: 0,
        };
        let mut actions = vec![
            format!("SCRIPT LOAD {CALL}\n"),
            format!("FUNCTION LOAD {LIBRARY}\n"),
            format!("ZADD {LEX_KEY} 0 \"\" 0 1 0 a 0 ab 0 b 0 c\n"),
        ];
        if self.purpose == Purpose::Replay {
            actions.push("CONFIG SET notify-keyspace-events KEAnm\n".to_owned());
        }
        actions.extend((0..4 * TYPES.len()).map(|_| draw.addition()));
        actions.extend(["x1", "x2"].map(|key| format!("XGROUP CREATE {key} g 0 MKSTREAM\n")));
        actions.extend(draw.groundwork());
        actions.extend((0..ACTIONS).map(|_| draw.action()));
        actions
    }

    /// Returns actions that read the keys of an action, each as its usual type.
    pub(crate) fn read_keys(&self, action: &str) -> Vec<String> {
        let keys = TYPES.iter().flat_map(|kind| kind.keys.map(|key| (kind, key)));
        let named = keys.filter(|(_, key)| action.split_whitespace().any(|word| word == *key));
        let places = action
            .contains(PLACES_KEY)
            .then(|| format!("{}\n", values::READ_PLACES));
        named
            .flat_map(|(kind, key)| self.read(kind, key))
            .chain(places)
            .collect()
    }

    /// Returns actions that read a key as a type.
    fn read(&self, kind: &Type, key: &str) -> impl Iterator<Item = String> {
        let has_expiries = kind.category == "@hash" && self.purpose == Purpose::Valkey;
        let reads = [kind.read]
            .into_iter()
            .chain(has_expiries.then_some(values::READ_FIELD_EXPIRIES));
        reads.map(move |read| format!("{}\n", read.replace(" key", &format!(" {key}"))))
    }

    /// Returns actions that read all data that a sequence can leave.
    pub(crate) fn read_all(&self) -> Vec<String> {
        let mut actions = Vec::new();
        for database in values::DATABASES {
            actions.extend([format!("SELECT {database}\n"), "#unordered\nKEYS *\n".to_owned()]);
            let (mixed, others) = TYPES.split_at(MIXED_TYPES);
            let mixed_keys = mixed
                .iter()
                .flat_map(|kind| kind.keys)
                .chain([LEX_KEY])
                .map(|key| (key, mixed));
            let other_keys = others.chunks(1).flat_map(|own| own[0].keys.map(|key| (key, own)));
            for (key, kinds) in mixed_keys.chain(other_keys) {
                actions.extend(kinds.iter().flat_map(|kind| self.read(kind, key)));
                actions.push(values::READ_EXPIRY.replace("key", key) + "\n");
            }
        }
        actions.push("#unordered\nFUNCTION LIST WITHCODE\n".to_owned());
        actions
    }

    /// Returns the names of the generated commands.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.commands.iter().map(|command| command.name.as_str())
    }
}

/// Type of values.
struct Type {
    /// ACL category of its commands.
    category: &'static str,
    /// Keys that its commands use most of the time.
    keys: [&'static str; 2],
    /// Command that creates or extends a value.
    add: &'static str,
    /// Lines that read the whole value of `key`.
    read: &'static str,
}

impl Type {
    const fn new(category: &'static str, keys: [&'static str; 2], add: &'static str, read: &'static str) -> Self {
        Self {
            category,
            keys,
            add,
            read,
        }
    }
}

/// Random choices of one sequence.
struct Draw<'a> {
    generator: &'a Generator,
    random: StdRng,
    /// Number of relative expiries so far.
    expiries: u64,
    /// Number of increasing IDs of stream entries so far.
    entries: u64,
}

/// Word of a command, before the values are chosen.
#[derive(Clone, Copy)]
enum Slot<'a> {
    Token(&'a str),
    Value(&'a Argument),
}

impl Slot<'_> {
    fn is_named(&self, name: &str) -> bool {
        matches!(self, Self::Value(argument) if argument.name == name)
    }
}

impl<'a> Draw<'a> {
    fn action(&mut self) -> String {
        match self.random.random_range(0..100) {
            14..17 | 29..32 if !self.has_scripts() => self.addition(),
            0..2 => format!("SELECT {}\n", self.pick(&values::DATABASES)),
            2 => {
                let count = *self.pick(&[100, 800, 2000]);
                let elements: String = (0..count)
                    .map(|_| format!(" {}", self.random.random::<u16>()))
                    .collect();
                format!("PFADD {}{elements}\n", self.pick(&["p1", "p2"]))
            }
            3..14 => self.addition(),
            14..17 => {
                let calls: String = (0..3).map(|_| format!(" {} ;", self.any_command(true).0)).collect();
                format!("{FAILING_SCRIPT}{calls}\n")
            }
            17..25 => {
                let calls: Vec<_> = (0..self.random.random_range(1..5)).map(|_| self.call()).collect();
                let queued: String = calls.iter().map(|(line, _)| format!("{line}\n")).collect();
                let rule = calls.iter().map(|(_, rule)| *rule).max().unwrap_or_default();
                let end = if self.one_in(10) { "DISCARD" } else { "EXEC" };
                format!("MULTI\n{queued}{}{end}\n", directive(rule))
            }
            // Without the next two, keys would rarely expire and clients would rarely block.
            25..29 => self.line_of(|command| ["pexpire", "hpexpire"].contains(&command.name.as_str())) + "\n",
            29..32 => {
                let line = self.line_of(|command| command.has_category("@blocking"));
                // Among the words of the line are its keys.
                format!("DEL {line}\n{line}\n")
            }
            _ => {
                let (line, rule) = self.call();
                format!("{}{line}\n", directive(rule))
            }
        }
    }

    /// Returns actions that create data which random commands rarely do: enough places that some are at the edge of a search, and streams
    /// with pending, acknowledged and unread entries among each other.
    fn groundwork(&mut self) -> Vec<String> {
        let places: String = (0..60)
            .map(|name| format!(" {} {} {name}", self.degrees(false), self.degrees(true)))
            .collect();
        let mut actions = vec![format!("GEOADD g1{places}\n")];
        let ids: Vec<_> = (0..12).map(|_| self.next_id()).collect();
        actions.extend(ids.iter().map(|id| format!("XADD x1 {id} a 1\n")));
        actions.push("XREADGROUP GROUP g c COUNT 10 STREAMS x1 >\n".to_owned());
        actions.extend((0..6).map(|_| format!("XACK x1 g {}\n", self.pick(&ids))));
        actions
    }

    /// Whether commands are wrapped in scripts.
    fn has_scripts(&self) -> bool {
        matches!(self.generator.purpose, Purpose::Redis | Purpose::Replay)
    }

    /// Returns an action that adds data. Without these, most commands would find no keys.
    fn addition(&mut self) -> String {
        self.line_of(|command| TYPES.iter().any(|kind| kind.add == command.name)) + "\n"
    }

    /// Returns one of the commands that match, with arguments.
    fn line_of(&mut self, matches: impl Fn(&&Command) -> bool) -> String {
        let commands: Vec<_> = self.generator.commands.iter().filter(matches).collect();
        let command = *self.pick(&commands);
        self.line(command)
    }

    /// Returns a command, which may be wrapped in a script or a function.
    fn call(&mut self) -> (String, Rule) {
        let in_script = self.one_in(5) && self.has_scripts();
        let (line, rule) = self.any_command(in_script);
        if in_script {
            let wrapper = self.pick(&WRAPPERS).replace("sha", CALL_SHA);
            return (format!("{wrapper} {line}"), rule);
        }
        (line, rule)
    }

    fn any_command(&mut self, in_script: bool) -> (String, Rule) {
        let command = self.pick(&self.generator.commands);
        // Commands that remove all data would otherwise empty the server several times in a sequence.
        // PFCOUNT is no write here.
        if (in_script && command.name == "pfcount") || (command.name.contains("flush") && !self.one_in(5)) {
            return self.any_command(in_script);
        }
        (self.line(command), command.rule.unwrap_or_default())
    }

    /// Returns a command with arguments. A few have a mistake.
    fn line(&mut self, command: &'a Command) -> String {
        let mut slots = Vec::new();
        for argument in &command.arguments {
            self.expand(argument, &mut slots);
        }
        let mut words: Vec<String> = (0..slots.len()).map(|at| self.word(command, &slots, at)).collect();
        // No mistake moves a word to another position: a count could become a short expiry, or a long timeout.
        // Commands of scripts get none: Luau has its own words for errors of syntax, and our errors quote less code.
        // Without its ABSTTL, a time would become relative, and too large for the comparison of expiries.
        // The servers have different errors for an XREAD whose keys and IDs don't match.
        let must_be_right = command.has_category("@scripting")
            || command.name == "publish"
            || has_token(&slots, "ABSTTL")
            || has_token(&slots, "STREAMS");
        if !words.is_empty() && !must_be_right && self.one_in(8) {
            let at = self.random.random_range(0..words.len());
            match (self.random.random_range(0..4), slots[at]) {
                (0, _) => words.truncate(at),
                (1, Slot::Token(_)) => words.push(words[at].clone()),
                (1, Slot::Value(_)) if !command.has_newer_form => words.push("nosuch".to_owned()),
                // Valkey accepts any word instead.
                (_, Slot::Token("FIELDS")) => {}
                // Other keys would be missing in the final comparison.
                (_, Slot::Value(argument)) if argument.kind == "key" || argument.name == "consumer" => {}
                // Redis sends two replies for a wrong digest, and doesn't sort a set by a pattern without a star.
                (_, Slot::Value(argument))
                    if argument.name == "digest" || command.name.starts_with("sort") && argument.kind == "pattern" => {}
                // Redis overflows on huge values of these, or waits for long.
                (_, Slot::Value(argument))
                    if ["timeout", "rank", "ttl"].contains(&argument.name.as_str()) || command.name == "bitfield" =>
                {
                    words[at] = self.pick(&WRONG[..6]).to_string()
                }
                // Only Valkey refuses a blank before an end of a range.
                (_, Slot::Value(argument))
                    if self.generator.purpose == Purpose::Valkey
                        && ["min", "max", "start", "stop"].contains(&argument.name.as_str()) => {}
                (_, _) => words[at] = self.pick(&WRONG).to_string(),
            }
        }
        if table::is_disputed(self.generator.purpose, &command.name, &words) {
            return self.line(command);
        }
        words.insert(0, command.name.replace('|', " ").to_uppercase());
        words.join(" ")
    }

    /// Chooses among the options, alternatives and repetitions of an argument.
    fn expand(&mut self, argument: &'a Argument, slots: &mut Vec<Slot<'a>>) {
        if argument.is("optional") && !self.one_in(3) {
            return;
        }
        let is_read = has_token(slots, "STREAMS");
        let times = if argument.name == "weight" {
            key_count(slots)
        } else if is_read && argument.name == "id" {
            keys(slots).count()
        } else if is_read && has_token(slots, "GROUP") {
            // Tenure reads a repeated key once.
            1
        } else if !argument.is("multiple") {
            1
        } else if self.one_in(30) {
            values::MANY
        } else {
            self.random.random_range(1..=4)
        };
        for time in 0..times {
            if !argument.token.is_empty() && (time == 0 || argument.is("multiple_token")) {
                slots.push(Slot::Token(&argument.token));
            }
            match argument.kind.as_str() {
                "pure-token" => {}
                "block" => argument.arguments.iter().for_each(|part| self.expand(part, slots)),
                "oneof" => {
                    let choice = self.pick(&argument.arguments);
                    self.expand(choice, slots);
                }
                _ => slots.push(Slot::Value(argument)),
            }
        }
    }

    fn one_in(&mut self, cases: u32) -> bool {
        self.random.random_ratio(1, cases)
    }

    fn pick<'b, T>(&mut self, choices: &'b [T]) -> &'b T {
        &choices[self.random.random_range(0..choices.len())]
    }
}

fn has_token(slots: &[Slot<'_>], wanted: &str) -> bool {
    slots
        .iter()
        .any(|slot| matches!(slot, Slot::Token(token) if *token == wanted))
}

/// Returns the number of keys after `numkeys`.
fn key_count(slots: &[Slot<'_>]) -> usize {
    slots
        .iter()
        .position(|slot| slot.is_named("numkeys"))
        .map_or(0, |at| keys(&slots[at..]).count())
}

fn keys<'s>(slots: &'s [Slot<'_>]) -> impl Iterator<Item = &'s Argument> {
    slots.iter().filter_map(|slot| match slot {
        Slot::Value(argument) => Some(*argument).filter(|argument| argument.kind == "key"),
        Slot::Token(_) => None,
    })
}

/// Returns the line of a script that sets this rule.
fn directive(rule: Rule) -> &'static str {
    match rule {
        Rule::Exact => "",
        Rule::Unordered => "#unordered\n",
        Rule::SameType => "#same-type\n",
        Rule::SameErrorCode => "#same-error-code\n",
        Rule::Silent => "#silent\n",
    }
}
