//! Work without a control plane. The active snapshotter keeps its orders in the object store, so that any snapshotter can go on with them.
//! Guarantees that no file is removed in that time, and that one snapshotter works, as far as a heartbeat in the store tells. Two that work
//! at once only waste time.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use object_store::path::Path;
use prost::Message;
use serde::{Deserialize, Serialize};
use tenure_types::{BootTime, Timeline};
use tenure_wire::control_v1 as wire;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::exchange::MESSAGE_BYTES_MAX;
use crate::names::{HEARTBEAT, ORDERS};
use crate::objects::ObjectError;
use crate::orders::Orders;
use crate::snapshotter::Snapshotter;

/// Interval between heartbeats.
const INTERVAL: Duration = Duration::from_secs(1);

/// Pause after a step, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 50;

/// Time without an answer of a control plane after which heartbeats begin.
const OUTAGE_AFTER: Duration = Duration::from_secs(3);

/// Time without a heartbeat after which another snapshotter takes over.
const TAKE_OVER_AFTER: Duration = Duration::from_secs(5);

/// Maximum size of a heartbeat, far above the actual size.
const HEARTBEAT_BYTES_MAX: u64 = 4096;

/// Latest answer of a control plane.
#[derive(Debug)]
pub(crate) struct Outage {
    /// Time of the answer or of the start, and the orders if this snapshotter is the active one.
    answer: watch::Sender<(BootTime, Option<Kept>)>,
    /// Generation of the latest orders, from a control plane or from the store.
    generation: AtomicU64,
}

/// Order of each stream, without its sleep: that changes often, and means nothing in an outage.
type Kept = Arc<BTreeMap<u64, Arc<wire::StreamOrder>>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Heartbeat {
    node: u64,
    unique: u64,
}

/// State between two steps.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// Orders that this process has stored last, with the name of the store and their timeline.
    stored: Option<(String, Timeline, Kept)>,
    /// Heartbeat in the store, and the time at which it was first read in this outage.
    heard: Option<(Option<Heartbeat>, BootTime)>,
}

impl Outage {
    pub(crate) fn new(now: BootTime) -> Self {
        Self {
            answer: watch::Sender::new((now, None)),
            generation: AtomicU64::new(0),
        }
    }

    pub(crate) fn answered(&self, now: BootTime, orders: &wire::SnapshotterOrders) {
        self.generation.store(orders.generation, Relaxed);
        self.answer.send_modify(|(at, known)| {
            let mut kept = known.take().filter(|_| orders.is_partial).unwrap_or_default();
            for stream in &orders.withdrawn {
                Arc::make_mut(&mut kept).remove(stream);
            }
            for order in &orders.streams {
                let order = Arc::new(wire::StreamOrder {
                    asleep_in_epoch: None,
                    ..order.clone()
                });
                if kept.get(&order.stream) != Some(&order) {
                    Arc::make_mut(&mut kept).insert(order.stream, order);
                }
            }
            (*at, *known) = (now, orders.works.then_some(kept));
        });
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Relaxed)
    }

    /// Whether orders come from a control plane that another one has replaced.
    pub(crate) fn is_superseded(&self, orders: &wire::SnapshotterOrders) -> bool {
        Timeline::of(orders.generation) < Timeline::of(self.generation())
    }
}

impl Snapshotter {
    /// Continues with the current orders, but for those that remove files.
    pub(crate) fn remove_nothing(&self) {
        let orders = Orders::clone(&self.orders.borrow());
        self.follow(orders.removing_nothing());
    }

    /// Reads the generation of the stored orders, so that a restart does not make those of a replaced control plane acceptable.
    pub(crate) async fn learn_timeline(&self) {
        if let Ok(Ok(Some(orders))) = timeout(OUTAGE_AFTER, self.stored_orders()).await {
            self.outage.generation.fetch_max(orders.generation, Relaxed);
        }
    }

    /// Stores new orders, and takes part in the heartbeats during an outage, forever.
    pub(crate) async fn outlast_outages(&self) -> Infallible {
        let (mut answers, mut memory, mut is_failing) = (self.outage.answer.subscribe(), Memory::default(), false);
        loop {
            let _ = timeout(INTERVAL, answers.changed()).await;
            let began = Instant::now();
            let done = self.outage_step(&mut memory).await;
            match (&done, is_failing) {
                (Err(error), false) => warn!(
                    error = crate::error_chain(error),
                    "the orders in the object store cannot be read or written"
                ),
                (Err(error), true) => debug!(%error, "the object store still fails"),
                (Ok(()), _) => {}
            }
            is_failing = done.is_err();
            // The orders of thousands of shards take megabytes, and may change all the time.
            sleep((began.elapsed() * PAUSE_FACTOR).min(INTERVAL)).await;
        }
    }

    pub(crate) async fn outage_step(&self, memory: &mut Memory) -> Result<(), ObjectError> {
        let (answered_at, orders) = self.outage.answer.borrow().clone();
        if let (Some(store), Some(orders)) = (self.rounds.accepted.accepted(), orders) {
            let generation = self.outage.generation();
            let content = (store.clone(), Timeline::of(generation), orders);
            let is_stored = |(name, timeline, stored): &(String, Timeline, Kept)| {
                (name, *timeline) == (&content.0, content.1)
                    && (Arc::ptr_eq(stored, &content.2) || *stored == content.2)
            };
            if !memory.stored.as_ref().is_some_and(is_stored) {
                let orders = wire::SnapshotterOrders {
                    works: true,
                    streams: content.2.values().map(|order| (**order).clone()).collect(),
                    generation,
                    ..wire::SnapshotterOrders::default()
                };
                let stored = wire::StoredOrders {
                    store,
                    platform: self.options.platform.clone(),
                    orders: Some(orders),
                };
                self.put(ORDERS, stored.encode_to_vec()).await?;
            }
            memory.stored = Some(content);
        } else {
            // Another snapshotter may store its orders meanwhile.
            memory.stored = None;
        }
        if self.rounds.clock.boot().elapsed_since(answered_at) < OUTAGE_AFTER {
            memory.heard = None;
            return Ok(());
        }
        self.take_turns(memory, answered_at).await
    }

    /// Works if no other snapshotter does. Of two that work, the one with the lower number goes on.
    async fn take_turns(&self, memory: &mut Memory, answered_at: BootTime) -> Result<(), ObjectError> {
        let read = self.get(HEARTBEAT, HEARTBEAT_BYTES_MAX).await?;
        let (heartbeat, now) = (
            serde_json::from_slice::<Heartbeat>(&read).ok(),
            self.rounds.clock.boot(),
        );
        let is_new = memory.heard.is_some_and(|(before, _)| before != heartbeat);
        let (_, since) = *memory
            .heard
            .insert(memory.heard.filter(|_| !is_new).unwrap_or((heartbeat, now)));
        let (node, works) = (self.options.node.get(), self.orders.borrow().works);
        let is_unanswered = || self.outage.answer.borrow().0 == answered_at;
        if works && is_new && heartbeat.is_some_and(|other| other.node < node) && is_unanswered() {
            self.follow(Orders::default());
        } else if works {
            let heartbeat = Heartbeat {
                node,
                unique: self.rounds.unique(),
            };
            self.put(HEARTBEAT, serde_json::to_vec(&heartbeat).unwrap_or_default())
                .await?;
        } else if now.elapsed_since(since) >= TAKE_OVER_AFTER
            && let Some(orders) = self.stored_orders().await?.filter(|_| is_unanswered())
        {
            info!(
                streams = orders.streams.len(),
                "no control plane answers: following the orders in the object store"
            );
            self.outage.generation.fetch_max(orders.generation, Relaxed);
            self.rounds.accepted.handle_answer(&self.store_name(), true);
            self.follow(Orders::from(orders).removing_nothing());
        }
        Ok(())
    }

    /// Returns the stored orders, unless they are from another store or another platform.
    async fn stored_orders(&self) -> Result<Option<wire::SnapshotterOrders>, ObjectError> {
        let stored =
            wire::StoredOrders::decode(self.get(ORDERS, 2 * MESSAGE_BYTES_MAX as u64).await?).unwrap_or_default();
        let is_own = stored.store == self.store_name() && stored.platform == self.options.platform;
        Ok(stored.orders.filter(|_| is_own))
    }

    /// Reads an object. A missing one is empty.
    async fn get(&self, name: &str, bytes_max: u64) -> Result<Bytes, ObjectError> {
        match self.rounds.store.objects.get(&Path::from(name), bytes_max).await {
            Err(ObjectError::Missing { .. }) => Ok(Bytes::new()),
            read => read,
        }
    }

    /// Writes an object, unless another store was mounted in place of the accepted one.
    async fn put(&self, name: &str, bytes: Vec<u8>) -> Result<(), ObjectError> {
        if self.rounds.check_store().await.is_err() {
            let (object, source) = (name.to_owned(), "it is not the store that holds the snapshots".into());
            return Err(ObjectError::Failed { object, source });
        }
        self.rounds.store.objects.put(&Path::from(name), bytes.into()).await
    }
}
