//! Task that sends one group's logged calls to its leader.
//! Calls are sent in the order of submission. Appends of one stream are judged in that order, or one of them is
//! answered as unknown: there is one stream to one node at a time, and late answers from an earlier one are ignored.
//! The task never blocks on a single call. It leaves a node that keeps a call unanswered for longer than the timeout of
//! a call, and a node when another one is known to be the leader. It ends after the last handle is dropped and every
//! call is answered, at most one timeout later.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tenure_log::Unknown;
use tenure_types::{GroupId, NodeId};
use tenure_wire::log_v1 as wire;
use tokio::time::{Instant, Sleep};
use tonic::Status;

use super::calls::{Calls, NodeRole};
use super::known_leader::KnownLeader;
use super::later;
use super::leader_search::LeaderSearch;
use super::link::{Event, Link};
use super::nodes::Connections;
use super::options::ClientOptions;
use super::queue::Queue;

/// Sends the calls of one group.
pub(super) struct Submitter {
    group: GroupId,
    queue: EndsQueue,
    calls: Calls,
    link: Link,
    search: LeaderSearch,
    /// Last known leader, shared with the group's other tasks.
    leader: Arc<KnownLeader>,
    /// Time of the last verdict of the current node, or of the switch to it. A node that was the leader later is
    /// preferred.
    leads_as_of: Instant,
    /// Time before which no node is tried.
    paused_until: Option<Instant>,
    connections: Connections,
    call_deadline: Duration,
    message_bytes_max: usize,
}

impl Submitter {
    pub(super) fn new(
        group: GroupId,
        queue: Arc<Queue>,
        leader: Arc<KnownLeader>,
        connections: Connections,
        options: &ClientOptions,
    ) -> Self {
        let first = leader.first();
        Self {
            group,
            queue: EndsQueue(queue),
            calls: Calls::new(options),
            link: Link::Down,
            search: LeaderSearch::new(connections.nodes().entries(), first),
            leader,
            leads_as_of: Instant::now(),
            paused_until: None,
            connections,
            call_deadline: options.call_deadline,
            message_bytes_max: options.message_bytes_max,
        }
    }

    /// Sends calls and delivers answers until the queue is closed and no call is pending.
    pub(super) async fn run(mut self) {
        let mut timer = Timer::new();
        loop {
            let (submitted, more) = self.queue.0.take();
            let now = Instant::now();
            self.calls.add(submitted);
            self.calls.extend(|| self.leader.last_led(self.search.at()));
            self.calls.expire(now);
            if !more && self.calls.is_empty() {
                return;
            }
            self.follow_leader(now);
            self.leave_silent_node(now);
            self.open_if_wanted(now);
            while self.send(now) {}
            let wakes = timer.set(self.next_deadline());
            tokio::select! {
                biased;
                event = self.link.event(self.calls.wants_to_send()) => self.on(event),
                () = self.queue.0.changed(), if more => {}
                () = self.leader.changed() => {}
                () = timer.expires(), if wakes => {}
            }
        }
    }

    fn send(&mut self, now: Instant) -> bool {
        let (calls, bytes_max) = (&mut self.calls, self.message_bytes_max);
        calls.wants_to_send() && self.link.send(|| calls.next_message(bytes_max, now), now)
    }

    /// Opens a stream if there are calls to send.
    fn open_if_wanted(&mut self, now: Instant) {
        let paused = self.paused_until.is_some_and(|until| until > now);
        if !self.link.is_down() || paused || !self.calls.wants_to_send() {
            return;
        }
        match self.connections.client(self.search.at()) {
            Ok(client) => self.link = Link::open(client, self.group, self.call_deadline),
            Err(error) => {
                tracing::warn!(group = %self.group, node = ?self.node(), %error, "could not create a connection to a log node");
                let pause = self.searching(None).failed();
                self.switched(pause, now);
            }
        }
    }

    /// Switches to another node that has judged a call after the current one last did. Calls in flight to the current
    /// node may never be judged: a leader that is cut off from the others accepts calls but does not answer them.
    fn follow_leader(&mut self, now: Instant) {
        let newer = self.leader.led_after(self.leads_as_of);
        let Some(found) = newer.filter(|found| *found != self.search.at()) else {
            return;
        };
        let hint = self.connections.nodes().id(found);
        tracing::info!(group = %self.group, node = ?self.node(), leader = ?hint, "another log node is the leader");
        self.lose(Unknown::NoLeader { hint });
        self.searching(hint).restart_at(found);
        self.switched(Duration::ZERO, now);
    }

    /// Leaves a node that has not answered a call within its timeout. Answers to other calls do not count, because the
    /// node may be refusing all of them.
    fn leave_silent_node(&mut self, now: Instant) {
        let oldest_unanswered = self.link.oldest_unanswered();
        if oldest_unanswered.is_none_or(|since| self.calls.deadline(since) > now) {
            return;
        }
        tracing::warn!(group = %self.group, node = ?self.node(), "a log node did not answer a call in time; trying another one");
        self.lose(Unknown::Disconnected);
        let pause = self.searching(None).failed();
        self.switched(pause, now);
    }

    fn on(&mut self, event: Event) {
        match event {
            Event::Opened => tracing::debug!(group = %self.group, node = ?self.node(), "connected to a log node"),
            Event::Capacity => {}
            Event::Answers(answers) => self.on_answers(&answers),
            Event::Lost(status) => self.on_lost(&status),
        }
    }

    fn on_answers(&mut self, answers: &[wire::Answered]) {
        let now = Instant::now();
        let (mut refused, mut leads) = (None, false);
        for answered in answers {
            match self.calls.answered(answered, now) {
                Ok(NodeRole::Leader) => leads = true,
                Ok(NodeRole::NotLeader { hint }) => refused = Some(hint),
                Ok(NodeRole::Unknown) => {}
                Err(error) => {
                    let cause = std::error::Error::source(&error);
                    tracing::error!(group = %self.group, node = ?self.node(), %error, cause, "invalid answer from a log node");
                    self.lose(Unknown::Disconnected);
                    let pause = self.searching(None).failed();
                    self.switched(pause, now);
                    return;
                }
            }
        }
        if leads {
            self.search.found();
            self.leads_as_of = now;
            self.leader.led(self.search.at(), now);
        }
        if let Some(hint) = refused {
            self.on_not_leader(hint, now);
        }
    }

    /// Leaves a node that is not the leader. The calls in flight to it are abandoned: a late verdict could come after
    /// those on later calls that went to the next node.
    fn on_not_leader(&mut self, hint: Option<NodeId>, now: Instant) {
        tracing::debug!(group = %self.group, node = ?self.node(), ?hint, "a log node is not the leader");
        self.lose(Unknown::NoLeader { hint });
        let pause = self.searching(hint).refused(hint);
        self.switched(pause, now);
    }

    fn on_lost(&mut self, status: &Status) {
        let (code, message) = (status.code(), status.message());
        if self.link.is_open() {
            tracing::info!(group = %self.group, node = ?self.node(), ?code, message, "lost the connection to a log node");
        } else {
            tracing::debug!(group = %self.group, node = ?self.node(), ?code, message, "a log node could not be reached");
        }
        self.lose(Unknown::Disconnected);
        let pause = self.searching(None).failed();
        self.switched(pause, Instant::now());
    }

    fn lose(&mut self, why: Unknown) {
        self.link = Link::Down;
        self.calls.stream_lost(why);
    }

    /// Returns the search with the current list of nodes, after a failed attempt. `leader` is the leader that the node
    /// reported, if any.
    fn searching(&mut self, leader: Option<NodeId>) -> &mut LeaderSearch {
        let nodes = self.connections.nodes();
        nodes.suspect_change(leader);
        self.search.update_nodes(nodes.entries());
        &mut self.search
    }

    /// Records the switch to another node, and the pause before it is tried.
    fn switched(&mut self, pause: Duration, now: Instant) {
        self.leads_as_of = now;
        self.paused_until = (!pause.is_zero()).then(|| later(now, pause));
    }

    /// Returns the time of the next action that no event triggers.
    fn next_deadline(&self) -> Option<Instant> {
        let resumes = self
            .paused_until
            .filter(|_| self.link.is_down() && self.calls.wants_to_send());
        let silent = self.link.oldest_unanswered().map(|since| self.calls.deadline(since));
        let calls = self.calls.next_deadline();
        calls.into_iter().chain(resumes).chain(silent).min()
    }

    fn node(&self) -> Option<NodeId> {
        self.connections.nodes().id(self.search.at())
    }
}

/// Ends the queue when the task ends for any reason, so that later calls are answered.
struct EndsQueue(Arc<Queue>);

impl Drop for EndsQueue {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// Single timer for all deadlines of a task. It is reset only to an earlier time and may expire without effect, because
/// most calls are answered long before their deadline.
struct Timer(Pin<Box<Sleep>>);

impl Timer {
    fn new() -> Self {
        Self(Box::pin(tokio::time::sleep(Duration::ZERO)))
    }

    /// Sets the timer to expire no later than `at`. Returns whether it is set.
    fn set(&mut self, at: Option<Instant>) -> bool {
        let Some(at) = at else {
            return false;
        };
        if self.0.is_elapsed() || at < self.0.deadline() {
            self.0.as_mut().reset(at);
        }
        true
    }

    async fn expires(&mut self) {
        self.0.as_mut().await;
    }
}
