//! Rules of ACL SETUSER, in the grammar of Redis 7 and Valkey 9.1 (<https://valkey.io/topics/acl/>), with their errors.
//! Guarantees that either all rules apply or none. Unlike there, everything but a password must be UTF-8.

use std::collections::BTreeSet;
use std::num::IntErrorKind;

use super::{Allowed, KeyPattern, PasswordHash, Selector, User};

/// Maximum length of a pattern, in bytes. The engine matches no longer ones.
const PATTERN_BYTES_MAX: usize = 1 << 10;

/// Maximum number of rules in one change, with those in selectors. Each is compared with those before it.
const RULES_MAX: usize = 2048;

/// Functions that rules need, and that this package doesn't have.
#[derive(Debug, Clone, Copy)]
pub struct Vocabulary {
    /// Hashes a password.
    pub sha256: fn(&[u8]) -> PasswordHash,
    /// Whether there is a built-in command, subcommand or category with a name in lower case, such as `get`, `config|get` or `@read`.
    pub knows: fn(&str) -> bool,
}

/// Error in a list of rules.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// One rule is invalid.
    #[error("Error in ACL SETUSER modifier '{rule}': {problem}")]
    Invalid {
        /// The rule, or the selector that contains it.
        rule: String,
        /// Its fault.
        problem: RuleProblem,
    },
    /// A selector doesn't end.
    #[error("Unmatched parenthesis in acl selector starting at '{rule}'.")]
    Unmatched {
        /// First rule of the selector.
        rule: String,
    },
    /// The list is too long.
    #[error("A change of a user can have at most {RULES_MAX} rules")]
    TooMany,
}

/// Fault of one rule. Clients match on some of these texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the texts describe them")]
pub enum RuleProblem {
    #[error("Syntax error")]
    Syntax,
    #[error("Unknown command or category name in ACL")]
    UnknownName,
    #[error("Allowing first-arg of a subcommand is not supported")]
    ArgumentOfSubcommand,
    #[error(
        "Adding a pattern after the * pattern (or the 'all{0}' flag) is not valid and does not have any effect. Try 'reset{0}' to \
         start with an empty list of {list}",
        list = if *.0 == "keys" { "patterns" } else { "channels" }
    )]
    AfterAll(&'static str),
    #[error("A pattern can have at most {PATTERN_BYTES_MAX} bytes")]
    PatternTooLong,
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    #[error("The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters")]
    Hash,
    #[error("The provided database ID is out of range")]
    DatabaseRange,
}

impl User {
    /// Returns the user after these rules. A selector is one rule, or several from the one with `(` to the one with `)`.
    pub fn with_rules<'r>(
        mut self,
        rules: impl IntoIterator<Item = &'r [u8]>,
        vocabulary: Vocabulary,
    ) -> Result<Self, RuleError> {
        let rules = join_selectors(rules)?;
        let count = |rule: &Vec<u8>| match rule.starts_with(b"(") {
            true => rule.split(u8::is_ascii_whitespace).count(),
            false => 1,
        };
        if rules.iter().map(count).sum::<usize>() > RULES_MAX {
            return Err(RuleError::TooMany);
        }
        for rule in rules {
            self.apply(&rule, vocabulary).map_err(|problem| RuleError::Invalid {
                rule: String::from_utf8_lossy(&rule).into_owned(),
                problem,
            })?;
        }
        Ok(self)
    }

    fn apply(&mut self, rule: &[u8], vocabulary: Vocabulary) -> Result<(), RuleProblem> {
        let text = |bytes| str::from_utf8(bytes).map_err(|_| RuleProblem::Syntax);
        match (rule, rule.to_ascii_lowercase().as_slice()) {
            (_, b"" | b"sanitize-payload" | b"skip-sanitize-payload") => {}
            (_, b"on") => self.is_enabled = true,
            (_, b"off") => self.is_enabled = false,
            (_, b"nopass") => self.passwords = Allowed::All,
            (_, b"resetpass") => self.passwords = Allowed::Only(Vec::new()),
            (_, b"clearselectors") => self.selectors.clear(),
            (_, b"reset") => {
                *self = Self {
                    expires_at: self.expires_at,
                    ..Self::blank(self.name.clone(), self.created_at)
                };
            }
            ([b'>', password @ ..], _) => self.add_password((vocabulary.sha256)(password)),
            ([b'#', digits @ ..], _) => self.add_password(parse_hash(digits)?),
            ([b'<', password @ ..], _) => self.remove_password((vocabulary.sha256)(password))?,
            ([b'!', digits @ ..], _) => self.remove_password(parse_hash(digits)?)?,
            ([b'(', inner @ .., b')'], _) => {
                let mut selector = Selector::BLANK;
                let mut rules = text(inner)?.split_ascii_whitespace();
                rules.try_for_each(|rule| selector.apply(rule, vocabulary))?;
                self.selectors.push(selector);
            }
            _ => self.root.apply(text(rule)?, vocabulary)?,
        }
        Ok(())
    }

    fn add_password(&mut self, hash: PasswordHash) {
        match &mut self.passwords {
            Allowed::All => self.passwords = Allowed::Only(vec![hash]),
            Allowed::Only(hashes) if hashes.contains(&hash) => {}
            Allowed::Only(hashes) => hashes.push(hash),
        }
    }

    fn remove_password(&mut self, hash: PasswordHash) -> Result<(), RuleProblem> {
        match &mut self.passwords {
            Allowed::Only(hashes) if hashes.contains(&hash) => hashes.retain(|other| *other != hash),
            Allowed::All | Allowed::Only(_) => return Err(RuleProblem::NoSuchPassword),
        }
        Ok(())
    }
}

impl Selector {
    fn apply(&mut self, rule: &str, vocabulary: Vocabulary) -> Result<(), RuleProblem> {
        let lower = rule.to_ascii_lowercase();
        match lower.as_str() {
            _ if !is_word(rule) => return Err(RuleProblem::Syntax),
            "allkeys" | "~*" => self.keys = Allowed::All,
            "resetkeys" => self.keys = Allowed::Only(Vec::new()),
            "allchannels" | "&*" => self.channels = Allowed::All,
            "resetchannels" => self.channels = Allowed::Only(Vec::new()),
            "alldbs" => self.databases = Allowed::All,
            "resetdbs" => self.databases = Allowed::Only(BTreeSet::new()),
            "allcommands" | "+@all" => (self.all_commands, self.commands) = (true, Vec::new()),
            "nocommands" | "-@all" => (self.all_commands, self.commands) = (false, Vec::new()),
            _ if rule.starts_with(['~', '%']) => self.add_keys(rule)?,
            _ if rule.starts_with('&') => self.add_channels(&rule[1..])?,
            _ if rule.starts_with(['+', '-']) => self.add_command(lower, vocabulary)?,
            other => {
                let numbers = other.strip_prefix("db=").ok_or(RuleProblem::Syntax)?.split(',');
                self.databases = Allowed::Only(numbers.map(parse_database).collect::<Result<_, _>>()?);
            }
        }
        Ok(())
    }

    fn add_keys(&mut self, rule: &str) -> Result<(), RuleProblem> {
        let Allowed::Only(patterns) = &mut self.keys else {
            return Err(RuleProblem::AfterAll("keys"));
        };
        let (access, glob) = rule.split_once('~').unwrap_or((rule, ""));
        let (read, write) = match access.to_ascii_uppercase().as_str() {
            "" | "%RW" | "%WR" => (true, true),
            "%R" => (true, false),
            "%W" => (false, true),
            _ => return Err(RuleProblem::Syntax),
        };
        let glob = checked_glob(glob)?;
        match patterns.iter_mut().find(|known| known.glob == glob) {
            Some(known) => (known.read, known.write) = (known.read || read, known.write || write),
            None => patterns.push(KeyPattern { glob, read, write }),
        }
        Ok(())
    }

    fn add_channels(&mut self, glob: &str) -> Result<(), RuleProblem> {
        let Allowed::Only(globs) = &mut self.channels else {
            return Err(RuleProblem::AfterAll("channels"));
        };
        let glob = checked_glob(glob)?;
        if !globs.contains(&glob) {
            globs.push(glob);
        }
        Ok(())
    }

    /// Appends a rule for commands, and drops those that it overrides by their names.
    fn add_command(&mut self, rule: String, vocabulary: Vocabulary) -> Result<(), RuleProblem> {
        let name = &rule[1..];
        // The command of a plugin has a dot. Its plugin may be attached later.
        let knows = |name: &str| (vocabulary.knows)(name) || name.contains('.') && !name.contains(['|', '@']);
        match name.rsplit_once('|') {
            _ if knows(name) => {}
            Some((command, argument)) if rule.starts_with('+') && !name.starts_with('@') && knows(command) => {
                if command.contains('|') {
                    return Err(RuleProblem::ArgumentOfSubcommand);
                } else if argument.is_empty() {
                    return Err(RuleProblem::Syntax);
                } else if knows(&format!("{command}|help")) {
                    // Its first argument is a subcommand.
                    return Err(RuleProblem::UnknownName);
                }
            }
            Some(_) | None => return Err(RuleProblem::UnknownName),
        }
        let is_overridden = |known: &str| {
            let rest = known.get(1..).and_then(|known| known.strip_prefix(name));
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
        };
        self.commands.retain(|known| !is_overridden(known));
        self.commands.push(rule);
        Ok(())
    }
}

/// Whether a text has neither spaces nor control characters, so that it is one word of ACL LIST.
pub(super) fn is_word(text: &str) -> bool {
    !text.chars().any(|letter| letter == ' ' || letter.is_control())
}

/// Makes one rule of each selector.
fn join_selectors<'r>(rules: impl IntoIterator<Item = &'r [u8]>) -> Result<Vec<Vec<u8>>, RuleError> {
    let (mut rules, mut joined) = (rules.into_iter(), Vec::new());
    while let Some(first) = rules.next() {
        let mut rule = first.to_vec();
        while rule.starts_with(b"(") && !rule.ends_with(b")") {
            let next = rules.next().ok_or_else(|| RuleError::Unmatched {
                rule: String::from_utf8_lossy(first).into_owned(),
            })?;
            rule.push(b' ');
            rule.extend_from_slice(next);
        }
        joined.push(rule);
    }
    Ok(joined)
}

fn checked_glob(glob: &str) -> Result<String, RuleProblem> {
    let fits = glob.len() <= PATTERN_BYTES_MAX;
    fits.then(|| glob.to_owned()).ok_or(RuleProblem::PatternTooLong)
}

fn parse_database(text: &str) -> Result<u32, RuleProblem> {
    match text.parse::<i32>().map_err(|error| *error.kind()) {
        Ok(number) => number.try_into().map_err(|_| RuleProblem::DatabaseRange),
        Err(IntErrorKind::PosOverflow | IntErrorKind::NegOverflow) => Err(RuleProblem::DatabaseRange),
        Err(_) => Err(RuleProblem::Syntax),
    }
}

fn parse_hash(digits: &[u8]) -> Result<PasswordHash, RuleProblem> {
    let value = |digit: &u8| {
        (0..)
            .zip(b"0123456789abcdef")
            .find(|(_, known)| *known == digit)
            .map(|(value, _)| value)
    };
    let byte = |pair: &[u8]| Some(value(pair.first()?)? * 16 + value(pair.get(1)?)?);
    let bytes: Option<Vec<u8>> = digits.chunks(2).map(byte).collect();
    bytes.and_then(|bytes| bytes.try_into().ok()).ok_or(RuleProblem::Hash)
}
