//! Data commands to generate: names and flags from Tenure's `COMMAND`, arguments from redis-server's `COMMAND DOCS`.
//! Guarantees that every data command of Tenure is generated: one without a known grammar is an error.
//! [`EXCEPTIONS`] lists the commands that need more than these two replies say.

use anyhow::{Result, bail, ensure};

use super::Purpose;
use crate::frame::Frame;
use crate::script::Rule;

/// Commands with a special treatment. A difference on purpose must also be in ops/docs/reference/compatibility.md.
const EXCEPTIONS: &[(&str, Exception)] = &[
    // The grammar comes from the redis-server of the system, which may be 7.0. It doesn't have these commands or options.
    ("delifeq", Exception::Newer("key value")),
    (
        "hexpire",
        Exception::Newer("key seconds [NX|XX|GT|LT] FIELDS:numfields field..."),
    ),
    (
        "hexpireat",
        Exception::Newer("key unix-time-seconds [NX|XX|GT|LT] FIELDS:numfields field..."),
    ),
    ("hexpiretime", Exception::Newer("key FIELDS:numfields field...")),
    ("hgetdel", Exception::Newer("key FIELDS:numfields field...")),
    (
        "hgetex",
        Exception::Newer("key [expiry|PERSIST] FIELDS:numfields field..."),
    ),
    ("hpersist", Exception::Newer("key FIELDS:numfields field...")),
    (
        "hpexpire",
        Exception::Newer("key milliseconds [NX|XX|GT|LT] FIELDS:numfields field..."),
    ),
    (
        "hpexpireat",
        Exception::Newer("key unix-time-milliseconds [NX|XX|GT|LT] FIELDS:numfields field..."),
    ),
    ("hpexpiretime", Exception::Newer("key FIELDS:numfields field...")),
    ("hpttl", Exception::Newer("key FIELDS:numfields field...")),
    (
        "hsetex",
        Exception::Newer("key [NX|XX] [FNX|FXX] [expiry|expiry|KEEPTTL] FIELDS:numfields field,value..."),
    ),
    ("httl", Exception::Newer("key FIELDS:numfields field...")),
    (
        "geosearch",
        Exception::Newer("key BYPOLYGON:vertices longitude,latitude... [ASC|DESC] [COUNT:count] [WITHDIST]"),
    ),
    (
        "msetex",
        Exception::Newer("numkeys key,value... [NX|XX] [expiry|expiry|KEEPTTL]"),
    ),
    ("set", Exception::Newer("key value IFEQ:value")),
    ("zrank", Exception::Newer("key member WITHSCORE")),
    ("zrevrank", Exception::Newer("key member WITHSCORE")),
    ("bitop", Exception::OfRedis8("DIFF|DIFF1|ANDOR|ONE key key...")),
    (
        "delex",
        Exception::OfRedis8("key [IFEQ:value|IFNE:value|IFDEQ:digest|IFDNE:digest]"),
    ),
    ("digest", Exception::OfRedis8("key")),
    (
        "increx",
        Exception::OfRedis8("key [BYINT:integer] [LBOUND:integer] [UBOUND:integer] [SATURATE] [expiry|PERSIST] [ENX]"),
    ),
    (
        "increx",
        Exception::OfRedis8("key [SATURATE] BYFLOAT:float [LBOUND:float] [UBOUND:float] [expiry]"),
    ),
    (
        "set",
        Exception::OfRedis8("key value IFNE:value|IFDEQ:digest|IFDNE:digest [GET]"),
    ),
    (
        "xackdel",
        Exception::OfRedis8("key group KEEPREF|DELREF|ACKED IDS:numids id..."),
    ),
    (
        "xadd",
        Exception::OfRedis8("key KEEPREF|DELREF|ACKED MAXLEN:threshold id field,value..."),
    ),
    (
        "xdelex",
        Exception::OfRedis8("key KEEPREF|DELREF|ACKED IDS:numids id..."),
    ),
    (
        "xtrim",
        Exception::OfRedis8("key MAXLEN:threshold|MINID:threshold DELREF|ACKED"),
    ),
    (
        "zinter",
        Exception::OfRedis8("numkeys key... AGGREGATE COUNT WITHSCORES"),
    ),
    (
        "zunion",
        Exception::OfRedis8("numkeys key... [WEIGHTS:weight] AGGREGATE COUNT WITHSCORES"),
    ),
    // Redis 8.8 has fewer digits for coordinates than 7.4 and Valkey, and other errors for members that don't exist.
    ("geopos", Exception::Differs(Purpose::Redis)),
    ("georadius", Exception::Differs(Purpose::Redis)),
    ("georadius_ro", Exception::Differs(Purpose::Redis)),
    ("georadiusbymember", Exception::Differs(Purpose::Redis)),
    ("georadiusbymember_ro", Exception::Differs(Purpose::Redis)),
    ("geosearch", Exception::Differs(Purpose::Redis)),
    ("geosearchstore", Exception::Differs(Purpose::Redis)),
    // Redis needs the end of a range if there is a start.
    ("bitcount", Exception::Differs(Purpose::Redis)),
    // Redis checks the expiry only if the key exists.
    ("getex", Exception::Differs(Purpose::Redis)),
    // Each server counts its own memory.
    ("memory|usage", Exception::Compared(Rule::SameType)),
    // Redis counts a key that was written with an expiry in the past, until it happens to delete it.
    ("dbsize", Exception::Compared(Rule::SameType)),
    // The reply depends on the clock if the expiry was relative. The final comparison of the data includes expiries.
    ("expiretime", Exception::Compared(Rule::SameType)),
    ("pexpiretime", Exception::Compared(Rule::SameType)),
    ("hexpiretime", Exception::Compared(Rule::SameType)),
    ("hpexpiretime", Exception::Compared(Rule::SameType)),
    ("hpttl", Exception::Compared(Rule::SameType)),
    ("httl", Exception::Compared(Rule::SameType)),
    // The generator gives these no argument that depends on the clock.
    ("xadd", Exception::Compared(Rule::Exact)),
    ("xtrim", Exception::Compared(Rule::Exact)),
    ("xclaim", Exception::Compared(Rule::Exact)),
    ("xautoclaim", Exception::Compared(Rule::Exact)),
    // Valkey counts trimmed entries in the lag, and Redis 8.8 limits ENTRIESREAD to the number of added entries.
    ("xinfo|groups", Exception::Compared(Rule::SameType)),
    // Redis 8.8 has more fields.
    ("xinfo|stream", Exception::Compared(Rule::SameType)),
    // Tenure aborts fewer transactions after writes that change nothing, and more after FLUSHALL and SWAPDB.
    ("watch", Exception::NotCompared),
    // Valkey has the first one only in cluster mode. The others are of Redis 8.10.
    ("clusterscan", Exception::OnlyReplayed("cursor [MATCH:pattern]")),
    (
        "blmovem",
        Exception::OnlyReplayed("key key LEFT|RIGHT LEFT|RIGHT timeout COUNT:integer|EXACTLY:integer OBO|BULK"),
    ),
    (
        "lmovem",
        Exception::OnlyReplayed("key key LEFT|RIGHT LEFT|RIGHT COUNT:integer|EXACTLY:integer OBO|BULK"),
    ),
    ("sdiffcard", Exception::OnlyReplayed("numkeys key... [LIMIT:integer]")),
    (
        "sunioncard",
        Exception::OnlyReplayed("numkeys key... [APPROX] [LIMIT:integer]"),
    ),
];

/// Alternatives for which the word `expiry` stands in [`Exception::Newer`].
const EXPIRY: &str = "EX:seconds|PX:milliseconds|EXAT:unix-time-seconds|PXAT:unix-time-milliseconds";

/// Special treatment of a command.
#[derive(Debug, Clone, Copy)]
enum Exception {
    /// Additional form that is compared only with Valkey. Lower-case words are names of arguments, others are sent as they are. Words may
    /// be `[optional]`, `one|other`, `TOKEN:name` and `repeated,together...`.
    Newer(&'static str),
    /// Additional form that is compared only with Redis 8, in the same notation.
    OfRedis8(&'static str),
    /// Form that no reference has, in the same notation.
    OnlyReplayed(&'static str),
    /// Compared by this rule, whatever the command's tips say.
    Compared(Rule),
    /// Replayed but not compared.
    NotCompared,
    /// Not compared with this server.
    Differs(Purpose),
}

/// Command that reads or writes data, or publishes a message.
#[derive(Debug, Clone)]
pub(super) struct Command {
    /// Name in lower case, with `|` before a subcommand.
    pub(super) name: String,
    /// ACL categories, such as `@hash`.
    categories: Vec<String>,
    pub(super) arguments: Vec<Argument>,
    /// Rule for the comparison with the reference. `None`: the command must not be sent to it.
    pub(super) rule: Option<Rule>,
    /// Whether it takes more arguments here than in Redis 7.0.
    pub(super) has_newer_form: bool,
}

/// Argument in the grammar of a command, with the fields of `COMMAND DOCS`.
#[derive(Debug, Clone, Default)]
pub(super) struct Argument {
    pub(super) name: String,
    /// Type, such as `key`, `integer` or `oneof`.
    pub(super) kind: String,
    /// Keyword before the value. Empty if there is none.
    pub(super) token: String,
    pub(super) flags: Vec<String>,
    /// Alternatives of a `oneof`, or parts of a `block`.
    pub(super) arguments: Vec<Argument>,
}

/// Whether the references disagree about these arguments, with each other, or with an earlier version or another encoding.
pub(super) fn is_disputed(purpose: Purpose, name: &str, arguments: &[String]) -> bool {
    let after = |token: &str| {
        let at = arguments.iter().position(|word| word.eq_ignore_ascii_case(token))?;
        arguments.get(at + 1).map(String::as_str)
    };
    match (purpose, name) {
        (Purpose::Replay, _) => false,
        // Unlike Redis 7.0, both wrap a huge index around, and refuse the lowest count.
        (_, "lset" | "lrem") => arguments.get(1).is_some_and(|number| number.len() >= 19),
        // Valkey refuses an unknown type.
        (Purpose::Valkey, "scan") => {
            after("type").is_some_and(|kind| !["string", "list", "set", "zset", "hash", "stream"].contains(&kind))
        }
        // A negative offset returns nothing from a small sorted set, and some members from a large one.
        _ => name.starts_with('z') && name.contains("range") && after("limit").is_some_and(|at| at.starts_with('-')),
    }
}

/// Returns the data commands in Tenure's reply to `COMMAND`, sorted by name. `docs` is redis-server's reply to `COMMAND DOCS`.
pub(super) fn data_commands(table: &Frame, docs: Option<&Frame>, purpose: Purpose) -> Result<Vec<Command>> {
    let mut commands = Vec::new();
    for info in table.children() {
        let [name, _, flags, _, _, _, categories, tips, key_specs, subcommands] = info.children() else {
            bail!("an entry of COMMAND doesn't have ten parts: {info}");
        };
        let (name, flags, tips) = (name.text(), texts(flags), texts(tips));
        let has = |texts: &[String], wanted: &str| texts.iter().any(|text| text == wanted);
        let docs = docs.and_then(|docs| docs.field(&name));
        commands.extend(data_commands(
            subcommands,
            docs.and_then(|docs| docs.field("subcommands")),
            purpose,
        )?);
        let is_wanted = match has(&flags, "pubsub") {
            // Only commands that publish. Those that subscribe have no reply.
            true => has(&flags, "fast"),
            false => has(&flags, "write") || has(&flags, "readonly") || !key_specs.children().is_empty(),
        };
        if !is_wanted {
            continue;
        }
        let mut rule = match (has(&tips, "nondeterministic_output"), has(&flags, "write")) {
            // The two servers would have different data afterwards.
            (true, true) => None,
            (true, false) => Some(Rule::SameType),
            (false, _) if has(&tips, "nondeterministic_output_order") => Some(Rule::Unordered),
            (false, _) => Some(Rule::Exact),
        };
        let mut newer = Vec::new();
        for (_, exception) in EXCEPTIONS.iter().filter(|(command, _)| *command == name) {
            match *exception {
                Exception::Newer(form) => newer.push((form, Purpose::Valkey)),
                Exception::OfRedis8(form) => newer.push((form, Purpose::Redis)),
                Exception::OnlyReplayed(form) => newer.push((form, Purpose::Replay)),
                Exception::Compared(other) => rule = Some(other),
                Exception::NotCompared => rule = None,
                Exception::Differs(server) => rule = rule.filter(|_| purpose != server),
            }
        }
        ensure!(
            docs.is_some() || !newer.is_empty(),
            "redis-server doesn't know {name}\nhint: add its arguments to EXCEPTIONS in {}",
            file!()
        );
        let has_newer_form = !newer.is_empty();
        let command = |arguments, rule| Command {
            name: name.clone(),
            categories: texts(categories),
            arguments,
            rule,
            has_newer_form,
        };
        commands.extend(docs.map(|docs| command(Argument::all_of(docs), rule)));
        for (form, server) in newer {
            let arguments = form.split(' ').map(Argument::of_word).collect();
            commands.push(command(arguments, rule.filter(|_| purpose == server)));
        }
    }
    commands.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(commands)
}

impl Command {
    pub(super) fn has_category(&self, category: &str) -> bool {
        self.categories.iter().any(|own| own == category)
    }
}

impl Argument {
    pub(super) fn is(&self, flag: &str) -> bool {
        self.flags.iter().any(|own| own == flag)
    }

    /// Reads the arguments of a command, a `oneof` or a `block`.
    fn all_of(docs: &Frame) -> Vec<Self> {
        let read = |docs: &Frame| {
            let text = |name| docs.field(name).map(Frame::text).unwrap_or_default();
            Self {
                name: text("name"),
                kind: text("type"),
                token: text("token"),
                flags: docs.field("flags").map(texts).unwrap_or_default(),
                arguments: Self::all_of(docs),
            }
        };
        let arguments = docs.field("arguments").map(Frame::children);
        arguments.unwrap_or_default().iter().map(read).collect()
    }

    /// Reads a word of [`Exception::Newer`].
    fn of_word(word: &str) -> Self {
        let group = |kind: &str, words: &str, separator| Self {
            kind: kind.to_owned(),
            arguments: words.split(separator).map(Self::of_word).collect(),
            ..Self::default()
        };
        let flagged = |flag: &str, argument| Self {
            flags: vec![flag.to_owned()],
            ..argument
        };
        if let Some(inner) = word.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            return flagged("optional", Self::of_word(inner));
        }
        if let Some(inner) = word.strip_suffix("...") {
            return flagged("multiple", group("block", inner, ','));
        }
        if word.contains('|') || word == "expiry" {
            return group("oneof", if word == "expiry" { EXPIRY } else { word }, '|');
        }
        let (token, name) = match word.split_once(':') {
            Some(both) => both,
            None if word.starts_with(char::is_lowercase) => ("", word),
            None => (word, ""),
        };
        let kind = match name {
            "" => "pure-token",
            "key" | "integer" | "pattern" => name,
            "float" => "double",
            _ if name.starts_with("unix-time") => "unix-time",
            _ => "string",
        };
        Self {
            name: name.to_owned(),
            kind: kind.to_owned(),
            token: token.to_owned(),
            ..Self::default()
        }
    }
}

fn texts(list: &Frame) -> Vec<String> {
    list.children().iter().map(Frame::text).collect()
}
