//! Scripts: text files with one command per line.
//!
//! ```text
//!   #flush                 at the top: both servers are emptied first
//!   #cluster               at the top: the reference is in cluster mode
//!   # text                 a comment
//!   GET "a b"              a command; `words` describes the quotes
//!   #unordered             before a command: elements of arrays, sets and maps may be in any order
//!   #same-type             before a command: only the type of the reply is compared
//!   #same-error-code       before a command: both replies are errors, and only their first word is compared
//!   #skip-resp3            before a command: it runs in RESP2 only
//!   #silent                before a command: no reply is expected, as after CLIENT REPLY OFF
//!   #receive               in place of a command: compares the next message that the server sends by itself
//!   #client 2              switches to another connection; a script starts on connection 1
//! ```
//!
//! A connection is opened when it is first used, and again after the server closed it. The scripts of this package are
//! compared with Redis 8.8.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use crate::client::request;
use crate::reference::Mode;
use crate::words::words;

/// Commands to run on two servers.
#[derive(Debug, Clone)]
pub struct Script {
    pub(crate) name: String,
    pub(crate) flush: bool,
    mode: Mode,
    pub(crate) steps: Vec<Step>,
}

/// Command in a script.
#[derive(Debug, Clone)]
pub(crate) struct Step {
    /// Line number, from 1.
    pub(crate) line: usize,
    pub(crate) text: String,
    /// Words of the command. Empty for `#receive`.
    pub(crate) args: Vec<Vec<u8>>,
    /// Number of the connection.
    pub(crate) client: usize,
    pub(crate) rule: Rule,
    pub(crate) resp3: bool,
}

/// Parts of two replies that must be equal. The first three rules are ordered from strict to loose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum Rule {
    /// Bytes of the whole reply.
    #[default]
    Exact,
    /// Bytes of the whole reply, with elements of arrays, sets and maps in any order.
    Unordered,
    /// Type of the reply.
    SameType,
    /// Both replies are errors with the same first word.
    SameErrorCode,
    /// No reply is expected.
    Silent,
}

/// Directives for the next command.
#[derive(Debug, Default)]
struct Pending {
    rule: Option<Rule>,
    skip_resp3: bool,
}

impl Script {
    /// Reads all scripts of this package, sorted by name.
    pub fn all() -> Result<Vec<Self>> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts");
        let mut scripts = Vec::new();
        for file in std::fs::read_dir(&folder).with_context(|| format!("cannot list {}", folder.display()))? {
            let path = file?.path();
            if path.extension().is_some_and(|extension| extension == "txt") {
                scripts.push(Self::read(&path)?);
            }
        }
        scripts.sort_by(|one, other| one.name.cmp(&other.name));
        ensure!(!scripts.is_empty(), "there are no scripts in {}", folder.display());
        Ok(scripts)
    }

    /// Reads a script. Its name is the file's name without the extension.
    pub fn read(path: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        Self::parse(&name, &text)
    }

    /// Parses the text of a script.
    pub fn parse(name: &str, text: &str) -> Result<Self> {
        let mut script = Self {
            name: name.to_owned(),
            flush: false,
            mode: Mode::default(),
            steps: Vec::new(),
        };
        let mut client = 1;
        let mut pending = Pending::default();
        for (index, line) in text.lines().enumerate() {
            let number = index + 1;
            script
                .take_line(number, line.trim(), &mut client, &mut pending)
                .with_context(|| format!("{name}, line {number}"))?;
        }
        ensure!(
            pending.rule.is_none() && !pending.skip_resp3,
            "{name} ends with a directive but no command after it"
        );
        Ok(script)
    }

    /// Name of the script, as shown in reports.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Mode of the reference that the script is for.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Number of commands.
    pub fn commands(&self) -> usize {
        self.steps.len()
    }

    /// Returns the words of each command.
    pub fn words(&self) -> impl Iterator<Item = &[Vec<u8>]> {
        self.steps.iter().map(|step| step.args.as_slice())
    }

    /// Returns all commands as a client sends them.
    pub fn requests(&self) -> Vec<u8> {
        self.steps.iter().flat_map(|step| request(&step.args)).collect()
    }

    fn take_line(&mut self, number: usize, line: &str, client: &mut usize, pending: &mut Pending) -> Result<()> {
        if line.is_empty() || line == "#" || line.starts_with("# ") {
            return Ok(());
        }
        let Some(directive) = line.strip_prefix('#').filter(|directive| *directive != "receive") else {
            let pending = std::mem::take(pending);
            self.steps.push(Step {
                line: number,
                text: line.to_owned(),
                args: if line.starts_with('#') {
                    Vec::new()
                } else {
                    words(line)?
                },
                client: *client,
                rule: pending.rule.unwrap_or_default(),
                resp3: !pending.skip_resp3,
            });
            return Ok(());
        };
        match directive {
            "flush" => {
                ensure!(self.steps.is_empty(), "#flush must be before the first command");
                self.flush = true;
            }
            "cluster" => {
                ensure!(self.steps.is_empty(), "#cluster must be before the first command");
                self.mode = Mode::Cluster;
            }
            "unordered" => pending.set(Rule::Unordered)?,
            "same-type" => pending.set(Rule::SameType)?,
            "same-error-code" => pending.set(Rule::SameErrorCode)?,
            "silent" => pending.set(Rule::Silent)?,
            "skip-resp3" => pending.skip_resp3 = true,
            other => match other.strip_prefix("client ") {
                Some(which) => *client = which.trim().parse().context("#client takes a number")?,
                None => bail!("unknown directive #{other}\nhint: a comment has a blank after its #"),
            },
        }
        Ok(())
    }
}

impl Pending {
    fn set(&mut self, rule: Rule) -> Result<()> {
        ensure!(
            self.rule.is_none(),
            "a command can have only one directive for its comparison"
        );
        self.rule = Some(rule);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directive_applies_to_the_next_command_and_a_client_to_all_that_follow() {
        let text = "#flush\n# about\n\nGET a\n#skip-resp3\n#unordered\nKEYS *\n#client 2\nGET b\n#client 1\nGET c\n";
        let script = Script::parse("s", text).unwrap();
        assert!(script.flush);
        let steps: Vec<_> = script
            .steps
            .iter()
            .map(|step| (step.line, step.client, step.rule, step.resp3))
            .collect();
        assert_eq!(
            steps,
            [
                (4, 1, Rule::Exact, true),
                (7, 1, Rule::Unordered, false),
                (9, 2, Rule::Exact, true),
                (11, 1, Rule::Exact, true),
            ]
        );
    }

    #[test]
    fn invalid_scripts_are_refused() {
        for text in [
            "#unorderd\nGET a",
            "GET a\n#flush",
            "GET a\n#cluster",
            "#unordered\n#same-type\nGET a",
            "GET a\n#unordered",
            "#client two\nGET a",
            "GET \"a",
        ] {
            assert!(Script::parse("s", text).is_err(), "{text}");
        }
    }
}
