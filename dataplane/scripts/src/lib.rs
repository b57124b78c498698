//! Lua for scripts and functions.

mod libraries;
