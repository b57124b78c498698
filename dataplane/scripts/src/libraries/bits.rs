//! `bit`: operations on 32 bits, as in LuaBitOp.
//! An argument is rounded to an integer, of which the lowest 32 bits count. A result is a signed number.

use mlua::{Function, Lua, Result, Table, Variadic};

/// Creates the table of the library's functions.
pub(crate) fn table(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    table.set("tobit", unary(lua, |bits| bits)?)?;
    table.set("bnot", unary(lua, |bits| !bits)?)?;
    table.set("bswap", unary(lua, u32::swap_bytes)?)?;
    table.set("band", fold(lua, |a, b| a & b)?)?;
    table.set("bor", fold(lua, |a, b| a | b)?)?;
    table.set("bxor", fold(lua, |a, b| a ^ b)?)?;
    table.set("lshift", shift(lua, u32::wrapping_shl)?)?;
    table.set("rshift", shift(lua, u32::wrapping_shr)?)?;
    let arithmetic = |bits: u32, by| bits.cast_signed().wrapping_shr(by).cast_unsigned();
    table.set("arshift", shift(lua, arithmetic)?)?;
    table.set("rol", shift(lua, u32::rotate_left)?)?;
    table.set("ror", shift(lua, u32::rotate_right)?)?;
    table.set(
        "tohex",
        lua.create_function(|_, (number, digits)| Ok(to_hex(number, digits)))?,
    )?;
    Ok(table)
}

fn unary(lua: &Lua, operation: fn(u32) -> u32) -> Result<Function> {
    lua.create_function(move |_, number| Ok(operation(bits(number)).cast_signed()))
}

fn fold(lua: &Lua, operation: fn(u32, u32) -> u32) -> Result<Function> {
    lua.create_function(move |_, (first, others): (f64, Variadic<f64>)| {
        Ok(others
            .iter()
            .map(|number| bits(*number))
            .fold(bits(first), operation)
            .cast_signed())
    })
}

/// The operation must use only the lowest 5 bits of the second number.
fn shift(lua: &Lua, operation: fn(u32, u32) -> u32) -> Result<Function> {
    lua.create_function(move |_, (number, by)| Ok(operation(bits(number), bits(by)).cast_signed()))
}

/// Returns the lowest digits, 8 unless told otherwise. A negative number of digits stands for capital letters.
fn to_hex(number: f64, digits: Option<f64>) -> String {
    let digits = digits.map_or(8, |digits| bits(digits).cast_signed());
    let text = match digits < 0 {
        true => format!("{:08X}", bits(number)),
        false => format!("{:08x}", bits(number)),
    };
    text[8 - digits.unsigned_abs().min(8) as usize..].to_owned()
}

fn bits(number: f64) -> u32 {
    // A sum of this size has no fraction, and ends with the bits of the integer.
    const SHIFT: f64 = 6_755_399_441_055_744.0;
    let [a, b, c, d, ..] = (number + SHIFT).to_bits().to_le_bytes();
    u32::from_le_bytes([a, b, c, d])
}
