//! Special cases for client libraries, each with its version and its test. No other file of the data node names a library.
//! Guarantees that a library which is unknown, or has an untested version, never gets MOVING.
//!
//! The code below tells libraries apart by CLIENT SETINFO. These further rules exist for one library, but apply to all clients:
//!
//! - **Celery 5** exits at the error UNBLOCKED. So a blocked client that is sent away is closed without it.
//!   Test: `forwarded_clients_are_disconnected_when_the_shard_gets_another_owner`.
//! - **go-redis 9** ignores MOVED as a reply to SSUBSCRIBE. So an address that has lost its shard closes the connection after it.
//!   Test: `after_a_merge_the_spare_addresses_answer_without_keys_and_redirect_the_rest`.
//! - **Lettuce 6** needs a node with the flag `myself`, and never forgets one that lists itself. So a sealed shard poses as a new one.
//!   Test: `after_a_merge_the_spare_addresses_answer_without_keys_and_redirect_the_rest`.
//! - **Lettuce 6** ignores the invalidation of a whole cache. So its keys stay tracked.
//!   Test: `keys_stay_tracked_after_the_invalidation_of_all_caches`.
//! - **ioredis 5 and 6** and **node-redis 6.4** send the rest of a transaction on their next connection. So it fails before it is closed.
//!   Test: `a_transaction_that_outlasts_the_handover_fails_on_its_own_connection`.
//! - **ioredis 6** sends the source of a script once per connection. So a sleeping replica keeps its scripts while it has clients.
//!   Test: `whatever_is_stored_beside_the_keys_is_there_for_the_first_request`.
//! - **redis-py 8** waits 5 s for a reply. So a cluster that lacks the memory to wake says so earlier.
//!   Test: `without_room_nothing_is_loaded_and_a_request_waits_and_then_gets_a_clear_error`.
//! - **redis-py 8** sends one more request after MOVING, unless it finds the connection closed. So idle connections are closed.
//!   Test: `an_idle_connection_is_closed_after_moving_and_before_the_handover`.
//! - **redis-py 8** ignores a notification whose number it has seen on any connection. So numbers come from the clock and the client's ID.
//!   Test: `libraries_keep_their_database_subscriptions_cache_and_name_across_planned_changes`.

use super::ClientInfo;

/// Libraries and minor versions that get MOVING. They answer it with their ordinary reconnect, so it loses nothing that a closed connection
/// would keep. Add a version only together with its client in the test.
/// Test: `libraries_keep_their_database_subscriptions_cache_and_name_across_planned_changes`.
///
/// Two libraries ask for MOVING, and must not get it:
/// - **node-redis 6.4** goes on in the database of its URL, without subscriptions, and with a stale cache. It hangs at its next reconnect.
/// - **ioredis 6.2** swaps its socket without the event `ready`, so the application never turns tracking on again.
const FOLLOW_MOVING: [(&str, &str); 3] = [("redis-py", "8.0."), ("redis-py", "8.1."), ("redis-py", "8.2.")];

impl ClientInfo {
    /// Whether a test shows that the library keeps its state when it gets MOVING.
    pub(super) fn follows_moving(&self) -> bool {
        FOLLOW_MOVING
            .iter()
            .any(|(name, version)| self.is_library(name) && self.library_version.starts_with(version.as_bytes()))
    }

    /// Whether the library needs FAILING_OVER to notice that WATCH has ended with its connection. **ioredis 6.2** would otherwise run the
    /// transaction unguarded on the next one. Others don't get it: **node-redis 6.4** would wait for FAILED_OVER to restore its timeouts.
    /// Test: `ioredis_never_runs_a_transaction_whose_watch_a_planned_change_has_ended`.
    pub(crate) fn overlooks_lost_watch(&self) -> bool {
        self.is_library("ioredis")
    }

    /// Whether CLUSTER SLOTS has to list spare addresses as replicas. **Jedis 7.5** sends commands without keys to the primaries of its
    /// start, and fails for good once one of them is missing there. It reads from replicas only after READONLY.
    /// Test: `after_a_merge_the_spare_addresses_answer_without_keys_and_redirect_the_rest`.
    pub(crate) fn clings_to_primaries(&self) -> bool {
        self.is_library("jedis") && !self.readonly
    }

    /// Whether the library can't follow MOVED for a command without keys. **redis-py 8** raises an error then, but after CLUSTERDOWN it
    /// refreshes its map and tries again.
    /// Test: `a_replica_that_has_left_its_shard_keeps_its_subscribers_and_hides_no_keys`.
    pub(crate) fn needs_key_to_move(&self) -> bool {
        self.is_library("redis-py")
    }

    /// Whether the library would wait for ever after the server has ended its subscription of a shard channel. **redis-py 8** and **go-redis 9**
    /// subscribe again only after a closed connection. **ioredis 6.2** and **node-redis 6.4** follow `sunsubscribe`.
    /// Test: `a_child_takes_over_the_connections_of_its_address_with_all_their_state`.
    pub(crate) fn overlooks_sunsubscribe(&self) -> bool {
        self.is_library("redis-py") || self.is_library("go-redis")
    }

    /// Whether the library has this name. Frameworks append their own, as in `redis-py(django-redis_v6.0.0)`.
    fn is_library(&self, name: &str) -> bool {
        matches!(self.library_name.strip_prefix(name.as_bytes()), Some([] | [b'(', ..]))
    }
}
