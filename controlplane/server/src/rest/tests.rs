//! Tests of the REST API over a real database, with a log in memory and a manual clock.

mod access;
mod audit;
mod clusters;
mod concurrency;
mod console;
mod crashes;
mod deletion;
mod failover;
mod fleet;
mod idempotency;
mod identities;
mod input;
mod keys;
mod lease;
mod lists;
mod memory;
mod moves;
mod openapi;
mod operations;
mod passwords;
mod platform;
mod plugins;
mod ports;
mod random_requests;
mod recovery;
mod resharding;
mod scale;
mod snapshots;
mod status;
mod surface;
mod tenants;
mod tls;
mod updates;
mod usage;
mod users;
mod views;

use crate::testing::store;

/// The server in this test runs without syncs, and so shows nothing about power losses.
#[tokio::test]
async fn all_of_them_pass_on_postgresql() {
    tenure_control_store::testing::rerun_on_postgres(&["rest::tests::", "--skip", "on_postgresql"]).await;
}
