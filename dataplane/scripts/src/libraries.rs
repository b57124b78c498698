//! Libraries that Redis adds to Lua.

pub(crate) mod bits;
pub(crate) mod json;
pub(crate) mod msgpack;
pub(crate) mod structs;
