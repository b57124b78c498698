//! Attributes of the SDK. Each writes a part of the manifest and exports a function, so a plugin needs no list of its commands.
//! Reads tokens without `syn`, so that a new project builds without a network, and in seconds.

mod command;
mod manifest;
mod parameter;
mod policy;
mod tokens;

use proc_macro::TokenStream;

/// Makes a function a command. Its arity, its keys and its summary follow from the parameters and the doc comment.
///
/// | option | meaning |
/// |---|---|
/// | `name = "BOARD.ADD"` | Default: the names of the crate and of the function, with a dot between them |
/// | `write` | The command can write. It is refused when the memory is full. Default: it only reads, and also runs on replicas |
/// | `allow_oom` | With `write`: the command also runs when the memory is full, for example because it deletes |
/// | `fast`, `complexity = "O(1)"` | Shown by `COMMAND`. `fast` also puts it into the ACL category `@fast` |
///
/// | parameter | arguments |
/// |---|---|
/// | `key: Key` | a key. With `#[read]` before it, a user needs only the permission to read it |
/// | `name: &str` | a value. Also `String`, `&[u8]`, `Vec<u8>`, numbers, and all types with `FromArg` |
/// | `count: Option<u64>` | a value that can be left out, at the end |
/// | `items: Vec<&str>` | the rest, at least one. Also `Vec<Key>`, and `Vec<(Key, u64)>` for pairs. `Option<Vec<_>>` can be empty |
/// | `nx: bool` | the word `NX` |
/// | `#[named] limit: Option<u64>` | `LIMIT 5`. Without `Option`, it is required. A `Vec` takes the rest |
///
/// Words and named parameters come after the others. A client can send them in any order and any case.
#[proc_macro_attribute]
pub fn command(options: TokenStream, function: TokenStream) -> TokenStream {
    let generated = command::generate(options, function.clone());
    let mut output = parameter::without_attributes(function);
    output.extend(tokens::code_or_error(generated));
    output
}

/// Makes an implementation of `Scorer` or `Queue` the eviction policy of this crate. Its doc comment describes the plugin.
#[proc_macro_attribute]
pub fn policy(options: TokenStream, mut implementation: TokenStream) -> TokenStream {
    let generated = policy::generate(options, implementation.clone());
    implementation.extend(tokens::code_or_error(generated));
    implementation
}

/// Runs a function without parameters when an instance of the plugin starts, for example to fill a `LazyLock`. It has 50 ms, where a command has
/// 10 ms, but no data, no time and no log. A plugin has at most one.
#[proc_macro_attribute]
pub fn start(_options: TokenStream, mut function: TokenStream) -> TokenStream {
    let name = function
        .clone()
        .into_iter()
        .skip_while(|token| !tokens::is(token, "fn"))
        .nth(1);
    function.extend(tokens::code_or_error(match name {
        Some(name) => Ok(format!(
            r#"::tenure_sdk::export!(b"", "_initialize" => fn __tenure_start() -> () {{ ::tenure_sdk::generated::report_panics(); {name}() }});"#
        )),
        None => tokens::error(None, "#[start] belongs before a function"),
    }));
    function
}
