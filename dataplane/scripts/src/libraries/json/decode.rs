//! `cjson.decode`. As in Redis, a zero byte outside of a string ends the text, and an error names the position of its cause.

use std::borrow::Cow;

use mlua::{Error, Lua, Result, Table, Value};

use super::{ESCAPES, ON, Options};
use crate::libraries::{DEPTH_MAX, Interrupts};
use crate::syntax::hexadecimal;

pub(super) fn decode(lua: &Lua, options: Options, array_metatable: &Table, text: &[u8]) -> Result<Value> {
    if text.len() >= 2 && text[..2].contains(&0) {
        return Err(Error::runtime("JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut decoder = Decoder {
        lua,
        options,
        interrupts: Interrupts::new(lua),
        array_metatable,
        text,
        start: 0,
        at: 0,
        depth: 0,
    };
    let token = decoder.next("value")?;
    let value = decoder.value(token)?;
    match decoder.next("the end")? {
        Token::Mark(0) => Ok(value),
        token @ (Token::Mark(_) | Token::Value(_)) => Err(decoder.unexpected("the end", &token)),
    }
}

struct Decoder<'a> {
    lua: &'a Lua,
    options: Options,
    interrupts: Interrupts,
    /// Metatable of arrays, if they are marked.
    array_metatable: &'a Table,
    text: &'a [u8],
    /// Position of the last token.
    start: usize,
    /// Position of the next byte.
    at: usize,
    /// Number of objects and arrays that contain the next token.
    depth: i32,
}

enum Token {
    /// One of `{}[]:,`, or zero for the end.
    Mark(u8),
    Value(Value),
}

impl<'a> Decoder<'a> {
    /// Returns the value that begins with a token.
    fn value(&mut self, token: Token) -> Result<Value> {
        self.interrupts.poll()?;
        match token {
            Token::Value(value) => Ok(value),
            Token::Mark(b'{') => self.table(b'}', "object key string", "comma or object end"),
            Token::Mark(b'[') => self.table(b']', "value", "comma or array end"),
            Token::Mark(_) => Err(self.unexpected("value", &token)),
        }
    }

    /// Reads an object or an array. `first` and `last` name the tokens expected at the beginning and at the end of an element.
    fn table(&mut self, end: u8, first: &str, last: &str) -> Result<Value> {
        self.depth += 1;
        if self.depth > self.options.decode_max_depth.min(DEPTH_MAX) {
            let reason = format!(
                "Found too many nested data structures ({}) at character {}",
                self.depth, self.at
            );
            return Err(Error::runtime(reason));
        }
        let table = self.lua.create_table()?;
        if end == b']' && self.options.mark_arrays == ON {
            table.set_metatable(Some(self.array_metatable.clone()))?;
        }
        let mut token = self.next(first)?;
        let mut index = 0;
        while !matches!(token, Token::Mark(mark) if mark == end && index == 0) {
            index += 1;
            let mut key = Value::Number(index.into());
            if end == b'}' {
                let Token::Value(name @ Value::String(_)) = token else {
                    return Err(self.unexpected(first, &token));
                };
                key = name;
                token = self.next("colon")?;
                if !matches!(token, Token::Mark(b':')) {
                    return Err(self.unexpected("colon", &token));
                }
                token = self.next("value")?;
            }
            table.raw_set(key, self.value(token)?)?;
            match self.next(last)? {
                Token::Mark(b',') => token = self.next(first)?,
                Token::Mark(mark) if mark == end => break,
                token @ (Token::Mark(_) | Token::Value(_)) => return Err(self.unexpected(last, &token)),
            }
        }
        self.depth -= 1;
        Ok(Value::Table(table))
    }

    /// Reads a token. `expected` is for errors.
    fn next(&mut self, expected: &str) -> Result<Token> {
        let spaces = self.text[self.at..]
            .iter()
            .take_while(|byte| b" \t\n\r".contains(byte))
            .count();
        self.at += spaces;
        self.start = self.at;
        let value = match self.text.get(self.at).copied().unwrap_or(0) {
            0 => return Ok(Token::Mark(0)),
            mark @ (b'{' | b'}' | b'[' | b']' | b':' | b',') => {
                self.at += 1;
                return Ok(Token::Mark(mark));
            }
            b'"' => match self.string() {
                Ok(text) => Ok(Value::String(self.lua.create_string(text)?)),
                Err(problem) => Err(problem),
            },
            first => self.word(first),
        };
        value
            .map(Token::Value)
            .map_err(|problem| found(expected, problem, self.at))
    }

    /// Reads a word or a number.
    fn word(&mut self, first: u8) -> std::result::Result<Value, &'static str> {
        let rest = &self.text[self.at..];
        let length = rest
            .iter()
            .take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte))
            .count();
        let word = &rest[..length];
        let is_strict = self.options.read_invalid != ON;
        let is_invalid = match word.strip_prefix(b"-").unwrap_or(word) {
            [b'0', second, ..] => second.is_ascii_digit() || second.eq_ignore_ascii_case(&b'x'),
            [first, ..] => *first == b'+' || first.is_ascii_alphabetic(),
            [] => false,
        };
        let value = match word {
            b"true" => Value::Boolean(true),
            b"false" => Value::Boolean(false),
            b"null" => Value::NULL,
            _ => {
                let number = std::str::from_utf8(word).ok().and_then(number);
                let is_number = first == b'-' || first.is_ascii_digit() || (first == b'+' && !is_strict);
                let problem = if is_number { "invalid number" } else { "invalid token" };
                Value::Number(
                    number
                        .filter(|_| first != b'.' && !(is_strict && is_invalid))
                        .ok_or(problem)?,
                )
            }
        };
        self.at += length;
        Ok(value)
    }

    /// Reads a string. After an error, the position is that of its cause.
    fn string(&mut self) -> std::result::Result<Cow<'a, [u8]>, &'static str> {
        let mut text = Vec::new();
        self.at += 1;
        loop {
            let rest = &self.text[self.at..];
            let plain = rest.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | 0)).count();
            self.at += plain;
            if text.is_empty() && rest.get(plain) == Some(&b'"') {
                self.at += 1;
                return Ok(rest[..plain].into());
            }
            text.extend_from_slice(&rest[..plain]);
            match rest[plain..] {
                [b'"', ..] => {
                    self.at += 1;
                    return Ok(text.into());
                }
                [b'\\', b'u', ..] => {
                    let character = self.unicode().ok_or("invalid unicode escape code")?;
                    text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                    self.at += 6 * character.len_utf16();
                }
                [b'\\', ref letter @ ..] => {
                    let escape = ESCAPES.iter().find(|(escape, _)| letter.first() == Some(escape));
                    text.push(escape.ok_or("invalid escape code")?.1);
                    self.at += 2;
                }
                _ => return Err("unexpected end of string"),
            }
        }
    }

    /// Reads a character of one or two sequences such as `\u00e9`.
    fn unicode(&self) -> Option<char> {
        let unit = |index: usize| {
            let digits = self.text[self.at..].get(6 * index..)?.strip_prefix(b"\\u")?.get(..4)?;
            let digits = digits.iter().all(u8::is_ascii_hexdigit).then_some(digits)?;
            u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
        };
        char::decode_utf16((0..2).map_while(unit)).next()?.ok()
    }

    /// Returns the error for the last token.
    fn unexpected(&self, expected: &str, token: &Token) -> Error {
        let name = match token {
            Token::Mark(b'{') => "T_OBJ_BEGIN",
            Token::Mark(b'}') => "T_OBJ_END",
            Token::Mark(b'[') => "T_ARR_BEGIN",
            Token::Mark(b']') => "T_ARR_END",
            Token::Mark(b':') => "T_COLON",
            Token::Mark(b',') => "T_COMMA",
            Token::Mark(_) => "T_END",
            Token::Value(Value::String(_)) => "T_STRING",
            Token::Value(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Value(Value::Number(_)) => "T_NUMBER",
            Token::Value(_) => "T_NULL",
        };
        found(expected, name, self.start)
    }
}

/// Reads a decimal or hexadecimal number.
fn number(word: &str) -> Option<f64> {
    word.parse().ok().or_else(|| {
        let digits = word.strip_prefix(['-', '+']).unwrap_or(word).to_ascii_lowercase();
        let magnitude = hexadecimal(digits.strip_prefix("0x")?)?;
        Some(if word.starts_with('-') { -magnitude } else { magnitude })
    })
}

fn found(expected: &str, found: &str, at: usize) -> Error {
    Error::runtime(format!("Expected {expected} but found {found} at character {}", at + 1))
}
