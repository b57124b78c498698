//! Databases, channels and kinds of access that a request needs, as far as its arguments decide them. Access control checks these.
//! An argument that the command will refuse needs nothing.

use super::{Access, BorrowedSpec, Category, KeySpec};
use crate::{Args, DatabaseNumber};

/// Databases that a request works on.
#[derive(Debug, Default)]
pub struct Databases {
    /// Positions of the arguments that are numbers of databases, with these numbers.
    pub named: Vec<(usize, DatabaseNumber)>,
    /// Whether it works on the database of its connection.
    pub selected: bool,
    /// Whether it works on all databases.
    pub all: bool,
}

impl BorrowedSpec<'_> {
    /// Returns the databases that a request works on.
    pub fn databases(&self, args: Args<'_>) -> Databases {
        let is_after_db = |at: &usize| args[at - 1].eq_ignore_ascii_case(b"DB");
        let positions = match self.name {
            "select" => vec![1],
            "move" => vec![2],
            "swapdb" => vec![1, 2],
            "copy" => (4..args.len()).filter(is_after_db).collect(),
            _ => Vec::new(),
        };
        let is_about_data = |category| matches!(category, Category::Keyspace | Category::Read | Category::Write);
        let selected =
            self.keys.iter().any(KeySpec::is_key) || positions.is_empty() && self.all_categories().any(is_about_data);
        let number = |at| Some((at, DatabaseNumber::parse(args.get(at)?).ok()?));
        Databases {
            named: Option::from_iter(positions.into_iter().map(number)).unwrap_or_default(),
            selected,
            all: self.name == "flushall",
        }
    }

    /// Returns the database that a request selects for those after it.
    pub fn selects(&self, args: Args<'_>) -> Option<DatabaseNumber> {
        DatabaseNumber::parse(args.get(1).filter(|_| self.name == "select")?).ok()
    }

    /// Returns the number of channels to which a request publishes or subscribes, and whether they are patterns. They follow its name.
    pub fn channels(&self, args: Args<'_>) -> (usize, bool) {
        match self.name {
            "publish" | "spublish" => (1, false),
            "subscribe" | "ssubscribe" => (args.len() - 1, false),
            "psubscribe" => (args.len() - 1, true),
            _ => (0, false),
        }
    }

    /// Returns one of its key specs with the access that this request needs, if that depends on options.
    pub fn as_requested(&self, spec: &KeySpec, args: Args<'_>) -> KeySpec {
        let has = |from, option: &[u8]| args.from(from).iter().any(|word| word.eq_ignore_ascii_case(option));
        let (access, flags): (_, &[_]) = match self.name {
            "set" if !has(3, b"GET") => (Access::Overwrite, &["update"]),
            "bitfield" if !has(2, b"SET") && !has(2, b"INCRBY") => (Access::Read, &["access"]),
            "delex" if args.len() == 2 => (Access::Remove, &["delete"]),
            _ => (
                spec.access,
                spec.flags.strip_suffix(&["variable_flags"]).unwrap_or(spec.flags),
            ),
        };
        KeySpec { access, flags, ..*spec }
    }
}

impl KeySpec {
    /// Whether it finds keys. Otherwise it finds names that only have a slot, such as shard channels.
    pub fn is_key(&self) -> bool {
        !self.flags.contains(&"not_key")
    }

    /// Whether the command reveals the value. Its length or its existence don't count.
    pub fn reads(&self) -> bool {
        self.flags.contains(&"access")
    }

    /// Whether the command creates, changes or deletes the key.
    pub fn writes(&self) -> bool {
        ["insert", "update", "delete"]
            .iter()
            .any(|flag| self.flags.contains(flag))
    }
}
