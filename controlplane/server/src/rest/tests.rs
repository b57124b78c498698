//! Tests of the REST API over a real database, with a log in memory and a manual clock.

mod access;
mod audit;
mod clusters;
mod concurrency;
mod deletion;
mod failover;
mod fleet;
mod idempotency;
mod input;
mod keys;
mod lists;
mod moves;
mod openapi;
mod operations;
mod passwords;
mod platform;
mod plugins;
mod random_requests;
mod scale;
mod snapshots;
mod surface;
mod tenants;
mod tls;
mod updates;
mod views;

use crate::testing::store;
