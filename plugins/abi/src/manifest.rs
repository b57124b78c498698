//! Manifest of a plugin: JSON in a custom section of the module.
//! A parsed manifest is valid: names, numbers and texts are within their limits, all commands have a dot, which no native one has,
//! and no command occurs twice. Unknown fields are refused by name.

use serde::{Deserialize, Serialize};
use tenure_types::PolicyKind;

/// Maximum size of a manifest in bytes.
pub const MANIFEST_BYTES_MAX: usize = 64 << 10;
/// Maximum length of a plugin's name in bytes.
pub const NAME_BYTES_MAX: usize = 16;
/// Maximum length of a command's name in bytes, including the prefix.
pub const COMMAND_NAME_BYTES_MAX: usize = 32;
/// Maximum length of a description, summary or complexity in bytes.
pub const TEXT_BYTES_MAX: usize = 256;
/// Maximum number of commands of a plugin.
pub const COMMANDS_MAX: usize = 64;
/// Maximum number of key specifications of a command.
const KEYS_MAX: usize = 4;
/// Maximum arity of a command, and maximum position and step of its keys.
const ARGUMENT_MAX: u32 = 1000;
/// Default memory limit of an instance, in bytes.
pub const MEMORY_BYTES_DEFAULT: u64 = 1 << 20;
/// Maximum memory limit of an instance, in bytes.
pub const MEMORY_BYTES_MAX: u64 = 16 << 20;
/// Maximum and default processor time of one call of a command, in milliseconds. A large request gets a multiple.
pub const CALL_MILLIS_MAX: u32 = 10;

/// Maximum processor time of one call of an eviction policy, in milliseconds. Applies even if the manifest allows more,
/// because a client waits for the eviction.
pub const EVICT_MILLIS_MAX: u32 = 2;

/// Maximum processor time for the start of an eviction policy's instance, in milliseconds.
pub const EVICT_START_MILLIS_MAX: u32 = 5;

/// Manifest of a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// Name of the plugin, unique within the tenant. Starts with a lower-case letter, followed by lower-case letters,
    /// digits and `_`.
    pub name: String,
    /// Version: three numbers, as in `1.0.2`.
    pub version: String,
    /// Type of the plugin.
    pub kind: Kind,
    /// Description in one sentence.
    #[serde(default)]
    pub description: String,
    /// Commands of the plugin. A guest is called with the index of the command in this list. Empty for eviction
    /// policies.
    #[serde(default)]
    pub commands: Vec<CommandManifest>,
    /// Method of an eviction policy. `None` for plugins that add commands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<PolicyKind>,
    /// Resource limits that the plugin requests.
    #[serde(default)]
    pub limits: Limits,
}

/// Type of a plugin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Adds commands.
    Command,
    /// Provides an eviction policy.
    Evict,
}

/// A command of a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CommandManifest {
    /// Name of the command: a prefix, a dot and a word, in upper or lower case, as in `RATELIMIT.TAKE`.
    pub name: String,
    /// Number of arguments, including the name. A negative number is a minimum.
    pub arity: i32,
    /// Flags of the command. Must contain exactly one of `write` and `readonly`.
    pub flags: Vec<Flag>,
    /// Positions of the keys. The command can access only these keys.
    pub keys: Vec<KeyManifest>,
    /// Description in one sentence.
    #[serde(default)]
    pub summary: String,
    /// Time complexity, such as `O(1)`.
    #[serde(default)]
    pub complexity: String,
}

/// Flag of a command, as shown by `COMMAND`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "they are the flags of COMMAND")]
pub enum Flag {
    Write,
    Readonly,
    Denyoom,
    Fast,
}

/// Positions of some of a command's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyManifest {
    /// Position of the first key. The command's name has position 0.
    pub begin: u32,
    /// Position of the last key, relative to the first: 0 if there is only one, -1 for the last argument, -2 for the
    /// one before it.
    #[serde(default)]
    pub last: i32,
    /// Distance between keys: every `step`-th argument is a key.
    #[serde(default = "one")]
    pub step: u32,
    /// Access to the keys.
    pub access: KeyAccess,
}

fn one() -> u32 {
    1
}

/// Type of access to a key, as shown by `COMMAND`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyAccess {
    /// The key is read.
    #[serde(rename = "RO")]
    Read,
    /// The key is read and written.
    #[serde(rename = "RW")]
    ReadWrite,
    /// The key is overwritten.
    #[serde(rename = "OW")]
    Overwrite,
    /// The key is deleted.
    #[serde(rename = "RM")]
    Remove,
}

/// Resource limits that a plugin requests. A node enforces upper bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Memory of an instance in bytes. Default 1 MiB, at most 16 MiB.
    pub memory_bytes: u64,
    /// Processor time of one call in milliseconds. Default and maximum 10.
    pub call_millis: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            memory_bytes: MEMORY_BYTES_DEFAULT,
            call_millis: CALL_MILLIS_MAX,
        }
    }
}

/// Violation of a manifest's rules.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The manifest is too long.
    #[error("the manifest has {bytes} bytes; the limit is {MANIFEST_BYTES_MAX}")]
    TooLong {
        /// Length of the manifest.
        bytes: usize,
    },
    /// The text is not valid JSON, or not a manifest.
    #[error("the manifest cannot be read: {reason}")]
    Syntax {
        /// Error and its position.
        reason: String,
    },
    /// The parts of a manifest differ in more than their commands.
    #[error("the manifest describes several plugins: a module has the commands of one plugin, or one eviction policy")]
    Parts,
    /// The name of the plugin is invalid.
    #[error(
        "the plugin's name {name:?} is invalid: use up to {NAME_BYTES_MAX} lower-case letters, digits and _, starting with a letter"
    )]
    Name {
        /// Name in the manifest.
        name: String,
    },
    /// The version is invalid.
    #[error("the version {version:?} is invalid: use three numbers, as in 1.0.2")]
    Version {
        /// Version in the manifest.
        version: String,
    },
    /// An eviction policy has commands or lacks a `policy`, or a command plugin has a `policy`.
    #[error("kind evict needs \"policy\": \"scorer\" or \"queue\", and no commands; kind command has no policy")]
    Policy,
    /// The plugin has no commands, or too many.
    #[error("the plugin has {commands} commands: 1 to {COMMANDS_MAX} are allowed")]
    Commands {
        /// Number of commands.
        commands: usize,
    },
    /// The name of a command is invalid.
    #[error(
        "the command {command:?} must be named PREFIX.WORD: letters, digits and _, at most {COMMAND_NAME_BYTES_MAX} characters in all"
    )]
    CommandName {
        /// Name of the command.
        command: String,
    },
    /// A command occurs twice.
    #[error("the command {command:?} occurs twice")]
    Twice {
        /// Name of the command.
        command: String,
    },
    /// The arity of a command is invalid.
    #[error(
        "the command {command:?} has the invalid arity {arity}: it includes the name, so it must be 1 or more, or -1 or less"
    )]
    Arity {
        /// Name of the command.
        command: String,
        /// Arity in the manifest.
        arity: i32,
    },
    /// A command has neither of the flags `write` and `readonly`, or both.
    #[error("the command {command:?} must have exactly one of the flags write and readonly")]
    WriteOrReadonly {
        /// Name of the command.
        command: String,
    },
    /// A key specification is invalid.
    #[error(
        "the command {command:?} has invalid keys: at most {KEYS_MAX} entries, begin and step 1 to {ARGUMENT_MAX}, begin within the arguments of the shortest call, last at least -2"
    )]
    Keys {
        /// Name of the command.
        command: String,
    },
    /// A `readonly` command declares that it changes a key.
    #[error("the command {command:?} is readonly, so the access of its keys must be RO")]
    ReadonlyChanges {
        /// Name of the command.
        command: String,
    },
    /// A text is too long or contains control characters.
    #[error("{field} must be at most {TEXT_BYTES_MAX} bytes without control characters")]
    Text {
        /// Name of the field.
        field: String,
    },
    /// The memory limit is out of range.
    #[error("limits.memory_bytes is {bytes}, but must be between 65536 and {MEMORY_BYTES_MAX}")]
    Memory {
        /// Limit in the manifest.
        bytes: u64,
    },
    /// The time limit is out of range.
    #[error("limits.call_millis is {millis}, but must be between 1 and {CALL_MILLIS_MAX}")]
    CallMillis {
        /// Limit in the manifest.
        millis: u32,
    },
}

impl Manifest {
    /// Parses a manifest and checks it. It can have several parts, one after the other, that differ only in their commands: a linker joins
    /// what a compiler has written for each function.
    pub fn parse(json: &[u8]) -> Result<Self, ManifestError> {
        if json.len() > MANIFEST_BYTES_MAX {
            return Err(ManifestError::TooLong { bytes: json.len() });
        }
        let syntax = |reason| ManifestError::Syntax { reason };
        let parts = serde_json::Deserializer::from_slice(json).into_iter::<Self>();
        let mut parts = parts.map(|part| part.map_err(|error| syntax(error.to_string())));
        let mut manifest = parts.next().unwrap_or_else(|| Err(syntax("it is empty".to_owned())))?;
        let mut commands = std::mem::take(&mut manifest.commands);
        for part in parts {
            let mut part = part?;
            commands.append(&mut part.commands);
            if part != manifest || part.policy.is_some() {
                return Err(ManifestError::Parts);
            }
        }
        manifest.commands = commands;
        manifest.check()?;
        Ok(manifest)
    }

    fn check(&self) -> Result<(), ManifestError> {
        check_name(&self.name)?;
        check_version(&self.version)?;
        check_text("description", &self.description)?;
        let is_policy = self.kind == Kind::Evict;
        if self.policy.is_some() != is_policy || is_policy && !self.commands.is_empty() {
            return Err(ManifestError::Policy);
        }
        if self.commands.is_empty() != is_policy || self.commands.len() > COMMANDS_MAX {
            return Err(ManifestError::Commands {
                commands: self.commands.len(),
            });
        }
        for (number, command) in self.commands.iter().enumerate() {
            command.check()?;
            let mut before = self.commands.iter().take(number);
            if before.any(|other| other.name.eq_ignore_ascii_case(&command.name)) {
                return Err(ManifestError::Twice {
                    command: command.name.clone(),
                });
            }
        }
        self.limits.check()
    }
}

impl CommandManifest {
    fn check(&self) -> Result<(), ManifestError> {
        let command = || self.name.clone();
        if !is_command_name(&self.name) {
            return Err(ManifestError::CommandName { command: command() });
        }
        let arguments_min = self.arity.unsigned_abs();
        if arguments_min == 0 || arguments_min > ARGUMENT_MAX {
            return Err(ManifestError::Arity {
                command: command(),
                arity: self.arity,
            });
        }
        let has = |flag| self.flags.contains(&flag);
        if has(Flag::Write) == has(Flag::Readonly) {
            return Err(ManifestError::WriteOrReadonly { command: command() });
        }
        if self.keys.len() > KEYS_MAX || !self.keys.iter().all(|key| key.is_within(arguments_min)) {
            return Err(ManifestError::Keys { command: command() });
        }
        let changes = |key: &KeyManifest| key.access != KeyAccess::Read;
        if has(Flag::Readonly) && self.keys.iter().any(changes) {
            return Err(ManifestError::ReadonlyChanges { command: command() });
        }
        check_text(&format!("the summary of {}", self.name), &self.summary)?;
        check_text(&format!("the complexity of {}", self.name), &self.complexity)
    }
}

impl KeyManifest {
    fn is_within(&self, arguments_min: u32) -> bool {
        let is_number = |number: u32| (1..=ARGUMENT_MAX).contains(&number);
        let last_max = i32::try_from(ARGUMENT_MAX).unwrap_or(i32::MAX);
        is_number(self.begin)
            && is_number(self.step)
            && self.begin < arguments_min
            && (-2..=last_max).contains(&self.last)
    }
}

impl Limits {
    fn check(self) -> Result<(), ManifestError> {
        let Self {
            memory_bytes: bytes,
            call_millis: millis,
        } = self;
        if !(65_536..=MEMORY_BYTES_MAX).contains(&bytes) {
            return Err(ManifestError::Memory { bytes });
        }
        if !(1..=CALL_MILLIS_MAX).contains(&millis) {
            return Err(ManifestError::CallMillis { millis });
        }
        Ok(())
    }
}

fn check_name(name: &str) -> Result<(), ManifestError> {
    let is_rest = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    let begins = name.bytes().next().is_some_and(|byte| byte.is_ascii_lowercase());
    if !begins || name.len() > NAME_BYTES_MAX || !name.bytes().all(is_rest) {
        return Err(ManifestError::Name { name: name.to_owned() });
    }
    Ok(())
}

fn check_version(version: &str) -> Result<(), ManifestError> {
    let is_number = |part: &str| {
        let is_plain = part == "0" || !part.starts_with('0');
        is_plain && !part.is_empty() && part.len() <= 6 && part.bytes().all(|byte| byte.is_ascii_digit())
    };
    if version.split('.').count() != 3 || !version.split('.').all(is_number) {
        return Err(ManifestError::Version {
            version: version.to_owned(),
        });
    }
    Ok(())
}

fn check_text(field: &str, text: &str) -> Result<(), ManifestError> {
    if text.len() > TEXT_BYTES_MAX || text.chars().any(char::is_control) {
        return Err(ManifestError::Text {
            field: field.to_owned(),
        });
    }
    Ok(())
}

fn is_command_name(name: &str) -> bool {
    let is_word =
        |word: &str| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let has_two_words = name
        .split_once('.')
        .is_some_and(|(prefix, word)| is_word(prefix) && is_word(word));
    has_two_words && name.len() <= COMMAND_NAME_BYTES_MAX
}
