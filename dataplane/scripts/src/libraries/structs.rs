//! `struct`

/// Creates the table of the library's functions.
pub(crate) fn table(lua: &mlua::Lua) -> mlua::Result<mlua::Table> {
    lua.create_table()
}
