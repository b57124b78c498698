//! Version of this program.

/// Version that `tenure --version` prints, and that upgrades compare. `cargo xtask dist` adds the commit.
pub const VERSION: &str = match option_env!("TENURE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};
