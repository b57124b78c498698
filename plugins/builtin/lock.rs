//! Locks that expire, with fencing tokens that never go back: LOCK.ACQUIRE and others.
//!
//! A holder can pause beyond its lease without noticing. So it sends its token with each write to the protected resource, which refuses a
//! token below the highest that it has seen (Burrows, OSDI 2006; Kleppmann, "How to do distributed locking", 2016).
//! The key holds `lock:TOKEN:HOLDER`. Tokens come from the log, so they don't depend on the key.

use std::num::NonZero;

use tenure_sdk::{Key, Result, call, command, fencing_token, now_millis};

/// Takes a lock for some milliseconds. Returns its token, or null if it is held. A holder that repeats the call keeps its token.
#[command(write, fast, complexity = "O(1)")]
fn acquire(key: Key<'_>, millis: NonZero<u64>, #[named] holder: Option<&[u8]>) -> Result<Option<u64>> {
    let holder = holder.unwrap_or_default();
    let token = match read(key)? {
        None => fencing_token()?,
        // The reply to its earlier call may have been lost.
        Some(lock) if !holder.is_empty() && lock.holder == holder => lock.token,
        Some(_) => return Ok(None),
    };
    let value = [format!("lock:{token}:").as_bytes(), holder].concat();
    key.set_until(value, now_millis().saturating_add(millis.get()))?;
    Ok(Some(token))
}

/// Lets a lock last for some milliseconds from now. Returns false if it no longer has this token.
#[command(write, allow_oom, fast, complexity = "O(1)")]
fn renew(key: Key<'_>, token: u64, millis: NonZero<u64>) -> Result<bool> {
    Ok(has_token(key, token)? && call(("PEXPIRE", key, millis))?)
}

/// Frees a lock. Returns false if it no longer has this token.
#[command(write, allow_oom, fast, complexity = "O(1)")]
fn release(key: Key<'_>, token: u64) -> Result<bool> {
    Ok(has_token(key, token)? && call(("DEL", key))?)
}

/// Returns the token of a lock, its holder, and the milliseconds that are left. Null if it is free.
#[command(fast, complexity = "O(1)")]
fn info(key: Key<'_>) -> Result<Option<(u64, Vec<u8>, i64)>> {
    let Some(lock) = read(key)? else { return Ok(None) };
    Ok(Some((lock.token, lock.holder, call(("PTTL", key))?)))
}

struct Lock {
    token: u64,
    /// Empty if the holder has given no name.
    holder: Vec<u8>,
}

fn has_token(key: Key<'_>, token: u64) -> Result<bool> {
    Ok(read(key)?.is_some_and(|lock| lock.token == token))
}

fn read(key: Key<'_>) -> Result<Option<Lock>> {
    let Some(bytes) = key.get::<Vec<u8>>()? else {
        return Ok(None);
    };
    let lock = bytes.strip_prefix(b"lock:").and_then(|rest| {
        let mut parts = rest.splitn(2, |byte| *byte == b':');
        let token = str::from_utf8(parts.next()?).ok()?.parse().ok()?;
        let holder = parts.next()?.to_vec();
        Some(Lock { token, holder })
    });
    Ok(Some(lock.ok_or("WRONGTYPE the key holds a string that is no lock")?))
}
