//! Command of a plugin, as the table of commands has it.
//! Has a spec like a native command. Owns its texts, and doesn't keep the plugin alive.

use std::rc::{Rc, Weak};

use tenure_engine::command::{Access, Arity, BorrowedSpec, Flags, Group, KeySpec};
use tenure_plugin_abi::{CommandManifest, Flag, KeyAccess, KeyManifest, Manifest};

use super::{PluginError, Running};

/// Command of a plugin.
#[derive(Debug)]
pub(crate) struct PluginCommand {
    /// Name in lower case.
    name: Rc<str>,
    arity: Arity,
    flags: Flags,
    keys: Vec<KeySpec>,
    since: String,
    summary: String,
    complexity: String,
    /// Name of the plugin.
    plugin_name: Rc<str>,
    /// Index among the commands of the plugin.
    number: usize,
    plugin: Weak<Running>,
}

impl PluginCommand {
    /// Returns all commands of a plugin.
    pub(super) fn all(manifest: &Manifest, plugin: &Rc<Running>) -> impl Iterator<Item = Self> {
        let plugin_name: Rc<str> = manifest.name.as_str().into();
        let numbered = manifest.commands.iter().enumerate();
        numbered.map(move |(number, command)| Self {
            name: command.name.to_ascii_lowercase().into(),
            arity: arity(command),
            flags: flags(command),
            keys: command.keys.iter().map(key_spec).collect(),
            since: manifest.version.clone(),
            summary: command.summary.clone(),
            complexity: command.complexity.clone(),
            plugin_name: Rc::clone(&plugin_name),
            number,
            plugin: Rc::downgrade(plugin),
        })
    }

    #[inline]
    pub(crate) fn spec(&self) -> BorrowedSpec<'_> {
        BorrowedSpec {
            name: &self.name,
            arity: self.arity,
            flags: self.flags,
            keys: &self.keys,
            option_keys: None,
            categories: &[],
            group: Group::Module,
            since: &self.since,
            summary: &self.summary,
            complexity: &self.complexity,
            tips: &[],
        }
    }

    pub(crate) fn name(&self) -> &Rc<str> {
        &self.name
    }

    pub(crate) fn plugin_name(&self) -> &str {
        &self.plugin_name
    }

    pub(crate) fn number(&self) -> usize {
        self.number
    }

    /// Returns the plugin. Fails if it is no longer attached.
    pub(crate) fn plugin(&self) -> Result<Rc<Running>, PluginError> {
        self.plugin.upgrade().ok_or_else(|| PluginError::Removed {
            name: self.plugin_name.as_ref().to_owned(),
        })
    }
}

fn arity(command: &CommandManifest) -> Arity {
    let arguments = usize::try_from(command.arity.unsigned_abs()).unwrap_or(usize::MAX);
    if command.arity < 0 {
        Arity::AtLeast(arguments)
    } else {
        Arity::Exactly(arguments)
    }
}

fn flags(command: &CommandManifest) -> Flags {
    let flag = |flag: &Flag| match flag {
        // A plugin can write far more than it was sent.
        Flag::Write => Flags::WRITE.and(Flags::AMPLIFIES),
        Flag::Readonly => Flags::READONLY,
        Flag::Denyoom => Flags::DENYOOM,
        Flag::Fast => Flags::FAST,
    };
    command.flags.iter().map(flag).fold(Flags::NONE, Flags::and)
}

fn key_spec(key: &KeyManifest) -> KeySpec {
    let number = |number: u32| usize::try_from(number).unwrap_or(usize::MAX);
    let (access, flags): (_, &'static [&'static str]) = match key.access {
        KeyAccess::Read => (Access::Read, &["access"]),
        KeyAccess::ReadWrite => (Access::ReadWrite, &["access", "update"]),
        KeyAccess::Overwrite => (Access::Overwrite, &["update"]),
        KeyAccess::Remove => (Access::Remove, &["delete"]),
    };
    KeySpec::range(number(key.begin), key.last, number(key.step), access, flags)
}
