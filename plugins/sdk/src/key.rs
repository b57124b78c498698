//! Keys of a command, and the fast way to the strings that they hold.

use std::fmt;
use std::ops::Deref;

use crate::{FromValue, Result, ToArgs, Value, host};

/// Parameter that names a key. A command can read and write only such keys, so that it works in a cluster of many shards.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key<'a>(pub(crate) &'a [u8]);

impl Key<'_> {
    /// Reads the string at this key, like `GET`. `None` if the key does not exist.
    pub fn get<T: FromValue>(self) -> Result<Option<T>> {
        host::get(self.0)?.map(Value::Bytes).map(T::from_value).transpose()
    }

    /// Sets the string at this key, and removes its expiry, like `SET`.
    pub fn set(self, value: impl ToArgs) -> Result {
        self.write(&value, 0)
    }

    /// Sets the string at this key, and lets it expire at a time in milliseconds since 1970, like `SET` with `PXAT`.
    pub fn set_until(self, value: impl ToArgs, expires_at_millis: u64) -> Result {
        let expires_at = i64::try_from(expires_at_millis).map_err(|_| "ERR invalid expire time")?;
        self.write(&value, expires_at.max(1))
    }

    fn write(self, value: &dyn ToArgs, expires_at: i64) -> Result {
        let mut args = Vec::with_capacity(1);
        value.to_args(&mut args);
        match args.as_slice() {
            [value] => Ok(host::set(self.0, value, expires_at)?),
            _ => Err("ERR a key can be set to only one text or number".into()),
        }
    }
}

impl Deref for Key<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.0
    }
}

impl fmt::Display for Key<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        String::from_utf8_lossy(self.0).fmt(f)
    }
}

impl fmt::Debug for Key<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key(\"{}\")", self.0.escape_ascii())
    }
}
