//! The part of WASI preview 1 that guests in Go and C need to load and start: output to the log, a constant clock,
//! seeded random numbers, and no arguments or environment. All other functions exist with their types and return "not
//! supported".
//! No function gives access to the machine.

use tenure_plugin_abi::{Fault, LogLevel};
use wasmtime::{Caller, Engine, FuncType, Linker, Result, Val, ValType};

use super::{WASI, enter};
use crate::guest::{Guest, LOG_LINE_BYTES_MAX};
use crate::guest_memory::GuestMemory;

const SUCCESS: i32 = 0;
const BAD_DESCRIPTOR: i32 = 8;
const INVALID: i32 = 28;
const NOT_SUPPORTED: i32 = 52;

const STDOUT: i32 = 1;
const STDERR: i32 = 2;

/// Maximum number of buffers in one `fd_write`.
const PARTS_MAX: u32 = 1024;

/// Work charged for each buffer, as a number of copied bytes.
const PART_BYTES: usize = 64;

/// Maximum number of bytes in one `random_get`.
const RANDOM_BYTES_MAX: u32 = 64 << 10;

/// Implemented functions.
const REAL: [&str; 10] = [
    "args_get",
    "args_sizes_get",
    "clock_time_get",
    "environ_get",
    "environ_sizes_get",
    "fd_prestat_get",
    "fd_write",
    "proc_exit",
    "random_get",
    "sched_yield",
];

/// Functions that return "not supported", with their parameters: `i` is an i32, `l` an i64. All return an error number.
const STUBS: [(&str, &str); 36] = [
    ("clock_res_get", "ii"),
    ("fd_advise", "illi"),
    ("fd_allocate", "ill"),
    ("fd_close", "i"),
    ("fd_datasync", "i"),
    ("fd_fdstat_get", "ii"),
    ("fd_fdstat_set_flags", "ii"),
    ("fd_fdstat_set_rights", "ill"),
    ("fd_filestat_get", "ii"),
    ("fd_filestat_set_size", "il"),
    ("fd_filestat_set_times", "illi"),
    ("fd_pread", "iiili"),
    ("fd_prestat_dir_name", "iii"),
    ("fd_pwrite", "iiili"),
    ("fd_read", "iiii"),
    ("fd_readdir", "iiili"),
    ("fd_renumber", "ii"),
    ("fd_seek", "ilii"),
    ("fd_sync", "i"),
    ("fd_tell", "ii"),
    ("path_create_directory", "iii"),
    ("path_filestat_get", "iiiii"),
    ("path_filestat_set_times", "iiiilli"),
    ("path_link", "iiiiiii"),
    ("path_open", "iiiiillii"),
    ("path_readlink", "iiiiii"),
    ("path_remove_directory", "iii"),
    ("path_rename", "iiiiii"),
    ("path_symlink", "iiiii"),
    ("path_unlink_file", "iii"),
    ("poll_oneoff", "iiii"),
    ("proc_raise", "i"),
    ("sock_accept", "iii"),
    ("sock_recv", "iiiiii"),
    ("sock_send", "iiiii"),
    ("sock_shutdown", "ii"),
];

pub(super) fn is_offered(name: &str) -> bool {
    REAL.contains(&name) || STUBS.iter().any(|(stub, _)| *stub == name)
}

pub(super) fn link(linker: &mut Linker<Guest>) -> Result<()> {
    linker.func_wrap(WASI, "args_get", |caller: Caller<'_, Guest>, _: i32, _: i32| {
        answer(caller, SUCCESS)
    })?;
    linker.func_wrap(WASI, "args_sizes_get", args_sizes_get)?;
    linker.func_wrap(WASI, "clock_time_get", clock_time_get)?;
    linker.func_wrap(WASI, "environ_get", |caller: Caller<'_, Guest>, _: i32, _: i32| {
        answer(caller, SUCCESS)
    })?;
    linker.func_wrap(WASI, "environ_sizes_get", environ_sizes_get)?;
    // The C library enumerates open folders until it gets this error, and aborts the program on any other.
    linker.func_wrap(WASI, "fd_prestat_get", |caller: Caller<'_, Guest>, _: i32, _: i32| {
        answer(caller, BAD_DESCRIPTOR)
    })?;
    linker.func_wrap(WASI, "fd_write", fd_write)?;
    linker.func_wrap(WASI, "proc_exit", proc_exit)?;
    linker.func_wrap(WASI, "random_get", random_get)?;
    linker.func_wrap(WASI, "sched_yield", |caller: Caller<'_, Guest>| answer(caller, SUCCESS))?;
    let engine = linker.engine().clone();
    for (name, parameters) in STUBS {
        linker.func_new(WASI, name, stub_type(&engine, parameters), |caller, _, results| {
            let error = answer(caller, NOT_SUPPORTED)?;
            if let Some(result) = results.first_mut() {
                *result = Val::I32(error);
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Returns an error number and does nothing else. Counts as a host call.
fn answer(mut caller: Caller<'_, Guest>, error: i32) -> Result<i32> {
    caller.data_mut().count_host_call()?;
    Ok(error)
}

fn stub_type(engine: &Engine, parameters: &str) -> FuncType {
    let parameters = parameters.bytes().map(|letter| match letter {
        b'l' => ValType::I64,
        _ => ValType::I32,
    });
    FuncType::new(engine, parameters, [ValType::I32])
}

fn args_sizes_get(caller: Caller<'_, Guest>, count: u32, bytes: u32) -> Result<i32> {
    no_strings(caller, "args_sizes_get", count, bytes)
}

fn environ_sizes_get(caller: Caller<'_, Guest>, count: u32, bytes: u32) -> Result<i32> {
    no_strings(caller, "environ_sizes_get", count, bytes)
}

fn no_strings(mut caller: Caller<'_, Guest>, function: &'static str, count: u32, bytes: u32) -> Result<i32> {
    let (mut memory, _) = enter(&mut caller, function)?;
    memory.write(count, &[0; 4])?;
    memory.write(bytes, &[0; 4])?;
    Ok(SUCCESS)
}

/// Writes the time of the call in nanoseconds. All clocks show the same time.
fn clock_time_get(mut caller: Caller<'_, Guest>, _clock: i32, _precision: i64, at: u32) -> Result<i32> {
    let (mut memory, guest) = enter(&mut caller, "clock_time_get")?;
    // An instance has no time while it starts, but the runtime of Go aborts if that is 0.
    let nanos = guest.host.now_millis().saturating_mul(1_000_000).max(1);
    memory.write(at, &nanos.to_le_bytes())?;
    Ok(SUCCESS)
}

/// Writes the output of the guest to its log.
fn fd_write(mut caller: Caller<'_, Guest>, descriptor: i32, parts: u32, parts_len: u32, written: u32) -> Result<i32> {
    let (mut memory, guest) = enter(&mut caller, "fd_write")?;
    let level = match descriptor {
        STDOUT => LogLevel::Info,
        STDERR => LogLevel::Warn,
        _ => return Ok(BAD_DESCRIPTOR),
    };
    if parts_len > PARTS_MAX {
        return Ok(INVALID);
    }
    // Only the first line's worth of bytes is copied, but every buffer is looked up.
    guest
        .clock
        .add_work(usize::try_from(parts_len).unwrap_or(0) * PART_BYTES)?;
    let (line, bytes) = gather(&memory, parts, parts_len)?;
    guest.log(level, line.trim_ascii_end());
    memory.write(written, &bytes.to_le_bytes())?;
    Ok(SUCCESS)
}

/// Returns the content of the buffers, up to the length of a log line, and their total length.
fn gather(memory: &GuestMemory<'_>, parts: u32, parts_len: u32) -> Result<(Vec<u8>, u32), Fault> {
    let mut line = Vec::new();
    let mut bytes = 0_u32;
    for part in 0..parts_len {
        let entry = parts.checked_add(part * 8).ok_or_else(|| memory.misuse())?;
        let len_at = entry.checked_add(4).ok_or_else(|| memory.misuse())?;
        let part = memory.read(memory.read_u32(entry)?, memory.read_u32(len_at)?)?;
        // Take one byte more than the maximum, so that the log notices the cut.
        let room = (LOG_LINE_BYTES_MAX + 1).saturating_sub(line.len());
        line.extend(part.iter().take(room));
        bytes = bytes.saturating_add(u32::try_from(part.len()).unwrap_or(u32::MAX));
    }
    Ok((line, bytes))
}

fn proc_exit(code: i32) -> Result<()> {
    let trap = format!("the program exited with code {code}");
    Err(Fault::Trap { trap }.into())
}

fn random_get(mut caller: Caller<'_, Guest>, at: u32, len: u32) -> Result<i32> {
    let (mut memory, guest) = enter(&mut caller, "random_get")?;
    if len > RANDOM_BYTES_MAX {
        return Ok(INVALID);
    }
    let buffer = memory.slice_mut(at, len)?;
    guest.clock.add_work(buffer.len())?;
    for chunk in buffer.chunks_mut(8) {
        let random = guest.host.random().to_le_bytes();
        chunk.copy_from_slice(random.get(..chunk.len()).unwrap_or_default());
    }
    Ok(SUCCESS)
}
