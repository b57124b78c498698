//! Waits of a request that can't run now: for an owner, for a script, for memory, and for the end of a pause.
//! Guarantees that a request which waits has changed nothing, so it can run again. Leaves to the connection how it is woken.

use tenure_engine::Args;
use tenure_engine::command::{Flags, Group};
use tenure_ownership::Standing;

use super::Dispatch;
use crate::frontend::Paused;
use crate::replica::Refusal;
use crate::session::{KeySlots, Next, Registered, Rejection};

impl Dispatch<'_, '_> {
    /// Returns the next step if the shard can't take a request now, or `None` if it can. Fails if a script has run for too long.
    #[inline]
    pub(super) fn await_shard(&mut self, command: &Registered, args: Args<'_>) -> Result<Option<Next>, Refusal> {
        let (standing, has_user) = (self.turn.standing(), self.client.has_user());
        if has_user && uses_data(command) {
            self.replica.note_use(standing);
        }
        if self.turn.awaits_owner() && (self.needs_owner(command, args) || self.is_refused_briefly(command)) {
            return Ok(Some(Next::AwaitShard));
        }
        let reads_slots =
            || has_user && command.spec().group == Group::Cluster && !self.routes.cluster().is_standalone();
        if standing == Standing::Asleep && reads_slots() && self.replica.awaits_probe() {
            return Ok(Some(Next::AwaitWakeUp));
        }
        let is_allowed_busy = command.spec().flags.has(Flags::ALLOW_BUSY) && command.spec().keys.is_empty();
        if self.client.has_user() && !is_allowed_busy && self.turn.awaits_script()? {
            return Ok(Some(Next::AwaitShard));
        }
        if self.client.is_forwarded()
            && self.replica.sends_forwarded_away(self.turn.standing())
            && self.needs_owner(command, args)
        {
            // Without a reply: the client connects again, and reaches the primary.
            return Ok(Some(Next::Close));
        }
        Ok(self.exec_awaits_memory(command))
    }

    /// Whether a command waits for the end of a pause. A script waits when it begins, if it may write.
    #[inline]
    pub(super) fn awaits_unpause(&self, command: &Registered) -> bool {
        let Some(paused) = self.replica.frontend.paused() else {
            return false;
        };
        // SCRIPT LOAD changes no key, and a client that only reads may need it.
        let writes =
            |flags: Flags| (flags.may_write() && !flags.has(Flags::MAY_REPLICATE)) || flags.has(Flags::PUBLISHES);
        let flags = command.spec().flags;
        match (paused, &self.session.transaction) {
            (Paused::All, _) => !flags.has(Flags::NO_AUTH) && !flags.has(Flags::ALLOW_PAUSED),
            (Paused::Writes, Some(transaction)) if flags.has(Flags::RUNS_QUEUE) => transaction
                .queue()
                .iter()
                .any(|queued| writes(queued.command.spec().flags)),
            (Paused::Writes, _) => writes(flags) && !flags.has(Flags::RUNS_SCRIPT),
        }
    }

    /// Returns the wait before a rejected request is retried, or `None` if it fails. A request whose reply was too long has
    /// changed nothing. It is retried if unread replies to other clients use the memory that it needs.
    pub(super) fn retry(&self, rejection: &Rejection) -> Option<Next> {
        // The size of the reply is unknown. It exceeds the limit, so twice as much is assumed.
        self.await_memory(rejection.exceeded_reply_bytes()?.saturating_mul(2))
    }

    /// Returns a wait until the reply may have this many bytes, or nearly the maximum if that is less. `None` if it may
    /// already, or if the request has waited too long.
    fn await_memory(&self, bytes: usize) -> Option<Next> {
        let bytes = bytes.min(self.replica.frontend.clients.awaited_bytes_max(self.all_bytes_max()));
        let available = self
            .replica
            .frontend
            .clients
            .output_bytes_max(self.client, self.all_bytes_max());
        (self.may_await_memory && available < bytes).then_some(Next::AwaitMemory { bytes })
    }

    /// Makes EXEC wait for memory before it runs, because it can't be retried afterwards.
    fn exec_awaits_memory(&mut self, command: &Registered) -> Option<Next> {
        // Usually there is enough memory for any reply.
        if !command.spec().flags.has(Flags::RUNS_QUEUE) || self.await_memory(usize::MAX).is_none() {
            return None;
        }
        let transaction = self.session.transaction.as_deref()?;
        let bytes = transaction.estimated_reply_bytes(self.turn.image().keyspace());
        self.await_memory(self.output.len() + bytes)
    }

    /// Whether only an owner of this shard can answer: the command accesses data of the shard, and isn't a read that a
    /// replica may serve.
    fn needs_owner(&self, command: &Registered, args: Args<'_>) -> bool {
        let spec = command.spec();
        let is_about_data = match command {
            Registered::Engine(_) | Registered::Plugin(_) => true,
            // Shard channels have slots, but any replica of the shard serves them.
            Registered::Session(_) if spec.flags.has(Flags::PUBSUB) => false,
            Registered::Session(_) if self.is_asleep() => uses_data(command),
            Registered::Session(_) => !spec.keys.is_empty() || spec.flags.has(Flags::NEEDS_OWNER),
        };
        let is_allowed = self.has_chosen_replica() || self.session.readonly && spec.flags.has(Flags::READONLY);
        let reads_here = self.turn.standing() == Standing::Replica && is_allowed;
        let is_elsewhere = matches!(KeySlots::of(&spec, args), KeySlots::One(slot) if !self.routes.has(slot));
        self.client.has_user() && is_about_data && !reads_here && !is_elsewhere
    }

    /// Whether a command such as PING would be refused only for the moment of a planned change. Cluster clients stay connected in it.
    fn is_refused_briefly(&self, command: &Registered) -> bool {
        let topology = self.replica.topology();
        let is_planned = topology.layout().resharding.is_some() || topology.is_in_handover(self.replica.stream());
        let is_refused =
            matches!(command, Registered::Session(_)) && self.turn.can_answer(command.spec().flags).is_err();
        is_planned && is_refused && self.client.has_user() && !self.routes.cluster().is_standalone()
    }

    /// Whether the replica is asleep, or is still waking.
    pub(super) fn is_asleep(&self) -> bool {
        self.replica.shown(self.turn.standing()) == Standing::Asleep
    }
}

/// Whether a command counts as use of the cluster, and wakes it. Those that Redis answers without current data don't, nor does PING.
#[inline]
pub(super) fn uses_data(command: &Registered) -> bool {
    let Registered::Session(command) = command else {
        return true;
    };
    let has_any = |flags: &[Flags]| flags.iter().any(|flag| command.spec.flags.has(*flag));
    let is_about_data = !command.spec.keys.is_empty() || has_any(&[Flags::NEEDS_OWNER, Flags::RUNS_SCRIPT]);
    !has_any(&[Flags::PUBSUB]) && (is_about_data || !has_any(&[Flags::LOADING, Flags::STALE, Flags::ALLOW_SUBSCRIBED]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new command that reads data with the flags of one that doesn't would be answered from the empty image. Subscriptions, and
    /// CONFIG for the one setting that is in the image, wake the cluster themselves.
    #[test]
    fn only_commands_that_need_no_data_leave_a_cluster_asleep() {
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
