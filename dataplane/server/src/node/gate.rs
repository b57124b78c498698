//! Gate in front of a node's client of the log: after a start or a silence, it holds back the answers from which a replica may serve.
//! Guarantees that a node which was away begins no lease and shows no new record before it has applied the users that changed meanwhile.
//! To the protocol these are only late answers. Holds nothing while the log keeps answering. Leaves the reading of users to `control`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use tenure_log::{
    Append, Appended, Create, CreateRefused, Delete, DescribeAnswer, DiskReport, Fence, FenceRefused, Granted, Log,
    LogStatus, NotHeld, Release, Released, Renew, RenewAnswer, Reply, Tailing, Trim, TrimRefused, Trimmed, Unknown,
    Unsettled,
};
use tenure_types::{BootTime, Lsn, StreamId, TenantId};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::clocks::Clocks;

/// Time for which a closed gate holds the answers of log groups that don't have the bulletin. One group must not stop the others.
const OTHER_GROUPS_WAIT: Duration = Duration::from_secs(3);

/// Gate of a node. Holds nothing until it is [armed](Self::arm).
pub(crate) struct Gate {
    clock: Arc<Clocks>,
    contact: watch::Sender<Contact>,
}

/// Client of the log whose successful answers pass a gate.
pub(super) struct GatedLog {
    pub(super) log: Arc<dyn Log>,
    pub(super) gate: Arc<Gate>,
}

/// Sender of an answer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sender {
    /// The leader of a group. Its answers show that the node could read the bulletin.
    Leader,
    /// Any log node.
    Member,
}

/// Contact of a node with the log.
#[derive(Debug, Clone, Copy)]
struct Contact {
    /// Time without an answer that counts as a silence. The length of a lease, so that the gate costs no valid one.
    silence: Duration,
    /// Time at which a silence begins, unless a leader answers before.
    silent_from: BootTime,
    /// End of the last silence.
    resumed_at: BootTime,
    /// Start of the last read of the users, plus `silence`. The read covers silences that end before.
    covered_until: BootTime,
}

impl Gate {
    pub(super) fn new(clock: Arc<Clocks>, lease: Duration) -> Arc<Self> {
        let contact = watch::Sender::new(Contact {
            covered_until: BootTime::from_nanos(u64::MAX),
            ..Contact::unread(lease)
        });
        Arc::new(Self { clock, contact })
    }

    /// Closes the gate until the first read.
    pub(crate) fn arm(&self) {
        self.change(|contact| *contact = Contact::unread(contact.silence));
    }

    /// Returns the time, for a read that begins.
    pub(crate) fn now(&self) -> BootTime {
        self.clock.boot()
    }

    /// Notes that the users hold which the log had at this time.
    pub(crate) fn note_read(&self, began: BootTime) {
        self.change(|contact| contact.note_read(began));
    }

    /// Waits until the gate needs a read.
    pub(crate) async fn closed(&self) {
        self.until(|contact| !contact.is_open()).await;
    }

    /// Waits until a read from this time can't open the gate any more.
    pub(crate) async fn outdates(&self, began: BootTime) {
        self.until(|contact| began.saturating_add(contact.silence) <= contact.resumed_at)
            .await;
    }

    /// Returns an answer when the gate is open. `stream`: `None` for an error, which passes at once.
    async fn pass<T>(self: Arc<Self>, sender: Sender, stream: Option<StreamId>, answer: T) -> T {
        let Some(stream) = stream else { return answer };
        let now = self.now();
        let contact = self.change(|contact| contact.note_answer(sender, now));
        if contact.is_open() {
            return answer;
        }
        let opened = self.until(Contact::is_open);
        if stream.group() == StreamId::BULLETIN.group() {
            opened.await;
        } else {
            let left = OTHER_GROUPS_WAIT.saturating_sub(now.elapsed_since(contact.resumed_at));
            if !left.is_zero() && timeout(left, opened).await.is_err() {
                // This wait was no silence.
                self.change(|contact| contact.extend(now.saturating_add(left)));
            }
        }
        answer
    }

    async fn until(&self, is_so: impl Fn(&Contact) -> bool) {
        // The sender lives as long as this does.
        let _ = self.contact.subscribe().wait_for(is_so).await;
    }

    /// Returns the contact after a change. Wakes nobody for an ordinary answer.
    fn change(&self, change: impl FnOnce(&mut Contact)) -> Contact {
        let mut after = Contact::unread(Duration::ZERO);
        self.contact.send_if_modified(|contact| {
            let before = *contact;
            change(contact);
            after = *contact;
            (before.resumed_at, before.covered_until) != (after.resumed_at, after.covered_until)
        });
        after
    }
}

impl Contact {
    const fn unread(silence: Duration) -> Self {
        let start = BootTime::from_nanos(0);
        Self {
            silence,
            silent_from: start,
            resumed_at: start,
            covered_until: start,
        }
    }

    fn is_open(&self) -> bool {
        self.resumed_at < self.covered_until
    }

    fn note_answer(&mut self, sender: Sender, now: BootTime) {
        if self.silent_from <= now {
            self.resumed_at = now;
        }
        if sender == Sender::Leader {
            self.extend(now);
        }
    }

    fn extend(&mut self, from: BootTime) {
        self.silent_from = self.silent_from.max(from.saturating_add(self.silence));
    }

    fn note_read(&mut self, began: BootTime) {
        self.covered_until = began.saturating_add(self.silence);
    }
}

impl GatedLog {
    fn verdict(&self, stream: StreamId, reply: Reply<Appended, Unsettled>) -> Reply<Appended, Unsettled> {
        let gate = Arc::clone(&self.gate);
        let pass = move |reply: Result<_, _>| gate.pass(Sender::Leader, reply.is_ok().then_some(stream), reply);
        reply.then(pass).boxed()
    }

    fn answers<T: Send + 'static>(
        &self,
        sender: Sender,
        answers: BoxStream<'static, T>,
        stream_of: impl Fn(&T) -> Option<StreamId> + Send + 'static,
    ) -> BoxStream<'static, T> {
        let gate = Arc::clone(&self.gate);
        let pass = move |answer| Arc::clone(&gate).pass(sender, stream_of(&answer), answer);
        answers.then(pass).boxed()
    }
}

impl Log for GatedLog {
    fn append(&self, append: Append) -> Reply<Appended, Unsettled> {
        self.verdict(append.stream, self.log.append(append))
    }

    fn append_for(&self, tenant: TenantId, append: Append) -> Reply<Appended, Unsettled> {
        self.verdict(append.stream, self.log.append_for(tenant, append))
    }

    fn renew(&self, renews: Vec<Renew>) -> BoxStream<'static, RenewAnswer> {
        let stream_of = |answer: &RenewAnswer| answer.outcome.is_ok().then_some(answer.renew.stream);
        self.answers(Sender::Leader, self.log.renew(renews), stream_of)
    }

    fn describe(&self, streams: Vec<StreamId>) -> BoxStream<'static, DescribeAnswer> {
        let stream_of = |answer: &DescribeAnswer| answer.outcome.is_ok().then_some(answer.stream);
        self.answers(Sender::Leader, self.log.describe(streams), stream_of)
    }

    fn tail(&self, stream: StreamId, from: Lsn) -> Tailing {
        let stream_of = move |batch: &Result<_, _>| batch.is_ok().then_some(stream);
        self.answers(Sender::Member, self.log.tail(stream, from), stream_of)
    }

    // The other answers begin no lease, and have no data.

    fn fence(&self, fence: Fence) -> Reply<Granted, FenceRefused> {
        self.log.fence(fence)
    }

    fn release(&self, release: Release) -> Reply<Released, NotHeld> {
        self.log.release(release)
    }

    fn trim(&self, trim: Trim) -> Reply<Trimmed, TrimRefused> {
        self.log.trim(trim)
    }

    fn create(&self, create: Create) -> Reply<(), CreateRefused> {
        self.log.create(create)
    }

    fn delete(&self, delete: Delete) -> BoxFuture<'static, Result<(), Unknown>> {
        self.log.delete(delete)
    }

    fn status(&self) -> BoxFuture<'static, Result<LogStatus, Unknown>> {
        self.log.status()
    }

    fn verify(&self) -> BoxStream<'static, DiskReport> {
        self.log.verify()
    }
}

#[cfg(test)]
mod tests {
    use tenure_log::ManualClock;
    use tenure_types::GroupId;

    use super::*;

    const LEASE: Duration = Duration::from_secs(3);

    #[test]
    fn a_silence_closes_the_gate_until_a_read_that_has_begun_at_its_end() {
        // Answers of a leader or a member, and ends of reads. Each has its time in seconds, and a read that of its start.
        for (events, is_open) in [
            ("l0", false),
            ("l1 r1", true),
            ("r0 l2 l4 l6 m8", true),
            ("r0 l2 l5", false),
            ("r0 l2 m4 m6", false),
            ("r0 r5 l7", true),
            ("r0 l9 r5", false),
            ("r0 l9 l11 l13 l15 r9", true),
            ("r0 l9 l60 r9", false),
        ] {
            let mut contact = Contact::unread(LEASE);
            for (kind, seconds) in events.split(' ').map(|event| event.split_at(1)) {
                let at = BootTime::from_nanos(seconds.parse::<u64>().unwrap() * 1_000_000_000);
                match kind {
                    "l" => contact.note_answer(Sender::Leader, at),
                    "m" => contact.note_answer(Sender::Member, at),
                    _ => contact.note_read(at),
                }
            }
            assert_eq!(contact.is_open(), is_open, "{events}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_bulletin_that_cannot_be_read_stops_only_its_own_log_group() {
        for (group, passes) in [(0, false), (1, true)] {
            let gate = Gate::new(Clocks::new(Arc::new(ManualClock::new())), LEASE);
            gate.arm();
            let passing = gate.pass(Sender::Leader, Some(StreamId::new(GroupId::new(group), 1)), ());
            assert_eq!(timeout(100 * OTHER_GROUPS_WAIT, passing).await.is_ok(), passes);
        }
    }
}
