//! Rules of the keyspace and of its commands, tested through the public API only.
//! Each test is named after its rule. All tests are one program, so that shared code is compiled and linked once.

// `cfg(test)` tells clippy that the helpers in these modules are tests too and may unwrap.
#[cfg(test)]
mod bitmap;
#[cfg(test)]
mod ceiling;
#[cfg(test)]
mod changes;
#[cfg(test)]
mod databases;
#[cfg(test)]
mod effects;
#[cfg(test)]
mod eviction;
#[cfg(test)]
mod expiry;
#[cfg(test)]
mod geo;
#[cfg(test)]
mod harness;
#[cfg(test)]
mod hash;
#[cfg(test)]
mod hash_expiry;
#[cfg(test)]
mod hash_random;
#[cfg(test)]
mod hash_scan;
#[cfg(test)]
mod hash_type;
#[cfg(test)]
mod hyperloglog;
#[cfg(test)]
mod inherit;
#[cfg(test)]
mod keys;
#[cfg(test)]
mod keys_all;
#[cfg(test)]
mod keys_expiry;
#[cfg(test)]
mod keys_modes;
#[cfg(test)]
mod keys_object;
#[cfg(test)]
mod keys_restore;
#[cfg(test)]
mod keys_restore_damage;
#[cfg(test)]
mod keyspace;
#[cfg(test)]
mod libraries;
#[cfg(test)]
mod list;
#[cfg(test)]
mod payload;
#[cfg(test)]
mod rdb;
#[cfg(test)]
mod rdb_export;
#[cfg(test)]
mod rdb_foreign;
#[cfg(test)]
mod rdb_golden;
#[cfg(test)]
mod sample;
#[cfg(test)]
mod set;
#[cfg(test)]
mod sort;
#[cfg(test)]
mod sorted_set;
#[cfg(test)]
mod stored_scripts;
#[cfg(test)]
mod stream;
#[cfg(test)]
mod string;
#[cfg(test)]
mod string_effects;
#[cfg(test)]
mod string_lcs;
#[cfg(test)]
mod string_numbers;
#[cfg(test)]
mod string_parts;
