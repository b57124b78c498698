//! Selector: a set of permissions, and its description in the rules of ACL SETUSER. Leaves to `rules` how it changes.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

/// Set of permissions: commands, and the keys, channels and databases on which they may work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Selector {
    /// Whether a command is permitted if none of `commands` matches it.
    pub all_commands: bool,
    /// Rules in lower case, such as `+get`, `-@admin`, `+config|get` or `+select|0`. The last one that matches decides.
    pub commands: Vec<String>,
    /// Patterns of keys.
    pub keys: Allowed<Vec<KeyPattern>>,
    /// Patterns of channels.
    pub channels: Allowed<Vec<String>>,
    /// Numbers of databases.
    pub databases: Allowed<BTreeSet<u32>>,
}

/// Everything of a kind, or a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Allowed<T> {
    /// Everything.
    All,
    /// Only these.
    Only(T),
}

/// Glob pattern of keys, with the kinds of access that it permits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPattern {
    /// Pattern, as for KEYS.
    pub glob: String,
    /// Whether values may be read.
    pub read: bool,
    /// Whether keys may be created, changed and deleted.
    pub write: bool,
}

impl Selector {
    /// Selector that permits everything.
    pub const UNRESTRICTED: Self = Self {
        all_commands: true,
        commands: Vec::new(),
        keys: Allowed::All,
        channels: Allowed::All,
        databases: Allowed::All,
    };

    /// New selector, which permits nothing.
    pub const BLANK: Self = Self {
        all_commands: false,
        commands: Vec::new(),
        keys: Allowed::Only(Vec::new()),
        channels: Allowed::Only(Vec::new()),
        databases: Allowed::All,
    };

    /// Returns its rules for commands, keys, channels and databases with these names, as ACL GETUSER shows them.
    pub fn parts(&self) -> [(&'static str, String); 4] {
        let base = if self.all_commands { "+@all" } else { "-@all" };
        let commands = Vec::from_iter(std::iter::once(base).chain(self.commands.iter().map(String::as_str)));
        let databases = match &self.databases {
            Allowed::All => "alldbs".to_owned(),
            Allowed::Only(numbers) if numbers.is_empty() => String::new(),
            Allowed::Only(numbers) => format!("db={}", Vec::from_iter(numbers.iter().map(u32::to_string)).join(",")),
        };
        [
            ("commands", commands.join(" ")),
            ("keys", self.keys.describe("~*", KeyPattern::to_string)),
            ("channels", self.channels.describe("&*", |glob| format!("&{glob}"))),
            ("databases", databases),
        ]
    }
}

impl fmt::Display for Selector {
    /// Writes its rules, as ACL LIST shows them.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [commands, keys, channels, databases] = self.parts().map(|(_, rules)| rules);
        let reset = if self.channels == Allowed::All {
            ""
        } else {
            "resetchannels"
        };
        let databases = match databases.as_str() {
            "alldbs" => "",
            "" => "resetdbs",
            listed => listed,
        };
        let parts = [&keys, reset, &channels, databases, &commands].into_iter();
        f.write_str(&Vec::from_iter(parts.filter(|part| !part.is_empty())).join(" "))
    }
}

impl<T> Allowed<Vec<T>> {
    /// Returns the list, which is empty for [`Allowed::All`].
    pub fn items(&self) -> &[T] {
        match self {
            Self::All => &[],
            Self::Only(items) => items,
        }
    }

    fn describe(&self, all: &str, rule: impl Fn(&T) -> String) -> String {
        match self {
            Self::All => all.to_owned(),
            Self::Only(items) => Vec::from_iter(items.iter().map(rule)).join(" "),
        }
    }
}

impl fmt::Display for KeyPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let access = match (self.read, self.write) {
            (true, true) => "",
            (true, false) => "%R",
            (false, _) => "%W",
        };
        write!(f, "{access}~{}", self.glob)
    }
}
