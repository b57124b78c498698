//! Tokens of Lua 5.1 (Reference Manual, section 2.1).
//! Guarantees that a token is written in printable ASCII, in a form that all versions of Lua read alike.

use std::fmt::Write;

use super::SyntaxError;

const KEYWORDS: [&str; 21] = [
    "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local", "nil", "not", "or",
    "repeat", "return", "then", "true", "until", "while",
];

/// Operators and punctuation, each before its prefixes.
const OPERATORS: [&str; 26] = [
    "(", ")", ",", "...", "..", ".", "==", "=", "[", "]", "{", "}", "~=", "<=", "<", ">=", ">", "+", "-", "*", "/",
    "%", "^", "#", ";", ":",
];

/// Maximum length of the token in an error, in bytes.
const NEAR_BYTES_MAX: usize = 200;

/// Token. Numbers and strings have their value, and their text in the code.
#[derive(Debug, PartialEq)]
pub(super) enum Token<'c> {
    /// Keyword, operator or punctuation.
    Symbol(&'c str),
    Name(&'c str),
    Number(f64, &'c [u8]),
    String(Vec<u8>, &'c [u8]),
    /// Byte that begins no token.
    Invalid(u8),
    End,
}

impl Token<'_> {
    /// Writes the token as code.
    pub(super) fn write_to(&self, output: &mut String) {
        // Writing to a string can't fail.
        match self {
            Self::Symbol(text) | Self::Name(text) => output.push_str(text),
            Self::Number(number, _) if number.is_infinite() => output.push_str("1e999"),
            Self::Number(number, _) => _ = write!(output, "{number:?}"),
            Self::String(bytes, _) => {
                output.push('"');
                for &byte in bytes {
                    if matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\') {
                        output.push(char::from(byte));
                    } else {
                        _ = write!(output, "\\{byte:03}");
                    }
                }
                output.push('"');
            }
            // No rule of the grammar consumes these.
            Self::Invalid(_) | Self::End => {}
        }
    }

    /// Returns the text that names the token in an error.
    pub(super) fn text(&self) -> Vec<u8> {
        match self {
            Self::Symbol(text) | Self::Name(text) => text.as_bytes().to_vec(),
            Self::Number(_, text) | Self::String(_, text) => text.to_vec(),
            Self::Invalid(byte) if byte.is_ascii_control() => format!("char({byte})").into_bytes(),
            Self::Invalid(byte) => vec![*byte],
            Self::End => b"<eof>".to_vec(),
        }
    }
}

/// Reader of tokens.
pub(super) struct Lexer<'c> {
    /// Code from the start of the current token on.
    token: &'c [u8],
    /// Code that was not read yet.
    rest: &'c [u8],
    line: usize,
}

impl<'c> Lexer<'c> {
    pub(super) fn new(code: &'c [u8]) -> Self {
        let (token, rest) = (code, code);
        Self { token, rest, line: 1 }
    }

    /// Returns the line on which the last token ends. The first is 1.
    pub(super) fn line(&self) -> usize {
        self.line
    }

    /// Reads a token.
    pub(super) fn next(&mut self) -> Result<Token<'c>, SyntaxError> {
        self.skip_space()?;
        self.token = self.rest;
        match *self.rest {
            [] => Ok(Token::End),
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => self.number(),
            [quote @ (b'"' | b'\''), ..] => self.quoted_string(quote),
            [b'[', b'[' | b'=', ..] => match self.long_bracket("string")? {
                Some(value) => Ok(Token::String(value, self.text())),
                None => Err(self.error("invalid long string delimiter", self.text())),
            },
            [first, ..] if is_in_name(first) => {
                let name = str::from_utf8(self.take_while(is_in_name)).unwrap_or_default();
                let keyword = KEYWORDS.into_iter().find(|keyword| *keyword == name);
                Ok(keyword.map_or(Token::Name(name), Token::Symbol))
            }
            [first, ..] => {
                let operator = OPERATORS.into_iter().find(|operator| self.accept(operator.as_bytes()));
                Ok(operator.map_or(Token::Invalid(first), Token::Symbol))
            }
        }
    }

    /// Returns an error at a token on the current line.
    pub(super) fn error(&self, message: &str, near: &[u8]) -> SyntaxError {
        let near = String::from_utf8_lossy(near.get(..NEAR_BYTES_MAX).unwrap_or(near));
        SyntaxError {
            line: self.line,
            message: format!("{message} near '{}'", near.replace(['\r', '\n'], " ")),
        }
    }

    /// Skips white space and comments.
    fn skip_space(&mut self) -> Result<(), SyntaxError> {
        loop {
            self.take_while(|byte| matches!(byte, b' ' | b'\t' | b'\x0b' | b'\x0c'));
            if self.accept(b"--") {
                if self.long_bracket("comment")?.is_none() {
                    self.take_while(|byte| !matches!(byte, b'\n' | b'\r'));
                }
            } else if !self.accept_line_break() {
                return Ok(());
            }
        }
    }

    fn number(&mut self) -> Result<Token<'c>, SyntaxError> {
        self.take_while(|byte| byte.is_ascii_digit() || byte == b'.');
        if self.accept(b"e") || self.accept(b"E") {
            _ = self.accept(b"+") || self.accept(b"-");
        }
        self.take_while(is_in_name);
        let text = String::from_utf8_lossy(self.text()).to_ascii_lowercase();
        let value = text.strip_prefix("0x").map_or_else(|| text.parse().ok(), hexadecimal);
        let value = value.ok_or_else(|| self.error("malformed number", self.text()))?;
        Ok(Token::Number(value, self.text()))
    }

    fn quoted_string(&mut self, quote: u8) -> Result<Token<'c>, SyntaxError> {
        self.take();
        let mut value = Vec::new();
        loop {
            let before = self.text();
            match self.take() {
                None => return Err(self.error("unfinished string", b"<eof>")),
                Some(b'\n' | b'\r') => return Err(self.error("unfinished string", before)),
                Some(b'\\') => {
                    let escaped = self.escaped().map(u8::try_from).transpose();
                    value.extend(escaped.map_err(|_| self.error("escape sequence too large", before))?);
                }
                Some(byte) if byte == quote => return Ok(Token::String(value, self.text())),
                Some(byte) => value.push(byte),
            }
        }
    }

    /// Reads what follows a backslash, and returns the code of its character. `None` at the end of the code.
    fn escaped(&mut self) -> Option<u16> {
        if self.accept_line_break() {
            return Some(b'\n'.into());
        }
        let count = self
            .rest
            .iter()
            .take(3)
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        if count > 0 {
            let digits = self.rest.split_off(..count)?.iter();
            return Some(digits.fold(0, |code, digit| 10 * code + u16::from(digit - b'0')));
        }
        Some(u16::from(match self.take()? {
            b'a' => 7,
            b'b' => 8,
            b't' => 9,
            b'n' => 10,
            b'v' => 11,
            b'f' => 12,
            b'r' => 13,
            other => other,
        }))
    }

    /// Reads a string or comment such as `[==[text]==]`, and returns its text. `None` if it has no opening bracket.
    fn long_bracket(&mut self, kind: &str) -> Result<Option<Vec<u8>>, SyntaxError> {
        if !self.accept(b"[") {
            return Ok(None);
        }
        let level = self.take_while(|byte| byte == b'=');
        if !self.accept(b"[") {
            return Ok(None);
        }
        self.accept_line_break();
        let (closer, mut value) = ([b"]", level, b"]"].concat(), Vec::new());
        while !self.accept(&closer) {
            let byte = if self.accept_line_break() {
                Some(b'\n')
            } else {
                self.take()
            };
            value.push(byte.ok_or_else(|| self.error(&format!("unfinished long {kind}"), b"<eof>"))?);
        }
        Ok(Some(value))
    }

    fn accept_line_break(&mut self) -> bool {
        let is_next = ["\r\n", "\n\r", "\n", "\r"]
            .iter()
            .any(|text| self.accept(text.as_bytes()));
        self.line += usize::from(is_next);
        is_next
    }

    /// Reads these bytes if they are next.
    fn accept(&mut self, bytes: &[u8]) -> bool {
        self.rest.strip_prefix(bytes).map(|rest| self.rest = rest).is_some()
    }

    fn take(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    fn take_while(&mut self, is_wanted: impl Fn(u8) -> bool) -> &'c [u8] {
        let count = self.rest.iter().take_while(|byte| is_wanted(**byte)).count();
        self.rest.split_off(..count).unwrap_or_default()
    }

    /// Returns the part of the current token that was read.
    fn text(&self) -> &'c [u8] {
        self.token.get(..self.token.len() - self.rest.len()).unwrap_or_default()
    }
}

fn is_in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

/// Returns the value of hexadecimal digits, which `p` and a binary exponent may follow.
pub(crate) fn hexadecimal(text: &str) -> Option<f64> {
    let (digits, exponent) = text.split_once('p').unwrap_or((text, "0"));
    let is_decimal = !exponent.is_empty() && exponent.bytes().all(|digit| digit.is_ascii_digit());
    let exponent = is_decimal.then(|| exponent.parse().unwrap_or(i32::MAX))?;
    if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    // Round only once. Of the digits that don't fit into 128 bits it only matters whether all are zero.
    let digits = digits.trim_start_matches('0');
    let (high, low) = digits.split_at(digits.len().min(32));
    let high = u128::from_str_radix(high, 16).unwrap_or(0) | u128::from(low.bytes().any(|digit| digit != b'0'));
    let value = high as f64 * 16f64.powi(low.len().try_into().unwrap_or(i32::MAX));
    // Zero times infinity is not a number.
    Some((value * 2f64.powi(exponent)).max(0.0))
}
