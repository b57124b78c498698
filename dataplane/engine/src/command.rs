//! Commands and their specs. Dispatch, transactions, COMMAND and ACL CAT all use the same spec.
//! [`specs`] and [`newer`] contain the specs of Redis and Valkey. A command adds its summary, its complexity and its function.

mod needs;

use std::ops::Range;
use std::time::Duration;

pub use self::needs::Databases;
use crate::types::Value;
use crate::{Args, CommandError, Image, OwnedArgs, Random, Reply};

/// A command that reads or changes an [`Image`].
#[derive(Debug, Clone, Copy)]
pub struct Command {
    /// Static description.
    pub spec: Spec,
    /// Function of the command. The caller checks the arity before.
    pub run: Run,
    /// Commands of two words that begin with this one, such as OBJECT ENCODING. If there are any, `run` is for the first word alone.
    pub subcommands: &'static [Command],
}

impl Command {
    pub(crate) const fn new(spec: Spec, run: Run) -> Self {
        Self {
            spec,
            run,
            subcommands: &[],
        }
    }

    pub(crate) const fn container(spec: Spec, subcommands: &'static [Self], run: Run) -> Self {
        Self { spec, run, subcommands }
    }
}

/// Declares one spec per row. Each becomes a constant, which a command completes with [`BorrowedSpec::doc`].
macro_rules! spec_table {
    ($(
        $CONSTANT:ident $name:literal $arity:literal [$($flag:ident)*]
        [$(($access:ident $($key_flag:literal)*; $begin:expr; $find:ident($a:literal, $b:literal, $c:literal)))*]
        [$($category:ident)*] $group:ident $since:literal [$($tip:literal)*],
    )*) => {
        $(
            #[doc = concat!("`", $name, "`")]
            pub const $CONSTANT: Spec = Spec {
                name: $name,
                arity: Arity::from_number($arity),
                flags: Flags::NONE$(.and(Flags::$flag))*,
                keys: &[$(KeySpec {
                    begin: $begin,
                    find: Find::$find($a, $b, $c),
                    access: $access,
                    flags: &[$($key_flag),*],
                }),*],
                option_keys: None,
                categories: &[$(Category::$category),*],
                group: Group::$group,
                since: $since,
                summary: "",
                complexity: "",
                tips: &[$($tip),*],
            };
        )*
    };
}

#[rustfmt::skip]
pub mod newer;
#[rustfmt::skip]
pub mod specs;

/// Function of a command. An error means that nothing was changed; the reply written so far is discarded.
pub type Run = fn(&mut Call<'_>) -> Result<(), CommandError>;

/// Invocation of a command.
pub struct Call<'a> {
    /// Arguments, the command's name first (for a subcommand both names).
    pub args: Args<'a>,
    /// Data that the command reads and changes.
    pub image: &'a mut Image,
    /// Random source.
    pub random: &'a mut Random,
    /// Destination of the reply.
    pub reply: &'a mut dyn Reply,
    /// Set by a blocking command, such as BLPOP, that found no data. Its client then blocks, and the reply is discarded. Within MULTI the
    /// client can't block and gets the reply, so the command must write one.
    pub wait: Option<Wait>,
    /// Whether the client is blocked, and the command runs again. Unless it finds data, it must not write: that would wake it again.
    pub is_retry: bool,
    /// Bytes of effects for which the log has space. Valid only for commands with [`Flags::AMPLIFIES`].
    pub log_space_bytes: usize,
}

impl<'a> Call<'a> {
    /// Returns the first attempt of a command, with a log that has space for any effects.
    pub fn new(args: Args<'a>, image: &'a mut Image, random: &'a mut Random, reply: &'a mut dyn Reply) -> Self {
        Self {
            args,
            image,
            random,
            reply,
            wait: None,
            is_retry: false,
            log_space_bytes: usize::MAX,
        }
    }
}

/// Keys on which a client blocks. The command is run again when one of them holds a value of the type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wait {
    /// Positions of the keys among the arguments.
    pub keys: Range<usize>,
    /// Name of the type, as TYPE shows it. `None`: the command is run again after any change of a key, even its removal.
    pub type_name: Option<&'static str>,
    /// Maximum time for which the client blocks. `None`: no limit.
    pub timeout: Option<Duration>,
    /// Arguments with which the command is run again, with the keys at the same positions. `None`: the same ones.
    pub args: Option<OwnedArgs>,
}

impl Call<'_> {
    /// Requests that the client blocks until one of the keys at these positions holds a value of type `V`.
    pub(crate) fn wait_for<V: Value>(&mut self, keys: Range<usize>, timeout: Option<Duration>) {
        self.wait = Some(Wait {
            keys,
            type_name: Some(V::NAME),
            timeout,
            args: None,
        });
    }
}

/// Static description of a built-in command.
pub type Spec = BorrowedSpec<'static>;

/// Static description of a command: name, arity, flags, key positions. For a plugin's command it lives as long as the plugin.
#[derive(Debug, Clone, Copy)]
pub struct BorrowedSpec<'a> {
    /// Name in lower case; for a subcommand both names, as in `config|get`.
    pub name: &'a str,
    /// Number of arguments, the name (both names) included.
    pub arity: Arity,
    /// Properties of the command.
    pub flags: Flags,
    /// Positions of its keys.
    pub keys: &'a [KeySpec],
    /// Function that finds the keys which options name. It replaces all key specs but the first, which can't describe them exactly.
    pub option_keys: Option<fn(Args<'_>) -> OptionKeys<'_>>,
    /// Categories that do not follow from the flags, such as [`Category::String`].
    pub categories: &'a [Category],
    /// Group in the documentation of commands.
    pub group: Group,
    /// Version of Redis or Valkey that introduced the command.
    pub since: &'a str,
    /// Description in one sentence. Not copied from Redis.
    pub summary: &'a str,
    /// Time complexity, such as `O(1)`. Not copied from Redis.
    pub complexity: &'a str,
    /// Command tips: hints for clients and proxies that COMMAND shows, such as `nondeterministic_output`.
    pub tips: &'a [&'a str],
}

/// Keys that the options of a request name.
#[derive(Debug, Default)]
pub struct OptionKeys<'a> {
    /// Position of the key at which the result is stored. The last key spec describes its use.
    pub destination: Option<usize>,
    /// Beginnings of keys that are read but are no arguments.
    pub prefixes: Vec<&'a [u8]>,
    /// First option that needs the permission to read all keys, such as `BY`.
    pub pattern_option: Option<&'static str>,
}

/// Number of arguments of a command, its name included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arity {
    /// Exactly this number.
    Exactly(usize),
    /// This number or more.
    AtLeast(usize),
}

impl Arity {
    /// Converts the number that COMMAND shows: negative for "at least".
    pub const fn from_number(number: isize) -> Self {
        let arguments = number.unsigned_abs();
        if number < 0 {
            Self::AtLeast(arguments)
        } else {
            Self::Exactly(arguments)
        }
    }

    /// Whether a command may have this number of arguments.
    pub const fn allows(self, args: usize) -> bool {
        match self {
            Self::Exactly(number) => args == number,
            Self::AtLeast(number) => args >= number,
        }
    }

    /// Returns the number that COMMAND shows: negative for "at least".
    pub const fn as_number(self) -> i64 {
        match self {
            Self::Exactly(number) => number as i64,
            Self::AtLeast(number) => -(number as i64),
        }
    }
}

/// Properties of a command. Combine them with [`Flags::and`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Flags(u32);

impl Flags {
    /// No properties.
    pub const NONE: Self = Self(0);
    /// May change data.
    pub const WRITE: Self = Self(1);
    /// Reads data and never changes it.
    pub const READONLY: Self = Self(1 << 1);
    /// Needs memory, so it is refused when the memory of the cluster is full.
    pub const DENYOOM: Self = Self(1 << 2);
    /// Meant for operators.
    pub const ADMIN: Self = Self(1 << 3);
    /// Publishes or subscribes.
    pub const PUBSUB: Self = Self(1 << 4);
    /// Not allowed in scripts.
    pub const NOSCRIPT: Self = Self(1 << 5);
    /// May block the client.
    pub const BLOCKING: Self = Self(1 << 6);
    /// Runs while the shard is loading.
    pub const LOADING: Self = Self(1 << 7);
    /// Runs where data may be old: on a replica, or on a shard that cannot reach its log.
    pub const STALE: Self = Self(1 << 8);
    /// Takes constant or logarithmic time.
    pub const FAST: Self = Self(1 << 9);
    /// Runs before AUTH.
    pub const NO_AUTH: Self = Self(1 << 10);
    /// Not allowed within MULTI.
    pub const NO_MULTI: Self = Self(1 << 11);
    /// Has keys that its key specs alone don't find.
    pub const MOVABLEKEYS: Self = Self(1 << 12);
    /// Runs while a script is busy.
    pub const ALLOW_BUSY: Self = Self(1 << 13);
    /// Works on all keys of the shard, or on keys that are not arguments.
    pub const ALL_KEYS: Self = Self(1 << 14);
    /// Shown by MONITOR before the commands that it runs, and not after them.
    pub const SKIP_MONITOR: Self = Self(1 << 15);
    /// Omitted from the command logs and from HOTKEYS, because the commands that it runs are counted themselves.
    pub const SKIP_SLOWLOG: Self = Self(1 << 16);

    // Flags of our own, which COMMAND doesn't show.

    /// Runs at once within MULTI instead of being queued.
    pub const NOT_QUEUED: Self = Self(1 << 17);
    /// Runs the queued commands of a transaction: EXEC.
    pub const RUNS_QUEUE: Self = Self(1 << 18);
    /// Runs only on the owner of the shard, although it names no keys.
    pub const NEEDS_OWNER: Self = Self(1 << 19);
    /// Replies in the protocol version that its first argument selects: HELLO.
    pub const CHOOSES_PROTOCOL: Self = Self(1 << 20);
    /// May write or unpack far more data than it was sent, as RESTORE does. A transaction that contains it needs an undo log.
    pub const AMPLIFIES: Self = Self(1 << 21);
    /// May write up to 5 KB more than it was sent: all digits of a floating-point number, as INCRBYFLOAT does.
    pub const WRITES_DIGITS: Self = Self(1 << 22);
    /// Not allowed in cluster mode.
    pub const STANDALONE: Self = Self(1 << 23);
    /// Runs a script, which may write.
    pub const RUNS_SCRIPT: Self = Self(1 << 24);
    /// Publishes a message. Not allowed in scripts that only read.
    pub const PUBLISHES: Self = Self(1 << 25);
    /// Runs while a RESP2 connection has subscriptions.
    pub const ALLOW_SUBSCRIBED: Self = Self(1 << 26);
    /// Runs while all clients are paused.
    pub const ALLOW_PAUSED: Self = Self(1 << 27);
    /// Writes to the log on a primary, but runs on a replica, too.
    pub const MAY_REPLICATE: Self = Self(1 << 28);
    /// Allowed in a standalone cluster, too, unlike the other commands of [`Group::Cluster`].
    pub const BOTH_MODES: Self = Self(1 << 29);

    /// Combines two sets of flags.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether all of `other` are set.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether the command may change data. A command that needs memory may, because eviction deletes keys.
    pub const fn may_write(self) -> bool {
        self.has(Self::WRITE) || self.has(Self::DENYOOM) || self.has(Self::RUNS_SCRIPT) || self.has(Self::MAY_REPLICATE)
    }

    /// Returns the names that COMMAND shows, in its order.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        const NAMES: [(Flags, &str); 16] = [
            (Flags::WRITE, "write"),
            (Flags::READONLY, "readonly"),
            (Flags::DENYOOM, "denyoom"),
            (Flags::ADMIN, "admin"),
            (Flags::PUBSUB, "pubsub"),
            (Flags::NOSCRIPT, "noscript"),
            (Flags::BLOCKING, "blocking"),
            (Flags::LOADING, "loading"),
            (Flags::STALE, "stale"),
            (Flags::SKIP_MONITOR, "skip_monitor"),
            (Flags::SKIP_SLOWLOG, "skip_slowlog"),
            (Flags::FAST, "fast"),
            (Flags::NO_AUTH, "no_auth"),
            (Flags::NO_MULTI, "no_multi"),
            (Flags::MOVABLEKEYS, "movablekeys"),
            (Flags::ALLOW_BUSY, "allow_busy"),
        ];
        NAMES
            .into_iter()
            .filter(move |(flag, _)| self.has(*flag))
            .map(|(_, name)| name)
    }
}

/// Rule that finds some of a command's keys, and how the command uses them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeySpec {
    /// Start of the search.
    pub begin: Begin,
    /// Positions of the keys relative to the start.
    pub find: Find,
    /// Use of the keys, as COMMAND shows it.
    pub access: Access,
    /// Further flags that COMMAND shows: `access`, `update`, `insert`, `delete`, `not_key`, `variable_flags`.
    pub flags: &'static [&'static str],
}

/// Start of the search for keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Begin {
    /// Argument at this index.
    At(usize),
    /// Argument after this keyword. The search for the keyword starts at this index. A negative index counts from the end, and the search
    /// then goes backwards.
    Keyword(&'static str, i32),
    /// Unknown: a key spec cannot describe it.
    Unknown,
}

/// Positions of keys relative to the start of a search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Find {
    /// Keys at regular distances.
    Range {
        /// Last key, relative to the start (0: the start is the only key). If negative, relative to the end (-1: last argument).
        last: i32,
        /// Distance between two keys.
        step: usize,
        /// Divisor for a negative `last`. If it is n > 1, only the first 1/n of the remaining arguments are keys, as for XREAD with n = 2.
        limit: usize,
    },
    /// Keys preceded by their number.
    Counted {
        /// Position of the number, relative to the start.
        count: usize,
        /// Position of the first key, relative to the start.
        first: usize,
        /// Distance between two keys.
        step: usize,
    },
}

impl Find {
    const fn range(last: i32, step: usize, limit: usize) -> Self {
        Self::Range { last, step, limit }
    }

    const fn counted(count: usize, first: usize, step: usize) -> Self {
        Self::Counted { count, first, step }
    }
}

/// Use of a key by a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// `RO`: read.
    Read,
    /// `RW`: read and written.
    ReadWrite,
    /// `OW`: overwritten.
    Overwrite,
    /// `RM`: removed.
    Remove,
}

impl KeySpec {
    /// Creates the spec of keys from this argument on: see [`Find::Range`].
    pub const fn range(at: usize, last: i32, step: usize, access: Access, flags: &'static [&'static str]) -> Self {
        Self {
            begin: Begin::At(at),
            find: Find::Range { last, step, limit: 0 },
            access,
            flags,
        }
    }
}

/// ACL category of commands, such as `@read`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "they are named as ACL CAT names them")]
pub enum Category {
    Keyspace,
    Read,
    Write,
    Set,
    SortedSet,
    List,
    Hash,
    String,
    Bitmap,
    HyperLogLog,
    Geo,
    Stream,
    PubSub,
    Admin,
    Fast,
    Slow,
    Blocking,
    Dangerous,
    Connection,
    Transaction,
    Scripting,
}

impl Category {
    /// Name that ACL CAT shows, without the `@`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Keyspace => "keyspace",
            Self::Read => "read",
            Self::Write => "write",
            Self::Set => "set",
            Self::SortedSet => "sortedset",
            Self::List => "list",
            Self::Hash => "hash",
            Self::String => "string",
            Self::Bitmap => "bitmap",
            Self::HyperLogLog => "hyperloglog",
            Self::Geo => "geo",
            Self::Stream => "stream",
            Self::PubSub => "pubsub",
            Self::Admin => "admin",
            Self::Fast => "fast",
            Self::Slow => "slow",
            Self::Blocking => "blocking",
            Self::Dangerous => "dangerous",
            Self::Connection => "connection",
            Self::Transaction => "transaction",
            Self::Scripting => "scripting",
        }
    }
}

/// Group in the documentation of commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "they are named as COMMAND DOCS names them")]
pub enum Group {
    Bitmap,
    Cluster,
    Connection,
    Generic,
    Geo,
    Hash,
    HyperLogLog,
    List,
    Module,
    PubSub,
    Scripting,
    Server,
    Set,
    SortedSet,
    Stream,
    String,
    Transactions,
}

impl Group {
    /// Name that COMMAND DOCS shows.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bitmap => "bitmap",
            Self::Cluster => "cluster",
            Self::Connection => "connection",
            Self::Generic => "generic",
            Self::Geo => "geo",
            Self::Hash => "hash",
            Self::HyperLogLog => "hyperloglog",
            Self::List => "list",
            Self::Module => "module",
            Self::PubSub => "pubsub",
            Self::Scripting => "scripting",
            Self::Server => "server",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Stream => "stream",
            Self::String => "string",
            Self::Transactions => "transactions",
        }
    }
}

impl Spec {
    /// Adds the description of a command: a sentence, and its complexity such as `O(N) for N keys`.
    pub const fn doc(self, summary: &'static str, complexity: &'static str) -> Self {
        Self {
            summary,
            complexity,
            ..self
        }
    }

    /// Sets the function that finds the keys which options name.
    pub(crate) const fn with_option_keys(self, find: fn(Args<'_>) -> OptionKeys<'_>) -> Self {
        Self {
            option_keys: Some(find),
            ..self
        }
    }

    /// Adds flags.
    pub const fn with(self, flags: Flags) -> Self {
        Self {
            flags: self.flags.and(flags),
            ..self
        }
    }
}

impl BorrowedSpec<'_> {
    /// Returns the categories, including those that follow from the flags.
    pub fn all_categories(&self) -> impl Iterator<Item = Category> {
        let derived = [
            (self.flags.has(Flags::WRITE), Category::Write),
            (
                self.flags.has(Flags::READONLY) && !self.categories.contains(&Category::Scripting),
                Category::Read,
            ),
            (self.flags.has(Flags::ADMIN), Category::Admin),
            (self.flags.has(Flags::ADMIN), Category::Dangerous),
            (self.flags.has(Flags::PUBSUB), Category::PubSub),
            (self.flags.has(Flags::FAST), Category::Fast),
            (!self.flags.has(Flags::FAST), Category::Slow),
            (self.flags.has(Flags::BLOCKING), Category::Blocking),
        ];
        let derived = derived
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, category)| category);
        let own = self.categories.iter().copied();
        own.filter(|category| !matches!(category, Category::Fast | Category::Slow))
            .chain(derived)
    }

    /// Returns the positions of all keys among these arguments, or `None` if the arguments are malformed, for example if the number of keys
    /// is missing.
    pub fn key_positions(&self, args: Args<'_>) -> Option<Vec<usize>> {
        let mut positions = Vec::new();
        self.visit_keys(args, |at, _| positions.push(at))?;
        Some(positions)
    }

    /// Passes the position of each key to `see`, with the spec of its use. Returns `None` if the arguments are malformed.
    pub fn visit_keys(&self, args: Args<'_>, mut see: impl FnMut(usize, &KeySpec)) -> Option<()> {
        let exact = if self.option_keys.is_some() { 1 } else { self.keys.len() };
        for spec in self.keys.iter().take(exact) {
            spec.visit(args, |at| see(at, spec))?;
        }
        if let Some(at) = self.option_keys.and_then(|find| find(args).destination) {
            see(at, self.keys.last()?);
        }
        Some(())
    }
}

impl KeySpec {
    fn visit(&self, args: Args<'_>, see: impl FnMut(usize)) -> Option<()> {
        let begin = match self.begin {
            Begin::At(at) => at,
            Begin::Keyword(word, from) => match find_keyword(args, word, from) {
                Some(at) => at + 1,
                None => return Some(()),
            },
            Begin::Unknown => return Some(()),
        };
        match self.find {
            Find::Range { last, step, limit } => {
                let last = last_place(args.len(), begin, last, limit)?;
                (begin..=last).step_by(step).for_each(see);
            }
            Find::Counted { count, first, step } => {
                let number = crate::number::parse_i64(args.get(begin + count)?)?;
                let number = usize::try_from(number).ok().filter(|number| *number > 0)?;
                let first = begin + first;
                // The last key needs its values, too.
                let end = first.checked_add(number.checked_mul(step)?)?;
                if end > args.len() {
                    return None;
                }
                (first..end).step_by(step).for_each(see);
            }
        }
        Some(())
    }
}

fn last_place(args: usize, begin: usize, last: i32, limit: usize) -> Option<usize> {
    let place = match usize::try_from(last) {
        Ok(further) => begin + further,
        Err(_) if limit > 1 => begin + args.checked_sub(begin)?.checked_div(limit)?.checked_sub(1)?,
        Err(_) => args.checked_sub(usize::try_from(last.unsigned_abs()).ok()?)?,
    };
    (begin <= place && place < args).then_some(place)
}

fn find_keyword(args: Args<'_>, word: &str, from: i32) -> Option<usize> {
    let is_word = |at: &usize| {
        args.get(*at)
            .is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    match usize::try_from(from) {
        Ok(from) => (from..args.len()).find(is_word),
        Err(_) => {
            let from = args.len().checked_sub(usize::try_from(from.unsigned_abs()).ok()?)?;
            (0..=from).rev().find(is_word)
        }
    }
}
