//! Engine: the data of one shard, and the commands that read and change it.
//! Guarantees that results depend on arguments only: the engine reads no clock and no random source, and relies on no order that differs
//! between processes. Commands change data only through [`Effect`]s, and the same effects in the same order produce the same data on a
//! replica. A command that fails changes nothing.
//! Leaves to `server`: sockets, permissions, the clock, the log, and the time at which a reply may leave.
//!
//! ```text
//!   Args ──▶ Command.run(Call) ──▶ Reply             what the client reads
//!                 │      ▲
//!        write(Effect)  lookups                       Image: keyspace, metadata, time of the turn, memory
//!                 ▼      │
//!              Keyspace ─┘   └──▶ effects of the turn, encoded ──▶ slices ──▶ records of the log ──▶ Image::replay_record
//!                 │
//!                 ▼ each change of a key, before and after
//!              Observers                              exports, tracking, samples
//! ```

mod args;
mod collections;
pub mod command;
pub mod commands;
mod dump;
mod effect;
mod error;
mod event;
pub mod eviction;
pub mod glob;
mod image;
mod keyspace;
mod message;
mod metadata;
mod number;
mod random;
pub mod rdb;
mod reply;
mod sample;
pub mod slices;
mod slot;
#[cfg(feature = "testing")]
pub mod testing;
mod types;

pub use args::{Args, OwnedArgs};
pub use collections::cursor::Cursor;
pub use dump::DumpError;
pub use effect::{Applied, Effect, EffectError, Effects};
pub use error::CommandError;
pub use event::EventClasses;
pub use image::{ChangedKey, ChangedKeys, Discarded, Image, ImageOptions, InheritError, Mode, Parent, Stats};
pub use keyspace::{
    Cause, Database, DatabaseNumber, Entry, KeyPosition, KeyPositionMap, Keyspace, Lookups, Observed, Observer,
    Observers,
};
pub use message::{Message, MessageKind, Messages};
pub use metadata::{Libraries, LibraryError, LibraryHeader, Metadata, MetadataChange, StoredScripts};
pub use number::{integer, shortest, significant};
pub use random::Random;
pub use reply::{Protocol, Reply};
pub use sample::{AccessKind, SampleBatch, SampleRate, SampledAccess};
pub use slot::{SLOTS, Slot, Slots, key_slot, prefix_slot};
pub use types::*;
