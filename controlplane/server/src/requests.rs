//! Requests that are complete when they are answered, one file for each resource. Requests that start an operation are in
//! `operations`.

pub(crate) mod api_keys;
pub(crate) mod clusters;
pub(crate) mod commands;
pub(crate) mod discovery;
pub(crate) mod identities;
pub(crate) mod nodes;
pub(crate) mod operations;
pub(crate) mod plugins;
pub(crate) mod ports;
pub(crate) mod processes;
pub(crate) mod records;
pub(crate) mod status;
pub(crate) mod tenants;
pub(crate) mod usage;
pub(crate) mod users;
