//! Caches of clients, under random commands of the whole table, and when a replica may miss changes.
//! The log is in memory and the test moves the clocks. Connections and replicas are real.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::StreamExt;
use tenure_compat::{Script, seeds};
use tenure_engine::Random;
use tenure_resp::{ReplyDecoder, ReplyLimits, Value, Version, encode_request};
use tenure_types::{ClusterSpec, EvictionPolicy};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::replay::{assert_same_data, connect, generator, pass};
use super::world::{World, run};
use crate::testing::request;

/// Default number of sequences.
const SEQUENCES: u64 = 20;

/// Client that caches the serialized values of keys, and their expiries.
struct Cache {
    socket: DuplexStream,
    values: BTreeMap<Bytes, Vec<Value>>,
    /// Numbers of invalidations of keys, and of the whole cache.
    invalidations: (usize, usize),
}

impl Cache {
    async fn connect(world: &World, id: u64, tracking: &str) -> Self {
        let mut socket = connect(world, id);
        let requests = ["HELLO 3", "READONLY", tracking].map(request).concat();
        socket.write_all(&requests).await.unwrap();
        let (values, invalidations) = Default::default();
        let mut cache = Self {
            socket,
            values,
            invalidations,
        };
        assert_eq!(cache.receive().await.pop(), Some(Value::Simple("OK".into())));
        cache
    }

    /// Lets all tasks run until they wait. Applies the invalidations that have arrived, and returns the replies.
    async fn receive(&mut self) -> Vec<Value> {
        // Longer than the pause between two passes over expired keys.
        tokio::time::sleep(Duration::from_millis(250)).await;
        let (bytes, elements, depth) = (1 << 30, 1 << 20, 8);
        let mut decoder = ReplyDecoder::new(Version::Resp3, ReplyLimits { bytes, elements, depth });
        let mut read = || {
            tokio::task::unconstrained(self.socket.read_buf(decoder.input()))
                .now_or_never()
                .map(Result::unwrap)
        };
        while read() > Some(0) {}
        let mut replies = Vec::new();
        while let Some(value) = decoder.decode().unwrap() {
            if let Value::Push(words) = &value {
                self.invalidate(&words[1]);
            } else {
                replies.push(value);
            }
        }
        replies
    }

    fn invalidate(&mut self, keys: &Value) {
        if *keys == Value::Null {
            self.invalidations.1 += 1;
            return self.values.clear();
        }
        for key in names(keys) {
            self.invalidations.0 += usize::from(self.values.remove(&key).is_some());
        }
    }

    /// Reads all keys, and checks that those which were not invalidated have their cached values.
    async fn refresh(&mut self, context: &str) {
        self.socket.write_all(&request("KEYS *")).await.unwrap();
        let stored = self.receive().await.pop().unwrap();
        let keys: BTreeSet<_> = names(&stored).chain(self.values.keys().cloned()).collect();
        let mut requests = BytesMut::new();
        for key in &keys {
            encode_request(&[b"DUMP", key], &mut requests);
            encode_request(&[b"PEXPIRETIME", key], &mut requests);
            // A placeholder, which an invalidation removes.
            self.values.entry(key.clone()).or_default();
        }
        self.socket.write_all(&requests).await.unwrap();
        let replies = self.receive().await;
        assert_eq!(replies.len(), 2 * keys.len());
        for (key, value) in keys.iter().zip(replies.chunks(2)) {
            if let Some(cached) = self.values.get_mut(key) {
                assert!(cached.is_empty() || cached == value, "{key:?} is stale: {context}");
                *cached = value.to_vec();
            }
        }
    }
}

fn names(keys: &Value) -> impl Iterator<Item = Bytes> {
    let Value::Array(keys) = keys else { panic!("{keys:?}") };
    keys.iter().map(|key| {
        let Value::Bulk(name) = key else { panic!("{key:?}") };
        name.clone()
    })
}

#[test]
fn every_change_invalidates_the_caches_on_the_primary_and_on_its_replica() {
    let (generator, mut invalidated) = (generator(), 0);
    for seed in seeds(SEQUENCES).unwrap() {
        run(async {
            let mut random = Random::new(seed);
            let spec = ClusterSpec {
                memory_bytes: [4 << 10, 1 << 20][random.below(2)],
                eviction_policy: EvictionPolicy::AllKeysRandom,
                ..ClusterSpec::default()
            };
            let primary = World::serving_with_spec(spec).await;
            let (replica, mut writer) = (primary.follower().await, connect(&primary, 1));
            let modes = ["CLIENT TRACKING ON", "CLIENT TRACKING ON BCAST"];
            let mut caches = [
                Cache::connect(&primary, 2, modes[random.below(2)]).await,
                Cache::connect(&replica, 2, modes[random.below(2)]).await,
            ];
            for action in generator.sequence(seed) {
                let requests = Script::parse("random", &action).unwrap().requests();
                writer.write_all(&requests).await.unwrap();
                pass(&primary, [0, 0, 1, 10, 100][random.below(5)]).await;
                assert_same_data(&primary, &replica).await;
                for cache in &mut caches {
                    cache.refresh(&format!("TENURE_SEED={seed}, after {action}")).await;
                }
            }
            invalidated += caches.iter().map(|cache| cache.invalidations.0).min().unwrap();
        });
    }
    assert!(invalidated > 0);
}

#[test]
fn a_primary_that_loses_its_role_invalidates_all_caches_once() {
    run(async {
        let primary = World::serving().await;
        let mut cache = Cache::connect(&primary, 1, "CLIENT TRACKING ON").await;
        primary.fence_by_another().await;
        primary.renew().await;
        cache.receive().await;
        assert_eq!(cache.invalidations, (0, 1));
    });
}

/// Lost network: the primary doesn't learn of a new owner, and its client sends nothing, because it has all keys in its cache.
#[test]
fn a_primary_whose_lease_expires_invalidates_all_caches() {
    run(async {
        let primary = World::serving().await;
        let replica = &primary.replica;
        let (log, leases, clock) = (
            Arc::clone(&replica.services.log),
            Arc::clone(&replica.services.leases),
            Arc::clone(replica.clock()),
        );
        let ticks = futures::stream::repeat(Duration::from_millis(100)).then(tokio::time::sleep);
        tokio::task::spawn_local(async move {
            let renew = |()| leases.renew_for_tests(&*log, &clock);
            ticks.for_each_concurrent(None, renew).await;
        });
        let mut cache = Cache::connect(&primary, 1, "CLIENT TRACKING ON BCAST").await;
        primary.cut();
        cache.receive().await;
        assert_eq!(cache.invalidations, (0, 0));
        primary.clock.advance(replica.config.lease.as_duration());
        cache.receive().await;
        assert_eq!(cache.invalidations, (0, 1));
    });
}
