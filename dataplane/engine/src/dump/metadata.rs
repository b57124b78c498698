//! Data that servers and their modules store beside keys, such as search indexes. All of it is skipped.

use super::{Dialect, Input};

/// Numbers that Redis Enterprise adds: the rank of a key in its tiered storage, and a slot.
const ENTERPRISE_RANK: u8 = 107;
const ENTERPRISE_SLOT: u8 = 121;
/// Mark of a key that Redis never evicts.
const NO_EVICTION: u8 = 241;
/// Data that modules of Redis have attached to a key.
const OF_MODULES: u8 = 243;

/// Kinds of values in the data of a module.
mod module {
    pub(super) const END: u64 = 0;
    pub(super) const SIGNED: u64 = 1;
    pub(super) const UNSIGNED: u64 = 2;
    pub(super) const FLOAT: u64 = 3;
    pub(super) const DOUBLE: u64 = 4;
    pub(super) const STRING: u64 = 5;
}

/// Skips metadata of the next key, if this byte announces any. Returns whether it does.
pub(crate) fn skip_key_metadata<I: Input>(byte: u8, dialect: Dialect, input: &mut I) -> Result<bool, I::Error> {
    match (dialect, byte) {
        (Dialect::Redis, ENTERPRISE_RANK | ENTERPRISE_SLOT) => drop(input.length()?),
        (Dialect::Redis, NO_EVICTION) => {}
        (Dialect::Redis, OF_MODULES) => {
            for _ in 0..input.length()? {
                let _class = input.array::<4>()?;
                skip_module_data(input)?;
            }
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// Skips the values that a module has stored, up to their end mark.
pub(crate) fn skip_module_data<I: Input>(input: &mut I) -> Result<(), I::Error> {
    loop {
        match input.length()? {
            module::END => return Ok(()),
            module::SIGNED | module::UNSIGNED => drop(input.length()?),
            module::FLOAT => drop(input.array::<4>()?),
            module::DOUBLE => drop(input.array::<8>()?),
            module::STRING => input.skip_string()?,
            _ => return Err(input.damage("the data of a module is malformed")),
        }
    }
}
