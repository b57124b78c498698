//! Rules of the keyspace and of its commands, tested through the public API only.
//! Each test is named after its rule. All tests are one program, so that shared code is compiled and linked once.

// `cfg(test)` tells clippy that the helpers in these modules are tests too and may unwrap.
#![cfg(test)]

mod bitmap;
mod ceiling;
mod changes;
mod databases;
mod effects;
mod eviction;
mod expiry;
mod geo;
mod harness;
mod hash;
mod hash_expiry;
mod hash_random;
mod hash_scan;
mod hash_type;
mod hyperloglog;
mod inherit;
mod keys;
mod keys_all;
mod keys_expiry;
mod keys_modes;
mod keys_object;
mod keys_restore;
mod keys_restore_damage;
mod keyspace;
mod libraries;
mod list;
mod observers;
mod payload;
mod portions;
mod rdb;
mod rdb_export;
mod rdb_foreign;
mod rdb_golden;
mod sample;
mod set;
mod sort;
mod sorted_set;
mod stored_scripts;
mod stream;
mod string;
mod string_effects;
mod string_lcs;
mod string_numbers;
mod string_parts;
