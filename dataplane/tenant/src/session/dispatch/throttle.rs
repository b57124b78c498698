//! Wait of a request whose tenant is above its quota of requests, or of writes to the log.
//! Guarantees that a request counts once, and waits for at most [`WAIT_MAX`]. If its turn would come later, it is refused after that time, unless
//! later requests of its connection may depend on it. A wait for a plugin that is compiled uses the same timer.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tenure_engine::Args;
use tenure_engine::command::Flags;
use tenure_types::Quota;
use tokio::time::{Sleep, sleep};

use super::Dispatch;
use crate::client::Departure;
use crate::plugin::Need;
use crate::session::{Registered, Rejection, Transaction};

/// Maximum wait of a request. Half of the shortest default timeout of common client libraries, after which the outcome would be unknown.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Interval at which a request that waits for a plugin looks for it again.
const PLUGIN_INTERVAL: Duration = Duration::from_millis(10);

/// State of the first request in the input.
#[derive(Debug)]
pub(in crate::session) enum Throttle {
    /// Request that is not counted yet.
    New,
    /// Request that waits for a quota. Boxed, because most connections have none.
    Waits(Box<Waiting>),
    /// Request whose quotas are checked. Not counted again after another wait.
    Passed,
}

/// Wait of a request for a quota.
#[derive(Debug)]
pub(in crate::session) struct Waiting {
    sleep: Pin<Box<Sleep>>,
    /// Log bytes that it holds until it runs. Otherwise all writes that wait would get the same turn.
    reserved_bytes: u32,
    /// Quota for which it is refused afterwards, and the wait that it would have needed.
    refused: Option<(Quota, Duration)>,
}

impl Dispatch<'_, '_> {
    /// Counts a request, and returns whether it waits. The client is woken afterwards. `command`: `None` if it is unknown.
    #[inline]
    pub(super) fn awaits_quota(&mut self, command: Option<&Registered>, args: Args<'_>) -> Result<bool, Rejection> {
        // Strangers must not use up the quota.
        if matches!(self.session.throttle, Throttle::New) && self.client.has_user() {
            self.session.throttle = self.count(command, args);
        }
        let Throttle::Waits(waiting) = &mut self.session.throttle else {
            return Ok(false);
        };
        // A planned change would cut its pipeline after a second.
        let is_leaving = matches!(self.client.departure.get(), Departure::Leaving | Departure::Told);
        if !is_leaving
            && waiting
                .sleep
                .as_mut()
                .poll(&mut Context::from_waker(&self.client.waker()))
                .is_pending()
        {
            return Ok(true);
        }
        let (quotas, refused) = (&self.replica.services.budget.quotas, waiting.refused);
        quotas.log_bytes.give_back(waiting.reserved_bytes);
        self.session.throttle = Throttle::Passed;
        refused.map_or(Ok(false), |(quota, wait)| {
            let reached = quotas.rate_use(quota, self.turn.looked_at());
            Err(Rejection::Throttled { reached, wait })
        })
    }

    /// Returns whether a request waits for a plugin that is being compiled. The client is woken afterwards. `command`: `None` if it is unknown.
    #[inline]
    pub(super) fn awaits_plugins(&mut self, command: Option<&Registered>, args: Args<'_>) -> bool {
        let plugins = self.replica.plugins();
        if plugins.are_ready()
            || !self.client.has_user()
            || !self.need(command, args).is_some_and(|need| plugins.awaits(need))
        {
            return false;
        }
        self.session.throttle = Throttle::Waits(Box::new(Waiting {
            sleep: Box::pin(sleep(PLUGIN_INTERVAL)),
            reserved_bytes: 0,
            refused: None,
        }));
        matches!(self.awaits_quota(command, args), Ok(true))
    }

    /// Returns the plugins that a request may need. A transaction waits while it is queued, and at EXEC only to evict.
    #[cold]
    fn need(&mut self, command: Option<&Registered>, args: Args<'_>) -> Option<Need> {
        let Some(command) = command else {
            return args[0].contains(&b'.').then_some(Need::Any);
        };
        let spec = command.spec();
        // Cluster clients keep the reply to COMMAND. A script can't wait once it runs.
        let lists =
            matches!(spec.name, "module|list" | "acl|cat" | "acl|dryrun") || args[0].eq_ignore_ascii_case(b"command");
        if lists || spec.flags.has(Flags::RUNS_SCRIPT) {
            return Some(Need::Promised);
        }
        // Otherwise the built-in policy would be named, or evict keys that the plugin keeps, or refuse the write.
        let names = matches!(spec.name, "info" | "config|get" | "config|set");
        (names || self.writes(command) && self.turn.image().is_over_limit()).then_some(Need::Policy)
    }

    #[inline]
    fn count(&self, command: Option<&Registered>, args: Args<'_>) -> Throttle {
        let (quotas, now) = (&self.replica.services.budget.quotas, self.turn.looked_at());
        let writes = || command.is_some_and(|command| self.writes(command));
        let for_log = quotas.log_bytes.wait(now).filter(|_| writes());
        let Some(wait) = quotas.requests.wait(now).max(for_log) else {
            quotas.requests.take(1, now);
            return Throttle::Passed;
        };
        self.replica.tallies.throttled.update(|count| count + 1);
        let (mut reserved_bytes, mut refused) = (0, None);
        // A refused MULTI, WATCH or SELECT would change the meaning of the requests that are already on their way.
        let needs_data = |flags: Flags| flags.may_write() || flags.has(Flags::RUNS_QUEUE);
        let is_kept = matches!(command, Some(command @ Registered::Session(_)) if !needs_data(command.spec().flags));
        if wait <= WAIT_MAX {
            let queued_bytes = self.session.transaction.as_deref().map_or(0, Transaction::memory_bytes);
            let bytes = if writes() { args.bytes() + queued_bytes } else { 0 };
            reserved_bytes = bytes.try_into().unwrap_or(u32::MAX);
            quotas.requests.take(1, now);
            quotas.log_bytes.take(reserved_bytes, now);
        } else if !is_kept {
            refused = Some((
                if for_log == Some(wait) {
                    Quota::LogBytes
                } else {
                    Quota::Requests
                },
                wait,
            ));
        }
        Throttle::Waits(Box::new(Waiting {
            sleep: Box::pin(sleep(wait.min(WAIT_MAX))),
            reserved_bytes,
            refused,
        }))
    }

    /// Whether a command may write to the log now. Those of a transaction do so at its EXEC.
    fn writes(&self, command: &Registered) -> bool {
        let flags = command.spec().flags;
        match &self.session.transaction {
            Some(transaction) => flags.has(Flags::RUNS_QUEUE) && transaction.may_write(),
            None => flags.may_write(),
        }
    }
}
