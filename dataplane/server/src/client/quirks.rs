//! Special cases for client libraries, each with its version and its test. No other file of the data node names a library.
//! Guarantees that a library which is unknown, or has an untested version, never gets MOVING.
//!
//! The code below tells libraries apart by CLIENT SETINFO. These further rules exist for one library, but apply to all clients:
//!
//! - **Celery 5** exits at the error UNBLOCKED. So a blocked client that is sent away is closed without it.
//!   Test: `forwarded_clients_are_disconnected_when_the_shard_gets_another_owner`.
//! - **go-redis 9** ignores MOVED as a reply to SSUBSCRIBE, and **Lettuce 6** sends commands without keys to one node until it has to
//!   reconnect. So a sealed shard closes the connection after these errors.
//!   Test: `restores_forks_locks_and_waiting_clients_work_across_a_resharding`.
//! - **Lettuce 6** needs a node with the flag `myself`, and never forgets one that lists itself. So a sealed shard poses as a new one.
//!   Test: `restores_forks_locks_and_waiting_clients_work_across_a_resharding`.
//! - **Lettuce 6** ignores the invalidation of a whole cache. So its keys stay tracked.
//!   Test: `keys_stay_tracked_after_the_invalidation_of_all_caches`.
//! - **ioredis 5 and 6** and **node-redis 6.4** send the rest of a transaction on their next connection. So it fails before it is closed.
//!   Test: `a_transaction_that_outlasts_the_handover_fails_on_its_own_connection`.
//! - **ioredis 6** sends the source of a script once per connection. So a sleeping replica keeps its scripts while it has clients.
//!   Test: `whatever_is_stored_beside_the_keys_is_there_for_the_first_request`.
//! - **redis-py 8** forgets the URL once it knows the nodes of a cluster. So the control plane keeps old replicas that have clients.
//!   Test: `one_shard_becomes_four_and_then_two_without_an_error_or_a_stale_read`.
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

    /// Whether the library has this name. Frameworks append their own, as in `redis-py(django-redis_v6.0.0)`.
    fn is_library(&self, name: &str) -> bool {
        matches!(self.library_name.strip_prefix(name.as_bytes()), Some([] | [b'(', ..]))
    }
}
