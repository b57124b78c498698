//! Keyspace notifications: the events of effects, as messages.
//! Each effect has the events that its usual command has in Redis, so most commands name none. Guarantees that a write costs nothing more
//! while notifications are off. Replaying a record publishes nothing.

use super::{Events, Image};
use crate::command::{BorrowedSpec, Flags};
use crate::event::Event;
use crate::{Applied, Args, DatabaseNumber, Effect, EventClasses, Message, MessageKind, Messages, Operation};

impl Image {
    /// Runs a function that applies an effect, and publishes the events.
    #[inline]
    pub(super) fn notifying(
        &mut self,
        effect: &Effect<'_>,
        published: Events,
        apply: impl FnOnce(&mut Self) -> Applied,
    ) -> Applied {
        if !self.metadata.event_classes.has_channels() || matches!(published, Events::None) {
            return apply(self);
        }
        let mut events = events_of(effect, self.selected());
        if let Events::Instead(instead) = published {
            events.truncate(1);
            events.iter_mut().for_each(|(event, ..)| *event = instead);
        }
        let mut missing = events.iter().find(|(_, database, key)| !self.stores(*database, key));
        // SET replaces a key without a lookup, which would have deleted it if it had expired.
        if let Effect::Set { key, .. } = effect
            && self
                .keyspace
                .selected()
                .get(key)
                .is_some_and(|entry| self.is_expired(entry))
        {
            self.notify(Event::EXPIRED, key);
            missing = events.first();
        }
        let applied = apply(self);
        let created = missing.filter(|(_, database, key)| self.stores(*database, key));
        let created = created.map(|&(_, database, key)| (Event::NEW, database, key));
        for (event, database, key) in created.into_iter().chain(events) {
            self.within(database, |image| image.notify(event, key));
        }
        applied
    }

    /// Publishes an event of a key. If a change has left no value, `del` follows.
    pub(crate) fn notify(&mut self, event: Event, key: &[u8]) {
        self.notify_only(event, key);
        if self.metadata.event_classes.has_channels() && event.changes_value() && !self.stores(self.selected(), key) {
            self.notify_only(Event::DEL, key);
        }
    }

    /// Publishes an event of a key, and no other.
    pub(crate) fn notify_only(&mut self, event: Event, key: &[u8]) {
        let (classes, database) = (self.metadata.event_classes, self.selected());
        let name = event.name.as_bytes();
        for (channels, prefix, subject, payload) in [
            (EventClasses::KEYSPACE, "keyspace", key, name),
            (EventClasses::KEYEVENT, "keyevent", name, key),
        ] {
            if classes.has(channels) && classes.has_any(event.class) {
                let channel = &[format!("__{prefix}@{}__:", database.get()).as_bytes(), subject].concat();
                let kind = MessageKind::Event;
                self.messages.push(Message { kind, channel, payload });
            }
        }
    }

    /// Publishes `keymiss` for the keys that a command which only reads has not found.
    #[inline]
    pub fn notify_misses(&mut self, spec: &BorrowedSpec<'_>, args: Args<'_>) {
        if !self.metadata.event_classes.has(Event::KEY_MISS.class) || !spec.flags.has(Flags::READONLY) {
            return;
        }
        for key in spec
            .key_positions(args)
            .into_iter()
            .flatten()
            .filter_map(|at| args.get(at))
        {
            self.lookups.keys.push(self.keyspace.position(key));
            let entry = self.keyspace.selected().get(key);
            if entry.is_none_or(|entry| self.is_expired(entry)) {
                self.notify(Event::KEY_MISS, key);
            }
        }
    }

    /// Adds a message to those of keyspace events.
    pub fn publish(&mut self, message: Message<'_>) {
        self.messages.push(message);
    }

    /// Returns the messages since the last call. `None` if there are none, or while changes can be undone.
    #[inline]
    pub fn take_messages(&mut self) -> Option<Messages> {
        (self.messages.bytes() > 0 && self.undo.is_none()).then(|| std::mem::take(&mut self.messages))
    }

    /// Size of the messages that were not taken yet, in bytes.
    pub fn messages_bytes(&self) -> usize {
        self.messages.bytes()
    }

    /// Whether a database has a key, even an expired one.
    fn stores(&self, database: DatabaseNumber, key: &[u8]) -> bool {
        self.keyspace.database(database).get(key).is_some()
    }
}

/// Returns the events of an effect in the selected database, in their order, each with its database and key.
fn events_of<'e>(effect: &Effect<'e>, selected: DatabaseNumber) -> Vec<(Event, DatabaseNumber, &'e [u8])> {
    let here = |event, key: &'e [u8]| (event, selected, key);
    let generic = |name, key| here(Event::generic(name), key);
    let stored = |operation, [union, intersection, difference]: [&'static str; 3]| match operation {
        Operation::Union => union,
        Operation::Intersection => intersection,
        Operation::Difference => difference,
    };
    match *effect {
        Effect::Set { key, expires_at, .. } => match expires_at {
            Some(_) => vec![here(Event::SET, key), generic("expire", key)],
            None => vec![here(Event::SET, key)],
        },
        Effect::Change { key, ref change } | Effect::Replace { key, ref change } => vec![here(change.event(), key)],
        Effect::Remove { key } => vec![here(Event::DEL, key)],
        Effect::ExpireAt { key, .. } => vec![generic("expire", key)],
        Effect::Persist { key } => vec![generic("persist", key)],
        Effect::Restore { key, .. } => vec![generic("restore", key)],
        Effect::Rename { from, to } => vec![generic("rename_from", from), generic("rename_to", to)],
        Effect::Move { key, database } => vec![generic("move_from", key), (Event::generic("move_to"), database, key)],
        Effect::Copy { to, .. } => vec![generic("copy_to", to)],
        Effect::CopyTo { to, database, .. } => vec![(Event::generic("copy_to"), database, to)],
        Effect::MoveElement { from, to, taken, put }
        | Effect::MoveElements {
            from, to, taken, put, ..
        } => vec![here(put.push_event(), to), here(taken.pop_event(), from)],
        Effect::MoveMember { from, to, .. } => vec![here(Event::set("srem"), from), here(Event::set("sadd"), to)],
        Effect::StoreBits { to, .. } => vec![here(Event::SET, to)],
        Effect::StoreSets { to, operation, .. } => {
            let name = stored(operation, ["sunionstore", "sinterstore", "sdiffstore"]);
            vec![here(Event::set(name), to)]
        }
        Effect::StoreSortedSets { to, combination, .. } => {
            let name = stored(combination.operation, ["zunionstore", "zinterstore", "zdiffstore"]);
            vec![here(Event::sorted_set(name), to)]
        }
        Effect::StoreSortedSetRange { to, .. } => vec![here(Event::sorted_set("zrangestore"), to)],
        Effect::Clear
        | Effect::ClearDatabase
        | Effect::SwapDatabases { .. }
        | Effect::Select { .. }
        | Effect::Metadata(_)
        | Effect::Tick => Vec::new(),
    }
}
