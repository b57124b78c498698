//! Credit: the bytes that an owner may still append.
//! It is a limit for a counter that never decreases. So a lost, repeated or late grant does no harm.

/// Limit for the `appended_bytes` of a stream, up to which its owner may append. Granted credit is never revoked: the owner uses the
/// highest limit that it has received, even if a new leader, which doesn't know of it, returns a lower one. It only gives credit up
/// itself, while its writes would hang.
///
/// An owner executes a write only while it has credit left. A single turn may exceed the credit, and no verdict depends on it.
/// Only the appends of a tenant that is far beyond its quota may be answered as `Busy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, serde::Serialize, serde::Deserialize)]
pub struct Credit {
    limit_bytes: u64,
}

impl Credit {
    /// Zero credit: the value before the first answer.
    pub const NONE: Self = Self { limit_bytes: 0 };

    /// Credit until the `appended_bytes` of the stream reach `limit_bytes`.
    pub const fn up_to(limit_bytes: u64) -> Self {
        Self { limit_bytes }
    }

    /// Returns the limit, for encodings.
    pub const fn limit_bytes(self) -> u64 {
        self.limit_bytes
    }

    /// Combines two grants, which may arrive in any order. Returns the higher one.
    pub fn or(self, other: Self) -> Self {
        self.max(other)
    }

    /// Remaining bytes, where `appended_bytes` includes appends in flight. Zero if the credit is exceeded.
    pub const fn left(self, appended_bytes: u64) -> u64 {
        self.limit_bytes.saturating_sub(appended_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exceeded_credit_has_no_bytes_left() {
        for (limit, appended, left) in [(0, 0, 0), (10, 4, 6), (10, 10, 0), (10, 11, 0)] {
            assert_eq!(Credit::up_to(limit).left(appended), left, "{appended} of {limit}");
        }
    }

    #[test]
    fn a_late_grant_does_not_lower_the_credit() {
        assert_eq!(Credit::up_to(10).or(Credit::up_to(7)), Credit::up_to(10));
        assert_eq!(Credit::NONE.or(Credit::up_to(7)), Credit::up_to(7));
    }
}
