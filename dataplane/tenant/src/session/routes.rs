//! Routing of requests to shards, and the differences between the modes of a cluster.
//!
//! Guarantees that a command runs only on the shard that has the slot of its keys. In cluster mode, all keys of a request must be in one
//! slot, however many shards there are. In a standalone cluster any keys may meet, and clients of a URL get no redirection. Each turn uses
//! the layout as it is when the turn begins. Leaves to [`tenure_ownership::life::Status`] which replica of a shard answers.

use std::sync::Arc;

use tenure_engine::command::{Begin, BorrowedSpec, Find, Flags, Group, KeySpec};
use tenure_engine::{Args, Slot, key_slot, prefix_slot};
use tenure_ownership::Standing;
use tenure_ownership::life::{Admit, Choice, Keys, Kind, Request, Unavailable};
use tenure_types::ClusterMode;

use super::{Dispatch, Registered, Rejection, SessionError};
use crate::client::Endpoint;
use crate::layout::{ClusterLayout, ShardLayout};
use crate::replica::Replica;
use crate::topology::Moved;

/// Layout of a cluster as seen by one of its replicas.
#[derive(Debug)]
pub(crate) struct Routes {
    cluster: Arc<ClusterLayout>,
    /// Index of the replica's shard in the layout. `None` if the layout no longer has it, or the replica is retired.
    own: Option<usize>,
}

impl Routes {
    pub(crate) fn of(replica: &Replica) -> Self {
        let cluster = replica.cluster();
        let own = cluster
            .shards
            .iter()
            .position(|shard| shard.name == replica.config.shard_name)
            .filter(|_| !replica.is_retired());
        Self { cluster, own }
    }

    /// Replaces the layout if it has changed.
    pub(crate) fn refresh(&mut self, replica: &Replica) {
        if !Arc::ptr_eq(&self.cluster, &replica.cluster()) {
            *self = Self::of(replica);
        }
    }

    pub(crate) fn cluster(&self) -> &Arc<ClusterLayout> {
        &self.cluster
    }

    /// Whether this shard has the slot.
    pub(crate) fn has(&self, slot: Slot) -> bool {
        self.own().is_some_and(|own| own.has(slot.get()))
    }

    /// Checks whether the mode of the cluster has this command. As in Redis, that is done when it runs, not when it is queued.
    pub(super) fn check_mode(&self, spec: &BorrowedSpec<'_>) -> Result<(), SessionError> {
        match self.cluster.mode() {
            ClusterMode::Standalone if spec.group == Group::Cluster && !spec.flags.has(Flags::BOTH_MODES) => {
                Err(SessionError::NeedsClusterMode)
            }
            ClusterMode::Cluster if spec.flags.has(Flags::STANDALONE) => {
                let command = spec.name.to_ascii_uppercase();
                Err(SessionError::NeedsStandalone { command })
            }
            ClusterMode::Standalone | ClusterMode::Cluster => Ok(()),
        }
    }

    /// Checks whether keys in these slots may meet in one request or transaction.
    pub(super) fn check_together(&self, slots: KeySlots) -> Result<(), Rejection> {
        match slots {
            KeySlots::Several(_) if !self.cluster.is_standalone() => Err(Rejection::CrossSlot),
            KeySlots::None | KeySlots::One(_) | KeySlots::Several(_) => Ok(()),
        }
    }

    fn first_slot(&self) -> Option<Slot> {
        Slot::new(self.own()?.slots.first()?.first)
    }

    fn own(&self) -> Option<&ShardLayout> {
        self.cluster.shards.get(self.own?)
    }
}

impl Dispatch<'_, '_> {
    /// Describes a request of this client that has keys in these slots, and can't wait.
    #[inline]
    pub(super) fn describe(&self, command: &Registered, slots: KeySlots) -> Request {
        let is_standalone = || self.routes.cluster.is_standalone();
        let choice = match self.client.endpoint.get() {
            Endpoint::Primary => Choice::Primary,
            Endpoint::Replica | Endpoint::Reader if !is_standalone() => Choice::Any,
            Endpoint::Replica if self.client.info.borrow().follows_redirects => Choice::Primary,
            Endpoint::Replica | Endpoint::Reader => Choice::Replica,
        };
        let keys = match slots {
            KeySlots::None => Keys::None,
            KeySlots::One(slot) | KeySlots::Several(slot) if self.routes.has(slot) => Keys::Here,
            KeySlots::One(_) | KeySlots::Several(_) => Keys::Elsewhere,
        };
        Request {
            keys,
            choice,
            is_forwarded: self.client.is_forwarded(),
            is_reader: self.client.is_reader(),
            is_readonly: self.session.readonly,
            is_subscriber: self.session.subscriber.is_some(),
            ..command.request()
        }
    }

    /// Fails if a request with keys in these slots belongs to another node, with a redirection in a form that the client knows.
    #[inline]
    pub(super) fn check_route(&self, slots: KeySlots, admit: Admit) -> Result<(), Rejection> {
        self.routes.check_together(slots)?;
        let cluster = &self.routes.cluster;
        let redirect = |slot: Slot| Moved::of(slot, cluster).map_or(Rejection::SlotNotServed, Rejection::Moved);
        let rejection = match (admit, slots) {
            (Admit::Redirect, KeySlots::One(slot) | KeySlots::Several(slot)) => redirect(slot),
            (Admit::Redirect, KeySlots::None) if self.turn.standing() == Standing::Sealed => {
                return Err(self.replica.redirection().into());
            }
            (Admit::Redirect, KeySlots::None)
                if !cluster.is_standalone() && self.client.info.borrow().needs_key_to_move() =>
            {
                Rejection::OldMap
            }
            (Admit::Redirect, KeySlots::None) => self.routes.first_slot().map_or(Rejection::SlotNotServed, redirect),
            (Admit::Refuse(Unavailable::SlotNotServed), _) => Rejection::SlotNotServed,
            _ => return Ok(()),
        };
        if cluster.is_standalone() && self.client.is_forwarded() {
            // Forwarded clients are disconnected when another node is the primary. So there is none, and the error says why.
            self.turn.can_run(Flags::WRITE)?;
            return Err(Rejection::SlotNotServed);
        }
        if let Rejection::Moved(Moved { address, .. }) = &rejection
            && cluster.is_standalone()
            && self.client.info.borrow().follows_redirects
        {
            let address = address.clone();
            return Err(Rejection::Redirect { address });
        }
        Err(rejection)
    }
}

impl Registered {
    /// Describes the command alone.
    #[inline]
    pub(super) fn request(&self) -> Request {
        let kind = match self {
            Self::Engine(_) | Self::Plugin(_) => Kind::Data,
            Self::Session(command) if !command.spec.keys.is_empty() => Kind::Keyed,
            Self::Session(command) if command.spec.group == Group::Cluster => Kind::Map,
            Self::Session(_) => Kind::Session,
        };
        Request::routed(kind, self.spec().flags)
    }
}

/// Slots of the keys of a request or transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum KeySlots {
    /// There are no keys, or the arguments are invalid: the command reports that itself.
    #[default]
    None,
    /// All keys are in this slot.
    One(Slot),
    /// The keys are in different slots. The first key is in this one.
    Several(Slot),
}

impl KeySlots {
    /// Returns the slots of a command's keys.
    pub(super) fn of(spec: &BorrowedSpec<'_>, args: Args<'_>) -> Self {
        let one = |at: usize| args.get(at).map_or(Self::None, |key| Self::One(key_slot(key)));
        match spec.keys {
            [] => Self::None,
            // The most frequent case needs no list of positions.
            [
                KeySpec {
                    begin: Begin::At(at),
                    find: Find::Range { last: 0, .. },
                    ..
                },
            ] => one(*at),
            _ if !spec.arity.allows(args.len()) => Self::None,
            _ => {
                let positions = spec.key_positions(args).unwrap_or_default();
                let slots = positions.into_iter().map(one).fold(Self::None, Self::and);
                let prefixes = spec.option_keys.map(|find| find(args).prefixes).unwrap_or_default();
                prefixes
                    .into_iter()
                    .fold(slots, |slots, prefix| match (slots, prefix_slot(prefix)) {
                        (Self::One(slot), other) if other != Some(slot) => Self::Several(slot),
                        _ => slots,
                    })
            }
        }
    }

    /// Combines the slots of two groups of keys.
    pub(super) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::None, slots) | (slots, Self::None) => slots,
            (Self::One(slot), Self::One(other)) if slot == other => self,
            (Self::One(slot) | Self::Several(slot), Self::One(_) | Self::Several(_)) => Self::Several(slot),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new command that reads data with the flags of one that doesn't would be answered from the empty image. Subscriptions, and
    /// CONFIG for the one setting that is in the image, wake the cluster themselves.
    #[test]
    fn only_commands_that_need_no_data_leave_a_cluster_asleep() {
        let uses_data = |command: &Registered| command.request().uses_data();
        let table = crate::commands::table();
        let mut names = Vec::new();
        for command in table
            .all()
            .into_iter()
            .filter(|command| !command.spec().name.starts_with("t."))
        {
            let subcommands = command.subcommands();
            if subcommands.iter().all(|subcommand| !uses_data(subcommand))
                && !(subcommands.is_empty() && uses_data(&command))
            {
                names.push(command.name().to_string());
            } else {
                let quiet = subcommands.iter().filter(|subcommand| !uses_data(subcommand));
                names.extend(quiet.map(|subcommand| subcommand.name().to_string()));
            }
        }
        names.retain(|name| !name.ends_with("|help"));
        names.sort();
        let expected = "acl auth client cluster|count-failure-reports cluster|info cluster|keyslot cluster|links cluster|myid cluster|myshardid \
                        cluster|nodes cluster|replicas cluster|shards cluster|slaves cluster|slots command commandlog config discard echo \
                        hello info lastsave latency monitor multi ping psubscribe publish pubsub punsubscribe quit readonly readwrite replconf \
                        reset role select slowlog spublish ssubscribe subscribe sunsubscribe time unsubscribe unwatch";
        assert_eq!(names.join(" "), expected);
    }
}
