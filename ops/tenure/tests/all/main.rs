//! Tests of the platform with real processes. They are one program, so that the platform is linked only once.
//! `cargo test -p tenure --test all failover::` runs the tests of one module. `support` has the code that several modules use.
//!
//! `cargo test` runs all tests as threads of one process. So a test never changes the environment, the current directory or signal handlers
//! of this process, only those of its child processes. It starts long-lived children by `tenure_devcluster::Process`: `--die-with-parent`
//! ends a child with the thread that started it.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking; clippy takes only functions with #[test] for tests"
)]

mod support;

mod api_commands;
mod built_in_plugins;
mod certificates;
mod client_state;
mod command_line;
mod compatibility_page;
mod conformance;
mod console;
mod containers;
mod contract;
mod control;
mod control_loss;
mod data_node_desired_state;
mod demo;
mod dev;
mod disk_cap;
mod distance;
mod durability;
mod everyday;
mod eviction;
mod external_clients;
mod failover;
mod failures;
mod health;
mod histories;
mod large_values;
mod log_groups;
mod lua;
mod many_clusters;
mod memory;
mod metrics;
mod observe;
mod platform_settings;
mod plugin_projects;
mod plugins;
mod processes;
mod quotas;
mod releases;
mod replica_reads;
mod resharding;
mod roles;
mod schemathesis;
mod scripts;
mod server_data;
mod server_log;
mod sleep;
mod snapshots;
mod stable_url;
mod streams;
#[cfg(debug_assertions)]
mod tenant_bounds;
mod tenant_processes;
mod top;
mod usage;
mod users;
mod voters;
