//! Compilation of code that nobody trusts.
//! Guarantees that no code overflows a stack, and that the compiler's memory is limited. The limit of the interpreter doesn't count it.

use std::thread;

use mlua::chunk::{ChunkMode, Compiler};
use mlua::{Error, Function, Lua};

/// Maximum length of code, in bytes. The compiler needs up to 300 times as much memory.
pub(crate) const CODE_BYTES_MAX: usize = 1 << 20;

/// Stack that the compiler may need for each byte of code. It recurses over the syntax tree, and `((a.a.a).a.a)` adds a level with every
/// second byte. The parser limits each of these chains, but not their sum.
const STACK_BYTES_PER_BYTE: usize = 1 << 10;

/// Stack that the parser and the compiler need besides, in bytes.
const STACK_BYTES_MIN: usize = 4 << 20;

/// Maximum length of code that is compiled on the caller's stack, in bytes. Longer code gets a thread with a stack of its own.
const SHORT_CODE_BYTES_MAX: usize = 1 << 10;

/// Character that is text in strings and comments, as `@` is, and a syntax error everywhere else.
const NO_ATTRIBUTE: u8 = 1;

/// Compiles code. `source` is its name in errors, after one character as in Lua.
pub(crate) fn compile(lua: &Lua, source: &str, code: &[u8]) -> mlua::Result<Function> {
    let bytecode = match code.len() {
        ..=SHORT_CODE_BYTES_MAX => to_bytecode(code),
        bytes @ ..=CODE_BYTES_MAX => thread::scope(|scope| {
            let builder = thread::Builder::new().name("compiler".to_owned());
            let builder = builder.stack_size(STACK_BYTES_MIN + bytes * STACK_BYTES_PER_BYTE);
            let compiling = builder.spawn_scoped(scope, || to_bytecode(code));
            let compiling = compiling.map_err(|error| format!(" the compiler could not be started: {error}"))?;
            compiling
                .join()
                .unwrap_or_else(|_| Err(" the compiler failed".to_owned()))
        }),
        _ => Err(format!(" the code is longer than {CODE_BYTES_MAX} bytes")),
    };
    let bytecode =
        bytecode.map_err(|message| Error::runtime(format!("{}:{message}", source.get(1..).unwrap_or_default())))?;
    lua.load(bytecode)
        .set_name(source)
        .set_mode(ChunkMode::Binary)
        .into_function()
}

/// Compiles code that has no attributes. An error begins with its line.
///
/// `@native` would turn on optimization and the analysis of types, whose stack has no limit. To find attributes, the code is first compiled
/// with another character for each `@`. A lexer of our own could disagree with Luau's about the end of a string.
fn to_bytecode(code: &[u8]) -> Result<Vec<u8>, String> {
    if code.contains(&b'@') {
        let replace = |byte: &u8| if *byte == b'@' { NO_ATTRIBUTE } else { *byte };
        let replaced: Vec<u8> = code.iter().map(replace).collect();
        run_compiler(&replaced).map_err(|message| message.replace(char::from(NO_ATTRIBUTE), "@"))?;
    }
    run_compiler(code)
}

/// Compiles without optimization: folded constants could take a thousand times as much memory as their code.
fn run_compiler(code: &[u8]) -> Result<Vec<u8>, String> {
    // A comment before the first statement could turn optimization on.
    let compiled = Compiler::new()
        .set_optimization_level(0)
        .compile([b"do end ", code].concat());
    compiled.map_err(|error| {
        let Error::SyntaxError { message, .. } = error else {
            return format!(" {error}");
        };
        message
    })
}
