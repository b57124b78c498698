//! Boundary to the node: the functions of `tenure_command_1_1`, and the exports of a module.
//! The only file of Tenure that contains `unsafe`, and only when it is compiled to WebAssembly. No address leaves it: each comes from a
//! slice, with the length of that slice. Outside of WebAssembly the functions panic.

use std::sync::Once;

/// Declares the functions of the node. They can be `safe`, because it checks each address, and this file passes only valid ones.
macro_rules! imports {
    ($(fn $name:ident($($parameter:ident: $type:ty),*) $(-> $result:ty)?;)*) => {
        #[cfg(target_arch = "wasm32")]
        #[link(wasm_import_module = "tenure_command_1_1")]
        unsafe extern "C" {
            $(pub(super) safe fn $name($($parameter: $type),*) $(-> $result)?;)*
        }

        $(
            #[cfg(not(target_arch = "wasm32"))]
            pub(super) fn $name($(_: $type),*) $(-> $result)? {
                unreachable!("this function needs a node: run the command through tenure_sdk::testing::Shard")
            }
        )*
    };
}

mod node {
    imports! {
        fn arg_count() -> usize;
        fn arg_len(index: usize) -> usize;
        fn arg_read(index: usize, at: *mut u8, capacity: usize) -> usize;
        fn call(list: *const super::Bytes, count: usize) -> i32;
        fn get(key: *const u8, key_len: usize) -> i32;
        fn set(key: *const u8, key_len: usize, value: *const u8, value_len: usize, expires_at: i64) -> i32;
        fn result_len() -> usize;
        fn result_read(offset: usize, at: *mut u8, capacity: usize) -> usize;
        fn reply_simple(text: *const u8, len: usize);
        fn reply_error(text: *const u8, len: usize);
        fn reply_integer(number: i64);
        fn reply_bulk(bytes: *const u8, len: usize);
        fn reply_null();
        fn reply_array(replies: usize);
        fn reply_map(pairs: usize);
        fn reply_set(replies: usize);
        fn reply_double(number: f64);
        fn reply_boolean(yes: i32);
        fn fail(text: *const u8, len: usize);
        fn panic(text: *const u8, len: usize);
        fn now_millis() -> u64;
        fn random() -> u64;
        fn fencing_token() -> u64;
        fn protocol() -> u8;
        fn log(level: i32, text: *const u8, len: usize);
    }
}

/// Entry in the list of a native command's arguments.
#[repr(C)]
struct Bytes {
    at: *const u8,
    len: usize,
}

/// Piece of a reply. A header is followed by as many replies as it says.
pub(crate) enum Piece<'a> {
    Status(&'a str),
    Error(&'a str),
    Integer(i64),
    Bytes(&'a [u8]),
    Null,
    Array(usize),
    Map(usize),
    Set(usize),
    Double(f64),
    Boolean(bool),
}

/// Level of a line in the log.
#[derive(Debug, Clone, Copy)]
pub enum Level {
    /// Written by `dbg!`.
    Debug = 0,
    /// Written by `println!`.
    Info = 1,
    /// Written by `eprintln!`.
    Warn = 2,
}

/// Returns the arguments of the command, including its name. Refuses a request that would exceed the limits of a call: that would be a fault,
/// whose message doesn't tell the client what to change.
pub(crate) fn arguments() -> Result<Vec<Vec<u8>>, &'static str> {
    const TOO_LARGE: &str = "ERR a command of a plugin can have at most 30000 arguments, and 4 MiB";
    let (count, mut bytes_left) = (node::arg_count(), 4_usize << 20);
    if count > 30_000 {
        return Err(TOO_LARGE);
    }
    let mut arguments = Vec::with_capacity(count);
    for index in 0..count {
        let len = node::arg_len(index);
        bytes_left = bytes_left.checked_sub(len).ok_or(TOO_LARGE)?;
        let mut bytes = vec![0; len];
        node::arg_read(index, bytes.as_mut_ptr(), bytes.len());
        arguments.push(bytes);
    }
    Ok(arguments)
}

/// Runs a native command, and returns its reply or its error in RESP3.
pub(crate) fn call(args: &[Vec<u8>]) -> Vec<u8> {
    let entry = |arg: &Vec<u8>| Bytes {
        at: arg.as_ptr(),
        len: arg.len(),
    };
    let list = Vec::from_iter(args.iter().map(entry));
    node::call(list.as_ptr(), list.len());
    result()
}

pub(crate) fn get(key: &[u8]) -> Result<Option<Vec<u8>>, String> {
    match node::get(key.as_ptr(), key.len()) {
        0 => Ok(Some(result())),
        1 => Ok(None),
        _ => Err(error()),
    }
}

/// Sets a string. `expires_at` is in milliseconds since 1970, and 0 for never.
pub(crate) fn set(key: &[u8], value: &[u8], expires_at: i64) -> Result<(), String> {
    match node::set(key.as_ptr(), key.len(), value.as_ptr(), value.len(), expires_at) {
        0 => Ok(()),
        _ => Err(error()),
    }
}

fn result() -> Vec<u8> {
    let mut bytes = vec![0; node::result_len()];
    node::result_read(0, bytes.as_mut_ptr(), bytes.len());
    bytes
}

fn error() -> String {
    String::from_utf8_lossy(&result()).into_owned()
}

pub(crate) fn reply(piece: Piece<'_>) {
    match piece {
        Piece::Status(text) => node::reply_simple(text.as_ptr(), text.len()),
        Piece::Error(text) => node::reply_error(text.as_ptr(), text.len()),
        Piece::Integer(number) => node::reply_integer(number),
        Piece::Bytes(bytes) => node::reply_bulk(bytes.as_ptr(), bytes.len()),
        Piece::Null => node::reply_null(),
        Piece::Array(replies) => node::reply_array(replies),
        Piece::Map(pairs) => node::reply_map(pairs),
        Piece::Set(replies) => node::reply_set(replies),
        Piece::Double(number) => node::reply_double(number),
        Piece::Boolean(yes) => node::reply_boolean(yes.into()),
    }
}

pub(crate) fn fail(text: &str) {
    node::fail(text.as_ptr(), text.len());
}

pub(crate) fn now_millis() -> u64 {
    node::now_millis()
}

pub(crate) fn random() -> u64 {
    node::random()
}

pub(crate) fn fencing_token() -> u64 {
    node::fencing_token()
}

pub(crate) fn protocol() -> u8 {
    node::protocol()
}

/// Writes a line to the log of the plugin. Outside of WebAssembly, which is in a test, it prints the line.
pub fn log(level: Level, text: &str) {
    if cfg!(target_arch = "wasm32") {
        node::log(level as i32, text.as_ptr(), text.len());
    } else {
        std::println!("{text}");
    }
}

/// Makes panics end the call with their line and their message. Otherwise the node would see only a trap.
pub fn report_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        std::panic::set_hook(Box::new(|panic| {
            let (file, line) = panic.location().map_or(("", 0), |at| (at.file(), at.line()));
            let text = format!("{file}:{line}: {}", panic.payload_as_str().unwrap_or_default());
            node::panic(text.as_ptr(), text.len());
        }));
    });
}

/// Adds a part to the manifest, and exports functions under these names. The linker joins the parts.
#[doc(hidden)]
#[macro_export]
macro_rules! export {
    ($manifest:literal $(, $name:literal => fn $function:ident($($parameter:ty)?) -> $result:ty $body:block)+) => {
        #[allow(dead_code, reason = "the node uses them")]
        const _: () = {
            #[cfg_attr(target_arch = "wasm32", unsafe(link_section = "tenure_manifest"))]
            static __TENURE_MANIFEST: [u8; $manifest.len()] = *$manifest;
            $(
                #[cfg_attr(target_arch = "wasm32", unsafe(export_name = $name))]
                extern "C" fn $function($(_: $parameter)?) -> $result $body
            )+
        };
    };
}
