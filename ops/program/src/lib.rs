//! Conventions that every command of `tenure` follows, whether it is a server, a client or `dev`: how it fails, reads its settings, writes
//! files, tells the time and stops. Knows no plane.

pub mod atomic_file;
pub mod failure;
pub mod machine_clock;
pub mod parent;
pub mod printable;
pub mod ready_line;
pub mod runtime;
pub mod settings;
pub mod stop_signals;
pub mod timestamp;
pub mod version;
pub mod wrap;
