//! Searches in long strings, for which Luau would take very long without an interrupt.
//! Leaves to `redis.luau` which strings count as long.

use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};

/// Maximum product of the lengths of a text and of a set in its pattern, such as `[a-z]`. Luau reads the set again for each byte that
/// `*` or `+` matches, without an interrupt. This many steps take about a second.
const SET_STEPS_MAX: usize = 1 << 30;

/// Creates the table of the functions.
pub(crate) fn table(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    table.set("find", lua.create_function(find)?)?;
    table.set("check_pattern", lua.create_function(check_pattern)?)?;
    Ok(table)
}

/// Does what `string.find` does without a pattern, in linear time. Luau compares all of the needle at each position.
fn find(_: &Lua, (text, needle, from): (LuaString, LuaString, Option<f64>)) -> Result<MultiValue> {
    let (text, needle, from) = (text.as_bytes(), needle.as_bytes(), from.unwrap_or(1.0).trunc());
    let skipped = if from < 0.0 {
        text.len() as f64 + from
    } else {
        from - 1.0
    };
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    let skipped = skipped as usize;
    let found = text.get(skipped..).and_then(|rest| memchr::memmem::find(rest, &needle));
    let position = |offset: usize| Value::Number((skipped + offset) as f64);
    Ok(MultiValue::from(match found {
        Some(start) => vec![position(start + 1), position(start + needle.len())],
        None => vec![Value::Nil],
    }))
}

/// Fails if a set in the pattern is too long for this text.
fn check_pattern(_: &Lua, (text, pattern): (LuaString, LuaString)) -> Result<()> {
    let (text_bytes, set_bytes) = (text.as_bytes().len(), longest_set(&pattern.as_bytes()));
    if text_bytes.saturating_mul(set_bytes) > SET_STEPS_MAX {
        let reason =
            format!("pattern too complex: a set of {set_bytes} bytes is too long for a text of {text_bytes} bytes");
        return Err(Error::runtime(reason));
    }
    Ok(())
}

/// Returns the length of the longest set in a pattern, with its brackets.
fn longest_set(mut pattern: &[u8]) -> usize {
    let mut longest = 0;
    loop {
        pattern = match pattern {
            [] => return longest,
            [b'[', set @ ..] => {
                let rest = after_set(set.strip_prefix(b"^").unwrap_or(set));
                longest = longest.max(pattern.len() - rest.len());
                rest
            }
            [b'%', b'b', _, _, rest @ ..] | [b'%', _, rest @ ..] | [_, rest @ ..] => rest,
        };
    }
}

/// Returns what follows the end of a set. Its first byte is a member, even if it is `]`.
fn after_set(mut set: &[u8]) -> &[u8] {
    while let [b'%', _, rest @ ..] | [_, rest @ ..] = set {
        set = rest;
        if let Some(after) = set.strip_prefix(b"]") {
            return after;
        }
    }
    set
}
