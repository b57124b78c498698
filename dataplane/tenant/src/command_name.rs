//! Name of a command, which remains valid without the command.

use std::fmt;
use std::rc::Rc;

/// Name of a command, in lower case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CommandName {
    Native(&'static str),
    Plugin(Rc<str>),
}

impl Default for CommandName {
    fn default() -> Self {
        Self::Native("")
    }
}

impl CommandName {
    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::Native(name) => name,
            Self::Plugin(name) => name,
        }
    }
}

impl fmt::Display for CommandName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
