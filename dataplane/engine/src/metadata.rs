//! Metadata: the data of a shard besides its keys. A new kind of it is a field here and its effects.
//! Guarantees that all kinds are logged, undone, stored in files, compared, counted as memory and inherited in the same places. The methods
//! name all fields, so the compiler asks for a new one.
//! Leaves to the server: the meaning of the texts.

mod libraries;
mod scripts;

pub use self::libraries::{Libraries, LibraryError, LibraryHeader};
use self::scripts::ScriptsChange;
pub use self::scripts::StoredScripts;
use crate::EventClasses;
use crate::collections::memory::class_bytes;
use crate::dump::{Output, put_fact};
use crate::effect::{encoded, in_memory};

/// Name of the fact that has the plan of a seal, as a decimal number. Other servers skip facts of an RDB file that they don't know.
const SEAL_FACT: &[u8] = b"tenure-seal";

/// Start of the name of a script's fact.
const SCRIPT_FACT: &[u8] = b"tenure-script-";

/// Data of a shard besides its keys.
#[derive(Debug, Default)]
pub struct Metadata {
    /// Libraries of FUNCTION LOAD.
    pub libraries: Libraries,
    /// Scripts of SCRIPT LOAD.
    pub scripts: StoredScripts,
    /// Setting `notify-keyspace-events`. Part of the data, so that it survives a failover.
    pub event_classes: EventClasses,
    /// Plan of the seal that has ended the stream. A sealed image is never served.
    pub seal: Option<u64>,
}

encoded! {
    /// Change of the metadata. Its tags are among those of [`crate::Effect`].
    pub enum MetadataChange<'a> {
        /// Adds a library of functions, or replaces its code. Before, a command parses its first line and calls [`Libraries::admit`]: files
        /// contain only the code, and are loaded by the same rules.
        SetLibrary {
            /// Name of the library, as in its first line.
            name: &'a [u8],
            /// The code, with its first line.
            code: &'a [u8],
        } = 84,
        /// Removes a library of functions.
        RemoveLibrary {
            /// Name of the library.
            name: &'a [u8],
        } = 85,
        /// Changes the setting `notify-keyspace-events`.
        Notify {
            /// Events that are published from now on.
            classes: EventClasses,
        } = 86,
        /// Stores a script as the newest, and removes the oldest others while all are too large.
        StoreScript {
            /// SHA-1 of the code, in hexadecimal digits.
            name: &'a [u8],
            /// The code.
            code: &'a [u8],
            /// Maximum size of all stored scripts, in bytes.
            bytes_max: u64,
        } = 90,
        /// Removes all stored scripts.
        ClearScripts = 91,
        /// Ends the stream: its slots pass to new shards. No effect follows.
        Seal {
            /// Number of the resharding, by which its new shards recognise the seal.
            plan: u64,
        } = 92,
    }
}

/// State before a change of the metadata, which undoes it.
#[derive(Debug)]
pub(crate) enum OldMetadata {
    /// The code of a library. `None`: it didn't exist.
    Library {
        name: Box<[u8]>,
        code: Option<Box<[u8]>>,
    },
    Scripts(ScriptsChange),
    EventClasses(EventClasses),
    Seal(Option<u64>),
}

impl Metadata {
    /// Applies a change. Returns what it has replaced.
    pub(crate) fn apply(&mut self, change: &MetadataChange<'_>) -> OldMetadata {
        let mut set_library = |name: &[u8], code: Option<&[u8]>| OldMetadata::Library {
            name: name.into(),
            code: self.libraries.set(name, code.map(Box::from)),
        };
        match *change {
            MetadataChange::SetLibrary { name, code } => set_library(name, Some(code)),
            MetadataChange::RemoveLibrary { name } => set_library(name, None),
            MetadataChange::StoreScript { name, code, bytes_max } => {
                OldMetadata::Scripts(self.scripts.store(name, code, in_memory(bytes_max)))
            }
            MetadataChange::ClearScripts => OldMetadata::Scripts(self.scripts.clear()),
            MetadataChange::Notify { classes } => {
                OldMetadata::EventClasses(std::mem::replace(&mut self.event_classes, classes))
            }
            MetadataChange::Seal { plan } => OldMetadata::Seal(self.seal.replace(plan)),
        }
    }

    /// Takes back the last change.
    pub(crate) fn undo(&mut self, old: OldMetadata) {
        match old {
            OldMetadata::Library { name, code } => drop(self.libraries.set(&name, code)),
            OldMetadata::Scripts(change) => self.scripts.undo(change),
            OldMetadata::EventClasses(classes) => self.event_classes = classes,
            OldMetadata::Seal(plan) => self.seal = plan,
        }
    }

    /// Adds the metadata of a parent, as far as there is space. In a conflict, the parent that was joined first wins.
    pub(crate) fn join(&mut self, parent: &Self) {
        let Self {
            libraries,
            scripts,
            event_classes,
            seal: _,
        } = parent;
        for (_, code) in libraries.iter() {
            let _ = self.libraries.load(code);
        }
        for (name, code) in scripts.iter() {
            self.scripts.store(name, code, StoredScripts::BYTES_MAX);
        }
        if self.event_classes == EventClasses::default() {
            self.event_classes = *event_classes;
        }
    }

    /// Bytes of memory that the metadata takes.
    pub fn memory_bytes(&self) -> usize {
        let Self {
            libraries,
            scripts,
            event_classes: _,
            seal: _,
        } = self;
        libraries.memory_bytes() + scripts.memory_bytes()
    }

    /// Digest of all metadata. A kind adds 0 while it is empty, because snapshots that were written before it existed have digests, too.
    pub(crate) fn digest(&self) -> u64 {
        let Self {
            libraries,
            scripts,
            event_classes,
            seal,
        } = self;
        let seal = seal.map_or(0, |plan| !plan);
        let digests = [libraries.revision(), scripts.digest(), event_classes.digest(), seal];
        digests.into_iter().fold(0, u64::wrapping_add)
    }

    /// Returns the lowest version of RDB files that can hold the metadata.
    pub(crate) fn file_version(&self) -> u16 {
        if self.libraries.is_empty() {
            0
        } else {
            Libraries::FILE_VERSION
        }
    }

    /// Writes the sections of an RDB file. `has_scripts`: whether to include the stored scripts.
    pub(crate) fn write(&self, out: &mut impl Output, has_scripts: bool) {
        let Self {
            libraries,
            scripts,
            event_classes,
            seal,
        } = self;
        let setting = event_classes.to_string();
        if !setting.is_empty() {
            put_fact(out, EventClasses::NAME.as_bytes(), setting.as_bytes());
        }
        libraries.write(out);
        for (name, code) in scripts.iter().filter(|_| has_scripts) {
            put_fact(out, &[SCRIPT_FACT, name].concat(), code);
        }
        if let Some(plan) = seal {
            put_fact(out, SEAL_FACT, plan.to_string().as_bytes());
        }
    }

    /// Reads a fact of an RDB file. Returns whether it is metadata.
    pub(crate) fn load_fact(&mut self, name: &[u8], value: &[u8]) -> bool {
        let Self {
            libraries: _,
            scripts,
            event_classes,
            seal,
        } = self;
        if let Some(name) = name.strip_prefix(SCRIPT_FACT) {
            scripts.store(name, value, usize::MAX);
        } else if name == EventClasses::NAME.as_bytes() {
            *event_classes = EventClasses::parse(value).unwrap_or(*event_classes);
        } else if name == SEAL_FACT {
            *seal = String::from_utf8_lossy(value).parse().ok();
        } else {
            return false;
        }
        true
    }
}

impl MetadataChange<'_> {
    /// Whether the change may take memory, so that it is refused at the ceiling.
    pub(crate) fn adds(&self) -> bool {
        match self {
            Self::SetLibrary { .. } | Self::StoreScript { .. } => true,
            Self::RemoveLibrary { .. } | Self::Notify { .. } | Self::ClearScripts | Self::Seal { .. } => false,
        }
    }
}

impl OldMetadata {
    /// Number of libraries or scripts that were replaced or removed.
    pub(crate) fn count(&self) -> usize {
        match self {
            Self::Library { code, .. } => code.iter().count(),
            Self::Scripts(change) => change.removed(),
            Self::EventClasses(_) | Self::Seal(_) => 0,
        }
    }

    /// Memory of the replaced texts, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        match self {
            Self::Library { name, code } => {
                class_bytes(name.len()) + code.as_ref().map_or(0, |code| class_bytes(code.len()))
            }
            Self::Scripts(change) => change.memory_bytes(),
            Self::EventClasses(_) | Self::Seal(_) => 0,
        }
    }
}
