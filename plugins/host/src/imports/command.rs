//! Interface of commands, versions 1.0 and 1.1. `ops/docs/use/plugins.md` describes it for authors of plugins.
//! Every address, text and number that a guest passes is checked. Invalid arguments are a [`Fault::Misuse`].

use tenure_plugin_abi::{COMMAND_INTERFACE, COMMAND_INTERFACE_1_1, Called, Fault, Fetched, LogLevel, Piece};
use wasmtime::{Caller, Linker, Result};

use super::enter;
use crate::guest::Guest;
use crate::guest_memory::GuestMemory;
use crate::refusal;

/// Names of the functions of version 1.0.
pub(super) const NAMES: [&str; 23] = [
    "arg_count",
    "arg_len",
    "arg_read",
    "call",
    "get",
    "set",
    "result_len",
    "result_read",
    "reply_simple",
    "reply_error",
    "reply_integer",
    "reply_bulk",
    "reply_null",
    "reply_array",
    "reply_map",
    "reply_set",
    "reply_double",
    "reply_boolean",
    "reply_verbatim",
    "fail",
    "now_millis",
    "random",
    "log",
];

/// Names of the functions that version 1.1 adds.
pub(super) const NAMES_1_1: [&str; 3] = ["panic", "fencing_token", "protocol"];

pub(super) fn link(linker: &mut Linker<Guest>) -> Result<()> {
    let module = COMMAND_INTERFACE;
    linker.func_wrap(module, "arg_count", arg_count)?;
    linker.func_wrap(module, "arg_len", arg_len)?;
    linker.func_wrap(module, "arg_read", arg_read)?;
    linker.func_wrap(module, "call", call)?;
    linker.func_wrap(module, "get", get)?;
    linker.func_wrap(module, "set", set)?;
    linker.func_wrap(module, "result_len", result_len)?;
    linker.func_wrap(module, "result_read", result_read)?;
    linker.func_wrap(module, "reply_simple", reply_simple)?;
    linker.func_wrap(module, "reply_error", reply_error)?;
    linker.func_wrap(module, "reply_integer", reply_integer)?;
    linker.func_wrap(module, "reply_bulk", reply_bulk)?;
    linker.func_wrap(module, "reply_null", reply_null)?;
    linker.func_wrap(module, "reply_array", reply_array)?;
    linker.func_wrap(module, "reply_map", reply_map)?;
    linker.func_wrap(module, "reply_set", reply_set)?;
    linker.func_wrap(module, "reply_double", reply_double)?;
    linker.func_wrap(module, "reply_boolean", reply_boolean)?;
    linker.func_wrap(module, "reply_verbatim", reply_verbatim)?;
    linker.func_wrap(module, "fail", fail)?;
    linker.func_wrap(module, "now_millis", now_millis)?;
    linker.func_wrap(module, "random", random)?;
    linker.func_wrap(module, "log", log)?;
    linker.alias_module(module, COMMAND_INTERFACE_1_1)?;
    linker.func_wrap(COMMAND_INTERFACE_1_1, "panic", panic)?;
    linker.func_wrap(COMMAND_INTERFACE_1_1, "fencing_token", fencing_token)?;
    linker.func_wrap(COMMAND_INTERFACE_1_1, "protocol", protocol)?;
    Ok(())
}

fn arg_count(mut caller: Caller<'_, Guest>) -> Result<i32> {
    let (memory, guest) = enter(&mut caller, "arg_count")?;
    Ok(count(&memory, guest.host.arguments())?)
}

fn arg_len(mut caller: Caller<'_, Guest>, index: u32) -> Result<i32> {
    let (memory, guest) = enter(&mut caller, "arg_len")?;
    match argument(guest, index) {
        Some(argument) => Ok(count(&memory, argument.len())?),
        None => Ok(-1),
    }
}

fn arg_read(mut caller: Caller<'_, Guest>, index: u32, at: u32, capacity: u32) -> Result<i32> {
    let (mut memory, guest) = enter(&mut caller, "arg_read")?;
    let Some(argument) = argument(guest, index) else {
        return Ok(-1);
    };
    let copied = memory.copy(argument, at, capacity)?;
    note_copied(guest, copied)
}

fn argument(guest: &Guest, index: u32) -> Option<&[u8]> {
    guest.host.argument(usize::try_from(index).ok()?)
}

fn call(mut caller: Caller<'_, Guest>, list: u32, list_len: u32) -> Result<i32> {
    let (memory, guest) = enter(&mut caller, "call")?;
    // The run time of a native command is not proportional to its bytes, so check the clock each time.
    guest.clock.check()?;
    let args = memory.list(list, list_len)?;
    // Charge the bytes that the host receives: several arguments may refer to the same memory.
    guest.count_bytes(args.iter().map(|arg| arg.len()).fold(0, usize::saturating_add))?;
    guest.result.clear();
    let called = guest.host.call(&args, &mut guest.result);
    guest.count_bytes(guest.result.len())?;
    Ok(match called {
        Called::Done => 0,
        Called::Error => 1,
    })
}

fn get(mut caller: Caller<'_, Guest>, key: u32, key_len: u32) -> Result<i32> {
    let (memory, guest) = enter(&mut caller, "get")?;
    let key = memory.read(key, key_len)?;
    guest.count_bytes(key.len())?;
    guest.result.clear();
    let fetched = guest.host.get(key, &mut guest.result);
    guest.count_bytes(guest.result.len())?;
    Ok(match fetched {
        Fetched::Found => 0,
        Fetched::Missing => 1,
        Fetched::Error => 2,
    })
}

fn set(
    mut caller: Caller<'_, Guest>,
    key: u32,
    key_len: u32,
    value: u32,
    value_len: u32,
    expires_at_millis: i64,
) -> Result<i32> {
    let (memory, guest) = enter(&mut caller, "set")?;
    let key = memory.read(key, key_len)?;
    let value = memory.read(value, value_len)?;
    let expires_at = u64::try_from(expires_at_millis).map_err(|_| memory.misuse())?;
    let expires_at = (expires_at != 0).then_some(expires_at);
    guest.count_bytes(key.len().saturating_add(value.len()))?;
    guest.result.clear();
    let called = guest.host.set(key, value, expires_at, &mut guest.result);
    guest.count_bytes(guest.result.len())?;
    Ok(match called {
        Called::Done => 0,
        Called::Error => 2,
    })
}

fn result_len(mut caller: Caller<'_, Guest>) -> Result<i32> {
    let (memory, guest) = enter(&mut caller, "result_len")?;
    Ok(count(&memory, guest.result.len())?)
}

fn result_read(mut caller: Caller<'_, Guest>, offset: u32, at: u32, capacity: u32) -> Result<i32> {
    let (mut memory, guest) = enter(&mut caller, "result_read")?;
    let offset = usize::try_from(offset).unwrap_or(usize::MAX);
    let rest = guest.result.get(offset..).unwrap_or_default();
    let copied = memory.copy(rest, at, capacity)?;
    note_copied(guest, copied)
}

/// Copies into the guest count towards the time limit only, not towards the byte limit, because the host stores
/// nothing.
fn note_copied(guest: &mut Guest, copied: i32) -> Result<i32> {
    guest.clock.add_work(usize::try_from(copied).unwrap_or(0))?;
    Ok(copied)
}

fn reply_simple(mut caller: Caller<'_, Guest>, text: u32, text_len: u32) -> Result<()> {
    let (memory, guest) = enter(&mut caller, "reply_simple")?;
    let text = memory.text(text, text_len)?;
    if text.contains(['\r', '\n']) {
        return Err(memory.misuse().into());
    }
    Ok(guest.reply(Piece::Simple(text))?)
}

fn reply_error(mut caller: Caller<'_, Guest>, text: u32, text_len: u32) -> Result<()> {
    let (memory, guest) = enter(&mut caller, "reply_error")?;
    let message = refusal::message(memory.read(text, text_len)?).ok_or_else(|| memory.misuse())?;
    Ok(guest.reply(Piece::Error(&message))?)
}

fn reply_integer(mut caller: Caller<'_, Guest>, number: i64) -> Result<()> {
    let (_, guest) = enter(&mut caller, "reply_integer")?;
    Ok(guest.reply(Piece::Integer(number))?)
}

fn reply_bulk(mut caller: Caller<'_, Guest>, bytes: u32, bytes_len: u32) -> Result<()> {
    let (memory, guest) = enter(&mut caller, "reply_bulk")?;
    Ok(guest.reply(Piece::Bulk(memory.read(bytes, bytes_len)?))?)
}

fn reply_null(mut caller: Caller<'_, Guest>) -> Result<()> {
    let (_, guest) = enter(&mut caller, "reply_null")?;
    Ok(guest.reply(Piece::Null)?)
}

fn reply_array(mut caller: Caller<'_, Guest>, replies: i32) -> Result<()> {
    let (memory, guest) = enter(&mut caller, "reply_array")?;
    Ok(guest.reply(Piece::Array(header(&memory, replies)?))?)
}

fn reply_map(mut caller: Caller<'_, Guest>, pairs: i32) -> Result<()> {
    let (memory, guest) = enter(&mut caller, "reply_map")?;
    Ok(guest.reply(Piece::Map(header(&memory, pairs)?))?)
}

fn reply_set(mut caller: Caller<'_, Guest>, replies: i32) -> Result<()> {
    let (memory, guest) = enter(&mut caller, "reply_set")?;
    Ok(guest.reply(Piece::Set(header(&memory, replies)?))?)
}

fn reply_double(mut caller: Caller<'_, Guest>, number: f64) -> Result<()> {
    let (_, guest) = enter(&mut caller, "reply_double")?;
    Ok(guest.reply(Piece::Double(number))?)
}

fn reply_boolean(mut caller: Caller<'_, Guest>, is_true: i32) -> Result<()> {
    let (_, guest) = enter(&mut caller, "reply_boolean")?;
    Ok(guest.reply(Piece::Boolean(is_true != 0))?)
}

fn reply_verbatim(mut caller: Caller<'_, Guest>, format: u32, format_len: u32, text: u32, text_len: u32) -> Result<()> {
    let (memory, guest) = enter(&mut caller, "reply_verbatim")?;
    let format = memory.text(format, format_len)?;
    let text = memory.text(text, text_len)?;
    if format.len() != 3 || !format.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(memory.misuse().into());
    }
    Ok(guest.reply(Piece::Verbatim { format, text })?)
}

fn fail(mut caller: Caller<'_, Guest>, text: u32, text_len: u32) -> Result<()> {
    let (memory, guest) = enter(&mut caller, "fail")?;
    guest.refuse(memory.read(text, text_len)?);
    Ok(())
}

fn panic(mut caller: Caller<'_, Guest>, text: u32, text_len: u32) -> Result<()> {
    let (memory, _) = enter(&mut caller, "panic")?;
    let text = refusal::line(memory.read(text, text_len)?, refusal::MESSAGE_BYTES_MAX);
    Err(Fault::Panic { text }.into())
}

fn now_millis(mut caller: Caller<'_, Guest>) -> Result<i64> {
    let (memory, guest) = enter(&mut caller, "now_millis")?;
    Ok(i64::try_from(guest.host.now_millis()).map_err(|_| memory.misuse())?)
}

fn random(mut caller: Caller<'_, Guest>) -> Result<i64> {
    let (_, guest) = enter(&mut caller, "random")?;
    Ok(guest.host.random().cast_signed())
}

fn fencing_token(mut caller: Caller<'_, Guest>) -> Result<i64> {
    let (_, guest) = enter(&mut caller, "fencing_token")?;
    Ok(guest.host.fencing_token().unwrap_or(0).cast_signed())
}

fn protocol(mut caller: Caller<'_, Guest>) -> Result<i32> {
    let (_, guest) = enter(&mut caller, "protocol")?;
    Ok(if guest.host.is_resp3() { 3 } else { 2 })
}

fn log(mut caller: Caller<'_, Guest>, level: i32, text: u32, text_len: u32) -> Result<()> {
    let (memory, guest) = enter(&mut caller, "log")?;
    let level = match level {
        0 => LogLevel::Debug,
        1 => LogLevel::Info,
        2 => LogLevel::Warn,
        3 => LogLevel::Error,
        _ => return Err(memory.misuse().into()),
    };
    guest.log(level, memory.read(text, text_len)?);
    Ok(())
}

/// Number of elements in a header.
fn header(memory: &GuestMemory<'_>, replies: i32) -> Result<usize, Fault> {
    usize::try_from(replies).map_err(|_| memory.misuse())
}

fn count(memory: &GuestMemory<'_>, count: usize) -> Result<i32, Fault> {
    i32::try_from(count).map_err(|_| memory.misuse())
}
