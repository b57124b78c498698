//! Messages between a node and a compiler process, and that process' side of the exchange.
//! Guarantees that a length from the other side is checked before memory is allocated for it.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Instant;

use super::{CompileError, CompileInProcess, Compiler};

/// Maximum length of the content of a frame. Bytecode can be ten times as long as its code.
const FRAME_BYTES_MAX: u32 = 128 << 20;

/// Message between a node and its compiler: a byte for the kind, the length of the content in 4 bytes, and the content.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Frame {
    /// Code to compile.
    Code(Vec<u8>),
    /// Result for valid code.
    Bytecode(Vec<u8>),
    /// Result for invalid code: the error.
    Invalid(String),
    /// Result for code whose bytecode is too long.
    TooComplex,
}

impl Frame {
    pub(super) fn read(from: &mut impl Read) -> io::Result<Self> {
        let mut header = [0; 5];
        from.read_exact(&mut header)?;
        let [kind, length @ ..] = header;
        let length = u32::from_le_bytes(length);
        if length > FRAME_BYTES_MAX {
            return Err(io::Error::other(format!("a frame has {length} bytes")));
        }
        let mut content = vec![0; length as usize];
        from.read_exact(&mut content)?;
        match kind {
            b'c' => Ok(Self::Code(content)),
            b'b' => Ok(Self::Bytecode(content)),
            b'i' => Ok(Self::Invalid(String::from_utf8_lossy(&content).into_owned())),
            b't' => Ok(Self::TooComplex),
            _ => Err(io::Error::other(format!("a frame has the unknown kind {kind}"))),
        }
    }

    pub(super) fn write(&self, to: &mut impl Write) -> io::Result<()> {
        let (kind, content): (u8, &[u8]) = match self {
            Self::Code(code) => (b'c', code),
            Self::Bytecode(bytecode) => (b'b', bytecode),
            Self::Invalid(message) => (b'i', message.as_bytes()),
            Self::TooComplex => (b't', &[]),
        };
        let length = u32::try_from(content.len()).map_err(io::Error::other)?;
        // A single write wakes the reader only once.
        to.write_all(&[&[kind][..], &length.to_le_bytes(), content].concat())
    }
}

/// Compiles in this process the code that a [`CompilerPool`](super::CompilerPool) sends, until the socket fails. The caller must have
/// limited the memory and the stack of the process.
pub fn serve_compilations(mut socket: UnixStream) {
    while let Ok(Frame::Code(code)) = Frame::read(&mut socket) {
        let result = match CompileInProcess.compile(&code, Instant::now()) {
            Ok(bytecode) if bytecode.len() <= FRAME_BYTES_MAX as usize => Frame::Bytecode(bytecode),
            Err(CompileError::Invalid { message }) => Frame::Invalid(message),
            Ok(_) | Err(_) => Frame::TooComplex,
        };
        if result.write(&mut socket).is_err() {
            break;
        }
    }
}
