//! Parts of the manifest. The name, the version and the description of the plugin are those of the crate that is compiled.

use std::env;

use proc_macro::Literal;

/// Maximum length of a text in a manifest, in bytes.
const TEXT_BYTES_MAX: usize = 256;

/// The highest limit that a node grants. An instance counts only with the memory that it has asked for.
const MEMORY_BYTES: u64 = 16 << 20;

/// Returns the name of the plugin.
pub(crate) fn name() -> String {
    env::var("CARGO_CRATE_NAME").unwrap_or_default()
}

/// Returns a part as a literal of bytes. `fields`: JSON. `description`: that of the package if it is empty.
pub(crate) fn part(description: &str, fields: &str) -> Literal {
    let variable = |name| text(&env::var(name).unwrap_or_default());
    let (name, version) = (text(&name()), variable("CARGO_PKG_VERSION"));
    let description = match description {
        "" => variable("CARGO_PKG_DESCRIPTION"),
        own => text(own),
    };
    let limits = format!(r#""limits":{{"memory_bytes":{MEMORY_BYTES}}}"#);
    let json = format!(r#"{{"name":{name},"version":{version},"description":{description},{limits},{fields}}}"#);
    Literal::byte_string(json.as_bytes())
}

/// Returns a string of JSON that a manifest accepts: one line, which is cut off if it is too long.
pub(crate) fn text(text: &str) -> String {
    let line = text.trim().replace(char::is_control, " ");
    let line = &line[..line.floor_char_boundary(TEXT_BYTES_MAX)];
    format!("\"{}\"", line.replace('\\', "\\\\").replace('"', "\\\""))
}
