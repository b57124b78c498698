//! Table of commands: those of the engine and those of sessions.
//! COMMAND, HELP and access control use the specs of this table, so they always agree with what is executed.

use std::collections::HashMap;
use std::rc::Rc;

use foldhash::fast::FixedState;
use tenure_engine::command::{BorrowedSpec, Command, Spec};

use super::SessionCommand;
use crate::command_name::CommandName;
use crate::plugin::PluginCommand;

/// Command of any kind.
#[derive(Debug, Clone)]
pub(crate) enum Registered {
    /// Command on data.
    Engine(&'static Command),
    /// Command that changes the connection or describes the server.
    Session(&'static SessionCommand),
    /// Command on data that belongs to a plugin. Never in the table, because each cluster has its own.
    Plugin(Rc<PluginCommand>),
}

impl Registered {
    #[inline]
    pub(crate) fn spec(&self) -> BorrowedSpec<'_> {
        match self {
            Self::Engine(command) => command.spec,
            Self::Session(command) => command.spec,
            Self::Plugin(command) => command.spec(),
        }
    }

    /// Returns the name. It remains valid without the command.
    #[inline]
    pub(crate) fn name(&self) -> CommandName {
        match self {
            Self::Engine(command) => CommandName::Native(command.spec.name),
            Self::Session(command) => CommandName::Native(command.spec.name),
            Self::Plugin(command) => CommandName::Plugin(Rc::clone(command.name())),
        }
    }

    /// Returns the subcommands. If the engine and the session both have a command, it has the subcommands of both.
    pub(crate) fn subcommands(&self) -> Vec<Self> {
        match self {
            Self::Engine(command) => command.subcommands.iter().map(Self::Engine).collect(),
            Self::Session(command) => {
                let namesakes = tenure_engine::commands::all().filter(|other| other.spec.name == command.spec.name);
                let of_engine = namesakes.flat_map(|other| other.subcommands).map(Self::Engine);
                of_engine.chain(command.subcommands.iter().map(Self::Session)).collect()
            }
            Self::Plugin(_) => Vec::new(),
        }
    }

    fn subcommand(&self, lower_name: &[u8]) -> Option<Self> {
        let is_it = |command: &Self| {
            let name = command.spec().name.split_once('|');
            name.is_some_and(|(_, name)| name.as_bytes() == lower_name)
        };
        self.subcommands().into_iter().find(is_it)
    }
}

/// Result of a search for the command of a request.
#[derive(Debug, Clone)]
pub(crate) enum Found {
    /// The request has this command.
    Command(Registered),
    /// The command has subcommands, but not the requested one.
    UnknownSubcommand(Registered),
    /// The name is unknown.
    Unknown,
}

/// Maximum length of a command's name, in bytes.
const NAME_BYTES_MAX: usize = 32;

/// Table of all commands.
#[derive(Debug)]
pub(crate) struct Table {
    commands: HashMap<&'static [u8], Registered, FixedState>,
    /// Commands that COMMAND doesn't list, by their full name.
    unlisted: HashMap<&'static [u8], Registered>,
}

impl Table {
    /// Creates the table of the engine's commands and these. `unlisted`: commands that can be called, but that COMMAND doesn't list,
    /// because they always fail or aren't for clients.
    pub(crate) fn new(
        commands: impl Iterator<Item = &'static SessionCommand>,
        unlisted: impl Iterator<Item = &'static SessionCommand>,
    ) -> Self {
        let named = |(spec, command): (&'static Spec, Registered)| (spec.name.as_bytes(), command);
        let engine = tenure_engine::commands::all().map(|command| (&command.spec, Registered::Engine(command)));
        let session = |command: &'static SessionCommand| (&command.spec, Registered::Session(command));
        Self {
            commands: engine.chain(commands.map(session)).map(named).collect(),
            unlisted: unlisted.map(session).map(named).collect(),
        }
    }

    /// Returns all commands without subcommands, ordered by name.
    pub(crate) fn all(&self) -> Vec<Registered> {
        let mut all: Vec<_> = self.commands.values().cloned().collect();
        all.sort_by_key(Registered::name);
        all
    }

    /// Returns all commands, each followed by its subcommands.
    pub(crate) fn with_subcommands(&self) -> Vec<Registered> {
        let with_subcommands = |command: Registered| {
            let subcommands = command.subcommands();
            std::iter::once(command).chain(subcommands)
        };
        self.all().into_iter().flat_map(with_subcommands).collect()
    }

    /// Returns the specs of all commands, including subcommands.
    #[cfg(test)]
    pub(crate) fn specs(&self) -> Vec<&'static Spec> {
        let native = |command: Registered| match command {
            Registered::Engine(command) => Some(&command.spec),
            Registered::Session(command) => Some(&command.spec),
            Registered::Plugin(_) => None,
        };
        self.with_subcommands().into_iter().filter_map(native).collect()
    }

    /// Whether COMMAND lists a command.
    pub(crate) fn lists(&self, command: &Registered) -> bool {
        !self.unlisted.contains_key(command.spec().name.as_bytes())
    }

    /// Finds the command that the first words of a request name, ignoring case.
    pub(crate) fn find(&self, first: &[u8], second: Option<&[u8]>) -> Found {
        let mut buffer = [0; NAME_BYTES_MAX];
        let name = lower(first, &mut buffer);
        let Some(command) = name.and_then(|name| self.commands.get(name)) else {
            let unlisted = name.and_then(|name| self.unlisted.get(name));
            return unlisted.cloned().map_or(Found::Unknown, Found::Command);
        };
        let has_subcommands = match command {
            Registered::Engine(command) => !command.subcommands.is_empty(),
            Registered::Session(command) => !command.subcommands.is_empty(),
            Registered::Plugin(_) => false,
        };
        match second {
            Some(second) if has_subcommands => {
                let subcommand = lower(second, &mut buffer).and_then(|name| command.subcommand(name));
                let subcommand = subcommand.or_else(|| self.unlisted_subcommand(command, second));
                subcommand.map_or_else(|| Found::UnknownSubcommand(command.clone()), Found::Command)
            }
            _ => Found::Command(command.clone()),
        }
    }

    fn unlisted_subcommand(&self, command: &Registered, second: &[u8]) -> Option<Registered> {
        let mut buffer = [0; NAME_BYTES_MAX];
        let full = [command.spec().name.as_bytes(), b"|", second].concat();
        self.unlisted.get(lower(&full, &mut buffer)?).cloned()
    }
}

fn lower<'b>(word: &[u8], buffer: &'b mut [u8; NAME_BYTES_MAX]) -> Option<&'b [u8]> {
    let name = buffer.get_mut(..word.len())?;
    name.copy_from_slice(word);
    name.make_ascii_lowercase();
    Some(name)
}
