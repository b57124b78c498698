//! Functions that guests can import: the interface of commands, and the part of WASI preview 1 that guests in Go and C
//! need to load.
//! No linked function gives access to files, sockets or clocks.

mod command;
mod wasi;

use tenure_plugin_abi::{COMMAND_INTERFACE, COMMAND_INTERFACE_1_1, Fault};
use wasmtime::{Caller, Extern, Linker};

use crate::guest::Guest;
use crate::guest_memory::GuestMemory;

/// Name of the WASI module, which guests can import besides the interface of commands.
pub(crate) const WASI: &str = "wasi_snapshot_preview1";

/// Links all functions.
pub(crate) fn link(linker: &mut Linker<Guest>) -> wasmtime::Result<()> {
    command::link(linker)?;
    wasi::link(linker)
}

pub(crate) fn is_offered(module: &str, name: &str) -> bool {
    match module {
        COMMAND_INTERFACE => command::NAMES.contains(&name),
        COMMAND_INTERFACE_1_1 => command::NAMES.contains(&name) || command::NAMES_1_1.contains(&name),
        WASI => wasi::is_offered(name),
        _ => false,
    }
}

/// Starts a host call: counts it, and returns the guest's memory and state.
fn enter<'a>(
    caller: &'a mut Caller<'_, Guest>,
    function: &'static str,
) -> Result<(GuestMemory<'a>, &'a mut Guest), Fault> {
    caller.data_mut().count_host_call()?;
    // The start function of a module runs before `Guest::memory` is set.
    let memory = match caller.data().memory {
        Some(memory) => memory,
        None => match caller.get_export("memory") {
            Some(Extern::Memory(memory)) => memory,
            _ => return Err(Fault::Misuse { function }),
        },
    };
    let (bytes, guest) = memory.data_and_store_mut(caller);
    Ok((GuestMemory { bytes, function }, guest))
}
