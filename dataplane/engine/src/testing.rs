//! Commands and replies as text, for tests. Replies look as `redis-cli` shows them in a terminal, nested with brackets.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use crate::{Protocol, Reply};

/// Splits a line into words. A word in double quotes may contain spaces, and the escapes `\n`, `\0`, `\\`, `\"` and `\xNN`.
pub fn words(line: &str) -> Vec<Vec<u8>> {
    let mut words = Vec::new();
    let mut bytes = line.bytes().peekable();
    while let Some(byte) = bytes.next() {
        match byte {
            b' ' => {}
            b'"' => {
                let mut word = Vec::new();
                while let Some(byte) = bytes.next().filter(|byte| *byte != b'"') {
                    let escaped = if byte == b'\\' { bytes.next().unwrap() } else { 0 };
                    word.push(match (byte, escaped) {
                        (b'\\', b'n') => b'\n',
                        (b'\\', b'0') => 0,
                        (b'\\', b'x') => {
                            let digits = [bytes.next().unwrap(), bytes.next().unwrap()];
                            u8::from_str_radix(std::str::from_utf8(&digits).unwrap(), 16).unwrap()
                        }
                        (b'\\', other) => other,
                        (byte, _) => byte,
                    });
                }
                words.push(word);
            }
            first => {
                let mut word = vec![first];
                while let Some(byte) = bytes.next_if(|byte| *byte != b' ') {
                    word.push(byte);
                }
                words.push(word);
            }
        }
    }
    words
}

/// Reply as text: `OK`, `(error) …`, `(integer) 1`, `"bytes"`, `(nil)`, `["a" "b"]`, `{"k" => "v"}`, `~["a"]`.
#[derive(Debug)]
pub struct TextReply {
    protocol: Protocol,
    done: String,
    open: Vec<Open>,
}

#[derive(Debug)]
struct Open {
    left: usize,
    close: &'static str,
    map: bool,
    first: bool,
}

impl TextReply {
    /// Starts a reply in this version of the protocol.
    pub fn new(protocol: Protocol) -> Self {
        Self {
            protocol,
            done: String::new(),
            open: Vec::new(),
        }
    }

    /// Returns the text. Panics if it is not exactly one reply.
    pub fn finish(self) -> String {
        assert!(self.open.is_empty(), "replies are missing after {}", self.done);
        self.done
    }

    fn put(&mut self, text: &str) {
        self.before();
        self.done.push_str(text);
        self.after();
    }

    fn before(&mut self) {
        if let Some(open) = self.open.last_mut() {
            if !open.first {
                let separator = if open.map && open.left % 2 == 1 { " => " } else { " " };
                self.done.push_str(separator);
            }
            open.first = false;
        } else {
            assert!(self.done.is_empty(), "a second reply after {}", self.done);
        }
    }

    fn after(&mut self) {
        while let Some(open) = self.open.last_mut() {
            open.left -= 1;
            if open.left > 0 {
                return;
            }
            self.done.push_str(open.close);
            self.open.pop();
        }
    }

    fn begin(&mut self, text: &str, close: &'static str, left: usize, map: bool) {
        self.before();
        self.done.push_str(text);
        if left == 0 {
            self.done.push_str(close);
            self.after();
        } else {
            self.open.push(Open {
                left,
                close,
                map,
                first: true,
            });
        }
    }
}

impl Reply for TextReply {
    fn protocol(&self) -> Protocol {
        self.protocol
    }
    fn simple(&mut self, text: &[u8]) {
        self.put(&String::from_utf8_lossy(text));
    }
    fn error(&mut self, text: &[u8]) {
        self.put(&format!("(error) {}", String::from_utf8_lossy(text)));
    }
    fn integer(&mut self, number: i64) {
        self.put(&format!("(integer) {number}"));
    }
    fn bulk(&mut self, bytes: &[u8]) {
        self.put(&format!("\"{}\"", bytes.escape_ascii()));
    }
    fn null(&mut self) {
        self.put("(nil)");
    }
    fn null_array(&mut self) {
        self.put("(nil array)");
    }
    fn array(&mut self, replies: usize) {
        self.begin("[", "]", replies, false);
    }
    fn map(&mut self, pairs: usize) {
        match self.protocol {
            Protocol::Resp2 => self.begin("[", "]", pairs * 2, false),
            Protocol::Resp3 => self.begin("{", "}", pairs * 2, true),
        }
    }
    fn set(&mut self, replies: usize) {
        let (open, close) = match self.protocol {
            Protocol::Resp2 => ("[", "]"),
            Protocol::Resp3 => ("~[", "]"),
        };
        self.begin(open, close, replies, false);
    }
    fn double(&mut self, number: f64) {
        self.put(&format!("(double) {number}"));
    }
    fn boolean(&mut self, yes: bool) {
        self.put(&format!("({yes})"));
    }
    fn verbatim(&mut self, _format: &str, text: &[u8]) {
        self.put(&String::from_utf8_lossy(text));
    }
}
