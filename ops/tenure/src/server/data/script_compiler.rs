//! `tenure script-compiler`: compiles Lua in a process of its own, one script after the other. Data nodes run it; it is not meant for people.
//! Limits are set before any code is read. So whatever code makes the compiler do, only this process is affected.
//!
//! Its stdout is a socket, on which it reads a [`Frame`] with code and writes one with the result. It ends when its stdin is closed, even
//! while it compiles. Leaves to the node the limit on time.

use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::Instant;
use std::{process, thread};

use anyhow::Context;
use rustix::process::Resource;
use tenure_scripts::{CompileError, CompileInProcess, Compiler};

use crate::failure::{DEFECT, Failure, OrHint};
use crate::server::confine::confine;

/// Maximum stack of the process. The compiler recurses over the syntax tree, which can be about 12,000 levels deep.
const STACK_BYTES_MAX: u64 = 16 << 20;

/// Maximum length of the content of a frame. Bytecode can be ten times as long as its code.
const FRAME_BYTES_MAX: u32 = 128 << 20;

/// Message between a node and its compiler: a byte for the kind, the length of the content in 4 bytes, and the content.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame {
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
    pub(crate) fn read(from: &mut impl Read) -> io::Result<Self> {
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

    pub(crate) fn write(&self, to: &mut impl Write) -> io::Result<()> {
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

pub(crate) fn run(memory_bytes: u64) -> Result<(), Failure> {
    let prepared = prepare(memory_bytes).context("could not limit this process");
    let mut socket = prepared.or_hint(DEFECT)?;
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
    Ok(())
}

/// Takes all that the process needs, and returns its socket. Afterwards it can't open files or sockets.
fn prepare(memory_bytes: u64) -> io::Result<UnixStream> {
    let socket = io::stdout().as_fd().try_clone_to_owned()?;
    // A signal for the death of the parent would come when the node's thread ends that has started this process.
    thread::Builder::new().spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        process::exit(0);
    })?;
    confine(&[
        (Resource::Data, memory_bytes),
        (Resource::Stack, STACK_BYTES_MAX),
        (Resource::Nofile, 0),
    ])?;
    Ok(socket.into())
}
